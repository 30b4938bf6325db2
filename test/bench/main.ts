/**
 * `npm run bench`: measures each system with three processes on this machine, with a real fsync. It begins with the
 * path that users take (accounts/), and continues with the engine. See docs/performance.md.
 */
import { tmpdir } from "node:os";
import { SingleBar } from "cli-progress";
import { type Command, InvalidArgumentError, Option } from "commander";
import { command, positive, read, whole } from "../command.js";
import { type Row, runBench, systemsOf } from "./bench.js";
import { buildPeers } from "./peers.js";
import { DEFAULT_PLAN, type MachineKind } from "./plan.js";
import { commit, ONE_HOST, OURS, profiled, runSeparate, SEPARATE } from "./programs.js";
import { machine, rowJson, table } from "./report.js";
import { type Results, saveResults } from "./results.js";
import { familyOf, GOAL_ROWS, rowsFor, SCENARIOS, type Scenario, takes, WITH_DRAGONBOAT } from "./scenarios.js";
import { type Traced, traceRun } from "./trace.js";

const ACCOUNTS = "accounts/main.js";
/** Benchmarks with a command line of their own. */
const COMMANDS: ReadonlyMap<string, string> = new Map([
  ["accounts", ACCOUNTS],
  ["count", "count/main.js"],
  ["distance", "distance.js"],
  ["failover", "failover/main.js"],
  ["master", "master/main.js"],
  ["open", "accounts/open-main.js"],
  ["overload", "overload/main.js"],
  ["paired", "accounts/paired-main.js"],
  ["repair", "repair/main.js"],
  ["returns", "returns/main.js"],
  ["split", "split/main.js"],
  ["steady", "steady/main.js"],
  ["storage", "storage/main.js"],
  ["tenants", "tenants/main.js"],
  ["width", "width/main.js"],
]);
const PROCESSES = 3;
const TRACED_COMMANDS = 1000;
/** Systems without which the comparison is incomplete. */
const REQUIRED_PEERS = ["dragonboat", "etcd"];
const QUICK = { repetitions: 1, seconds: 1.5, warmupMs: 1000 };
/** On shared cores, V8 is still optimizing the three processes after five seconds of load. */
const FULL = { repetitions: 5, seconds: 3, warmupMs: 10_000 };
const ROW_IDS = [...SCENARIOS.map(({ id }) => id), ...SEPARATE.keys()];

const OTHER_COMMANDS_HELP = [
  "\nA whole run begins with objects beside other databases: npm run bench -- accounts --help",
  "To measure one process beside SQLite: npm run bench -- open --help",
  "To judge a change against another build: npm run bench -- paired --help",
  "To offer more load than the hosts can serve: npm run bench -- overload --help",
  "To count the instructions, turns and writes of a call: npm run bench -- count --help",
  "To measure the pause of a split, and automatic shards: npm run bench -- split --help",
  "To measure what callers notice of background work: npm run bench -- steady --help",
  "To measure machines that are far apart: npm run bench -- distance --help",
  "To measure what callers see when a host fails: npm run bench -- failover --help",
  "To measure a master with many hosts: npm run bench -- master --help",
  "To measure the repair of a killed host: npm run bench -- repair --help",
  "To measure the return of a host that was away: npm run bench -- returns --help",
  "To measure the log, restarts and snapshot transfers: npm run bench -- storage --help",
  "To measure what tenants notice of others that exceed their limits: npm run bench -- tenants --help",
  "To time every feature at two sizes: npm run bench -- width --help",
].join("\n");

interface Flags {
  readonly goals?: boolean;
  readonly quick: boolean;
  readonly compare: boolean;
  readonly json: boolean;
  readonly rows?: readonly string[];
  readonly repeat?: number;
  readonly seconds?: number;
  readonly out?: string;
  readonly dir: string;
  readonly profile?: string;
  readonly groups?: number;
  readonly inFlight?: number;
  readonly payload?: number;
  readonly batch?: number;
  readonly readShare?: number;
  readonly rate?: number;
  readonly kind?: MachineKind;
  readonly fsyncDelay?: number;
}

