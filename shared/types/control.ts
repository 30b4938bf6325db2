/**
 * Messages between hosts and masters as plain types. Their encoding is in proto/control.proto and shared/wire.
 *
 * `NodeHostInfo` and `ClusterInfo` contain what the masters need for planning. They also contain every field of
 * IMasterClient in Dragonboat, a multi-group Raft library for Go: nodeHostAddress, region, API address, cluster list,
 * log info, pending, incomplete and config change index.
 */
import type { WriteRefusal } from "./capacity.js";
import type { DataSetId, HostId, Incarnation, Index, ReplicaId, ShardId, Target, Term } from "./ids.js";
import type { Membership, Role } from "./membership.js";
import type { KeyspaceReport } from "./object-reports.js";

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
   * Set after a crash, until the replica's data on disk has been checked. Until then, the replica leads only if no
   * voter with checked data can.
   */
  readonly unchecked?: boolean | undefined;
  /**
   * Set for ten minutes on a former leader, if a program has made it transfer the leadership of `term` to this replica
   * id. Leader balancing does not move such a leader.
   */
  readonly chosenLeaderId?: ReplicaId | undefined;
  /**
   * How often in a row the app's `whileLeader` has thrown on this leader. Absent if it has not, and once a run has
   * returned or has lasted for a minute. Hosts before 0.10 do not report it.
   */
  readonly leaderRunFailures?: number | undefined;
}

/**
 * The phases of a shard in a split. A phase is stored and sent as its position in this list, so new phases must be
 * added at the end.
 */
export const SPLIT_PHASES = ["open", "draining", "sealed", "retired", "born"] as const;

/** A shard's phase in a split; see docs/internals/splitting.md. A shard accepts commands only in the phase "open". */
export type SplitPhase = (typeof SPLIT_PHASES)[number];

/** A shard's role in a split, according to the entries that a replica has applied. */
export interface SplitReport {
  /**
   * The id of the latest split that this replica knows of; 0 if there was none. That is either the split that created
   * the shard, or a split of this shard of which the replica has applied a step (freeze, thaw or retire).
   */
  readonly splitId: number;
  readonly phase: SplitPhase;
  /**
   * The new shards. Set only in the phase "retired", so that the masters can rebuild their record of the split if they
   * lose that record.
   */
  readonly children?: readonly ChildSlots[];
}

/**
 * One of the new shards of a split. Keys are hashed to slots, and this shard gets the original shard's slots from
 * `firstSlot` up to the `firstSlot` of the next child.
 */
export interface ChildSlots {
  readonly shardId: ShardId;
  readonly firstSlot: number;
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
   * Number of objects, rows and tasks. Only object shards report `items`, `workBytes` and `copiedBytes`.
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
}

/**
 * The figures that, together with a shard's size, determine the cost of splitting it: how long the split pauses the
 * shard, and how much capacity the split needs.
 */
export type SplitCostFactors = Required<Pick<ShardLoad, "items" | "workBytes" | "copiedBytes">>;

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
  /**
   * How long the member has been missing committed entries. A short lag is normal, so reports to masters include this
   * field only if the lag is unusually long. The exception is a new member that had no log entries when its lag began:
   * any lag of such a member is reported.
   */
  readonly behindMs?: number;
}

/** Progress of a snapshot that a leader sends to a member. */
export interface SnapshotTransferProgress {
  readonly sentBytes: number;
  /** Estimated for an on-disk state machine; 0 if unknown. */
  readonly totalBytes: number;
  /** The average rate since the transfer began or was resumed. */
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
  /** True if both sides have accepted the connection. */
  readonly connected: boolean;
  /** How long the connection has been failing, in milliseconds. */
  readonly failingMs: number;
  /** The last error; empty while connected. */
  readonly why: string;
  /** Time from a message to its acknowledgement, in microseconds; 0 or undefined if unknown. */
  readonly roundTripMicros?: number;
}

/**
 * A peer host from which the reporting host receives no messages. Messages are expected, because the peer has members
 * of shards that the reporting host leads.
 */
