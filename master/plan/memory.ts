/**
 * What the planner remembers between passes: one typed record for the cluster, and one for each host, shard and member
 * that has something to remember. A new leading master starts without any record.
 *
 * A timer measures how long a condition has been true. It runs for as long as every check of its owner finds the
 * condition again, so skipping a shard does not reset it.
 * A cooldown records when something last happened, and expires by itself.
 *
 * Invariant: a pass never changes the memory that it was given, so views and forecasts can run the same rules.
 */
import type { HostId, ReplicaId, ShardId } from "../../shared/types/ids.js";
import type { ResourceName } from "./placement/resources.js";
import { NO_WAITS, type Wait } from "./waits.js";

/** Why the leadership moves before a step. */
export type TransferPurpose = "beforeRemoval" | "beforeCopy" | "otherSender" | "diverged";

type ClusterTimer = "calm" | "loadUneven";
type ClusterCooldown = "balanceRound" | "smallMoves" | "leaderRound" | "hotLeaderMoved" | "hotFollowerMoved";

type HostTimer =
  | "removable"
  | "sameCopies"
  | "answersWithoutBus"
  | "aboveSlowLimit"
  | "slow"
  | "fastAgain"
  | `${ResourceName}Short`;
type HostCooldown = "sick";

type OperationTimer = "attempt" | "parked" | "promoting" | "firstSender" | TransferPurpose;
type SplitTimer = "splitPreparing" | "splitAwaitsReaders" | "splitEnding";
type ShardTimer = OperationTimer | SplitTimer | "queued" | "retryDelay" | "moduleRetryDelay" | "withoutData";
type ShardCooldown = "leaderChosen";

/** A copied directory can leave data of one replica on several hosts, and each has its own hold time. */
type ZombieTimer = `zombieOn:${HostId}`;
type MemberTimer =
  | "absent"
  | "absentAtCreation"
  | "behind"
  | "troubled"
  | "overdue"
  | "unheard"
  | "heardByLeader"
  | "nextLeader"
  | ZombieTimer;
type MemberCooldown = "restarted" | "chosenToLead" | "hotShardMoved";

/** The planner module has moved a shard's replica, or its leadership, away from a host. */
type DepartureCooldown = "replica" | "leader";

/** Identifies one occurrence of a condition, such as a Raft term. A timer starts again when its epoch changes. */
type Epoch = number | string | undefined;

interface Timestamp {
  readonly atMs: number;
  readonly epoch: Epoch;
}

/** How a member that is not caught up advances. Only `trackProgress` in repair/progress.ts creates these records. */
export interface ProgressRecord {
  /** The measurement starts again when one of these two changes. */
  readonly term: number;
  readonly isSuspended: boolean;
  readonly updatedMs: number;
  /** The step of the operation that adds the member; 0 for other members. */
  readonly step: number;
  /** The last reported position, and when it last changed in either direction. */
  readonly match: number;
  readonly sentBytes: number;
  readonly movedMs: number;
  /** False while the member keeps up, or while so many hosts fail that no single member is at fault. */
  readonly isMeasured: boolean;
  /** The best position so far, and when it last improved. A snapshot that is sent again does not improve it. */
  readonly furthestBytes: number;
  readonly smallestGap: number;
  readonly gainedMs: number;
  /** The last time at which a lack of progress was not the member's fault. */
  readonly excusedMs: number;
  /** The estimated amount of data that has arrived, and when the first of it did. */
  readonly doneBytes: number;
  readonly firstBytesMs: number | undefined;
  readonly notLiveSinceMs: number;
}

type Timers<Name extends string> = { [N in Name]?: Timestamp };

interface MemberMemory {
  readonly timers: Timers<MemberTimer>;
  progress?: ProgressRecord;
}

interface ShardMemory {
  readonly timers: Timers<ShardTimer>;
  members?: Map<ReplicaId, MemberMemory>;
  /** When each open request outside of an operation was first planned, by the stable part of its request id. */
  requests?: Map<string, number>;
}

/** The name of a cooldown, followed by what it belongs to. */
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

/** A leader on one host did not reach its voter on another host. */
export interface BrokenLink {
  readonly memberHostId: HostId;
  readonly leaderHostId: HostId;
  readonly atMs: number;
}

/** A transfer that leader balancing has requested, and its target. */
export interface LeaderTransfer {
  readonly shardId: ShardId;
  readonly hostId: HostId;
  readonly replicaId: ReplicaId;
  readonly atMs: number;
}

/** The time in which a host gets no leaders, because transfers to it have failed. */
export interface LeaderBackoff {
  readonly sinceMs: number;
  readonly untilMs: number;
}

