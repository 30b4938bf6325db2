/**
 * What the planner remembers between passes: one typed record for the cluster, and one for each host, shard and member
 * about which there is something to remember. A new leading master starts without any record.
 *
 * A timer measures for how long a condition has been true. It keeps running as long as every check of its owner (the
 * cluster, host, shard or member) finds the condition again. A pass that skips a shard does not reset the shard's
 * timers. A cooldown records when something last happened, and expires by itself.
 *
 * Invariant: a pass never changes the memory that it was given. So views and forecasts can run the same rules without
 * affecting the real plan.
 */
import type { HostId, ReplicaId, ShardId } from "../../../shared/types/ids.js";
import type { HostResourceName } from "../costs/resources.js";
import { NO_WAITS, type WaitReason } from "./waits.js";

/**
 * Why the planner transfers a shard's leadership before it takes the next step:
 * - beforeRemoval: the leader is about to be removed.
 * - beforeCopy: a large snapshot is about to be sent, and the leader's host is slow or taken out of use.
 * - otherSender: members do not get their data from this leader, so another leader should send it.
 * - diverged: the leader's state differs from the majority's.
 */
export type PreStepLeaderTransferReason = "beforeRemoval" | "beforeCopy" | "otherSender" | "diverged";

type ClusterTimer = "calm" | "loadUneven";
type ClusterCooldown = "balanceRound" | "smallMoves" | "leaderRound" | "hotLeaderMoved" | "hotFollowerMoved";

type HostTimer =
  | "removable"
  | "sameCopies"
  | "answersWithoutBus"
  | "aboveSlowLimit"
  | "slow"
  | "fastAgain"
  | `${HostResourceName}Short`;
type HostCooldown = "unhealthyReplica";

type OperationTimer =
  "attempt" | "leaderAsked" | "parked" | "promoting" | "witnessStart" | "firstSender" | PreStepLeaderTransferReason;
type SplitTimer = "splitPreparing" | "splitFreezing" | "splitAwaitsReaders" | "splitEnding";
type ShardTimer = OperationTimer | SplitTimer | "queued" | "retryDelay" | "moduleRetryDelay" | "withoutData";
type ShardCooldown = "leaderChosen";

/**
 * Measures how long a host has kept the data of a former member. There is one timer per host, because a copied data
 * directory can leave the data of one replica on several hosts.
 */
type ZombieTimer = `zombieOn:${HostId}`;
type MemberTimer =
  | "absent"
  | "absentAtCreation"
  | "behind"
  | "troubled"
  | "overdue"
  | "unheard"
  | "heardByLeader"
  | "unreported"
  | "nextLeader"
  | ZombieTimer;
type MemberCooldown = "restarted" | "chosenToLead" | "hotShardMoved";

/**
 * A cooldown that starts when the operator's custom planner module moves a shard's replica or its leadership off a
 * host. Until the cooldown expires, the module cannot move that replica or leadership back.
 */
type DepartureCooldown = "replica" | "leader";

/**
 * The planner measures how long a condition has held. The measurement starts again when the condition's epoch changes.
 * For example, if the epoch is the Raft term, each new term restarts the measurement.
 */
type Epoch = number | string | undefined;

interface Timestamp {
  readonly atMs: number;
  readonly epoch: Epoch;
}

/**
 * The catch-up progress of a member that is behind. Only `trackCatchUpProgress` in facts/progress.ts creates these
 * records.
 */
