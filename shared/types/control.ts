/**
 * Messages between hosts and masters as plain types. Their encoding is in proto/control.proto and shared/wire.
 *
 * `NodeHostInfo` and `ClusterInfo` contain every field of Dragonboat's IMasterClient (nodeHostAddress, region, API
 * address, cluster list, log info, pending, incomplete, config change index), and what the planner needs.
 */
import type { WriteRefusal } from "./capacity.js";
import type { DataSetId, HostId, Incarnation, Index, ReplicaId, ShardId, Target, Term } from "./ids.js";
import type { Membership, Role } from "./membership.js";
import type { KeyspaceReport } from "./object-reports.js";

/** One replica in a report of its host. */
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
  /** Nothing is applied yet, so the membership is unknown. */
  readonly pending: boolean;
  /** The membership is omitted to save bandwidth. */
  readonly incomplete: boolean;
  readonly applied: Index;
  readonly commit: Index;
  /** The last entry of its log. Undefined if the log is empty or the replica does not run. */
  readonly logEnd?: LogEnd | undefined;
  /** Replication progress of each member; only in reports of leaders. */
  readonly progress: readonly MemberProgress[];
  /** Why the replica does not run (fenced, damaged, removed); empty if it runs. */
  readonly fault: string;
  /** `index:hash` of the state. Empty if the machine has no hash, and in reports to masters. */
  readonly stateHash: string;
  /**
   * What the replica waits for, empty if nothing: for permission to take part in its shard after a start, for votes or
   * entries, or for a leader.
   */
  readonly waiting: string;
  /**
   * Replicas that do not lead report only their reads. Undefined if all values are 0, or if the host does not measure
   * them.
   */
  readonly load?: ShardLoad | undefined;
  /** Set while the replica runs and does not keep up with its shard, or is damaged. Hosts before 0.4 do not report it. */
  readonly trouble?: ApplyTrouble | undefined;
  /** Set for every running replica of objects. Hosts before 0.4 do not report it. */
  readonly split?: SplitReport | undefined;
  /** Set while the replica refuses writes for lack of disk or memory. Hosts before 0.7 do not report it. */
  readonly refusal?: WriteRefusal | undefined;
  /** Set after a crash, until the replica's data on disk is checked. It leads only if no checked voter can. */
  readonly unchecked?: boolean | undefined;
}

/** The index is the number in messages and in the state of a shard: append only. */
export const SPLIT_PHASES = ["open", "draining", "sealed", "retired", "born"] as const;

/** See docs/internals/splitting.md. Only an open shard takes commands. */
export type SplitPhase = (typeof SPLIT_PHASES)[number];

/** A shard's role in a split, according to the entries that a replica has applied. */
export interface SplitReport {
  /** The last split for which it has applied a request; 0 if there was none. */
  readonly splitId: number;
  readonly phase: SplitPhase;
  /** Set only for a retired shard, so that masters that have lost their record of the split can recover it. */
  readonly children?: readonly ChildSlots[];
}

/** A child has the slots of its parent from `firstSlot` up to the first slot of the next child. */
export interface ChildSlots {
  readonly shardId: ShardId;
  readonly firstSlot: number;
}

/** Why a running replica does not apply its shard's entries in time, or should not serve the shard. */
export interface ApplyTrouble {
  /**
   * - stalled: it has made no progress for several seconds, at an entry that another voter has applied.
   * - slow: its entries keep waiting much longer than those of another voter.
   * - stuck: it has made no progress for several seconds, but is not known to be at fault. The command may hang on all
   *   replicas, or a snapshot may be delaying the leader.
   * - damaged: data of its state machine fails its checksum. Its log is intact, so it continues to vote.
   */
  readonly kind: "stalled" | "slow" | "stuck" | "damaged";
  /** The first and the last entry of the update at which the trouble began. They differ for a batch. */
  readonly index: Index;
  readonly lastIndex: Index;
  /** The host can restart the replica with a new state machine, without waiting for the old machine. */
  readonly canRestart: boolean;
  /** Only if damaged: what was found, with the name of the file. */
  readonly damage?: string;
  /** Only if damaged: true while no other voter is healthy, so that this replica keeps serving what it can read. */
  readonly servesOn?: boolean;
}

