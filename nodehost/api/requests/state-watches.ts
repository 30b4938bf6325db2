/**
 * Implements watches by running the query again whenever the state has changed. This works for every kind of state
 * machine, also in a worker thread. A slow reader costs nothing, because the query runs only when the reader asks for
 * its next value. A watch with a `trigger` sleeps until the part of the state that it reads has changed, and costs
 * nothing meanwhile.
 *
 * Invariants:
 * - A reader never goes back in time. The first value is a linearizable read. Later values come from the same replica,
 *   without a restart in between, so its state only moves forward.
 * - A reader does not mistake stale state for current. A replica ends its watches if it has not heard from a leader for
 *   an election timeout, or if it hears from its leader but cannot keep up with the leader's log. Heartbeats cannot
 *   reveal the second case, because they do not tell how far a replica is behind. So if a replica applies no entries
 *   while its shard is active, a linearizable read checks whether the replica keeps up.
 * - A watch keeps no large answer in memory. Answers therefore do not pass through a generator: a waiting generator
 *   keeps its variables, and so would keep the last answer.
 */

import { createHash } from "node:crypto";
import { defined } from "../../../shared/assert.js";
import type { Env, TimerHandle } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import { isBytes } from "../../../shared/kinds.js";
import { LIMITS } from "../../../shared/limits.js";
import type { MemoryLimitedQueryExecutor } from "../../../shared/objects/port.js";
import { ShardQueue } from "../../../shared/scheduling/shard-queue.js";
import type { TimeSlicer } from "../../../shared/scheduling/time-slicer.js";
import type { Index, ShardId, TimeMs } from "../../../shared/types/ids.js";
import type { CallLimiter } from "../../../shared/types/shard-limits.js";
import { WATCH_ANSWER_UNCHANGED, type WatchedValue, type WatchTrigger } from "../../../shared/types/watched-value.js";
import type { Replica } from "../../engine/index.js";
import type { CallOptions } from "../options/call-options.js";
import { awaitRequestCompletion, type ShardCalls } from "./shard-calls.js";

/** Interval at which replicas with watches are checked for contact with their leader, and for progress. */
const POLL_MS = 100;
/**
 * Timeout, in election timeouts, of the linearizable read that checks whether a replica keeps up with its shard. The
 * timeout is long, because even a healthy replica applies no entries while its state machine saves a snapshot. The long
 * timeout does not delay the detection of a full disk, which fails the read immediately.
 */
const CHECK_TIMEOUTS = 10;
/**
 * After each query, a watch pauses for this many milliseconds times the number of watches that are not asleep. So
 * all watches of a host together make at most 10,000 queries per second, however many commands are applied.
 */
const PAUSE_MS = 0.1;
/**
 * A query that takes longer than this runs at background priority, in the time that is not used by calls (time-slicer.ts).
 */
const COSTLY_MS = 0.5;
/**
 * A query that finds the same answer again was wasted, so its watch pauses for a multiple of the query's duration. The
 * multiple is `perWatch` times the number of watches that pause in this way, including the watch itself. For example,
 * if two other watches are pausing, a wasted query of 1 ms is followed by a pause of 9 * 3 * 1 ms = 27 ms.
 *
 * The multiple is limited to `max`. Otherwise, with many watches, the pauses would grow so long that the watches lag
 * even on an idle host.
 */
const WASTE_PAUSE = { perWatch: 9, max: 50 };
/**
 * Upper limit of the pause after a costly query. The pause is a multiple of the query's duration. So without this
 * limit, a query that only seemed slow, because the process was frozen meanwhile, would pause its watch for minutes.
 */
const COST_PAUSE_MAX_MS = 10_000;
/** For an answer that is longer than this, a watch remembers only a hash. */
const KEPT_LENGTH_MAX = 1024;

/** Options of a watch. `timeoutMs` limits the time until the first value. */
export interface WatchOptions extends CallOptions {
  /**
   * Index of the last value that the reader has seen, from any replica. The watch fails with DL_ERR_SHARD_NOT_READY if
   * the shard's state is older than this index, which only happens after the restore of a backup.
   */
  readonly after?: Index;
  /**
   * A function through which each query is run, and which counts the answer against a memory limit. A reader passes it
   * if its answers may have to wait in this host's memory.
   * @internal
   */
  readonly lookUp?: MemoryLimitedQueryExecutor;
  /**
   * Default: the state machine's `keyOfQuery` decides.
   * @internal
   */
  readonly trigger?: WatchTrigger;
  /**
   * True if the watch is no call of a client, so that the shard's limits do not concern it.
   * @internal
   */
  readonly isExempt?: boolean;
}

