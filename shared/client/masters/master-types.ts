/**
 * Options and results of MasterClient. The types that custom planner modules also use are in
 * shared/client/masters/views.ts.
 */

import type { ShardId } from "../../types/ids.js";
import type { ShardAccess } from "../../types/shard-limits.js";
import type { ObjectStorage } from "../../types/storage.js";
import type { ClientCallOptions } from "../hosts/host-client.js";
import type { ManagedShard } from "./index.js";

/** Desired members and placement of a shard. `setShardDefaults` changes the defaults. */
export interface ShardWish {
  /** Unique name of the shard. Default: none. */
  readonly name?: string;
  /** Number of members that vote and store data. Default 3, which survives the loss of one. */
  readonly voters?: number;
  /** Number of members that store data and do not vote. Default 0. */
  readonly nonVoters?: number;
  /** Number of members that vote and store no data. Default 0. */
  readonly witnesses?: number;
  /** Placement rules, in the syntax of `drumline shard create --place`. */
  readonly place?: readonly string[];
}

/**
 * Limits of a shard or keyspace, which hosts enforce within seconds. A keyspace's shards share its limits by their
 * slots. By default there are no limits.
 */
export interface LimitOptions {
  /**
   * Size in bytes, or a string such as "500MB", at which writes that add data fail with DL_ERR_SIZE_LIMIT. "unlimited"
   * removes the limit.
   */
  readonly maxBytes?: number | string;
  /** Reads and writes per second, over all replicas. Further calls fail with DL_ERR_RATE_LIMIT. */
  readonly maxCallsPerSecond?: number | "unlimited";
  /** With "read-only" writes fail with DL_ERR_ACCESS_LIMIT, and with "none" reads too. Default "read-write". */
  readonly access?: ShardAccess;
}

/** The default members and placement of new shards. */
export type ShardDefaults = Required<Omit<ShardWish, "name">>;

/** Options of `createShard`. */
export interface CreateShardOptions extends ShardWish, LimitOptions, ClientCallOptions {
  /** Name of the app, as the hosts define it. */
  readonly app: string;
  /** Idempotency key: a second call with the same key returns the shards of the first. Default: a new key. */
  readonly key?: string;
}

/** Options of `createKeyspace`. The numbers of members apply to each shard of the keyspace. */
export interface CreateKeyspaceOptions extends Omit<ShardWish, "name">, LimitOptions, ClientCallOptions {
  /** The app that the keyspace's shards run, by the name under which the hosts define it. */
  readonly app: string;
  /** Where replicas keep the objects. Changing the storage later requires a backup and a restore. Default "memory". */
  readonly storage?: ObjectStorage;
  /**
   * Number of shards, which can be raised later but never lowered. With "auto" the masters choose the number. Default
   * 16.
   */
  readonly shards?: number | "auto";
  /**
   * Builds the keyspace from existing shards that already have the objects. List the shards in the order of their slots
   * (the hash ranges of their keys). Default: new shards.
   */
  readonly existingShards?: readonly ShardRef[];
}

/** Author and reason of a change, for the masters' history. */
export interface AuditOptions extends ClientCallOptions {
  readonly reason?: string;
  /** The author of the change. Default: the user name and the machine name of this process. */
  readonly by?: string;
}

/** Options of admin requests that support a dry run. */
export interface OrderOptions extends AuditOptions {
  /** Returns the plan without changing anything. Default false. */
  readonly dryRun?: boolean;
}

/** Options of `setLimits` and `setShardDefaults`. */
export interface SettingOptions extends OrderOptions {
  /** Resets the omitted values to the defaults of a new deployment. Default false. */
  readonly reset?: boolean;
}

/** Options of `changeShard`. Fields that are absent stay as they are. */
export interface ChangeShardOptions extends ShardWish, LimitOptions, OrderOptions {
  /** Revision of the shard on which the change is based. The change is refused if the shard has changed since. */
  readonly revision?: number;
  /** Accepts a change that leaves placement rules violated. Default false. */
  readonly force?: boolean;
}

