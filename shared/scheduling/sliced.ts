/**
 * Helpers for long computations that run in small steps. The `TimeSlicer` (time-slicer.ts) shares the event loop between
 * these computations and the calls of clients.
 */
// biome-ignore-all lint/style/noRestrictedGlobals: this file only declares the types of asynchronous steps

/**
 * A long computation, written as a generator that yields after each step. A step should take a millisecond at most.
 * Other events may happen at any `yield`.
 */
export type SteppedComputation<T> = Generator<void, T, undefined>;

/**
 * A function that an asynchronous computation calls and awaits before each step. It returns a promise that resolves
 * when the step may run, or undefined if the step may run immediately.
 */
export type StepScheduler = () => Promise<void> | undefined;

/**
 * The key of a method that hashes the state in small steps. If a state machine has this method, the host calls it
 * instead of `getHash`, which would read the whole state in one step. The state machine of objects has this method.
 */
export const HASH_IN_STEPS = Symbol.for("drumline.hashInSteps");

/** A state machine that can hash its state in small steps. */
export interface StepHashingStateMachine {
  [HASH_IN_STEPS](nextStep: StepScheduler): Promise<string>;
}

/** Runs all steps of a computation synchronously, and returns its result. */
export function runAllSteps<T>(work: SteppedComputation<T>): T {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

/** `filterInSteps` tests this many items between two yields, because a yield costs as much as several map lookups. */
const TESTS_PER_STEP = 64;

/** Like `Array.filter`, but runs in steps, with one batch of items per step. `test` must be cheap. */
export function* filterInSteps<T>(items: Iterable<T>, test: (item: T) => boolean): SteppedComputation<T[]> {
  const passed: T[] = [];
  let count = 0;
  for (const item of items) {
    if (count++ % TESTS_PER_STEP === 0) yield;
    if (test(item)) passed.push(item);
  }
  return passed;
}
