/**
 * Maps each shard to the ids of its replicas that have data on a host, whether or not the replicas are running. A shard
 * nearly always has only one such replica on a host. A single id is stored as a plain number instead of an array,
 * because a master may keep a million of them.
 */
import type { ReplicaId, ShardId } from "../../shared/types/ids.js";

const NO_IDS: readonly ReplicaId[] = [];

/** Maps each shard to the ids of its replicas that have data on one host, whether or not the replicas are running. */
export class StoredReplicas {
  readonly #ids = new Map<ShardId, ReplicaId | readonly ReplicaId[]>();

  shardIds(): Iterable<ShardId> {
    return this.#ids.keys();
  }

  has(shardId: ShardId): boolean {
    return this.#ids.has(shardId);
  }

  of(shardId: ShardId): readonly ReplicaId[] {
    const ids = this.#ids.get(shardId);
    return ids === undefined ? NO_IDS : typeof ids === "number" ? [ids] : ids;
  }

  /** True if the host stores this replica of the shard and no other. */
  hasOnly(shardId: ShardId, replicaId: ReplicaId): boolean {
    return this.#ids.get(shardId) === replicaId;
  }

  add(shardId: ShardId, replicaId: ReplicaId): void {
    const ids = this.of(shardId);
    if (ids.length === 0) this.#ids.set(shardId, replicaId);
    else if (!ids.includes(replicaId)) this.#ids.set(shardId, [...ids, replicaId]);
  }

  /** Shards whose stored replicas differ from those in `other`. */
  *differing(other: StoredReplicas): Generator<ShardId> {
    for (const shardId of this.#ids.keys()) {
      const [ids, others] = [this.of(shardId), other.of(shardId)];
      if (ids.length !== others.length || ids.some((id) => !others.includes(id))) yield shardId;
    }
    for (const shardId of other.shardIds()) if (!this.has(shardId)) yield shardId;
  }
}
