/**
 * Decides when the calls to one host are sent. The host grants a flow-control window: how many calls and bytes may be
 * open, which means sent and not yet answered. Further calls wait here, where they cost the host nothing. The shards
 * with waiting calls are served round-robin.
 *
 * A shard has up to three FIFO queues, called lanes (shard-call-queue.ts), which are also served round-robin: a main lane, a
 * lane for calls to hot objects, and a lane for large calls. Hot and large calls therefore wait and are rejected
 * independently of their shard's other calls. All waiting calls of one object are in the same lane.
 *
 * Invariant: one shard uses at most half of the window, but may always have one call open. Calls to a shard without a
 * quorum stay open until their timeout, and must leave the rest of the window to the other shards. When the window
 * shrinks, a shard's calls beyond its half do not count against the window.
 *
 * Each shard also has a byte limit, separately for its large and its small calls. A call waits while the shard's open
 * calls of the same size class add up to at least `SHARD_SEND_WINDOW_BYTES`. The reason is that the host has to read
 * all those bytes before it reaches a small call to another shard.
 */
import type { ShardId } from "../../types/ids.js";
import { NEVER_TIMESTAMP_MS } from "./fate.js";
import { type QueuedCall, ShardCallQueue } from "./shard-call-queue.js";

/**
 * A call may be sent while the unanswered calls of its shard have fewer bytes than this. The size of the new call is
 * not counted, so no call is too large to send.
 */
export const SHARD_SEND_WINDOW_BYTES = 4 * 1024 * 1024;
/**
 * The size from which a call counts as large. Large calls have a queue of their own, so that small calls can overtake
 * them.
 *
 * This applies to object calls, and to proposals and reads that are sent as separate gRPC calls. Proposals and reads on
 * the call stream never count as large, because they must keep their order.
 */
const LARGE_BYTES = 32 * 1024;
/**
 * Once this many calls wait for one host, new calls are rejected for every shard that already has waiting calls. Calls
 * that are safe to repeat (`isRepeatable`) are exempt.
 */
export const QUEUED_CALLS_PER_HOST_MAX = 131_072;
/**
 * If the host rejects a call for overload, the call's lane may be marked as overloaded too, but only if the call has
 * used up more than this fraction of its timeout (see `onHostOverloaded`).
 */
const LONG_WAIT_SHARE = 1 / 4;

interface Shard<Call extends QueuedCall> {
  readonly shardId: ShardId;
  open: number;
  /** The part of `open` (the calls that are sent and not yet answered) that the client has stopped waiting for. */
  abandoned: number;
  smallBytes: number;
  largeBytes: number;
  readonly main: ShardCallQueue<Call>;
  hot: ShardCallQueue<Call> | undefined;
  large: ShardCallQueue<Call> | undefined;
  /** The lanes that exist. The lane that sent most recently comes last. */
  readonly lanes: ShardCallQueue<Call>[];
  /**
   * Lets the main lane reuse every second slot that this shard frees while the shard is above its share of the window
   * (see `#mayPass`). This is a credit: during that time, each slot that an answer frees adds 1, and each call that is
   * sent costs 2.
   */
  freedExcess: number;
  /** When the host last served a call of this shard. */
  servedMs: number;
}

/**
 * Holds a client's calls to one host until they fit into the host's flow-control window, and rejects them under
 * overload.
 */
export class HostCallQueue<Call extends QueuedCall> {
  readonly #send: (call: Call, nowMs: number) => void;
  readonly #reject: (call: Call) => void;
  /** See `ADMITS_ALL`. */
  readonly #admitsAll: boolean;
  readonly #shards = new Map<ShardId, Shard<Call>>();
  /** The shards with waiting calls, in round-robin order. The first shard sends next. */
  #turns: Shard<Call>[] = [];
  #window = { calls: 0, bytes: 0 };
  #open = 0;
  #openBytes = 0;
  #waiting = 0;
  /**
   * The cached current time, which `advance` updates. It stays the same while calls are added, so the first calls of a
   * burst do not seem to have waited already, and the burst is accepted as a whole.
   */
  #nowMs = 0;
  #servedMs = NEVER_TIMESTAMP_MS;

  constructor(send: (call: Call, nowMs: number) => void, reject: (call: Call) => void, admitsAll = false) {
    this.#admitsAll = admitsAll;
    this.#reject = reject;
    this.#send = send;
  }

