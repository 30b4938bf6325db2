/** What a host reports about each of its replicas. host-report.ts has the whole report. */
import type { WriteRefusal } from "./capacity.js";
import type { Index, ReplicaId, ShardId, Term } from "./ids.js";
import type { Membership, Role } from "./membership.js";
import type { SplitReport } from "./split.js";

/** The status of one replica in a report of its host. Other code calls this status a "row" of the report. */
export interface ClusterInfo {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly app: string;
  readonly isLeader: boolean;
  /** The leader that this replica follows, 0 if unknown. */
  readonly leaderId: ReplicaId;
  readonly term: Term;
  readonly role: Role;
  /** Membership as applied by this replica; undefined if `incomplete` or `pending`. */
  readonly membership: Membership | undefined;
  /** Config change index as applied by this replica. */
  readonly configChangeIndex: Index;
  readonly lineage: number;
  /** True if the replica has not applied anything yet, so that its membership is unknown. */
  readonly pending: boolean;
  /** True if the membership is omitted to save bandwidth. */
  readonly incomplete: boolean;
  readonly applied: Index;
  readonly commit: Index;
  /** The last entry of the replica's log. Undefined if the log is empty or the replica does not run. */
  readonly logEnd?: LogEnd | undefined;
  /** Replication progress of each member; only in reports of leaders. */
  readonly progress: readonly MemberProgress[];
  /** Why the replica does not run (fenced, damaged, removed); empty if it runs. */
  readonly fault: string;
  /** The state's hash, as `index:hash`. Empty if the state machine has no hash. Always empty in reports to masters. */
  readonly stateHash: string;
  /**
   * What the replica is waiting for: votes, entries, a leader, or (after a start) permission to take part in its shard.
   * Empty if the replica is not waiting.
   */
  readonly waiting: string;
  /**
   * The load of the shard. Replicas that do not lead report only their reads. Undefined if all values are 0, or if the
   * host does not measure them.
   */
  readonly load?: ShardLoad | undefined;
  /** Set while a running replica is damaged, or does not keep up with its shard. */
  readonly trouble?: ApplyTrouble | undefined;
  /** The shard's phase in a split. Set for every running replica of an object shard. */
  readonly split?: SplitReport | undefined;
  /** Set while the replica refuses writes for lack of disk or memory. */
  readonly refusal?: WriteRefusal | undefined;
  /**
   * Set from the replica's start until it has caught up with its shard once. Until then, the replica leads and answers
   * remote reads only if no ready voter can.
   */
  readonly catchingUp?: boolean | undefined;
  /** Set after a crash, until the replica's data on disk has been checked. It has the same effect as `catchingUp`. */
  readonly unchecked?: boolean | undefined;
  /**
   * Set for ten minutes on a former leader, if a program has made it transfer the leadership of `term` to this replica
   * id. Leader balancing does not move such a leader.
   */
  readonly chosenLeaderId?: ReplicaId | undefined;
  /**
   * How often in a row the app's `whileLeader` has thrown on this leader. Absent if it has not, and once a run has
   * returned or has lasted for a minute.
   */
  readonly leaderRunFailures?: number | undefined;
  /** The replica's periods without a leader in the last hour, oldest first. Only in reports to masters. */
  readonly leaderGaps?: readonly LeaderGap[] | undefined;
}

/** Completes "the replica is …" for a replica that is not ready to serve. Empty if it is ready. */
export function unreadyText({ catchingUp, unchecked }: Pick<ClusterInfo, "catchingUp" | "unchecked">): string {
  return catchingUp === true ? "catching up" : unchecked === true ? "being checked after a crash" : "";
}

/** A period in which a replica had no contact with a leader. Times count from the start of its host, like `uptimeMs`. */
export interface LeaderGap {
  /** 0 if the period began before the host started. */
  readonly fromMs: number;
  /** Absent while the period lasts. */
  readonly toMs?: number;
  /**
   * The number of votes in the shard when the period ended, or 0 if the replica had none of them. Absent while the
   * period lasts, and from hosts of 0.11.
   */
  readonly votes?: number;
}

/** Why a running replica does not apply its shard's entries in time, or should not serve the shard. */
export interface ApplyTrouble {
  /**
   * - stalled: the replica has made no progress for several seconds, at an entry that another voter has applied.
   * - slow: its entries keep waiting much longer than those of another voter.
   * - stuck: it has made no progress for several seconds, but is not known to be at fault. The command may hang on all
   *   replicas, or a snapshot may be delaying the leader.
   * - damaged: data of its state machine fails its checksum. Its log is intact, so it continues to vote.
   */
  readonly kind: "stalled" | "slow" | "stuck" | "damaged";
  /** The first entry of the state machine update in which the trouble began. */
  readonly index: Index;
  /** The last entry of the same update. It differs from `index` if the update applies a batch of entries. */
  readonly lastIndex: Index;
  /** True if the host can restart the replica with a new state machine, without waiting for the old state machine. */
  readonly canRestart: boolean;
  /** Only if damaged: what was found, with the name of the file. */
  readonly damage?: string;
  /** Only if damaged: true while no other voter is healthy, so that this replica keeps serving what it can read. */
  readonly servesOn?: boolean;
}

