/**
 * Relieves busy hosts of hot shards, by the loads that hosts report for the shards they lead. A hot shard gets its
 * leader on a less busy host. If it has no voter there, `balance` moves a follower to such a host first.
 *
 * It must terminate, and do nothing if loads are even or not reported:
 * - It acts only on a difference in processor load that has persisted, and after each round waits until the difference
 *   has persisted again.
 * - A shard moves only if its load is clearly smaller than the difference. So the hosts are closer together afterwards,
 *   and moving it back would not help.
 * - The numbers of leaders stay even. If they would not, a quiet shard moves the other way.
 */
import type { Sliced } from "../../../shared/scheduling/sliced.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { ShardFacts } from "../shard-facts.js";
import {
  type Candidate,
  candidates,
  countOf,
  factsIfLeaderMovable,
  give,
  type Led,
  mayLead,
  type Round,
  toleranceOf,
} from "./leader-round.js";

/** Difference in processor load, in percent of a core, from which two hosts are uneven. */
export const CPU_GAP_PERCENT = 30;
/** A shard that causes less than this, in percent of a core, is not hot. */
const HOT_MIN = 5;
/** A shard moves only if it causes at most this part of the difference between the hosts. */
const PART_MAX = 0.75;
/** A shard that moves the other way must have at most this part of the hot shard's load. */
const QUIET_PART = 0.25;
const EXCHANGES_TRIED_MAX = 64;

/** A hot shard that cannot be led on a less busy host, because it has no voter there. */
export interface StuckShard extends Led {
  /** Less busy hosts, the least busy first. */
  readonly better: readonly HostId[];
}

/** Estimates the CPU load of each shard: the load of its leader's host, split by the shards' request rates. */
class Efforts {
  readonly #percent = new Map<HostId, number>();
  readonly #requests = new Map<HostId, number>();

  constructor({ ctx, counts }: Round, led: readonly Led[]) {
    for (const hostId of counts.keys()) {
      const percent = ctx.view.reports.of(hostId)?.load.cpuPercent ?? 0;
      if (percent > 0) this.#percent.set(hostId, percent);
    }
    for (const one of led) {
      this.#requests.set(one.hostId, (this.#requests.get(one.hostId) ?? 0) + requestsOf(one));
    }
  }

  /** Load of one shard, in percent of a core. */
  of(one: Led): number {
    const all = this.#requests.get(one.hostId) ?? 0;
    return all === 0 ? 0 : ((this.#percent.get(one.hostId) ?? 0) * requestsOf(one)) / all;
  }

  /** Hosts that should lead this shard instead, the least busy first. */
  better(one: Led): HostId[] {
    const here = this.#percent.get(one.hostId) ?? 0;
    const apartMin = Math.max(CPU_GAP_PERCENT, this.of(one) / PART_MAX);
    const found = [...this.#percent].filter(([, percent]) => here - percent >= apartMin);
    return found.sort(([, a], [, b]) => a - b).map(([hostId]) => hostId);
  }

  moved(one: Led, to: HostId): void {
    const percent = this.of(one);
    this.#percent.set(one.hostId, (this.#percent.get(one.hostId) ?? 0) - percent);
    this.#percent.set(to, (this.#percent.get(to) ?? 0) + percent);
  }
}

function requestsOf({ load }: Led): number {
  return load === undefined ? 0 : load.writesPerSecond + load.readsPerSecond;
}

/** Transfers the leaderships of hot shards. If none can be transferred, returns the hottest shard that is stuck. */
export function* relieveHot(round: Round, led: readonly Led[]): Sliced<StuckShard | undefined> {
  const { ctx, actions } = round;
  if (ctx.memory.isCooling(["hotLeaderMoved"], ctx.view.config.calmMs)) return undefined;
  const efforts = new Efforts(round, led);
  const hot = led.filter((one) => efforts.of(one) >= HOT_MIN).sort((a, b) => efforts.of(b) - efforts.of(a));
  let stuck: StuckShard | undefined;
  for (const one of hot) {
    yield;
    const better = efforts.better(one);
    const facts = better.length === 0 ? undefined : factsIfLeaderMovable(ctx, one.shard);
    if (facts === undefined) continue;
    const able = candidates(round, facts).filter((m) => better.includes(m.hostId) && mayLead(ctx, one, m.hostId));
    able.sort((a, b) => better.indexOf(a.hostId) - better.indexOf(b.hostId));
    const to = able.find((m) => transfer(round, led, { one, facts, to: m, efforts }));
    if (to !== undefined) efforts.moved(one, to.hostId);
    else if (able.length === 0) stuck ??= { ...one, better };
  }
  if (actions.length === 0) return stuck;
  ctx.memory.startCooldown(["hotLeaderMoved"]);
  return undefined;
}

interface Transfer {
  readonly one: Led;
  readonly facts: ShardFacts;
  readonly to: Candidate;
  readonly efforts: Efforts;
}

/** Transfers the leadership, and that of a quiet shard the other way if the numbers of leaders would be uneven. */
function transfer(round: Round, led: readonly Led[], { one, facts, to, efforts }: Transfer): boolean {
  const apart = countOf(round, to.hostId) + 1 - (countOf(round, one.hostId) - 1);
  const why = `it is hot, and ${one.hostId} is busier`;
  if (apart <= toleranceOf(round)) return give(round, facts, to, why);
  let tried = 0;
  for (const other of led) {
    if (other.hostId !== to.hostId || round.done.has(other.shard.shardId)) continue;
    if (efforts.of(other) > QUIET_PART * efforts.of(one) || !mayLead(round.ctx, other, one.hostId)) continue;
    tried += 1;
    if (tried > EXCHANGES_TRIED_MAX) return false;
    const quiet = factsIfLeaderMovable(round.ctx, other.shard);
    const back = quiet && candidates(round, quiet).find((m) => m.hostId === one.hostId);
    if (quiet === undefined || back === undefined) continue;
    return give(round, facts, to, why) && give(round, quiet, back, `in exchange for shard ${one.shard.shardId}`);
  }
  return false;
}
