/**
 * Decides when the calls to one host are sent. Calls beyond the window that the host grants wait here, where they cost
 * the host nothing, and shards take turns.
 *
 * A burst and a lasting overload begin alike, so calls may at first wait for their whole timeout. A shard is overloaded
 * once that is not enough. A long queue then only adds latency and memory, so new calls are rejected immediately unless
 * their expected wait is short.
 *
 * Invariant: one shard holds at most half of the window, but always one call. Calls to a shard without a quorum stay
 * open until their timeout, and must leave the rest of the window to the other shards. When the window shrinks,
 * the calls of a shard beyond its half do not count. A shard also waits while `SHARD_WINDOW_BYTES` of its calls are open,
 * because the host has to read all of them before a small call to another shard.
 */
import type { ShardId } from "../../types/ids.js";
import { NEVER } from "./fate.js";
import { GRACE_MS } from "./timing.js";

/** A call is sent while less than this is open for its shard, so no call is too large. */
export const SHARD_WINDOW_BYTES = 4 * 1024 * 1024;
/**
 * The share of a timeout for which the queue observes a shard before it changes its verdict. An overload begins no sooner
 * than the oldest call has waited this long, and ends when no call was rejected for this long.
 */
const OBSERVED_SHARE = 0.5;
/**
 * The share of its timeout that a call may wait under overload. With a fixed time instead, a large pool of callers that
 * retry would never get out of the overload, however long their timeout.
 */
const OVERLOAD_WAIT_SHARE = 0.1;
/** With this many waiting calls in total, a shard that has waiting calls accepts only repeatable calls. */
export const WAITING_MAX = 131_072;

export interface QueuedCall {
  readonly askedMs: number;
  /** The time from `askedMs` to the deadline of the whole call. */
  readonly timeoutMs: number;
  /** Only its timeout limits how many such calls wait: after a rejection for their number, they would wait for a retry. */
  readonly isRepeatable?: boolean;
  /** The call is sent as a separate gRPC call, so its bytes count for its shard but not for the stream. */
  readonly isSeparate?: boolean;
  readonly shardId: ShardId;
  /** Size of the commands or the query. */
  readonly bytes: number;
  /** Slots of the window that the call occupies: one for each command of a batch, up to the limit of its shard. */
  weight: number;
  /** Set by the queue: the weight of the shard's open and waiting calls when this one began to wait. */
  ahead?: number;
  /** The caller already has its result, so the call is not sent any more. */
  readonly isSettled: boolean;
}

interface Shard<Call> {
  readonly shardId: ShardId;
  open: number;
  openBytes: number;
  readonly waiting: Fifo<Call>;
  waitingWeight: number;
  /** When the host last served a call of this shard. */
  servedMs: number;
  /** The longest timeout of the calls that were rejected in the current overload, and the time when the overload ends. */
  rejectedTimeoutMs: number;
  overloadEndMs: number;
}

/** A queue of two stacks, because `Array.shift` moves all elements of a long array. */
class Fifo<T> {
  #in: T[] = [];
  /** The oldest items, in reverse order, so that the next one is taken with `pop`. */
  #out: T[] = [];

  get length(): number {
    return this.#in.length + this.#out.length;
  }

  get first(): T | undefined {
    return this.#out.length > 0 ? this.#out[this.#out.length - 1] : this.#in[0];
  }

  push(item: T): void {
    this.#in.push(item);
  }

  shift(): T | undefined {
    if (this.#out.length === 0) [this.#out, this.#in] = [this.#in.reverse(), this.#out];
    return this.#out.pop();
  }

  visitAll(visit: (item: T) => void): void {
    this.#out.forEach(visit);
    this.#in.forEach(visit);
  }
}

export class CallQueue<Call extends QueuedCall> {
  readonly #send: (call: Call, nowMs: number) => void;
  readonly #reject: (call: Call) => void;
  readonly #shards = new Map<ShardId, Shard<Call>>();
  /** Shards with waiting calls. The first one is next. */
  #turns: Shard<Call>[] = [];
  #window = { calls: 0, bytes: 0 };
  #open = 0;
  #openBytes = 0;
  #waiting = 0;
  /** Does not advance while calls are added, so a burst is accepted as a whole. */
  #nowMs = 0;
  #servedMs = NEVER;

  constructor(send: (call: Call, nowMs: number) => void, reject: (call: Call) => void) {
    this.#reject = reject;
    this.#send = send;
  }

  /** Calls that are not sent yet. */
  get waiting(): number {
    return this.#waiting;
  }

