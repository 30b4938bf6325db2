/**
 * Remembers in which term each proposal was passed to the Raft core, to find lost proposals as soon as there is a new
 * leader. Their clients can then retry immediately instead of waiting for the timeout.
 */
import { EMPTY_LIST, pushOrCreate } from "../../../shared/collections/lazy-list.js";
import type { Term } from "../../../shared/types/ids.js";

interface Handed {
  readonly term: Term;
  /** The first sequence number after the proposals of this term. */
  end: number;
}

/** Consecutive proposals of earlier terms, by sequence number. Those that have no result yet will never be applied. */
export interface LostProposalRange {
  readonly firstSequence: number;
  readonly count: number;
}

/**
 * Detects lost proposals, based on two facts:
 * - A proposal is appended either in the term in which it was passed to the Raft core, or never (raft/proposals.ts).
 * - Terms never decrease along a log.
 *
 * For example, once this replica applies an entry of term 6, no entry of term 5 can follow. So the proposals of term 5
 * that have no result yet are in no log and never will be.
 */
export class LostProposalDetector {
  /**
   * Proposals below this sequence number are no longer tracked. They were applied or reported as lost, or a snapshot
   * has made their outcome unknown (see `skipped`).
   */
  #from: number;
  /** The terms whose proposals may still be pending, oldest first. There is nearly always just one term. */
  #terms: readonly Handed[] = EMPTY_LIST;

  /** `first` is the sequence of the first proposal. */
  constructor(first: number) {
    this.#from = first;
  }

  /**
   * Records that all proposals before sequence number `end` were passed to the Raft core, the newest ones in `term`.
   */
  note(term: Term, end: number): void {
    const last = this.#terms.at(-1);
    if (last?.term === term) last.end = end;
    else this.#terms = pushOrCreate(this.#terms, { term, end });
  }

  /** The term in which the proposal was passed to the core; undefined if that is no longer known. */
  termOf(sequence: number): Term | undefined {
    return sequence < this.#from ? undefined : this.#terms.find(({ end }) => sequence < end)?.term;
  }

  /** True if proposals from before `term` may still turn out to be lost. */
  hasUnresolvedBefore(term: Term): boolean {
    return (this.#terms[0]?.term ?? term) < term;
  }

  /**
   * Must be called when an entry of `term` was applied. Returns the proposals of earlier terms. Any such proposal that
   * has not been applied by now is lost.
   */
  applied(term: Term): LostProposalRange | undefined {
    const firstSequence = this.#from;
    while (this.#terms[0] !== undefined && this.#terms[0].term < term) {
      this.#from = this.#terms[0].end;
      this.#terms = this.#terms.slice(1);
    }
    const count = this.#from - firstSequence;
    return count === 0 ? undefined : { firstSequence, count };
  }

  /**
   * Must be called when a snapshot has replaced log entries. Pending proposals may be part of the snapshot, so they are
   * never reported as lost, and their outcome stays unknown.
   */
  skipped(): void {
    this.#from = this.#terms.at(-1)?.end ?? this.#from;
    this.#terms = [];
  }
}
