/**
 * The fixed workloads of the load simulator. load-figures.txt has one line for each, with its figures and the outcomes
 * that it misses, so that a change in the behaviour under load shows as a difference to review.
 */
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { type Measurement, measureOrdinary, measureOverload } from "./load-oracle.js";
import { drawOrdinary, drawOverload, type OverloadShape } from "./load-workloads.js";

export interface FixedWorkload {
  readonly id: string;
  measure(): Promise<Measurement>;
}

export const FIGURES_PATH = fileURLToPath(new URL("../../../../test/sim/system/load-figures.txt", import.meta.url));

function ordinary(seed: number): FixedWorkload {
  return { id: `ordinary-${seed}`, measure: () => measureOrdinary(seed, drawOrdinary(seed)) };
}

function overload(seed: number): FixedWorkload {
  return { id: `overload-${seed}`, measure: () => measureOverload(seed, drawOverload(seed)) };
}

function threefold(name: string, shape: Partial<OverloadShape>): FixedWorkload {
  const drawn = { factor: 3, timeoutMs: 2_000, ...shape };
  return { id: `threefold-${name}`, measure: () => measureOverload(1, drawOverload(1, drawn)) };
}

export const GATE_WORKLOADS: readonly FixedWorkload[] = [
  // Work after an overload, HTTP callers that hang up, flushes that become slow, a stalled log, a round trip that rises,
  // a stalled leader, and a surge just after flushes or batches have become slow.
  ...[1_000, 1_006, 1_010, 1_026, 1_036, 1_038, 60_396_957, 60_397_119].map(ordinary),
  threefold("update", { bottleneck: "update", clients: 20 }),
  threefold("log", { bottleneck: "log", kind: "command", clients: 1, shards: 1 }),
  threefold("link", { bottleneck: "link", kind: "propose", clients: 0 }),
  // The backlog is split between the log and the client's queue.
  threefold("split", { bottleneck: "update", clients: 1, timeoutMs: 10_000, capacity: 100 }),
  threefold("lmdb", { bottleneck: "lmdb", clients: 1, timeoutMs: 4_000 }),
  // A stall of LMDB at the onset, a backlog in the client, a disk that leaders on three hosts share, a synchronous
  // `update` that looks like a slow flush, shards that a shared disk does not serve at all, a backlog that grows slowly,
  // a log that is empty for a moment, and a long batch on equally slow replicas.
  ...[20_003, 20_211, 20_467, 60_079, 80_499, 1_051, 2_087, 80_243].map(overload),
];

/** With the workloads that admission control finds hardest. */
export const FIXED_WORKLOADS: readonly FixedWorkload[] = [
  ...GATE_WORKLOADS,
  // A surge builds a backlog of seconds on a slow disk.
  ...[70_666, 72_394, 72_656, 220_667_996, 301_076_260].map(ordinary),
  // The work begins a few seconds after an overload.
  ...[70_208, 72_019, 72_049, 220_667_749, 220_667_795, 220_667_902, 263_830_676].map(ordinary),
  // A query with a timeout of 320 ms, and a backlog of minutes.
  ...[70_503, 220_667_845].map(ordinary),
  // LMDB stalls at the onset.
  ...[1_018, 1_021, 2_004, 204_280_001].map(overload),
  // Six times the capacity fills the log before a measurement shows it.
  ...[2_011, 2_043, 2_061, 2_062, 73_033].map(overload),
  // Two mild overloads, and a new leader that begins with a high limit on open calls.
  ...[73_008, 73_052, 1_023].map(overload),
  // A call's last attempt ends after its deadline, and it must not get the grace period again.
  overload(3_530_014),
];

export function lineOf(id: string, { misses, figures }: Measurement): string {
  return `${id}: ${figures}${misses.length === 0 ? "" : `; misses ${misses.join(", ")}`}`;
}

/** The recorded lines, by the id of their workload. */
export function readFigures(): Map<string, string> {
  const lines = readFileSync(FIGURES_PATH, "utf8").match(/.+/g) ?? [];
  return new Map(lines.map((line) => [line.slice(0, line.indexOf(":")), line]));
}
