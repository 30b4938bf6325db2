/**
 * Runs seeds for a given time: npm run sim -- soak [--minutes 60] [--first-seed N] [--workers 2]
 * The work is new seeds of the simulator, long runs, whole hosts, runs repeated in another process, and planted bugs
 * that must be caught. Ends with a line of JSON. Exit code 1 if anything failed: prints the seeds and a report of the
 * first one.
 */
import { execFileSync } from "node:child_process";
import { randomInt } from "node:crypto";
import { rm } from "node:fs/promises";
import { Presets, SingleBar } from "cli-progress";
import { Raft } from "../../../nodehost/raft/raft.js";
import { command, positive, read, WORKERS, whole } from "../../command.js";
import { findTrees } from "../../mutants/build.js";
import type { CoreFactory } from "../raft/model.js";
import { explain, shrunkCommand, shrunkText } from "../raft/report.js";
import { shrink } from "../raft/shrink.js";
import { type Failure, type JobName, runPiece, SIZES, WEIGHTS } from "./jobs.js";
import { Soak } from "./plan.js";

const FAILURES_MAX = 10;
const createCore: CoreFactory = (deps) => new Raft(deps);

interface Settings {
  readonly minutes: number;
  readonly firstSeed: number;
  readonly workers: number;
}

async function main(): Promise<number> {
  const settings = read<Settings>(
    command(
      "sim -- soak",
      "Runs fresh seeds of all simulations for as long as it is told; code 1 if one of them failed",
    )
      .option("--minutes <n>", "how long", positive, 60)
      .option("--first-seed <n>", "first of the seeds (default: by chance)", whole, randomInt(1, 1_000_000_000))
      .option("--workers <n>", "seeds at a time", positive, WORKERS),
  );
  const { minutes, firstSeed, workers } = settings;
  process.stdout.write(`soak of ${minutes} min from seed ${firstSeed} with ${workers} workers\n`);
  const soak = new Soak(settings.firstSeed, WEIGHTS, SIZES);
  await run(soak, settings);
  await rm(findTrees().target, { recursive: true, force: true });
  for (const [i, failure] of soak.failures.entries()) await tell(failure, i === 0);
  return finish(soak, settings);
}

async function run(soak: Soak, { minutes, workers }: Settings): Promise<void> {
  const started = performance.now();
  const lengthMs = minutes * 60_000;
  const stop = new AbortController();
  const end = (): void => {
    stop.abort();
    process.off("SIGINT", end).off("SIGTERM", end);
  };
  const timer = setTimeout(end, lengthMs);
  // The first signal ends the soak and prints the results so far; a second one ends the process immediately.
  process.on("SIGINT", end).on("SIGTERM", end);
  const format = "soak {bar} {percentage} % | {seeds} seeds, {steps} M steps, {failed} failed | {duration_formatted}";
  const bar = new SingleBar({ format, noTTYOutput: true, notTTYSchedule: 60_000, hideCursor: true }, Presets.rect);
  const show = (): void => {
    const { seeds, steps } = soak.totals;
    const millions = (steps / 1e6).toFixed(1);
    bar.update(Math.min(minutes * 60, Math.round((performance.now() - started) / 1000)), {
      seeds,
      steps: millions,
      failed: soak.failures.length,
    });
  };
  bar.start(minutes * 60, 0, { seeds: 0, steps: "0", failed: 0 });
  const shown = setInterval(show, 1_000);
  const lane = async (): Promise<void> => {
    while (!stop.signal.aborted && soak.failures.length < FAILURES_MAX) {
      const next = soak.next();
      const from = performance.now();
      const piece = await runPiece(next.job, { ...next, signal: stop.signal });
      soak.done(next, piece, performance.now() - from);
      for (const failure of piece.failures) process.stdout.write(`\n${nameOf(failure)}\n`);
    }
  };
  try {
    await Promise.all(Array.from({ length: workers }, lane));
  } finally {
    clearTimeout(timer);
    clearInterval(shown);
    show();
    bar.stop();
  }
}

/** The failure and the command that repeats it. */
function nameOf({ job, seed, steps, why }: Failure): string {
  const again: Record<JobName, string> = {
    core: `npm run sim -- --seed ${seed} --steps ${steps}`,
    long: `npm run sim -- --seed ${seed} --steps ${steps}`,
    twice: `npm run sim -- --seed ${seed} --steps ${steps}`,
    hosts: `npm run sim -- hosts --seed ${seed}`,
    canary: "npm run mutants -- --quick",
  };
  return `failed (${job}): seed ${seed}: ${why}\nagain: ${again[job]}`;
}

/** Prints a failure; with `inFull` also the explanation and a shrunk run. */
async function tell(failure: Failure, inFull: boolean): Promise<void> {
  const { seed, steps, result } = failure;
  process.stdout.write(`\n${nameOf(failure)}\n`);
  if (!inFull || result === undefined) return;
  const request = { seed, steps, createCore };
  process.stdout.write(`${await explain(request, result)}\n`);
  const shrunk = await shrink({ ...request, runsMax: 600 }, result);
  const small = { seed, steps: shrunk.steps, createCore, overrides: shrunk.options };
  process.stdout.write(`${shrunkText(shrunk, steps)}\n${await explain(small, shrunk.result, shrunkCommand(shrunk))}\n`);
}

function finish(soak: Soak, { minutes, firstSeed, workers }: Settings): number {
  const { seeds, steps, runs } = soak.totals;
  const failures = soak.failures.map(({ job, seed, why }) => ({ job, seed, why: why.split("\n")[0] }));
  const date = new Date().toISOString().slice(0, 10);
  const commit = commitName();
  const enough = runs.canary > 0 && seeds > 0;
  const ok = failures.length === 0 && enough;
  const about = { event: "soak", ok, date, commit, minutes, firstSeed, workers };
  process.stdout.write(`${JSON.stringify({ ...about, seeds, steps, runs, failures })}\n`);
  return ok ? 0 : 1;
}

function commitName(): string {
  try {
    return execFileSync("git", ["describe", "--always", "--dirty"], { encoding: "utf8" }).trim();
  } catch {
    return "unknown";
  }
}

process.exitCode = await main();
