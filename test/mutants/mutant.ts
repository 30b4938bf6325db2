/** `simulation` is the simulator of the core. */
export type Simulator = "simulation" | "hosts" | "objects" | "system";

/** A planted bug. Planted bugs test the tests: each one must be caught. */
export interface Mutant {
  readonly id: string;
  /** Path of the source file from the repository root. */
  readonly file: string;
  /** Text that occurs exactly once in the file. */
  readonly find: string;
  readonly replace: string;
  /** The rule that the bug breaks, with the invariants or pitfalls that should reveal it in parentheses. */
  readonly invariant: string;
  /**
   * The message of the assertion that must stop the bug. The first failure of the hunt must be this assertion, and not
   * a check that finds the damage afterwards. If the bug also names `tests`, only those hunt it.
   */
  readonly assertion?: string;
  /** The bug is caught within seconds. The full run and the soak hunt these. */
  readonly quick?: boolean;
  /**
   * Test files (source paths from the root) that must fail if no simulation catches the bug. Needed for bugs that no
   * simulation can detect, such as a missing system call or an answer that nothing waits for.
   */
  readonly tests?: readonly string[];
  /** Seeds of the whole system, with masters, must catch the bug without other tests. */
  readonly system?: boolean;
  /** The simulator of objects hunts the bug, instead of those of the core and of hosts. */
  readonly objects?: boolean;
  /** The faults that all its seeds then have, separated by commas. Default: each seed draws its own. */
  readonly faults?: string;
  /**
   * A seed that catches the bug, where the first seeds of the gate do not. The gate runs it too (named-seeds.integration.test.ts).
   * `npm run mutants -- --only ID` finds one.
   */
  readonly seed?: readonly [Simulator, number];
  /** Why no simulation can detect the bug although one runs the file. Only `tests` hunt it then. */
  readonly unseen?: string;
}