function defined(): Command {
  return command("bench", "Three processes of this library on this machine, fsync on")
    .addHelpText("after", OTHER_COMMANDS_HELP)
    .option("--quick", "few rows once, under a minute", false)
    .option("--compare", "also the peers of test/bench/peers, as far as they can be built here", false)
    .addOption(
      new Option("--goals", "the rows that have goals, with the systems that their goals name").implies({
        compare: true,
      }),
    )
    .option("--rows <ids>", `only these: ${ROW_IDS.join(", ")}`, rowIds)
    .option("--repeat <n>", `repetitions of each row (${FULL.repetitions})`, positive)
    .option("--seconds <n>", `measured time of each run (${FULL.seconds})`, positive)
    .option("--json", "the last line is one JSON object", false)
    .option("--out <dir>", "add the rows to bench.json there, and draw bench.svg and curve.svg")
    .option("--dir <dir>", "disk to measure: data directories are made below it", tmpdir())
    .option("--profile <dir>", "each of our processes leaves a CPU profile there")
    .option("--groups <n>", "one row of one's own, with so many groups", positive)
    .option("--in-flight <n>", "… commands under way for each group", positive)
    .option("--payload <bytes>", "… bytes of a command", positive)
    .option("--batch <n>", "… commands of a proposeBatch", positive)
    .option("--read-share <share>", "… linearizable reads among the operations, 0 to 1", share)
    .option("--rate <n>", "… open loop with so many operations begun per second", positive)
    .addOption(new Option("--kind <kind>", "… state machine").choices(["memory", "worker", "concurrent", "onDisk"]))
    .option("--fsync-delay <ms>", "… added to each write of the log", whole);
}

function rowIds(text: string): string[] {
  const ids = text.split(",");
  const unknown = ids.find((id) => !ROW_IDS.includes(id));
  if (unknown !== undefined) throw new InvalidArgumentError(`There is no row ${unknown}.`);
  return ids;
}

function share(text: string): number {
  const value = Number(text);
  if (text.trim() !== "" && value >= 0 && value <= 1) return value;
  throw new InvalidArgumentError("Expected a number from 0 to 1.");
}

function mistake({ batch = 1, inFlight = DEFAULT_PLAN.inFlight, payload = 16 }: Flags): string | undefined {
  if (inFlight % batch !== 0) return `--in-flight ${inFlight} is not a multiple of --batch ${batch}`;
  return payload > 1024 * 1024 ? `--payload is ${payload}, expected at most 1 MiB` : undefined;
}

/** The row described by the options; undefined if none of them is given. */
function ownRow(flags: Flags): Scenario | undefined {
  const { groups, inFlight, payload, batch, readShare, rate, kind, fsyncDelay } = flags;
  const given = [groups, inFlight, payload, batch, readShare, rate, kind, fsyncDelay];
  if (given.every((value) => value === undefined)) return undefined;
  const plan = {
    ...DEFAULT_PLAN,
    groups: groups ?? DEFAULT_PLAN.groups,
    inFlight: inFlight ?? DEFAULT_PLAN.inFlight,
    payloadBytes: payload ?? DEFAULT_PLAN.payloadBytes,
    batch: batch ?? 1,
    shape: (batch ?? 1) > 1 ? ("batch" as const) : DEFAULT_PLAN.shape,
    readShare: readShare ?? 0,
    ratePerSecond: (rate ?? 0) / Math.min(PROCESSES, groups ?? PROCESSES),
    kind: kind ?? DEFAULT_PLAN.kind,
    fsyncDelayMs: fsyncDelay ?? 0,
  };
  const title = `${plan.groups} groups × ${plan.inFlight}, ${plan.payloadBytes} B`;
  const value: Scenario["value"] = (m) => m.opsPerSecond;
  return { id: "own", title, plan, unit: "op/s", lowerIsBetter: false, value, goals: [], only: WITH_DRAGONBOAT };
}

function chosen(flags: Flags): readonly Scenario[] {
  const own = ownRow(flags);
  if (own !== undefined) return [own];
  const ids = flags.rows ?? (flags.goals ? GOAL_ROWS : undefined);
  if (ids !== undefined) return rowsFor(ids);
  return flags.quick ? SCENARIOS.filter((s) => s.quick).map((s) => ({ ...s, warmupMs: QUICK.warmupMs })) : SCENARIOS;
}

/** The row with the systems that the options ask for. */
function withSystems(scenario: Scenario, { goals }: Flags): Scenario {
  const isNeeded = (name: string): boolean =>
    name === "ours" || scenario.goals.some(({ against }) => against === familyOf(name));
  const only = goals ? scenario.only.filter(isNeeded) : scenario.only;
  return { ...scenario, only };
}

