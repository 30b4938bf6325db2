/**
 * Records of shard 0: hosts, shards, operations, events, limits. They are immutable; a change replaces the record.
 * Volatile data, such as heartbeats, leaders and load, is in master/detect.
 *
 * Each declaration is also the record's encoding in commands and snapshots (shared/codec/record.ts), so the order of its
 * fields must not change. Entries without a defined order are sorted, so that equal states have equal bytes.
 *
 * Fields named `…AtMs` and `…UntilMs` are wall-clock times in milliseconds. The proposing master sets them, mostly for
 * display. Only `maintenanceUntilMs`, `holdUntilMs`, and the age of quarantines and finished moves affect decisions.
 */

import {
  bool,
  type Codec,
  constant,
  type Infer,
  list,
  oneOf,
  optional,
  orUndefined,
  record,
  sinceVersion,
  storedApart,
  text,
  u64,
} from "../../../shared/codec/record.js";
import { DataSets, Labels, MarkedLimits, MembershipCodec, Settings } from "./field-codecs.js";

/** The properties that a host reports about itself. They are committed to shard 0 when they change. */
export const HostFacts = record({
  hostId: text,
  raftAddress: text,
  apiAddress: text,
  region: text,
  labels: Labels,
  apps: list(text),
  /** The highest committed incarnation on the current data set. */
  incarnation: record({ counter: u64, nonce: text }),
  dataSetId: text,
  /** The label that a shard's rules must name to get a replica on this host, such as `pool=big`. From level 11. */
  reserved: sinceVersion<string | undefined>(2, text),
});
export type HostFacts = Infer<typeof HostFacts>;

/**
 * What shard 0 stores about a host: the properties that the host reports, and what operators and masters have decided.
 */
export const HostRecord = record({
  ...HostFacts.fields,
  reserved: storedApart<string | undefined>(),
  /** Earlier data sets of this host, newest last. A report from one of them is stale, and is refused. */
  pastDataSets: list(text),
  /** End of the maintenance, during which the host's replicas are not replaced; 0 = not in maintenance. */
  maintenanceUntilMs: u64,
  maintenanceReason: text,
  /** All replicas must leave this host. */
  draining: bool,
  /** The host is removed forever. Its id cannot be used again. */
  removed: bool,
  /** The host may get replicas. */
  admitted: bool,
  registeredAtMs: u64,
  /** The time at which the draining started; 0 if the host is not draining. */
  drainingAtMs: u64,
  /** The host's number of replicas when the draining started. */
  drainingFrom: u64,
  /**
   * The time at which the host was declared lost, by an operator during a large outage or by the masters after a long
   * silence. 0 if it is not declared lost. The time is reset when the host reports again.
   */
  acknowledgedAtMs: u64,
});
export type HostRecord = Infer<typeof HostRecord>;

/** The wanted state of a shard, as set by operators. */
export const ShardSpec = record({
  name: text,
  app: text,
  voters: u64,
  nonVotings: u64,
  /** Only hosts of this region may hold replicas; empty = any. */
  region: text,
  settings: Settings,
  /**
   * The number of witnesses, which vote but hold no data. Manually added witnesses count towards this number, but the
   * masters never remove them.
   */
  witnesses: u64,
  /** Absent without limits. The shards of a keyspace have none of their own (shard-limits.ts). */
  limits: optional(MarkedLimits),
  /** Placement rules as text, see master/plan/costs/placement-rules.ts. */
  placement: list(text),
});
export type ShardSpec = Infer<typeof ShardSpec>;

const ShardSpecV1: Codec<ShardSpec> = record({
  ...ShardSpec.fields,
  witnesses: constant(0),
  limits: optional<never>(constant(undefined)),
  placement: constant([]),
});

/** The spec in `createShard` and `updateSpec`, whose version 1 has no witnesses, limits or placement rules. */
export const VersionedShardSpec: Codec<ShardSpec> = {
  write: (w, spec, version) => (version === 1 ? ShardSpecV1 : ShardSpec).write(w, spec, version),
  read: (r, version) => (version === 1 ? ShardSpecV1 : ShardSpec).read(r, version),
};

