/**
 * MasterClient: creates, changes, watches and deletes shards, and drains and removes hosts, through the masters of a
 * deployment. Calls, roles and errors are the same as on the command line.
 */
import { Access, type ClientAccess } from "../../shared/access/index.js";
import { OptionCheck } from "../../shared/access/option-check.js";
import { parseHostPort, splitList } from "../../shared/codec/host-port.js";
import { OpError } from "../../shared/errors.js";
import {
  type Ask,
  type ChangedShard,
  callerName,
  changeShards,
  eventFromWire,
  hostFromWire,
  hostIdsOf,
  keyspaceFromWire,
  type ManagedHost,
  type ManagedKeyspace,
  type ManagedShard,
  MasterCalls,
  type MasterEvent,
  type MasterOperation,
  membersToWire,
  operationFromWire,
  type ShardSelection,
  shardFromWire,
  shardIdOf,
} from "../../shared/masters/index.js";
import type { ShardId } from "../../shared/types/ids.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import type { ClientCallOptions } from "./host-client.js";
import { checkCount, checkOrder, checkQuery, checkSelection, invalid, NAMES } from "./master-options.js";
import { pause } from "./pause.js";

const DEFAULT_TIMEOUT_MS = 10_000;
const DEFAULT_WAIT_MS = 60_000;
/** Interval between two polls of the masters. */
const POLL_MS = 500;

/** Desired members and placement of a shard. `setShardDefaults` changes the defaults. */
export interface ShardWish {
  /** Unique name of the shard. Default: none. */
  readonly name?: string;
  /** Number of members that vote and store data. Default 3, which survives the loss of one. */
  readonly voters?: number;
  /** Number of members that store data and do not vote. Default 0. */
  readonly nonVoters?: number;
  /** Number of members that vote and store no data. Default 0. */
  readonly witnesses?: number;
  /** Placement rules, in the syntax of `drumline shard create --place`. */
  readonly place?: readonly string[];
}

/** Members and placement of new shards whose creator does not give them. */
export type ShardDefaults = Required<Omit<ShardWish, "name">>;

/** Options of `createShard`. */
export interface CreateShardOptions extends ShardWish, ClientCallOptions {
  /** Name of the app, as the hosts define it. */
  readonly app: string;
  /** Idempotency key: a second call with the same key returns the shards of the first. Default: a new key. */
  readonly key?: string;
}

/** Options of `createKeyspace`. The members are those of each shard. */
export interface CreateKeyspaceOptions extends Omit<ShardWish, "name">, ClientCallOptions {
  /** Name of the app of its shards, as the hosts define it. */
  readonly app: string;
  /** Number of shards, which can never be changed. Default 16. */
  readonly shards?: number;
  /** Existing shards that already have the objects, in the order of their slots. Default: new shards. */
  readonly existingShards?: readonly ShardRef[];
}

/** Author and reason of a change, for the masters' history. */
export interface OrderOptions extends ClientCallOptions {
  readonly reason?: string;
  /** Default: user and machine of this process. */
  readonly by?: string;
  /** Returns the plan without changing anything. Default false. */
  readonly dryRun?: boolean;
}

/** Options of `setLimits` and `setShardDefaults`. */
export interface SettingOptions extends OrderOptions {
  /** Values that are absent return to those of a new deployment. Default false. */
  readonly reset?: boolean;
}

/** Options of `changeShard`. Fields that are absent stay as they are. */
export interface ChangeShardOptions extends ShardWish, OrderOptions {
  /** Revision of the shard on which the change is based. The change is refused if the shard has changed since. */
  readonly revision?: number;
  /** Accepts a change that leaves placement rules violated. Default false. */
  readonly force?: boolean;
}

/** Options of `moveReplica`. */
export interface MoveReplicaOptions extends OrderOptions {
  /** The host of the replica, and the one that it moves to: an id, the beginning of one, or a Raft address. */
  readonly from: string;
  readonly to: string;
  /** Accepts a host that shares a machine, a zone or a label with more members. Default false. */
  readonly force?: boolean;
}