export interface SilentPeer {
  readonly target: Target;
  readonly silentMs: number;
  /** True if the reporting host also has no connection to the silent host. */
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
  /** Unused: always 0. Changes since the last report are sent as a HostDelta instead. */
  readonly stateVersion: number;
  /** Unused: always "". */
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
  /**
   * The state of this host's connections to other hosts, including hosts with which it shares no shard. Undefined if
   * the host does not test connections.
   */
  readonly contacts?: readonly PeerContact[] | undefined;
  /** True if the host is shutting down gracefully. */
  readonly stopping: boolean;
  /**
   * Each request of a master carries the lineage and the term of shard 0 (see RequestFence). The host remembers the
   * highest such pair that it has accepted. This field is the lineage of that pair; 0 if there was no request.
   */
  readonly highestMasterLineage: number;
  /** The term of the highest accepted (lineage, term) pair, see `highestMasterLineage`; 0 if there was no request. */
  readonly highestMasterTerm: Term;
  /**
   * The error code and the reason why no replica in the host's data directory may run: the directory is an outdated
   * copy, or two processes use it. Empty if the directory has no such fault.
   */
  readonly directoryFault: string;
  /**
   * The sequence number up to which the host recovered its write-ahead log when this incarnation started. If it is
   * below a `durableSequence` that the host has reported earlier, the masters know that the data directory is stale.
   */
  readonly recoveredSequence: number;
  /** The highest sequence number of the write-ahead log that is durable. */
  readonly durableSequence: number;
  /** The kinds of requests that the host supports: see HOST_REQUEST_PROTOCOL_LEVEL. */
  readonly controlLevel: number;
  /** Package version of the host; "0.1" if the host does not report it. */
  readonly version: string;
  /** Highest feature level that the host supports; 1 if the host does not report it. */
  readonly featureLevel: number;
  /** Clock of the machine in milliseconds since 1970; 0 or absent if the host does not report it. */
  readonly clockMs?: number;
  /**
   * The deployment time (the median of the machines' clocks) that the host has learned from the masters, in
   * milliseconds since 1970; 0 or absent if unknown.
   */
  readonly timeMs?: number;
  /** Time since the start of the host; 0 or undefined if unknown. */
  readonly uptimeMs?: number | undefined;
  readonly load: HostLoad;
  /** The keyspaces that have a replica on the host. Absent if there are none. */
  readonly keyspaces?: readonly KeyspaceReport[];
  /** When the host's certificate expires. Absent if it has no certificate. */
  readonly certificate?: CertificateExpiry;
  /**
   * Warnings about rejected changes of certificate or token files, and about ports that are open without certificates.
   * Absent if there are none.
   */
  readonly accessWarnings?: readonly string[];
}

/** The expiry of a process's certificate, and the earliest expiry among its CAs, in milliseconds since 1970. */
export interface CertificateExpiry {
  readonly expiresAtMs: number;
  readonly caExpiresAtMs: number;
}

/**
 * A partial report (delta), which has only the changes since the host's last report. It is sent to masters that accept
 * deltas, and keeps the regular reports of a host with a thousand replicas small.
 *
 * A delta can get lost. The masters notice that by comparing the checksums in `sums` with their own, and then request
 * the affected replica statuses again.
 */
export interface HostDelta {
  /**
   * Like a full report, but `clusterInfo` is partial. It has the replicas that have changed, plus all replicas in the
   * buckets (groups of shards) that `buckets` lists.
   */
  readonly info: NodeHostInfo;
  /** Replicas that were reported before and are gone. */
  readonly gone: readonly LogInfo[];
  /**
   * The buckets (groups of shards, see report-sums.ts) for which this report lists every replica. Any other replica
   * that was reported earlier in these buckets is gone.
   */
  readonly buckets: readonly number[];
  /** For each bucket (group of shards), the checksum of its replicas' statuses as they were last reported. */
  readonly sums: readonly number[];
  /**
   * The checksum of the host's full `logInfo`, the list of all replicas with data on this host. It is sent even if this
   * report omits the list, so that the masters can tell whether their copy of the list is outdated.
   */
  readonly logSum: number;
}