type Step = IteratorResult<WatchedValue<unknown>, undefined>;

class Reader {
  /**
   * Why the watch must end: an error to throw to the reader, or "left" if the reader has stopped iterating or aborted.
   */
  end: OpError | "left" | undefined;
  /** Applied index at the last query. */
  seen: Index | undefined;
  /**
   * The time for which the last query blocked the thread. A query that returns `WATCH_ANSWER_UNCHANGED` does no work,
   * and leaves this value as it was.
   */
  costMs = 0;
  /**
   * The result of the last query. "same" means that the query computed the answer that the reader already had.
   * "skipped" means that the query computed no answer, and returned `WATCH_ANSWER_UNCHANGED`, or that the watch has
   * slept through a change.
   */
  result: "new" | "same" | "skipped" = "new";
  trigger: WatchTrigger | undefined;
  readonly isExempt: boolean;
  /** Cancels the call that the watch awaits from its trigger. It is set only while the last answer is still current. */
  cancelTrigger: (() => void) | undefined;
  /** Fingerprint of the last answer. */
  #last: unknown = NOTHING;
  readonly #ended = new AbortController();
  #resume: (() => void) | undefined;
  #isPausing = false;

  constructor(trigger: WatchTrigger | undefined, isExempt: boolean) {
    this.isExempt = isExempt;
    this.trigger = trigger;
  }

  /** Aborts when the watch must end. */
  get ended(): AbortSignal {
    return this.#ended.signal;
  }

  /** Returns NOTHING if the reader has this answer already. */
  ifNew(value: unknown): unknown {
    this.result = "skipped";
    if (value === WATCH_ANSWER_UNCHANGED) return NOTHING;
    const fingerprint = fingerprintOf(value);
    this.result = fingerprint === this.#last ? "same" : "new";
    if (this.result === "same") return NOTHING;
    this.#last = fingerprint;
    return value;
  }

