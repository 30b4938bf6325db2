/** Settings of one replica, with their defaults and valid ranges. */
import { OpError } from "../../shared/errors.js";
import { isSafeUint } from "../../shared/types/ids.js";
import type { PromotionPolicy } from "../raft/types.js";
import { type Compression, isCompression } from "../rsm/index.js";

/** With less accurate clocks a lease would be too short to be useful. */
const CLOCK_DRIFT_RATIO_MAX = 0.3;
const FLAGS = [
  "preVote",
  "checkQuorum",
  "strictReconfig",
  "quiesce",
  "disableAutoCompaction",
  "orderedConfigChange",
  "isNonVoting",
  "isWitness",
  "leaseRead",
  "managed",
  "assumeNew",
] as const;

/**
 * Settings of a replica. They are stored with it: a restart by name uses the values of its first start. Only the ids
 * are required. An invalid value fails with DL_ERR_INVALID_CONFIG, which names the field and the valid values.
 */
export interface ReplicaConfig {
  readonly shardId: number;
  readonly replicaId: number;
  /**
   * Election timeout T, in ticks of the host's rttMs: a follower campaigns after T … 2T without a leader. Default 10.
   */
  readonly electionTicks?: number;
  /** Ticks between heartbeats. Members that receive entries get fewer of them. Default 1. */
  readonly heartbeatTicks?: number;
  /** Before a campaign, asks the voters whether it could succeed (pre-vote). Members may differ in it. Default true. */
  readonly preVote?: boolean;
  /**
   * A leader without contact to a quorum steps down after an election timeout. If false, it stays leader and only sends
   * rare heartbeats. Members may differ in it. Default true.
   */
  readonly checkQuorum?: boolean;
  /**
   * An idle shard quiesces: it needs no heartbeats and no timers until the next request, or until one of its hosts may
   * have failed. This works only while it is set on all members, so use the same value for all. Default true.
   */
  readonly quiesce?: boolean;
  /**
   * Ticks without a request after which a shard quiesces. By default it does so before a write needs a heartbeat: after
   * a third of `electionTicks` less `heartbeatTicks`. With `leaseRead` the first read after it needs a round of
   * messages, so the default is half of `electionTicks`; use a higher value for rare reads.
   */
  readonly quiesceTicks?: number;
  /** Number of applied entries between automatic snapshots; 0 = off. Default 10,000. */
  readonly snapshotEntries?: number;
  /** Number of entries that a snapshot covers and that stay in the log for slow followers. Default 1,000. */
  readonly compactionOverhead?: number;
  /**
   * Compression of the snapshots that this replica creates, when it stores, sends and exports them. It saves disk space
   * and network traffic, and costs processor time. Default "none".
   */
  readonly snapshotCompression?: Compression;
  /**
   * Snapshots do not shorten the log; only `requestCompaction` does. The host's own limit for its log
   * (LIMITS.logSegmentsMax) still applies. Default false.
   */
  readonly disableAutoCompaction?: boolean;
  /**
   * Membership changes requested through this replica must name the config change index on which they are based; 0 is
   * refused. Default false: 0 = not checked.
   */
  readonly orderedConfigChange?: boolean;
  /**
   * Compression of the entries that are proposed through this replica. They stay compressed in memory, on the network
   * and in every log until they are applied. Members may differ in it. Default "none".
   */
  readonly entryCompression?: Compression;
  /** Start as a non-voting member. Informative: the membership decides. Default false. */
  readonly isNonVoting?: boolean;
  /**
   * Makes this replica a witness: it votes and acknowledges entries, but holds no data, has no state machine and never
   * leads. This can never change. It joins after `requestAddWitness`. Default false.
   */
  readonly isWitness?: boolean;
  /**
   * Linearizable reads with a leader lease, without a round of messages (nodehost/raft/lease.ts). Requires
   * `checkQuorum`, the same `electionTicks` on all members, clocks that keep `clockDriftRatio`, and machines that are
   * never suspended. Members without it do not count towards a lease. To turn it off, or to lower `electionTicks`, keep
   * each replica stopped for an election timeout. Default false.
   */
  readonly leaseRead?: boolean;
  /** Maximum relative error of a member's clock rate: 0.01 = 1 %. At most 0.3. Default 0.01. */
  readonly clockDriftRatio?: number;
  /**
   * Limit in bytes for the entries in memory that are not yet both applied and durable. If the leader or a voter
   * exceeds it, proposals fail with DL_ERR_SYSTEM_BUSY until 70 % of the limit is reached. 0 = only the general limit
   * of 128 MiB per replica. Default 0.
   */
  readonly maxInMemLogBytes?: number;
  /**
   * A leader refuses to promote a non-voting member that is silent or lags by more entries than this. Default 1,000.
   */
  readonly promotionMaxLagEntries?: number;
  /**
   * A leader refuses a membership change if the reachable members would be no quorum afterwards (DL_ERR_UNSAFE). A new
   * voter on which the quorum would depend joins as a non-voting member and is promoted when it has caught up. Default
   * true.
   */
  readonly strictReconfig?: boolean;
  /**
   * While this replica leads, promotes every non-voting member that has caught up. Default: off. Not for managed
   * shards.
   */
  readonly autoPromote?: AutoPromote;
  /** A master manages the members of the shard. The host sets this for replicas that a master starts. Default false. */
  readonly managed?: boolean;
  /**
   * At the first start of an initial member: take part without asking the other members whether this replica ran
   * before. Only for a replica that certainly never ran: if it did, on a disk that is lost, it may vote twice. Default
   * false.
   */
  readonly assumeNew?: boolean;
}

