/**
 * Decides by exhaustive search whether a cluster is as balanced as the manual promises. It looks only at the real state
 * of the world, and must share no code with the planner: it does not even use the planner's parser of placement rules.
 */
import type { ShardSpec } from "../../../master/db/index.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import { type Layout, matchesRule, mayHold, sharingOf } from "./balance-layouts.js";
import { type BalanceHost, type BalanceWorld, leaderHostOf } from "./balance-world.js";

/** Balancing fills a disk to 75 %. The oracle stays below that, because a snapshot takes space too. */
export const DISK_SHARE_MAX = 0.6;

interface Shard extends Layout {
  readonly shardId: ShardId;
  readonly spec: ShardSpec;
  /** Its keyspace, or else its app. */
  readonly group: string;
  readonly leader: BalanceHost | undefined;
  readonly members: readonly BalanceHost[];
  /** An operator has told the masters not to balance it. */
  readonly isExempt: boolean;
  readonly hasLoad: boolean;
}

/** Says for each pair of hosts, by their index, whether the first can pass a leader on to the second. */
type Relation = boolean[][];

export class BalanceOracle {
  readonly #world: BalanceWorld;
  readonly #shards: readonly Shard[];
  readonly #healthy: readonly BalanceHost[];

  constructor(world: BalanceWorld) {
    this.#world = world;
    this.#healthy = healthyHosts(world);
    const keyspaces = [...world.state.keyspaces.values()];
    const hostsOf = (hostIds: Iterable<HostId | undefined>): BalanceHost[] =>
      [...hostIds].flatMap((hostId) => world.machines.filter((host) => host.hostId === hostId));
    this.#shards = world.livingShards().map(({ shardId, spec, shard }) => {
      const keyspace = keyspaces.find(({ ranges }) => ranges.some((range) => range.shardId === shardId));
      const { voters, witnesses, nonVotings } = shard.membership;
      const isHeld = (world.state.shards.get(shardId)?.holdUntilMs ?? 0) > world.nowMs;
      return {
        shardId,
        spec,
        group: keyspace === undefined ? `app ${spec.app}` : `keyspace ${keyspace.name}`,
        leader: hostsOf([leaderHostOf(shard)])[0],
        voters: hostsOf(voters.values()),
        witnesses: hostsOf(witnesses.values()),
        nonVoters: hostsOf(nonVotings.values()),
        members: hostsOf([...voters.values(), ...witnesses.values(), ...nonVotings.values()]),
        isExempt: isHeld || spec.placement.includes("balance=off"),
        hasLoad: (shard.writesPerSecond ?? 0) > 0,
      };
    });
  }

  /** Describes a transfer, or a chain of transfers, that would improve the cluster. Undefined if there is none. */
  findBetterLeaders(): string | undefined {
    for (const shard of this.#shards) {
      const [preferred] = this.#successors(shard).filter((host) => isPreferred(shard, host));
      if (preferred !== undefined && shard.leader !== undefined && !isPreferred(shard, shard.leader))
        return `B1: shard ${shard.shardId} is led against its rule, although ${preferred.hostId} could lead it`;
    }
    const total = this.#leaderCounts(this.#shards);
    const inTotal = this.#findUnevenPair(this.#shards, () => true);
    if (inTotal !== undefined) return `B2: all shards: ${inTotal}`;
    const groups = [...new Set(this.#shards.map(({ group }) => group))];
    for (const group of groups) {
      // A chain adds a leader to its last host, and takes one from its first. That must be made up for, by steps
      // that make neither the total nor another group less even.
      const harmless: Relation = total.map((here) => total.map((there) => there > here));
      for (const other of groups.filter((name) => name !== group)) {
        const shards = this.#shards.filter((shard) => shard.group === other);
        const counts = this.#leaderCounts(shards);
        for (const [from, to] of pairsOf(this.#chains(shards)))
          if (at(counts, from) > at(counts, to)) at(harmless, from)[to] = true;
      }
      const madeUpFor = transitiveClosure(harmless);
      const shards = this.#shards.filter((shard) => shard.group === group);
      const inGroup = this.#findUnevenPair(shards, (from, to) => at(at(madeUpFor, to), from));
      if (inGroup !== undefined) return `B3: ${group}: ${inGroup}; all shards: ${total}`;
    }
    return undefined;
  }

  /** Describes a move of a member that would improve the cluster. Undefined if there is none. */
  findBetterReplicas(): string | undefined {
    const counts = this.#replicaCounts();
    for (const shard of this.#shards) {
      const reserved = shard.members.find((host) => counts.has(host) && !host.admits(shard.spec));
      if (reserved !== undefined)
        return `B11: shard ${shard.shardId} stays on ${reserved.hostId}, which is reserved for ${reserved.reserved}`;
      if (shard.isExempt || !shard.members.every((host) => counts.has(host))) continue;
      for (const from of shard.members) {
        const pool = poolOf(from, [...counts.keys()]);
        const tolerance = toleranceOf(
          pool.map((host) => counts.get(host) ?? 0),
          2,
        );
        const to = pool.find(
          (host) => (counts.get(from) ?? 0) - (counts.get(host) ?? 0) > tolerance && this.#mayMove(shard, from, host),
        );
        if (to !== undefined)
          return `B4: shard ${shard.shardId} could move from ${from.hostId} to ${to.hostId}; replicas: ${[...counts.values()]}`;
      }
    }
    return undefined;
  }

  /** What is uneven for whatever reason, so that `plan` has to explain it. */
  listImbalances(): ("leaders" | "replicas")[] {
    const replicas = this.#replicaCounts();
    const voting = this.#healthy.filter((host) => this.#shards.some(({ voters }) => voters.includes(host)));
    const leaders = new Map(voting.map((host) => [host, this.#shards.filter(({ leader }) => leader === host).length]));
    const isUneven = (byHost: ReadonlyMap<BalanceHost, number>): boolean =>
      [...byHost.keys()].some((host, _, hosts) => {
        const counts = poolOf(host, hosts).map((other) => byHost.get(other) ?? 0);
        return Math.max(...counts) - Math.min(...counts) > toleranceOf(counts, 2);
      });
    return [...(isUneven(leaders) ? ["leaders" as const] : []), ...(isUneven(replicas) ? ["replicas" as const] : [])];
  }

  #replicaCounts(): Map<BalanceHost, number> {
    const countOf = (host: BalanceHost): number => this.#shards.filter(({ members }) => members.includes(host)).length;
    return new Map(this.#world.hostsInUse.map((host) => [host, countOf(host)]));
  }

  #mayMove(shard: Shard, from: BalanceHost, to: BalanceHost): boolean {
    const { shardId, spec, voters, members } = shard;
    const isFull = this.#world.diskShareWithOneMore(to) > DISK_SHARE_MAX;
    if (members.includes(to) || isFull || !mayHold(spec, shard, from, to)) return false;
    // A covered host would get a new member.
    if (matchesRule(spec, "cover", from) === true) return false;
    const preferred = voters.filter((host) => isPreferred(shard, host));
    if (preferred.length === 1 && preferred[0] === from && !isPreferred(shard, to)) return false;
    // Balancing never takes a replica back to a host from which it was moved.
    const hasLeft = this.#world.state.history.some(
      ({ kind, steps, ...operation }) =>
        operation.shardId === shardId && kind === "move" && steps.at(-1)?.targets[0]?.hostId === to.hostId,
    );
    const [here, there] = [sharingOf(shard, from, from), sharingOf(shard, from, to)];
    return !hasLeft && there.every((count, index) => count <= at(here, index));
  }

  /** The hosts to which the leadership of the shard may be transferred. */
  #successors(shard: Shard): BalanceHost[] {
    const { shardId, leader, voters, isExempt } = shard;
    if (leader === undefined || isExempt || this.#world.pinnedUntilMs.has(shardId)) return [];
    const healthy = voters.filter((host) => host !== leader && this.#healthy.includes(host));
    return healthy.filter((host) => isPreferred(shard, host) || !isPreferred(shard, leader));
  }

  #leaderCounts(shards: readonly Shard[]): number[] {
    return this.#world.machines.map((host) => shards.filter(({ leader }) => leader === host).length);
  }

  /** Under load, the relief of hot shards comes first. So only idle shards must move while some host is busy. */
  #chains(shards: readonly Shard[]): Relation {
    const { machines, hostsInUse } = this.#world;
    const isBusy = hostsInUse.some(({ disk }) => disk.cpuPercent >= 15);
    const direct: Relation = machines.map(() => machines.map(() => false));
    for (const shard of shards) {
      if (shard.leader === undefined || (isBusy && shard.hasLoad)) continue;
      for (const to of this.#successors(shard)) at(direct, machines.indexOf(shard.leader))[machines.indexOf(to)] = true;
    }
    return transitiveClosure(direct);
  }

  #findUnevenPair(shards: readonly Shard[], isAllowed: (from: number, to: number) => boolean): string | undefined {
    const { machines } = this.#world;
    const counts = this.#leaderCounts(shards);
    const mayLead = (host: BalanceHost): boolean =>
      shards.some((shard) => shard.leader === host || this.#successors(shard).includes(host));
    const tolerance = toleranceOf(
      counts.filter((_, index) => mayLead(at(machines, index))),
      1,
    );
    const pair = pairsOf(this.#chains(shards)).find(
      ([from, to]) => at(counts, from) - at(counts, to) > tolerance && isAllowed(from, to),
    );
    return pair && `h${pair[0] + 1} could pass a leader on to h${pair[1] + 1}; leaders: ${counts}`;
  }
}

/** The hosts to which the manual promises their share of the leaders. */
export function healthyHosts(world: BalanceWorld): BalanceHost[] {
  return world.hostsInUse.filter(({ backoffUntilMs, defect }) => world.nowMs >= backoffUntilMs && defect === undefined);
}

/** The manual promises even counts only among hosts that have the same reservation, or none. */
function poolOf({ reserved }: BalanceHost, hosts: readonly BalanceHost[]): BalanceHost[] {
  return hosts.filter((host) => host.reserved === reserved);
}

function isPreferred({ spec }: Shard, host: BalanceHost): boolean {
  return matchesRule(spec, "leader", host) ?? true;
}

function toleranceOf(counts: readonly number[], least: number): number {
  return Math.max(least, Math.ceil((0.05 * counts.reduce((sum, count) => sum + count, 0)) / counts.length));
}

/** Warshall's algorithm. It changes its argument. */
function transitiveClosure(relation: Relation): Relation {
  for (const [via, onward] of relation.entries()) {
    for (const row of relation) if (row[via] === true) for (const to of row.keys()) row[to] ||= onward[to] === true;
  }
  return relation;
}

function pairsOf(relation: Relation): (readonly [from: number, to: number])[] {
  return relation.flatMap((row, from) => row.flatMap((holds, to) => (holds ? [[from, to] as const] : [])));
}

function at<T>(items: readonly T[], index: number): T {
  const item = items[index];
  if (item === undefined) throw new Error(`no item at index ${index}`);
  return item;
}
