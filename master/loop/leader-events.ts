/**
 * Records the leader transfers that the masters start by themselves. A new host can attract thousands of leaderships,
 * and their events would push all other events out of the event log. So the first transfer is recorded immediately, and
 * the transfers that follow within one period share a single event.
 */
import type { ShardId } from "../../shared/types/ids.js";
import type { MasterCommand } from "../db/index.js";
import type { Plan, PlanView } from "../plan/index.js";

const PERIOD_MS_MAX = 60_000;
const SHARDS_SHOWN = 10;

/** Creates the events for the leader transfers that the masters start by themselves. */
export class LeaderEvents {
  /** The transfers that have no event yet, as a map from the shard to the reason for its transfer. */
  readonly #pending = new Map<ShardId, string>();
  /**
   * The transfers of the last plan. The planner repeats a request until it takes effect, and the repeats must not count
   * as new transfers.
   */
  #planned: ReadonlySet<string> = new Set();
  #nextMs = Number.NEGATIVE_INFINITY;

  /** Must be called at the end of a leadership. */
  clear(): void {
    this.#pending.clear();
    this.#planned = new Set();
    this.#nextMs = Number.NEGATIVE_INFINITY;
  }

  of({ db, detector, config, requestedLeaders, wallClockMs: atMs }: PlanView, { actions }: Plan): MasterCommand[] {
    const planned = new Set<string>();
    for (const action of actions) {
      if (action.kind !== "request" || action.request.action.kind !== "transferLeader") continue;
      const { shardId, hostId, reason } = action;
      // Admin requests and operations have their own events.
      if (requestedLeaders?.has(shardId) === true || db.shards.get(shardId)?.operationId !== 0) continue;
      const key = `${shardId} ${hostId}`;
      planned.add(key);
      if (!this.#planned.has(key)) this.#pending.set(shardId, reason);
    }
    this.#planned = planned;
    const [first] = this.#pending;
    if (first === undefined || detector.effectiveMs < this.#nextMs) return [];
    this.#nextMs = detector.effectiveMs + Math.min(PERIOD_MS_MAX, config.timing.downMs);
    const shardIds = [...this.#pending.keys()];
    this.#pending.clear();
    const [shardId, reason] = first;
    const event = { kind: "appendEvent", severity: "info", event: "shard.leader", atMs } as const;
    if (shardIds.length === 1) return [{ ...event, subject: `shard:${shardId}`, text: reason }];
    const listed = `${shardIds.slice(0, SHARDS_SHOWN).join(", ")}${shardIds.length > SHARDS_SHOWN ? ", …" : ""}`;
    const text = `moving the leaders of ${shardIds.length} shards (${listed}); in shard ${shardId}, ${reason}`;
    return [{ ...event, subject: "", text }];
  }
}
