/**
 * Decides when a turn begins: normally right after the input that has already arrived. A busy host first waits for an
 * append in progress, because fewer turns with more replicas and larger batches cost less.
 */
import type { TimerHandle, Timers } from "../../shared/env/env.js";

/** A turn with at least this many replicas marks the host as busy. */
const BUSY_PARTS = 4;
const WAIT_MAX_MS = 2;
const HURRY_TICKS = 2;

export interface PaceOptions {
  readonly timers: Timers;
  /** True while an append is in progress. */
  readonly writing: () => boolean;
  /** Runs a turn. Returns the number of replicas in it. */
  readonly turn: () => number;
}

/**
 * The replicas that depend on an append share the next turn with the input that arrives in the meantime. This only pays
 * off while appends are fast. A turn waits at most `WAIT_MAX_MS`; if the append takes longer, no turn waits for the
 * next few ticks. A slow disk therefore does not delay work that does not need it.
 */
export class TurnPace {
  readonly #options: PaceOptions;
  #next: TimerHandle | undefined;
  #waitTimer: TimerHandle | undefined;
  /** `WAIT_MAX_MS` passed before the append had finished. */
  #waitedLong = false;
  #hurryTicks = 0;
  /** Number of replicas in the last turn. */
  #parts = 0;
  #stopped = false;

  constructor(options: PaceOptions) {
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

  /** `stalled`: rounds of the event loop take several ticks. A wait would delay heartbeats by a whole such round. */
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
    // Check this only now, after all input was handled: the end of the append may have been part of that input.
    if (this.#waitedLong) this.#hurryTicks = HURRY_TICKS;
    this.#waitedLong = false;
    if (this.#stopped) return;
    const parts = this.#options.turn();
    // A turn without replicas only sent heartbeats, which says nothing about the load.
    if (parts > 0) this.#parts = parts;
  }
}
