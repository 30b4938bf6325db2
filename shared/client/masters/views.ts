/**
 * Converts the masters' replies to plain objects. A missing protobuf field gets its default value, unless the field is
 * declared optional here. The CLI prints these objects with `--json`, and custom planner modules receive them.
 */

import { pick } from "../../pick.js";
import { transferTimeLeftMs } from "../../text/size-text.js";
import type { ShardPlacement } from "../../types/placement.js";
import type { ShardLimits } from "../../types/shard-limits.js";
import { limitsFromWire, messages, type Received, toPlain } from "../../wire/index.js";

/** A member of a shard, as the masters see it. */
export interface ManagedReplica {
  readonly replicaId: number;
  readonly hostId: string;
  readonly role: "voter" | "nonVoting" | "witness" | "";
  readonly isLeader: boolean;
  /** Applied log index in the last report. */
  readonly applied: number;
  /** How old `applied` may be, in milliseconds. Absent if it is as recent as reports can be. */
  readonly appliedAgeMs?: number;
  /** Why the replica is not ready to serve yet: "catching up", or "being checked after a crash". Absent if it is ready. */
  readonly unready?: string;
  readonly running: boolean;
  /** Why the replica is not running, or why it is not keeping up with its shard. Empty if the replica is healthy. */
  readonly fault: string;
  /** Version of the replica's host; "" if the answering master does not know the version. */
  readonly version: string;
  /**
   * Bytes sent so far of the snapshot that the leader is sending to this replica; 0 if unknown or if no snapshot is
   * being sent.
   */
  readonly copiedBytes: number;
  /** Total size of the snapshot being sent; 0 if unknown or if no snapshot is being sent. */
  readonly copyBytes: number;
  /** Estimated remaining time of the snapshot transfer; 0 if unknown or if no snapshot is being sent. */
  readonly copyLeftMs: number;
  /**
   * For people: what the replica gets from its leader to catch up, how fast, and what limits it. Absent if the replica
   * keeps up.
   */
  readonly catchUp?: string;
}

/** A shard, as the masters see it. */
export interface ManagedShard {
  readonly shardId: number;
  readonly name: string;
  readonly app: string;
  /** "creating", "healthy", "moving", "degraded", "unavailable", "unknown" or "tombstoned". */
  readonly state: string;
  /** Why the shard is in this state, and what the masters do about it. */
  readonly reason: string;
  /** Desired numbers of members. */
  readonly voters: number;
  readonly nonVotings: number;
  readonly witnesses: number;
  readonly placement: readonly string[];
  /** The masters change nothing about the shard until this time, in milliseconds since 1970; 0 if there is no hold. */
  readonly holdUntilMs: number;
  readonly configChangeIndex: number;
  readonly lineage: number;
  /** Replica id of the leader; 0 if it is unknown. */
  readonly leaderReplicaId: number;
  readonly leaderTerm: number;
  /** Id of the open operation; 0 if there is none. */
  readonly operationId: number;
  /** Increases with each change of the desired state; see ChangeShardOptions. */
  readonly revision: number;
  /**
   * Writes per second, measured on the leader's host and averaged over a few seconds. 0 if the shard is idle or the
   * host does not measure load.
   */
  readonly writesPerSecond: number;
  /** Reads per second, summed over all replicas and averaged over a few seconds. 0 if idle or not measured. */
  readonly readsPerSecond: number;
  /** Bytes per second, measured in the same way as `writesPerSecond`. */
  readonly bytesPerSecond: number;
  /**
   * Current size of objects, `kv` and `kv-disk`. For a custom state machine, the size of its newest snapshot, or of its
   * directory if it is on disk. 0 if unknown.
   */
  readonly sizeBytes: number;
  /** Absent without limits. A shard of a keyspace has its share of the keyspace's limits, rounded up. */
  readonly limits?: ShardLimits;
  readonly replicas: readonly ManagedReplica[];
  /**
   * Set for a retired shard, which is a shard that was split: the ids of its two child shards. A retired shard has no
   * objects, and forwards calls.
   */
  readonly splitInto?: readonly number[];
  /** Set while the shard refuses writes because a disk or a heap is full. It says which disk or heap is full. */
  readonly writeRefusal?: string;
  /**
   * The name of a host label over which the shard could be spread better. For example, "zone" means that more
   * votes, or more copies of the data, are in the same zone than necessary. Absent if there is no such label.
   */
  readonly crowdedLabel?: string;
  /** Set while the shard cannot be created because its app fails on the hosts of a majority: one host's error. */
  readonly appFailure?: string;
}