/** Completes the sentence "the replica is …". */
export function troubleText({ kind, index, lastIndex, damage, servesOn }: ApplyTrouble): string {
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
  /** Queries per second: in a report those of one replica, in the masters' answers those of all replicas. */
  readonly readsPerSecond: number;
  /** Size of the committed entries per second. */
  readonly bytesPerSecond: number;
  /**
   * Size of the newest snapshot or, before the first one, of the log. For an on-disk state machine, the size of its
   * directory. For objects in memory, an estimate of their encoded size with their rows. 0 if unknown.
   */
  readonly sizeBytes: number;
  /** Estimate of what a replica takes of the heap of its host. Absent if it takes none, and before version 0.5. */
  readonly heapBytes?: number;
  /** Number of objects, rows and tasks. Only shards of objects have this and the next two, from version 0.5 on. */
  readonly items?: number;
  /** Estimate of the heap that tasks, messages and stored answers take, with either storage. */
  readonly workBytes?: number;
  /** The part of `workBytes` that a split gives to both new shards. */
  readonly copiedBytes?: number;
  /** Size of the log entries that a new replica needs after the snapshot. Absent up to 128 KiB, and before version 0.9. */
  readonly logBytes?: number;
}

/**
 * The figures, besides its size, that determine how long a shard's split pauses it and how much capacity the split
 * needs.
 */
export type SplitLoad = Required<Pick<ShardLoad, "items" | "workBytes" | "copiedBytes">>;

/** The last entry of a log. Among the logs of a shard, the one with the highest (term, index) is the most complete. */
export interface LogEnd {
  readonly index: Index;
  readonly term: Term;
}

export interface MemberProgress {
  readonly replicaId: ReplicaId;
  readonly match: Index;
  /** Milliseconds since the leader last received a message from this member. */
  readonly silentMs: number;
  /** Set while the leader sends this member a snapshot. */
  readonly copy?: CopyProgress;
  /** Set in reports to masters if it has lacked committed entries for unusually long. Hosts before 0.7 do not report it. */
  readonly behindMs?: number;
}

/** Progress of a snapshot that a leader sends to a member. */
export interface CopyProgress {
  readonly sentBytes: number;
  /** Estimated for an on-disk state machine; 0 if unknown. */
  readonly totalBytes: number;
  /** Mean since the transfer began or was resumed. */
  readonly bytesPerSecond: number;
}

/** A replica with data on this host, running or not. */
export interface LogInfo {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
}

/** Another host to which the reporting host keeps a connection, to test whether they reach each other. */
export interface PeerContact {
  readonly hostId: HostId;
  /** Both sides have accepted the connection. */
  readonly connected: boolean;
  /** How long the connection has been failing, in milliseconds. */
  readonly failingMs: number;
  /** The last error; empty while connected. */
  readonly why: string;
  /** Time from a message to its acknowledgement, in microseconds; 0 or undefined if unknown. */
  readonly roundTripMicros?: number;
}

/** A host with members of shards that the reporting host leads, from which nothing arrives. */
export interface SilentPeer {
  readonly target: Target;
  readonly silentMs: number;
  /** The reporting host has no connection to it either. Hosts before 0.7 do not report it. */
  readonly unreachable?: boolean;
}

/** A host's report of its state. */
export interface NodeHostInfo {
  readonly deploymentId: number;
  readonly hostId: HostId;
  readonly dataSetId: DataSetId;
  readonly incarnation: Incarnation;
  /** Number of this report, counted from 1 for each incarnation. */
  readonly sequence: number;
  /** Unused: always 0 and "". Changes since the last report are sent as a HostDelta. */
  readonly stateVersion: number;
  readonly digest: string;
  readonly raftAddress: string;
  readonly apiAddress: string;
  readonly region: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly apps: readonly string[];
  readonly clusterInfo: readonly ClusterInfo[];
  readonly logInfoIncluded: boolean;
  readonly logInfo: readonly LogInfo[];
  /** Hosts from which leaders on this host get no messages: independent evidence that they are down. */
  readonly silentPeers: readonly SilentPeer[];
  /** Connections to other hosts, also without a common shard. Undefined if the host does not test them. */
  readonly contacts?: readonly PeerContact[] | undefined;
  /** The host is shutting down normally. */
  readonly stopping: boolean;
  /** Highest master fence that the host has accepted (see RequestFence). Both are 0 if there was none. */
  readonly highestMasterLineage: number;
  readonly highestMasterTerm: Term;
  /**
   * The error code and the reason why no replica in this directory may run: it is an outdated copy, or two processes
   * use it. Empty if there is no such fault.
   */
  readonly directoryFault: string;
  /** WAL sequence found when this incarnation started. */
  readonly recoveredSequence: number;
  /** Highest durable WAL sequence. */
  readonly durableSequence: number;
  /** The kinds of requests that the host supports: see CONTROL_LEVEL. */
  readonly controlLevel: number;
  /** Package version of the host; "0.1" if the host does not report it. */
  readonly version: string;
  /** Highest feature level that the host supports; 1 if the host does not report it. */
  readonly featureLevel: number;
  /** Clock of the machine in milliseconds since 1970; 0 or absent if the host does not report it. */
  readonly clockMs?: number;
  /** The time that the host has from the masters, in milliseconds since 1970; 0 or absent if it has none. */
  readonly timeMs?: number;
  /** Time since the start of the host; 0 or undefined if unknown. */
  readonly uptimeMs?: number | undefined;
  readonly load: HostLoad;
  /** The keyspaces that have a replica on the host. Absent if there are none, and for version 0.2. */
  readonly keyspaces?: readonly KeyspaceReport[];
  /** Absent without certificates, and before version 0.4. */
  readonly certificate?: CertificateExpiry;
  /** Refused changes of certificate or token files, and ports that are open without certificates. Absent if none. */
  readonly accessWarnings?: readonly string[];
}