async function main(): Promise<number> {
  const program = COMMANDS.get(process.argv[2] ?? "");
  if (program !== undefined) return runSeparate(program, process.argv.slice(3)) ? 0 : 1;
  const flags = read<Flags>(defined(), mistake);
  if (isWhole(flags) && !runSeparate(ACCOUNTS, ["--dir", flags.dir])) return 1;
  for (const [id, file] of SEPARATE) if (flags.rows?.includes(id) && !runSeparate(file)) return 1;
  const scenarios = chosen(flags).map((scenario) => withSystems(scenario, flags));
  if (scenarios.length === 0) return 0;
  const base = flags.quick ? QUICK : FULL;
  const repetitions = flags.repeat ?? base.repetitions;
  const note = (text: string): void => void process.stderr.write(`bench: ${text}\n`);
  const peers = flags.compare ? buildPeers((name) => scenarios.some((s) => takes(s, name)), note) : undefined;
  for (const line of peers?.skipped ?? []) note(`skipped ${line}`);
  const { profile } = flags;
  const own = [OURS, ONE_HOST].map((program) => (profile === undefined ? program : profiled(program, profile)));
  const programs = [...own, ...(peers?.programs ?? [])];
  const ran = scenarios.filter((s) => scenarios.every(({ id }) => id !== s.ofRow));
  const total = ran.reduce((sum, s) => sum + systemsOf(s, programs).length * repetitions, 0);
  const shown = process.stderr.isTTY === true;
  const bar = new SingleBar({ format: "{bar} {value}/{total} {row}", stream: process.stderr, hideCursor: true });
  if (shown) bar.start(total, 0, { row: "" });
  const window = { warmupMs: base.warmupMs, measureMs: (flags.seconds ?? base.seconds) * 1000 };
  const run = { commit: commit(), repetitions, measureMs: window.measureMs, skipped: peers?.skipped ?? [] };
  const rows = await runBench({
    scenarios,
    programs,
    repetitions,
    window,
    under: flags.dir,
    progress: ({ id }, system) => {
      if (shown) bar.increment(1, { row: `${id} ${system}` });
    },
    note,
    save: (done) => save(done, flags, run),
  });
  if (shown) bar.stop();
  const traced = isWhole(flags) ? await traceRun(DEFAULT_PLAN, TRACED_COMMANDS, flags.dir) : undefined;
  await save(rows, flags, { ...run, traced });
  present(rows, flags, { ...run, traced });
  const missing = flags.compare ? REQUIRED_PEERS.filter((name) => isMissing(rows, name)) : [];
  if (missing.length > 0) note(`not measured, so nothing is compared: ${missing.join(", ")}`);
  return rows.some((row) => row.errors.has("ours")) || (traced?.early ?? 0) > 0 || missing.length > 0 ? 1 : 0;
}

/** True if the run includes all rows at their full length. */
function isWhole(flags: Flags): boolean {
  return flags.rows === undefined && !flags.quick && !flags.goals && ownRow(flags) === undefined;
}

function isMissing(rows: readonly Row[], name: string): boolean {
  const isSetup = (system: string): boolean => familyOf(system) === name;
  const wanted = rows.filter(({ scenario }) => scenario.only.some(isSetup));
  return wanted.length > 0 && wanted.every(({ figures }) => ![...figures.keys()].some(isSetup));
}

interface Run {
  readonly commit: string;
  readonly repetitions: number;
  readonly measureMs: number;
  /** Systems that could not be built. */
  readonly skipped: readonly string[];
  readonly traced?: Traced | undefined;
}

function wholeOf(rows: readonly Row[], run: Run): Results {
  const line = ["npm run bench --", ...process.argv.slice(2)].join(" ");
  return {
    command: line,
    machine: machine(),
    ...run,
    rows: rows.map((row) => ({ commit: run.commit, command: line, measureMs: run.measureMs, ...rowJson(row, rows) })),
  };
}

async function save(rows: readonly Row[], { out }: Flags, run: Run): Promise<void> {
  if (out !== undefined) await saveResults(out, wholeOf(rows, run));
}

function present(rows: readonly Row[], { json }: Flags, run: Run): void {
  const whole = wholeOf(rows, run);
  const { log } = console;
  log(whole.command);
  const often = `${run.repetitions} × ${run.measureMs / 1000} s`;
  log(`3 processes, fsync on, median (smallest … largest) of ${often}`);
  log(table(rows));
  if (run.traced !== undefined) {
    const { commands, early, leastMs } = run.traced;
    const least = leastMs.toFixed(2);
    log(
      `\ntraced: ${commands} acknowledgements, ${early} before two of three logs had the command (least: ${least} ms)`,
    );
  }
  if (json) log(JSON.stringify(whole));
}

process.exitCode = await main();
