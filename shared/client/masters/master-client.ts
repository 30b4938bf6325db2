/**
 * MasterClient manages the shards, the hosts and the masters of a deployment. The command line is built on
 * MasterClient, so both have the same calls, access roles and errors.
 */

import { Access, type ClientAccess, DeploymentPin } from "../../access/index.js";
import { sumOf } from "../../collections/sum.js";
import { sleep } from "../../env/plain-env.js";
import { OpError } from "../../errors.js";
import { invalidArgument } from "../../input/arguments.js";
import { isApiAddress, splitCommaList } from "../../input/host-port.js";
import { CALL_OPTIONS, SIGNAL_OPTIONS } from "../../input/option-table.js";
import { pick } from "../../pick.js";
import { pluralize } from "../../text/count.js";
import type { DeploymentRef } from "../../types/deployment.js";
import type { ShardId } from "../../types/ids.js";
import { MASTER_SERVICE, toPlain } from "../../wire/index.js";
import type { ClientCallOptions } from "../hosts/host-client.js";
import { BackupCalls } from "./backup-calls.js";
import { DetailedMasterCalls } from "./detailed-calls.js";
import {
  type CallMastersFunction,
  type ChangedShard,
  eventFromWire,
  keyspaceFromWire,
  lookUpHostIds,
  type ManagedHost,
  type ManagedKeyspace,
  type ManagedShard,
  MasterCallSender,
  type MasterEvent,
  type MasterOperation,
  membersAndPlacementToWire,
  operationFromWire,
  type ShardSelection,
  shardFromWire,
  updateSelectedShards,
} from "./index.js";
import { limitsFieldOf } from "./limit-options.js";
import {
  auditAndDryRunFields,
  auditRequestFields,
  ignoreMastersUnavailable,
  MASTER_POLL_MS,
  MasterLink,
  pollCallOptions,
  resolveShardRef,
  resolveShardRefs,
} from "./master-link.js";
import { checkId, MASTER_OPTIONS } from "./master-options.js";
import type {
  AuditOptions,
  Backup,
  BackupOptions,
  ChangeKeyspaceOptions,
  ChangeShardOptions,
  ChangeShardsOptions,
  ConfirmDeploymentOptions,
  ConfirmRecoveryOptions,
  CreateKeyspaceOptions,
  CreateShardOptions,
  DrainProgress,
  EventListOptions,
  HostOrderOptions,
  MasterChange,
  MastersPlan,
  MastersRecovery,
  MastersStatus,
  MoveReplicaOptions,
  OrderOptions,
  RecoverShardsOptions,
  RecoveryPlan,
  ReplicaMove,
  RestoreShardsOptions,
  ScrubOptions,
  ScrubResult,
  SettingOptions,
  ShardChanges,
  ShardDefaults,
  ShardHold,
  ShardRef,
  ShardSplit,
  SplitShardOptions,
  WaitOptions,
  WorkLimits,
} from "./master-types.js";

const DEFAULT_HOLD_MS = 600_000;

/**
 * The admin client of a deployment: manages its shards, keyspaces, hosts and backups through the masters.
 *
 * Rejects with OpErrors. A call that certainly had no effect is retried within its timeout. Callers may safely repeat
 * every call, too. To repeat `createShard` or `createShards`, they must pass the same `key`.
 *
 * @example
 * ```ts
 * import { MasterClient } from "drumline/client";
 *
 * const masters = new MasterClient("10.0.0.1:7401,10.0.0.2:7401");
 * const shardId = await masters.createShard({ app: "kv", name: "settings" });
 * await masters.waitForShards([shardId]);
 * masters.close();
 * ```
 */
export class MasterClient {
  /** Variants of the calls below that resolve to the masters' whole answer. */
  readonly detailed: DetailedMasterCalls;
  /** The calls that start, monitor and list backups, and that resume keyspaces which were restored from a backup. */
  readonly backups: BackupCalls;
  readonly #link: MasterLink;

