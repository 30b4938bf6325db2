/** One seeded run of balancing: a random cluster, a random sequence of operations, and the checks of the outcomes. */
import { createHash } from "node:crypto";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import type { ClusterRun, ClusterSpec } from "../seeds/cluster-shrink.js";
import { BalanceChecks, Violation } from "./balance-checks.js";
import {
  addHost,
  addReservedHosts,
  createKeyspace,
  OPERATION_NAMES,
  OPERATIONS,
  POOL_OPERATIONS,
  pick,
  type Scene,
} from "./balance-operations.js";
import { BalanceWorld } from "./balance-world.js";

export const OPERATIONS_PER_RUN = 5;

/** The number of hosts in each zone. A single number stands for a cluster without zones. */
const LAYOUTS = [
  [3],
  [4],
  [5],
  [8],
  [1, 1, 1],
  [1, 1, 1],
  [2, 2, 2],
  [4, 4, 4],
  [5, 4, 4],
  [1, 2, 3],
  [2, 3],
  [2, 2, 2, 1],
];

export function balanceRun({ seed, steps, faults = OPERATION_NAMES }: ClusterSpec): ClusterRun {
  const random = seededRandom(seed);
  // The default `downAfter` makes a run several times as long. With 30 s, the calm period is still twice the time limit
  // for leaders.
  const world = new BalanceWorld(random.next() < 0.04 ? 300_000 : 30_000, random.next() < 0.3);
  const layout = pick({ random }, LAYOUTS);
  const zones = layout.length === 1 ? [""] : ["a", "b", "c", "d"].slice(0, layout.length);
  // A third of the seeds have only shards of three voters, on hosts that differ only in their zones. Another third
  // have reserved hosts.
  const kinds = { isMixed: seed % 3 !== 1, hasPools: seed % 3 === 2 };
  const scene: Scene = { world, checks: new BalanceChecks(world), random, zones, ...kinds };
  const isDrawn = (name: string): boolean =>
    faults.length === 1 || (name in POOL_OPERATIONS ? scene.hasPools : scene.isMixed || name !== "preferFastLeaders");
  const allowed = Object.entries(OPERATIONS).filter(([name]) => faults.includes(name) && isDrawn(name));
  const done: string[] = [];
  const problems: string[] = [];
  try {
    found(scene, layout);
    while (done.length < steps) {
      const [name, operate] = pick(scene, allowed);
      done.push(name);
      world.note(`operation ${name}`);
      operate(scene);
      const pauseMs = pick(scene, [5_000, 40_000, "until balanced"] as const);
      if (pauseMs === "until balanced") scene.checks.settle();
      else scene.checks.run(pauseMs);
    }
    scene.checks.settle();
    scene.checks.expectQuiet();
  } catch (error) {
    if (!(error instanceof Violation)) throw error;
    problems.push(error.message);
  }
  const size = `${layout.join("+")} hosts, ${world.shards.size} shards, ${Math.round(world.nowMs / 1_000)} s`;
  return {
    problems,
    trace: createHash("sha256").update(world.log.join("\n")).digest("hex").slice(0, 12),
    summary: `${size}, ${world.attempts.length} transfers; ${done.join(", ")}`,
    faults,
    log: world.log,
  };
}

function found(scene: Scene, layout: readonly number[]): void {
  const zones = scene.zones.flatMap((zone, at) => Array.from({ length: layout[at] ?? 0 }, () => zone));
  // If the hosts of the last zones join late, most shards have a layout to improve.
  const late = scene.isMixed ? zones.splice(3 + scene.random.int(zones.length - 2)) : [];
  for (const zone of zones) addHost(scene, zone);
  if (scene.hasPools) addReservedHosts(scene);
  scene.checks.runUnchecked(scene.world.config.timing.warmUpMs + 5_000);
  for (let left = 1 + scene.random.int(3); left > 0; left--) createKeyspace(scene);
  for (const zone of late) addHost(scene, zone);
  scene.checks.run(65_000);
}
