/**
 * Decides whether a replica with a damaged state machine stops serving calls and leaves them to the other voters (it
 * *yields*), or keeps serving.
 *
 * Invariants:
 * - A replica yields only if a voter that can take over has recently answered its progress query. A damaged replica
 *   answers no such query, so a voter that answers is healthy.
 * - That voter must keep up with the log. A lagging voter may need a snapshot, which only this replica could send.
 */
import type { Index, ReplicaId, TimeMs } from "../../../shared/types/ids.js";
import type { StateMachineCorruption } from "../../rsm/index.js";
import { VOTER_APPLY_PROGRESS_TTL_MS, type VoterApplyProgress } from "./diagnosis.js";

/**
 * Tracks the healthy voters that could take over from one damaged replica. All times come from a clock that stops while
 * the whole process is blocked (`#runningMs` in apply-monitor.ts).
 */
export class HealthyVoters {
  readonly #openedMs: TimeMs;
  readonly #healthy = new Map<ReplicaId, { readonly mayLead: boolean; readonly atMs: TimeMs }>();
  /** This replica's applied index at the last poll. */
  #applied: Index;
  /**
   * This replica's applied index at the poll before the last one. Another voter counts as keeping up if it has applied
   * this index. The newest index would be too strict a test, because even a healthy follower is always a little behind
   * its leader.
   */
  #appliedBefore: Index;

  constructor(applied: Index, nowMs: TimeMs) {
    this.#openedMs = nowMs;
    this.#applied = applied;
    this.#appliedBefore = applied;
  }

  onAnswer(from: ReplicaId, { applied, mayLead }: VoterApplyProgress, nowMs: TimeMs): void {
    if (applied >= this.#appliedBefore) this.#healthy.set(from, { mayLead, atMs: nowMs });
  }

  poll(damage: StateMachineCorruption, applied: Index, nowMs: TimeMs): void {
    this.#appliedBefore = this.#applied;
    this.#applied = applied;
    for (const [id, { atMs }] of this.#healthy)
      if (nowMs - atMs > VOTER_APPLY_PROGRESS_TTL_MS) this.#healthy.delete(id);
    if (this.#healthy.size > 0) damage.verdict = "yields";
    else if (nowMs - this.#openedMs > VOTER_APPLY_PROGRESS_TTL_MS) damage.verdict = "servesOn";
  }

  /** Returns the healthy voters that are willing to lead, or all healthy voters if none is willing. */
  successors(): ReplicaId[] {
    const healthy = [...this.#healthy];
    const willing = healthy.filter(([, { mayLead }]) => mayLead);
    return (willing.length > 0 ? willing : healthy).map(([id]) => id);
  }
}
