/** Statistics of one replica, as a plain object for people and monitoring. Every name includes its unit. */
import type { Index, ReplicaId, ShardId, Term, TimeMs } from "../../../shared/types/ids.js";
import { roleOf } from "../../../shared/types/membership.js";
import type { Replica } from "../../engine/index.js";
import type { MachineKind } from "../../logdb/port.js";

/** Result of `stats`: the state of a replica, and what it knows about its shard. */
export interface ShardStats {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  /** "witness" if the replica has no state machine. */
  readonly machineKind: MachineKind;
  /** Raft state. "preCandidate" means that the replica asks for pre-votes. */
  readonly state: "follower" | "preCandidate" | "candidate" | "leader";
  /** Role in the membership; undefined if the replica is not a member yet, or was removed. */
  readonly role: "voter" | "nonVoting" | "witness" | undefined;
  readonly term: Term;
  /** 0 if no leader is known. */
  readonly leaderId: ReplicaId;
  /**
   * True if the replica is quiesced: it has no heartbeats and no timers until it gets a request, or until a host of the
   * shard fails.
   */
  readonly resting: boolean;
  /**
   * Target of the leadership transfer in progress, 0 if there is none. During a transfer, the proposals of network
   * clients, of replicated objects and of shard 0 are refused. All other proposals wait.
   */
  readonly transferTarget: ReplicaId;
  readonly commitIndex: Index;
  readonly appliedIndex: Index;
  /** First index in the log. Earlier entries are covered by a snapshot. */
  readonly firstIndex: Index;
  readonly lastIndex: Index;
  /** Highest index that is durable on this host. */
  readonly durableIndex: Index;
  readonly configChangeIndex: Index;
  readonly lineage: number;
  readonly voters: number;
  readonly nonVotings: number;
  readonly witnesses: number;
  /** Remaining time of the leader's read lease, at most an election timeout. 0 without a lease. */
  readonly leaseRemainingMs: number;
  /** Size of the entries that are in memory because they are not applied or not durable yet. */
  readonly memoryBytes: number;
  /**
   * On a leader: true if the leader's memory or a voter's memory is full, so that proposals are refused (see
   * `maxInMemLogBytes`).
   */
  readonly memoryLimited: boolean;
  /** An upper bound on the number of proposals from this host that have no result yet. */
  readonly openProposals: number;
  readonly openReads: number;
  /** Why the replica has stopped working; empty if it works. */
  readonly fault: string;
  /**
   * What the replica waits for: permission to take part in its shard, votes, a leader, or log space. Empty if the
   * replica is not waiting.
   */
  readonly waiting: string;
  /** The other members. Empty if this replica is not the leader. */
  readonly peers: readonly PeerStats[];
  /** Promotions of non-voting members in progress. Empty if this replica is not the leader. */
  readonly promotions: readonly PromotionStats[];
}

/** Progress of the promotion of a non-voting member, on the leader. */
export interface PromotionStats {
  readonly replicaId: ReplicaId;
  /** "gaveUp": the time limit has passed, or the shard refused the change. */
  readonly state: "catchingUp" | "appended" | "gaveUp";
  /** Number of consecutive rounds in which the member kept up. */
  readonly goodRounds: number;
  /** The required number of `goodRounds`. */
  readonly rounds: number;
  readonly lagEntries: number;
  readonly maxLagEntries: number;
  /** Time until the promotion is given up. */
  readonly remainingMs: number;
}

/** A member, as the leader on this host sees it. */
export interface PeerStats {
  readonly replicaId: ReplicaId;
  /** Highest index that is known to be durable on the member. */
  readonly matchIndex: Index;
  readonly nextIndex: Index;
  readonly state: "probe" | "replicate" | "snapshot";
  /** True if the member sent a message within the last election timeout. */
  readonly active: boolean;
  /** Time since the last message from the member. */
  readonly silentMs: number;
}

/** Collects the current statistics of one replica. */
export function collectShardStats(replica: Replica, machineKind: MachineKind, nowMs: TimeMs): ShardStats {
  const status = replica.status();
  const { membership } = status;
  return {
    shardId: status.shardId,
    replicaId: status.replicaId,
    machineKind,
    state: status.role,
    role: roleOf(membership, status.replicaId),
    term: status.term,
    leaderId: status.leaderId,
    transferTarget: status.transferTarget,
    resting: status.quiesced,
    commitIndex: status.commit,
    appliedIndex: replica.rsm.applied,
    firstIndex: status.first,
    lastIndex: status.last,
    durableIndex: status.durable,
    configChangeIndex: membership.configChangeIndex,
    lineage: membership.lineage,
    voters: membership.voters.size,
    nonVotings: membership.nonVotings.size,
    witnesses: membership.witnesses.size,
    leaseRemainingMs: Math.round(Math.min(Math.max(0, status.leaseUntilMs - nowMs), replica.electionTimeoutMs)),
    memoryBytes: status.memoryBytes,
    memoryLimited: status.memoryLimited,
    openProposals: replica.openProposals,
    openReads: replica.openReads,
    fault: replica.fault,
    waiting: replica.waiting,
    peers: status.peers.map((peer) => ({
      replicaId: peer.replicaId,
      matchIndex: peer.match,
      nextIndex: peer.next,
      state: peer.state,
      active: peer.active,
      silentMs: Math.max(0, Math.round(nowMs - peer.lastContactMs)),
    })),
    promotions: status.promotions.map(({ policy, deadlineMs, ...promotion }) => ({
      ...promotion,
      rounds: policy.rounds,
      maxLagEntries: policy.maxLagEntries,
      remainingMs: Math.max(0, Math.round(deadlineMs - nowMs)),
    })),
  };
}
