/**
 * Records of shard 0: hosts, shards, operations, events, limits. They are immutable; a change replaces the record.
 * Volatile data, such as heartbeats, leaders and load, is in master/detect.
 *
 * Fields named `…AtMs` and `…UntilMs` are wall-clock times in milliseconds. The proposing master sets them, mostly for
 * display. Only `maintenanceUntilMs`, `holdUntilMs`, and the age of quarantines and finished moves affect decisions.
 */
import type { ReplicaSettings } from "../../../shared/types/host-request.js";
import type { DataSetId, HostId, Incarnation, Index, ReplicaId, ShardId } from "../../../shared/types/ids.js";
import type { Membership } from "../../../shared/types/membership.js";
import type { ShardLimits } from "../../../shared/types/shard-limits.js";

/** The properties that a host reports about itself. They are committed to shard 0 when they change. */
export interface HostFacts {
  readonly hostId: HostId;
  readonly raftAddress: string;
  readonly apiAddress: string;
  readonly region: string;
  readonly labels: Readonly<Record<string, string>>;
  /** The label that a shard's rules must name to get a replica on this host, such as `pool=big`. From level 11. */
  readonly reserved?: string | undefined;
  readonly apps: readonly string[];
  /** The highest committed incarnation on the current data set. */
  readonly incarnation: Incarnation;
  readonly dataSetId: DataSetId;
}

/**
 * What shard 0 stores about a host: the properties that the host reports, and what operators and masters have decided.
 */
export interface HostRecord extends HostFacts {
  /** Earlier data sets of this host, newest last. A report from one of them is stale, and is refused. */
  readonly pastDataSets: readonly DataSetId[];
  /** End of the maintenance, during which the host's replicas are not replaced; 0 = not in maintenance. */
  readonly maintenanceUntilMs: number;
  readonly maintenanceReason: string;
  /** All replicas must leave this host. */
  readonly draining: boolean;
  /** The time at which the draining started; 0 if the host is not draining. */
  readonly drainingAtMs: number;
  /** The host's number of replicas when the draining started. */
  readonly drainingFrom: number;
  /**
   * The time at which the host was declared lost, by an operator during a large outage or by the masters after a long
   * silence. 0 if it is not declared lost. The time is reset when the host reports again.
   */
  readonly acknowledgedAtMs: number;
  /** The host is removed forever. Its id cannot be used again. */
  readonly removed: boolean;
  /** The host may get replicas. */
  readonly admitted: boolean;
  readonly registeredAtMs: number;
}

/** The wanted state of a shard, as set by operators. */
export interface ShardSpec {
  readonly name: string;
  readonly app: string;
  readonly voters: number;
  readonly nonVotings: number;
  /**
   * The number of witnesses, which vote but hold no data. Manually added witnesses count towards this number, but the
   * masters never remove them.
   */
  readonly witnesses: number;
  /** Placement rules as text, see master/plan/costs/placement-rules.ts. */
  readonly placement: readonly string[];
  readonly settings: ReplicaSettings;
  /** Only hosts of this region may hold replicas; empty = any. */
  readonly region: string;
  /** Absent without limits. The shards of a keyspace have none of their own (shard-limits.ts). */
  readonly limits?: ShardLimits;
}

/** The location of a replica: its host, and the data set on which it was or will be started. */
export interface ReplicaLocation {
  readonly replicaId: ReplicaId;
  readonly hostId: HostId;
  readonly dataSetId: DataSetId;
}

/** The most recent failure of an operation on the shard. It is used for backoff and in explanations. */
export interface ShardOperationFailure {
  readonly count: number;
  readonly operationId: number;
  readonly replicaId: ReplicaId;
  readonly hostId: HostId;
  readonly reason: string;
}

/** What shard 0 stores about a shard. */
export interface ShardRecord {
  readonly shardId: ShardId;
  /** The idempotency key of the create request: a request with the same key returns this shard. Empty = none. */
  readonly clientKey: string;
  readonly spec: ShardSpec;
  /** The revision of shard 0 (`MasterStateView.revision`) when `spec` last changed. */
  readonly specRevision: number;
  /** The initial members. They are committed before any host is asked to create the shard, and never change. */
  readonly bootstrap: readonly ReplicaLocation[];
  /**
   * The newest membership that a leader has reported; undefined until the first report. Memberships are ordered by
   * lineage, then by config change index.
   */
  readonly confirmed: Membership | undefined;
  /**
   * The data set on which each replica was started, for the replicas that the masters have placed. If a replica's host
   * now has a different data set, that replica has lost its data.
   */
  readonly dataSets: ReadonlyMap<ReplicaId, DataSetId>;
  /** The shard is deleted, and all its replicas must be removed. */
  readonly tombstone: boolean;
  readonly failure: ShardOperationFailure | undefined;
  /** The open operation; 0 = none. */
  readonly operationId: number;
  readonly createdAtMs: number;
  /**
   * The end of an operator's hold, during which the masters do not change the shard but still report its problems. Some
   * operations are exempt (`continuesWhileHeld` in master/plan/check/shard-rules.ts). 0 if the shard is not on hold.
   */
  readonly holdUntilMs: number;
  readonly holdReason: string;
}

/** Replicas whose state differs from the majority's. They stop serving requests and are replaced. */
export interface Quarantine {
  readonly shardId: ShardId;
  /**
   * Empty once the quarantine is released. The record stays for a day, to prevent another quarantine of this shard in
   * that time.
   */
  readonly replicaIds: readonly ReplicaId[];
  /** Log index at which the states were compared. */
  readonly index: Index;
  readonly atMs: number;
}