  /** Part of the window that is in use. */
  get open(): number {
    return this.#open;
  }

  /** Sends the call, keeps it until it fits into the window, or rejects it. */
  add(call: Call): void {
    const shard = this.#shardOf(call.shardId);
    const { first } = shard.waiting;
    if (this.#waiting === 0 && this.#fits(call) && this.#maySend(shard)) this.#start(shard, call);
    else if (this.sheds(call.shardId, call.timeoutMs, call.isRepeatable)) this.#reject(call);
    else {
      this.#waiting += 1;
      call.ahead = shard.open + shard.waitingWeight;
      shard.waitingWeight += call.weight;
      shard.waiting.push(call);
      if (first !== undefined) return;
      this.#turns.push(shard);
      this.#fill();
    }
  }

  /** True if a new call must be rejected. It then counts as rejected, so the caller need not create it. */
  sheds(shardId: ShardId, timeoutMs: number, isRepeatable = false): boolean {
    const shard = this.#waiting === 0 ? undefined : this.#shards.get(shardId);
    const first = shard?.waiting.first;
    if (shard === undefined || first === undefined) return false;
    const isFull = !isRepeatable && this.#waiting >= WAITING_MAX;
    if (!isFull && !this.#wouldWaitTooLong(shard, first, timeoutMs)) return false;
    this.#noteRejection(shard, timeoutMs);
    return true;
  }

  /** The host has answered, so `call` leaves the window. `isServed` is false for a transient error, such as a timeout. */
  answered(call: Call, isServed = true): void {
    const shard = this.#shardOf(call.shardId);
    if (isServed) {
      shard.servedMs = this.#nowMs;
      this.#servedMs = this.#nowMs;
    }
    this.#open -= this.#countedOf(shard);
    shard.open -= call.weight;
    this.#open += this.#countedOf(shard);
    shard.openBytes -= call.bytes;
    this.#openBytes -= streamBytesOf(call);
    this.#forgetIfIdle(shard);
  }

  /** Sets the window that the host grants, and sends the calls that fit. */
  grant(calls: number, bytes: number, nowMs: number): void {
    const isChanged = calls !== this.#window.calls;
    this.#window = { calls, bytes };
    if (isChanged) this.#open = [...this.#shards.values()].reduce((sum, shard) => sum + this.#countedOf(shard), 0);
    this.advance(nowMs);
  }

  /** Must be called regularly, also while the host is silent. */
  advance(nowMs: number): void {
    this.#nowMs = nowMs;
    this.#fill();
  }

  #fill(): void {
    let skipped = 0;
    for (let shard = this.#turns[0]; shard !== undefined && skipped < this.#turns.length; shard = this.#turns[0]) {
      const call = this.#nextOf(shard);
      if (call !== undefined && this.#isWindowFull) return;
      const isReady = call !== undefined && this.#maySend(shard);
      // A large command blocks the queue until it fits. Otherwise smaller commands would pass it forever.
      if (isReady && !this.#fits(call)) return;
      this.#turns.shift();
      if (isReady) {
        this.#leaveQueue(shard, call);
        skipped = 0;
        this.#start(shard, call);
      } else if (call !== undefined) skipped += 1;
      if (shard.waiting.first !== undefined) this.#turns.push(shard);
      else this.#forgetIfIdle(shard);
    }
  }

  /** The first waiting call that is still worth sending. Removes the calls before it. */
  #nextOf(shard: Shard<Call>): Call | undefined {
    const { waiting } = shard;
    for (let call = waiting.first; call !== undefined; call = waiting.first) {
      if (!call.isSettled && this.#nowMs - call.askedMs <= waitMaxMs(call.timeoutMs)) return call;
      this.#leaveQueue(shard, call);
      if (call.isSettled) continue;
      this.#noteRejection(shard, call.timeoutMs);
      this.#reject(call);
    }
    return undefined;
  }

  #leaveQueue(shard: Shard<Call>, first: Call): void {
    shard.waiting.shift();
    shard.waitingWeight -= first.weight;
    this.#waiting -= 1;
  }

  /**
   * Estimates the wait of a new call from the wait of the oldest call, whose predecessors have all been sent. They count
   * as answered, so the estimate errs towards accepting.
   */
  #wouldWaitTooLong(shard: Shard<Call>, first: Call, timeoutMs: number): boolean {
    const waitedMs = this.#nowMs - first.askedMs;
    const expectedMs = (waitedMs * (shard.open + shard.waitingWeight)) / Math.max(1, first.ahead ?? 0);
    const isOverloaded = this.#nowMs < shard.overloadEndMs && timeoutMs <= shard.rejectedTimeoutMs;
    if (isOverloaded) return expectedMs > timeoutMs * OVERLOAD_WAIT_SHARE;
    // A queue that is stalled, as during an election, says nothing about the throughput that follows.
    const isMeasured = waitedMs > timeoutMs * OBSERVED_SHARE && this.#progressMsOf(shard) > first.askedMs;
    return isMeasured && expectedMs > waitMaxMs(timeoutMs);
  }

  /** A shard that has used up its share waits for its own calls. Any other shard waits for the whole window. */
  #progressMsOf(shard: Shard<Call>): number {
    return this.#maySend(shard) ? this.#servedMs : shard.servedMs;
  }

