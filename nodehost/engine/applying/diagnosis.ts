/**
 * Decides what is wrong with a replica that has not applied its committed entries, by comparing it with the other
 * voters. `ApplyTrouble` describes the results. healthy-voters.ts handles damaged state machines.
 *
 * Invariants:
 * - A replica is stalled or slow only on the evidence of a voter that is ahead of it, or applies entries faster. If all
 *   replicas hang at one entry, or are equally slow, no replica is to blame.
 * - Batch boundaries differ between replicas, so a voter counts as ahead only when it has applied the whole batch that
 *   this replica is working on.
 * - The time of a stall counts from the moment at which another voter was known to be ahead. A long command ends at
 *   different moments on the replicas, and that alone is not a stall.
 */

import type { Index, ReplicaId, TimeMs } from "../../../shared/types/ids.js";
import type { ApplyTrouble } from "../../../shared/types/replica-report.js";
import { APPLY_LATE_AFTER_MS } from "./apply-delay.js";

/**
 * A replica counts as stalled if it is still working on an entry this long after another voter has applied that entry.
 */
export const APPLY_STALLED_AFTER_MS = 2_000;
/**
 * A replica is "stuck" if it has committed entries to apply, but makes no progress for this long. This needs no
 * evidence from other voters. If the replica also counts as "stalled", because another voter is ahead, then "stalled"
 * takes precedence.
 */
const STUCK_MS = 5_000;
/**
 * A replica is slow if its entries wait `SLOW_FACTOR` times as long as another voter's entries. It counts as recovered
 * once the ratio falls below half that factor.
 */
const SLOW_FACTOR = 4;
/**
 * A slow replica counts as recovered once this much time has passed since it last applied an entry late. An idle
 * replica gives no evidence, and would otherwise stay slow.
 */
const SLOW_FORGET_MS = 10_000;
/** Another voter's answer to a progress query counts as evidence for this long. */
export const VOTER_APPLY_PROGRESS_TTL_MS = 3_000;

/** Another voter's answer to a query about its progress in applying entries. */
export interface VoterApplyProgress {
  readonly applied: Index;
  readonly delayMs: number;
  readonly mayLead: boolean;
}

/** Measurements of how well the replica applies its committed entries, taken at one moment. */
export interface ApplyMeasurements {
  readonly applied: Index;
  /**
   * Index of the last entry in the batch that the state machine is working on. The state machine is either applying
   * that batch, or prefetching the data for it from disk. If there is no such batch, this is the index of the next
   * entry to apply.
   */
  readonly lastIndex: Index;
  /** True if committed entries are waiting to be applied, and a full disk is not the reason. */
  readonly isBehind: boolean;
  readonly isSnapshotting: boolean;
  readonly isLeader: boolean;
  /**
   * True if proposals are being delayed before they enter this replica's log. That keeps `delayMs` short, however slow
   * the state machine is.
   */
  readonly isHoldingBack: boolean;
  readonly delayMs: number;
  readonly isOftenLate: boolean;
  /** Time since the last late entry was applied. */
  readonly sinceLateMs: number;
}

/**
 * Classifies one replica as stalled, stuck, slow or healthy. The `nowMs` arguments come from a clock that stops while
 * the whole process is blocked (`#runningMs` in apply-monitor.ts).
 */
export class ApplyDiagnosis {
  kind: ApplyTrouble["kind"] | undefined;
  /** True if the other voters must be asked for their progress. */
  needsEvidence = false;
  #applied: Index = -1;
  #lastIndex: Index = 0;
  #standsSinceMs: TimeMs = 0;
  #overtakenMs: TimeMs | undefined;
  #isSlow = false;
  /** This replica's delay at the previous `update`, which is when the other voters were last asked for their delays. */
  #askedDelayMs = 0;
  #voters: Map<ReplicaId, VoterApplyProgress & { readonly atMs: TimeMs }> | undefined;