  /**
   * `addresses` lists the host:port of each master's gRPC API, as an array or a comma-separated string. One address is
   * enough; with several, the client survives the loss of a master. `options.timeoutMs` is the timeout of calls that do
   * not set their own (default 10,000). The client connects at the first call. Throws DL_ERR_INVALID_ADDRESS or
   * DL_ERR_INVALID_CONFIG.
   */
  constructor(
    addresses: string | readonly string[],
    access: ClientAccess | Access = {},
    options?: { readonly timeoutMs?: number },
  ) {
    const list = typeof addresses === "string" ? splitCommaList(addresses) : addresses;
    const wrong = list.length === 0 ? "" : list.find((address) => !isApiAddress(address));
    if (wrong !== undefined) {
      throw new OpError("DL_ERR_INVALID_ADDRESS", `master is ${JSON.stringify(wrong)}, expected host:port`);
    }
    this.#link = new MasterLink(new MasterCallSender(list, Access.of(access), new DeploymentPin()), options);
    this.detailed = new DetailedMasterCalls(this.#link);
    this.backups = new BackupCalls(this.#link);
  }

  /** Which master leads, whether the masters plan changes, and how many hosts and shards are healthy. */
  async status(options?: ClientCallOptions): Promise<MastersStatus> {
    const status = await this.detailed.status(options);
    return {
      ...pick(status, "deploymentId", "leaderId", "mode", "reason", "hosts", "shards", "shardsDegraded"),
      ...pick(status, "shardsUnavailable", "operationsOpen", "featureLevel", "shardRestrictions"),
      ...pick(status, "shardsRefusingWrites", "shardsNotSpread", "shardsUnknown", "shardStates", "verdict"),
      masters: status.masters.map((m) => pick(m, "replicaId", "apiAddress", "isLeader", "reachable", "version")),
    };
  }

  /**
   * Returns which actions the masters take on the shards and which they do not take, with the reasons. With `dryRun`
   * the masters calculate a new plan, as if the scheduler were not paused. Changes nothing.
   */
  async plan(
    options?: ClientCallOptions & { readonly shard?: ShardRef; readonly dryRun?: boolean },
  ): Promise<MastersPlan> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.plan);
    const shardId = options?.shard === undefined ? 0 : await resolveShardRef(ask, options.shard);
    return toPlain.GetPlanReply(await ask(MASTER_SERVICE.getPlan, { dryRun: options?.dryRun, shardId }));
  }

  /** Creates a shard and resolves to its id. Its replicas start within seconds; `waitForShards` waits for them. */
  async createShard(options: CreateShardOptions): Promise<ShardId> {
    const [shardId = 0] = await this.createShards(1, options);
    return shardId;
  }

  /** Creates `count` shards with the same options. If there are several, their names end in -1, -2, and so on. */
  async createShards(count: number, options: CreateShardOptions): Promise<readonly ShardId[]> {
    MASTER_OPTIONS.createShard.require("createShards", options);
    return (await this.detailed.createShards(count, options)).shardIds;
  }