  onStateChange(): void {
    if (!this.#isPausing) this.#resume?.();
  }

  stop(end: OpError | "left"): void {
    this.end ??= end;
    this.#ended.abort();
    this.#resume?.();
  }

  /** Resolves at the next change of the state, or when the watch must end. */
  change(): Promise<void> {
    return new Promise((resolve) => {
      this.#resume = resolve;
    });
  }

  /** Resolves after `forMs`, or when the watch must end. */
  async pause(timers: Env["timers"], forMs: TimeMs): Promise<void> {
    if (this.end !== undefined) return;
    this.#isPausing = true;
    const done = this.change();
    const timer = timers.after(forMs, () => this.#resume?.());
    await done;
    timer.cancel();
    this.#isPausing = false;
  }
}

interface Watched {
  readonly readers: Set<Reader>;
  /** The readers that the next change of the state resumes. The others are asleep until their trigger wakes them. */
  readonly awake: Set<Reader>;
  /** The queue for the first query of each watch, and for queries that were cheap on their previous run. */
  readonly queue: ShardQueue;
  /** Counts the changes of the state. */
  changes: number;
  /** Time of the last known contact with a leader. */
  contactMs: TimeMs;
  /** The replica's applied index at the last poll. */
  applied: Index;
  /**
   * The time from which the wait for the next `#check` counts. It is set whenever the replica is seen to keep up with
   * its shard, and also when a check ends, whatever its result.
   */
  stillMs: TimeMs;
  isChecking: boolean;
}

/** Runs the watches of a host: it repeats each watch's query whenever the replica's state has changed. */
export class StateWatches {
  readonly #calls: ShardCalls;
  readonly #env: Pick<Env, "now" | "timers">;
  readonly #watched = new Map<Replica, Watched>();
  #count = 0;
  /** The number of watches that wait for their trigger, and have no pause left. */
  #asleepCount = 0;
  /** The number of watches that pause because of the cost of their query. */
  #pacedCount = 0;
  readonly #slicer: TimeSlicer;
  /** Resolves when all currently queued costly queries have run. */
  #costlyTail: Promise<unknown> = Promise.resolve();
  /** Only set while there are watches. */
  #timer: TimerHandle | undefined;

  constructor(calls: ShardCalls, env: Pick<Env, "now" | "timers">, slicer: TimeSlicer) {
    this.#slicer = slicer;
    this.#calls = calls;
    this.#env = env;
  }

  open(shardId: ShardId, query: unknown, options: WatchOptions = {}): AsyncIterable<WatchedValue<unknown>> {
    const { lookUp = async (find) => find(), trigger, isExempt = false, ...rest } = options;
    return {
      [Symbol.asyncIterator]: () => {
        const reader = new Reader(trigger, isExempt);
        const changes = this.#changes(reader, shardId, query, rest);
        const next = async (): Promise<Step> => {
          for (;;) {
            const change = await changes.next();
            if (change.done === true) return change;
            try {
              const value = await this.#askInTurn(change.value, query, reader, lookUp);
              if (value !== NOTHING) return { done: false, value: { value, index: reader.seen ?? 0 } };
            } catch (error) {
              await changes.throw(error);
            }
          }
        };
        let previous: Promise<unknown> = Promise.resolve();
        return {
          next: () => {
            const step = previous.then(next);
            previous = step.then(forget, forget);
            return step;
          },
          // `changes.return` alone would queue behind a pending `next` that waits for a change, so stop the reader
          // first.
          return: async () => {
            reader.stop("left");
            await changes.return(undefined);
            return { done: true, value: undefined };
          },
        };
      },
    };
  }

  /** Yields the replica whenever the query is due. */
  async *#changes(
    reader: Reader,
    shardId: ShardId,
    query: unknown,
    { after = 0, signal, ...rest }: WatchOptions,
  ): AsyncGenerator<Replica, undefined> {
    if (signal?.aborted === true) return;
    const leave = (): void => reader.stop("left");
    const replica = this.#calls.running(shardId);
    const limiter = reader.isExempt ? undefined : replica.limiter;
    // Only a new watch counts as a call. After the failure of a host, all its watches continue elsewhere together.
    const refusal = after === 0 ? limiter?.admit(false) : limiter?.checkAccess(false);
    if (refusal !== undefined) await this.#calls.rejectPaced(refusal);
    try {
      signal?.addEventListener("abort", leave, { once: true });
      this.#add(replica, reader);
      const options = { ...rest, signal: reader.ended, anyReplica: rest.isRemote === true };
      await awaitRequestCompletion(this.#calls.only(replica).read(shardId, options));
      if (replica.rsm.applied < after) throw olderThan(after, replica);
      reader.trigger ??= await replica.rsm.watchTriggerOf?.(query);
      while (reader.end === undefined) {
        if (!replica.working) throw replica.whyNotWorking();
        if (reader.cancelTrigger !== undefined) await this.#sleep(replica, reader);
        else if (replica.rsm.applied === reader.seen) await reader.change();
        else {
          yield replica;
          await this.#pause(reader);
        }
      }
    } catch (error) {
      if (after === 0 && reader.seen === undefined) limiter?.refund(1);
      if (reader.end === undefined) throw error;
    } finally {
      signal?.removeEventListener("abort", leave);
      this.#remove(replica, reader);
    }
    if (reader.end !== "left") throw reader.end;
  }

  /** Resolves when the change that the reader's trigger has reported is applied, or when the watch must end. */
  async #sleep(replica: Replica, reader: Reader): Promise<void> {
    const watched = defined(this.#watched.get(replica), "the replica of an open watch");
    const { changes } = watched;
    watched.awake.delete(reader);
    this.#asleepCount += 1;
    await reader.change();
    this.#asleepCount -= 1;
    if (watched.changes > changes + 1) reader.result = "skipped";
  }

  #askInTurn(replica: Replica, query: unknown, reader: Reader, lookUp: MemoryLimitedQueryExecutor): Promise<unknown> {
    const ask = (): unknown => this.#ask(replica, query, reader);
    // A watch that skips changes at no cost needs little time on average, and must not wait behind costly queries.
    const wasCheap = reader.costMs <= COSTLY_MS || reader.result === "skipped";
    const queue = wasCheap ? this.#watched.get(replica)?.queue : undefined;
    return queue === undefined ? lookUp(() => this.#askInBackground(ask)) : queue.call(ask, undefined, lookUp);
  }

  /**
   * Runs a costly query as background work. Only one such query at a time waits in the queue of the scheduler
   * (`TimeSlicer`), so that a thousand of them do not starve other background work, such as a snapshot.
   */
  #askInBackground(ask: () => unknown): Promise<unknown> {
    const turn = this.#costlyTail.then(() => this.#slicer.nextStep("background"));
    const answer = turn.then(ask);
    // The next query does not wait for an asynchronous answer, only for the synchronous part of this one.
    this.#costlyTail = turn.then(forget);
    return answer;
  }

  /**
   * Returns the answer, or NOTHING if the answer has not changed. The result is a promise only if the state machine
   * returns a promise.
   */
  #ask(replica: Replica, query: unknown, reader: Reader): unknown {
    if (reader.end !== undefined) return NOTHING;
    if (!replica.working) throw replica.whyNotWorking();
    const startMs = this.#env.now();
    reader.seen = replica.rsm.applied;
    const found = replica.rsm.lookup(query);
    // Waking does not resume the reader yet, because the state cannot be read in the middle of a change.
    reader.cancelTrigger = reader.trigger?.(() => {
      reader.cancelTrigger = undefined;
      this.#watched.get(replica)?.awake.add(reader);
    });
    const answer = isPromiseLike(found)
      ? Promise.resolve(found).then((value) => reader.ifNew(value))
      : reader.ifNew(found);
    if (found === WATCH_ANSWER_UNCHANGED) return answer;
    reader.costMs = this.#env.now() - startMs;
    // The query has blocked the host, which could receive no messages meanwhile. So do not count that time as silence
    // of the leader. If that time counted and the watch ended, the client would retry the query on one host after
    // another, and block each of them.
    if (reader.costMs > POLL_MS) for (const watched of this.#watched.values()) watched.contactMs += reader.costMs;
    return answer;
  }

  #pause(reader: Reader): Promise<void> {
    const { costMs, result } = reader;
    // A long query blocks the host, and cannot be interrupted. So pause after it, even if its answer was new. Otherwise
    // the query could run back to back, and the host would miss its heartbeats again and again.
    const isPaced = result !== "skipped" && costMs > (result === "same" ? PAUSE_MS : POLL_MS);
    const factor = isPaced ? Math.min(WASTE_PAUSE.perWatch * (this.#pacedCount + 1), WASTE_PAUSE.max) : 0;
    const paused = reader.pause(
      this.#env.timers,
      (this.#count - this.#asleepCount) * PAUSE_MS + Math.min(factor * costMs, COST_PAUSE_MAX_MS),
    );
    if (!isPaced) return paused;
    this.#pacedCount += 1;
    return paused.then(() => {
      this.#pacedCount -= 1;
    });
  }

  #add(replica: Replica, reader: Reader): void {
    if (this.#count >= LIMITS.watchesMax) {
      throw new OpError("DL_ERR_SYSTEM_BUSY", `this host has ${this.#count} watches, which is the limit`);
    }
    this.#count += 1;
    this.#timer ??= this.#env.timers.every(POLL_MS, () => this.#poll());
    const { readers, awake } = this.#watched.get(replica) ?? this.#addReplica(replica);
    readers.add(reader);
    awake.add(reader);
  }

  #addReplica(replica: Replica): Watched {
    const [readers, awake] = [new Set<Reader>(), new Set<Reader>()];
    const nowMs = this.#env.now();
    const { applied } = replica.rsm;
    const queue = new ShardQueue(this.#slicer.calls, replica.shardId);
    const watched = { readers, awake, queue, changes: 0, contactMs: nowMs, applied, stillMs: nowMs, isChecking: false };
    this.#watched.set(replica, watched);
    replica.onStateChange = () => {
      watched.changes += 1;
      // A watch outlasts the freeze of a split, which may be aborted.
      const { seal, retirement } = replica.rsm;
      if (seal.sealedAt !== 0 || retirement !== undefined) endAll(watched, replica.closedError());
      for (const reader of replica.working ? awake : readers) reader.onStateChange();
    };
    return watched;
  }

  #remove(replica: Replica, reader: Reader): void {
    const watched = this.#watched.get(replica);
    if (watched?.readers.delete(reader) !== true) return;
    this.#count -= 1;
    watched.awake.delete(reader);
    reader.cancelTrigger?.();
    if (watched.readers.size > 0) return;
    this.#watched.delete(replica);
    replica.onStateChange = undefined;
    if (this.#count > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #poll(): void {
    const nowMs = this.#env.now();
    for (const [replica, watched] of this.#watched) {
      watched.contactMs = Math.max(watched.contactMs, replica.leaderContactMs(nowMs));
      const silentMs = nowMs - watched.contactMs;
      if (silentMs > replica.electionTimeoutMs) {
        endAll(watched, notReady(replica, `has not heard from a leader for ${Math.round(silentMs)} ms`));
      }
      if (replica.isStalled || replica.yields) endAll(watched, replica.stalledError());
      if (replica.limiter?.isClosed === true) endLimited(watched, replica.limiter);
      const { raft, rsm } = replica;
      if (rsm.applied !== watched.applied || (raft.quiesced && rsm.applied >= raft.commit)) watched.stillMs = nowMs;
      watched.applied = rsm.applied;
      if (!watched.isChecking && nowMs - watched.stillMs > checkAfterMs(replica)) void this.#check(replica, watched);
    }
  }

  /**
   * Ends the watches if the replica fails to answer a linearizable read and also applies no entries during that read.
   */
  async #check(replica: Replica, watched: Watched): Promise<void> {
    const { applied } = replica.rsm;
    const timeoutMs = CHECK_TIMEOUTS * replica.electionTimeoutMs;
    watched.isChecking = true;
    const { code, error } = await this.#calls.only(replica).read(replica.shardId, { timeoutMs }).completed;
    watched.isChecking = false;
    watched.stillMs = this.#env.now();
    if (replica.rsm.applied !== applied) return;
    if (error?.code === "DL_ERR_DISK_FULL") endAll(watched, error);
    else if (code === "timeout") endAll(watched, notReady(replica, `has not followed its shard for ${timeoutMs} ms`));
  }
}

/**
 * Returns how long a replica may go without applying an entry before it is checked with a linearizable read.
 *
 * A shard quiesces (stops its heartbeats) only after an idle period, and each such read interrupts that period. Every
 * replica with data may make these reads. So the result allows one idle period per such replica, plus an election
 * timeout, and the shard can still quiesce between the checks.
 *
 * If only one replica of a shard has data, that replica is never checked, because its readers have no other replica to
 * switch to.
 */
function checkAfterMs({ raft, config, electionTimeoutMs }: Replica): number {
  const copies = raft.membership.voters.size + raft.membership.nonVotings.size;
  if (copies < 2) return Number.POSITIVE_INFINITY;
  return electionTimeoutMs * (1 + (config.quiesce ? (copies * config.quiesceTicks) / config.electionTicks : 0));
}

function endAll({ readers }: Watched, error: OpError): void {
  for (const reader of readers) reader.stop(error);
}

/** Ends the watches that `access` forbids. */
function endLimited({ readers }: Watched, limiter: CallLimiter): void {
  for (const reader of readers) {
    const refusal = reader.isExempt || reader.end !== undefined ? undefined : limiter.checkAccess(false);
    if (refusal !== undefined) reader.stop(refusal);
  }
}

function notReady({ shardId, replicaId }: Replica, what: string): OpError {
  return new OpError("DL_ERR_SHARD_NOT_READY", `shard ${shardId} replica ${replicaId} ${what}`);
}

/** Stands for "no new answer". As a private symbol, it differs from every answer of a state machine. */
const NOTHING = Symbol("nothing");

function forget(): void {}

function isPromiseLike(value: unknown): value is PromiseLike<unknown> {
  return typeof value === "object" && value !== null && "then" in value && typeof value.then === "function";
}

/**
 * Returns a value that is compared with `===` to detect a repeated answer. Only bytes and primitive values can have
 * equal fingerprints. Any other object always counts as a new answer, because it may have been mutated in place.
 */
function fingerprintOf(value: unknown): unknown {
  const isText = typeof value === "string";
  if (!isText && !isBytes(value)) return typeof value === "object" && value !== null ? {} : value;
  if (value.length <= KEPT_LENGTH_MAX) {
    return isText ? `text ${value}` : `bytes ${Buffer.from(value).toString("latin1")}`;
  }
  const hash = createHash("sha256").update(isText ? Buffer.from(value, "utf16le") : value);
  return `hash of ${typeof value} ${hash.digest("base64")}`;
}

function olderThan(after: Index, { shardId, rsm }: Replica): OpError {
  const what = `shard ${shardId} is at index ${rsm.applied}, and the reader has seen ${after}: was a backup restored?`;
  return new OpError("DL_ERR_SHARD_NOT_READY", what);
}
