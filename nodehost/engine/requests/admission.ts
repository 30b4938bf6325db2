/**
 * Decides whether a replica accepts commands, so that those it accepts are answered in time. All limits are checked
 * before anything is queued.
 */
import { OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import type { TimeMs } from "../../../shared/types/ids.js";
import type { PendingProposals } from "./pending.js";

const WINDOW_MS = 125;
/** Minimum number of turns per measurement. An overloaded host has long turns, and answers only in some of them. */
const WINDOW_TURNS = 8;
const HEADROOM = 2;
/** After an idle period of this length the last measurement is no longer valid. */
const STALE_MS = 1_000;
/**
 * Lower bound of the limit on open commands. If answers are slow because of the disk or a distant member, few commands
 * are answered per window, and the limit would be too low.
 */
const OPEN_MIN = 1024;

export interface AdmissionParts {
  readonly proposals: Pick<PendingProposals, "answered" | "size">;
  readonly now: () => TimeMs;
}

/**
 * Besides the fixed limits, a replica allows only twice as many open commands as it recently answered per `WINDOW_MS`.
 * A new command then waits no longer than twice that time (Little's law), however high the load is. At the start, and
 * after an idle period, there is no measurement. Then only `LIMITS.pendingRequestsMax` applies, so that a burst is
 * accepted as a whole.
 */
export class Admission {
  readonly #parts: AdmissionParts;
  #openMax: number = LIMITS.pendingRequestsMax;
  #sinceMs: TimeMs = 0;
  #turns = 0;
  #lastTurnMs: TimeMs = 0;
  #answeredBefore = 0;
  /** All refusals of a window share one error, because creating one costs more than answering a command. */
  #busy: OpError | undefined;

  constructor(parts: AdmissionParts) {
    this.#parts = parts;
  }

  /** Must be called in every turn that accepts commands. */
  look(nowMs: TimeMs): void {
    this.#turns += 1;
    this.#lastTurnMs = nowMs;
    const passedMs = nowMs - this.#sinceMs;
    if (passedMs < WINDOW_MS || this.#turns < WINDOW_TURNS) return;
    const lately = ((this.#parts.proposals.answered - this.#answeredBefore) * WINDOW_MS) / passedMs;
    this.#begin(nowMs, lately === 0 ? this.#openMax : Math.max(OPEN_MIN, HEADROOM * lately));
  }

  #begin(nowMs: TimeMs, openMax: number): void {
    this.#openMax = openMax;
    this.#busy = undefined;
    this.#sinceMs = nowMs;
    this.#turns = 0;
    this.#answeredBefore = this.#parts.proposals.answered;
  }

  /**
   * The reason for refusing these commands, or undefined. `queuedBytes` is the size of those that already wait for the
   * next turn.
   */
  refusal(commands: readonly Uint8Array[], queuedBytes: number): OpError | undefined {
    const { proposals, now } = this.#parts;
    if (queuedBytes >= LIMITS.proposalQueueBytesMax) return new OpError("DL_ERR_SYSTEM_BUSY", "the queue is full");
    const { size } = proposals;
    if (size + commands.length > LIMITS.pendingRequestsMax) {
      return new OpError("DL_ERR_SYSTEM_BUSY", `${size} requests are open`);
    }
    // Reset the measurement only if no command is open: an overloaded host may also accept none for `STALE_MS`.
    if (size === 0 && now() - this.#lastTurnMs > STALE_MS) this.#begin(now(), LIMITS.pendingRequestsMax);
    if (size < this.#openMax) return undefined;
    this.#busy ??= new OpError("DL_ERR_SYSTEM_BUSY", `${size} requests are open, more than can be answered soon`);
    return this.#busy;
  }
}