/** When the certificate of a process expires, and the first of the CAs above it, in milliseconds since 1970. */
export interface CertificateExpiry {
  readonly expiresAtMs: number;
  readonly caExpiresAtMs: number;
}

/**
 * The changes since the host's last report, for masters that accept deltas: they keep the regular reports of a host
 * with a thousand replicas small. Masters compare the sums with their own, and request what was lost.
 */
export interface HostDelta {
  /** Like a full report, but `clusterInfo` has only changed rows and the rows of `buckets`. */
  readonly info: NodeHostInfo;
  /** Replicas that were reported before and are gone. */
  readonly gone: readonly LogInfo[];
  /**
   * Buckets (report-sums.ts) of which this report has all rows. Other rows reported earlier in these buckets are gone.
   */
  readonly buckets: readonly number[];
  /** For each bucket, the sum over its rows as last reported. */
  readonly sums: readonly number[];
  /** Sum over all replicas with data here, whether or not this report lists them. */
  readonly logSum: number;
}

export interface HostLoad {
  readonly replicas: number;
  readonly leaders: number;
  readonly diskUsedBytes: number;
  readonly diskFreeBytes: number;
  readonly rssBytes: number;
  /** Average time of a durable write of the log over some seconds; 0 if unknown. */
  readonly diskWriteMs: number;
  /** Average delay of the event loop. */
  readonly loopDelayMs: number;
  /** Percentage of one core. */
  readonly cpuPercent: number;
  /** Usable size of the file system, used or free, by anyone. 0 if unknown, as from version 0.1. */
  readonly diskSizeBytes: number;
  /** The disk of the data directory, if the figures above are those of a log on another disk. From version 0.6 on. */
  readonly dataFreeBytes?: number;
  readonly dataSizeBytes?: number;
  /** Writes are refused because the log's disk is full. */
  readonly diskFull: boolean;
  /** Entries per second that leaders on this host have committed since the last report. */
  readonly writesPerSecond: number;
  /**
   * Average time in microseconds from a proposal on this host to its answer, over some seconds; 0 if there were none.
   */
  readonly writeMicros?: number;
  /**
   * Used heap after the last full collection, with an estimate of what the shards have gained since, and its limit.
   * Absent before version 0.4.
   */
  readonly heapLiveBytes?: number;
  readonly heapLimitBytes?: number;
  /** Estimate of the part that the shards take. Absent before version 0.5. */
  readonly heapDataBytes?: number;
  /** Its shards in memory take only deletions, because the heap is full. */
  readonly heapFull?: boolean;
  /** Present while the host gets more calls than it can serve. Hosts before version 0.8 never report it. */
  readonly overload?: HostOverload;
}

/** The overload of a host, averaged over those of the last ten seconds in which it was overloaded. */
export interface HostOverload {
  /** Calls that the host or its clients have rejected, because they could not be answered in time. */
  readonly rejectedPerSecond: number;
  /** The share of the event loop that queries and the commands of objects take. */
  readonly busyPercent: number;
  /** Up to five shards that cause most of the load, the hottest first. */
  readonly shardIds: ShardId[];
}

/** Settings with which a host must run the replicas of a shard. */
export interface ReplicaSettings {
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  /** Number of applied entries between automatic snapshots; 0 turns them off. */
  readonly snapshotEntries: number;
  readonly compactionOverhead: number;
}

/** The host checks these values before it executes a request. On a mismatch it answers DL_ERR_FENCED. */
export interface RequestFence {
  readonly deploymentId: number;
  /** A host remembers the highest pair (shard 0 lineage, master term), and refuses requests with a lower one. */
  readonly masterLineage: number;
  readonly masterTerm: Term;
  readonly hostId: HostId;
  readonly incarnation: number;
  readonly dataSetId: DataSetId;
  /** Time after receipt within which the host may start the request, in milliseconds. */
  readonly ttlMs: number;
}