/** A keyspace, as the masters see it. */
export interface ManagedKeyspace {
  readonly name: string;
  readonly app: string;
  /** Desired members of each new shard. */
  readonly voters: number;
  readonly nonVotings: number;
  readonly witnesses: number;
  readonly placement: readonly string[];
  /** Absent without limits. The shards share them by their slots. */
  readonly limits?: ShardLimits;
  /**
   * Set for a keyspace that is restored from a backup, until it is promoted with the command `keyspace promote`. The
   * value is "restoring" until the restore is complete, and then "restored". It is "replaced" for the sealed data
   * that `restore --replace` has kept.
   */
  readonly copy?: string;
  /**
   * The target number of shards, which the masters reach by splitting shards, or "auto" if they choose the number.
   * Absent unless such a target or "auto" was requested.
   */
  readonly wantedShards?: number | "auto";
  /** Shards that were split. Absent if there are none. */
  readonly retiredShards?: readonly number[];
  /** Id of the operation that is splitting a shard. Absent if no split is in progress. */
  readonly splitOperationId?: number;
  /** Number of splits that were aborted since the last successful split. Absent if there are none. */
  readonly failedSplits?: number;
  /** Describes the split in progress, or why the next split waits. Absent if the keyspace needs no split. */
  readonly growth?: string;
  /** The shards of the keyspace, in the order of their slots. */
  readonly shards: readonly {
    /** The shard's range of slots, both ends included. Each key is hashed to one of 16,384 slots. */
    readonly firstSlot: number;
    readonly lastSlot: number;
    /** 0 if the shard is not created yet. */
    readonly shardId: number;
    /** "creating", "healthy", "moving", "degraded", "unavailable", "unknown" or "tombstoned". */
    readonly state: string;
    /** Why the shard is in this state, and what the masters do about it. */
    readonly reason: string;
  }[];
}

/** A NodeHost, as the masters see it. */
export interface ManagedHost {
  readonly hostId: string;
  /**
   * "up", "restarted", "unknown", "suspect", "disconnected", "down", "failing", "isolated", "wiped", "refused", "cloned",
   * "stopping", "maintenance" or "removed".
   */
  readonly state: string;
  /** State that an operator has requested: "none", "maintenance", "draining" or "removed". */
  readonly wanted: string;
  /** Why the host is in this state. */
  readonly reason: string;
  readonly raftAddress: string;
  readonly apiAddress: string;
  readonly region: string;
  readonly labels: Readonly<Record<string, string>>;
  /** The label for which the host is reserved, such as "pool=big". Empty if the host takes any shard. */
  readonly reserved: string;
  readonly apps: readonly string[];
  /** Milliseconds since the host's last message. */
  readonly silentMs: number;
  readonly replicas: number;
  readonly leaders: number;
  /** Used space of the host's file system. If the log has its own disk, the one with less free space counts. */
  readonly diskUsedBytes: number;
  readonly diskFreeBytes: number;
  /** Used heap, without garbage; 0 if unknown. */
  readonly heapUsedBytes: number;
  readonly heapLimitBytes: number;
  readonly rssBytes: number;
  readonly diskWriteMs: number;
  readonly loopDelayMs: number;
  readonly cpuPercent: number;
  /** Entries per second that leaders on this host commit. */
  readonly writesPerSecond: number;
  /** Mean time from a proposal on this host to its answer, in microseconds; 0 if there were none. */
  readonly writeMicros: number;
  readonly incarnation: number;
  readonly dataSetId: string;
  readonly maintenanceUntilMs: number;
  /** Number of members that are on the host or will be placed there. */
  readonly members: number;
  /** During a drain, the number of members that the host had when the drain began. */
  readonly drainedFrom: number;
  /** During a drain, the estimated time until the drain ends; 0 if unknown. */
  readonly drainRemainingMs: number;
  /** True if an operator has declared the host lost. */
  readonly acknowledged: boolean;
  readonly version: string;
  readonly featureLevel: number;
  /** When the host was started, in milliseconds since 1970 on the masters' wall clock; 0 if unknown. */
  readonly startedAtMs: number;
}