  #noteRejection(shard: Shard<Call>, timeoutMs: number): void {
    // Callers with short timeouts must not prolong an overload for the callers with longer timeouts.
    if (this.#nowMs < shard.overloadEndMs && timeoutMs < shard.rejectedTimeoutMs * OBSERVED_SHARE) return;
    shard.rejectedTimeoutMs =
      this.#nowMs < shard.overloadEndMs ? Math.max(shard.rejectedTimeoutMs, timeoutMs) : timeoutMs;
    shard.overloadEndMs = this.#nowMs + timeoutMs * OBSERVED_SHARE;
  }

  /** `progressMs` is when the host last served a call for which the visited call had to wait. */
  forEachWaiting(visit: (call: Call, progressMs: number) => void): void {
    for (const shard of this.#turns) {
      const progressMs = this.#progressMsOf(shard);
      shard.waiting.visitAll((call) => visit(call, progressMs));
    }
  }

  /** Removes all calls that are not sent. */
  drain(): Call[] {
    const calls: Call[] = [];
    for (const shard of this.#turns) {
      for (let call = shard.waiting.shift(); call !== undefined; call = shard.waiting.shift()) calls.push(call);
      shard.waitingWeight = 0;
    }
    this.#turns = [];
    this.#waiting = 0;
    return calls;
  }

  get #isWindowFull(): boolean {
    return this.#open > 0 && this.#open >= this.#window.calls;
  }

  #fits(call: Call): boolean {
    return this.#open === 0 || (!this.#isWindowFull && this.#openBytes + streamBytesOf(call) <= this.#window.bytes);
  }

  /** Waiting shards get equal shares. Otherwise two hot shards would take back every slot that a third shard frees. */
  #maySend({ open, openBytes }: Shard<Call>): boolean {
    return (
      open === 0 || (open * Math.max(2, this.#turns.length) < this.#window.calls && openBytes < SHARD_WINDOW_BYTES)
    );
  }

  #freeSlotsOf({ open }: Shard<Call>): number {
    return this.#shareOfShard - open;
  }

  get #shareOfShard(): number {
    return Math.max(1, Math.ceil(this.#window.calls / 2));
  }

  #countedOf(shard: Shard<Call>): number {
    return shard.open + Math.min(0, this.#freeSlotsOf(shard));
  }

  #start(shard: Shard<Call>, call: Call): void {
    call.weight = Math.min(call.weight, this.#freeSlotsOf(shard));
    shard.open += call.weight;
    this.#open += call.weight;
    shard.openBytes += call.bytes;
    this.#openBytes += streamBytesOf(call);
    this.#send(call, Math.max(call.askedMs, this.#nowMs));
  }

  #forgetIfIdle(shard: Shard<Call>): void {
    if (shard.open === 0 && shard.waiting.first === undefined) this.#shards.delete(shard.shardId);
  }

  #shardOf(shardId: ShardId): Shard<Call> {
    let shard = this.#shards.get(shardId);
    if (shard === undefined) {
      shard = {
        shardId,
        open: 0,
        openBytes: 0,
        waiting: new Fifo(),
        waitingWeight: 0,
        servedMs: NEVER,
        rejectedTimeoutMs: 0,
        overloadEndMs: 0,
      };
      this.#shards.set(shardId, shard);
    }
    return shard;
  }
}

function streamBytesOf({ isSeparate, bytes }: QueuedCall): number {
  return isSeparate === true ? 0 : bytes;
}

/** With less time left, sending a call would only turn a rejection into an unknown outcome. */
function waitMaxMs(timeoutMs: number): number {
  return timeoutMs - Math.min(GRACE_MS, timeoutMs / 2);
}
