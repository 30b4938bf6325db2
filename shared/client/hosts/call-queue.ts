/**
 * Decides when the calls of a call stream are sent. Calls beyond the window that the host grants wait here, where they
 * cost the host nothing. Shards take turns. Under overload calls are refused if they would wait for longer than
 * their timeout, so that the host only gets calls that it can answer in time.
 *
 * Invariant: one shard holds at most half of the window, but always one call. Calls to a shard without a quorum stay
 * open until their timeout, and must leave the rest of the window to the other shards. When the window shrinks,
 * the calls of a shard beyond its half do not count. A shard also waits while `SHARD_WINDOW_BYTES` of its calls are open,
 * because the host has to read all of them before a small call to another shard.
 */
import type { ShardId } from "../../types/ids.js";

/** A call is sent while less than this is open for its shard, so none is too large. */
export const SHARD_WINDOW_BYTES = 4 * 1024 * 1024;
/** A new call is accepted until the first waiting call of its shard has waited for this share of the new timeout. */
const WAIT_SHARE = 0.25;
/**
 * After that, it is accepted if its expected wait is at most this share of the longest possible wait. Without the margin,
 * a lasting overload keeps the queue at the limit, and most calls are refused only after they have waited.
 */
const EXPECTED_SHARE = 0.75;
/** A queued call is refused unless this much of its timeout is left for the host, or half of it if that is less. */
const HOST_MS = 250;
/** An overload has ended when no call of its shard was refused for this long. */
const OVERLOAD_MS = 250;
/**
 * Under overload a shard may queue half a window of calls (about 50 ms of the host's work) for each multiple of this
 * value in their timeout, so a call waits for about a tenth of its timeout.
 */
const ONE_SHARE_TIMEOUT_MS = 500;
/** With this many waiting calls in total, new calls are refused for every shard that already has one waiting. */
export const WAITING_MAX = 131_072;

export interface QueuedCall {
  readonly askedMs: number;
  readonly timeoutMs: number;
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
  /** The longest timeout of the calls that were refused in the current overload, and the time when that ends. */
  refusedTimeoutMs: number;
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

  forEach(visit: (item: T) => void): void {
    this.#out.forEach(visit);
    this.#in.forEach(visit);
  }
}

export class CallQueue<Call extends QueuedCall> {
  readonly #send: (call: Call) => void;
  readonly #refuse: (call: Call) => void;
  readonly #shards = new Map<ShardId, Shard<Call>>();
  /** Shards with waiting calls. The first one is next. */
  #turns: Shard<Call>[] = [];
  #window = { calls: 0, bytes: 0 };
  #open = 0;
  #openBytes = 0;
  #waiting = 0;
  /** Does not advance while calls are added, so a burst is accepted as a whole. */
  #nowMs = 0;

