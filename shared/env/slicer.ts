/**
 * Shares the event loop between calls and background work: snapshots, copies, splits, backups, exports and index fills.
 * That work awaits `turn` before each small piece, and all of it together runs in short slices:
 *
 *   slice, round of the event loop, rest, round of the event loop, slice, …
 *
 * The round after a slice handles the input that has arrived meanwhile, so its length tells whether calls compete. On an
 * idle host it is short, and no rest follows.
 *
 * Invariant: waiting work gets about a fifth of the time, however busy the host is, so that a repair ends.
 */
import type { Counter, Env, TimerHandle } from "../../shared/env/env.js";

const SLICE_MS = 1;
/** A busy host has longer slices, because its rounds are long. Beyond this length, callers come first. */
const SLICE_MAX_MS = 10;
/** The slice of urgent work is this many times as long, and no rest follows it. */
const URGENT = 4;
/** The rest is the shorter of these multiples of the slice and of the round after it. */
const REST = { slices: 4, rounds: 8 };
/** Timers cannot wait for less. */
const TIMER_MS = 1;
/** The number of waiting pieces that one slice can begin, if they end quickly. */
const PIECES_MAX = 32;

export class Background {
  readonly #env: Pick<Env, "now" | "timers">;
  readonly #seconds: Counter;
  readonly #urgent: (() => void)[] = [];
  readonly #others: (() => void)[] = [];
  /** True from the planning of a slice until the end of its rest. */
  #isActive = false;
  #isStopped = false;
  #rest: TimerHandle | undefined;
  /** The end of the present slice; 0 between slices. */
  #endMs = 0;

  constructor(env: Pick<Env, "now" | "timers" | "metrics">) {
    this.#env = env;
    this.#seconds = env.metrics.counter(
      "drumline_background_seconds_total",
      "Time of the event loop that snapshots, splits, backups, exports and index fills have taken",
    );
  }

  /**
   * Resolves when the next piece of work may run; undefined if the present slice has time left. A piece should take about
   * a millisecond. `isUrgent`: callers wait for this work, as for a frozen shard.
   */
  turn(isUrgent = false): Promise<void> | undefined {
    if (this.#isStopped || this.#env.now() < this.#endMs) return undefined;
    return new Promise((resolve) => {
      (isUrgent ? this.#urgent : this.#others).push(resolve);
      if (!this.#isActive || (isUrgent && this.#rest !== undefined)) this.#plan(0);
    });
  }

  /** Yields the same bytes, each piece in its turn. */
  async *inPieces(chunks: AsyncIterable<Uint8Array>, pieceBytes: number, isUrgent: boolean): AsyncIterable<Uint8Array> {
    for await (const chunk of chunks) {
      for (let at = 0; at < chunk.length; at += pieceBytes) {
        await this.turn(isUrgent);
        yield chunk.subarray(at, at + pieceBytes);
      }
    }
  }

  /** Lets all work run at once. A host that closes waits for it, and the timer of a rest keeps no process alive. */
  stop(): void {
    this.#isStopped = true;
    for (const resume of [...this.#urgent.splice(0), ...this.#others.splice(0)]) resume();
  }

  /** A piece runs in the microtasks after its `soon`, and so has ended before the next `soon` is called. */
  #plan(roundMs: number): void {
    const { now, timers } = this.#env;
    const pieces = Math.min(PIECES_MAX, this.#urgent.length + this.#others.length);
    this.#rest?.cancel();
    this.#rest = undefined;
    this.#isActive = pieces > 0;
    if (pieces === 0) return;
    const isUrgent = this.#urgent.length > 0;
    const sliceMs = Math.min(SLICE_MAX_MS, Math.max(SLICE_MS, roundMs / 2) * (isUrgent ? URGENT : 1));
    let beganMs = 0;
    for (let piece = 0; piece < pieces; piece++) {
      timers.soon(() => {
        if (piece === 0) [beganMs, this.#endMs] = [now(), now() + sliceMs];
        if (piece === 0 || now() < this.#endMs) (this.#urgent.shift() ?? this.#others.shift())?.();
      });
    }
    timers.soon(() => this.#endSlice(now() - beganMs, isUrgent));
  }

  #endSlice(usedMs: number, wasUrgent: boolean): void {
    const { now, timers } = this.#env;
    const endedMs = now();
    this.#endMs = 0;
    this.#seconds.add(usedMs / 1_000);
    timers.soon(() => {
      const roundMs = now() - endedMs;
      const restMs = Math.min(REST.slices * Math.min(usedMs, SLICE_MAX_MS) - roundMs, REST.rounds * roundMs);
      if (wasUrgent || this.#urgent.length > 0 || restMs < TIMER_MS) this.#plan(roundMs);
      else this.#rest = timers.after(restMs, () => this.#plan(roundMs));
    });
  }
}
