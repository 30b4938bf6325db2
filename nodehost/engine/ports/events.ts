/**
 * The events of a host. The engine and `NodeHost` publish them synchronously and never wait;
 * nodehost/api/events/event-hub.ts queues and delivers them. Every event is a new plain object.
 */
import type { ErrorCode } from "../../../shared/errors.js";
import type { HostId, Index, ReplicaId, ShardId, Target, Term } from "../../../shared/types/ids.js";

/** The replica of this host to which an event belongs. */
export interface ReplicaEvent {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
}

/** The leader of a shard, as one replica knows it. */
export interface LeaderUpdate extends ReplicaEvent {
  /** 0 = no known leader. */
  readonly leaderId: ReplicaId;
  readonly term: Term;
}

/** A replica of this host has learned of another leader or term. A `leaderId` of 0 means that it knows no leader. */
export interface LeaderUpdatedEvent extends LeaderUpdate {
  readonly type: "leaderUpdated";
}

/**
 * A change in the life cycle of a replica:
 * - `replicaReady`: the replica has restored its snapshot and runs.
 * - `replicaUnloaded`: no part of the replica runs on this host any more, but its data is still here.
 * - `replicaDeleted`: the replica's data was removed from this host.
 */
export interface ReplicaLifeEvent extends ReplicaEvent {
  readonly type: "replicaReady" | "replicaUnloaded" | "replicaDeleted";
}

/**
 * The replica stopped working without being asked to stop, for one of these reasons:
 * - It was removed from its shard.
 * - It was superseded: the shard's membership was rewritten without it.
 * - It was refused, because its data directory was refused or its data is lost.
 * - It was fenced after a failure.
 */
export interface ReplicaFaultedEvent extends ReplicaEvent {
  readonly type: "replicaFaulted";
  /** Describes the fault, with the same text as in ClusterInfo. */
  readonly fault: string;
}

/** A replica of this host has applied a membership change. */
export interface MembershipChangedEvent extends ReplicaEvent {
  readonly type: "membershipChanged";
  readonly configChangeIndex: Index;
}

/**
 * An event about snapshots or compaction:
 * - `snapshotCreated`: a snapshot was saved and recorded on this host.
 * - `snapshotReceived`: a snapshot from the leader is stored on this host.
 * - `snapshotRecovered`: the state machine has restored the snapshot.
 * - `snapshotCompacted`: snapshots older than `index` were deleted.
 * - `logCompacted`: the entries up to `index` are durably marked as no longer needed.
 * - `logDbCompacted`: a requested compaction has ended.
 */
export interface SnapshotEvent extends ReplicaEvent {
  readonly type:
    | "snapshotCreated"
    | "snapshotReceived"
    | "snapshotRecovered"
    | "snapshotCompacted"
    | "logCompacted"
    | "logDbCompacted";
  readonly index: Index;
}

/**
 * The sending of a snapshot to replica `to`. Each snapshotSendStarted is followed by exactly one of the other two event
 * types.
 */
export interface SnapshotSendEvent extends ReplicaEvent {
  readonly type: "snapshotSendStarted" | "snapshotSendCompleted" | "snapshotSendAborted";
  readonly to: ReplicaId;
  readonly index: Index;
  /**
   * The reason for an abort, otherwise empty. A transfer that could not even start is also reported as aborted. The
   * transfer is retried as long as the follower needs the snapshot.
   */
  readonly why: string;
}

/** An outgoing connection for messages was established or has failed. Snapshot streams have their own events. */
export interface ConnectionEvent {
  readonly type: "connectionEstablished" | "connectionFailed";
  readonly target: Target;
  /** Id of the host that answered; empty if the connection failed. */
  readonly hostId: HostId;
  /** The reason for a failure, otherwise empty. */
  readonly why: string;
}

/** Peers or masters refuse this data directory as outdated or copied. No replica of this host runs any more. */
export interface DirectoryRefusedEvent {
  readonly type: "directoryRefused";
  readonly code: ErrorCode;
  readonly detail: string;
}

/** `close` was called. */
export interface ShuttingDownEvent {
  readonly type: "hostShuttingDown";
}

/** All events of a host. `type` identifies the kind. */
export type HostEvent =
  | LeaderUpdatedEvent
  | ReplicaLifeEvent
  | ReplicaFaultedEvent
  | MembershipChangedEvent
  | SnapshotEvent
  | SnapshotSendEvent
  | ConnectionEvent
  | DirectoryRefusedEvent
  | ShuttingDownEvent;

/** The kinds of events. Each can have one listener. */
export type HostEventType = HostEvent["type"];

/** Accepts an event immediately; never throws. */
export type EventSink = (event: HostEvent) => void;