  constructor(send: (call: Call) => void, refuse: (call: Call) => void) {
    this.#refuse = refuse;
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

  /** Sends the call, keeps it until the window has room, or refuses it. */
  add(call: Call): void {
    const shard = this.#shardOf(call.shardId);
    const { first } = shard.waiting;
    if (this.#waiting === 0 && this.#hasRoom(call) && this.#maySend(shard)) this.#start(shard, call);
    else if (this.sheds(call.shardId, call.timeoutMs)) this.#refuse(call);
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

  /** True if a new call must be refused. It then counts as refused, so the caller need not create it. */
  sheds(shardId: ShardId, timeoutMs: number): boolean {
    const shard = this.#waiting === 0 ? undefined : this.#shards.get(shardId);
    const first = shard?.waiting.first;
    if (shard === undefined || first === undefined || !this.#isOverloaded(shard, first, timeoutMs)) return false;
    this.#noteRefusal(shard, timeoutMs);
    return true;
  }

  /** The host has answered, so `call` leaves the window. */
  answered(call: Call): void {
    const shard = this.#shardOf(call.shardId);
    this.#open -= this.#countedOf(shard);
    shard.open -= call.weight;
    this.#open += this.#countedOf(shard);
    shard.openBytes -= call.bytes;
    this.#openBytes -= call.bytes;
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
      // A large command blocks the queue until there is room for it. Otherwise smaller ones would pass it forever.
      if (call !== undefined && !this.#hasRoom(call)) return;
      this.#turns.shift();
      if (call !== undefined && this.#maySend(shard)) {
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
      this.#noteRefusal(shard, call.timeoutMs);
      this.#refuse(call);
    }
    return undefined;
  }

  #leaveQueue(shard: Shard<Call>, first: Call): void {
    shard.waiting.shift();
    shard.waitingWeight -= first.weight;
    this.#waiting -= 1;
  }

  /**
   * Estimates the wait of a new call by that of the first one, whose predecessors have all been sent. They count as
   * answered, so the estimate errs towards accepting.
   */
  #isTooLate(shard: Shard<Call>, first: Call, timeoutMs: number): boolean {
    const waitedMs = this.#nowMs - first.askedMs;
    if (waitedMs <= timeoutMs * WAIT_SHARE) return false;
    const expectedMs = (waitedMs * (shard.open + shard.waitingWeight)) / Math.max(1, first.ahead ?? 0);
    return expectedMs > waitMaxMs(timeoutMs) * EXPECTED_SHARE;
  }

  /**
   * A long queue absorbs a burst. Under lasting overload it only adds latency, and its calls survive garbage
   * collections just to be refused. So after a refusal the queue holds calls for a tenth of their timeout.
   * With a fixed length, retrying callers with long timeouts would never get out of the overload.
   */
  #isOverloaded(shard: Shard<Call>, first: Call, timeoutMs: number): boolean {
    if (this.#waiting >= WAITING_MAX || this.#isTooLate(shard, first, timeoutMs)) return true;
    const isShedding = this.#nowMs < shard.overloadEndMs && timeoutMs <= shard.refusedTimeoutMs;
    return isShedding && shard.waiting.length >= this.#shareOfShard * Math.max(1, timeoutMs / ONE_SHARE_TIMEOUT_MS);
  }

  #noteRefusal(shard: Shard<Call>, timeoutMs: number): void {
    const isLasting = this.#nowMs < shard.overloadEndMs;
    shard.refusedTimeoutMs = isLasting ? Math.max(shard.refusedTimeoutMs, timeoutMs) : timeoutMs;
    shard.overloadEndMs = this.#nowMs + OVERLOAD_MS;
  }

  forEachWaiting(call: (call: Call) => void): void {
    for (const { waiting } of this.#turns) waiting.forEach(call);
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

  #hasRoom({ bytes }: Call): boolean {
    return this.#open === 0 || (this.#open < this.#window.calls && this.#openBytes + bytes <= this.#window.bytes);
  }

  #maySend(shard: Shard<Call>): boolean {
    return this.#roomOf(shard) > 0 && shard.openBytes < SHARD_WINDOW_BYTES;
  }

  #roomOf({ open }: Shard<Call>): number {
    return this.#shareOfShard - open;
  }

  get #shareOfShard(): number {
    return Math.max(1, Math.ceil(this.#window.calls / 2));
  }

  #countedOf(shard: Shard<Call>): number {
    return shard.open + Math.min(0, this.#roomOf(shard));
  }

  #start(shard: Shard<Call>, call: Call): void {
    call.weight = Math.min(call.weight, this.#roomOf(shard));
    shard.open += call.weight;
    this.#open += call.weight;
    shard.openBytes += call.bytes;
    this.#openBytes += call.bytes;
    this.#send(call);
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
        refusedTimeoutMs: 0,
        overloadEndMs: 0,
      };
      this.#shards.set(shardId, shard);
    }
    return shard;
  }
}

function waitMaxMs(timeoutMs: number): number {
  return timeoutMs - Math.min(HOST_MS, timeoutMs / 2);
}