/** Options of `moveReplica`. */
export interface MoveReplicaOptions extends OrderOptions {
  /** The replica's current host, as an id, a prefix of an id, or a Raft address. */
  readonly from: string;
  /** The replica's new host, as an id, a prefix of an id, or a Raft address. */
  readonly to: string;
  /**
   * Accepts the new host even if the move increases the number of the shard's members that share a machine, a zone, a
   * region or a host label. Default false.
   */
  readonly force?: boolean;
}

/**
 * Limits on how many repairs, moves and requests the masters run concurrently, and on the rate of snapshot transfers.
 */
export interface WorkLimits {
  /**
   * The maximum number of replicas that are copied concurrently in the whole deployment, for repairs and for balancing.
   * Default 64.
   */
  readonly copies: number;
  /** The maximum number of replicas that are copied to one host concurrently. Default 8. */
  readonly copiesPerHost: number;
  /** The maximum number of concurrent replica restarts on one host. Default 64. */
  readonly restartsPerHost: number;
  /** The maximum number of concurrent requests from the masters to one host. Default 256. */
  readonly requestsPerHost: number;
  /**
   * The maximum rate at which each host sends snapshots, and at which it receives them. A limit must be at least
   * 1,000,000. Default 0, which means that each host uses its own setting.
   */
  readonly snapshotBytesPerSecond: number;
}

/** Options of `restoreShards`. */
export interface RestoreShardsOptions extends OrderOptions {
  /** Directory of one backup, as masters and hosts see it. */
  readonly from: string;
  /** The shards to restore. Default: all shards whose data is lost. */
  readonly shards?: readonly ShardRef[];
}

/** Result of `moveReplica`, which moves a replica to another host. */
export interface ReplicaMove {
  /**
   * The id to pass to `waitForOperation`. It is 0 in a dry run, and if the move is already done: the new host has a
   * replica, and the old host has none.
   */
  readonly operationId: number;
  /** Description of what will happen. */
  readonly plan: readonly string[];
}

/** Options of `changeShards`. Fields that are absent stay as they are. */
export type ChangeShardsOptions = Omit<ChangeShardOptions, "name" | "revision">;

/** Options of `splitShard`. */
export interface SplitShardOptions extends OrderOptions {
  /** Accepts a split that is expected to pause its shard for more than 5 s. Default false. */
  readonly allowPause?: boolean;
}

/** The split of a shard. */
export interface ShardSplit {
  readonly shardId: number;
  /** The id to pass to `waitForOperation`. It is 0 in a dry run. */
  readonly operationId: number;
  /** How long the split is expected to pause calls to the shard's objects, in milliseconds. */
  readonly expectedPauseMs: number;
  /** Description of what will happen. */
  readonly plan: readonly string[];
}

/** Options of `changeKeyspace`. Fields that are absent stay as they are. */
export interface ChangeKeyspaceOptions extends ChangeShardsOptions, SplitShardOptions {
  /**
   * The desired number of shards. The masters split shards until the keyspace has this many. With "auto" they choose
   * the number. Shards are never merged.
   */
  readonly shards?: number | "auto";
}

/** Options of changes to hosts. */
export interface HostOrderOptions extends OrderOptions {
  /** Continues even if shards lose their quorum, or cannot move to other hosts. Default false. */
  readonly force?: boolean;
}

