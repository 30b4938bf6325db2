/** The tables of the overload benchmark. A figure is NaN if it does not apply, such as a median of no rejections. */
import assert from "node:assert/strict";
import { aligned, shown } from "../accounts/report.js";
import type { Times } from "../steady/load.js";

export interface Step {
  /** The intended rate, as a multiple of the capacity. */
  readonly load: number;
  /** Calls per second that were sent, and that succeeded. */
  readonly offered: number;
  readonly goodput: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** The median time until a rejection. */
  readonly rejectionMs: number;
  /** The share of the applied commands whose callers got an error. */
  readonly appliedButFailed: number;
  readonly errors: Readonly<Record<string, number>>;
  /** The client's memory at the start and the end of the measured period. */
  readonly earlierRssMiB: number;
  readonly rssMiB: number;
  readonly others: Times;
  readonly elections: number;
  /** How often `status` named an overload during the measured period. */
  readonly overloadNotes: number;
}

export interface OverloadResult {
  readonly capacity: number;
  readonly steps: readonly Step[];
  readonly recoveryMs: number;
  /** The other shards wait for the same log, so their latency has no goal. */
  readonly sharesBottleneck: boolean;
  readonly exitedHosts: number;
  readonly failingHosts: number;
  readonly newReplicas: number;
}

type Goal = readonly [title: string, value: number, relation: "≥" | "≤", limit: number];

const format = (value: number): string => (Number.isNaN(value) ? "-" : shown(value));
const isMissed = ([, value, relation, limit]: Goal): boolean => (relation === "≥" ? value < limit : value > limit);

const COLUMNS: Readonly<Record<string, (step: Step) => number>> = {
  load: (step) => step.load,
  "offered/s": (step) => step.offered,
  "goodput/s": (step) => step.goodput,
  "p50 ms": (step) => step.p50Ms,
  "p99 ms": (step) => step.p99Ms,
  "rejection ms": (step) => step.rejectionMs,
  "applied but failed %": (step) => 100 * step.appliedButFailed,
  "others p99 ms": (step) => step.others.p99Ms,
  elections: (step) => step.elections,
  "client MiB": (step) => step.rssMiB,
};

function listGoals(result: OverloadResult, timeoutMs: number): Goal[] {
  const highest = result.steps.at(-1) ?? assert.fail();
  return [
    // If the hosts kept up, all other goals would be met without being tested.
    ["the hosts were overloaded: goodput / offered", highest.goodput / highest.offered, "≤", 0.9],
    ["goodput / capacity", highest.goodput / result.capacity, "≥", 0.9],
    ["applied commands reported as failed, %", 100 * highest.appliedButFailed, "≤", 0.5],
    ["median time to a rejection / timeout", highest.rejectionMs / timeoutMs, "≤", 0.15],
    ["p99 of other shards, ms", result.sharesBottleneck ? Number.NaN : highest.others.p99Ms, "≤", 100],
    ["failed calls of other shards", highest.others.failed, "≤", 0],
    ["elections of other shards", highest.elections, "≤", 0],
    ["back to normal latency, s", result.recoveryMs / 1_000, "≤", 2],
    ["polls of status that name the overload", highest.overloadNotes, "≥", 1],
    ["hosts that exited", result.exitedHosts, "≤", 0],
    ["hosts that became failing", result.failingHosts, "≤", 0],
    ["replicas replaced", result.newReplicas, "≤", 0],
    ["client memory at the end / after one timeout", highest.rssMiB / highest.earlierRssMiB, "≤", 1.5],
  ];
}

/** Returns false if a goal is missed. */
export function printResult(id: string, result: OverloadResult, timeoutMs: number): boolean {
  const { capacity, steps } = result;
  console.log(`\n${id}: capacity ${format(capacity)} calls/s`);
  const lines = steps.map((step) => Object.values(COLUMNS).map((pick) => format(pick(step))));
  console.log(aligned([Object.keys(COLUMNS), ...lines]));
  for (const { load, offered, errors } of steps) {
    if (Object.keys(errors).length > 0) console.log(`errors at ${load}: ${JSON.stringify(errors)}`);
    if (offered < 0.9 * load * capacity)
      console.log(`warning: the client reached ${format(offered / capacity)} instead of ${load} times the capacity`);
  }
  const goals = listGoals(result, timeoutMs);
  const toLine = (goal: Goal): string[] => {
    const [title, value, relation, limit] = goal;
    return [title, `${relation} ${limit}`, format(value), isMissed(goal) ? "MISSED" : ""];
  };
  console.log(aligned([["at the highest load", "goal", "measured"], ...goals.map(toLine)]));
  return !goals.some(isMissed);
}