/**
 * The `controlLevel` that hosts of this version report, like all hosts of the upgrade window. A host cannot decode an
 * unknown kind of request, so each new kind needs a new level, and masters must send it only to hosts that report that
 * level.
 */
export const CONTROL_LEVEL = 5;

export type HostAction =
  /** First start of an initial member. */
  | {
      readonly kind: "create";
      readonly replicaId: ReplicaId;
      readonly app: string;
      readonly settings: ReplicaSettings;
      readonly initial: ReadonlyMap<ReplicaId, Target>;
    }
  /** First start of a member that was added later. */
  | { readonly kind: "join"; readonly replicaId: ReplicaId; readonly app: string; readonly settings: ReplicaSettings }
  /** Restarts a replica that has data on this host. A running replica is not affected, unless its update hangs. */
  | { readonly kind: "restart"; readonly replicaId: ReplicaId }
  /** First start of a witness. */
  | { readonly kind: "joinWitness"; readonly replicaId: ReplicaId; readonly settings: ReplicaSettings }
  /**
   * After a loss of quorum: the replica becomes the only member, with lineage + 1. Refused if its log does not end at
   * `logEnd`, because then the shard had a quorum again.
   */
  | {
      readonly kind: "goOnAlone";
      readonly replicaId: ReplicaId;
      readonly lineage: number;
      readonly logEnd: LogEnd;
    }
  /** After the loss of all members: the replica is made from an exported snapshot, as the only member. */
  | {
      readonly kind: "restore";
      readonly replicaId: ReplicaId;
      /** Directory of the export, as this host sees it. */
      readonly from: string;
      /** Minimum lineage of the new membership. */
      readonly lineage: number;
    }
  /** Requests for a split of an object shard, which this replica proposes. */
  | { readonly kind: "freeze" | "thaw"; readonly replicaId: ReplicaId; readonly splitId: number }
  | {
      readonly kind: "retire";
      readonly replicaId: ReplicaId;
      readonly splitId: number;
      readonly children: readonly ChildSlots[];
    }
  /**
   * First start of the replicas of new shards, which are made from this host's sealed replica of their parent. The
   * request and `replicaId` name the first child, so that a request to the parent does not wait for this request.
   */
  | {
      readonly kind: "createChildren";
      readonly replicaId: ReplicaId;
      readonly parentShardId: ShardId;
      readonly splitId: number;
      readonly settings: ReplicaSettings;
      readonly children: readonly NewChild[];
    }
  /** Transfers the leadership from this host's replica to another voter. */
  | { readonly kind: "transferLeader"; readonly replicaId: ReplicaId }
  | {
      readonly kind: "addNonVoting" | "addWitness";
      readonly replicaId: ReplicaId;
      readonly target: Target;
      readonly configChangeIndex: Index;
    }
  /** Promotes a non-voting member that has caught up. */
  | {
      readonly kind: "promote";
      readonly replicaId: ReplicaId;
      readonly target: Target;
      readonly configChangeIndex: Index;
    }
  | { readonly kind: "remove"; readonly replicaId: ReplicaId; readonly configChangeIndex: Index }
  /** Stops a replica that is not a member any more. Its data stays until `removeData`. */
  | { readonly kind: "stop"; readonly replicaId: ReplicaId }
  /** Stops a replica that is not a member, if necessary, and deletes its data. */
  | { readonly kind: "removeData"; readonly replicaId: ReplicaId };

/** The replica of a new shard that a split makes on one host. */
export interface NewChild {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly membership: Membership;
  /** Both ends are included. */
  readonly firstSlot: number;
  readonly lastSlot: number;
  /** This replica campaigns immediately. The others wait for an election timeout. */
  readonly leadsFirst: boolean;
}

/** A request of a master to one host. Delivered at least once, idempotent, fenced. */
export interface HostRequest {
  /** Unique per operation, step and attempt. A host that has executed the request only repeats its answer. */
  readonly requestId: string;
  readonly operationId: number;
  readonly shardId: ShardId;
  readonly fence: RequestFence;
  readonly action: HostAction;
}

/** The host's answer. Only a hint for the master: a step is complete when reports show its effect. */
export interface HostResult {
  readonly requestId: string;
  readonly hostId: HostId;
  readonly ok: boolean;
  /** An error code if not `ok`. */
  readonly code: string;
  readonly detail: string;
}