/** Status of the masters, with totals for hosts and shards. */
export interface MastersStatus {
  readonly deploymentId: number;
  /** Replica id of the leading master; 0 if there is none. */
  readonly leaderId: number;
  /** "running", "warmingUp", "paused", "observeOnly" or "following". */
  readonly mode: string;
  /** Why the masters are in this mode; empty in mode "running". */
  readonly reason: string;
  /** Number of hosts in each state. */
  readonly hosts: Readonly<Record<string, number>>;
  /** The state of the whole deployment, as `status` and the dashboard show it. */
  readonly verdict?: {
    /** "ok", "busy" (an intended change), "warn", "bad", or "idle" (no shards). */
    readonly level: string;
    readonly text: string;
  };
  readonly shards: number;
  /** Number of shards in each state, without deleted ones. Empty if no leading master answers. */
  readonly shardStates?: Readonly<Record<string, number>>;
  /** Number of shards that are "blocked" by their `access`, "full" at their `maxBytes`, or otherwise "limited". */
  readonly shardRestrictions?: Readonly<Record<string, number>>;
  /** Shards that are neither healthy nor unavailable. `shardStates` tells them apart. */
  readonly shardsDegraded: number;
  readonly shardsUnavailable: number;
  /** Shards that refuse writes because a disk or a heap is full. They may be healthy otherwise. */
  readonly shardsRefusingWrites?: number;
  /**
   * The number of shards that are not spread as widely as possible: more votes or copies of the data than necessary
   * share a machine, a zone, a region, or the label of a `vary` placement rule.
   */
  readonly shardsNotSpread?: number;
  /**
   * True if no leading master could be asked, or if the leading master is cut off from NATS. `shardsDegraded`,
   * `shardsUnavailable` and `shardsRefusingWrites` are then 0. Without a leading master, `shardsNotSpread` is 0 too.
   */
  readonly shardsUnknown?: boolean;
  readonly operationsOpen: number;
  readonly featureLevel: number;
  readonly masters: readonly {
    readonly replicaId: number;
    readonly apiAddress: string;
    readonly isLeader: boolean;
    readonly reachable: boolean;
    readonly version: string;
  }[];
}

/** An item of `watchShards`: the shards that have changed since the previous item. The first item has all shards. */
export interface ShardChanges {
  readonly shards: readonly ManagedShard[];
  readonly removedShardIds: readonly ShardId[];
}

/** Id or name of a shard. */
export type ShardRef = ShardId | string;

/** Options of calls that poll the masters. `timeoutMs` limits the whole wait (default 60,000), and may be Infinity. */
export interface WaitOptions<Progress> extends ClientCallOptions {
  /** Called and awaited after each poll. */
  readonly onProgress?: (progress: Progress) => unknown;
  /** Rejects when a poll gets no answer within the client's timeout, instead of polling again. Default false. */
  readonly failFast?: boolean;
}

/** The progress of a drain. */
export interface DrainProgress {
  /** The number of shard members that are still on the hosts. */
  readonly left: number;
  /** The number of shard members that were on the hosts when the drain started. */
  readonly from: number;
  /** The estimated remaining time, or 0 if it is unknown. */
  readonly remainingMs: number;
}

/** A backup of all shards that has ended. Times are in milliseconds since 1970. */
export interface EndedBackup {
  readonly id: string;
  /** Replica id of the master that made it. */
  readonly masterId: number;
  /** The directory of the backup, or "" if the backup was downloaded to a client. */
  readonly directory: string;
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  /** The time since the backup ended, by the clock of the master. */
  readonly ageMs: number;
  /** Why the backup is incomplete, or "" if it is complete. */
  readonly error: string;
}

/** The result of the last backup of all shards, and when the next one is due. */
export interface BackupStatus {
  /** A human-readable summary of the fields below. */
  readonly text: string;
  /** True if the last backup has failed, or if a scheduled backup is more than six hours late. */
  readonly needsAttention: boolean;
  /** The setting `backupSchedule`; "" if no backups are scheduled. */
  readonly schedule: string;
  /**
   * The time of the earliest scheduled backup that has not ended, or 0 if there is none. This time is in the past while
   * that backup runs, or if the backup was missed.
   */
  readonly dueAtMs: number;
  /** The id of the running backup, or "" if no backup runs. */
  readonly runningId: string;
  readonly last: EndedBackup | undefined;
  readonly lastComplete: EndedBackup | undefined;
}

