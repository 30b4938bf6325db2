/**
 * The real state of the shards in a simulated system, collected from the replicas: every membership that was ever in
 * effect, commit indexes, and which members are alive and caught up. The invariants compare the beliefs and commands of
 * the masters with it.
 */
import type { ShardStats } from "../../../nodehost/index.js";
import type { HostId, Index, ReplicaId, ShardId } from "../../../shared/types/ids.js";
import { type Membership, membersOf } from "../../../shared/types/membership.js";
import type { SimSystem } from "./system.js";

export interface MembershipSeen {
  readonly shardId: ShardId;
  /** The previous membership, if it was seen. */
  readonly before: Membership | undefined;
  readonly now: Membership;
}

interface Commit {
  readonly atMs: number;
  readonly index: Index;
}

export class Ledger {
  readonly #system: SimSystem;
  readonly #fail: (what: string) => void;
  /** Memberships by shard and config change index, in the order of the index. */
  readonly #memberships = new Map<ShardId, Map<Index, Membership>>();
  readonly #newest = new Map<ShardId, Membership>();
  readonly #commits = new Map<ShardId, Commit[]>();
  /** Last time at which the shard's leader could reach the host, by shard and host. */
  readonly #reached = new Map<string, number>();

  constructor(system: SimSystem, fail: (what: string) => void) {
    this.#system = system;
    this.#fail = fail;
  }

  get shards(): IterableIterator<ShardId> {
    return this.#newest.keys();
  }

  /** The replicas of an aborted split are removed, and no fault need spare them. */
  forget(shardId: ShardId): void {
    this.#newest.delete(shardId);
  }

  newest(shardId: ShardId): Membership | undefined {
    return this.#newest.get(shardId);
  }

  at(shardId: ShardId, configChangeIndex: Index): Membership | undefined {
    return this.#memberships.get(shardId)?.get(configChangeIndex);
  }

