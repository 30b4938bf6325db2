/**
 * Advances a world, and checks the outcomes of balancing against their time limits:
 *
 * - B1, B2, B3: leaders follow their rules, and are even in total and in each keyspace, 30 s after the last change.
 * - B4: replicas are even after the calm period and the time that the moves take.
 * - B5: a balanced cluster is quiet.
 * - B6: `plan` explains an imbalance that remains.
 * - B7: a repair or a drain ends in time.
 *
 * balance-safety.ts adds B8 to B10. B11 concerns reserved hosts: they get no replica of a shard that does not name their
 * label (planner-data-plane.ts), and keep none (balance-oracle.ts).
 */
import { BalanceOracle, healthyHosts } from "./balance-oracle.js";
import { BalanceSafety } from "./balance-safety.js";
import type { BalanceWorld } from "./balance-world.js";

export const LEADERS_LIMIT_MS = 30_000;
/** Four large shards move to a host at a time, and each needs about ten steps of the world. */
const MS_PER_MOVE = 3_000;

export class Violation extends Error {}

export class BalanceChecks {
  readonly #world: BalanceWorld;
  readonly #safety: BalanceSafety;
  #situation = "";
  #changedMs = 0;
  /** The number of transfers at the moment when the oracle accepted the leaders of the current situation. */
  #acceptedAt: number | undefined;

  constructor(world: BalanceWorld) {
    this.#world = world;
    this.#safety = new BalanceSafety(world);
  }

  /** Restarts the time limit for leaders, after a change that the state of the world does not show. */
  noteChange(): void {
    this.#changedMs = this.#world.nowMs;
    this.#acceptedAt = undefined;
  }

  run(forMs: number): void {
    const endMs = this.#world.nowMs + forMs;
    while (this.#world.nowMs < endMs) this.#step();
  }

  /** For times in which the manual promises no balance. */
  runUnchecked(forMs: number): void {
    this.#world.run(forMs);
    this.noteChange();
  }

  runUntil(isDone: () => boolean, limitMs: number, what: string): void {
    const endMs = this.#world.nowMs + limitMs;
    while (!isDone()) {
      if (this.#world.nowMs >= endMs) throw new Violation(`B7: ${what} takes more than ${limitMs / 1_000} s`);
      this.#step();
    }
  }

  get movesLimitMs(): number {
    return 30_000 + MS_PER_MOVE * this.#world.shards.size;
  }

  /** Runs until replicas and leaders are balanced. */
  settle(): void {
    const world = this.#world;
    const { calmMs, coolMs } = world.config;
    // A shard moves only once in `coolMs`, and all of its members may have to move.
    const sizes = world.livingShards().map(({ spec }) => spec.voters + spec.witnesses + spec.nonVotings);
    const endMs = world.nowMs + calmMs + Math.max(3, ...sizes) * coolMs + this.movesLimitMs;
    for (;;) {
      this.run(5_000);
      const problem = new BalanceOracle(world).findBetterReplicas();
      if (problem === undefined && this.#acceptedAt !== undefined) return;
      if (problem !== undefined && world.nowMs > endMs) throw new Violation(problem);
      if (world.nowMs > 2 * endMs) throw new Violation("B5: the members of shards keep changing");
    }
  }

  /** Waits until nothing has moved for longer than any pause of balancing. Then checks what `plan` says. */
  expectQuiet(): void {
    const world = this.#world;
    const quietMs = world.config.calmMs + 2 * world.config.coolMs;
    const endMs = world.nowMs + 8 * quietMs;
    const activity = (): number => world.attempts.length + world.state.nextOperationId;
    for (let before = -1; before !== activity(); this.run(quietMs)) {
      if (world.nowMs > endMs) throw new Violation("B5: leaders or replicas keep moving");
      before = activity();
    }
    const oracle = new BalanceOracle(world);
    const problem = oracle.findBetterReplicas() ?? this.#safety.findBetterLayout() ?? this.#safety.findFalseStatus();
    if (problem !== undefined) throw new Violation(problem);
    const kinds: string[] = world.lastPlan?.notDone.flatMap(({ waits }) => waits.map(({ kind }) => kind)) ?? [];
    const explanations = { leaders: ["unevenLeaders"], replicas: ["unevenReplicas", "balancing"] };
    for (const what of oracle.listImbalances()) {
      if (!explanations[what].some((kind) => kinds.includes(kind)))
        throw new Violation(`B6: the ${what} are uneven, and the plan does not say why`);
    }
  }

  #step(): void {
    const world = this.#world;
    const harm = this.#safety.findHarmfulMove(world.step());
    if (harm !== undefined) throw new Violation(harm);
    if (world.violations.length > 0) throw new Violation(world.violations.join("; "));
    for (const [shardId, untilMs] of world.pinnedUntilMs)
      if (untilMs <= world.nowMs) world.pinnedUntilMs.delete(shardId);
    const situation = this.#describeSituation();
    if (situation !== this.#situation || world.state.operations.size > 0) this.noteChange();
    this.#situation = situation;
    if (world.nowMs - this.#changedMs >= LEADERS_LIMIT_MS) this.#checkLeaders();
  }

  /** Everything that decides which leaders are best, apart from the load. */
  #describeSituation(): string {
    const world = this.#world;
    const hosts = healthyHosts(world).map(({ hostId, incarnation }) => `${hostId}.${incarnation}`);
    const held = [...world.state.shards.values()].filter(({ holdUntilMs }) => holdUntilMs > world.nowMs);
    const running = world.machines.filter(({ up }) => up);
    const { nextOperationId, tombstones } = world.state.view();
    return [hosts, running.length, nextOperationId, tombstones, held.length, world.pinnedUntilMs.size].join(" ");
  }

  #checkLeaders(): void {
    const world = this.#world;
    if (this.#acceptedAt === world.attempts.length) return;
    if (this.#acceptedAt !== undefined) {
      // The relief of hot shards comes later than the time limit, and a host may get leaders before they are promised.
      const mayMove =
        world.hostsInUse.some(({ disk }) => disk.cpuPercent >= 15) ||
        healthyHosts(world).length < world.hostsInUse.length ||
        world.pinnedUntilMs.size > 0;
      if (!mayMove) throw new Violation("B5: a leader moves although the leaders are balanced");
      this.noteChange();
      return;
    }
    const problem = new BalanceOracle(world).findBetterLeaders();
    if (problem === undefined) this.#acceptedAt = world.attempts.length;
    else if (this.#hasReliefJustBegun()) this.noteChange();
    else throw new Violation(problem);
  }

  /** True if a host is busy, and leaders have moved in the last seconds after they had settled. */
  #hasReliefJustBegun(): boolean {
    const { attempts, hostsInUse, nowMs } = this.#world;
    const [first] = attempts.filter(({ atMs }) => nowMs - atMs < LEADERS_LIMIT_MS / 2);
    return first !== undefined && nowMs - first.atMs < 3_000 && hostsInUse.some(({ disk }) => disk.cpuPercent >= 15);
  }
}
