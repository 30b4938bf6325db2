/** The rows of the benchmark: the load, the measured value, and the goals. */

import { DRAGONBOAT, SMALL_DRAGONBOAT } from "./peers.js";
import { DEFAULT_PLAN, type Plan } from "./plan.js";
import { ONE_HOST } from "./programs.js";
import type { Measured } from "./system-run.js";

export interface Goal {
  /**
   * The value to compare with: the name of another system (for one with several setups the best of those whose name
   * begins with it), a name for our figure in `row`, or "limit" for the `limit` of this row.
   */
  readonly against: string;
  readonly row?: string;
  /** Our value divided by the other one: a minimum for rates, a maximum where lower is better. */
  readonly ratio: number;
}

export interface Scenario {
  readonly id: string;
  readonly title: string;
  readonly plan: Plan;
  readonly unit: "op/s" | "ms" | "% of a core" | "MiB" | "op/CPU s" | "×" | "leaders";
  readonly lowerIsBetter: boolean;
  readonly value: (measured: Measured) => number;
  readonly goals: readonly Goal[];
  /** A fixed limit in the row's unit, for goals without another system. */
  readonly limit?: number;
  /** Systems that can run this row. */
  readonly only: readonly string[];
  /** Open loop at this share of what the same system reached in that row. */
  readonly partOf?: { readonly row: string; readonly share: number };
  /** No load: kills the leader this many times and measures the time until there is a new one. One repetition. */
  readonly kills?: number;
  /** Our hosts on each machine, which share the groups. */
  readonly instances?: number;
  /** Runs the deployment of `bench -- repair` instead of the plan. */
  readonly repair?: boolean;
  /** The row runs without load. */
  readonly idle?: boolean;
  /** Time before the measured window; absent = the default of all rows. */
  readonly warmupMs?: number;
  /** This much of the beginning of the warm-up is measured too, as `firstOpsPerSecond`. */
  readonly firstMs?: number;
  /** Takes another figure from the runs of that earlier row. */
  readonly ofRow?: string;
  /** Environment variables of the processes. */
  readonly env?: Readonly<Record<string, string>>;
  /** Part of `--quick`. */
  readonly quick?: boolean;
}

export function takes({ only }: Scenario, system: string): boolean {
  return only.includes(system);
}

/** The name of a system without its setup. */
export function familyOf(system: string): string {
  return system.replace(/-.*/, "");
}

/** The rows of `--goals`. */
export const GOAL_ROWS = [
  "calls-256",
  "calls-reads",
  "calls-1",
  "overload",
  "overload-p99",
  "overload-leaders",
  "load-300",
  "promise",
  "promise-1k",
  "instances",
  "many",
  "idle-rss",
  "repair",
];

/** The named rows, with the rows that they need and those that only take another figure from their runs. */
export function rowsFor(ids: readonly string[]): Scenario[] {
  const wanted = new Set<string | undefined>(ids);
  for (const { id, ofRow, partOf } of [...SCENARIOS].reverse())
    if (wanted.has(id)) wanted.add(ofRow ?? partOf?.row ?? id);
  return SCENARIOS.filter(({ id, ofRow }) => wanted.has(id) || wanted.has(ofRow));
}

export const WITH_DRAGONBOAT = ["ours", ...DRAGONBOAT];

const rate = { unit: "op/s", lowerIsBetter: false, value: (m: Measured): number => m.opsPerSecond } as const;
const p50 = { unit: "ms", lowerIsBetter: true, value: (m: Measured): number => m.p50Ms } as const;
const p99 = { unit: "ms", lowerIsBetter: true, value: (m: Measured): number => m.p99Ms } as const;

function plan(changes: Partial<Plan> = {}): Plan {
  return { ...DEFAULT_PLAN, ...changes };
}

/** The goal of a row: our figure divided by that of Dragonboat's best setup. */
function toDragonboat(ratio: number): Goal[] {
  return [{ against: "dragonboat", ratio }];
}

/** Rows with many groups warm up until the groups are quiescent, and use the RTT of Dragonboat's examples. */
const REST_WARMUP_MS = 15_000;
const MANY_RTT_MS = 200;
/**
 * Three Dragonboat processes did not start 10,000 groups on two cores within four minutes, so the comparison uses
 * 1,000.
 */
const MANY = [
  { groups: 10_000, id: "", title: "10,000", with: ["ours"] },
  { groups: 1000, id: "-1k", title: "1,000", with: WITH_DRAGONBOAT },
];

/** Clients that send more than the hosts can handle must not use the hosts' event loops (ours/client-thread.ts). */
const CLIENTS_APART = { BENCH_GRPC: "apart" };

const EACH_COMMAND_A_CALL = { BENCH_GRPC: "calls" };

const HASHICORP = ["hashicorp-bolt", "hashicorp-wal"];
const ONE_GROUP = [...WITH_DRAGONBOAT, ...HASHICORP];

const WITHIN_LIMIT = [{ against: "limit", ratio: 1 }];

