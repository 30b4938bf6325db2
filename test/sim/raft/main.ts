/**
 * Command line of the simulator (`npm run sim -- …`).
 *   --seed 7                     one seed: options, summary, trace hash, verdict
 *   --seed 7 --trace             the same with every event
 *   --seed 7 --shrink            the same, and a smaller run that fails alike; --record keeps it as a regression file
 *   --seeds 1000 --workers 2     seeds 1 … 1000; explains and shrinks the first failure; ends with "N passed, N failed"
 * Exit code 0: nothing failed; 1: a violation; 2: usage.
 */
import { InvalidArgumentError } from "commander";
import { Raft } from "../../../nodehost/raft/raft.js";
import { command, positive, read, WORKERS, whole } from "../../command.js";
import { calmOptions, checkOverrides } from "./calm.js";
import { runSeeds, type SeedRange } from "./jobs.js";
import type { CoreFactory } from "./model.js";
import { drawOptions, formatOptions, type SimOptions } from "./options.js";
import { regressionOf, writeRegression } from "./regress.js";
import { explain, shrunkCommand, shrunkText } from "./report.js";
import { type ShrinkRequest, shrink } from "./shrink.js";
import { addCoverage, coverageOf, coverageText, type RunResult, runSeed } from "./simulate.js";
import { formatLine, type TraceLine } from "./trace.js";

const createCore: CoreFactory = (deps) => new Raft(deps);

interface How {
  readonly trace: boolean;
  readonly shrink: boolean;
  readonly record: boolean;
  readonly story: string;
}

interface Flags extends Omit<How, "shrink"> {
  /** If absent, only the first failure of many seeds is shrunk. */
  readonly shrink?: boolean;
  readonly seed?: number;
  readonly seeds?: number;
  readonly firstSeed: number;
  readonly steps: number;
  readonly workers: number;
  readonly calm: boolean;
  readonly set?: Partial<SimOptions>;
}

function main(): Promise<number> {
  const defined = command(
    "sim -- [core|hosts|objects|system]",
    "The Raft core and its storage under seeded faults; code 1 if a seed failed",
  )
    .option("--seed <n>", "one seed: its options, what it did, trace hash, verdict", whole)
    .option("--trace", "with --seed: every event", false)
    .option("--calm", "with --seed: nothing goes wrong but what --set says", false)
    .option("--shrink", "with --seed: a smaller run that fails alike; --no-shrink: never look for one")
    .option("--no-shrink")
    .option("--record", "with --seed: keep the smaller run as a regression file (needs --story)", false)
    .option("--story <text>", "what went wrong, in one line", "")
    .option("--seeds <n>", "this many seeds; the first failure is explained and shrunk", positive)
    .option("--first-seed <n>", "with --seeds: the first of them", whole, 1)
    .option("--steps <n>", "length of a run", positive, 5_000)
    .option("--workers <n>", "with --seeds: seeds at a time", positive, WORKERS)
    .option("--set <option=value>", "instead of what is drawn from the seed; may be repeated", override);
  const {
    seed,
    seeds = 0,
    firstSeed,
    steps,
    workers,
    set = {},
    calm,
    trace,
    shrink,
    record,
    story,
  } = read(defined, mistake);
  if (seed !== undefined) {
    const overrides = calm ? { ...calmOptions(seed, steps), ...set } : set;
    return one({ seed, steps, overrides }, { trace, shrink: shrink === true || record, record, story });
  }
  return many({ firstSeed, seeds, steps, workers, overrides: set }, shrink !== false);
}

function mistake({ seed, seeds, record, story }: Flags): string | undefined {
  if (seed === undefined && seeds === undefined) return "give --seed or --seeds";
  return record && story === "" ? "--record needs --story" : undefined;
}