/** An operation of the masters on one shard. */
export interface MasterOperation {
  readonly operationId: number;
  readonly shardId: number;
  /** "create", "replace", "add", "remove", "move", "transferLeader", … */
  readonly kind: string;
  /** "open", "done", "failed" or "canceled". */
  readonly state: string;
  /** Why the operation was planned. */
  readonly reason: string;
  readonly steps: readonly string[];
  /** Index of the current step in `steps`. */
  readonly step: number;
  /** Reason why the current step waits, or why the operation has ended. */
  readonly detail: string;
  readonly ageMs: number;
  readonly history: readonly { readonly at: string; readonly text: string }[];
}

/** An entry in the masters' history. */
export interface MasterEvent {
  readonly sequence: number;
  /** Time of the event in ISO 8601 format, by the clock of the master that recorded the event. */
  readonly at: string;
  readonly severity: string;
  readonly kind: string;
  /** 0 if the event is not about exactly one shard. */
  readonly shardId: number;
  /** The shard's current name; empty if it has none. */
  readonly shardName: string;
  readonly hostId: string;
  readonly text: string;
  /** Only for `shard.unavailable` and `shard.outage`. One answer lists at most 10,000, beginning with the newest event. */
  readonly outages?: readonly ShardOutage[];
}

/** A period in which a shard was unavailable. Times have ISO 8601 format. */
export interface ShardOutage {
  readonly shardId: number;
  readonly shardName: string;
  /** Absent if unknown. */
  readonly beganAt?: string;
  /** Absent if the outage still lasted when the event was recorded. */
  readonly endedAt?: string;
  /** True if the shard may have served during a part of the period. */
  readonly isUpperBound: boolean;
}

/** The role names, indexed by the values of the protobuf enum `Role`. */
const ROLES = ["", "voter", "nonVoting", "witness"] as const;

function limitsOf(wire: Received.ShardLimits | null): { readonly limits?: ShardLimits } {
  const limits = limitsFromWire(wire);
  return limits === undefined ? {} : { limits };
}

function isoTime(wallClockMs: number): string {
  return new Date(wallClockMs).toISOString();
}

export function shardFromWire(s: Received.Shard): ManagedShard {
  const { load, splitInto, writeRefusal, appFailure, crowdedLabel } = s;
  const { writesPerSecond = 0, readsPerSecond = 0, bytesPerSecond = 0, sizeBytes = 0 } = load ?? {};
  return {
    ...toPlain.Shard(s),
    writesPerSecond,
    readsPerSecond,
    bytesPerSecond,
    sizeBytes,
    ...limitsOf(s.limits),
    replicas: s.replicas.map(replicaFromWire),
    ...(splitInto.length > 0 && { splitInto }),
    ...(writeRefusal && { writeRefusal }),
    ...(appFailure && { appFailure }),
    ...(crowdedLabel && { crowdedLabel }),
  };
}