/** When one certificate expires. */
export interface CertificateEnd {
  /** Whose certificate this is: "master" with its replica id, "host" with its id, or "CA". */
  readonly holder: string;
  readonly expiresAtMs: number;
  /** Whole days until the certificate expires. It is negative if the certificate has expired. */
  readonly daysLeft: number;
}

/** When the certificates of the masters, the hosts and their CA expire. */
export interface CertificateStatus {
  /** A human-readable summary of the fields below. */
  readonly text: string;
  /** True if a certificate or the CA expires in less than 21 days. */
  readonly needsAttention: boolean;
  /** The certificates, sorted by expiry with the earliest first. */
  readonly certificates: readonly CertificateEnd[];
  /** The CA that expires first, among the CAs that have signed these certificates. */
  readonly ca: CertificateEnd;
  /**
   * The masters and hosts that have not reported their certificate, because they are silent.
   */
  readonly unknown: readonly string[];
}

/**
 * The full status, as the answering master knows it. Fields that this master's version does not report are 0 or empty.
 */
export interface DetailedStatus extends MastersStatus {
  /** The version of the answering master. */
  readonly version: string;
  /** The replica id of the answering master. */
  readonly replicaId: number;
  /** True if the answering master is connected to NATS. */
  readonly busConnected: boolean;
  /** The Raft term of shard 0, which holds the masters' state. */
  readonly term: number;
  /** The lineage of shard 0. Each recovery increases it. */
  readonly lineage: number;
  /** The config change index of shard 0. */
  readonly configChangeIndex: number;
  /** How long a host may be silent before the masters replace its replicas. */
  readonly downAfterMs: number;
  /** Messages about hosts that prevent the next feature level, or are too old for the current level. */
  readonly featureLevelNotes: readonly string[];
  /** The progress of the last scrub. */
  readonly scrub: string;
  /** Messages about replicas that run, but are stalled, slow, stuck or damaged. At most ten replicas are named. */
  readonly stalledReplicas?: readonly string[];
  /** Messages about heaps that are nearly full, or have no free space for a repair. */
  readonly heapNotes?: readonly string[];
  /**
   * Messages about shards that refuse writes or whose voters are not spread as widely as possible, and about new
   * members that cannot catch up.
   */
  readonly shardNotes?: readonly string[];
  /** Messages about disks that are nearly full, or have no free space for a repair. */
  readonly diskNotes?: readonly string[];
  /** Says whether the data fits on the other machines after the loss of one. Empty if there is nothing to say. */
  readonly machineLoss?: string;
  /**
   * Messages about round-trip times between hosts that are too long for the settings, and about hosts that leaders
   * cannot reach.
   */
  readonly networkNotes?: readonly string[];
  /** Messages about hosts that keep crashing or freezing, and about hosts to which a replica could not be copied. */
  readonly hostNotes?: readonly string[];
  /** Messages about hosts that get more calls than they can serve, and about their hot shards. */
  readonly overloadNotes?: readonly string[];
  /**
   * How control messages without a valid signature are treated: "accept" allows them, and "require" rejects them. It is
   * empty without a certificate.
   */
  readonly controlSignatures: string;
  /** Senders of control messages without a valid signature in the last minute. */
  readonly unverifiedSenders: readonly { readonly sender: string; readonly reason: string }[];
  /** The spare masters, which can replace a lost master. `state` is "ready", "silent", "joining" or "voter". */
  readonly spares: readonly { readonly raftAddress: string; readonly state: string }[];
  /** Describes what the replacement of a master is waiting for, for example when a spare master takes over. */
  readonly replacement: string;
  /** The status of the backups. */
  readonly backup?: BackupStatus | undefined;
  /**
   * Messages about refused changes to certificate or token files, and about ports that are open without certificates.
   */
  readonly accessNotes?: readonly string[];
  /** When the certificates expire. Absent if the deployment uses none. */
  readonly certificates?: CertificateStatus | undefined;
  /**
   * Statistics about the objects of each keyspace. The statistics cover only the `shardsReported` shards that have
   * reported, which may be fewer than `shards`. For example, the overdue report of a silent host is not counted.
   */
  readonly keyspaces: readonly {
    readonly name: string;
    readonly shards: number;
    readonly shardsReported: number;
    readonly objects: number;
    /** The number of alarms and messages whose last run has thrown. */
    readonly failing: number;
    /** One sentence for each thing that is failing, waiting or nearly full. */
    readonly problems: readonly string[];
  }[];
  readonly masters: readonly (MastersStatus["masters"][number] & {
    readonly raftAddress: string;
    /** "voter", or "nonVoting" while it catches up. */
    readonly role: string;
    readonly lagEntries: number;
    readonly featureLevel: number;
    readonly startedAtMs: number;
  })[];
}

