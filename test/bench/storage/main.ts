/**
 * `npm run bench -- storage`: measures the log, restarts and snapshot streams, each compared with a bare loop or a fixed
 * limit in the same run. Prints a table, which also shows goals that are not met; the exit code is 0 in either case.
 * See test/bench/README.md.
 */
import { mkdir, mkdtemp, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { MultiBar, type SingleBar } from "cli-progress";
import { InvalidArgumentError } from "commander";
import { command, read } from "../../command.js";
import { removeUnlessCrashed } from "../crashes.js";
import { appendScenario } from "./append.js";
import { type Bench, describeMachine, type Row, type Scenario, table } from "./report.js";
import { restartScenario } from "./restart.js";
import { streamScenario } from "./stream.js";
import { volumeScenario } from "./volume.js";

const SCENARIOS: Readonly<Record<string, Scenario>> = {
  append: appendScenario,
  volume: volumeScenario,
  restart: restartScenario,
  stream: streamScenario,
};

interface Flags {
  readonly only: readonly string[];
  readonly quick: boolean;
  readonly json: boolean;
  readonly out?: string;
  readonly dir: string;
}

const DEFINED = command("bench -- storage", "What the log, restarts and snapshot streams cost on this machine")
  .option("--only <names>", `some of ${Object.keys(SCENARIOS).join(",")}`, scenarioNames, Object.keys(SCENARIOS))
  .option("--quick", "all of it, much smaller, under a minute; no goal is judged", false)
  .option("--json", "the last line is one JSON object", false)
  .option("--out <file>", "also write that object there")
  .option("--dir <dir>", "disk to measure: data directories are made below it", tmpdir());

function scenarioNames(text: string): string[] {
  const names = text.split(",");
  const unknown = names.find((name) => SCENARIOS[name] === undefined);
  if (unknown !== undefined) throw new InvalidArgumentError(`There is no scenario ${unknown}.`);
  return names;
}

async function main(): Promise<number> {
  const flags = read<Flags>(DEFINED);
  const parent = await mkdtemp(join(flags.dir, "drumline-bench-"));
  const rows: Row[] = [];
  const notes: string[] = [];
  try {
    for (const name of flags.only) {
      const directory = join(parent, name);
      await mkdir(directory);
      rows.push(...(await runOne(name, { directory, quick: flags.quick, note: (text) => notes.push(text) })));
      removeUnlessCrashed(directory);
    }
    await present({ command: line(), quick: flags.quick, machine: describeMachine(parent), rows, notes }, flags);
  } finally {
    removeUnlessCrashed(parent);
  }
  return 0;
}

function line(): string {
  return ["npm run bench -- storage", ...process.argv.slice(2)].join(" ");
}

interface Run {
  readonly command: string;
  readonly quick: boolean;
  readonly machine: Readonly<Record<string, string | number>>;
  readonly rows: readonly Row[];
  readonly notes: readonly string[];
}

async function present(run: Run, { json, out }: Flags): Promise<void> {
  const facts = Object.entries(run.machine).map(([name, value]) => `${name} ${value}`);
  console.log(`${run.command}\n${facts.join(", ")}\n\n${table(run.rows)}`);
  for (const note of run.notes) console.log(note);
  if (out !== undefined) await writeFile(out, `${JSON.stringify(run, undefined, 1)}\n`);
  if (json) console.log(JSON.stringify(run));
}

async function runOne(name: string, given: Omit<Bench, "progress">): Promise<readonly Row[]> {
  const bars = process.stderr.isTTY
    ? new MultiBar({ format: "{what} {bar} {percentage} %", stream: process.stderr, clearOnComplete: true })
    : undefined;
  const shown = new Map<string, SingleBar>();
  const progress = (what: string, done: number): void => {
    if (bars === undefined) return;
    const bar = shown.get(what) ?? bars.create(100, 0, { what });
    shown.set(what, bar);
    bar.update(Math.round(done * 100));
  };
  console.log(`${name} …`);
  try {
    const rows = (await SCENARIOS[name]?.({ ...given, progress })) ?? [];
    // The goals are defined for the full load.
    return given.quick ? rows.map((row) => ({ ...row, met: null })) : rows;
  } finally {
    bars?.stop();
  }
}

process.exitCode = await main();