/** Conditions for the automatic promotion of a non-voting member. */
export interface AutoPromote {
  /** Highest lag behind the leader at the end of a round, in entries. Default 100. */
  readonly maxLagEntries?: number;
  /** Consecutive rounds in which the member must keep up, each within an election timeout. Default 3. */
  readonly rounds?: number;
  /** Time after which the leader gives up. The next leader tries again. Default 600,000. */
  readonly timeoutMs?: number;
}

export type FullReplicaConfig = Required<Omit<ReplicaConfig, "autoPromote">> & {
  readonly autoPromote: PromotionPolicy | undefined;
};

/** Fills in defaults and checks every field. DL_ERR_INVALID_CONFIG names the field, its value and the valid values. */
export function completeConfig(config: ReplicaConfig): FullReplicaConfig {
  const full: FullReplicaConfig = {
    shardId: config.shardId,
    replicaId: config.replicaId,
    electionTicks: config.electionTicks ?? 10,
    heartbeatTicks: config.heartbeatTicks ?? 1,
    preVote: config.preVote ?? true,
    checkQuorum: config.checkQuorum ?? true,
    quiesce: config.quiesce ?? true,
    quiesceTicks: config.quiesceTicks ?? defaultQuiesceTicks(config),
    snapshotEntries: config.snapshotEntries ?? 10_000,
    compactionOverhead: config.compactionOverhead ?? 1_000,
    snapshotCompression: config.snapshotCompression ?? "none",
    disableAutoCompaction: config.disableAutoCompaction ?? false,
    orderedConfigChange: config.orderedConfigChange ?? false,
    entryCompression: config.entryCompression ?? "none",
    isNonVoting: config.isNonVoting ?? false,
    isWitness: config.isWitness ?? false,
    leaseRead: config.leaseRead ?? false,
    clockDriftRatio: config.clockDriftRatio ?? 0.01,
    maxInMemLogBytes: config.maxInMemLogBytes ?? 0,
    promotionMaxLagEntries: config.promotionMaxLagEntries ?? 1_000,
    strictReconfig: config.strictReconfig ?? true,
    autoPromote: config.autoPromote === undefined ? undefined : completePolicy("autoPromote", config.autoPromote),
    managed: config.managed ?? false,
    assumeNew: config.assumeNew ?? false,
  };
  checkField("shardId", full.shardId, 0, "a shard id, an integer from 0 to 2^53 - 1");
  checkField("replicaId", full.replicaId, 1, "a replica id, an integer from 1 to 2^53 - 1");
  checkField("heartbeatTicks", full.heartbeatTicks, 1, "at least 1 tick");
  checkField("electionTicks", full.electionTicks, 1, "at least 1 tick");
  checkField("quiesceTicks", full.quiesceTicks, 1, "at least 1 tick (quiesce: false is off)");
  checkField("snapshotEntries", full.snapshotEntries, 0, "0 (off) or a number of entries");
  checkField("compactionOverhead", full.compactionOverhead, 0, "a number of entries");
  checkCompression("snapshotCompression", full.snapshotCompression);
  checkCompression("entryCompression", full.entryCompression);
  checkField("maxInMemLogBytes", full.maxInMemLogBytes, 0, "0 (off) or a number of bytes");
  checkField("promotionMaxLagEntries", full.promotionMaxLagEntries, 0, "a number of entries");
  for (const name of FLAGS) {
    const value: unknown = full[name];
    if (typeof value === "boolean") continue;
    throw new OpError("DL_ERR_INVALID_CONFIG", `${name} is ${String(value)}, expected true or false`);
  }
  checkLease(full);
  if (full.autoPromote !== undefined) {
    const refusal = full.managed ? managedError(full.shardId) : checkLag(full.autoPromote, full);
    if (refusal !== undefined) throw refusal;
  }
  if (full.isWitness && full.isNonVoting) {
    throw new OpError("DL_ERR_INVALID_CONFIG", "isWitness and isNonVoting are true, expected at most one of them");
  }
  if (full.electionTicks <= 2 * full.heartbeatTicks) {
    const why = "more than 2 x heartbeatTicks, or one late heartbeat starts an election";
    throw new OpError("DL_ERR_INVALID_CONFIG", `electionTicks is ${full.electionTicks}, expected ${why}`);
  }
  return full;
}

