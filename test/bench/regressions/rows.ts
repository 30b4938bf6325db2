/** The rows of the regression benchmark. test/bench/README.md describes them. */
import type { Site } from "../workload/deployment.js";
import {
  diskWrites,
  distantWrites,
  failover,
  hotWrites,
  largeBurst,
  mixedSizes,
  scrub,
  smallBurst,
  workerPool,
} from "./cluster-workloads.js";
import { coldRows, embeddedBurst, risingLatency, watchLatency } from "./embedded-workloads.js";
import type { Turn } from "./figures.js";
import { kvBurst, kvDistantWrites, kvWrites } from "./kv-workloads.js";

export interface RegressionRow {
  readonly id: string;
  readonly setUp: (site: Site) => Promise<Turn>;
  /** How often both builds are started. Several starts average out the differences between processes of one build. */
  readonly starts: number;
  /** Turns after each start of which only the failed calls count. */
  readonly warmups: number;
  readonly turns: number;
  readonly execArgv?: string[];
  readonly needsLinux?: boolean;
}

const SMALL_HEAP = ["--max-old-space-size=512"];

export const REGRESSION_ROWS: readonly RegressionRow[] = [
  { id: "hot-writes", setUp: hotWrites, starts: 2, warmups: 15, turns: 20 },
  { id: "disk-writes", setUp: diskWrites, starts: 2, warmups: 3, turns: 10, needsLinux: true },
  { id: "distant-writes", setUp: distantWrites, starts: 1, warmups: 3, turns: 8, needsLinux: true },
  { id: "cold-rows", setUp: coldRows, starts: 1, warmups: 1, turns: 20, needsLinux: true },
  // In either build, the first turn can have ten times the latency of later turns, which would decide the ratio.
  { id: "watches", setUp: watchLatency, starts: 1, warmups: 1, turns: 3 },
  { id: "burst-small", setUp: smallBurst, starts: 2, warmups: 1, turns: 5 },
  { id: "burst-large", setUp: largeBurst, starts: 1, warmups: 1, turns: 6 },
  { id: "burst-embedded", setUp: embeddedBurst, starts: 3, warmups: 0, turns: 3, execArgv: SMALL_HEAP },
  { id: "kv-writes", setUp: kvWrites, starts: 1, warmups: 8, turns: 15 },
  { id: "kv-burst", setUp: kvBurst, starts: 1, warmups: 1, turns: 6 },
  { id: "kv-distant", setUp: kvDistantWrites, starts: 1, warmups: 2, turns: 5, needsLinux: true },
  { id: "worker-pool", setUp: workerPool, starts: 1, warmups: 0, turns: 2 },
  { id: "rising-latency", setUp: risingLatency, starts: 1, warmups: 0, turns: 2 },
  { id: "mixed-sizes", setUp: mixedSizes, starts: 1, warmups: 0, turns: 3 },
  { id: "killed-host", setUp: (site) => failover(site, "SIGKILL"), starts: 1, warmups: 0, turns: 4 },
  { id: "frozen-host", setUp: (site) => failover(site, "SIGSTOP"), starts: 1, warmups: 0, turns: 3 },
  { id: "scrub", setUp: scrub, starts: 1, warmups: 0, turns: 3 },
];
