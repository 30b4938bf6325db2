/**
 * The call ids with which shards deduplicate a client's commands. A shard applies each id once, and stores its answer
 * until the client confirms the id or the id's deadline (`latestMs`) has passed.
 *
 * That deadline is on the shard's clock, which the client can only estimate. The estimate is wrong if the shard's clock
 * is ahead of the hosts' clocks, or if the client was frozen. The shard then rejects the call and reports its time, and
 * the client calls again with a corrected id.
 *
 * Invariants:
 * - Each id has a field `confirmed`, which lets a shard drop the stored answers up to that call number. It never
 *   includes a number that may be sent again.
 * - A command gets another id only if no attempt with the first id can have run. If such an attempt had run, the shard
 *   may have dropped its answer, and would run the command a second time.
 */
import { REAL_CLIENT_ENV } from "../../env/plain-env.js";
import { isOpError, OpError } from "../../errors.js";
import { LIMITS } from "../../limits.js";
import { shardTimeMsFromDeadlineError } from "../../objects/deadline.js";
import type { CallId } from "../../objects/port.js";
import type { ShardId } from "../../types/ids.js";
import { type Settler, settleWith } from "../hosts/open-calls.js";

/** How long a shard still accepts a late attempt after the caller has stopped waiting. */
const MARGIN_MS = 30_000;
const LATEST_MAX_MS = 270_000;
/**
 * The maximum number of call ids that one command gets. Normally two are enough: the first id, and one whose deadline
 * is corrected to the shard's time. More are needed only if a clock jumps again during the call.
 */
const IDS_MAX = 4;
/** How long a shard's reported time may be reused for a command that other processes may repeat (`sendNamed`). */
const FRESH_MS = 10_000;
/**
 * A deadline (`latestMs`) that has passed on every shard. It is used to ask a shard for its time: the shard rejects
 * such a call, and reports its time in the error.
 */
const PASSED_MS = 1;

/**
 * A function that makes all attempts of a command under one call id. The function either returns a promise, or passes
 * the result to `settler`. If it fails, the error's `outcome` must take all the attempts into account.
 */
export type CommandSender<T> = (id: CallId, timeoutMs: number, settler: Settler<T>) => Promise<T> | undefined;

/** The time that a shard has reported (`timeMs`), and when the report arrived (`heardMs`, on the monotonic clock). */
interface ReportedTime {
  readonly timeMs: number;
  readonly heardMs: number;
}

/**
 * A node in the doubly linked list of open ids: the ids whose commands are in flight. Unlike a Set, a linked list
 * creates no garbage when ids are added and removed.
 */
interface OpenId {
  readonly id: CallId;
  older: OpenId | undefined;
  newer: OpenId | undefined;
}

/**
 * Sends one command, and sends it again with a new call id if the shard rejects the id's deadline. As a `Settler` it
 * receives the outcome of the attempts under the current id.
 */
class Command<T> implements Settler<T> {
  readonly #ids: CallIds;
  readonly #shardId: ShardId;
  readonly #send: CommandSender<T>;
  readonly #endMs: number;
  #open: OpenId;
  #count = 1;
  #resolve: ((answer: T) => void) | undefined;
  #reject: ((error: unknown) => void) | undefined;

  constructor(ids: CallIds, shardId: ShardId, timeoutMs: number, send: CommandSender<T>) {
    this.#ids = ids;
    this.#shardId = shardId;
    this.#send = send;
    this.#endMs = ids.now() + timeoutMs;
    this.#open = ids.open(shardId, timeoutMs);
  }

