/**
 * Makes a failed run of whole hosts smaller while the same problem appears: fewer kinds of faults, no sessions, a
 * shorter run. These runs take seconds, so only whole options are removed; test/sim/raft/shrink.ts does more for the Raft
 * core.
 */

/** Input of a run. The same code with the same input gives the same run. */
export interface ClusterSpec {
  readonly seed: number;
  readonly steps: number;
  /** Absent = drawn from the seed. */
  readonly faults?: readonly string[];
  readonly sessions?: number;
}

export interface ClusterRun {
  /** Empty if the run passed. */
  readonly problems: readonly string[];
  /** Hash of everything that happened. */
  readonly trace: string;
  /** Summary of the operations of all clients. */
  readonly summary: string;
  /** The kinds of faults that the run could meet. */
  readonly faults: readonly string[];
  /** The events, oldest first: virtual time in milliseconds, then text. */
  readonly log: readonly string[];
}

export interface SmallerRun {
  readonly spec: ClusterSpec;
  readonly result: ClusterRun;
  readonly runs: number;
}

/** True if the first problem is the same, numbers aside. */
function sameProblem(a: ClusterRun, b: ClusterRun): boolean {
  const textOf = ({ problems }: ClusterRun): string =>
    (problems[0] ?? "").split("\n")[0]?.replaceAll(/\d+/g, "#") ?? "";
  return b.problems.length > 0 && textOf(a) === textOf(b);
}

/** `failed` is the result of `spec`. */
export async function shrinkCluster(
  run: (spec: ClusterSpec) => Promise<ClusterRun>,
  spec: ClusterSpec,
  failed: ClusterRun,
  runsMax: number,
): Promise<SmallerRun> {
  let best: SmallerRun = { spec: { ...spec, faults: failed.faults }, result: failed, runs: 0 };
  const accept = async (change: Partial<ClusterSpec>): Promise<boolean> => {
    if (best.runs >= runsMax) return false;
    const smaller = { ...best.spec, ...change };
    const result = await run(smaller);
    const isSame = sameProblem(failed, result);
    best = isSame ? { spec: smaller, result, runs: best.runs + 1 } : { ...best, runs: best.runs + 1 };
    return isSame;
  };
  if ((spec.sessions ?? 0) > 0) await accept({ sessions: 0 });
  while (await accept({ steps: Math.floor(best.spec.steps * 0.6) }));
  for (const fault of failed.faults) {
    const faults = (best.spec.faults ?? []).filter((name) => name !== fault);
    if (faults.length > 0) await accept({ faults });
  }
  while (await accept({ steps: Math.floor(best.spec.steps * 0.6) }));
  return best;
}