  /** The membership before the newest one, if it was seen. */
  previous(shardId: ShardId): Membership | undefined {
    const all = [...(this.#memberships.get(shardId)?.values() ?? [])];
    return all.sort((a, b) => a.configChangeIndex - b.configChangeIndex).at(-2);
  }

  /**
   * Records that a replica applied a membership change. Returns undefined if the change is not newer than all known
   * ones.
   */
  applied(hostId: HostId, shardId: ShardId): MembershipSeen | undefined {
    const now = this.membershipOn(hostId, shardId);
    if (now === undefined) return undefined;
    const { lineage } = this.#newest.get(shardId) ?? now;
    if (now.lineage < lineage) return undefined;
    // A restored shard begins a new history.
    if (now.lineage > lineage) for (const old of [this.#memberships, this.#newest, this.#commits]) old.delete(shardId);
    const known = this.#memberships.get(shardId) ?? new Map<Index, Membership>();
    this.#memberships.set(shardId, known);
    const same = known.get(now.configChangeIndex);
    if (same !== undefined) {
      if (textOf(same) !== textOf(now)) this.#fail(`shard ${shardId}: ${textOf(same)} and ${textOf(now)} at one index`);
      return undefined;
    }
    known.set(now.configChangeIndex, now);
    const newest = this.#newest.get(shardId);
    if (newest !== undefined && newest.configChangeIndex > now.configChangeIndex) return undefined;
    this.#newest.set(shardId, now);
    return { shardId, before: newest, now };
  }

  /** Records the first membership of a restored shard or of the child of a split, which no replica applies as a change. */
  elected(hostId: HostId, shardId: ShardId): void {
    const lineage = this.membershipOn(hostId, shardId)?.lineage ?? 0;
    const isChild = !this.#newest.has(shardId) && this.#system.host(hostId)?.splitOf(shardId)?.splitId;
    if (isChild || lineage > (this.newest(shardId)?.lineage ?? 0)) this.applied(hostId, shardId);
  }

  membershipOn(hostId: HostId, shardId: ShardId): Membership | undefined {
    const host = this.#system.host(hostId);
    try {
      return host?.getShardInfo(shardId).membership;
    } catch {
      return undefined; // the replica was stopped meanwhile
    }
  }

  /** Undefined unless the replica runs on this host without a fault. */
  stats(hostId: HostId, shardId: ShardId, replicaId: ReplicaId): ShardStats | undefined {
    try {
      const stats = this.#system.host(hostId)?.stats(shardId);
      return stats?.replicaId === replicaId && stats.fault === "" ? stats : undefined;
    } catch {
      return undefined;
    }
  }

  /** Records commit indexes and reachable hosts; called periodically. */
  sample(): void {
    const { nowMs } = this.#system.world;
    for (const [shardId, membership] of this.#newest) {
      let index = 0;
      const leader = this.leaderOf(shardId);
      for (const [replicaId, hostId] of membersOf(membership)) {
        index = Math.max(index, this.stats(hostId, shardId, replicaId)?.commitIndex ?? 0);
        if (leader !== undefined && this.#reach(leader, hostId)) this.#reached.set(`${shardId} ${hostId}`, nowMs);
      }
      const commits = this.#commits.get(shardId) ?? [];
      this.#commits.set(shardId, commits);
      if (index > (commits.at(-1)?.index ?? -1)) commits.push({ atMs: nowMs, index });
      if (commits.length > 256) commits.splice(0, 128);
    }
  }

  /** A lower bound of the shard's commit index `agoMs` ago. */
  commitBefore(shardId: ShardId, agoMs: number): Index {
    const atMs = this.#system.world.nowMs - agoMs;
    return this.#commits.get(shardId)?.findLast((commit) => commit.atMs <= atMs)?.index ?? 0;
  }

  /** True if the machine has been dead, or unreachable for the shard's leader, for longer than `blindMs`. */
  isAway(hostId: HostId, shardId: ShardId, blindMs: number): boolean {
    const number = this.#system.numberOf(hostId);
    const longAgo = (sinceMs: number | undefined): boolean =>
      sinceMs !== undefined && this.#system.world.nowMs - sinceMs > blindMs;
    if (longAgo(this.#system.deadSince.get(number))) return true;
    if (!longAgo(this.#system.isolatedSince.get(number))) return false;
    const leader = this.leaderOf(shardId);
    if (leader === undefined || this.#reach(leader, hostId)) return false;
    // The isolation is old, but the current leader may have reached the host until recently.
    return longAgo(this.#reached.get(`${shardId} ${hostId}`) ?? 0);
  }

  /** True if the shard's leader and the host cannot reach each other, whichever side of a partition is the smaller one. */
  isCutOff(hostId: HostId, shardId: ShardId): boolean {
    const leader = this.leaderOf(shardId);
    return leader !== undefined && !this.#reach(leader, hostId);
  }

  /** True if the member is dead, cut off, not running or choked right now. */
  isFailing(shardId: ShardId, replicaId: ReplicaId, hostId: HostId): boolean {
    const isAway =
      this.#system.awaySince(this.#system.numberOf(hostId)) !== undefined || this.isCutOff(hostId, shardId);
    return isAway || this.#isChoked(shardId, replicaId, hostId) || this.stats(hostId, shardId, replicaId) === undefined;
  }

  /** True if a slow link or a very slow disk has held back all answers of the member to its leader for long. */
  #isChoked(shardId: ShardId, replicaId: ReplicaId, hostId: HostId): boolean {
    const { copyFactors, slowRtts, cluster, timing } = this.#system;
    const number = this.#system.numberOf(hostId);
    const leader = copyFactors.has(number) || slowRtts.has(number) ? this.leaderOf(shardId) : undefined;
    if (leader === undefined) return false;
    const { progress } = cluster.host(leader).getShardInfo(shardId, { skipStateHash: true });
    return progress.some((member) => member.replicaId === replicaId && member.silentMs > timing.suspectMs);
  }

  /** True if both can send to each other. */
  #reach(machine: number, hostId: HostId): boolean {
    const number = this.#system.numberOf(hostId);
    const { cluster } = this.#system;
    const [a, b] = [cluster.machine(machine).address, cluster.machine(number).address];
    return machine === number || (cluster.network.reaches(a, b) && cluster.network.reaches(b, a));
  }

  /** The machine with the leader of the highest term. */
  leaderOf(shardId: ShardId): number | undefined {
    let best = { number: -1, term: -1 };
    for (const [replicaId, hostId] of this.newest(shardId)?.voters ?? []) {
      const stats = this.stats(hostId, shardId, replicaId);
      if (stats?.state !== "leader" || stats.term <= best.term) continue;
      best = { number: this.#system.numberOf(hostId), term: stats.term };
    }
    return best.number === -1 ? undefined : best.number;
  }

  /**
   * The members that count towards a quorum: reachable, running and caught up. Events of the last `blindMs` are ignored,
   * because the masters may not know of them.
   */
  liveOf(shardId: ShardId, membership: Membership, blindMs: number): ReplicaId[] {
    const floor = this.commitBefore(shardId, blindMs) - this.#system.options.catchUpEntries;
    const live = [...membership.voters, ...membership.witnesses].filter(([replicaId, hostId]) => {
      if (this.#system.awaySince(this.#system.numberOf(hostId)) !== undefined)
        return !this.isAway(hostId, shardId, blindMs);
      const stats = this.stats(hostId, shardId, replicaId);
      return stats !== undefined && stats.lastIndex >= floor;
    });
    return live.map(([replicaId]) => replicaId);
  }

  /**
   * True if a running voter on one of the chosen hosts has stored every entry that a running member has. Otherwise a
   * witness may get ahead of all those voters, and then votes for none of them.
   */
  hasVoterWithLongestLog(shardId: ShardId, isChosen: (hostId: HostId) => boolean): boolean {
    const m = this.newest(shardId);
    if (m === undefined) return false;
    const longest = Math.max(...[...membersOf(m)].map(([id, at]) => this.stats(at, shardId, id)?.lastIndex ?? 0));
    return [...m.voters].some(
      ([id, at]) => isChosen(at) && (this.stats(at, shardId, id)?.durableIndex ?? -1) >= longest,
    );
  }

  /** Number of voters that are running and hold every committed entry. */
  caughtUp(shardId: ShardId, voters: ReadonlyMap<ReplicaId, HostId>): number {
    const floor = this.commitBefore(shardId, 0);
    const all = [...voters].map(([replicaId, hostId]) => this.stats(hostId, shardId, replicaId));
    return all.filter((stats) => stats !== undefined && stats.durableIndex >= floor).length;
  }
}

export function textOf(m: Membership): string {
  const group = (members: ReadonlyMap<ReplicaId, HostId>): string =>
    [...members]
      .sort(([a], [b]) => a - b)
      .map(([id, hostId]) => `${id}@${hostId.slice(-2)}`)
      .join(" ");
  const joint = m.joint === undefined ? "" : ` | ${m.joint.incoming} replaces ${m.joint.outgoing}`;
  return `${m.configChangeIndex}: ${group(m.voters)} | ${group(m.nonVotings)} | ${group(m.witnesses)}${joint}`;
}