/** Limits on the concurrent work of the masters, and on the rate of snapshot transfers. */
export interface WorkLimits {
  /** Copies of replicas in the deployment, for repairs and for balance. Default 64. */
  readonly copies: number;
  /** Copies to one host. Default 8. */
  readonly copiesPerHost: number;
  /** Restarts of replicas on one host. Default 64. */
  readonly restartsPerHost: number;
  /** Requests to one host. Default 256. */
  readonly requestsPerHost: number;
  /** Rate at which each host sends, and receives, snapshots; at least 1,000,000. Default 0: the host's own setting. */
  readonly snapshotBytesPerSecond: number;
}

/** Options of `restoreShards`. */
export interface RestoreShardsOptions extends OrderOptions {
  /** Directory of one backup, as masters and hosts see it. */
  readonly from: string;
  /** Default: all shards whose data is lost. */
  readonly shards?: readonly ShardRef[];
}

/** A replica that moves to another host. */
export interface ReplicaMove {
  /** For `waitForOperation`; 0 in a dry run, and if a replica is on the new host already. */
  readonly operationId: number;
  /** Description of what will happen. */
  readonly plan: readonly string[];
}

/** Options of `changeShards`. Fields that are absent stay as they are. */
export type ChangeShardsOptions = Omit<ChangeShardOptions, "name" | "revision">;

/** Options of changes to hosts. */
export interface HostOrderOptions extends OrderOptions {
  /** Continues even if shards lose their quorum, or cannot move to other hosts. Default false. */
  readonly force?: boolean;
}

/** Status of the masters, with totals for hosts and shards. */
export interface MastersStatus {
  readonly deploymentId: number;
  /** Replica id of the leading master; 0 if there is none. */
  readonly leaderId: number;
  /** "running", "warmingUp", "paused", "observeOnly" or "following". */
  readonly mode: string;
  /** Why the masters are in this mode; empty in mode "running". */
  readonly reason: string;
  /** Number of hosts in each state. */
  readonly hosts: Readonly<Record<string, number>>;
  readonly shards: number;
  readonly shardsDegraded: number;
  readonly shardsUnavailable: number;
  readonly operationsOpen: number;
  readonly featureLevel: number;
  readonly masters: readonly {
    readonly replicaId: number;
    readonly apiAddress: string;
    readonly isLeader: boolean;
    readonly reachable: boolean;
    readonly version: string;
  }[];
}

/** Changes since the previous item. The first item has all shards. */
export interface ShardChanges {
  readonly shards: readonly ManagedShard[];
  readonly removedShardIds: readonly ShardId[];
}

/** Id or name of a shard. */
export type ShardRef = ShardId | string;

/**
 * Calls the masters of a deployment. Rejects with OpErrors. A call that certainly had no effect is retried within its
 * timeout. Callers may repeat every call, too; `createShard` and `createShards` only with the same `key`.
 */
export class MasterClient {
  readonly #calls: MasterCalls;
  readonly #check = new OptionCheck("MasterClient");

  /**
   * `addresses`: host:port of the masters' gRPC API, as an array or a comma-separated string. One master is enough;
   * with several, the client survives the loss of one. Connects at the first call. Throws DL_ERR_INVALID_ADDRESS or
   * DL_ERR_INVALID_CONFIG.
   */
  constructor(addresses: string | readonly string[], access: ClientAccess | Access = {}) {
    const list = typeof addresses === "string" ? splitList(addresses) : addresses;
    const wrong = list.length === 0 ? "" : list.find((address) => parseHostPort(address) === undefined);
    if (wrong !== undefined) {
      throw new OpError("DL_ERR_INVALID_ADDRESS", `master is ${JSON.stringify(wrong)}, expected host:port`);
    }
    this.#calls = new MasterCalls(list, Access.of(access));
  }

