/**
 * Decides when the engine begins its next turn, a batched pass over its replicas (turn.ts). Normally a turn begins
 * right after the input that has already arrived is handled. A busy host first waits for an append in progress, because
 * fewer turns with more replicas and larger batches cost less.
 */
import type { TimerHandle, Timers } from "../../shared/env/env.js";

/** The host counts as busy if its last turn (a pass over the replicas with work) had at least this many replicas. */
const BUSY_PARTS = 4;
const WAIT_MAX_MS = 2;
const HURRY_TICKS = 2;

/** The dependencies of an `TurnPacer`, which decides when the engine begins its next pass over its replicas. */
export interface TurnPacerOptions {
  readonly timers: Timers;
  /** True while an append is in progress. */
  readonly writing: () => boolean;
  /** Runs a turn. Returns the number of replicas in it. */
  readonly turn: () => number;
}

/**
 * On a busy host, delays the next turn (a pass over the replicas) until the running log append has finished. One turn
 * then handles both the replicas that wait for the append and the input that arrives meanwhile. This only pays off
 * while appends are fast. A turn waits at most `WAIT_MAX_MS`; if the append takes longer, waiting is suspended for the
 * next few ticks. A slow disk therefore does not delay work that does not need the disk.
 */
export class TurnPacer {
  readonly #options: TurnPacerOptions;
  #next: TimerHandle | undefined;
  #waitTimer: TimerHandle | undefined;
  /** True if `WAIT_MAX_MS` passed before the append had finished. */
  #waitedLong = false;
  #hurryTicks = 0;
  /** Number of replicas in the last turn. */
  #parts = 0;
  #stopped = false;

  constructor(options: TurnPacerOptions) {
    this.#options = options;
  }

  /** Requests a turn. */
  want(): void {
    if (this.#stopped || this.#next !== undefined || this.#waitTimer !== undefined) return;
    const { timers, writing } = this.#options;
    if (this.#parts < BUSY_PARTS || this.#hurryTicks > 0 || !writing()) {
      this.begin();
      return;
    }
    this.#waitTimer = timers.after(WAIT_MAX_MS, () => {
      this.#waitedLong = true;
      this.begin();
    });
  }

  /** Requests a turn without waiting for an append. */
  begin(): void {
    this.#waitTimer?.cancel();
    this.#waitTimer = undefined;
    if (!this.#stopped) this.#next ??= this.#options.timers.soon(() => this.#run());
  }

  /** Called when an append has finished. */
  appended(): void {
    this.#waitedLong = false;
    if (this.#waitTimer !== undefined) this.begin();
  }

  /**
   * Called on the host's tick. `stalled` is true if event loop iterations take several ticks. Turns then do not wait
   * for appends, because a wait would delay heartbeats by a whole iteration.
   */
  tick(stalled = false): void {
    if (stalled) this.#hurryTicks = HURRY_TICKS;
    else if (this.#hurryTicks > 0) this.#hurryTicks -= 1;
  }

  stop(): void {
    this.#stopped = true;
    this.#next?.cancel();
    this.#waitTimer?.cancel();
  }

  #run(): void {
    this.#next = undefined;
    // If the wait for the append timed out, the turns of the next few ticks do not wait. Decide that here, and not in
    // the timer's callback: the append may have finished in time, with the event loop yet to handle its completion. By
    // now all such input is handled, and `appended` has cleared `#waitedLong` in that case.
    if (this.#waitedLong) this.#hurryTicks = HURRY_TICKS;
    this.#waitedLong = false;
    if (this.#stopped) return;
    const parts = this.#options.turn();
    // A turn without replicas only sent heartbeats, which says nothing about the load.
    if (parts > 0) this.#parts = parts;
  }
}