  run(timeoutMs: number): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
      this.#attempt(timeoutMs);
    });
  }

  #attempt(timeoutMs: number): void {
    try {
      const promise = this.#send(this.#open.id, timeoutMs, this);
      if (promise !== undefined) settleWith(this, promise);
    } catch (error) {
      this.reject(error);
    }
  }

  resolve(answer: T): void {
    this.#ids.close(this.#open);
    this.#resolve?.(answer);
  }

  reject(error: unknown): void {
    const ids = this.#ids;
    const leftMs = Math.floor(this.#endMs - ids.now());
    ids.close(this.#open);
    if (!ids.learn(this.#shardId, this.#open.id, error) || this.#count === IDS_MAX || leftMs <= 0)
      this.#reject?.(error);
    else {
      this.#count += 1;
      this.#open = ids.open(this.#shardId, leftMs);
      this.#attempt(leftMs);
    }
  }
}

/**
 * Creates the call ids of one client's commands. Also tracks which ids are finished, and the time on each shard's
 * clock.
 */
export class CallIds {
  readonly #client: string;
  readonly #time: () => number;
  readonly now: () => number;
  readonly #reported = new Map<ShardId, ReportedTime>();
  /** The ends of the list of open ids, which is in ascending order. */
  #oldest: OpenId | undefined;
  #newest: OpenId | undefined;
  #last = 0;

  /**
   * `time` returns the hosts' time in milliseconds since 1970, and `now` is a monotonic clock. The client id `client`
   * must be unique.
   */
  constructor(time: () => number, now: () => number = REAL_CLIENT_ENV.now, client: string = crypto.randomUUID()) {
    this.#client = client;
    this.#time = time;
    this.now = now;
  }

  /** Sends a command whose caller waits for at most `timeoutMs`. */
  send<T>(shardId: ShardId, timeoutMs: number, send: CommandSender<T>): Promise<T> {
    return new Command(this, shardId, timeoutMs, send).run(timeoutMs);
  }

  /**
   * Sends a command with an idempotency key, from which the client id `client` is derived. Any process may repeat the
   * command under that id within `objectCallLatestMs`.
   *
   * The id's deadline decides how long the shard keeps the answer, so it must be computed from the shard's time.
   * Otherwise a shard whose clock is a few minutes ahead would accept the id, but drop the stored answer too early. So
   * unless the shard has just reported its time, the first attempt has an expired deadline, which makes the shard
   * reject it and report its time.
   */
  async sendNamed<T>(
    shardId: ShardId,
    client: string,
    timeoutMs: number,
    send: (id: CallId, timeoutMs: number) => Promise<T>,
  ): Promise<T> {
    const endMs = this.now() + timeoutMs;
    // Another process may repeat the command at the very end of the `objectCallLatestMs` period, and then keep retrying
    // until its timeout. Add the timeout, so that those retries still find the stored answer.
    const keepMs = LIMITS.objectCallLatestMs + Math.min(timeoutMs, LIMITS.objectCallLatestMs / 2);
    for (let ids = 1, leftMs = timeoutMs; ; ids++) {
      const isFresh = this.now() - (this.#reported.get(shardId)?.heardMs ?? Number.NEGATIVE_INFINITY) < FRESH_MS;
      const latestMs = isFresh ? Math.round(this.#timeOf(shardId) + keepMs) : PASSED_MS;
      const id = { client, number: 1, latestMs, confirmed: 0 };
      try {
        return await send(id, leftMs);
      } catch (error) {
        leftMs = Math.floor(endMs - this.now());
        if (!this.learn(shardId, id, error)) throw error;
        if (ids < IDS_MAX && leftMs > 0) continue;
        if (isFresh) throw error;
        // The last attempt only asked for the shard's time, with the deadline `PASSED_MS`, which lies in 1970. Report a
        // timeout, because the shard's own error would say that the call is decades late.
        const what = `shard ${shardId} did not take the command within ${timeoutMs} ms`;
        throw new OpError("DL_ERR_TIMEOUT", what, { outcome: "rejected" });
      }
    }
  }

  /**
   * Creates the next call id. Each id tells the shard, in `confirmed`, up to which number the client has finished its
   * calls. Until this id is passed to `close`, the `confirmed` number of every new id stays below this id's number. So
   * later calls do not make the shard drop this id's stored answer. Only `Command` calls this method.
   */
  open(shardId: ShardId, timeoutMs: number): OpenId {
    this.#last += 1;
    const latestMs = Math.round(this.#timeOf(shardId) + Math.min(timeoutMs + MARGIN_MS, LATEST_MAX_MS));
    const confirmed = (this.#oldest?.id.number ?? this.#last) - 1;
    const older = this.#newest;
    const open = { id: { client: this.#client, number: this.#last, latestMs, confirmed }, older, newer: undefined };
    if (older === undefined) this.#oldest = open;
    else older.newer = open;
    this.#newest = open;
    return open;
  }

  /**
   * Marks an id as finished. The `confirmed` number of later ids can then cover the finished id, which lets the shard
   * drop that id's stored answer. Only `Command` calls this method, once for each id.
   */
  close(open: OpenId): void {
    const { older, newer } = open;
    if (older === undefined) this.#oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
    // Clear the links. A closed id in V8's old generation would otherwise keep all later ids from being collected.
    open.older = undefined;
    open.newer = undefined;
  }

  #timeOf(shardId: ShardId): number {
    const reported = this.#reported.get(shardId);
    return reported === undefined ? this.#time() : reported.timeMs + this.now() - reported.heardMs;
  }

  /**
   * Records the shard's time. A caller that runs a replica of the shard uses this to avoid asking the shard for its
   * time.
   */
  noteTime(shardId: ShardId, timeMs: number): void {
    this.#reported.set(shardId, { timeMs, heardMs: this.now() });
  }

  /**
   * Records the shard's time if `error` reports it. Returns true if the command can be sent again with a corrected id.
   * That is the case when the shard has reported its time and the command has certainly not run under `id`.
   */
  learn(shardId: ShardId, id: CallId, error: unknown): boolean {
    const timeMs = shardTimeMsFromDeadlineError(error, id);
    if (timeMs === undefined) return false;
    this.noteTime(shardId, timeMs);
    return id.latestMs === PASSED_MS || (isOpError(error) && error.outcome === "rejected");
  }
}