export interface CatchUpProgress {
  /** The measurement starts again when the leader's term changes, or when the operation is paused or resumed. */
  readonly term: number;
  readonly isSuspended: boolean;
  /** True while the leader reports that the member restores a snapshot. */
  readonly isRestoring: boolean;
  readonly updatedMs: number;
  /** The current step of the operation that adds the member; 0 for a member that is not being added. */
  readonly step: number;
  /** The last reported match index. Together, `match` and `sentBytes` are the member's position. */
  readonly match: number;
  /** The last reported number of snapshot bytes sent. */
  readonly sentBytes: number;
  /** When the position last changed, in either direction. */
  readonly movedMs: number;
  /**
   * True if a lack of progress counts against the member. False while the member keeps up with its leader. Also false
   * while so many hosts fail that no single member is at fault.
   */
  readonly isMeasured: boolean;
  /** The highest number of snapshot bytes sent so far. */
  readonly furthestBytes: number;
  /** The smallest number of entries by which the member has been behind so far. */
  readonly smallestGap: number;
  /** When `furthestBytes` or `smallestGap` last improved. Sending the same snapshot again is not an improvement. */
  readonly gainedMs: number;
  /** The last time at which a lack of progress was not the member's fault. */
  readonly excusedMs: number;
  /** An estimate of the bytes that the member has received. */
  readonly doneBytes: number;
  /** When the first of the `doneBytes` arrived. */
  readonly firstBytesMs: number | undefined;
  readonly notLiveSinceMs: number;
}

type Timers<Name extends string> = { [N in Name]?: Timestamp };

interface MemberMemory {
  readonly timers: Timers<MemberTimer>;
  progress?: CatchUpProgress;
}

interface ShardMemory {
  readonly timers: Timers<ShardTimer>;
  members?: Map<ReplicaId, MemberMemory>;
  /**
   * The time at which each pending request was first planned. Only requests outside an operation are listed. The key is
   * the part of the request id that stays the same across attempts.
   */
  requests?: Map<string, number>;
}

/** The key of a cooldown: its name, followed by the ids of the things that it applies to. */
type CooldownKey =
  | readonly [ClusterCooldown]
  | readonly [HostCooldown, HostId, incarnation: number | undefined]
  | readonly [ShardCooldown, ShardId]
  | readonly ["hostRelieved", HostId, returnedMs: number | undefined]
  | readonly ["noMoveBetween", from: HostId, to: HostId]
  | readonly ["transferFailed", ShardId, to: HostId, returnedMs: number | undefined]
  | readonly [MemberCooldown, ShardId, ReplicaId]
  | readonly [`${DepartureCooldown}Left`, ShardId, HostId];

interface Cooldown {
  readonly atMs: number;
  readonly expiresMs: number;
}

/** Records that a leader on one host could not reach one of its voters on another host. */
export interface BrokenLink {
  readonly memberHostId: HostId;
  readonly leaderHostId: HostId;
  readonly atMs: number;
}

/** A leadership transfer that balancing has requested. `hostId` and `replicaId` are its target. */
export interface BalancingLeaderTransfer {
  readonly shardId: ShardId;
  readonly hostId: HostId;
  readonly replicaId: ReplicaId;
  readonly atMs: number;
}

/** A period during which a host gets no leaders, because leadership transfers to that host have failed. */
export interface LeaderTransferBackoff {
  readonly sinceMs: number;
  readonly untilMs: number;
}

/** What leader balancing remembers between its runs, which are called rounds. */
export interface LeaderBalanceMemory {
  readonly lastRound: readonly BalancingLeaderTransfer[];
  /** The recent transfers that have not failed so far, at most one for each shard. */
  readonly watched: readonly BalancingLeaderTransfer[];
  readonly backoffs: ReadonlyMap<HostId, LeaderTransferBackoff>;
  /**
   * A fingerprint of the last round's inputs. It is set only if that round found nothing to do and nothing to wait for.
   * Rounds are skipped while the inputs stay the same, unless the CPU load of the hosts has been uneven for `calmMs`.
   */
  readonly balancedAt: string | undefined;
  readonly waits: readonly WaitReason[];
}

/**
 * The planner's memory between passes. The caller passes in the memory that the last plan returned. All times are on
 * the effective clock, which advances only while this master can receive reports (master/detect/listening-clock.ts).
 */
