/**
 * Implements `MasterClient.detailed`. For each method here, MasterClient has a method of the same name that calls it
 * and returns only a part of the result.
 */

import { invalidArgument } from "../../input/arguments.js";
import { pick } from "../../pick.js";
import type { ShardId } from "../../types/ids.js";
import { appNameForStorage } from "../../types/storage.js";
import { MASTER_SERVICE } from "../../wire/index.js";
import type { ClientCallOptions } from "../hosts/host-client.js";
import {
  hostFromWire,
  keyspaceFromWire,
  lookUpHostIds,
  type ManagedHost,
  type ManagedKeyspace,
  type ManagedShard,
  membersAndPlacementToWire,
  shardFromWire,
} from "./index.js";
import { limitsFieldOf } from "./limit-options.js";
import {
  auditAndDryRunFields,
  type MasterLink,
  pollCallOptions,
  resolveShardRef,
  resolveShardRefs,
} from "./master-link.js";
import { MASTER_OPTIONS } from "./master-options.js";
import type {
  BackupStatus,
  CertificateEnd,
  CertificateStatus,
  CreateKeyspaceOptions,
  CreateShardOptions,
  DetailedStatus,
  EndedBackup,
  MoveReplicaOptions,
  OrderOptions,
  ReplicaMove,
  RescuePlan,
  RestoreShardsOptions,
  ShardRef,
  WaitOptions,
} from "./master-types.js";

/** The result of an admin request, extended by `plan`: sentences that describe what will happen. */
export type Planned<Result> = Readonly<Result & { plan: readonly string[] }>;

/** Each method does the same as the MasterClient method of that name, but resolves to the masters' whole answer. */
export class DetailedMasterCalls {
  readonly #link: MasterLink;

  /** @internal */
  constructor(link: MasterLink) {
    this.#link = link;
  }

  /**
   * Like `MasterClient.status`, with further details such as the spare masters, notes on the feature level and the
   * state of the scrub.
   */
  async status(options?: ClientCallOptions): Promise<DetailedStatus> {
    const s = await this.#link.ask(options)(MASTER_SERVICE.status, {});
    return {
      ...pick(s, "deploymentId", "version", "replicaId", "leaderId", "term", "busConnected", "mode", "reason", "hosts"),
      ...pick(s, "shards", "shardsDegraded", "shardsUnavailable", "operationsOpen", "featureLevel", "downAfterMs"),
      ...pick(s, "featureLevelNotes", "scrub", "controlSignatures", "lineage", "configChangeIndex", "replacement"),
      ...(s.backup && { backup: backupFromWire(s.backup) }),
      ...(s.certificates && { certificates: certificatesFromWire(s.certificates) }),
      unverifiedSenders: s.unverifiedSenders.map((sender) => pick(sender, "sender", "reason")),
      stalledReplicas: s.stalledReplicas,
      heapNotes: s.heapNotes,
      ...pick(s, "diskNotes", "machineLoss", "shardNotes", "shardsRefusingWrites", "shardsNotSpread"),
      shardsUnknown: s.shardsUnknown,
      shardStates: s.shardStates,
      ...(s.verdict && { verdict: pick(s.verdict, "level", "text") }),
      networkNotes: s.networkNotes,
      overloadNotes: s.overloadNotes,
      hostNotes: s.hostNotes,
      accessNotes: s.accessNotes,
      keyspaces: s.keyspaces.map((k) => pick(k, "name", "shards", "shardsReported", "objects", "failing", "problems")),
      spares: s.spares.map((spare) => pick(spare, "raftAddress", "state")),
      masters: s.masters.map((m) => ({
        ...pick(m, "replicaId", "raftAddress", "apiAddress", "isLeader", "reachable", "version", "featureLevel"),
        ...pick(m, "startedAtMs", "role", "lagEntries"),
      })),
    };
  }