const SATURATED = {
  plan: plan({ groups: 1, inFlight: 4096, payloadBytes: 128, snapshotEntries: 50_000 }),
  only: ["ours"],
  env: CLIENTS_APART,
};
const OF_OVERLOAD = { ...SATURATED, ofRow: "overload", goals: WITHIN_LIMIT };

const FIRST_MS = 2_000;

/** Adds a row for the throughput of new processes, which the row itself skips as part of its warm-up. */
function withFirstSeconds(row: Scenario): Scenario[] {
  const first: Scenario = {
    ...row,
    id: `${row.id}-first`,
    title: `${row.title}: the first ${FIRST_MS / 1000} s`,
    value: (m) => m.firstOpsPerSecond ?? 0,
    goals: [],
    ofRow: row.id,
    quick: false,
  };
  return [{ ...row, firstMs: FIRST_MS }, first];
}

export const SCENARIOS: readonly Scenario[] = [
  ...withFirstSeconds({
    id: "promise",
    title: "48 groups × 64, 16 B, in process",
    plan: plan(),
    ...rate,
    goals: toDragonboat(4),
    only: WITH_DRAGONBOAT,
    quick: true,
  }),
  {
    id: "batch",
    title: "48 groups × 64, 16 B, proposeBatch of 64",
    plan: plan({ shape: "batch", batch: 64 }),
    ...rate,
    goals: toDragonboat(4),
    only: WITH_DRAGONBOAT,
    quick: true,
  },
  {
    id: "promise-128",
    title: "48 groups × 64, 128 B",
    plan: plan({ payloadBytes: 128, snapshotEntries: 5_000 }),
    ...rate,
    goals: toDragonboat(1.5),
    only: WITH_DRAGONBOAT,
  },
  ...withFirstSeconds({
    id: "promise-1k",
    title: "48 groups × 64, 1 KiB",
    plan: plan({ payloadBytes: 1024, snapshotEntries: 2_000 }),
    ...rate,
    goals: toDragonboat(2),
    only: WITH_DRAGONBOAT,
  }),
  {
    id: "one-1",
    title: "1 group × 1, 16 B: median latency",
    plan: plan({ groups: 1, inFlight: 1, snapshotEntries: 2_000 }),
    ...p50,
    goals: toDragonboat(1),
    only: ONE_GROUP,
    quick: true,
  },
  {
    id: "one-1024",
    title: "1 group × 1,024, 16 B",
    plan: plan({ groups: 1, inFlight: 1024, snapshotEntries: 100_000 }),
    ...rate,
    goals: toDragonboat(1.5),
    only: ONE_GROUP,
  },
  {
    id: "library-256",
    title: "1 group × 256, 128 B, in process",
    plan: plan({ groups: 1, inFlight: 256, payloadBytes: 128 }),
    ...rate,
    goals: [],
    only: ["ours", ...HASHICORP],
  },
  {
    id: "library-1",
    title: "1 group × 1, 128 B, in process: median latency",
    plan: plan({ groups: 1, inFlight: 1, payloadBytes: 128, snapshotEntries: 2_000 }),
    ...p50,
    goals: [],
    only: ["ours", ...HASHICORP],
  },
  {
    id: "reads",
    title: "48 groups × 64, linearizable reads",
    plan: plan({ readShare: 1 }),
    ...rate,
    goals: [...toDragonboat(1.5), { against: "writes", row: "promise", ratio: 2 }],
    only: WITH_DRAGONBOAT,
    quick: true,
  },
  {
    id: "mix",
    title: "48 groups × 64, 9 reads : 1 write",
    plan: plan({ readShare: 0.9, snapshotEntries: 2_000 }),
    ...rate,
    goals: toDragonboat(1.5),
    only: WITH_DRAGONBOAT,
  },
  {
    id: "clients-256",
    title: "1 group, 256 clients over the network (gRPC), 128 B",
    plan: plan({ groups: 1, inFlight: 256, payloadBytes: 128 }),
    ...rate,
    goals: [{ against: "etcd", ratio: 2 }],
    only: ["ours", "etcd"],
    env: { BENCH_GRPC: "1" },
  },
  {
    id: "calls-256",
    title: "256 clients, a call for each write of 128 B",
    plan: plan({ groups: 1, inFlight: 256, payloadBytes: 128 }),
    ...rate,
    goals: [{ against: "etcd", ratio: 5 }],
    only: ["ours", "etcd"],
    env: EACH_COMMAND_A_CALL,
    quick: true,
  },
  {
    id: "calls-reads",
    title: "the same, linearizable reads",
    plan: plan({ groups: 1, inFlight: 256, payloadBytes: 128, readShare: 1 }),
    ...rate,
    goals: [{ against: "etcd", ratio: 5 }],
    only: ["ours", "etcd"],
    env: EACH_COMMAND_A_CALL,
  },
  {
    id: "calls-1",
    title: "1 client, writes: median latency",
    plan: plan({ groups: 1, inFlight: 1, payloadBytes: 128, snapshotEntries: 2_000 }),
    ...p50,
    goals: [{ against: "etcd", ratio: 1 }],
    only: ["ours", "etcd"],
    env: EACH_COMMAND_A_CALL,
  },
  { id: "calls-max", title: "4,096 clients in a thread of their own", ...SATURATED, ...rate, goals: [] },
  {
    id: "overload",
    title: "calls at 3 × the maximum: answered",
    ...SATURATED,
    ...rate,
    goals: [{ against: "maximum", row: "calls-max", ratio: 0.9 }],
    partOf: { row: "calls-max", share: 3 },
  },
  { id: "overload-p99", title: "the same: p99", ...OF_OVERLOAD, ...p99, limit: 500 },
  {
    id: "overload-leaders",
    title: "the same: leaders lost",
    ...OF_OVERLOAD,
    unit: "leaders",
    lowerIsBetter: true,
    value: (m) => m.leadersLost,
    limit: 0,
  },
  {
    id: "instances",
    title: "two hosts on each machine",
    plan: plan(),
    instances: 2,
    unit: "op/CPU s",
    lowerIsBetter: false,
    value: (m) => m.opsPerSecond / m.cores,
    goals: [{ against: ONE_HOST.name, ratio: 0.9 }],
    only: ["ours", ONE_HOST.name],
  },
  {
    id: "repair",
    title: "p99 during a repair, to before",
    plan: plan(),
    repair: true,
    unit: "×",
    lowerIsBetter: true,
    value: (m) => m.p99Ms / (m.p99BeforeMs ?? Number.NaN),
    goals: WITHIN_LIMIT,
    limit: 3,
    only: ["ours"],
  },
  {
    id: "fsync-2ms",
    title: "48 groups × 256, +2 ms for each fsync",
    plan: plan({ inFlight: 256, fsyncDelayMs: 2 }),
    ...rate,
    goals: [],
    only: ["ours"],
  },
  {
    id: "half-p99",
    title: "48 groups, open loop at half of the maximum: p99",
    plan: plan(),
    ...p99,
    goals: toDragonboat(1),
    partOf: { row: "promise", share: 0.5 },
    only: WITH_DRAGONBOAT,
  },
  {
    id: "apart",
    title: "12 groups × 4 calls of 512, 16 B, clients in threads of their own (gRPC)",
    plan: plan({ groups: 12, inFlight: 2048, shape: "batch", batch: 512, snapshotEntries: 50_000 }),
    ...rate,
    goals: [],
    only: ["ours"],
    env: CLIENTS_APART,
  },
  ...[0.25, 0.5, 0.75, 0.9, 1.25, 1.5, 2, 3].map((part) => ({
    id: `load-${part * 100}`,
    title: `batches of 512 at ${part} × the maximum: answered`,
    plan: plan({ groups: 12, shape: "batch", batch: 512, snapshotEntries: 50_000 }),
    ...rate,
    goals: part > 1 ? [{ against: "maximum", row: "apart", ratio: 0.9 }] : [],
    partOf: { row: "apart", share: part },
    only: ["ours"],
    env: CLIENTS_APART,
  })),
  ...[0, 1024].map((hot) => ({
    id: `others-${hot}`,
    title: `47 groups × 1 beside one with ${hot + 1} under way: p99 of the 47`,
    plan: plan({ inFlight: 1, hot, snapshotEntries: 500 }),
    ...p99,
    goals: [],
    only: ["ours"],
  })),
  {
    id: "new-leader",
    title: "new leader after kill -9 (10 × 20 ms): p99 of 100 kills",
    plan: plan({ groups: 1, rttMs: 20 }),
    ...p99,
    goals: toDragonboat(1),
    kills: 100,
    only: WITH_DRAGONBOAT,
  },
  ...MANY.flatMap(idleScenarios),
  ...MANY.map(
    ({ groups, id, title, with: only }): Scenario => ({
      id: `many${id}`,
      title: `${title} groups × 1, 16 B`,
      plan: plan({ groups, inFlight: 1, rttMs: MANY_RTT_MS, snapshotEntries: 30_000 / groups }),
      ...rate,
      goals: only === WITH_DRAGONBOAT ? toDragonboat(1) : [],
      only,
    }),
  ),
];

function idleScenarios(many: (typeof MANY)[number]): Scenario[] {
  const compared = many.with === WITH_DRAGONBOAT;
  const row = {
    plan: plan({ groups: many.groups, rttMs: MANY_RTT_MS, quiesce: true }),
    idle: true,
    warmupMs: REST_WARMUP_MS,
    lowerIsBetter: true,
    goals: compared ? toDragonboat(0.1) : WITHIN_LIMIT,
    only: compared ? [...many.with, SMALL_DRAGONBOAT.name] : many.with,
  };
  return [
    {
      ...row,
      id: `idle-cpu${many.id}`,
      title: `${many.title} groups at rest: CPU of a process`,
      unit: "% of a core",
      value: (m) => (m.cores / 3) * 100,
      ...(compared ? {} : { limit: 1 }),
    },
    {
      ...row,
      id: `idle-rss${many.id}`,
      title: `${many.title} groups at rest: memory of the largest process`,
      ofRow: `idle-cpu${many.id}`,
      unit: "MiB",
      value: (m) => m.rssMiB,
      ...(compared ? {} : { limit: 220 }),
    },
  ];
}