/** Parses `name=value` and checks that the option exists and has the right type. */
function override(pair: string, before: Partial<SimOptions> = {}): Partial<SimOptions> {
  const [name = "", text = ""] = pair.split("=");
  const value = text === "true" || text === "false" ? text === "true" : text === "" ? text : Number(text);
  try {
    return { ...before, ...checkOverrides([[name, value]]) };
  } catch (error) {
    throw new InvalidArgumentError(error instanceof Error ? error.message : String(error));
  }
}

type Asked = Pick<ShrinkRequest, "seed" | "steps"> & { readonly overrides: Partial<SimOptions> };

async function one(asked: Asked, how: How): Promise<number> {
  const request = { ...asked, createCore };
  const options = { ...drawOptions(asked.seed, asked.steps), ...asked.overrides };
  say(`options: ${formatOptions(options)}`);
  const started = performance.now();
  const observe = () => (line: TraceLine) => say(formatLine(line));
  const result = await runSeed(how.trace ? { ...request, observe } : request);
  const seconds = (performance.now() - started) / 1000;
  if (!result.ok) say(await explain(request, result));
  say(`steps ${result.steps}, virtual ${result.virtualMs} ms, ${coverageText(result.coverage)}`);
  process.stderr.write(`${Math.round(result.steps / seconds)} steps/s\n`);
  if (!result.ok && how.shrink) await shrinkAndSay(request, result, how);
  say(`trace hash ${result.hash}\n${result.ok ? "passed" : "FAILED"}`);
  return result.ok ? 0 : 1;
}

async function shrinkAndSay(request: ShrinkRequest, failed: RunResult, how: How): Promise<void> {
  const progress = (runs: number, active: number): void => {
    if (process.stderr.isTTY) process.stderr.write(`\rshrinking: ${runs} runs, ${active} options left \x1b[K`);
  };
  const shrunk = await shrink({ ...request, progress }, failed);
  if (process.stderr.isTTY) process.stderr.write("\r\x1b[K");
  const { seed, steps, options, result } = shrunk;
  const { createCore } = request;
  say(`\n${shrunkText(shrunk, request.steps)}\n`);
  say(await explain({ seed, steps, createCore, overrides: options }, result, shrunkCommand(shrunk)));
  if (!how.record) return;
  const date = new Date().toISOString().slice(0, 10);
  const regression = regressionOf(options, { seed, invariant: result.invariant, date, story: how.story });
  say(`recorded: ${writeRegression(regression)}`);
}

async function many(range: SeedRange, shrinks: boolean): Promise<number> {
  const started = performance.now();
  const failures: RunResult[] = [];
  let totals = coverageOf(undefined);
  let done = 0;
  let steps = 0;
  let shownAt = 0;
  await runSeeds(range, (result) => {
    done += 1;
    steps += result.steps;
    totals = addCoverage(totals, result.coverage);
    if (!result.ok) failures.push(result);
    const now = performance.now();
    if (process.stderr.isTTY && (now - shownAt > 200 || done === range.seeds)) {
      shownAt = now;
      const rate = Math.round((steps / (now - started)) * 1000);
      process.stderr.write(`\r${done}/${range.seeds} seeds, ${failures.length} failed, ${rate} steps/s `);
      if (done === range.seeds) process.stderr.write("\n");
    }
  });
  const seconds = (performance.now() - started) / 1000;
  failures.sort((a, b) => a.seed - b.seed);
  const [first] = failures;
  if (first !== undefined) {
    const { overrides = {} } = range;
    const request = { seed: first.seed, steps: range.steps, overrides, createCore };
    say(await explain(request, first));
    if (shrinks) await shrinkAndSay(request, first, { trace: false, shrink: true, record: false, story: "" });
  }
  for (const failed of failures) say(`failed: seed ${failed.seed} (${failed.invariant})`);
  say(coverageText(totals));
  const rate = Math.round(steps / seconds);
  say(`${steps} steps in ${seconds.toFixed(1)} s, ${rate} steps/s with ${range.workers} workers`);
  say(`${done - failures.length} passed, ${failures.length} failed`);
  return failures.length === 0 && done === range.seeds ? 0 : 1;
}

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}

process.exitCode = await main();
