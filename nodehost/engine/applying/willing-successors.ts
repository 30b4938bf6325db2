/**
 * Tracks the voters that should lead instead of a replica that is not ready. A replica is not ready in two cases:
 * - Its data is not checked yet after a crash.
 * - Its host is still starting other replicas. Clients cannot reach the host during that time.
 *
 * Invariant: the replica avoids the leadership only while a voter that is ready has recently answered. After a crash of
 * all hosts there is no such voter, so the election is not delayed.
 */
import type { Index, ReplicaId, TimeMs } from "../../../shared/types/ids.js";
import { VOTER_APPLY_PROGRESS_TTL_MS, type VoterApplyProgress } from "./diagnosis.js";

/** Tracks the voters that could lead instead of one replica that is not ready to lead. */
export class WillingSuccessors {
  /** The voters that are willing to lead, with the time of their last answer. */
  readonly #willing = new Map<ReplicaId, TimeMs>();
  /** This replica's applied index at the last poll. */
  #applied: Index;
  /**
   * This replica's applied index at the poll before the last one. Another voter counts as keeping up if it has applied
   * this index. The newest index would be too strict a test, because even a healthy follower is always a little behind
   * its leader.
   */
  #appliedBefore: Index;

  constructor(applied: Index) {
    this.#applied = applied;
    this.#appliedBefore = applied;
  }

  /** Records a voter's answer to a progress query. A voter that is not ready itself answers with `mayLead` false. */
  onAnswer(from: ReplicaId, { applied, mayLead }: VoterApplyProgress, nowMs: TimeMs): void {
    if (mayLead && applied >= this.#appliedBefore) this.#willing.set(from, nowMs);
    else this.#willing.delete(from);
  }

  /** Returns the voters that keep up and want to lead. */
  poll(applied: Index, nowMs: TimeMs): ReplicaId[] {
    this.#appliedBefore = this.#applied;
    this.#applied = applied;
    for (const [id, atMs] of this.#willing) if (nowMs - atMs > VOTER_APPLY_PROGRESS_TTL_MS) this.#willing.delete(id);
    return [...this.#willing.keys()];
  }
}