function checkLease({ leaseRead, clockDriftRatio, checkQuorum }: FullReplicaConfig): void {
  if (!Number.isFinite(clockDriftRatio) || clockDriftRatio < 0 || clockDriftRatio > CLOCK_DRIFT_RATIO_MAX) {
    const what = `clockDriftRatio is ${String(clockDriftRatio)}, expected 0 to ${CLOCK_DRIFT_RATIO_MAX}`;
    throw new OpError("DL_ERR_INVALID_CONFIG", what);
  }
  if (!leaseRead || checkQuorum) return;
  throw new OpError("DL_ERR_INVALID_CONFIG", "leaseRead needs checkQuorum: a leader must know that it lost its lease");
}

/** Fills in defaults and checks every field. DL_ERR_INVALID_CONFIG names the field. */
export function completePolicy(name: string, policy: AutoPromote): PromotionPolicy {
  if (typeof policy !== "object" || policy === null) {
    throw new OpError("DL_ERR_INVALID_CONFIG", `${name} is ${String(policy)}, expected an object`);
  }
  const { maxLagEntries = 100, rounds = 3, timeoutMs = 600_000 } = policy;
  checkField(`${name}.maxLagEntries`, maxLagEntries, 0, "a number of entries");
  checkField(`${name}.rounds`, rounds, 1, "at least 1 round");
  checkField(`${name}.timeoutMs`, timeoutMs, 1, "at least 1 millisecond");
  return { maxLagEntries, rounds, timeoutMs };
}

/** The policy must not allow a larger lag than a promotion by request. */
export function checkLag(policy: PromotionPolicy, config: FullReplicaConfig): OpError | undefined {
  const { promotionMaxLagEntries: max } = config;
  if (policy.maxLagEntries <= max) return undefined;
  const what = `maxLagEntries is ${policy.maxLagEntries}, expected at most promotionMaxLagEntries, ${max}`;
  return new OpError("DL_ERR_INVALID_CONFIG", what);
}

export function managedError(shardId: number): OpError {
  return new OpError("DL_ERR_INVALID_OPERATION", `shard ${shardId} is managed by a master, which promotes its members`);
}

function checkCompression(name: string, value: unknown): void {
  if (isCompression(value)) return;
  throw new OpError("DL_ERR_INVALID_CONFIG", `${name} is ${String(value)}, expected none or snappy`);
}

function checkField(name: string, value: unknown, min: number, expected: string): void {
  if (isSafeUint(value) && value >= min) return;
  throw new OpError("DL_ERR_INVALID_CONFIG", `${name} is ${String(value)}, expected ${expected}`);
}

/**
 * Entries serve as heartbeats for a third of an election timeout (raft/replication.ts). By default a shard quiesces
 * before that ends, so the pulses between hosts replace its heartbeats.
 */
function defaultQuiesceTicks({ electionTicks = 10, heartbeatTicks = 1, leaseRead }: ReplicaConfig): number {
  if (leaseRead === true) return Math.ceil(electionTicks / 2);
  return Math.max(1, Math.floor(electionTicks / 3) - heartbeatTicks);
}