/** A host's load and resource use, as it reports them to the masters. */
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
  /**
   * Total usable size of the file system, whether free or used by any program. 0 if unknown.
   */
  readonly diskSizeBytes: number;
  /**
   * Free space on the data directory's disk. Set only if the log is on another disk. In that case, the `disk…` fields
   * describe the log's disk.
   */
  readonly dataFreeBytes?: number;
  /** Size of the data directory's disk. Set together with `dataFreeBytes`. */
  readonly dataSizeBytes?: number;
  /** True if writes are refused because the log's disk is full. */
  readonly diskFull: boolean;
  /** Entries per second that leaders on this host have committed since the last report. */
  readonly writesPerSecond: number;
  /**
   * Average time in microseconds from a proposal on this host to its answer, over some seconds; 0 if there were none.
   */
  readonly writeMicros?: number;
  /**
   * The heap in use after the last full garbage collection, plus an estimate of how much the shards have grown since.
   */
  readonly heapLiveBytes?: number;
  /** The heap limit. */
  readonly heapLimitBytes?: number;
  /** Estimated heap use of the shards. */
  readonly heapDataBytes?: number;
  /** True if the heap is full, so that the host's in-memory shards accept only deletions. */
  readonly heapFull?: boolean;
  /** Present while the host gets more calls than it can serve. */
  readonly overload?: HostOverload;
}

/** Figures of an overloaded host. They are averages over the last ten seconds, counting only the overloaded seconds. */
export interface HostOverload {
  /** Calls that the host or its clients have rejected, because they could not be answered in time. */
  readonly rejectedPerSecond: number;
  /** The percentage of the event loop's time that is spent on queries and on the commands of objects. */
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

/**
 * The values that a host checks before it executes a master's request. The check rejects requests that are outdated, or
 * that are meant for another host or incarnation. On a mismatch the host answers DL_ERR_FENCED.
 */
export interface RequestFence {
  readonly deploymentId: number;
  /**
   * The lineage of shard 0. A host remembers the highest pair of `masterLineage` and `masterTerm` that it has seen, and
   * refuses requests with a lower pair.
   */
  readonly masterLineage: number;
  /** The term of shard 0. */
  readonly masterTerm: Term;
  readonly hostId: HostId;
  readonly incarnation: number;
  readonly dataSetId: DataSetId;
  /** Time after receipt within which the host may start the request, in milliseconds. */
  readonly ttlMs: number;
}

/**
 * Tells the masters which kinds of requests a host understands. Hosts report this value as `controlLevel`.
 *
 * A host cannot decode an unknown kind of request. So adding a kind requires raising this level, and masters must send
 * the new kind only to hosts that report the new level. At present the levels do not differ: all older versions that
 * may run alongside this version report this value too.
 */
export const HOST_REQUEST_PROTOCOL_LEVEL = 5;

/** What a master asks a host to do with a replica. */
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
  /**
   * Restarts a replica that has data on this host. A running replica is not affected, unless its state machine hangs in
   * an update and can be replaced (`ApplyTrouble.canRestart`). In that case the replica is stopped, and started again.
   */
  | { readonly kind: "restart"; readonly replicaId: ReplicaId }
  /** First start of a witness. */
  | { readonly kind: "joinWitness"; readonly replicaId: ReplicaId; readonly settings: ReplicaSettings }
  /**
   * Recovers from a loss of quorum: the replica becomes the only member, with lineage + 1. The request is refused if
   * the replica's log does not end at `logEnd`, because a changed log shows that the shard has had a quorum again.
   */
  | {
      readonly kind: "goOnAlone";
      readonly replicaId: ReplicaId;
      readonly lineage: number;
      readonly logEnd: LogEnd;
    }
  /** Recovers from the loss of all members: creates the replica from an exported snapshot, as the only member. */
  | {
      readonly kind: "restore";
      readonly replicaId: ReplicaId;
      /** Directory of the export, as this host sees it. */
      readonly from: string;
      /** Minimum lineage of the new membership. */
      readonly lineage: number;
    }
  /**
   * Steps in the split of an object shard (docs/internals/splitting.md). The replica proposes the step to its shard.
   */
  | { readonly kind: "freeze" | "thaw"; readonly replicaId: ReplicaId; readonly splitId: number }
  | {
      readonly kind: "retire";
      readonly replicaId: ReplicaId;
      readonly splitId: number;
      readonly children: readonly ChildSlots[];
    }
  /**
   * Creates this host's replicas of the new shards of a split, from its replica of the original shard. That replica is
   * in the phase "sealed", and no longer changes.
   *
   * The request's shard id and `replicaId` name the first new shard, not the original shard. The reason is that a host
   * runs the requests for one shard in order: if this request named the original shard, other requests to that shard
   * would have to wait behind it.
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
      /** Only for `addWitness`: the witness that the new one replaces by joint consensus. */
      readonly replaces?: ReplicaId;
    }
  /** Promotes a non-voting member that has caught up. */
  | {
      readonly kind: "promote";
      readonly replicaId: ReplicaId;
      readonly target: Target;
      readonly configChangeIndex: Index;
      /** The voter that the member replaces by joint consensus. */
      readonly replaces?: ReplicaId;
    }
  | { readonly kind: "remove"; readonly replicaId: ReplicaId; readonly configChangeIndex: Index }
  /** Stops a replica that is not a member any more. Its data stays until `removeData`. */
  | {
      readonly kind: "stop";
      readonly replicaId: ReplicaId;
      /**
       * The shard's lineage, if the replica has an older one. The host then keeps reporting the end of the replica's
       * log, for another recovery. Hosts before 0.11 only stop the replica.
       */
      readonly supersededBy?: number;
    }
  /** Deletes the data of a replica that is not a member. If the replica still runs, it is stopped first. */
  | { readonly kind: "removeData"; readonly replicaId: ReplicaId };

