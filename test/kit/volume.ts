/**
 * Chooses the amount of work of a test, and its seeds. The gate has the quick volume and always the same seeds. The full
 * run gives every file that imports this one the long volume, and new seeds.
 */
import { type TestContext, test } from "node:test";

/** `.ci/run full` draws it, and prints it. The test runner has checked it. */
export const FIRST_SEED = Number(process.env["DRUMLINE_TEST_SEED"] ?? 1);

/** The gate runs this many seeds of each simulator, starting at 1. `npm run mutants -- --gate` uses the same seeds. */
export const GATE_SEEDS = { core: 100, hosts: 3, objects: 3, system: 5 } as const;

/** For tests that must pass with any seed. A test that relies on what certain seeds do names them itself. */
export function seedsOf(quick: number, long: number): number[] {
  return Array.from({ length: volume(quick, long) }, (_, i) => FIRST_SEED + i);
}

export function volume<T>(quick: T, long: T): T {
  return process.env["DRUMLINE_TEST_LONG"] === "1" ? long : quick;
}

/**
 * A slow case of a file whose other cases cover the same code in the gate. It exists only with the long volume. A case
 * that a planted bug needs must be a plain `test`.
 */
export function longTest(name: string, run: (t: TestContext) => void | Promise<void>): void {
  if (volume(false, true)) void test(name, run);
}

/** For exhaustive tests: selects every n-th case with the quick volume, and all cases with the long one. */
export function isChosen(index: number, every: number): boolean {
  return index % volume(every, 1) === 0;
}
