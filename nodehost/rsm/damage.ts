/**
 * What is known about damage to the data of one state machine. The replica's log is sound, so the replica goes on voting.
 * Whether it also serves depends on the other voters (engine/applying/damage-case.ts).
 *
 * Invariant: damage is never forgotten while the machine is open.
 */
import { detailOf, isOpError, OpError } from "../../shared/errors.js";

/** Longer texts are cut, because every report of the replica carries the text. */
const TEXT_LENGTH_MAX = 400;

/** A machine reports damage by throwing this error. */
export function isDamage(error: unknown): error is OpError {
  return isOpError(error) && error.code === "DL_ERR_LOGDB_CORRUPT";
}

export class Damage {
  /** The first finding, with the name of the file. */
  readonly what: string;
  /**
   * - undecided: the other voters have not answered yet. The machine serves what it can read.
   * - yields: another voter is sound, so the machine serves no read and no copy.
   * - servesOn: no other voter is sound. The machine serves what it can read.
   */
  verdict: "undecided" | "yields" | "servesOn";

  constructor(error: OpError, hasOtherVoter: boolean) {
    this.what = detailOf(error).slice(0, TEXT_LENGTH_MAX);
    this.verdict = hasOtherVoter ? "undecided" : "servesOn";
  }

  /** Clients repeat a call with this error on another replica. */
  refusal(): OpError {
    return new OpError("DL_ERR_SHARD_NOT_READY", `the data of this replica is damaged: ${this.what}`);
  }

  /** The error for a caller whose read has met damage. */
  errorFor(error: OpError): OpError {
    return this.verdict === "servesOn" ? error : this.refusal();
  }
}
