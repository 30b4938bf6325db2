/** Long work in small steps. The `Slicer` (slicer.ts) shares the event loop between such work and calls. */
// biome-ignore-all lint/style/noRestrictedGlobals: this file only declares the types of asynchronous steps

/** Yields after each step, which should take a millisecond at most. Other events may happen at any `yield`. */
export type Sliced<T> = Generator<void, T, undefined>;

/** For asynchronous work: resolves when its next step may run; undefined if that may run immediately. */
export type NextStep = () => Promise<void> | undefined;

/** A method that Drumline's own state machines offer instead of a `getHash` that reads the whole state in one step. */
export const HASH_IN_STEPS = Symbol.for("drumline.hashInSteps");

export interface HashedInSteps {
  [HASH_IN_STEPS](nextStep: NextStep): Promise<string>;
}

/** Runs all steps without a break. */
export function atOnce<T>(work: Sliced<T>): T {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

/** A step costs as much as several map lookups, so each step runs this many cheap tests. */
const TESTS_PER_STEP = 64;

/** The items that pass a cheap test. */
export function* filterSliced<T>(items: Iterable<T>, test: (item: T) => boolean): Sliced<T[]> {
  const passed: T[] = [];
  let count = 0;
  for (const item of items) {
    if (count++ % TESTS_PER_STEP === 0) yield;
    if (test(item)) passed.push(item);
  }
  return passed;
}