/** The replica of a new shard that a split makes on one host. */
export interface NewChild {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly membership: Membership;
  /** The new shard's range of slots, including both ends. */
  readonly firstSlot: number;
  readonly lastSlot: number;
  /** True if this replica starts an election immediately. The other replicas wait for an election timeout. */
  readonly leadsFirst: boolean;
}

/** A request of a master to one host. It is delivered at least once, is idempotent, and is checked against `fence`. */
export interface HostRequest {
  /**
   * Unique per operation, step and attempt. If a host receives a request that it has already executed, it repeats its
   * answer and does not execute the request again.
   */
  readonly requestId: string;
  readonly operationId: number;
  readonly shardId: ShardId;
  readonly fence: RequestFence;
  readonly action: HostAction;
  /**
   * If the action starts a new replica: the hosts of the other members. The host stores their addresses before it
   * starts the replica, so that the replica can reach these members even if the masters fail immediately afterwards.
   */
  readonly peers?: readonly RegistryHost[];
}

/**
 * The host's answer to a request. It is only a hint for the master: a step is complete when reports show its effect.
 */
export interface HostResult {
  readonly requestId: string;
  readonly hostId: HostId;
  readonly ok: boolean;
  /** An error code if not `ok`. */
  readonly code: string;
  readonly detail: string;
}

/** Why the masters refuse a host's report: its data directory is outdated or cloned, or the host was removed. */
export interface ReportRefusal {
  /** DL_ERR_DATA_STALE, DL_ERR_HOST_CLONED or DL_ERR_HOST_REMOVED. */
  readonly code: string;
  readonly detail: string;
}

/** A master's answer to a report. */
export interface ReportReply {
  /** The term of shard 0 (see RequestFence); 0 if the answering master is not the leader. */
  readonly masterTerm: Term;
  /** The lineage of shard 0 (see RequestFence); 0 if the answering master is not the leader. */
  readonly masterLineage: number;
  /** The pending requests for this host. They are repeated until they are done or replaced. */
  readonly requests: readonly HostRequest[];
  /** Set if the masters know that the host's data directory is an outdated copy, or that two processes use it. */
  readonly refusal: ReportRefusal | undefined;
  /** The buckets (groups of shards, see report-sums.ts) for which the next report must list every replica. */
  readonly pullBuckets: readonly number[];
  /** True if the next report must be a full report instead of a delta. */
  readonly pullAll: boolean;
  /** Time of the deployment in milliseconds since 1970; 0 or absent if the masters do not know it. */
  readonly timeMs?: number;
  /** How long a host may send no reports before the masters replace its replicas; 0 or absent if unknown. */
  readonly downAfterMs?: number;
  /**
   * Bandwidth limit for the snapshots that the host sends, and for those it receives. If 0 or absent, the host's own
   * setting applies.
   */
  readonly snapshotBytesPerSecond?: number;
  /** The deployment's current feature level. */
  readonly featureLevel?: number;
}