/** Describes the trouble in words that complete the sentence "the replica is …". */
export function applyTroubleText({ kind, index, lastIndex, damage, servesOn }: ApplyTrouble): string {
  if (kind === "damaged")
    return `damaged (${damage})${servesOn ? ", and keeps serving because no other voter is healthy" : ""}`;
  const entries = lastIndex > index ? `entries ${index} to ${lastIndex}` : `entry ${index}`;
  if (kind === "stalled") return `stalled at ${entries}, which another voter has applied`;
  if (kind === "slow") return "slow: it applies entries much later than another voter";
  return `stuck at ${entries}: its state machine has been busy for seconds`;
}

/**
 * Load and size of a shard. Rates are means over some seconds. A report repeats the earlier values
 * until one of them has changed noticeably.
 */
export interface ShardLoad {
  /** Committed entries per second. */
  readonly writesPerSecond: number;
  /**
   * Queries per second. In a host's report, this counts the queries of one replica. In the masters' answers, it counts
   * the queries of all replicas of the shard.
   */
  readonly readsPerSecond: number;
  /** Bytes of committed entries per second. */
  readonly bytesPerSecond: number;
  /**
   * Size of the newest snapshot, or of the log if there is no snapshot yet. For an on-disk state machine, it is the
   * size of its directory. For objects in memory, it is an estimate of their encoded size, including their rows. 0 if
   * unknown.
   */
  readonly sizeBytes: number;
  /** Estimated heap use of one replica. Absent if it uses none. */
  readonly heapBytes?: number;
  /**
   * Number of objects, rows and tasks, or of key-value pairs. Only object shards have `workBytes` and `copiedBytes`.
   */
  readonly items?: number;
  /** Estimated heap use of tasks, messages and stored answers, whether the objects are kept in memory or on disk. */
  readonly workBytes?: number;
  /** The part of `workBytes` that a split copies to both new shards. */
  readonly copiedBytes?: number;
  /**
   * Size of the log entries that a new replica needs after the snapshot. Absent if that is 128 KiB or less.
   */
  readonly logBytes?: number;
  /** Set if the shard has reached its `maxBytes`, and accepts only deletions. */
  readonly isFull?: boolean;
}

/**
 * The figures that, together with a shard's size, determine the cost of splitting it: how long the split pauses the
 * shard, and how much capacity the split needs.
 */
export type SplitCostFactors = Required<Pick<ShardLoad, "items" | "workBytes" | "copiedBytes">>;
/** The built-in state machines have a method under this symbol, which returns their `SplitCostFactors`. */
export const SPLIT_COST_FACTORS_METHOD = Symbol.for("drumline.splitLoad");

/** The last entry of a log. Among the logs of a shard, the one with the highest (term, index) is the most complete. */
export interface LogEnd {
  readonly index: Index;
  readonly term: Term;
}

/** The replication progress of one member, as its leader sees it. */
export interface MemberProgress {
  readonly replicaId: ReplicaId;
  readonly match: Index;
  /** Milliseconds since the leader last received a message from this member. */
  readonly silentMs: number;
  /** Set while the leader sends this member a snapshot. */
  readonly copy?: SnapshotTransferProgress;
  /** Set while the member restores a snapshot. */
  readonly restoring?: boolean;
  /** Set from the end of a snapshot transfer until the member has caught up. Another leader might lack the entries. */
  readonly afterCopy?: boolean;
  /** Set once the leader has been sending the member old entries from its disk for a second. `totalBytes` is 0. */
  readonly log?: SnapshotTransferProgress;
  /**
   * How long the member has been missing committed entries. A short lag is normal, so reports to masters include this
   * field only if the lag is unusually long. The exception is a new member that had no log entries when its lag began:
   * any lag of such a member is reported.
   */
  readonly behindMs?: number;
}

/**
 * What a transfer mostly waits for:
 * - bandwidth: the limit `snapshotBandwidth`.
 * - clients: pauses for the sake of writes that have become slower.
 * - source: the data, which come from the sender's disk or state machine.
 * - target: the network or the receiver, which has limits of its own.
 */
export const TRANSFER_LIMITS = ["bandwidth", "clients", "source", "target"] as const;
/** What a transfer mostly waits for. */
export type TransferLimit = (typeof TRANSFER_LIMITS)[number];

/** Progress of a snapshot, or of old log entries, that a leader sends to a member. */
export interface SnapshotTransferProgress {
  readonly sentBytes: number;
  /** Estimated for an on-disk state machine; 0 if unknown. */
  readonly totalBytes: number;
  /** The average rate since the transfer began or was resumed. */
  readonly bytesPerSecond: number;
  /** Absent until the transfer has waited for anything. Hosts before 0.12 do not report it. */
  readonly limit?: TransferLimit;
}

/** A replica with data on this host, running or not. */
export interface LogInfo {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
}
