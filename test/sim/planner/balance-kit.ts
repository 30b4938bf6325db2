/** Test helpers for balancing: wait until a world is settled or quiet, and count replicas and leaders. */
import { explainShard } from "../../../master/plan/index.js";
import { CONFIG, WorldHost } from "./planner-data-plane.js";
import { TIMING, type World } from "./planner-world.js";

export const LONG_MS = 240_000;
export const many = (count: number) => Array.from({ length: count }, () => ({}));

export function settled(world: World, forMs = LONG_MS): void {
  const whole = world.runUntil(() => world.whole, forMs);
  if (world.violations.length > 0) throw new Error(world.violations.join("; "));
  const why = [...world.state.shards.values()].flatMap((s) => explainShard(world.view(), 0, s.shardId)).join("\n");
  if (!whole) throw new Error(why);
}

/** Runs past all hold and cool-down times, then throws if the planner acts in any of the next ten rounds. */
export function quiet(world: World): void {
  world.run(TIMING.zombieHoldMs + 2 * CONFIG.coolMs + CONFIG.calmMs + 10_000);
  for (let i = 0; i < 10; i++) {
    const { actions } = world.step();
    if (actions.length > 0) throw new Error(`round ${i}: ${actions.map((a) => a.reason).join("; ")}`);
  }
}

export function join(world: World, i: number, labels: Readonly<Record<string, string>> = {}): void {
  const host = new WorldHost(`h${i}`);
  host.labels = labels;
  world.hosts.set(host.hostId, host);
}

export function counts(world: World): Map<string, number> {
  const count = new Map([...world.hosts.keys()].map((h) => [h, 0]));
  for (const { membership } of world.shards.values()) {
    for (const hostId of membership.voters.values()) count.set(hostId, (count.get(hostId) ?? 0) + 1);
  }
  return count;
}

export function leaders(world: World): Map<string, number> {
  const count = new Map([...world.hosts.keys()].map((h) => [h, 0]));
  for (const { membership, leader } of world.shards.values()) {
    const hostId = membership.voters.get(leader) ?? "";
    count.set(hostId, (count.get(hostId) ?? 0) + 1);
  }
  return count;
}

export function apart(count: ReadonlyMap<string, number>): number {
  return Math.max(...count.values()) - Math.min(...count.values());
}

export function moves(world: World): number {
  return world.state.history.filter((o) => o.kind === "move").length;
}
