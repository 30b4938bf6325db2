/**
 * Replaces members of the shard as a careful operator would: adds a non-voting member, starts it, promotes it when it
 * has caught up, removes an old member and deletes its data. One replacement at a time. If a step fails, the next call
 * continues from the state it left.
 */
import type { Membership } from "../../../nodehost/index.js";
import { membersOf } from "../../../shared/types/membership.js";
import { SHARD, type SimCluster } from "./sim-cluster.js";

const STEP = { timeoutMs: 1_500 };
const ANSWER_MS = 5_000;

export class Members {
  readonly #cluster: SimCluster;
  readonly #voters: number;
  #nextReplicaId = 100;
  #busy = false;

  /** `voters` is the number of voters while no replacement is in progress. */
  constructor(cluster: SimCluster, voters = 3) {
    this.#cluster = cluster;
    this.#voters = voters;
  }

  /** Returns a description of the step taken. Rejects if the step failed. */
  async replaceOne(): Promise<string> {
    if (this.#busy) return "a replacement is under way";
    this.#busy = true;
    try {
      return await this.inTime(this.#step());
    } finally {
      this.#busy = false;
    }
  }

  /** Limits the wait, because a host that dies never answers. */
  async inTime<T>(answer: Promise<T>): Promise<T> {
    const { timers } = this.#cluster.env;
    const late = new Promise<never>((_, reject) => {
      timers.after(ANSWER_MS, () => reject(new Error("no answer")));
    });
    return await Promise.race([answer, late]);
  }

  /** Takes the next step that the membership calls for. */
  async #step(): Promise<string> {
    const at = this.#cluster.leaderNow();
    if (at === -1) return "no leader to ask";
    const leader = this.#cluster.host(at);
    const membership = await leader.syncGetShardMembership(SHARD, STEP);
    const [waiting] = membership.nonVotings;
    if (waiting !== undefined) {
      const [replicaId, target] = waiting;
      if (!(await this.startThere(replicaId, target))) return `${replicaId} does not run yet`;
      await leader.syncRequestAddReplica(SHARD, replicaId, target, membership.configChangeIndex, STEP);
      return `promoted ${replicaId}`;
    }
    if (membership.voters.size > this.#voters) {
      const ids = [...membership.voters.keys()];
      const victim = ids[this.#cluster.world.random.int(ids.length)] ?? 0;
      await leader.syncRequestDeleteReplica(SHARD, victim, membership.configChangeIndex, STEP);
      return `removed ${victim}`;
    }
    const target = await this.#freeHost(membership);
    if (target === undefined) return "no host is free";
    this.#nextReplicaId += 1;
    await leader.syncRequestAddNonVoting(SHARD, this.#nextReplicaId, target, membership.configChangeIndex, STEP);
    return `added ${this.#nextReplicaId}`;
  }

  /** Starts a member that was added before, for the first time. Returns false if its host is down. */
  async startThere(replicaId: number, target: string): Promise<boolean> {
    const machine = this.#cluster.machines.find((m) => m.address === target);
    const host = machine?.host;
    if (host === undefined) return false;
    if (host.hasNodeInfo(SHARD, replicaId)) return true;
    const app = this.#cluster.appOf(machine?.number ?? 0);
    await host.startApp(new Map(), true, app, {
      shardId: SHARD,
      replicaId,
      snapshotEntries: 40,
      compactionOverhead: 5,
    });
    return true;
  }

  /** The address of a running host without a member of the shard. Deletes what an earlier member left there. */
  async #freeHost(membership: Membership): Promise<string | undefined> {
    const taken = new Set([...membersOf(membership)].map(([, target]) => target));
    for (const { address, host } of this.#cluster.machines) {
      if (host === undefined || taken.has(address)) continue;
      const { clusterInfo, logInfo } = host.getNodeHostInfo();
      for (const { replicaId } of clusterInfo) await host.stopReplica(SHARD, replicaId);
      for (const { replicaId } of logInfo) await host.removeData(SHARD, replicaId);
      return address;
    }
    return undefined;
  }
}
