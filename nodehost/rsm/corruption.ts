/**
 * Records that the data of a state machine is damaged. The replica's log is intact, so the replica keeps voting.
 * Whether it also serves reads and sends snapshots depends on the other voters (engine/applying/healthy-voters.ts).
 *
 * Invariant: damage is never forgotten while the state machine is open.
 */
import { errorDetailOf, isOpError, OpError } from "../../shared/errors.js";

/**
 * A damage message is truncated to this length, because the message is sent whenever the replica is reported to the
 * masters.
 */
const TEXT_LENGTH_MAX = 400;

/** True for the error with which a state machine reports damaged data. */
export function isCorruptionError(error: unknown): error is OpError {
  return isOpError(error) && error.code === "DL_ERR_LOGDB_CORRUPT";
}

/** The damage that was found in a state machine's data, and whether the replica still serves reads. */
export class StateMachineCorruption {
  /** The message of the first error, which names the file. */
  readonly what: string;
  /**
   * - undecided: the other voters have not answered yet. The state machine serves what it can read.
   * - yields: another voter is healthy, so the state machine serves no reads and sends no snapshots.
   * - servesOn: no other voter is healthy. The state machine serves what it can read.
   */
  verdict: "undecided" | "yields" | "servesOn";

  constructor(error: OpError, hasOtherVoter: boolean) {
    this.what = errorDetailOf(error).slice(0, TEXT_LENGTH_MAX);
    this.verdict = hasOtherVoter ? "undecided" : "servesOn";
  }

  /** Returns the error with which this replica refuses calls. It makes clients retry on another replica. */
  refusal(): OpError {
    return new OpError("DL_ERR_SHARD_NOT_READY", `the data of this replica is damaged: ${this.what}`);
  }

  /**
   * Returns the error for a caller whose read has found damaged data. Once the verdict is "servesOn" (no other voter is
   * healthy), the caller gets the original `error`. With any other verdict the caller gets a refusal, which sends the
   * caller to another replica.
   */
  errorFor(error: OpError): OpError {
    return this.verdict === "servesOn" ? error : this.refusal();
  }
}