/**
 * Whether the scheduler is paused. While it is paused, the masters make no changes, except that they restart replicas
 * in place and continue open splits, recoveries and restores.
 */
export interface SchedulerPauseState {
  readonly paused: boolean;
  readonly reason: string;
  /** Time of the last change; 0 = never. */
  readonly changedAtMs: number;
}

/**
 * The kinds of operations:
 * - create: start the initial members.
 * - makeUp: add a missing voter.
 * - replace: add a voter, then remove an existing voter.
 * - addNonVoting, addWitness: add a member with that role.
 * - remove: remove a member.
 * - move: like replace, but for a healthy member, to improve placement or balance.
 * - promote: make a non-voting member a voter.
 * - recover: continue with one survivor after a loss of quorum, at an operator's request.
 * - split: give the shard's objects to two new shards (splits.ts).
 */
export type OperationKind =
  "create" | "makeUp" | "replace" | "addNonVoting" | "remove" | "addWitness" | "move" | "promote" | "recover" | "split";
/**
 * The kinds of steps that operations consist of. `goOnAlone` recovers a shard that has lost its quorum: one surviving
 * replica continues without the other members. `freeze`, `createChildren` and `handOver` are the steps of a split.
 */
export type OperationStepKind =
  | "create"
  | "addNonVoting"
  | "join"
  | "catchUp"
  | "promote"
  | "remove"
  | "addWitness"
  | "goOnAlone"
  | "freeze"
  | "createChildren"
  | "handOver";
export type OperationState = "open" | "done" | "canceled" | "failed";

/** One step of an operation, such as adding a non-voting member or promoting it. */
export interface OperationStep {
  readonly kind: OperationStepKind;
  /** All initial members for `create`; none for the steps of a split; otherwise exactly one replica. */
  readonly targets: readonly ReplicaLocation[];
  /**
   * `expectedLineage` and `expectedCci` identify the membership on which this step is based. Both are set at the start
   * of each attempt.
   */
  readonly expectedLineage: number;
  readonly expectedCci: Index;
}

/** A sequence of steps for one shard. A shard has at most one open operation. */
export interface Operation {
  readonly operationId: number;
  readonly kind: OperationKind;
  readonly shardId: ShardId;
  readonly reason: string;
  readonly steps: readonly OperationStep[];
  /** Index of the current step. */
  readonly step: number;
  /** Attempt of the current step, starting at 1. It is part of every request id. */
  readonly attempt: number;
  /** The total number of attempts, summed over all steps. */
  readonly attempts: number;
  readonly state: OperationState;
  /** Why the operation ended, or what it waits for. */
  readonly note: string;
  readonly createdAtMs: number;
  readonly updatedAtMs: number;
  readonly history: readonly OperationNote[];
}

/** One line of an operation's history. */
export interface OperationNote {
  readonly atMs: number;
  readonly text: string;
}

export type EventSeverity = "info" | "warning" | "alert";

/** One entry of the masters' event log. */
export interface EventRecord {
  readonly sequence: number;
  readonly atMs: number;
  readonly severity: EventSeverity;
  /** A dotted name, for example `host.wiped`. */
  readonly kind: string;
  /** A host id, `shard:7`, or empty. */
  readonly subject: string;
  readonly text: string;
  /** Only for events about outages. Old events lose it (event-retention.ts). */
  readonly outages?: EventOutages;
}

/** An event that has no sequence number in the event log yet. The field `event` holds the kind of the event. */
export interface NewEvent {
  readonly severity: EventSeverity;
  readonly event: string;
  readonly subject: string;
  readonly text: string;
  readonly atMs: number;
}

/** The outages that one event stands for. */
export interface EventOutages {
  readonly shards: readonly ShardOutage[];
  /** The hosts on which these shards had members. */
  readonly hostIds: readonly HostId[];
}

/** A period in which a shard was unavailable. */
export interface ShardOutage {
  readonly shardId: ShardId;
  /** 0 if unknown. */
  readonly beganAtMs: number;
  /** 0 if the outage still lasted when it was recorded. */
  readonly endedAtMs: number;
  /** True if the shard may have served during a part of the period. */
  readonly isUpperBound: boolean;
}

/** Limits on concurrent repairs, and on concurrent requests from the masters to hosts. */
export interface MasterLimits {
  /**
   * Maximum number of open repair operations in the deployment. While this limit and `repairsPerHostMax` have their
   * default values, the repair of a small shard counts only as a fraction of an operation.
   */
  readonly repairsMax: number;
  /** Maximum number of open operations that add a replica to the same host. */
  readonly repairsPerHostMax: number;
  /** Maximum number of concurrent restart requests per host. */
  readonly restartsPerHostMax: number;
  /** Maximum number of concurrent requests per host. */
  readonly requestsPerHostMax: number;
}

export const DEFAULT_MASTER_LIMITS: MasterLimits = {
  repairsMax: 64,
  repairsPerHostMax: 8,
  restartsPerHostMax: 64,
  requestsPerHostMax: 256,
};

/** The spec fields that have defaults. The masters supply the default if the creator of a shard omits the field. */
export type ShardDefaults = Pick<ShardSpec, "voters" | "nonVotings" | "witnesses" | "placement">;