  /** Lets the masters manage a shard that was started manually. `adopted` is false if they already manage it. */
  async adoptShard(
    shardId: ShardId,
    options?: OrderOptions & { readonly name?: string },
  ): Promise<{ readonly adopted: boolean; readonly plan: readonly string[] }> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.adoptShard);
    checkId("shardId", shardId);
    const request = { shardId, name: options?.name, ...auditAndDryRunFields(options) };
    return toPlain.AdoptShardReply(await ask(MASTER_SERVICE.adoptShard, request));
  }

  /** Returns the default members and placement of new shards. */
  async shardDefaults(options?: ClientCallOptions): Promise<ShardDefaults> {
    CALL_OPTIONS.check("shardDefaults", options);
    return await this.setShardDefaults({}, options);
  }

  /**
   * Changes the defaults of new shards, and resolves to all defaults. Existing shards are not changed, and omitted
   * defaults keep their values.
   */
  async setShardDefaults(defaults: Partial<ShardDefaults>, options?: SettingOptions): Promise<ShardDefaults> {
    MASTER_OPTIONS.members.require("setShardDefaults", defaults);
    const request = {
      ...membersAndPlacementToWire(defaults),
      reset: options?.reset === true,
      ...auditAndDryRunFields(options),
    };
    const reply = await this.#link.ask(options, MASTER_OPTIONS.setting)(MASTER_SERVICE.setShardDefaults, request);
    return { voters: reply.voters, nonVoters: reply.nonVotings, witnesses: reply.witnesses, place: reply.placement };
  }

  /** Returns one shard. Rejects with DL_ERR_SHARD_NOT_FOUND if the shard does not exist. */
  async shard(shard: ShardRef, options?: ClientCallOptions): Promise<ManagedShard> {
    const ask = this.#link.ask(options);
    return shardFromWire(await ask(MASTER_SERVICE.getShard, { shardId: await resolveShardRef(ask, shard) }));
  }

  /**
   * Resolves the name of a shard to its id. Rejects with DL_ERR_SHARD_NOT_FOUND. If `shard` is an id already, it is
   * returned without asking the masters.
   */
  async shardId(shard: ShardRef, options?: ClientCallOptions): Promise<ShardId> {
    return await resolveShardRef(this.#link.ask(options), shard);
  }

  /** Returns all shards, sorted by id. */
  async shards(
    options?: ClientCallOptions & {
      /** Returns only shards that are not healthy. Default false. */
      readonly unhealthy?: boolean;
      /** Returns only shards with a replica on this host. Default: all hosts. */
      readonly host?: string;
    },
  ): Promise<readonly ManagedShard[]> {
    return (await this.detailed.shards(options)).shards;
  }

  /**
   * Yields all shards first, then those whose state, members or leader changed, until `signal` aborts or the caller
   * leaves the loop. Polls the masters every 500 ms, and waits while none of them answers.
   */
  async *watchShards(options?: { readonly signal?: AbortSignal }): AsyncGenerator<ShardChanges> {
    SIGNAL_OPTIONS.check("watchShards", options);
    const signal = options?.signal;
    let known: ReadonlyMap<ShardId, string> | undefined;
    while (signal?.aborted !== true) {
      const shards = await ignoreMastersUnavailable(() => this.shards(options));
      if (shards !== undefined) {
        const current = new Map(shards.map((shard) => [shard.shardId, shownOf(shard)]));
        const changed = shards.filter(({ shardId }) => known?.get(shardId) !== current.get(shardId));
        const removedShardIds = [...(known?.keys() ?? [])].filter((shardId) => !current.has(shardId));
        if (known === undefined || changed.length + removedShardIds.length > 0) {
          yield { shards: changed, removedShardIds };
        }
        known = current;
      }
      await sleep(MASTER_POLL_MS, signal);
    }
  }

  /**
   * Resolves when all of these shards are healthy: all members run and there is a leader. After `timeoutMs` (default
   * 60,000) rejects with DL_ERR_TIMEOUT, which names the first unhealthy shard and the reason.
   */
  async waitForShards(shards: readonly ShardRef[], options?: ClientCallOptions): Promise<readonly ManagedShard[]> {
    CALL_OPTIONS.check("waitForShards", options);
    return await this.#link.until(options, async () => {
      const found = await Promise.all(shards.map((shard) => this.shard(shard, options)));
      const bad = found.find(({ state }) => state !== "healthy");
      return bad === undefined ? { done: found } : { waits: `shard ${bad.shardId} is ${bad.state}: ${bad.reason}` };
    });
  }

  /**
   * Changes the desired members, placement or name of a shard. Resolves to a description of the plan, which the masters
   * then carry out step by step.
   */
  async changeShard(shard: ShardRef, options: ChangeShardOptions): Promise<readonly string[]> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.changeShard);
    const request = {
      ...changeOf(options),
      ...limitsFieldOf(options),
      shardId: await resolveShardRef(ask, shard),
      revision: options.revision,
    };
    return (await ask(MASTER_SERVICE.updateShard, request)).plan;
  }

  /**
   * Changes the desired members, placement or limits of all shards that match the selection. If the masters would refuse the
   * change for any shard, no shard is changed. After an error, repeat the call to change the remaining shards.
   */
  async changeShards(selection: ShardSelection, options: ChangeShardsOptions): Promise<readonly ChangedShard[]> {
    MASTER_OPTIONS.selection.require("changeShards", selection);
    const ask = this.#link.ask(options, MASTER_OPTIONS.changeShards);
    const request = { ...changeOf(options), ...limitsFieldOf(options) };
    const changed = await updateSelectedShards(ask, selection, request);
    return changed.map(({ shardId, name, plan }) => ({ shardId, name, plan }));
  }

  /**
   * Moves one replica to another host: a new replica joins, then the old one leaves. Rejects with DL_ERR_UNSAFE if the
   * quorum or the placement rules forbid it.
   */
  async moveReplica(shard: ShardRef, options: MoveReplicaOptions): Promise<ReplicaMove> {
    return pick(await this.detailed.moveReplica(shard, options), "operationId", "plan");
  }

  /**
   * Transfers the leadership of a shard to the voter on `host`, and resolves when that voter leads. Rejects with
   * DL_ERR_UNSAFE if the host is not allowed to lead, and with DL_ERR_TIMEOUT if the transfer takes longer than
   * `timeoutMs` (default 60,000).
   */
  async moveLeader(shard: ShardRef, host: string, options?: OrderOptions): Promise<void> {
    MASTER_OPTIONS.admin.check("moveLeader", options);
    await this.detailed.moveLeader(shard, host, options);
  }

  /**
   * Lets a new deployment serve the application's calls, although `backupDir` has backups of an earlier one. With
   * `successorOf`, the running clients of those deployments move to this one. Resolves to the effects, as lines of text.
   */
  async confirmDeployment(options?: ConfirmDeploymentOptions): Promise<readonly string[]> {
    MASTER_OPTIONS.confirmDeployment.check("MasterClient", options);
    const { successorOf = [], ...rest } = options ?? {};
    return await this.addAncestors(
      successorOf.map((deploymentId) => ({ deploymentId, foundingId: 0 })),
      rest,
    );
  }

  /** Like `confirmDeployment`, for ancestors whose founding ids are known. @internal */
  async addAncestors(ancestors: readonly DeploymentRef[], options: OrderOptions): Promise<readonly string[]> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.confirmDeployment);
    const request = { ancestors, ...auditAndDryRunFields(options) };
    return (await ask(MASTER_SERVICE.confirmDeployment, request)).plan;
  }

  /** Stops the masters from starting or continuing operations of a shard, for `forMs` milliseconds. */
  async holdShard(shard: ShardRef, options: AuditOptions & { readonly forMs: number }): Promise<ShardHold> {
    MASTER_OPTIONS.holdShard.require("holdShard", options);
    if (!(options.forMs > 0)) throw invalidArgument(`forMs is ${options.forMs}, expected a number above 0`);
    return await this.#hold(this.#link.ask(options, MASTER_OPTIONS.holdShard), shard, {
      durationMs: options.forMs,
      ...auditRequestFields(options),
    });
  }

  /** Ends the hold of a shard. */
  async releaseShard(shard: ShardRef, options?: AuditOptions): Promise<ShardHold> {
    return await this.#hold(this.#link.ask(options, MASTER_OPTIONS.audit), shard, {
      durationMs: 0,
      ...auditRequestFields(options),
    });
  }

  /**
   * Compares the states of each shard's replicas, and resolves when the comparison has ended. Replicas that differ from
   * the majority are quarantined and replaced. Rejects with DL_ERR_TIMEOUT after `timeoutMs`, or by default after 60
   * seconds without progress. The masters continue the scrub after either timeout.
   */
  async scrub(options?: ScrubOptions): Promise<ScrubResult> {
    MASTER_OPTIONS.scrub.check("scrub", options);
    const ask = this.#link.ask(pollCallOptions(options));
    const shardIds = await resolveShardRefs(ask, options?.shards, "compare all");
    const { startedAtMs } = await ask(MASTER_SERVICE.scrub, { shardIds, ...auditRequestFields(options) });
    return await this.#link.until(options, async () => {
      const now = await ask(MASTER_SERVICE.scrub, { progressOnly: true });
      const { total, checked, equal } = now;
      // A different start time means that another scrub has started or another master leads. The result of this scrub
      // is then lost.
      const isOurs = now.startedAtMs === startedAtMs;
      if (now.running && isOurs) {
        await options?.onProgress?.({ checked, total });
        return {
          waits: `${checked} of ${pluralize(total, "shard has", "shards have")} been compared`,
          progress: checked + now.steps,
        };
      }
      const findings = now.findings.map(toPlain.ScrubFinding);
      return { done: { total, checked, equal, whole: isOurs && checked === total, findings } };
    });
  }

  /**
   * Releases the replicas that `scrub` has quarantined in a shard, so that they can run again. Resolves to their ids.
   */
  async releaseQuarantine(shard: ShardRef, options?: AuditOptions): Promise<readonly number[]> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.audit);
    const request = { shardId: await resolveShardRef(ask, shard), ...auditRequestFields(options) };
    return (await ask(MASTER_SERVICE.releaseQuarantine, request)).replicaIds;
  }

  /**
   * Recovers shards that have permanently lost their quorum, each from one surviving replica. Writes may be lost, so
   * call it with `dryRun` first, read the plan, and then call it again with the plan's `planHash`. To wait for a
   * shard's recovery, pass that shard's `operationId` from the result to `waitForOperation`.
   */
  async recoverShards(options: RecoverShardsOptions): Promise<RecoveryPlan> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.recover);
    const ids = await resolveShardRefs(
      ask,
      options.shards?.map(({ shard }) => shard),
      "recover all that have lost their quorum",
    );
    const shards = ids.map((shardId, i) => ({ shardId, replicaId: options.shards?.[i]?.survivor ?? 0 }));
    for (const { replicaId } of shards) checkId("survivor", replicaId);
    const reply = await ask(MASTER_SERVICE.recoverShards, {
      shards,
      giveUp: options.giveUp?.length ? await lookUpHostIds(ask, options.giveUp) : [],
      planHash: options.planHash,
      ...auditAndDryRunFields(options),
    });
    return toPlain.RecoverShardsReply(reply);
  }

  /**
   * Backs up the masters' state and all shards, and verifies the backup. Waits until the backup ends, but no longer
   * than `timeoutMs`.
   */
  async backup(options: BackupOptions): Promise<Backup> {
    const begun = await this.backups.begin(options);
    const ended = begun.running ? await this.backups.wait(begun.id, pollCallOptions(options)) : begun;
    return pick(ended, "directory", "entries", "failed", "pruned", "warnings");
  }

  /**
   * Restores shards whose members have all lost their data. The backup must be in a directory that masters and hosts
   * share. Resolves to a description of the plan; `waitForShards` waits until all replicas run.
   */
  async restoreShards(options: RestoreShardsOptions): Promise<readonly string[]> {
    return (await this.detailed.restoreShards(options)).plan;
  }

  /** Deletes a shard and its data permanently. Returns false if it was already deleted. */
  async deleteShard(shard: ShardRef, options?: OrderOptions): Promise<boolean> {
    return (await this.detailed.deleteShard(shard, options)).deleted;
  }

  /**
   * Creates a keyspace. Its shards start within seconds; `waitForKeyspace` waits for them. Repeating the call changes
   * nothing. A call with the same name and other options rejects with DL_ERR_KEYSPACE_EXISTS.
   */
  async createKeyspace(name: string, options: CreateKeyspaceOptions): Promise<ManagedKeyspace> {
    MASTER_OPTIONS.createKeyspace.require("createKeyspace", options);
    return (await this.detailed.createKeyspace(name, options)).keyspace;
  }

  /** Returns one keyspace. Rejects with DL_ERR_KEYSPACE_NOT_FOUND if the keyspace does not exist. */
  async keyspace(name: string, options?: ClientCallOptions): Promise<ManagedKeyspace> {
    if (name === "") throw invalidArgument("the name of the keyspace is empty");
    const { keyspaces } = await this.#link.ask(options)(MASTER_SERVICE.listKeyspaces, { name });
    return keyspaceFromWire(keyspaces[0]);
  }

  /** Returns all keyspaces, sorted by name. */
  async keyspaces(options?: ClientCallOptions): Promise<readonly ManagedKeyspace[]> {
    return (await this.#link.ask(options)(MASTER_SERVICE.listKeyspaces, {})).keyspaces.map(keyspaceFromWire);
  }

  /**
   * Resolves when all shards of the keyspace are healthy. After `timeoutMs` (default 60,000) rejects with
   * DL_ERR_TIMEOUT, which names the first unhealthy shard and the reason.
   */
  async waitForKeyspace(name: string, options?: ClientCallOptions): Promise<ManagedKeyspace> {
    CALL_OPTIONS.check("waitForKeyspace", options);
    return await this.#link.until(options, async () => {
      const found = await this.keyspace(name, options);
      const bad = found.shards.find(({ state }) => state !== "healthy");
      if (bad === undefined) return { done: found };
      return { waits: `the shard that begins at slot ${bad.firstSlot} is ${bad.state}: ${bad.reason}` };
    });
  }

  /**
   * Changes the desired members or placement of all shards of a keyspace. If the masters would refuse the change for
   * any shard, no shard is changed. With the `shards` option, the masters split shards one at a time; `waitForSplits`
   * waits for the splits. Resolves to a description of what will happen. Rejects with DL_ERR_VERSION below feature
   * level 3, or below level 4 if `shards` is given.
   */
  async changeKeyspace(name: string, options: ChangeKeyspaceOptions): Promise<readonly string[]> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.changeKeyspace);
    const { shards, allowPause } = options;
    const members = changeOf(options);
    const fields = shards === undefined ? members.fields : [...members.fields, "shards"];
    const growth = { shards: shards === "auto" ? 0 : shards, allowPause };
    const limits = limitsFieldOf(options);
    return (await ask(MASTER_SERVICE.changeKeyspace, { ...members, ...growth, ...limits, fields, name })).plan;
  }

  /**
   * Splits a shard: divides its objects between two new shards. Calls to these objects are paused during the split.
   * `waitForOperation` waits for the result. Repeating the call returns the same operation.
   *
   * Rejects with DL_ERR_UNSAFE if the pause is expected to be long and `allowPause` is not set. Rejects with
   * DL_ERR_REJECTED or DL_ERR_OPERATION_OPEN if the shard cannot be split now.
   */
  async splitShard(shard: ShardRef, options?: SplitShardOptions): Promise<ShardSplit> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.splitShard);
    const shardId = await resolveShardRef(ask, shard);
    const request = { shardId, allowPause: options?.allowPause, ...auditAndDryRunFields(options) };
    return {
      shardId,
      ...toPlain.SplitShardReply(await ask(MASTER_SERVICE.splitShard, request)),
    };
  }

  /**
   * Resolves when the keyspace has its desired number of shards, and no split is in progress. After `timeoutMs`
   * (default 60,000) rejects with DL_ERR_TIMEOUT, which says what the masters wait for. The masters continue splitting
   * after the timeout.
   */
  async waitForSplits(name: string, options?: WaitOptions<ManagedKeyspace>): Promise<ManagedKeyspace> {
    MASTER_OPTIONS.wait.check("waitForSplits", options);
    return await this.#link.until(options, async () => {
      const found = await this.keyspace(name, pollCallOptions(options));
      await options?.onProgress?.(found);
      return found.growth === undefined ? { done: found } : { waits: found.growth };
    });
  }

  /** Deletes a keyspace. Unless `deleteShards` is true, its shards keep their data, but start no timer or effect. */
  async deleteKeyspace(
    name: string,
    options?: OrderOptions & {
      /** Also deletes the shards with all their data, permanently. Default false. */
      readonly deleteShards?: boolean;
    },
  ): Promise<boolean> {
    return (await this.detailed.deleteKeyspace(name, options)).deleted;
  }

  /** Returns all hosts, including those that are down. */
  async hosts(options?: ClientCallOptions): Promise<readonly ManagedHost[]> {
    return (await this.detailed.hosts(options)).hosts;
  }

  /** Resolves host ids, id prefixes, names and Raft addresses to ids. Rejects with DL_ERR_HOST_NOT_FOUND. */
  async hostIds(hosts: readonly string[], options?: ClientCallOptions): Promise<readonly string[]> {
    return await lookUpHostIds(this.#link.ask(options), hosts);
  }

  /**
   * Moves all members off these hosts, so that the hosts can be removed. A host is given by its id, a prefix of its id,
   * or its Raft address. Resolves to a description of the plan; `waitForDrain` waits until it is done.
   */
  async drainHosts(hosts: readonly string[], options?: HostOrderOptions): Promise<readonly string[]> {
    return await this.#setHosts(hosts, { wanted: "draining" }, options);
  }

  /** Resolves when these hosts have no members of any shard. Rejects with DL_ERR_ABORTED if the drain is canceled. */
  async waitForDrain(hosts: readonly string[], options?: WaitOptions<DrainProgress>): Promise<void> {
    MASTER_OPTIONS.wait.check("waitForDrain", options);
    const hostIds = await this.hostIds(hosts, pollCallOptions(options));
    await this.#link.until(options, async () => {
      const ours = (await this.hosts(pollCallOptions(options))).filter(({ hostId }) => hostIds.includes(hostId));
      if (ours.some(({ wanted }) => wanted !== "draining" && wanted !== "removed")) {
        throw new OpError("DL_ERR_ABORTED", "the drain was canceled: a host is no longer draining");
      }
      const left = sumOf(ours, ({ members }) => members);
      const from = sumOf(ours, ({ drainedFrom }) => drainedFrom);
      await options?.onProgress?.({ left, from, remainingMs: Math.max(0, ...ours.map((h) => h.drainRemainingMs)) });
      return left === 0
        ? { done: undefined }
        : { waits: `${pluralize(left, "replica is", "replicas are")} still on these hosts` };
    });
  }

  /**
   * Announces a maintenance of these hosts for `forMs` milliseconds. During that time their replicas are not replaced.
   */
  async maintainHosts(
    hosts: readonly string[],
    options: HostOrderOptions & { readonly forMs: number },
  ): Promise<readonly string[]> {
    MASTER_OPTIONS.maintenance.require("maintainHosts", options);
    return await this.#setHosts(hosts, { wanted: "maintenance", durationMs: options.forMs }, options);
  }

  /** Ends a drain or a maintenance. */
  async useHosts(hosts: readonly string[], options?: HostOrderOptions): Promise<readonly string[]> {
    return await this.#setHosts(hosts, { wanted: "none" }, options);
  }

  /** Removes hosts permanently: their data directories can never be used again. Drain the hosts first. */
  async removeHosts(hosts: readonly string[], options?: HostOrderOptions): Promise<readonly string[]> {
    return await this.#setHosts(hosts, { wanted: "removed" }, options);
  }

  /**
   * Declares silent hosts lost, so that the masters repair the shards of those hosts. Use it during a large outage:
   * when many machines are silent at once, the masters otherwise stop repairing. `undo` withdraws the declaration.
   */
  async acknowledgeLoss(hosts: readonly string[], options?: AuditOptions & { readonly undo?: boolean }): Promise<void> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.acknowledge);
    const request = {
      hostIds: await lookUpHostIds(ask, hosts),
      undo: options?.undo,
      ...auditRequestFields(options),
    };
    await ask(MASTER_SERVICE.acknowledgeLoss, request);
  }

  /**
   * Adds a master by its Raft address. Afterwards, start the master at that address with an empty data directory. It
   * becomes a voter when it has caught up.
   */
  async addMaster(raftAddress: string, options?: OrderOptions): Promise<MasterChange> {
    return await this.#changeMasters({ action: "add", raftAddress }, options);
  }

  /**
   * Adds a master like `addMaster`. When it has caught up, it takes the vote of the running master at `oldAddress`,
   * which is removed. Resolves as soon as the masters have recorded the request.
   */
  async replaceMaster(oldAddress: string, raftAddress: string, options?: OrderOptions): Promise<MasterChange> {
    return await this.#changeMasters({ action: "replace", raftAddress, replaces: oldAddress }, options);
  }

  /** Removes the master with this Raft address permanently. */
  async removeMaster(raftAddress: string, options?: OrderOptions): Promise<MasterChange> {
    return await this.#changeMasters({ action: "remove", raftAddress }, options);
  }

  /**
   * Confirms a recovery of the masters' own state (`drumline master recover`), so that they resume planning changes.
   * Call it with `dryRun` first, and read the plan.
   */
  async confirmRecovery(options: ConfirmRecoveryOptions): Promise<MastersRecovery> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.confirm);
    const request = {
      deploymentId: options.deploymentId,
      lineage: options.lineage,
      ...auditAndDryRunFields(options),
    };
    const reply = await ask(MASTER_SERVICE.confirmRecovery, request);
    return toPlain.ConfirmRecoveryReply(reply);
  }

  /** Stops the masters from starting or continuing operations. They still restart a stopped replica on its own host. */
  async pauseScheduler(options?: AuditOptions): Promise<void> {
    await this.#link.ask(options, MASTER_OPTIONS.audit)(MASTER_SERVICE.setScheduler, {
      paused: true,
      ...auditRequestFields(options),
    });
  }

  /** Ends the pause of the scheduler. */
  async resumeScheduler(options?: AuditOptions): Promise<void> {
    await this.#link.ask(options, MASTER_OPTIONS.audit)(MASTER_SERVICE.setScheduler, {
      paused: false,
      ...auditRequestFields(options),
    });
  }

  /** Returns the limits on how many repairs, moves and requests the masters run concurrently. */
  async limits(options?: ClientCallOptions): Promise<WorkLimits> {
    CALL_OPTIONS.check("limits", options);
    return await this.setLimits({}, options);
  }

  /**
   * Changes the limits on how many repairs, moves and requests the masters run concurrently, for example to slow
   * repairs down at peak hours. The change applies immediately. Omitted limits keep their values. Resolves to all
   * limits.
   */
  async setLimits(limits: Partial<WorkLimits>, options?: SettingOptions): Promise<WorkLimits> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.setting);
    MASTER_OPTIONS.limits.require("setLimits", limits);
    let request = { limits, reset: options?.reset === true, ...auditAndDryRunFields(options) };
    if (limits.snapshotBytesPerSecond === 0 && !request.reset) {
      // The caller's 0 asks to remove the snapshot rate limit, but in the protocol, 0 means "unchanged". The only way
      // to remove that limit is to reset all limits. To keep the other limits, read their current values with a dry
      // run, and send them along with the reset.
      const others = toPlain.SetLimitsReply(await ask(MASTER_SERVICE.setLimits, { ...request, dryRun: true })).limits;
      request = { ...request, limits: { ...others, snapshotBytesPerSecond: 0 }, reset: true };
    }
    return toPlain.SetLimitsReply(await ask(MASTER_SERVICE.setLimits, request)).limits;
  }

  /** Returns the operations of the masters. Default: only open ones. */
  async operations(
    options?: ClientCallOptions & { readonly shard?: ShardRef; readonly finished?: boolean },
  ): Promise<readonly MasterOperation[]> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.operations);
    const shardId = options?.shard === undefined ? 0 : await resolveShardRef(ask, options.shard);
    const request = { includeFinished: options?.finished, shardId };
    return (await ask(MASTER_SERVICE.listOperations, request)).operations.map(operationFromWire);
  }

  /**
   * Resolves to the operation when it has ended; its `state` gives the result. Rejects with DL_ERR_OPERATION_NOT_FOUND
   * if the masters do not list the operation.
   */
  async waitForOperation(operationId: number, options?: WaitOptions<MasterOperation>): Promise<MasterOperation> {
    MASTER_OPTIONS.wait.check("waitForOperation", options);
    return await this.#link.until(options, async () => {
      const all = await this.operations({ ...pollCallOptions(options), finished: true });
      const found = all.find((operation) => operation.operationId === operationId);
      if (found === undefined) throw new OpError("DL_ERR_OPERATION_NOT_FOUND", `operation ${operationId}`);
      await options?.onProgress?.(found);
      return found.state === "open" ? { waits: found.detail } : { done: found };
    });
  }

  /**
   * Cancels an operation, and puts its shard on hold for `holdMs` (default ten minutes), so that the masters do not
   * start the operation again immediately. `canceled` is false if the operation had already ended.
   */
  async cancelOperation(
    operationId: number,
    options?: AuditOptions & { readonly holdMs?: number },
  ): Promise<{ readonly canceled: boolean; readonly reason: string }> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.cancel);
    checkId("operationId", operationId);
    const request = { operationId, holdMs: options?.holdMs ?? DEFAULT_HOLD_MS, ...auditRequestFields(options) };
    return toPlain.CancelOperationReply(await ask(MASTER_SERVICE.cancelOperation, request));
  }

  /** Returns the events of the masters that match all given filters, oldest first. */
  async events(options?: EventListOptions): Promise<readonly MasterEvent[]> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.events);
    const { after, shard, keyspace, host, since, until } = options ?? {};
    const shardId = shard === undefined ? 0 : await resolveShardRef(ask, shard);
    const [hostId = ""] = host === undefined ? [] : await lookUpHostIds(ask, [host]);
    const period = { sinceMs: since?.getTime(), untilMs: until?.getTime() };
    const tenant = { shardId, shardName: typeof shard === "string" && !/^\d+$/.test(shard) ? shard : "", keyspace };
    return (await ask(MASTER_SERVICE.listEvents, { after, ...tenant, hostId, ...period })).events.map(eventFromWire);
  }

  /** Closes the connections. Open calls end with outcome `unknown`. */
  close(): void {
    this.#link.calls.close();
  }

  async #hold(ask: CallMastersFunction, shard: ShardRef, hold: { readonly durationMs: number }): Promise<ShardHold> {
    const shardId = await resolveShardRef(ask, shard);
    const { holdUntilMs } = await ask(MASTER_SERVICE.holdShard, { shardId, ...hold });
    return { shardId, holdUntilMs };
  }

  async #changeMasters(
    change: { readonly action: string; readonly raftAddress: string; readonly replaces?: string },
    options: OrderOptions | undefined,
  ): Promise<MasterChange> {
    const request = { ...change, ...auditAndDryRunFields(options) };
    const reply = await this.#link.ask(options, MASTER_OPTIONS.admin)(MASTER_SERVICE.changeMasters, request);
    return toPlain.ChangeMastersReply(reply);
  }

  async #setHosts(
    hosts: readonly string[],
    change: { readonly wanted: string; readonly durationMs?: number },
    options: HostOrderOptions | undefined,
  ): Promise<readonly string[]> {
    const ask = this.#link.ask(
      options,
      change.durationMs === undefined ? MASTER_OPTIONS.hosts : MASTER_OPTIONS.maintenance,
    );
    const hostIds = await lookUpHostIds(ask, hosts);
    const request = { hostIds, ...change, force: options?.force, ...auditAndDryRunFields(options) };
    return (await ask(MASTER_SERVICE.setHostState, request)).plan;
  }
}

/** Converts the options to an update request, whose `fields` lists the settings that the caller has given. */
function changeOf(options: ChangeShardOptions) {
  const { name, voters, nonVoters: nonVotings, witnesses, place: placement } = options;
  const given = Object.entries({ name, voters, nonVotings, witnesses, placement }).filter(([, v]) => v !== undefined);
  const fields = given.map(([field]) => field);
  return { ...Object.fromEntries(given), fields, force: options.force, ...auditAndDryRunFields(options) };
}

/** Key by which `watchShards` detects changes. It omits the applied index, which changes all the time. */
function shownOf(shard: ManagedShard): string {
  return JSON.stringify({ ...shard, replicas: shard.replicas.map((replica) => ({ ...replica, applied: 0 })) });
}
