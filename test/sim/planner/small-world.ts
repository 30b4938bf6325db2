/**
 * Test helper: a small world with one shard, checked after every step. Invariants: one membership change at a time,
 * each one requested at the current index (M2); a new voter is caught up, and an old one stays until its
 * successor votes, or, if it is lost, until its successor has caught up (M4).
 */

import { explainShard } from "../../../master/plan/index.js";
import { assert } from "../../../shared/assert.js";
import type { Membership } from "../../../shared/types/membership.js";
import { CONFIG } from "./planner-data-plane.js";
import { STEP_MS, TIMING, type World } from "./planner-world.js";

export const SHARD = 1;
export const HEAL_MS = 120_000;

/** Checks the shard after every step of its world, from its creation on. */
export class Watch {
  readonly world: World;
  readonly problems: string[] = [];
  /** Times of the steps that had actions. */
  readonly busyMs: number[] = [];
  #before: Membership;

  constructor(world: World) {
    this.world = world;
    this.#before = this.membership;
  }

  get membership(): Membership {
    const shard = this.world.shards.get(SHARD);
    assert(shard !== undefined, "the shard is not there");
    return shard.membership;
  }

  /** Numbers of the hosts that hold voters. */
  get hosts(): number[] {
    return [...this.membership.voters.values()].map((hostId) => Number(hostId.slice(1))).sort();
  }

  run(forMs: number): void {
    for (let passed = 0; passed < forMs; passed += STEP_MS) this.step();
  }

  until(holds: () => boolean, forMs: number): boolean {
    for (let passed = 0; passed < forMs && !holds(); passed += STEP_MS) this.step();
    return holds();
  }

  step(): number {
    const asked = this.world.requests.length;
    const { actions } = this.world.step();
    if (actions.length > 0) this.busyMs.push(this.world.nowMs);
    this.#check(asked);
    return actions.length;
  }

  #check(asked: number): void {
    const before = this.#before;
    const now = this.membership;
    this.#before = now;
    const gained = [...now.voters.keys()].filter((id) => !before.voters.has(id));
    const lost = [...before.voters.keys()].filter((id) => !now.voters.has(id));
    if (now.configChangeIndex !== before.configChangeIndex) {
      const own = this.world.requests.slice(asked).filter(({ action }) => {
        return "configChangeIndex" in action && action.configChangeIndex === before.configChangeIndex;
      });
      if (own.length === 0) this.#problem(`M2: membership ${now.configChangeIndex} was not asked for`);
      if (gained.length + lost.length > 1) this.#problem(`M2: ${gained} came and ${lost} went at once`);
    }
    const commit = this.world.shards.get(SHARD)?.commit ?? 0;
    for (const id of gained) {
      if (!before.nonVotings.has(id)) this.#problem(`M4: ${id} became a voter at once`);
      const match = this.world.hosts.get(now.voters.get(id) ?? "")?.replica(SHARD, id)?.match ?? 0;
      // The change itself, and entries replicated in the same step, do not count as lag.
      if (match + CONFIG.catchUpEntries + 1 < commit)
        this.#problem(`M4: ${id} became a voter at ${match} of ${commit}`);
    }
    const wanted = this.world.state.shards.get(SHARD)?.spec.voters ?? 0;
    // A voter whose data is gone may be removed first: its host may be the only place for the successor.
    const kept = lost.filter(
      (id) => this.world.hosts.get(before.voters.get(id) ?? "")?.replica(SHARD, id) !== undefined,
    );
    const isReplaced = (id: number): boolean =>
      this.world.isLost(SHARD, id, before.voters.get(id) ?? "") &&
      [...now.nonVotings].some(([successor, hostId]) => {
        const match = this.world.hosts.get(hostId)?.replica(SHARD, successor)?.match ?? 0;
        return match > 0 && match + CONFIG.catchUpEntries + 1 >= commit && !this.world.isLost(SHARD, successor, hostId);
      });
    if (!kept.every(isReplaced) && now.voters.size < wanted) {
      this.#problem(`M4: ${lost} went, ${now.voters.size} voters are left of ${wanted}`);
    }
  }

  #problem(text: string): void {
    this.problems.push(`at ${this.world.nowMs}: ${text}`);
  }

  assertSafe(name: string): void {
    const broken = [...this.world.violations, ...this.problems];
    assert(broken.length === 0, `${name}: ${broken.join("; ")}`);
  }

  assertHealed(name: string): void {
    const healed = this.until(() => this.world.whole, HEAL_MS);
    assert(healed, `${name}\n${explainShard(this.world.view(), 0, SHARD).join("\n")}`);
    // Leftover data is removed after the hold time.
    this.run(TIMING.zombieHoldMs + 10_000);
    for (let i = 0; i < 10; i++) assert(this.step() === 0, `${name}: does something in round ${i}`);
    for (const [number, host] of [...this.world.hosts.values()].entries()) {
      if (!host.up) continue;
      const held = [...(host.replicas.get(SHARD)?.keys() ?? [])];
      const member = [...this.membership.voters].find(([, hostId]) => hostId === host.hostId)?.[0];
      assert(`${held}` === `${member ?? ""}`, `${name}: host ${number + 1} holds leftovers (V4)`);
    }
  }

  /** Starts all hosts that are down. */
  allBack(): void {
    for (let i = 1; i <= this.world.hosts.size; i++) if (!this.world.host(i).up) this.world.start(i);
  }
}