  /** Returns all hosts, and the revision of the masters' state. */
  async hosts(options?: ClientCallOptions): Promise<Readonly<{ hosts: readonly ManagedHost[]; revision: number }>> {
    const { hosts, revision } = await this.#link.ask(options)(MASTER_SERVICE.listHosts, {});
    return { hosts: hosts.map(hostFromWire), revision };
  }

  /** Returns the shards, and the revision that the masters' state had when the last page of shards was read. */
  async shards(
    options?: ClientCallOptions & { readonly unhealthy?: boolean; readonly host?: string },
  ): Promise<Readonly<{ shards: readonly ManagedShard[]; revision: number }>> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.shards);
    const [hostId = ""] = options?.host === undefined ? [] : await lookUpHostIds(ask, [options.host]);
    const shards: ManagedShard[] = [];
    for (let afterShardId = 0; ;) {
      const request = { unhealthyOnly: options?.unhealthy === true, hostId, afterShardId };
      const page = await ask(MASTER_SERVICE.listShards, request);
      for (const shard of page.shards) shards.push(shardFromWire(shard));
      if (page.nextShardId === 0) return { shards, revision: page.revision };
      afterShardId = page.nextShardId;
    }
  }

  /**
   * Creates shards. `created` is false if the idempotency key was used before. A dry run describes where the replicas
   * would be placed.
   */
  async createShards(
    count: number,
    options: CreateShardOptions & Pick<OrderOptions, "dryRun">,
  ): Promise<Planned<{ shardIds: readonly ShardId[]; created: boolean; key: string }>> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.planShard);
    const { app, key = crypto.randomUUID(), name = "" } = options;
    if (!Number.isSafeInteger(count) || count < 1)
      throw invalidArgument(`count is ${count}, expected an integer of at least 1`);
    const limits = limitsFieldOf(options);
    const request = {
      key,
      app,
      name,
      count,
      ...membersAndPlacementToWire(options),
      ...limits,
      dryRun: options.dryRun === true,
    };
    return { ...pick(await ask(MASTER_SERVICE.createShard, request), "shardIds", "created", "plan"), key };
  }

  /** Deletes a shard. `deleted` is false in a dry run. */
  async deleteShard(shard: ShardRef, options?: OrderOptions): Promise<Planned<{ shardId: ShardId; deleted: boolean }>> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.admin);
    const shardId = await resolveShardRef(ask, shard);
    const { deleted, plan } = await ask(MASTER_SERVICE.deleteShard, { shardId, ...auditAndDryRunFields(options) });
    return { shardId, deleted, plan };
  }

  /** Moves a replica to another host. `replicaId` in the result is the old replica, which is removed. */
  async moveReplica(
    shard: ShardRef,
    options: MoveReplicaOptions,
  ): Promise<ReplicaMove & Readonly<{ shardId: ShardId; replicaId: number }>> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.moveReplica);
    const [fromHostId = "", toHostId = ""] = await lookUpHostIds(ask, [options.from, options.to]);
    const shardId = await resolveShardRef(ask, shard);
    const request = { shardId, fromHostId, toHostId, force: options.force === true, ...auditAndDryRunFields(options) };
    return { shardId, ...pick(await ask(MASTER_SERVICE.moveReplica, request), "replicaId", "operationId", "plan") };
  }

  /** Transfers the leadership of a shard to the voter on `host`. `leads` is false only in a dry run. */
  async moveLeader(
    shard: ShardRef,
    host: string,
    options?: OrderOptions & WaitOptions<Readonly<{ shardId: ShardId; replicaId: number }>>,
  ): Promise<Planned<{ shardId: ShardId; replicaId: number; hostId: string; leads: boolean }>> {
    MASTER_OPTIONS.moveLeader.check("moveLeader", options);
    const ask = this.#link.ask(pollCallOptions(options));
    const [hostId = ""] = await lookUpHostIds(ask, [host]);
    const shardId = await resolveShardRef(ask, shard);
    const { replicaId, leads, plan } = await ask(MASTER_SERVICE.moveLeader, {
      shardId,
      hostId,
      ...auditAndDryRunFields(options),
    });
    const result = { shardId, replicaId, hostId, leads, plan };
    if (leads || options?.dryRun === true) return result;
    return await this.#link.until(options, async () => {
      const { leaderReplicaId } = await ask(MASTER_SERVICE.getShard, { shardId });
      if (leaderReplicaId === replicaId) return { done: { ...result, leads: true } };
      await options?.onProgress?.({ shardId, replicaId });
      return { waits: `replica ${leaderReplicaId} leads` };
    });
  }

  /**
   * Restores shards from a backup. `index` and `exportedAtMs` say at which log index and time each shard was exported.
   * Later writes are lost.
   */
  async restoreShards(
    options: RestoreShardsOptions,
  ): Promise<RescuePlan<Readonly<{ index: number; exportedAtMs: number }>>> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.restore);
    const shardIds = await resolveShardRefs(ask, options.shards, "restore all that are lost");
    const reply = await ask(MASTER_SERVICE.restoreShards, {
      directory: options.from,
      shardIds,
      ...auditAndDryRunFields(options),
    });
    return {
      shards: reply.shards.map((s) => pick(s, "shardId", "hostId", "operationId", "index", "exportedAtMs")),
      notNow: reply.notNow.map((reason) => pick(reason, "shardId", "text")),
      ...pick(reply, "lostHosts", "plan"),
    };
  }

  /** Creates a keyspace. `created` is false if the keyspace already existed. In a dry run, `keyspace` is empty. */
  async createKeyspace(
    name: string,
    options: CreateKeyspaceOptions & Pick<OrderOptions, "dryRun">,
  ): Promise<Planned<{ keyspace: ManagedKeyspace; created: boolean }>> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.planKeyspace);
    const { shards = 0, existingShards = [] } = options;
    const app = appNameForStorage(options.app, options.storage);
    const shardIds = await Promise.all(existingShards.map((shard) => resolveShardRef(ask, shard)));
    const members = membersAndPlacementToWire(options);
    const count = shards === "auto" ? { defaulted: [...members.defaulted, "shards"] } : { shards };
    const limits = limitsFieldOf(options);
    const request = { name, app, ...members, ...count, ...limits, shardIds, dryRun: options.dryRun === true };
    const { keyspace, created, plan } = await ask(MASTER_SERVICE.createKeyspace, request);
    return { keyspace: keyspaceFromWire(keyspace ?? {}), created, plan };
  }

  /** Deletes a keyspace. `deleted` is false in a dry run. */
  async deleteKeyspace(
    name: string,
    options?: OrderOptions & { readonly deleteShards?: boolean },
  ): Promise<Planned<{ deleted: boolean }>> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.deleteKeyspace);
    const request = { name, deleteShards: options?.deleteShards === true, ...auditAndDryRunFields(options) };
    return pick(await ask(MASTER_SERVICE.deleteKeyspace, request), "deleted", "plan");
  }
}

type Status = ReturnType<typeof MASTER_SERVICE.status.responseDeserialize>;
type WireBackups = NonNullable<Status["backup"]>;
type WireCertificates = NonNullable<Status["certificates"]>;

function backupFromWire(status: WireBackups): BackupStatus {
  const ended = (backup: WireBackups["last"]): EndedBackup | undefined =>
    backup ? pick(backup, "id", "masterId", "directory", "startedAtMs", "endedAtMs", "ageMs", "error") : undefined;
  const fields = pick(status, "text", "needsAttention", "schedule", "dueAtMs", "runningId");
  return { ...fields, last: ended(status.last), lastComplete: ended(status.lastComplete) };
}

function certificatesFromWire(status: WireCertificates): CertificateStatus {
  const end = (one: WireCertificates["ca"]): CertificateEnd =>
    one ? pick(one, "holder", "expiresAtMs", "daysLeft") : { holder: "", expiresAtMs: 0, daysLeft: 0 };
  const ends = { certificates: (status.certificates ?? []).map(end), ca: end(status.ca) };
  return { ...pick(status, "text", "needsAttention", "unknown"), ...ends };
}
