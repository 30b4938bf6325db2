/**
 * A host's report and the masters' reply as plain types. Their encoding is in proto/control.proto and shared/wire.
 *
 * `NodeHostInfo` and `ClusterInfo` contain what the masters need for planning. They also contain every field of
 * IMasterClient in Dragonboat, a multi-group Raft library for Go: nodeHostAddress, region, API address, cluster list,
 * log info, pending, incomplete and config change index.
 */

import type { Ancestry } from "./deployment.js";
import type { HostRequest } from "./host-request.js";
import type { DataSetId, HostId, Incarnation, ShardId, Target, Term } from "./ids.js";
import type { KeyspaceReport } from "./object-reports.js";
import type { ClusterInfo, LogInfo } from "./replica-report.js";
import type { AssignedLimits } from "./shard-limits.js";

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
  /** The label for which the host is reserved, such as "pool=big". Undefined if the host takes any shard. */
  readonly reserved?: string | undefined;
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
  /**
   * Only in a delta: for how long the applied indexes of the omitted replicas may have been outdated. Absent if all are
   * current.
   */
  readonly appliedAgeMs?: number;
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
  /** `digestOfLimits` of the limits that the host has stored. Absent if it has none. */
  readonly limitsDigest?: number;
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
  /** In a host's report, the size of its Raft log. In the masters' answers, the used space of the whole file system. */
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
  /** Set if the report's `limitsDigest` is outdated. Replaces all limits that the host has. */
  readonly limits?: readonly AssignedLimits[];
  /** Absent below feature level 12. */
  readonly ancestry?: Ancestry;
}