  /** Which master leads, whether the masters plan changes, and how many hosts and shards are healthy. */
  async status(options?: ClientCallOptions): Promise<MastersStatus> {
    const s = await this.#ask(options)(MASTER_SERVICE.status, {});
    const { deploymentId, leaderId, mode, reason, hosts, shards, featureLevel } = s;
    const { shardsDegraded, shardsUnavailable, operationsOpen } = s;
    const masters = s.masters.map((m) => ({
      replicaId: m.replicaId ?? 0,
      apiAddress: m.apiAddress ?? "",
      isLeader: m.isLeader ?? false,
      reachable: m.reachable ?? false,
      version: m.version ?? "",
    }));
    const counts = { shards, shardsDegraded, shardsUnavailable, operationsOpen };
    return { deploymentId, leaderId, mode, reason, hosts, ...counts, featureLevel, masters };
  }

  /** Creates a shard and resolves to its id. Its replicas start within seconds; `waitForShards` waits for them. */
  async createShard(options: CreateShardOptions): Promise<ShardId> {
    const [shardId = 0] = await this.createShards(1, options);
    return shardId;
  }

  /** Creates `count` equal shards. If there are several, their names get the suffixes -1, -2, and so on. */
  async createShards(count: number, options: CreateShardOptions): Promise<readonly ShardId[]> {
    const { app, key = crypto.randomUUID(), name = "" } = options;
    if (!Number.isSafeInteger(count) || count < 1) {
      throw new OpError("DL_ERR_INVALID_ARGUMENT", `count is ${count}, expected a number from 1 on`);
    }
    const members = membersToWire(options);
    const reply = await this.#order(options, NAMES.createShard)(MASTER_SERVICE.createShard, {
      key,
      app,
      name,
      count,
      ...members,
    });
    return reply.shardIds;
  }

  /** Returns the members and placement of new shards whose creator does not give them. */
  async shardDefaults(options?: ClientCallOptions): Promise<ShardDefaults> {
    return await this.setShardDefaults({}, options);
  }

  /**
   * Changes the defaults of new shards; existing shards stay as they are, and so do defaults that are absent. Resolves
   * to all defaults.
   */
  async setShardDefaults(defaults: Partial<ShardDefaults>, options?: SettingOptions): Promise<ShardDefaults> {
    checkOrder(this.#check, defaults, NAMES.members);
    const request = { ...membersToWire(defaults), reset: options?.reset === true, ...orderOf(options) };
    const reply = await this.#order(options, NAMES.setting)(MASTER_SERVICE.setShardDefaults, request);
    return { voters: reply.voters, nonVoters: reply.nonVotings, witnesses: reply.witnesses, place: reply.placement };
  }

  /** Returns one shard. Rejects with DL_ERR_SHARD_NOT_FOUND. */
  async shard(shard: ShardRef, options?: ClientCallOptions): Promise<ManagedShard> {
    const ask = this.#ask(options);
    return shardFromWire(await ask(MASTER_SERVICE.getShard, { shardId: await idOfShard(ask, shard) }));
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
    const ask = this.#ask(options, NAMES.shards);
    const [hostId = ""] = options?.host === undefined ? [] : await hostIdsOf(ask, [options.host]);
    const found: ManagedShard[] = [];
    for (let afterShardId = 0; ; ) {
      const request = { unhealthyOnly: options?.unhealthy === true, hostId, afterShardId };
      const page = await ask(MASTER_SERVICE.listShards, request);
      for (const shard of page.shards) found.push(shardFromWire(shard));
      if (page.nextShardId === 0) return found;
      afterShardId = page.nextShardId;
    }
  }

  /**
   * Yields all shards first, then those whose state, members or leader changed, until `signal` aborts or the caller
   * leaves the loop. Polls the masters every 500 ms, and waits while none of them answers.
   */
  async *watchShards(options?: { readonly signal?: AbortSignal }): AsyncGenerator<ShardChanges> {
    const signal = options?.signal;
    let known: ReadonlyMap<ShardId, string> | undefined;
    while (signal?.aborted !== true) {
      const shards = await this.#unlessSilent(() => this.shards(options));
      if (shards !== undefined) {
        const current = new Map(shards.map((shard) => [shard.shardId, shownOf(shard)]));
        const changed = shards.filter(({ shardId }) => known?.get(shardId) !== current.get(shardId));
        const removedShardIds = [...(known?.keys() ?? [])].filter((shardId) => !current.has(shardId));
        if (known === undefined || changed.length + removedShardIds.length > 0) {
          yield { shards: changed, removedShardIds };
        }
        known = current;
      }
      await pause(POLL_MS, signal);
    }
  }

  /**
   * Resolves when all of these shards are healthy: all members run and there is a leader. After `timeoutMs` (default
   * 60,000) rejects with DL_ERR_TIMEOUT, which names the first unhealthy shard and the reason.
   */
  async waitForShards(shards: readonly ShardRef[], options?: ClientCallOptions): Promise<readonly ManagedShard[]> {
    return await this.#until(options, async () => {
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
    const ask = this.#order(options, NAMES.changeShard);
    const request = { ...changeOf(options), shardId: await idOfShard(ask, shard), revision: options.revision ?? 0 };
    return (await ask(MASTER_SERVICE.updateShard, request)).plan;
  }

  /**
   * Changes the desired members or placement of all shards that match the selection. Changes none of them if one change
   * would be refused. After an error, repeat the call to change the remaining shards.
   */
  async changeShards(selection: ShardSelection, options: ChangeShardsOptions): Promise<readonly ChangedShard[]> {
    checkSelection(this.#check, selection);
    if ("revision" in options && options.revision !== undefined) invalid("revision is of one shard: use changeShard");
    const changed = await changeShards(this.#order(options, NAMES.changeShard), selection, changeOf(options));
    return changed.map(({ shardId, name, plan }) => ({ shardId, name, plan }));
  }

  /**
   * Moves one replica to another host: a copy joins, then the replica leaves. Rejects with DL_ERR_UNSAFE if the quorum
   * or the placement rules forbid it.
   */
  async moveReplica(shard: ShardRef, options: MoveReplicaOptions): Promise<ReplicaMove> {
    const ask = this.#order(options, NAMES.moveReplica);
    const [fromHostId = "", toHostId = ""] = await hostIdsOf(ask, [options.from, options.to]);
    const places = { shardId: await idOfShard(ask, shard), fromHostId, toHostId, force: options.force === true };
    const { operationId, plan } = await ask(MASTER_SERVICE.moveReplica, { ...places, ...orderOf(options) });
    return { operationId, plan };
  }

  /**
   * Transfers the leadership of a shard to the voter on this host, and resolves when it leads. Rejects with
   * DL_ERR_UNSAFE if the host must not lead, and with DL_ERR_TIMEOUT if the transfer takes longer than `timeoutMs`
   * (default 60,000).
   */
  async moveLeader(shard: ShardRef, host: string, options?: OrderOptions): Promise<void> {
    const ask = this.#order(options, NAMES.order);
    const [hostId = ""] = await hostIdsOf(ask, [host]);
    const shardId = await idOfShard(ask, shard);
    const { replicaId, leads } = await ask(MASTER_SERVICE.moveLeader, { shardId, hostId, ...orderOf(options) });
    if (leads || options?.dryRun === true) return;
    await this.#until(options, async () => {
      const { leaderReplicaId } = await ask(MASTER_SERVICE.getShard, { shardId });
      return leaderReplicaId === replicaId ? { done: undefined } : { waits: `replica ${leaderReplicaId} leads` };
    });
  }

  /**
   * Brings back shards of which no member has data any more, from a backup that masters and hosts share. Resolves to a
   * description of the plan; `waitForShards` waits until all replicas run.
   */
  async restoreShards(options: RestoreShardsOptions): Promise<readonly string[]> {
    const ask = this.#order(options, NAMES.restore);
    if (options.shards?.length === 0)
      invalid("shards is empty: name some, or leave it out to restore all that are lost");
    const shardIds = await Promise.all((options.shards ?? []).map((shard) => idOfShard(ask, shard)));
    const request = { directory: options.from, shardIds, ...orderOf(options) };
    return (await ask(MASTER_SERVICE.restoreShards, request)).plan;
  }

  /** Deletes a shard and its data permanently. Returns false if it was already deleted. */
  async deleteShard(shard: ShardRef, options?: OrderOptions): Promise<boolean> {
    const ask = this.#order(options, NAMES.order);
    const request = { shardId: await idOfShard(ask, shard), ...orderOf(options) };
    return (await ask(MASTER_SERVICE.deleteShard, request)).deleted;
  }

  /**
   * Creates a keyspace. Its shards start within seconds; `waitForKeyspace` waits for them. A repeated call changes
   * nothing; one with other options rejects with DL_ERR_KEYSPACE_EXISTS.
   */
  async createKeyspace(name: string, options: CreateKeyspaceOptions): Promise<ManagedKeyspace> {
    const ask = this.#order(options, NAMES.createKeyspace);
    checkCount("shards", options.shards, 1);
    const { app, shards = 0, existingShards = [] } = options;
    const shardIds = await Promise.all(existingShards.map((shard) => idOfShard(ask, shard)));
    const members = membersToWire(options);
    const reply = await ask(MASTER_SERVICE.createKeyspace, { name, app, ...members, shards, shardIds });
    return keyspaceFromWire(reply.keyspace ?? {});
  }

  /** Returns one keyspace. Rejects with DL_ERR_KEYSPACE_NOT_FOUND. */
  async keyspace(name: string, options?: ClientCallOptions): Promise<ManagedKeyspace> {
    if (name === "") throw new OpError("DL_ERR_INVALID_ARGUMENT", "the name of the keyspace is empty");
    const { keyspaces } = await this.#ask(options)(MASTER_SERVICE.listKeyspaces, { name });
    return keyspaceFromWire(keyspaces[0] ?? {});
  }

  /** Returns all keyspaces, sorted by name. */
  async keyspaces(options?: ClientCallOptions): Promise<readonly ManagedKeyspace[]> {
    return (await this.#ask(options)(MASTER_SERVICE.listKeyspaces, {})).keyspaces.map(keyspaceFromWire);
  }

  /**
   * Resolves when all shards of the keyspace are healthy. After `timeoutMs` (default 60,000) rejects with
   * DL_ERR_TIMEOUT, which names the first unhealthy shard and the reason.
   */
  async waitForKeyspace(name: string, options?: ClientCallOptions): Promise<ManagedKeyspace> {
    return await this.#until(options, async () => {
      const found = await this.keyspace(name, options);
      const bad = found.shards.find(({ state }) => state !== "healthy");
      if (bad === undefined) return { done: found };
      return { waits: `the shard from slot ${bad.firstSlot} on is ${bad.state}: ${bad.reason}` };
    });
  }

  /** Deletes a keyspace. Its shards stay as ordinary shards, unless `deleteShards` is true. */
  async deleteKeyspace(
    name: string,
    options?: OrderOptions & {
      /** Also deletes the shards with all objects, permanently. Default false. */
      readonly deleteShards?: boolean;
    },
  ): Promise<boolean> {
    const request = { name, deleteShards: options?.deleteShards === true, ...orderOf(options) };
    return (await this.#order(options, NAMES.deleteKeyspace)(MASTER_SERVICE.deleteKeyspace, request)).deleted;
  }

  /** Returns all hosts, also those that are down. */
  async hosts(options?: ClientCallOptions): Promise<readonly ManagedHost[]> {
    return (await this.#ask(options)(MASTER_SERVICE.listHosts, {})).hosts.map(hostFromWire);
  }

  /**
   * Moves all members off these hosts, so that the hosts can be removed. A host is given by its id, the beginning of
   * its id, or its Raft address. Resolves to a description of the plan; `waitForDrain` waits until it is done.
   */
  async drainHosts(hosts: readonly string[], options?: HostOrderOptions): Promise<readonly string[]> {
    return await this.#setHosts(hosts, { wanted: "draining" }, options);
  }

  /** Resolves when these hosts have no members. Rejects with DL_ERR_ABORTED if the drain is ended. */
  async waitForDrain(hosts: readonly string[], options?: ClientCallOptions): Promise<void> {
    const hostIds = await hostIdsOf(this.#ask(options), hosts);
    await this.#until(options, async () => {
      const ours = (await this.hosts(options)).filter(({ hostId }) => hostIds.includes(hostId));
      if (ours.some(({ wanted }) => wanted !== "draining" && wanted !== "removed")) {
        throw new OpError("DL_ERR_ABORTED", "the drain was ended");
      }
      const left = ours.reduce((sum, { members }) => sum + members, 0);
      return left === 0 ? { done: undefined } : { waits: `${left} members are left` };
    });
  }

  /**
   * Announces a maintenance of these hosts for `forMs` milliseconds. During that time their replicas are not replaced.
   */
  async maintainHosts(
    hosts: readonly string[],
    options: HostOrderOptions & { readonly forMs: number },
  ): Promise<readonly string[]> {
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

  /** Returns the limits on the concurrent work of the masters. */
  async limits(options?: ClientCallOptions): Promise<WorkLimits> {
    return await this.setLimits({}, options);
  }

  /**
   * Changes the limits on the concurrent work of the masters, for example to slow repairs down at peak hours. Applies
   * at once. Limits that are absent stay as they are. Resolves to all limits.
   */
  async setLimits(limits: Partial<WorkLimits>, options?: SettingOptions): Promise<WorkLimits> {
    const ask = this.#order(options, NAMES.setting);
    checkOrder(this.#check, limits, NAMES.limits);
    let request = { limits, reset: options?.reset === true, ...orderOf(options) };
    if (limits.snapshotBytesPerSecond === 0 && !request.reset) {
      // The protocol takes 0 for "unchanged". A reset that names all other limits removes only the rate.
      const others = (await ask(MASTER_SERVICE.setLimits, { ...request, dryRun: true })).limits;
      request = { ...request, limits: { ...workLimitsOf(others), snapshotBytesPerSecond: 0 }, reset: true };
    }
    return workLimitsOf((await ask(MASTER_SERVICE.setLimits, request)).limits);
  }

  /** Returns the operations of the masters. Default: only open ones. */
  async operations(
    options?: ClientCallOptions & { readonly shard?: ShardRef; readonly finished?: boolean },
  ): Promise<readonly MasterOperation[]> {
    const ask = this.#ask(options, NAMES.operations);
    const shardId = options?.shard === undefined ? 0 : await idOfShard(ask, options.shard);
    const request = { includeFinished: options?.finished === true, shardId };
    return (await ask(MASTER_SERVICE.listOperations, request)).operations.map(operationFromWire);
  }

  /** Resolves when the operation has ended; its `state` has the result. Rejects with DL_ERR_OPERATION_NOT_FOUND. */
  async waitForOperation(operationId: number, options?: ClientCallOptions): Promise<MasterOperation> {
    return await this.#until(options, async () => {
      const all = await this.operations({ ...options, finished: true });
      const found = all.find((operation) => operation.operationId === operationId);
      if (found === undefined) throw new OpError("DL_ERR_OPERATION_NOT_FOUND", `operation ${operationId}`);
      return found.state === "open" ? { waits: found.detail } : { done: found };
    });
  }

  /** Returns the events of the masters, oldest first. `after` is the id of the last event that the caller has seen. */
  async events(options?: ClientCallOptions & { readonly after?: number }): Promise<readonly MasterEvent[]> {
    const request = { after: options?.after ?? 0, limit: 0 };
    return (await this.#ask(options, NAMES.events)(MASTER_SERVICE.listEvents, request)).events.map(eventFromWire);
  }

  /** Closes the connections. Open calls end with outcome `unknown`. */
  close(): void {
    this.#calls.close();
  }

  /** Throws DL_ERR_INVALID_ARGUMENT if the order would do something else than its options say. */
  #order(options: ClientCallOptions | undefined, names: Readonly<Record<string, true>>): Ask {
    checkOrder(this.#check, options, names);
    return this.#ask(options, names);
  }

  #ask(options: ClientCallOptions | undefined, names: Readonly<Record<string, true>> = NAMES.call): Ask {
    checkQuery(this.#check, options, names);
    const { timeoutMs = DEFAULT_TIMEOUT_MS, signal } = options ?? {};
    return (method, request) => this.#calls.call(method, request, { timeoutMs, signal });
  }

  async #setHosts(
    hosts: readonly string[],
    change: { readonly wanted: string; readonly durationMs?: number },
    options: HostOrderOptions | undefined,
  ): Promise<readonly string[]> {
    const ask = this.#order(options, change.durationMs === undefined ? NAMES.hosts : NAMES.maintenance);
    const hostIds = await hostIdsOf(ask, hosts);
    const request = { hostIds, ...change, force: options?.force === true, ...orderOf(options) };
    return (await ask(MASTER_SERVICE.setHostState, request)).plan;
  }

  /** Polls until `look` is done. The masters may have no leader in the meantime. */
  async #until<T>(
    options: ClientCallOptions | undefined,
    look: () => Promise<{ readonly done: T } | { readonly waits: string }>,
  ): Promise<T> {
    const { timeoutMs = DEFAULT_WAIT_MS, signal } = options ?? {};
    const endMs = performance.now() + timeoutMs;
    let waits = "no master answered";
    for (;;) {
      const found = await this.#unlessSilent(look);
      if (found !== undefined) {
        if ("done" in found) return found.done;
        waits = found.waits;
      }
      if (signal?.aborted === true) throw new OpError("DL_ERR_ABORTED");
      if (performance.now() + POLL_MS >= endMs) throw new OpError("DL_ERR_TIMEOUT", `${timeoutMs} ms; ${waits}`);
      await pause(POLL_MS, signal);
    }
  }

  /** Returns undefined while no master answers. */
  async #unlessSilent<T>(look: () => Promise<T>): Promise<T | undefined> {
    try {
      return await look();
    } catch (error) {
      if (error instanceof OpError && SILENT.includes(error.code)) return undefined;
      throw error;
    }
  }
}