export interface ReportRefusal {
  /** DL_ERR_DATA_STALE, DL_ERR_HOST_CLONED or DL_ERR_HOST_REMOVED. */
  readonly code: string;
  readonly detail: string;
}

/** A master's answer to a report. */
export interface ReportReply {
  /** Fence of the leading master; 0 if the answering master is not the leader. */
  readonly masterTerm: Term;
  readonly masterLineage: number;
  /** Open requests for this host. They are repeated until they are done or replaced. */
  readonly requests: readonly HostRequest[];
  /** Set if the masters know that the reporting directory is an old copy, or in use twice. */
  readonly refusal: ReportRefusal | undefined;
  /** Buckets of which the next report must have all rows. */
  readonly pullBuckets: readonly number[];
  /** The next report must be a full one. */
  readonly pullAll: boolean;
  /** Time of the deployment in milliseconds since 1970; 0 or absent if the masters do not know it. */
  readonly timeMs?: number;
  /** Silence after which the masters replace the replicas of a host; 0 or absent if unknown. */
  readonly downAfterMs?: number;
  /** Rate at which the host sends, and receives, snapshots; 0 or absent = by its own setting. */
  readonly snapshotBytesPerSecond?: number;
  /** Feature level in force; 0 or absent from masters before 0.3. */
  readonly featureLevel?: number;
}

/** The registry: addresses of hosts, and placement of shards. Every host and client keeps a copy. */
export interface RegistryView {
  readonly revision: number;
  readonly hosts: readonly RegistryHost[];
  readonly removedHostIds: readonly HostId[];
  readonly shards: readonly RegistryShard[];
  /** In answers: the next page begins after this id; 0 if there is no further page. */
  readonly nextShardId: ShardId;
  /**
   * The view is complete for ids above `afterShardId` up to `throughShardId`: a shard in this range that is not listed
   * does not exist. If both are 0, it is complete for no range.
   */
  readonly afterShardId: ShardId;
  readonly throughShardId: ShardId;
  /** All keyspaces whose shards are not all created yet. Absent if there are none. */
  readonly creatingKeyspaces?: readonly string[];
  /**
   * The default keyspace, for clients that name none: the last keyspace to have been the only one. Set only if there
   * are several.
   */
  readonly defaultKeyspace?: string;
}

/** A host in the registry. */
export interface RegistryHost {
  readonly hostId: HostId;
  readonly raftAddress: string;
  /** Address of its gRPC API, "" if it has none. */
  readonly apiAddress: string;
  /** Number of its starts. */
  readonly incarnation: number;
}

/** Changes of a registry. */
export interface RegistryChange {
  /** Increases with every decision of the masters. */
  readonly revision: number;
  /** New or changed hosts, in their current state. */
  readonly hosts: readonly RegistryHost[];
  readonly removedHostIds: readonly HostId[];
  /** New or changed shards, in their current state. */
  readonly shards: readonly RegistryShard[];
  readonly removedShardIds: readonly ShardId[];
  /** No further change was waiting: after this one, the reader is up to date. */
  readonly isCurrent: boolean;
  /** The registry is complete: whatever was not listed so far does not exist. */
  readonly isComplete: boolean;
  /** All keyspaces whose shards are not all created yet, even if that has not changed. Absent if there are none. */
  readonly creatingKeyspaces?: readonly string[];
  /**
   * The default keyspace, for clients that name none: the last keyspace to have been the only one. Set only if there
   * are several.
   */
  readonly defaultKeyspace?: string;
  /** Time of the host that sent the change, in milliseconds since 1970; 0 or absent if unknown. */
  readonly timeMs?: number;
}

/** A shard in the registry. */
export interface RegistryShard {
  readonly shardId: ShardId;
  /** Name given at its creation, "" if none. */
  readonly name: string;
  readonly app: string;
  readonly configChangeIndex: Index;
  /** 0 if unknown. */
  readonly leaderReplicaId: ReplicaId;
  readonly leaderTerm: Term;
  readonly replicas: readonly { readonly replicaId: ReplicaId; readonly hostId: HostId; readonly role: Role }[];
  /** Absent if the shard belongs to no keyspace. */
  readonly slots?: ShardSlots;
  /** Replaces `slots` if the keyspace was restored from a backup. Clients of version 0.2 do not see it. */
  readonly copySlots?: ShardSlots;
  /** Replaces `slots` after a split: the slots that the shard had. It forwards calls to the shards that have them. */
  readonly retiredSlots?: ShardSlots;
}

/** The slots of a keyspace that belong to one shard, both ends included. */
export interface ShardSlots {
  readonly keyspace: string;
  readonly firstSlot: number;
  readonly lastSlot: number;
}