export interface PlanMemory {
  readonly cluster: Readonly<Timers<ClusterTimer>>;
  readonly hosts: ReadonlyMap<HostId, Readonly<Timers<HostTimer>>>;
  readonly shards: ReadonlyMap<ShardId, Readonly<ShardMemory>>;
  readonly cooldowns: ReadonlyMap<string, Cooldown>;
  readonly brokenLinks: ReadonlyMap<string, BrokenLink>;
  readonly leaderBalance: LeaderBalanceMemory;
  /** Why the numbers of replicas are uneven. These reasons are shown until replica balancing runs again. */
  readonly replicaWaits: readonly WaitReason[];
}

/** The planner's memory before its first pass: no timers, no cooldowns. */
export const EMPTY_PLAN_MEMORY: PlanMemory = {
  cluster: {},
  hosts: new Map(),
  shards: new Map(),
  cooldowns: new Map(),
  brokenLinks: new Map(),
  leaderBalance: { lastRound: [], watched: [], backoffs: new Map(), balancedAt: undefined, waits: NO_WAITS },
  replicaWaits: NO_WAITS,
};

/**
 * The timers of one owner (the cluster, a host, a shard or a member) during a planning pass. Each timer measures for
 * how long a condition has been true.
 */
export class ConditionTimers<Name extends string> {
  readonly #nowMs: number;
  readonly #last: Readonly<Timers<Name>> | undefined;
  /**
   * Returns the owner's record for the next pass. It is a function so that the record is created only if a timer runs.
   */
  readonly #next: () => Timers<Name>;

  constructor(nowMs: number, last: Readonly<Timers<Name>> | undefined, next: () => Timers<Name>) {
    this.#nowMs = nowMs;
    this.#last = last;
    this.#next = next;
  }

  /** Records that the condition is true now, and returns the time since which it has been true. */
  run(name: Name, epoch?: Epoch): number {
    const last: Timestamp | undefined = this.#last?.[name];
    const timer = last !== undefined && last.epoch === epoch ? last : { atMs: this.#nowMs, epoch };
    this.#next()[name] = timer;
    return timer.atMs;
  }

  /** Like `run`, but returns whether the condition has been true for at least `forMs`. */
  hasLasted(name: Name, forMs: number, epoch?: Epoch): boolean {
    return this.#nowMs - this.run(name, epoch) >= forMs;
  }

  /** True if the timer was running after the previous check, which means that its condition was true then. */
  wasRunning(name: Name): boolean {
    return this.#last?.[name] !== undefined;
  }

  /**
   * Keeps a timer running through a pass that cannot evaluate the timer's condition. Returns the timer's epoch, which
   * is the value that was given to `run`.
   */
  keep(name: Name): Epoch {
    const last: Timestamp | undefined = this.#last?.[name];
    if (last !== undefined) this.#next()[name] = last;
    return last?.epoch;
  }
}

/** Reads the memory of the last pass, and builds the memory for the next one. */
export class PlanMemoryBuilder {
  readonly cluster: ConditionTimers<ClusterTimer>;
  leaderBalance: LeaderBalanceMemory;
  replicaWaits = NO_WAITS;
  readonly #last: PlanMemory;
  readonly #nowMs: number;
  readonly #coolMs: number;
  readonly #cluster: Timers<ClusterTimer> = {};
  readonly #hosts = new Map<HostId, Timers<HostTimer>>();
  readonly #shards = new Map<ShardId, ShardMemory>();
  readonly #cooldowns = new Map<string, Cooldown>();
  readonly #brokenLinks = new Map<string, BrokenLink>();