/** The registry: addresses of hosts, and placement of shards. Every host and client keeps a copy. */
export interface RegistryView {
  readonly revision: number;
  readonly hosts: readonly RegistryHost[];
  readonly removedHostIds: readonly HostId[];
  readonly shards: readonly RegistryShard[];
  /** In the answer to a page request: the next page begins after this shard id; 0 if there is no further page. */
  readonly nextShardId: ShardId;
  /**
   * The view lists every existing shard whose id is above `afterShardId` and at most `throughShardId`. If both are 0,
   * the view is not known to be complete for any range of ids.
   */
  readonly afterShardId: ShardId;
  readonly throughShardId: ShardId;
  /** All keyspaces whose shards are not all created yet. Absent if there are none. */
  readonly creatingKeyspaces?: readonly string[];
  /**
   * The keyspace that clients use if they do not name one. Set only if there are several keyspaces. Whenever a
   * deployment has a single keyspace, that keyspace becomes the default, and stays the default when others are added.
   * For example, if `a` is created and then `b`, the default is `a`.
   */
  readonly defaultKeyspace?: string;
}

/** A host in the registry, which lists the addresses of hosts and the placement of shards. */
export interface RegistryHost {
  readonly hostId: HostId;
  readonly raftAddress: string;
  /** Address of its gRPC API, "" if it has none. */
  readonly apiAddress: string;
  /** How often the host has started on its data directory. */
  readonly incarnation: number;
}

/** An update of the registry (addresses of hosts, placement of shards): what has changed since the last update. */
export interface RegistryChange {
  /** Increases with every decision of the masters. */
  readonly revision: number;
  /** New or changed hosts, in their current state. */
  readonly hosts: readonly RegistryHost[];
  readonly removedHostIds: readonly HostId[];
  /** New or changed shards, in their current state. */
  readonly shards: readonly RegistryShard[];
  readonly removedShardIds: readonly ShardId[];
  /** True if no further change was waiting, so that the reader is up to date after this change. */
  readonly isCurrent: boolean;
  /**
   * True if the changes so far cover the whole registry. Only then may the reader conclude that a host or shard does
   * not exist because no change has listed it.
   */
  readonly isComplete: boolean;
  /**
   * All keyspaces whose shards are not all created yet. Every update has the whole list, even if the list has not
   * changed. Absent if there are none.
   */
  readonly creatingKeyspaces?: readonly string[];
  /**
   * The keyspace that clients use if they do not name one. Set only if there are several keyspaces. Whenever a
   * deployment has a single keyspace, that keyspace becomes the default, and stays the default when others are added.
   * For example, if `a` is created and then `b`, the default is `a`.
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
  /** The replica id of the leader; 0 if unknown. */
  readonly leaderReplicaId: ReplicaId;
  readonly leaderTerm: Term;
  readonly replicas: readonly { readonly replicaId: ReplicaId; readonly hostId: HostId; readonly role: Role }[];
  /**
   * The range of slots (keys are hashed to slots) that the shard serves. Absent if the shard belongs to no keyspace.
   */
  readonly slots?: ShardSlots;
  /**
   * Set instead of `slots` if the keyspace was restored from a backup, and has not been promoted to an ordinary
   * keyspace. Only clients that name that keyspace may use it.
   */
  readonly copySlots?: ShardSlots;
  /**
   * Set instead of `slots` after the shard was split: the slots that it used to have. The shard forwards calls to the
   * shards that have these slots now.
   */
  readonly retiredSlots?: ShardSlots;
}

/** The range of a keyspace's slots that one shard serves, including both ends. Every key is hashed to a slot. */
export interface ShardSlots {
  readonly keyspace: string;
  readonly firstSlot: number;
  readonly lastSlot: number;
}
