/** The interfaces that the engine gets from its creator, and those that each replica gets from the engine. */

import type { Env, Logger } from "../../../shared/env/env.js";
import type { BlockBuilder } from "../../../shared/raft/block.js";
import type { WireMessage } from "../../../shared/raft/message.js";
import type { TimeSlicer } from "../../../shared/scheduling/time-slicer.js";
import type { UncommittedChangeBudget } from "../../../shared/types/change-budget.js";
import type { HostId, ReplicaId, Target, TimeMs } from "../../../shared/types/ids.js";
import type { Membership } from "../../../shared/types/membership.js";
import type { ClusterInfo } from "../../../shared/types/replica-report.js";
import type { SharedStoreResources } from "../../../shared/types/storage.js";
import type { LogDb, LogUpdate, ReplicaKey } from "../../logdb/port.js";
import type { LogDiskUsageReporter } from "../../logdb/types.js";
import type { MachinePlace } from "../../rsm/state-machine.js";
import type { SnapshotStore } from "../../rsm/types.js";
import type { Transport } from "../../transport/port.js";
import type { LatencyMeters } from "../diagnostics/latency-sampler.js";
import type { LeaderlessShards } from "../diagnostics/leaderless-shards.js";
import type { QuiescenceHostWatch } from "../quiesce/host-watch.js";
import type { SnapshotRateLimiter } from "../snapshot-limits/rate-limiter.js";
import type { SendSlots } from "../snapshot-limits/send-slots.js";
import type { WalQueue } from "../wal/wal-queue.js";
import type { EventSink } from "./events.js";
import type { DirectoryRefusal, PeerRecordStore } from "./peer-memory.js";
import type { RequestSequences } from "./request-sequences.js";

/** The dependencies and settings of an `Engine`. */
export interface EngineOptions {
  readonly env: Env;
  readonly hostId: HostId;
  /** `host:port` of a target, including this host; undefined if unknown. */
  readonly addressOf: (target: Target) => string | undefined;
  readonly logDb: LogDb;
  readonly transport: Transport;
  readonly snapshots: SnapshotStore;
  readonly machines: StateMachineDirectoryStore;
  /** Limits for all snapshot streams together, in bytes per second; 0 = no limit. */
  readonly snapshotRates: { readonly sendBytesPerSecond: number; readonly receiveBytesPerSecond: number };
  /** Length of a tick in milliseconds. */
  readonly rttMs: number;
  /** Incarnation of this host: a counter of its starts. */
  readonly incarnation: number;
  readonly peers: PeerRecordStore;
  /** Returns the feature level that all members of this replica's shard are known to support. */
  readonly featureLevelOf: (replica: { readonly replicaId: ReplicaId; readonly membership: Membership }) => number;
  /** Set if peers refused this data directory at an earlier start. No replica runs then. */
  readonly refusal?: DirectoryRefusal | undefined;
  /** Called when the log has failed. The sockets are closed already, and the outcome of pending requests is unknown. */
  readonly onFatal: (error: unknown) => void;
  readonly events?: EventSink;
  /** If true, proposals also report when they are committed (`RequestState.committed`). */
  readonly notifyCommit: boolean;
}

/** Directories of on-disk state machines. */
export interface StateMachineDirectoryStore {
  /** Creates the directory of this replica if necessary, and resolves to it. */
  prepare(key: ReplicaKey): Promise<MachinePlace>;
  remove(key: ReplicaKey): Promise<void>;
  /** Size of the files in the replica's directory. */
  sizeBytes(key: ReplicaKey): Promise<number>;
}

/** A replica with data on this host that cannot or must not start. */
export interface UnstartableReplica extends ReplicaKey {
  readonly app: string;
  readonly fault: string;
  /** Set for a replica that the masters have stopped because of its old lineage. A recovery may still need its log. */
  readonly superseded?: Pick<ClusterInfo, "lineage" | "role" | "commit" | "logEnd">;
}

/** Access to a shard's data on this host while none of its replicas run here. */
export interface StoppedShardStorage {
  readonly logDb: Pick<LogDb, "list" | "state">;
  readonly snapshots: SnapshotStore;
  /** Resolves when the update is durable. */
  append(update: LogUpdate): Promise<void>;
  /** Removes all data of a replica permanently. */
  remove(replicaId: ReplicaId): Promise<void>;
}

/** Result of `engineStats`: counts since the host was opened, and current numbers. */
export interface EngineStats {
  /** Number of timer ticks since the host was opened. */
  readonly ticks: number;
  /**
   * Number of turns since the host was opened. A turn is one pass of the engine over the replicas that have something
   * to do.
   */
  readonly turns: number;
  /** Number of replicas processed since the host was opened, summed over all turns. */
  readonly steps: number;
  readonly replicas: number;
  /** Number of quiesced replicas, which are idle and need neither heartbeats nor timers. */
  readonly resting: number;
  /** Number of quiesced replicas that have been idle for some seconds, and keep their state in a compact form. */
  readonly packed: number;
}

/** The parts of the engine that are used by a replica and by the replica's components. */
export interface ReplicaDeps {
  readonly env: Env;
  readonly logger: Logger;
  readonly logDb: LogDb & LogDiskUsageReporter;
  readonly wal: WalQueue;
  readonly snapshots: SnapshotStore;
  readonly machines: StateMachineDirectoryStore;
  readonly transport: Transport;
  readonly incarnation: number;
  readonly rttMs: number;
  readonly hosts: QuiescenceHostWatch;
  readonly leaderless: LeaderlessShards;
  readonly slicer: TimeSlicer;
  readonly diskChanges: UncommittedChangeBudget;
  readonly diskShared: SharedStoreResources;
  readonly sendSlots: SendSlots;
  readonly sendRate: SnapshotRateLimiter;
  readonly restoreRate: SnapshotRateLimiter;
  readonly featureLevelOf: EngineOptions["featureLevelOf"];
  readonly peers: PeerRecordStore;
  /** One block builder shared by all replicas. Every use is synchronous and leaves it empty. */
  readonly builder: BlockBuilder;
  readonly sequences: RequestSequences;
  readonly events: EventSink;
  readonly notifyCommit: boolean;
  readonly latency: LatencyMeters;
  /** Random number in [0, 1). */
  readonly draw: () => number;
  /** Total time during which this host could not read its messages (stall-detector.ts). */
  readonly lostMs: () => number;
  /** Resolves after `forMs` milliseconds. */
  readonly wait: (forMs: TimeMs) => Promise<void>;
  send(target: Target, message: WireMessage, mayWait?: boolean): void;
  /**
   * Runs a snapshot job as soon as it fits into the host's budget for concurrent saves (`LIMITS.snapshotSavesBudget`).
   * `cost` is how much of that budget the job uses: one of the values in `LIMITS.snapshotSaveCost`.
   */
  snapshotJob(job: () => Promise<void>, cost: number): void;
}