/** The location of a replica: its host, and the data set on which it was or will be started. */
export const ReplicaLocation = record({ replicaId: u64, hostId: text, dataSetId: text });
export type ReplicaLocation = Infer<typeof ReplicaLocation>;

/** The most recent failure of an operation on the shard. It is used for backoff and in explanations. */
export const ShardOperationFailure = record({
  count: u64,
  operationId: u64,
  replicaId: u64,
  hostId: text,
  reason: text,
});
export type ShardOperationFailure = Infer<typeof ShardOperationFailure>;

/** What shard 0 stores about a shard. */
export const ShardRecord = record({
  shardId: u64,
  /** The idempotency key of the create request: a request with the same key returns this shard. Empty = none. */
  clientKey: text,
  spec: ShardSpec,
  /** The initial members. They are committed before any host is asked to create the shard, and never change. */
  bootstrap: list(ReplicaLocation),
  /**
   * The newest membership that a leader has reported; undefined until the first report. Memberships are ordered by
   * lineage, then by config change index.
   */
  confirmed: orUndefined(MembershipCodec),
  /**
   * The data set on which each replica was started, for the replicas that the masters have placed. If a replica's host
   * now has a different data set, that replica has lost its data.
   */
  dataSets: DataSets,
  /** The shard is deleted, and all its replicas must be removed. */
  tombstone: bool,
  failure: orUndefined(ShardOperationFailure),
  /** The open operation; 0 = none. */
  operationId: u64,
  createdAtMs: u64,
  /**
   * The end of an operator's hold, during which the masters do not change the shard but still report its problems. Some
   * operations are exempt (`continuesWhileHeld` in master/plan/check/shard-rules.ts). 0 if the shard is not on hold.
   */
  holdUntilMs: u64,
  holdReason: text,
  /** The revision of shard 0 (`MasterStateView.revision`) when `spec` last changed. */
  specRevision: u64,
});
export type ShardRecord = Infer<typeof ShardRecord>;

/** Replicas whose state differs from the majority's. They stop serving requests and are replaced. */
export const Quarantine = record({
  shardId: u64,
  /**
   * Empty once the quarantine is released. The record stays for a day, to prevent another quarantine of this shard in
   * that time.
   */
  replicaIds: list(u64),
  /** Log index at which the states were compared. */
  index: u64,
  atMs: u64,
});
export type Quarantine = Infer<typeof Quarantine>;

/**
 * Whether the scheduler is paused. While it is paused, the masters make no changes, except that they restart replicas
 * in place and continue open splits, recoveries and restores.
 */
export const SchedulerPauseState = record({
  paused: bool,
  reason: text,
  /** Time of the last change; 0 = never. */
  changedAtMs: u64,
});
export type SchedulerPauseState = Infer<typeof SchedulerPauseState>;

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
export const OperationKind = oneOf([
  "create",
  "makeUp",
  "replace",
  "addNonVoting",
  "remove",
  "addWitness",
  "move",
  "promote",
  "recover",
  "split",
]);
export type OperationKind = Infer<typeof OperationKind>;

/**
 * The kinds of steps that operations consist of. `goOnAlone` recovers a shard that has lost its quorum: one surviving
 * replica continues without the other members. `freeze`, `createChildren` and `handOver` are the steps of a split.
 */
export const OperationStepKind = oneOf([
  "create",
  "addNonVoting",
  "join",
  "catchUp",
  "promote",
  "remove",
  "addWitness",
  "goOnAlone",
  "freeze",
  "createChildren",
  "handOver",
]);
export type OperationStepKind = Infer<typeof OperationStepKind>;

export const OperationState = oneOf(["open", "done", "canceled", "failed"]);
export type OperationState = Infer<typeof OperationState>;

