/**
 * `npm run bench -- repair`: measures how long a deployment of real processes needs after `kill -9` of a host until every
 * shard has all its replicas and their data again, and how clients are affected. See test/bench/README.md.
 */

import { tmpdir } from "node:os";
import { command, positive, read } from "../../command.js";
import { BACKLOG_ROWS, measureBacklog } from "./backlog.js";
import { type RestartFigures, restartAll } from "./restart.js";
import { type Disturbance, killOne, type RepairFigures } from "./run.js";
import { FULL_SIZE, measureOnce } from "./size.js";

interface Flags {
  readonly hosts: number;
  readonly shards: number;
  readonly megabytes: number;
  readonly downAfter: number;
  readonly writes: number;
  readonly seconds: number;
  readonly repeat: number;
  readonly backlog?: string;
  readonly restart: boolean;
  readonly quick: boolean;
  readonly json: boolean;
}

const FULL = { ...FULL_SIZE, repeat: 5 };
const QUICK = { hosts: 4, shards: 8, megabytes: 1, downAfter: 3, writes: 100, seconds: 2, repeat: 1 };
/** rttMs 50 × electionTicks 10, the defaults of a host. */
const ELECTION_TIMEOUT_MS = 500;
const BACKLOG_GOAL_SECONDS = 60;

interface Goal<Figures> {
  readonly name: string;
  readonly of: (figures: Figures) => number;
  readonly unit: string;
  readonly max?: number;
}

const GOALS: readonly Goal<RepairFigures>[] = [
  { name: "masters know", of: (f) => f.detectedMs / 1_000, unit: "s" },
  { name: "all at strength, data caught up", of: (f) => f.repairedMs / 1_000, unit: "s", max: 30 },
  { name: "clients' p99 before", of: (f) => f.p99BeforeMs, unit: "ms" },
  { name: "clients' p99 during the repair", of: (f) => f.p99RepairMs, unit: "ms" },
  { name: "… as a multiple of before", of: (f) => f.p99RepairMs / f.p99BeforeMs, unit: "×", max: 3 },
  { name: "clients' p99 from the kill to the end", of: (f) => f.p99FailoverMs, unit: "ms" },
  {
    name: "longest write of shards the host led",
    of: (f) => f.stallLedMs / ELECTION_TIMEOUT_MS,
    unit: "election time-outs",
    max: 3,
  },
  {
    name: "longest write of the others",
    of: (f) => f.stallOthersMs / ELECTION_TIMEOUT_MS,
    unit: "election time-outs",
    max: 1,
  },
  { name: "replicas moved, of the least possible", of: (f) => f.replaced / f.lostReplicas, unit: "×", max: 1.1 },
  { name: "operations begun after the repair", of: (f) => f.operationsAfter, unit: "", max: 0 },
  { name: "writes never acknowledged", of: (f) => f.failed, unit: "", max: 0 },
];

const RESTART_GOALS: readonly Goal<RestartFigures>[] = [
  { name: "all hosts restarted", of: (f) => f.restartedMs / 1_000, unit: "s" },
  { name: "clients' p99 before", of: (f) => f.p99BeforeMs, unit: "ms" },
  { name: "clients' p90 during the restarts", of: (f) => f.p90RestartMs, unit: "ms" },
  { name: "clients' p99 during the restarts", of: (f) => f.p99RestartMs, unit: "ms" },
  { name: "writes never acknowledged", of: (f) => f.failed, unit: "", max: 0 },
];

const flags = read<Flags>(
  command("bench -- repair", "A host is killed: how long until all is repaired, and what clients notice")
    .option("--hosts <n>", "hosts, each its own process", positive, FULL.hosts)
    .option("--shards <n>", "shards of three replicas", positive, FULL.shards)
    .option("--megabytes <n>", "data of each shard", positive, FULL.megabytes)
    .option("--down-after <s>", "seconds of silence until a host is Down", positive, FULL.downAfter)
    .option("--writes <n>", "writes a second of all clients together", positive, FULL.writes)
    .option(
      "--seconds <n>",
      "clients write so long before the kill, twice, and after the repair",
      positive,
      FULL.seconds,
    )
    .option("--repeat <n>", "deployments, one after the other; the medians count", positive, FULL.repeat)
    .option("--backlog <rows>", `many small shards instead; some of ${[...BACKLOG_ROWS.keys()]}, with commas`)
    .option("--restart", "restart all hosts one by one instead of killing one", false)
    .option("--quick", "a small one, under a minute; no goal is judged", false)
    .option("--json", "the last line is one JSON object", false),
  ({ hosts }) => (hosts < 4 ? "at least 4 hosts: three replicas need another place" : undefined),
);

const size = flags.quick ? { ...flags, ...QUICK } : flags;
const { hosts, shards, megabytes, downAfter, writes, repeat } = size;
if (flags.backlog !== undefined) await reportBacklog(flags.backlog.split(","));
else await (flags.restart ? report(restartAll, RESTART_GOALS) : report(killOne, GOALS));

async function reportBacklog(names: readonly string[]): Promise<void> {
  const rows = names.map((name) => {
    const row = BACKLOG_ROWS.get(name);
    if (row === undefined) throw new Error(`--backlog has no row "${name}"; choose from ${[...BACKLOG_ROWS.keys()]}`);
    return { name, ...row };
  });
  const runs: object[] = [];
  for (const row of rows) {
    const figures = await measureBacklog(row, writes, (text) => void process.stderr.write(`${text}\n`));
    const { moved, seconds, acknowledged, failed, lost } = figures;
    const goal = `goal ${BACKLOG_GOAL_SECONDS} s: ${seconds <= BACKLOG_GOAL_SECONDS ? "met" : "MISSED"}`;
    const pace = `${moved} replicas in ${seconds.toFixed(1)} s (${(moved / seconds).toFixed(0)}/s), ${goal}`;
    say(`${row.name.padEnd(10)} ${pace}; writes: ${acknowledged} acknowledged, ${failed} failed, ${lost} lost`);
    if (lost > 0) process.exitCode = 1;
    runs.push({ ...row, ...figures });
  }
  if (flags.json) say(JSON.stringify({ writes, runs }));
}

async function report<Figures>(disturb: Disturbance<Figures>, goals: readonly Goal<Figures>[]): Promise<void> {
  const runs: Figures[] = [];
  for (let run = 1; run <= repeat; run++) {
    const note = (text: string): void =>
      void process.stderr.write(`${repeat === 1 ? "" : `${run}/${repeat} `}${text}\n`);
    runs.push(await measureOnce(disturb, size, tmpdir(), note));
  }

  say(`${hosts} hosts, ${shards} shards × 3, ${megabytes} MB each, Down after ${downAfter} s; ${writes} writes/s`);
  for (const { name, of, unit, max } of goals) {
    const values = runs.map(of).sort((a, b) => a - b);
    const median = values[Math.floor(values.length / 2)] ?? Number.NaN;
    const spread = repeat === 1 ? "" : ` (${values.map((value) => value.toFixed(2)).join(" ")})`;
    const goal = flags.quick || max === undefined ? "" : `, goal ${max}: ${median <= max ? "met" : "MISSED"}`;
    say(`${name.padEnd(40)} ${median.toFixed(2).padStart(9)} ${unit}${goal}${spread}`);
  }
  if (flags.json) say(JSON.stringify({ hosts, shards, megabytes, downAfterMs: 1_000 * downAfter, writes, runs }));
}

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}
