/**
 * Leaderships that operators ordered. An order ends when the replica leads, or after `ORDER_MS`. Orders are not stored
 * in shard 0: a transfer takes a moment, and the caller repeats an order that is lost with its master.
 */
import type { Env } from "../../shared/env/env.js";
import type { ReplicaId, ShardId, TimeMs } from "../../shared/types/ids.js";
import type { ReportView } from "../detect/index.js";

const ORDER_MS = 30_000;

interface Order {
  readonly replicaId: ReplicaId;
  readonly untilMs: TimeMs;
}

export class RequestedLeaders {
  readonly #env: Env;
  readonly #orders = new Map<ShardId, Order>();

  constructor(env: Env) {
    this.#env = env;
  }

  /** Replaces an earlier order for the shard. */
  add(shardId: ShardId, replicaId: ReplicaId): void {
    this.#orders.set(shardId, { replicaId, untilMs: this.#env.now() + ORDER_MS });
  }

  /** Removes the orders that are done or too old, and returns the others. */
  open(reports: Pick<ReportView, "leaderOf">): ReadonlyMap<ShardId, ReplicaId> {
    for (const [shardId, { replicaId, untilMs }] of this.#orders) {
      const leads = reports.leaderOf(shardId, () => true)?.info.replicaId === replicaId;
      if (leads || this.#env.now() >= untilMs) this.#orders.delete(shardId);
    }
    return new Map([...this.#orders].map(([shardId, { replicaId }]) => [shardId, replicaId]));
  }

  clear(): void {
    this.#orders.clear();
  }
}
