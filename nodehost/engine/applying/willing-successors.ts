/**
 * Tracks the voters that should serve instead of a replica that is not ready (leadership/unready-replicas.ts).
 *
 * Invariant: a voter counts only if it has recently answered that it is ready, and keeps up with this replica.
 */
import type { Index, ReplicaId, TimeMs } from "../../../shared/types/ids.js";
import { VOTER_APPLY_PROGRESS_TTL_MS, type VoterApplyProgress } from "./diagnosis.js";

/** The time between two samples of this replica's applied index. */
const SAMPLE_MS = 500;

/** Tracks the voters that could lead instead of one replica that is not ready to lead. */
export class WillingSuccessors {
  /** The voters that are willing to lead, with the time of their last answer. */
  readonly #willing = new Map<ReplicaId, { readonly atMs: TimeMs; readonly canWin: boolean }>();
  #sampledMs: TimeMs;
  /** This replica's applied index at the last sample. */
  #applied: Index;
  /**
   * This replica's applied index at the sample before the last one. Another voter counts as keeping up if it has applied
   * this index. The newest index would be too strict a test, because even a healthy follower is always a little behind
   * its leader.
   */
  #appliedBefore: Index;

  constructor(applied: Index, nowMs: TimeMs) {
    this.#sampledMs = nowMs;
    this.#applied = applied;
    this.#appliedBefore = applied;
  }

  /** True if one of the voters that `poll` has returned can win an election against this replica. */
  get canWin(): boolean {
    return this.#willing.values().some(({ canWin }) => canWin);
  }

  /**
   * Records a voter's answer to a progress query. A voter that is not ready itself answers with `mayLead` false.
   * `canWin` is true if the voter has this replica's whole log, and has answered after the leader was lost.
   */
  onAnswer(from: ReplicaId, { applied, mayLead }: VoterApplyProgress, canWin: boolean, nowMs: TimeMs): void {
    if (mayLead && applied >= this.#appliedBefore) this.#willing.set(from, { atMs: nowMs, canWin });
    else this.#willing.delete(from);
  }

  /** Returns the voters that keep up and want to lead. */
  poll(applied: Index, nowMs: TimeMs): ReplicaId[] {
    if (nowMs - this.#sampledMs >= SAMPLE_MS) {
      this.#sampledMs = nowMs;
      this.#appliedBefore = this.#applied;
      this.#applied = applied;
    }
    for (const [id, { atMs }] of this.#willing)
      if (nowMs - atMs > VOTER_APPLY_PROGRESS_TTL_MS) this.#willing.delete(id);
    return [...this.#willing.keys()];
  }
}