function replicaFromWire(r: Received.ShardReplica): ManagedReplica {
  const { copy, catchUp } = r;
  return {
    ...toPlain.ShardReplica(r),
    role: ROLES[r.role] ?? "",
    copiedBytes: copy?.sentBytes ?? 0,
    copyBytes: copy?.totalBytes ?? 0,
    copyLeftMs: copy ? transferTimeLeftMs(toPlain.CopyProgress(copy)) : 0,
    ...(catchUp && { catchUp }),
  };
}

export function hostFromWire(h: Received.Host): ManagedHost {
  const load = h.load ?? messages.HostLoad.fromObject({});
  return {
    ...pick(h, "hostId", "state", "wanted", "reason", "raftAddress", "apiAddress", "region", "labels", "reserved"),
    apps: h.apps,
    silentMs: h.silentMs,
    // Fall back to `members`: a master knows no load for a host that died before the master began to get reports.
    replicas: h.load?.replicas ?? h.members,
    ...pick(load, "leaders", "diskUsedBytes", "diskFreeBytes"),
    heapUsedBytes: load.heapLiveBytes,
    heapLimitBytes: load.heapLimitBytes,
    ...pick(load, "rssBytes", "diskWriteMs", "loopDelayMs", "cpuPercent", "writesPerSecond", "writeMicros"),
    incarnation: h.incarnation?.counter ?? 0,
    ...pick(h, "dataSetId", "maintenanceUntilMs", "members", "drainedFrom", "drainRemainingMs", "acknowledged"),
    ...pick(h, "version", "featureLevel", "startedAtMs"),
  };
}

export function operationFromWire(o: Received.Operation): MasterOperation {
  const history = o.history.map(({ wallClockMs, text }) => ({ at: isoTime(wallClockMs), text }));
  return { ...toPlain.Operation(o), history };
}

export function eventFromWire(e: Received.Event): MasterEvent {
  return {
    sequence: e.sequence,
    at: isoTime(e.wallClockMs),
    ...pick(e, "severity", "kind", "shardId", "shardName", "hostId", "text"),
    ...(e.outages.length > 0 && { outages: e.outages.map(outageFromWire) }),
  };
}

function outageFromWire({ shardId, shardName, beganAtMs, endedAtMs, isUpperBound }: Received.ShardOutage): ShardOutage {
  return {
    shardId,
    shardName,
    ...(beganAtMs > 0 && { beganAt: isoTime(beganAtMs) }),
    ...(endedAtMs > 0 && { endedAt: isoTime(endedAtMs) }),
    isUpperBound,
  };
}

/** Returns a keyspace with only zeros and empty values if the masters have sent none. */
export function keyspaceFromWire(sent: Received.Keyspace | null | undefined): ManagedKeyspace {
  const k = sent ?? messages.Keyspace.fromObject({});
  const { copy, autoShards, wantedShards, retiredShardIds, splitOperationId, failedSplits, growth } = k;
  return {
    ...pick(k, "name", "app", "voters", "nonVotings", "witnesses", "placement"),
    ...limitsOf(k.limits),
    ...(copy && { copy }),
    ...(autoShards ? { wantedShards: "auto" } : wantedShards > 0 && { wantedShards }),
    ...(retiredShardIds.length > 0 && { retiredShards: retiredShardIds }),
    ...(splitOperationId > 0 && { splitOperationId }),
    ...(failedSplits > 0 && { failedSplits }),
    ...(growth && { growth }),
    shards: k.shards.map(toPlain.KeyspaceShard),
  };
}

/** The deployment as a planner sees it. */
export interface PlannerInput {
  /** All hosts, including those that are down. */
  readonly hosts: readonly ManagedHost[];
  /** The shards with the rule `balance=planner`. */
  readonly shards: readonly ManagedShard[];
}

/**
 * The function `plan` that a custom planner module exports. It returns the desired placement of shards. The leading
 * master calls `plan` every few seconds, in a separate process, and moves the shards towards the latest result as far
 * as is safe. A shard that the result omits stays where it is.
 */
export type Planner = (input: PlannerInput) => readonly ShardPlacement[] | Promise<readonly ShardPlacement[]>;