  /** `coolMs` is the default lifetime of a cooldown. */
  constructor(last: PlanMemory, nowMs: number, coolMs: number) {
    this.#last = last;
    this.#nowMs = nowMs;
    this.#coolMs = coolMs;
    this.leaderBalance = last.leaderBalance;
    this.cluster = new ConditionTimers(nowMs, last.cluster, () => this.#cluster);
  }

  host(hostId: HostId): ConditionTimers<HostTimer> {
    return new ConditionTimers(this.#nowMs, this.#last.hosts.get(hostId), () => this.#hosts.getOrInsert(hostId, {}));
  }

  shard(shardId: ShardId): ConditionTimers<ShardTimer> {
    return new ConditionTimers(this.#nowMs, this.#last.shards.get(shardId)?.timers, () => this.#shard(shardId).timers);
  }

  member(shardId: ShardId, replicaId: ReplicaId): ConditionTimers<MemberTimer> {
    const last = this.#last.shards.get(shardId)?.members?.get(replicaId);
    return new ConditionTimers(this.#nowMs, last?.timers, () => this.#member(shardId, replicaId).timers);
  }

  lastProgress(shardId: ShardId, replicaId: ReplicaId): CatchUpProgress | undefined {
    return this.#last.shards.get(shardId)?.members?.get(replicaId)?.progress;
  }

  setProgress(shardId: ShardId, replicaId: ReplicaId, progress: CatchUpProgress): void {
    this.#member(shardId, replicaId).progress = progress;
  }

  /** Records that the request is still wanted, and returns the time at which it was first planned. */
  requestedSince(shardId: ShardId, request: string): number {
    const shard = this.#shard(shardId);
    shard.requests ??= new Map();
    return shard.requests.getOrInsert(request, this.#last.shards.get(shardId)?.requests?.get(request) ?? this.#nowMs);
  }

  /** Keeps the whole record of a shard that this pass has skipped. Must be called after all rules have run. */
  keepShard(shardId: ShardId): void {
    const last = this.#last.shards.get(shardId);
    const added = this.#shards.get(shardId);
    if (last === undefined) return;
    // Balancing and admin requests may have run timers for this shard in this pass, although its check was skipped.
    // Merge those timers with the old record.
    this.#shards.set(
      shardId,
      added === undefined
        ? last
        : {
            timers: { ...last.timers, ...added.timers },
            members: new Map([...(added.members ?? []), ...(last.members ?? [])]),
            requests: added.requests ?? new Map(),
          },
    );
  }

  startCooldown(key: CooldownKey, lifetimeMs = this.#coolMs): void {
    this.#cooldowns.set(key.join(" "), { atMs: this.#nowMs, expiresMs: this.#nowMs + lifetimeMs });
  }

  /** True if the cooldown has not expired, and started less than `withinMs` ago. */
  isCooling(key: CooldownKey, withinMs = Number.POSITIVE_INFINITY): boolean {
    const id = key.join(" ");
    const cooldown = this.#cooldowns.get(id) ?? this.#last.cooldowns.get(id);
    return cooldown !== undefined && this.#nowMs < Math.min(cooldown.expiresMs, cooldown.atMs + withinMs);
  }

  noteBrokenLink(memberHostId: HostId, leaderHostId: HostId): void {
    this.#brokenLinks.set(`${memberHostId} ${leaderHostId}`, { memberHostId, leaderHostId, atMs: this.#nowMs });
  }

  /** Returns the memory for the next pass. */
  finish(): PlanMemory {
    const [last, nowMs] = [this.#last, this.#nowMs];
    return {
      cluster: this.#cluster,
      hosts: this.#hosts,
      shards: this.#shards,
      leaderBalance: this.leaderBalance,
      replicaWaits: this.replicaWaits,
      cooldowns: merge(last.cooldowns, this.#cooldowns, ({ expiresMs }) => nowMs < expiresMs),
      brokenLinks: merge(last.brokenLinks, this.#brokenLinks, ({ atMs }) => nowMs - atMs < this.#coolMs),
    };
  }

  #shard(shardId: ShardId): ShardMemory {
    return this.#shards.getOrInsert(shardId, { timers: {} });
  }

  #member(shardId: ShardId, replicaId: ReplicaId): MemberMemory {
    const shard = this.#shard(shardId);
    shard.members ??= new Map();
    return shard.members.getOrInsert(replicaId, { timers: {} });
  }
}

function merge<K, V>(last: ReadonlyMap<K, V>, added: ReadonlyMap<K, V>, isKept: (value: V) => boolean): Map<K, V> {
  const merged = new Map<K, V>();
  for (const [key, value] of last) if (isKept(value)) merged.set(key, value);
  for (const [key, value] of added) merged.set(key, value);
  return merged;
}
