/**
 * The leader transfers that operators have requested. A request ends when the requested replica leads, or after
 * `REQUEST_MS`. Requests are not stored in shard 0: a transfer takes only a moment, and if a request is lost together
 * with the master that held it, the caller repeats the request.
 */
import type { Env } from "../../shared/env/env.js";
import type { ReplicaId, ShardId, TimeMs } from "../../shared/types/ids.js";
import type { ReportView } from "../detect/index.js";

const REQUEST_MS = 30_000;
/**
 * Minimum time for which a request is kept, even if the requested replica leads already. This gives the planner time to
 * see the request and record the operator's choice (`noteLeaderChosen`). Without that record, balancing could move the
 * leadership away again.
 */
const KEPT_MS_MIN = 2_000;

interface LeaderRequest {
  readonly replicaId: ReplicaId;
  readonly atMs: TimeMs;
}

/** The leader transfers that operators have requested and that are still open. */
export class RequestedLeaders {
  readonly #env: Env;
  readonly #requests = new Map<ShardId, LeaderRequest>();

  constructor(env: Env) {
    this.#env = env;
  }

  /** Replaces an earlier request for the shard. */
  add(shardId: ShardId, replicaId: ReplicaId): void {
    this.#requests.set(shardId, { replicaId, atMs: this.#env.now() });
  }

  /** Removes the requests that are done or too old, and returns the others. */
  open(reports: Pick<ReportView, "leaderOf">): ReadonlyMap<ShardId, ReplicaId> {
    for (const [shardId, { replicaId, atMs }] of this.#requests) {
      const leads = reports.leaderOf(shardId, () => true)?.info.replicaId === replicaId;
      if (this.#env.now() - atMs >= (leads ? KEPT_MS_MIN : REQUEST_MS)) this.#requests.delete(shardId);
    }
    return new Map([...this.#requests].map(([shardId, { replicaId }]) => [shardId, replicaId]));
  }

  clear(): void {
    this.#requests.clear();
  }
}