  onAnswer(from: ReplicaId, progress: VoterApplyProgress, nowMs: TimeMs): void {
    this.#voters ??= new Map();
    this.#voters.set(from, { ...progress, atMs: nowMs });
    if (progress.applied >= this.#lastIndex) this.#overtakenMs ??= nowMs;
  }

  update(symptoms: ApplyMeasurements, nowMs: TimeMs): void {
    const { applied, isBehind, isSnapshotting, isLeader } = symptoms;
    const stands = isBehind && applied === this.#applied && symptoms.lastIndex === this.#lastIndex;
    if (!stands) this.#standsSinceMs = nowMs;
    if (!stands || isSnapshotting) this.#overtakenMs = undefined;
    this.#applied = applied;
    this.#lastIndex = symptoms.lastIndex;
    for (const [id, { atMs }] of this.#voters ?? [])
      if (nowMs - atMs > VOTER_APPLY_PROGRESS_TTL_MS) this.#voters?.delete(id);
    this.#isSlow = this.#isSlow ? this.#staysSlow(symptoms) : this.#becomesSlow(symptoms);
    this.#askedDelayMs = symptoms.delayMs;
    const isStalled = this.#overtakenMs !== undefined && nowMs - this.#overtakenMs >= APPLY_STALLED_AFTER_MS;
    // A follower does not count as stuck while it saves or restores a snapshot, because it keeps no client waiting.
    const isStuck = nowMs - this.#standsSinceMs >= STUCK_MS && (isLeader || !isSnapshotting);
    this.kind = isStalled ? "stalled" : isStuck ? "stuck" : this.#isSlow ? "slow" : undefined;
    this.needsEvidence = stands || this.#isSlow || symptoms.isOftenLate;
  }

  /**
   * Returns the voters that would serve clients better than this replica and are willing to lead. If this replica is
   * stalled and none of the better voters is willing, returns all the better voters.
   */
  successors({ lastIndex, delayMs }: ApplyMeasurements): ReplicaId[] {
    const isBetter = (voter: VoterApplyProgress): boolean =>
      this.kind === "slow" ? SLOW_FACTOR * voter.delayMs <= delayMs : voter.applied >= lastIndex;
    const better = [...(this.#voters ?? [])].filter(([, voter]) => isBetter(voter));
    const willing = better.filter(([, { mayLead }]) => mayLead);
    return (willing.length > 0 || this.kind !== "stalled" ? willing : better).map(([id]) => id);
  }

  /**
   * True if the replica often applies entries late, and another voter is much faster.
   *
   * A follower is assumed to keep no caller waiting, unless proposals are waiting to enter its log (`isHoldingBack`).
   * Without such proposals, a follower is therefore allowed a longer delay: it counts as slow only once its delay
   * reaches `APPLY_STALLED_AFTER_MS`.
   */
  #becomesSlow({ isOftenLate, isLeader, isHoldingBack, isSnapshotting, delayMs }: ApplyMeasurements): boolean {
    if (
      !isOftenLate ||
      isSnapshotting ||
      delayMs < (isLeader || isHoldingBack ? APPLY_LATE_AFTER_MS : APPLY_STALLED_AFTER_MS)
    )
      return false;
    // The voters' delays are one poll old, so use this replica's delay from that poll if it was lower. Otherwise, if a
    // long batch has begun since that poll, an equally slow voter would look much faster than this replica.
    const comparedMs = Math.min(delayMs, this.#askedDelayMs);
    return this.#someVoter((voter) => SLOW_FACTOR * voter.delayMs <= comparedMs && (voter.mayLead || !isLeader));
  }

  #staysSlow({ delayMs, sinceLateMs, isBehind, isHoldingBack }: ApplyMeasurements): boolean {
    const isQuick = delayMs < APPLY_LATE_AFTER_MS / 2 || (sinceLateMs > SLOW_FORGET_MS && !isBehind);
    if (isQuick && !isHoldingBack) return false;
    return this.#someVoter((voter) => (SLOW_FACTOR / 2) * voter.delayMs <= delayMs);
  }

  #someVoter(test: (voter: VoterApplyProgress) => boolean): boolean {
    return [...(this.#voters?.values() ?? [])].some(test);
  }
}