/** Errors that end when a master is available again. */
const SILENT: readonly string[] = ["DL_ERR_UNREACHABLE", "DL_ERR_NOT_LEADER", "DL_ERR_TIMEOUT", "DL_ERR_WARMING_UP"];

async function idOfShard(ask: Ask, shard: ShardRef): Promise<ShardId> {
  if (typeof shard === "string") return await shardIdOf(ask, shard);
  if (Number.isSafeInteger(shard) && shard > 0) return shard;
  throw new OpError("DL_ERR_INVALID_ARGUMENT", `shard is ${shard}, expected an id or a name`);
}

function workLimitsOf(wire: { readonly [Name in keyof WorkLimits]?: number | null } | null | undefined): WorkLimits {
  return {
    copies: wire?.copies ?? 0,
    copiesPerHost: wire?.copiesPerHost ?? 0,
    restartsPerHost: wire?.restartsPerHost ?? 0,
    requestsPerHost: wire?.requestsPerHost ?? 0,
    snapshotBytesPerSecond: wire?.snapshotBytesPerSecond ?? 0,
  };
}

function orderOf(options: OrderOptions | undefined) {
  return { reason: options?.reason ?? "", by: options?.by ?? callerName(), dryRun: options?.dryRun === true };
}

/** The fields of a change that are given. */
function changeOf(options: ChangeShardOptions) {
  const { name, voters, nonVoters: nonVotings, witnesses, place } = options;
  const placement = place === undefined ? undefined : [...place];
  const given = Object.entries({ name, voters, nonVotings, witnesses, placement }).filter(([, v]) => v !== undefined);
  const fields = given.map(([field]) => field);
  return { ...Object.fromEntries(given), fields, force: options.force === true, ...orderOf(options) };
}

/** Key by which `watchShards` detects changes. It omits the applied index, which changes all the time. */
function shownOf(shard: ManagedShard): string {
  return JSON.stringify({ ...shard, replicas: shard.replicas.map((replica) => ({ ...replica, applied: 0 })) });
}