/** The reason why the masters do not take some action on a shard. It applies to all shards if `shardId` is 0. */
export interface ShardReason {
  readonly shardId: ShardId;
  readonly text: string;
}

/** What the masters currently do, and what they do not do. */
export interface MastersPlan {
  /**
   * The actions that the masters take. `shardId` is 0 if an action concerns no shard, and `hostId` is empty if it
   * concerns no host.
   */
  readonly actions: readonly {
    readonly shardId: ShardId;
    readonly hostId: string;
    readonly kind: string;
    readonly reason: string;
  }[];
  readonly notDone: readonly ShardReason[];
  /** The shards with something to report. */
  readonly shards: readonly {
    readonly shardId: ShardId;
    readonly health: string;
    /** Number of members that may fail before the quorum is lost. */
    readonly margin: number;
    readonly doing: string;
    readonly waiting: string;
  }[];
  readonly healthyShards: number;
}

/** The hold on a shard. `holdUntilMs` is its end in milliseconds since 1970, or 0 if the shard is not on hold. */
export interface ShardHold {
  readonly shardId: ShardId;
  readonly holdUntilMs: number;
}

/** Options of `scrub`. */
export interface ScrubOptions extends AuditOptions, WaitOptions<Pick<ScrubResult, "checked" | "total">> {
  /** The shards to check. Default: all shards. */
  readonly shards?: readonly ShardRef[];
}

/** The result of a scrub. */
export interface ScrubResult {
  /** The number of shards that were to be checked. */
  readonly total: number;
  /** The number of shards that were checked. */
  readonly checked: number;
  /** The number of shards whose replicas were equal. */
  readonly equal: number;
  /** False if the comparison was interrupted. */
  readonly whole: boolean;
  /** The shards whose replicas are not known to be equal. */
  readonly findings: readonly (ShardReason & {
    /**
     * What the scrub has found: "unchecked" (the check was incomplete or inconclusive), "diverged" (a minority of the
     * replicas differs from the majority), "poisoned" (the replicas differ, and no majority agrees) or "damaged" (a
     * replica's stored data has a wrong checksum).
     */
    readonly verdict: string;
    /** The log index at which the replicas were compared. */
    readonly index: number;
    /** The replicas that differ from the majority. */
    readonly replicaIds: readonly number[];
  })[];
}

/** Options of `recoverShards`. */
export interface RecoverShardsOptions extends OrderOptions {
  /**
   * The shards to recover. Default: all shards that have lost their quorum. `survivor` is the id of the replica from
   * which a shard is recovered, by default the replica with the longest log.
   */
  readonly shards?: readonly { readonly shard: ShardRef; readonly survivor?: number }[];
  /**
   * Hosts, by id or name, whose replicas the recovery treats as lost even though they are known to be running. Without
   * this option, the recovery of a shard with such a replica is refused.
   */
  readonly giveUp?: readonly string[];
  /** The `planHash` that a dry run has returned. Nothing is done if the plan has changed since. */
  readonly planHash?: string;
}