/** What leader balancing keeps from one round to the next. */
export interface LeaderBalanceMemory {
  readonly lastRound: readonly LeaderTransfer[];
  /** The recent transfers that have not failed so far, at most one for each shard. */
  readonly watched: readonly LeaderTransfer[];
  readonly backoffs: ReadonlyMap<HostId, LeaderBackoff>;
  /** The inputs of the last round, if it found nothing to do and nothing to wait for. */
  readonly balancedAt: string | undefined;
  readonly waits: readonly Wait[];
}

/** Pass in what the last plan returned. All times are those of the effective clock. */
export interface PlanMemory {
  readonly cluster: Readonly<Timers<ClusterTimer>>;
  readonly hosts: ReadonlyMap<HostId, Readonly<Timers<HostTimer>>>;
  readonly shards: ReadonlyMap<ShardId, Readonly<ShardMemory>>;
  readonly cooldowns: ReadonlyMap<string, Cooldown>;
  readonly brokenLinks: ReadonlyMap<string, BrokenLink>;
  readonly leaderBalance: LeaderBalanceMemory;
  /** Why the replicas are uneven. It is shown until the next round of balancing. */
  readonly replicaWaits: readonly Wait[];
}

export const NO_MEMORY: PlanMemory = {
  cluster: {},
  hosts: new Map(),
  shards: new Map(),
  cooldowns: new Map(),
  brokenLinks: new Map(),
  leaderBalance: { lastRound: [], watched: [], backoffs: new Map(), balancedAt: undefined, waits: NO_WAITS },
  replicaWaits: NO_WAITS,
};

/** The timers of one owner during a pass. */
export class OwnerTimers<Name extends string> {
  readonly #nowMs: number;
  readonly #last: Readonly<Timers<Name>> | undefined;
  /** A function, so that an owner without a running timer gets no record. */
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

  /** True if the previous check found the condition. */
  wasRunning(name: Name): boolean {
    return this.#last?.[name] !== undefined;
  }

  /** Keeps a running timer through a pass that cannot evaluate its condition. Returns its epoch. */
  keep(name: Name): Epoch {
    const last: Timestamp | undefined = this.#last?.[name];
    if (last !== undefined) this.#next()[name] = last;
    return last?.epoch;
  }
}

/** Reads the memory of the last pass, and builds the memory for the next one. */
export class PassMemory {
  readonly cluster: OwnerTimers<ClusterTimer>;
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
    this.cluster = new OwnerTimers(nowMs, last.cluster, () => this.#cluster);
  }

  host(hostId: HostId): OwnerTimers<HostTimer> {
    return new OwnerTimers(this.#nowMs, this.#last.hosts.get(hostId), () => getOrAdd(this.#hosts, hostId, {}));
  }

  shard(shardId: ShardId): OwnerTimers<ShardTimer> {
    return new OwnerTimers(this.#nowMs, this.#last.shards.get(shardId)?.timers, () => this.#shard(shardId).timers);
  }

  member(shardId: ShardId, replicaId: ReplicaId): OwnerTimers<MemberTimer> {
    const last = this.#last.shards.get(shardId)?.members?.get(replicaId);
    return new OwnerTimers(this.#nowMs, last?.timers, () => this.#member(shardId, replicaId).timers);
  }

  lastProgress(shardId: ShardId, replicaId: ReplicaId): ProgressRecord | undefined {
    return this.#last.shards.get(shardId)?.members?.get(replicaId)?.progress;
  }

  setProgress(shardId: ShardId, replicaId: ReplicaId, progress: ProgressRecord): void {
    this.#member(shardId, replicaId).progress = progress;
  }

  /** Records that the request is still wanted, and returns the time at which it was first planned. */
  requestedSince(shardId: ShardId, request: string): number {
    const shard = this.#shard(shardId);
    shard.requests ??= new Map();
    return getOrAdd(shard.requests, request, this.#last.shards.get(shardId)?.requests?.get(request) ?? this.#nowMs);
  }

  /** Keeps the whole record of a shard that this pass has skipped. Must be called after all rules have run. */
  keepShard(shardId: ShardId): void {
    const last = this.#last.shards.get(shardId);
    const added = this.#shards.get(shardId);
    if (last === undefined) return;
    // Balancing and admin requests also evaluate shards that were skipped.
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
    return getOrAdd(this.#shards, shardId, { timers: {} });
  }

  #member(shardId: ShardId, replicaId: ReplicaId): MemberMemory {
    const shard = this.#shard(shardId);
    shard.members ??= new Map();
    return getOrAdd(shard.members, replicaId, { timers: {} });
  }
}

function getOrAdd<K, V>(map: Map<K, V>, key: K, initial: V): V {
  const known = map.get(key);
  if (known === undefined) map.set(key, initial);
  return known ?? initial;
}

function merge<K, V>(last: ReadonlyMap<K, V>, added: ReadonlyMap<K, V>, isKept: (value: V) => boolean): Map<K, V> {
  const merged = new Map<K, V>();
  for (const [key, value] of last) if (isKept(value)) merged.set(key, value);
  for (const [key, value] of added) merged.set(key, value);
  return merged;
}
