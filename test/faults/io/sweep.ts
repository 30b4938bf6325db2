/**
 * Runs a case with increasing n until the call ends before its n-th disk operation. Tests every n, or every small n and
 * then growing steps.
 */
import type { MachineImage } from "../../sim/hosts/sim-cluster.js";
import { IO_FAULTS, type IoCase, type IoFault, IoRun } from "./run.js";

export interface SweepResult {
  readonly runs: number;
  /** Number of runs in which the fault occurred. */
  readonly met: number;
  /** Results of the calls, and how often each occurred. */
  readonly ended: ReadonlyMap<string, number>;
  readonly problems: readonly string[];
}

const POINTS_MAX = 2_000;

/** The step from n is n / `density`, at least 1; with Infinity every n is tested. */
export async function sweep(test: IoCase, density: number): Promise<SweepResult> {
  const images = await imagesOf(test);
  const ended = new Map<string, number>();
  const problems: string[] = [];
  let runs = 0;
  let met = 0;
  for (const fault of IO_FAULTS) {
    if (fault === "stuck" && test.noDeadline === true) continue;
    for (let n = 1; n <= POINTS_MAX; n += step(n, fault, density)) {
      const run = await one(test, images, { n, fault });
      runs += 1;
      if (run.hit === "" && run.problems.length === 0) break;
      met += 1;
      ended.set(run.ended, (ended.get(run.ended) ?? 0) + 1);
      for (const problem of run.problems) problems.push(`${test.name}, ${fault} at ${n} (${run.hit}): ${problem}`);
    }
  }
  return { runs, met, ended, problems };
}

/** With a "stuck" fault n doubles, because such runs take long; an infinite density still tests every n. */
function step(n: number, fault: IoFault, density: number): number {
  const parts = fault === "stuck" && Number.isFinite(density) ? 1 : density;
  return Math.max(1, Math.floor(n / parts));
}

async function one(
  test: IoCase,
  images: readonly MachineImage[],
  { n, fault }: { readonly n: number; readonly fault: IoFault },
): Promise<IoRun> {
  const run = new IoRun(test);
  await run.begin(images);
  if (test.prepare !== undefined) await run.cluster.world.until(test.prepare(run));
  run.arm(n, fault);
  await run.act();
  await run.judge();
  await run.reopen();
  return run;
}

/** The disks of a cluster whose shard has some data. */
async function imagesOf(test: IoCase): Promise<readonly MachineImage[]> {
  const run = new IoRun(test);
  await run.begin(undefined);
  await run.cluster.close();
  return run.cluster.machines.map((machine) => machine.image());
}
