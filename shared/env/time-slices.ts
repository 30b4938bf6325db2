/** Runs expensive computations in slices, so that they do not block the event loop. */
import type { Env } from "./env.js";

/** A computation that returns to the event loop at each `yield`. */
export type Sliced<T> = Generator<void, T, undefined>;

export async function inSlices<T>(timers: Env["timers"], work: Sliced<T>): Promise<T> {
  for (;;) {
    const slice = work.next();
    if (slice.done === true) return slice.value;
    await new Promise<void>((resolve) => timers.soon(resolve));
  }
}