  /** The number of calls that are not sent yet. */
  get waiting(): number {
    return this.#waiting;
  }

  /** How much of the host's window is in use, as the total weight of the unanswered calls that count against it. */
  get open(): number {
    return this.#open;
  }

  /** Sends the call, keeps it until it fits into the window, or rejects it. */
  add(call: Call): void {
    const shard = this.#shardOf(call.shardId);
    if (this.#waiting === 0 && this.#fits(call) && this.#maySend(shard, call)) this.#start(shard, call);
    else if (call.isRetry !== true && this.sheds(call.shardId, call.timeoutMs, call.isRepeatable, call))
      this.#reject(call);
    else this.#enqueue(shard, call);
  }

  #enqueue(shard: Shard<Call>, call: Call): void {
    const hasTurn = hasWaiting(shard);
    const lane = laneOf(shard, call);
    this.#waiting += 1;
    call.ahead = shard.open + lane.weight;
    lane.push(call);
    if (lane !== shard.hot && lane.isDominatedBy(call.key)) {
      shard.hot ??= addLane(shard);
      lane.moveTo(shard.hot, call.key);
    }
    if (!hasTurn) this.#turns.push(shard);
    if (lane.length === 1 || !hasTurn) this.#fill();
  }

  /**
   * True if a new call must be rejected for overload (load shedding). This method also records the rejection in the
   * lane. So on true, the caller can reject right away, without creating the call and passing it to `add`.
   */
  sheds(shardId: ShardId, timeoutMs: number, isRepeatable = false, call?: Call): boolean {
    const shard = this.#waiting === 0 ? undefined : this.#shards.get(shardId);
    if (shard === undefined || !hasWaiting(shard)) return false;
    const lane = call === undefined ? shard.main : laneOf(shard, call);
    const isFull = !isRepeatable && this.#waiting >= QUEUED_CALLS_PER_HOST_MAX;
    const progress = { open: shard.open, progressMs: this.#progressMsOf(shard, lane), nowMs: this.#nowMs };
    if (!isFull && (this.#admitsAll || !lane.wouldWaitTooLong(timeoutMs, progress))) return false;
    lane.overload.noteRejection(timeoutMs, this.#nowMs);
    return true;
  }

  /**
   * Called when the host has rejected `call` for overload. If the call has already used up more than `LONG_WAIT_SHARE`
   * of its timeout, its queue (lane) is marked as overloaded too, so that the lane rejects new calls early. Without
   * that mark, calls would keep waiting here until too little time is left for the host, and only then be rejected.
   *
   * While the calls to a hot object wait in a lane of their own, only that lane is marked, because the other lanes are
   * not to blame.
   */
  onHostOverloaded(call: Call): void {
    const shard = this.#shardOf(call.shardId);
    const lane = laneOf(shard, call);
    const isToBlame = lane === shard.hot || (shard.hot?.length ?? 0) === 0;
    if (isToBlame && lane.length > 0 && this.#nowMs - call.askedMs > LONG_WAIT_SHARE * call.timeoutMs)
      lane.overload.noteRejection(call.timeoutMs, this.#nowMs);
  }

  /** The host has answered, so `call` leaves the window. `isServed` is false for a transient error, such as a timeout. */
  answered(call: Call, isServed = true): void {
    const shard = this.#shardOf(call.shardId);
    if (isServed) {
      shard.servedMs = this.#nowMs;
      this.#servedMs = this.#nowMs;
    }
    this.#addOpen(shard, -call.weight, call.isAbandoned === true ? -call.weight : 0);
    shard.freedExcess = this.#freeSlotsOf(shard) > 0 ? 0 : shard.freedExcess + call.weight;
    this.#addBytes(shard, call, -1);
    this.#forgetIfIdle(shard);
  }

  /**
   * Records that the client has stopped waiting for a sent call. The host keeps the call until its timeout, so the call
   * still counts towards its shard's limit. But it stops counting against the host's window. Otherwise two stuck
   * shards, each with half of the window, would block all other shards until that timeout.
   */
  abandon(call: Call): void {
    call.isAbandoned = true;
    this.#addOpen(this.#shardOf(call.shardId), 0, call.weight);
  }

  /**
   * Records that the shard made progress at `progressMs`: at that time, a sent call was still advancing in the host's
   * queue.
   */
  onProgress(shardId: ShardId, progressMs: number): void {
    const shard = this.#shardOf(shardId);
    shard.servedMs = Math.max(shard.servedMs, progressMs);
    this.#servedMs = Math.max(this.#servedMs, progressMs);
  }

  /** Sets the window that the host grants, and sends the calls that fit. */
  grant(calls: number, bytes: number, nowMs: number): void {
    const isChanged = calls !== this.#window.calls;
    this.#window = { calls, bytes };
    if (isChanged) this.#open = [...this.#shards.values()].reduce((sum, shard) => sum + this.#countedOf(shard), 0);
    this.advance(nowMs);
  }

  /**
   * Updates the cached time, rejects expired calls and sends the calls that fit. It must be called regularly, also
   * while the host is silent.
   */
  advance(nowMs: number): void {
    this.#nowMs = nowMs;
    this.#fill();
  }

  #fill(): void {
    let skipped = 0;
    for (let shard = this.#turns[0]; shard !== undefined && skipped < this.#turns.length; shard = this.#turns[0]) {
      for (const lane of shard.lanes) this.#dropExpired(lane);
      if (hasWaiting(shard) && this.#isWindowFull()) return;
      const lane = this.#nextLaneOf(shard);
      const call = lane?.first;
      // A call that does not fit into the window blocks the whole queue until it fits. Otherwise smaller calls would
      // pass a large one forever.
      if (call !== undefined && !this.#fits(call)) return;
      this.#turns.shift();
      if (lane !== undefined && call !== undefined) {
        this.#takeFirst(lane);
        if (shard.lanes.at(-1) !== lane) shard.lanes.push(...shard.lanes.splice(shard.lanes.indexOf(lane), 1));
        skipped = 0;
        this.#start(shard, call);
      } else if (hasWaiting(shard)) skipped += 1;
      if (hasWaiting(shard)) this.#turns.push(shard);
      else this.#forgetIfIdle(shard);
    }
  }

  /** Returns the next lane in round-robin order whose first call may be sent. */
  #nextLaneOf(shard: Shard<Call>): ShardCallQueue<Call> | undefined {
    if (this.#mayPass(shard)) return shard.main;
    for (const lane of shard.lanes) {
      const { first } = lane;
      if (first !== undefined && this.#maySend(shard, first)) return lane;
    }
    return undefined;
  }

  /** Removes settled and expired calls from the front of the lane, and rejects the expired calls. */
  #dropExpired(lane: ShardCallQueue<Call>): void {
    for (let call = lane.first; call !== undefined; call = lane.first) {
      if (!call.isSettled && !lane.hasExpired(call, this.#nowMs)) return;
      this.#takeFirst(lane);
      if (call.isSettled) continue;
      lane.overload.noteRejection(call.timeoutMs, this.#nowMs);
      this.#reject(call);
    }
  }

  #takeFirst(lane: ShardCallQueue<Call>): void {
    lane.shift();
    this.#waiting -= 1;
  }

  /**
   * Returns the time of the lane's last progress. Which answers count as progress depends on what the lane waits for:
   * - If its shard has used up its share of the window, only an answer for that shard lets the lane advance.
   * - If its shard is within its share, an answer for any shard counts, because each answer frees a window slot.
   */
  #progressMsOf(shard: Shard<Call>, { first }: ShardCallQueue<Call>): number {
    return first !== undefined && this.#maySend(shard, first) ? this.#servedMs : shard.servedMs;
  }

  /**
   * Visits each call that is not sent yet. `progressMs` is when that call's queue last made progress: the host served a
   * call that was ahead of the visited call.
   */
  forEachWaiting(visit: (call: Call, progressMs: number) => void): void {
    for (const shard of this.#turns) {
      for (const lane of shard.lanes) {
        const progressMs = this.#progressMsOf(shard, lane);
        lane.visitAll((call) => visit(call, progressMs));
      }
    }
  }

  /** Removes all calls that are not sent. */
  drain(): Call[] {
    const calls: Call[] = [];
    for (const shard of this.#turns) {
      for (const lane of shard.lanes) {
        for (let call = lane.shift(); call !== undefined; call = lane.shift()) calls.push(call);
      }
    }
    this.#turns = [];
    this.#waiting = 0;
    return calls;
  }

  #isWindowFull(): boolean {
    return this.#open > 0 && this.#open >= this.#window.calls;
  }

  #fits(call: Call): boolean {
    return this.#open === 0 || (!this.#isWindowFull() && this.#openBytes + streamBytesOf(call) <= this.#window.bytes);
  }

  /**
   * True if the shard is within its limits, so that it may send the call. All shards with waiting calls get equal
   * shares of the window, and no share is larger than half. A fixed limit of half the window would not be enough: two
   * busy shards could fill the window, and would take every slot that a third shard frees.
   */
  #maySend({ open, smallBytes, largeBytes }: Shard<Call>, call: Call): boolean {
    const hasSlot = open * Math.max(2, this.#turns.length) < this.#window.calls;
    return open === 0 || (hasSlot && (isLarge(call) ? largeBytes : smallBytes) < SHARD_SEND_WINDOW_BYTES);
  }

  /**
   * True if the main lane may send a call although its shard is above its share of the window. After the window has
   * shrunk, a hot object's unanswered calls can keep their shard above its share for seconds. During that time, the
   * shard's other objects get every second slot that becomes free, so that they are not blocked.
   */
  #mayPass({ main, hot, freedExcess, smallBytes }: Shard<Call>): boolean {
    return freedExcess >= 2 && hot !== undefined && main.length > 0 && smallBytes < SHARD_SEND_WINDOW_BYTES;
  }

  #addOpen(shard: Shard<Call>, weight: number, abandoned = 0): void {
    this.#open -= this.#countedOf(shard);
    shard.open += weight;
    shard.abandoned += abandoned;
    this.#open += this.#countedOf(shard);
  }

  #addBytes(shard: Shard<Call>, call: Call, sign: 1 | -1): void {
    if (isLarge(call)) shard.largeBytes += sign * call.bytes;
    else shard.smallBytes += sign * call.bytes;
    this.#openBytes += sign * streamBytesOf(call);
  }

  #freeSlotsOf({ open }: Shard<Call>): number {
    return this.#shareOfShard() - open;
  }

  #shareOfShard(): number {
    return Math.max(1, Math.ceil(this.#window.calls / 2));
  }

  #countedOf(shard: Shard<Call>): number {
    return Math.min(shard.open - shard.abandoned, this.#shareOfShard());
  }

  #start(shard: Shard<Call>, call: Call): void {
    call.weight = Math.min(call.weight, Math.max(1, this.#freeSlotsOf(shard)));
    shard.freedExcess = Math.max(0, shard.freedExcess - 2);
    this.#addOpen(shard, call.weight);
    this.#addBytes(shard, call, 1);
    this.#send(call, Math.max(call.askedMs, this.#nowMs));
  }

  #forgetIfIdle(shard: Shard<Call>): void {
    if (shard.open === 0 && !hasWaiting(shard)) this.#shards.delete(shard.shardId);
  }

  #shardOf(shardId: ShardId): Shard<Call> {
    let shard = this.#shards.get(shardId);
    if (shard === undefined) {
      const main = new ShardCallQueue<Call>();
      shard = {
        shardId,
        open: 0,
        abandoned: 0,
        smallBytes: 0,
        largeBytes: 0,
        main,
        hot: undefined,
        large: undefined,
        lanes: [main],
        freedExcess: 0,
        servedMs: NEVER_TIMESTAMP_MS,
      };
      this.#shards.set(shardId, shard);
    }
    return shard;
  }
}

function streamBytesOf({ isSeparate, bytes }: QueuedCall): number {
  return isSeparate === true ? 0 : bytes;
}

function isLarge({ key, bytes, isSeparate }: QueuedCall): boolean {
  return bytes >= LARGE_BYTES && (key !== undefined || isSeparate === true);
}

function hasWaiting({ lanes }: Shard<QueuedCall>): boolean {
  for (const { length } of lanes) if (length > 0) return true;
  return false;
}

function laneOf<Call extends QueuedCall>(shard: Shard<Call>, call: Call): ShardCallQueue<Call> {
  const { main, hot, large } = shard;
  if (hot?.has(call.key) === true) return hot;
  if (large?.has(call.key) === true) return large;
  if (!isLarge(call) || main.has(call.key)) return main;
  shard.large ??= addLane(shard);
  return shard.large;
}

function addLane<Call extends QueuedCall>({ lanes }: Shard<Call>): ShardCallQueue<Call> {
  const lane = new ShardCallQueue<Call>();
  lanes.push(lane);
  return lane;
}
