/**
 * Decides whether a replica with a damaged state machine yields to the other voters, or keeps serving.
 *
 * Invariants:
 * - A replica yields only on recent evidence of a voter that can take its place. A damaged replica answers no progress
 *   query, so a voter that answers is healthy.
 * - Such a voter must keep up. One that is behind may need a snapshot, which only this replica could send.
 */
import type { Index, ReplicaId, TimeMs } from "../../../shared/types/ids.js";
import type { Damage } from "../../rsm/index.js";
import { ANSWER_LIFE_MS, type VoterProgress } from "./diagnosis.js";

/** All times are on a clock that excludes stalls of this process. */
export class DamageCase {
  readonly #openedMs: TimeMs;
  readonly #sound = new Map<ReplicaId, { readonly mayLead: boolean; readonly atMs: TimeMs }>();
  /** What this replica had applied at the last two polls. A follower is always a little behind its leader. */
  #applied: Index;
  #appliedBefore: Index;

  constructor(applied: Index, nowMs: TimeMs) {
    this.#openedMs = nowMs;
    this.#applied = applied;
    this.#appliedBefore = applied;
  }

  onAnswer(from: ReplicaId, { applied, mayLead }: VoterProgress, nowMs: TimeMs): void {
    if (applied >= this.#appliedBefore) this.#sound.set(from, { mayLead, atMs: nowMs });
  }

  poll(damage: Damage, applied: Index, nowMs: TimeMs): void {
    this.#appliedBefore = this.#applied;
    this.#applied = applied;
    for (const [id, { atMs }] of this.#sound) if (nowMs - atMs > ANSWER_LIFE_MS) this.#sound.delete(id);
    if (this.#sound.size > 0) damage.verdict = "yields";
    else if (nowMs - this.#openedMs > ANSWER_LIFE_MS) damage.verdict = "servesOn";
  }

  /** The healthy voters. If some of them are willing to lead, only those. */
  successors(): ReplicaId[] {
    const sound = [...this.#sound];
    const willing = sound.filter(([, { mayLead }]) => mayLead);
    return (willing.length > 0 ? willing : sound).map(([id]) => id);
  }
}
