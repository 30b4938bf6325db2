/**
 * Implements `MasterClient.detailed`. For each method here, MasterClient has a method of the same name that calls it
 * and returns only a part of the result.
 */

import { invalidArgument } from "../../input/arguments.js";
import { pick } from "../../pick.js";
import type { ShardId } from "../../types/ids.js";
import { appNameForStorage } from "../../types/storage.js";
import { MASTER_SERVICE, toPlain } from "../../wire/index.js";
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
  CreateKeyspaceOptions,
  CreateShardOptions,
  DetailedStatus,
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
    return toPlain.StatusReply(await this.#link.ask(options)(MASTER_SERVICE.status, {}));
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
      const request = { unhealthyOnly: options?.unhealthy, hostId, afterShardId };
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
    const { app, key = crypto.randomUUID(), name } = options;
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
      dryRun: options.dryRun,
    };
    return { ...toPlain.CreateShardReply(await ask(MASTER_SERVICE.createShard, request)), key };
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
    const request = { shardId, fromHostId, toHostId, force: options.force, ...auditAndDryRunFields(options) };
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
    return toPlain.RestoreShardsReply(reply);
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
    const request = { name, app, ...members, ...count, ...limits, shardIds, dryRun: options.dryRun };
    const { keyspace, created, plan } = await ask(MASTER_SERVICE.createKeyspace, request);
    return { keyspace: keyspaceFromWire(keyspace), created, plan };
  }

  /** Deletes a keyspace. `deleted` is false in a dry run. */
  async deleteKeyspace(
    name: string,
    options?: OrderOptions & { readonly deleteShards?: boolean },
  ): Promise<Planned<{ deleted: boolean }>> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.deleteKeyspace);
    const request = { name, deleteShards: options?.deleteShards, ...auditAndDryRunFields(options) };
    return toPlain.DeleteKeyspaceReply(await ask(MASTER_SERVICE.deleteKeyspace, request));
  }
}