/** The plan for bringing back lost shards, either from a surviving replica (recovery) or from a backup (restore). */
export interface RescuePlan<Shard> {
  /** Description of what will happen, and of what is lost. */
  readonly plan: readonly string[];
  /** Silent hosts that count as lost afterwards. */
  readonly lostHosts: readonly string[];
  readonly notNow: readonly ShardReason[];
  /** The shards that the plan brings back. */
  readonly shards: readonly (Shard & {
    readonly shardId: ShardId;
    /** The host on which the shard continues. */
    readonly hostId: string;
    /** The id to pass to `waitForOperation`. It is 0 in a dry run. */
    readonly operationId: number;
  })[];
}

/** Result of `recoverShards`. */
export interface RecoveryPlan
  extends RescuePlan<{
    readonly name: string;
    /** The surviving replica from which the shard is recovered. */
    readonly replicaId: number;
    /** True if acknowledged writes may be lost. */
    readonly mayLose: boolean;
    /** The number of entries that are certainly lost. */
    readonly knownLost: number;
    readonly survivors: readonly {
      readonly replicaId: number;
      readonly hostId: string;
      readonly lastIndex: number;
      readonly lastTerm: number;
      readonly applied: number;
    }[];
    readonly lost: readonly { readonly replicaId: number; readonly hostId: string; readonly why: string }[];
  }> {
  readonly planHash: string;
}

/** Options of `backup`. */
export interface BackupOptions extends ClientCallOptions {
  /** Absolute path on the leading master. Each backup gets a directory below it. */
  readonly to: string;
  /** Number of complete backups to keep. Default 0: all. */
  readonly keep?: number;
  /** Backs up only the masters' state. Default false. */
  readonly mastersOnly?: boolean;
  /** Backs up only these shards. Default: all. */
  readonly shards?: readonly ShardRef[];
  /** Backs up only this keyspace. Default: all. */
  readonly keyspace?: string;
}

/** Result of `backup`. It is complete if `failed` is 0. */
export interface Backup {
  readonly directory: string;
  /**
   * One entry for each shard that the backup covers. `checked` is true if the shard's export was read back and is
   * valid. Otherwise `error` says what is wrong.
   */
  readonly entries: readonly {
    readonly shardId: ShardId;
    readonly index: number;
    readonly hostId: string;
    readonly checked: boolean;
    readonly error: string;
  }[];
  readonly failed: number;
  /** Older backups that were removed. */
  readonly pruned: readonly string[];
  /** Warnings about what may be incorrect after a restore of this backup. */
  readonly warnings: readonly string[];
}

/** A master that is added or removed. `changed` is false if nothing had to be done, and in a dry run. */
export interface MasterChange {
  readonly replicaId: number;
  readonly changed: boolean;
  readonly plan: readonly string[];
}

/**
 * Options of `confirmRecovery`. Take `deploymentId` and `lineage` from a dry run. The call changes nothing unless both
 * still match the masters' state.
 */
export interface ConfirmRecoveryOptions extends OrderOptions {
  readonly deploymentId?: number;
  readonly lineage?: number;
}

/** Options of `confirmDeployment`. */
export interface ConfirmDeploymentOptions extends OrderOptions {
  /** The ids of the deployments whose data this one has taken over, for example by the import of an archive. */
  readonly successorOf?: readonly number[];
}

/** Result of `confirmRecovery`. `confirmed` is false if there was nothing to confirm, and in a dry run. */
export interface MastersRecovery {
  readonly deploymentId: number;
  readonly lineage: number;
  readonly confirmed: boolean;
  readonly plan: readonly string[];
}

/** The options of `MasterClient.events`. */
export interface EventListOptions extends ClientCallOptions {
  /** The sequence number of the last event that the caller has seen. */
  readonly after?: number;
  /** A shard's id or name. A name also selects the shards that had it before a replacement. */
  readonly shard?: number | string;
  /** A keyspace's name. It also selects the keyspace's shards, including replaced ones. */
  readonly keyspace?: string;
  /** A host's id, name or Raft address. An outage matches the hosts of all shards that its event covers. */
  readonly host?: string;
  /** An outage matches if any part of it lies between `since` and `until`. */
  readonly since?: Date;
  readonly until?: Date;
}