/** One step of an operation, such as adding a non-voting member or promoting it. */
export const OperationStep = record({
  kind: OperationStepKind,
  /** All initial members for `create`; none for the steps of a split; otherwise exactly one replica. */
  targets: list(ReplicaLocation),
  /**
   * `expectedLineage` and `expectedCci` identify the membership on which this step is based. Both are set at the start
   * of each attempt.
   */
  expectedLineage: u64,
  expectedCci: u64,
});
export type OperationStep = Infer<typeof OperationStep>;

/** One line of an operation's history. */
export const OperationNote = record({ atMs: u64, text });
export type OperationNote = Infer<typeof OperationNote>;

/** A sequence of steps for one shard. A shard has at most one open operation. */
export const Operation = record({
  operationId: u64,
  kind: OperationKind,
  shardId: u64,
  reason: text,
  steps: list(OperationStep),
  /** Index of the current step. */
  step: u64,
  /** Attempt of the current step, starting at 1. It is part of every request id. */
  attempt: u64,
  /** The total number of attempts, summed over all steps. */
  attempts: u64,
  state: OperationState,
  /** Why the operation ended, or what it waits for. */
  note: text,
  createdAtMs: u64,
  updatedAtMs: u64,
  history: list(OperationNote),
});
export type Operation = Infer<typeof Operation>;

export const EventSeverity = oneOf(["info", "warning", "alert"]);
export type EventSeverity = Infer<typeof EventSeverity>;

/** One entry of the masters' event log. */
export const EventRecord = record({
  sequence: u64,
  atMs: u64,
  severity: EventSeverity,
  /** A dotted name, for example `host.wiped`. */
  kind: text,
  /** A host id, `shard:7`, or empty. */
  subject: text,
  text,
  /** Only for events about outages. Old events lose it (event-retention.ts). */
  outages: storedApart<EventOutages>(),
});
export type EventRecord = Infer<typeof EventRecord>;

/** An event that has no sequence number in the event log yet. The field `event` holds the kind of the event. */
export const NewEvent = record({ severity: EventSeverity, event: text, subject: text, text, atMs: u64 });
export type NewEvent = Infer<typeof NewEvent>;

/** A period in which a shard was unavailable. */
export const ShardOutage = record({
  shardId: u64,
  /** 0 if unknown. */
  beganAtMs: u64,
  /** 0 if the outage still lasted when it was recorded. */
  endedAtMs: u64,
  /** True if the shard may have served during a part of the period. */
  isUpperBound: bool,
});
export type ShardOutage = Infer<typeof ShardOutage>;

/** The outages that one event stands for. */
export const EventOutages = record({
  shards: list(ShardOutage),
  /** The hosts on which these shards had members. */
  hostIds: list(text),
});
export type EventOutages = Infer<typeof EventOutages>;

/** Limits on concurrent repairs, and on concurrent requests from the masters to hosts. */
export const MasterLimits = record({
  /**
   * Maximum number of open repair operations in the deployment. While this limit and `repairsPerHostMax` have their
   * default values, the repair of a small shard counts only as a fraction of an operation.
   */
  repairsMax: u64,
  /** Maximum number of open operations that add a replica to the same host. */
  repairsPerHostMax: u64,
  /** Maximum number of concurrent restart requests per host. */
  restartsPerHostMax: u64,
  /** Maximum number of concurrent requests per host. */
  requestsPerHostMax: u64,
});
export type MasterLimits = Infer<typeof MasterLimits>;

export const DEFAULT_MASTER_LIMITS: MasterLimits = {
  repairsMax: 64,
  repairsPerHostMax: 8,
  restartsPerHostMax: 64,
  requestsPerHostMax: 256,
};

/** The spec fields that have defaults. The masters supply the default if the creator of a shard omits the field. */
export const ShardDefaults = record({ voters: u64, nonVotings: u64, witnesses: u64, placement: list(text) });
export type ShardDefaults = Infer<typeof ShardDefaults>;
