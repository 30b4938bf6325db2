/**
 * Runs rows of the benchmark. All systems take turns, several times over, so that other activity on the machine affects
 * them equally. The figure of a row is the median of its repetitions.
 */
import { loadavg } from "node:os";
import type { Plan, Window } from "./plan.js";
import { killOne } from "./repair/run.js";
import { FULL_SIZE, measureOnce } from "./repair/size.js";
import { familyOf, type Scenario, takes } from "./scenarios.js";
import { type Measured, type Program, Running, unmeasured } from "./system-run.js";

export interface BenchOptions {
  readonly scenarios: readonly Scenario[];
  readonly programs: readonly Program[];
  readonly repetitions: number;
  readonly window: Window;
  /** Data directories are created below this folder. */
  readonly under: string;
  /** Called after each run. */
  readonly progress?: (scenario: Scenario, system: string) => void;
  readonly note?: (text: string) => void;
  /** Called after each row, with all rows so far. */
  readonly save?: (rows: readonly Row[]) => Promise<void>;
}

/** Result of one system in one row. */
export interface Figure {
  readonly median: number;
  readonly min: number;
  readonly max: number;
  /** The repetition that produced the median. */
  readonly measured: Measured;
}

export interface Row {
  readonly scenario: Scenario;
  /** Load average of the machine over the minute before the row. */
  readonly loadAverage: number;
  readonly runs: Runs;
  readonly figures: ReadonlyMap<string, Figure>;
  /** Systems that could not be measured, with the reason. */
  readonly errors: ReadonlyMap<string, string>;
}

/** Repetitions by system, in the order of the systems. */
type Runs = ReadonlyMap<string, readonly Measured[]>;

export async function runBench(options: BenchOptions): Promise<Row[]> {
  const rows: Row[] = [];
  for (const scenario of options.scenarios) {
    rows.push(await runRow(scenario, options, rows));
    await options.save?.(rows);
  }
  return rows;
}

export function systemsOf(scenario: Scenario, programs: readonly Program[]): Program[] {
  return programs.filter(({ name }) => takes(scenario, name));
}

async function runRow(scenario: Scenario, options: BenchOptions, before: readonly Row[]): Promise<Row> {
  const known = before.find((row) => row.scenario.id === scenario.ofRow);
  if (known !== undefined) return { ...known, scenario, figures: figuresOf(scenario, known.runs, known.errors) };
  const [loadAverage = 0] = loadavg();
  const runs = new Map<string, Measured[]>();
  const errors = new Map<string, string>();
  const repetitions = scenario.kills === undefined ? options.repetitions : 1;
  for (let n = 0; n < repetitions; n++) {
    for (const program of systemsOf(scenario, options.programs)) {
      if (errors.has(program.name) || isOutclassed(program.name, scenario, figuresOf(scenario, runs, errors))) continue;
      try {
        const measured = await runOnce(program, scenario, options, before);
        runs.set(program.name, [...(runs.get(program.name) ?? []), measured]);
      } catch (error) {
        const why = error instanceof Error ? error.message : String(error);
        errors.set(program.name, why);
        options.note?.(`${scenario.id}: ${program.name}: ${why}`);
      }
      options.progress?.(scenario, program.name);
    }
  }
  return { scenario, loadAverage, runs, figures: figuresOf(scenario, runs, errors), errors };
}

const OUTCLASSED = 1.5;

/** A setup of a peer is not repeated if every run of another setup was OUTCLASSED times as good as its best. */
function isOutclassed(name: string, { lowerIsBetter, idle }: Scenario, figures: Row["figures"]): boolean {
  const own = figures.get(name);
  // Idle runs give two figures, and a setup may win the other one.
  if (own === undefined || idle === true) return false;
  return [...figures].some(
    ([other, { min, max }]) =>
      familyOf(other) === familyOf(name) && (lowerIsBetter ? max * OUTCLASSED < own.min : min > own.max * OUTCLASSED),
  );
}

function figuresOf(scenario: Scenario, runs: Runs, errors: Row["errors"]): Map<string, Figure> {
  const figures = new Map<string, Figure>();
  for (const [name, list] of runs) if (!errors.has(name)) figures.set(name, figure(scenario, list));
  return figures;
}

async function runOnce(
  program: Program,
  scenario: Scenario,
  { under, window: usual }: BenchOptions,
  before: readonly Row[],
): Promise<Measured> {
  if (scenario.repair === true) {
    const { p99RepairMs, p99BeforeMs, failed } = await measureOnce(killOne, FULL_SIZE, under, () => {});
    return { ...unmeasured(), p99Ms: p99RepairMs, p99BeforeMs, failed };
  }
  const window = { ...usual, warmupMs: scenario.warmupMs ?? usual.warmupMs };
  const plan = planFor(program.name, scenario, before);
  const env = { ...program.env, ...scenario.env };
  const instances = program.name === "ours" ? (scenario.instances ?? 1) : 1;
  const start = () => Running.start({ ...program, env }, { ...plan, groups: plan.groups / instances }, under);
  const running = await start();
  const all = [running];
  try {
    while (all.length < instances) all.push(await start());
    if (scenario.kills !== undefined) return await running.kills(scenario.kills);
    return scenario.idle === true ? await running.idle(window) : await runLoad(all, window, scenario.firstMs);
  } finally {
    await Promise.all(all.map((one) => one.stop()));
  }
}

async function runLoad(systems: readonly Running[], window: Window, firstMs: number | undefined): Promise<Measured> {
  if (firstMs === undefined) return Running.run(systems, window);
  const first = await Running.run(systems, { warmupMs: 0, measureMs: firstMs });
  const later = await Running.run(systems, { ...window, warmupMs: Math.max(0, window.warmupMs - firstMs) });
  return {
    ...later,
    firstOpsPerSecond: Math.round(first.opsPerSecond),
    failed: first.failed + later.failed,
    leadersLost: first.leadersLost + later.leadersLost,
  };
}

/** The rate of an open loop is a share of what the same system reached in the row that `partOf` names. */
function planFor(system: string, { plan, partOf }: Scenario, before: readonly Row[]): Plan {
  if (partOf === undefined) return plan;
  const full = before.find((row) => row.scenario.id === partOf.row)?.figures.get(system);
  if (full === undefined) throw new Error(`needs the row ${partOf.row}`);
  return { ...plan, ratePerSecond: Math.round((full.median * partOf.share) / Math.min(PROCESSES, plan.groups)) };
}

const PROCESSES = 3;

function figure({ value }: Scenario, runs: readonly Measured[]): Figure {
  const sorted = [...runs].sort((a, b) => value(a) - value(b));
  const measured = sorted[Math.floor((sorted.length - 1) / 2)];
  const first = sorted[0];
  const last = sorted.at(-1);
  if (measured === undefined || first === undefined || last === undefined) throw new Error("no run");
  return { median: value(measured), min: value(first), max: value(last), measured };
}
