/**
 * `npm run bench -- master`: measures the cost and speed of a master with 1,000 hosts of 1,000 replicas each, or another
 * size. Prints a table with the goals for that size; see test/bench/README.md.
 */
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { command, positive, read } from "../../command.js";
import { removeUnlessCrashed } from "../crashes.js";
import { type MasterFigures, measure } from "./run.js";

interface Flags {
  readonly hosts: number;
  readonly shards: number;
  readonly downAfter: number;
  readonly seconds: number;
  readonly rttMs: number;
  readonly feeders: number;
  readonly embedded: boolean;
  readonly quick: boolean;
  readonly json: boolean;
  readonly profile?: string;
}

const FULL = { hosts: 1_000, shards: 333_000, downAfter: 60, seconds: 30 };
const QUICK = { hosts: 50, shards: 5_000, downAfter: 5, seconds: 5 };

interface Goal {
  readonly name: string;
  readonly of: (figures: MasterFigures) => number;
  readonly unit: string;
  readonly max: number;
}

const GOALS: readonly Goal[] = [
  { name: "CPU of the leading master, nothing happens", of: (f) => 100 * f.steadyCpu, unit: "% of a core", max: 30 },
  { name: "its heap, after a collection", of: (f) => f.heapBytes / 2 ** 20, unit: "MiB", max: 1_024 },
  { name: "its longest task, without collections", of: (f) => f.taskMaxMs, unit: "ms", max: 10 },
  { name: "delay of its event loop, 99 %", of: (f) => f.delayP99Ms, unit: "ms", max: 20 },
  { name: "cold start until every shard is known healthy", of: (f) => f.coldStartSeconds, unit: "s", max: 60 },
  { name: "failover until another master plans", of: (f) => f.failoverSeconds, unit: "s", max: 35 },
  { name: "first repair asked for after a host is Down", of: (f) => f.planSeconds, unit: "s", max: 1 },
];

const flags = read<Flags>(
  command("bench -- master", "What a master costs, and how fast it is, with many simulated hosts")
    .option("--hosts <n>", "simulated hosts", positive, FULL.hosts)
    .option("--shards <n>", "shards of three replicas each, spread over them", positive, FULL.shards)
    .option("--down-after <s>", "seconds of silence until a host is Down", positive, FULL.downAfter)
    .option("--seconds <n>", "length of each of the two quiet stretches", positive, FULL.seconds)
    .option(
      "--rtt-ms <n>",
      "tick of the masters; longer where the machine is busy, so that they keep their leader",
      positive,
      50,
    )
    .option("--feeders <n>", "processes that simulate the hosts", positive, 2)
    .option("--embedded", "the embedded broker, also where nats-server is installed", false)
    .option("--quick", `${QUICK.hosts} hosts, ${QUICK.shards} shards, under a minute; no goal is judged`, false)
    .option("--profile <dir>", "each master leaves a CPU profile per stretch there")
    .option("--json", "the last line is one JSON object", false),
  ({ hosts }) => (hosts < 4 ? "at least 4 hosts" : undefined),
);

const size = flags.quick ? { ...flags, ...QUICK } : flags;
const { hosts, shards, seconds, downAfter, rttMs, feeders, embedded, profile } = size;
const directory = await mkdtemp(join(tmpdir(), "drumline-bench-master-"));
try {
  const figures = await measure({
    size: { hosts, shards },
    directory,
    downAfterMs: 1_000 * downAfter,
    steadyMs: 1_000 * seconds,
    rttMs,
    feeders,
    embedded,
    profile,
    note: (text) => process.stderr.write(`${text}\n`),
  });
  say(`${hosts} hosts, ${shards} shards of 3 replicas, Down after ${downAfter} s`);
  for (const { name, of, unit, max } of GOALS) {
    const value = of(figures);
    const goal = flags.quick ? "" : `, goal ${max}: ${value <= max ? "met" : "MISSED"}`;
    say(`${name.padEnd(46)} ${value.toFixed(2).padStart(9)} ${unit}${goal}`);
  }
  if (flags.json) say(JSON.stringify({ hosts, shards, downAfterMs: 1_000 * downAfter, ...figures }));
} finally {
  removeUnlessCrashed(directory);
}

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}
