/**
 * Infers the timeout of HTTP callers from when they disconnect ("hang up"), because a request does not say how long its
 * caller waits.
 *
 * If a shard keeps answering after most callers have left, the time that those callers waited becomes the timeout of
 * the shard's calls while the shard is overloaded. The ordinary load shedding then rejects the excess early. Only
 * answered calls count, so an outage does not change the timeout.
 *
 * Invariants:
 * - Hang-ups alone fail no call. An overload begins only when a call is rejected although it had the full timeout.
 *   Until then the callers that have left may just be impatient, and the others must not pay for that.
 * - A disconnect cancels a call only while its shard rejects calls for overload, and only if the caller waited at least
 *   `SLOW_MS` before it disconnected. The reason is that a caller may send a command and close the connection on
 *   purpose, and still expect the command to run.
 */
import { BacklogError } from "../../../shared/client/hosts/call-stream.js";
import { hasErrorReason, isOpError } from "../../../shared/errors.js";
import { OVERLOAD_THRESHOLDS } from "../../../shared/retries/overload-thresholds.js";
import type { OverloadMeter } from "../../../shared/scheduling/overload-meter.js";
import type { ShardId, TimeMs } from "../../../shared/types/ids.js";

/**
 * A call that takes this long is slow. A caller that disconnects sooner has not timed out: it is assumed not to have
 * wanted the answer.
 */
const SLOW_MS = 250;
/** A shard is forgotten when it has had no slow call and no rejection for this long. */
const FORGET_MS = 5_000;
/** A timeout is inferred only after this many callers have disconnected, over at least this much time. */
const SUSTAINED = { hangUps: 5, ms: 1_000 };
/**
 * How long an inferred timeout is used. It must expire, because callers may have raised their timeouts. Such a change
 * cannot be observed while the timeout applies, because calls then end before their callers would disconnect.
 */
const LEARNED_MS = 60_000;
/**
 * The inferred timeout is this share of the time that callers wait before they disconnect. It is below 1, so that a
 * late rejection still reaches its caller.
 */
const WAIT_SHARE = 0.9;
/**
 * The lower bound of an inferred timeout. With a shorter timeout, an ordinary slow commit would fail the calls of
 * callers who have long timeouts.
 */
const TIMEOUT_MIN_MS = 750;

/** The part of an HTTP caller's socket that shows whether the caller has disconnected. */
export interface CallerConnection {
  readonly destroyed: boolean;
  once(event: "close", listener: () => void): unknown;
  off(event: "close", listener: () => void): unknown;
}

/** The timeout and abort signal for one call of an HTTP caller. */
export interface HttpCallTimeout {
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
}

/**
 * A shard that has recently had slow or rejected calls. Only calls to such a shard get a listener for the caller's
 * disconnect, and an abort signal. The calls of other shards need neither.
 */
class SlowShard {
  forgetMs: TimeMs = 0;
  overloadEndMs: TimeMs = 0;
  /** The open calls whose callers have hung up. */
  readonly abandoned = new Set<AbortController>();
  /** For each caller that has hung up since `#sinceMs`, how long the caller had waited. */
  #waitsMs: number[] = [];
  /** The number of callers that have waited for a slow answer since `#sinceMs`. */
  #longWaiters = 0;
  #sinceMs: TimeMs = 0;
  #learned: { readonly timeoutMs: number; readonly untilMs: TimeMs } | undefined;

  timeoutAt(nowMs: TimeMs): number {
    return this.#learned !== undefined && nowMs < Math.min(this.#learned.untilMs, this.overloadEndMs)
      ? this.#learned.timeoutMs
      : Number.POSITIVE_INFINITY;
  }

  onAnswerInTime(): void {
    this.#longWaiters += 1;
    // A few early hang-ups must not shorten the timeout of the other callers. So discard the recorded hang-ups once
    // more callers have waited for their answer than have hung up.
    if (this.#longWaiters > this.#waitsMs.length) this.#restart();
  }

  onAnswerAfterHangUp(waitedMs: number, nowMs: TimeMs): void {
    if (this.#waitsMs.push(waitedMs) === 1) this.#sinceMs = nowMs;
    if (this.#waitsMs.length < SUSTAINED.hangUps || nowMs - this.#sinceMs < SUSTAINED.ms) return;
    const medianMs = this.#waitsMs.sort((a, b) => a - b)[this.#waitsMs.length >> 1] ?? waitedMs;
    this.#learned = {
      timeoutMs: Math.max(TIMEOUT_MIN_MS, Math.floor(WAIT_SHARE * medianMs)),
      untilMs: nowMs + LEARNED_MS,
    };
    this.#restart();
  }

  #restart(): void {
    this.#waitsMs = [];
    this.#longWaiters = 0;
  }
}

/** Infers for each shard how long HTTP callers wait before they disconnect, and uses that under overload. */
export class CallerTimeoutEstimator {
  readonly #now: () => TimeMs;
  readonly #meter: Pick<OverloadMeter, "droppedHttpCalls">;
  readonly #timeoutMs: number;
  readonly #shards = new Map<ShardId, SlowShard>();

  /** `timeoutMs` is the default timeout of a call, and the upper bound of an inferred timeout. */
  constructor(now: () => TimeMs, meter: Pick<OverloadMeter, "droppedHttpCalls">, timeoutMs: number) {
    this.#now = now;
    this.#meter = meter;
    this.#timeoutMs = timeoutMs;
  }

  /** Makes a call for the caller on `connection`. A call that is canceled before it was sent fails with DL_ERR_ABORTED. */
  async call<T>(
    shardId: ShardId,
    connection: CallerConnection,
    send: (limit: HttpCallTimeout) => Promise<T>,
  ): Promise<T> {
    const startMs = this.#now();
    const shard = this.#slowShard(shardId, startMs);
    const timeoutMs = Math.min(this.#timeoutMs, shard?.timeoutAt(startMs) ?? this.#timeoutMs);
    try {
      const answer = await (shard === undefined
        ? send({ timeoutMs, signal: undefined })
        : this.#callSlowShard(shard, connection, (signal) => send({ timeoutMs, signal })));
      if (this.#now() - startMs >= SLOW_MS) this.#markSlow(shardId);
      return answer;
    } catch (error) {
      if (connection.destroyed && wasShed(error)) this.#meter.droppedHttpCalls += 1;
      if (isOverload(error)) this.onRejected(shardId, timeoutMs);
      throw error;
    }
  }

  /** Records that the shard has rejected a call for overload, and cancels the calls whose callers have given up. */
  onRejected(shardId: ShardId, timeoutMs = this.#timeoutMs): void {
    const shard = this.#markSlow(shardId);
    // Under a short inferred timeout, only rejections in close succession prolong the overload. They show that calls
    // still arrive faster than they are served.
    shard.overloadEndMs = Math.max(shard.overloadEndMs, this.#now() + OVERLOAD_THRESHOLDS.hostPeriod * timeoutMs);
    for (const call of shard.abandoned) call.abort();
    shard.abandoned.clear();
  }

  async #callSlowShard<T>(
    shard: SlowShard,
    connection: CallerConnection,
    send: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const startMs = this.#now();
    const call = new AbortController();
    let waitedMs = 0;
    const onClose = (): void => {
      waitedMs = this.#now() - startMs;
      if (waitedMs >= SLOW_MS) shard.abandoned.add(call);
    };
    connection.once("close", onClose);
    try {
      const answer = await send(call.signal);
      const nowMs = this.#now();
      if (waitedMs >= SLOW_MS) shard.onAnswerAfterHangUp(waitedMs, nowMs);
      else if (!connection.destroyed && nowMs - startMs >= SLOW_MS) shard.onAnswerInTime();
      return answer;
    } finally {
      connection.off("close", onClose);
      shard.abandoned.delete(call);
    }
  }

  #slowShard(shardId: ShardId, nowMs: TimeMs): SlowShard | undefined {
    const shard = this.#shards.get(shardId);
    if (shard === undefined || nowMs < shard.forgetMs) return shard;
    this.#shards.delete(shardId);
    return undefined;
  }

  #markSlow(shardId: ShardId): SlowShard {
    const shard = this.#shards.getOrInsertComputed(shardId, () => new SlowShard());
    shard.forgetMs = this.#now() + FORGET_MS;
    return shard;
  }
}

function isOverload(error: unknown): boolean {
  return hasErrorReason(error, "overloaded") || (error instanceof BacklogError && !error.isStalled);
}

/** True if a call was shed because of overload, and has certainly not run. */
function wasShed(error: unknown): boolean {
  if (!isOpError(error) || error.outcome !== "rejected") return false;
  return error.code === "DL_ERR_SYSTEM_BUSY" || error.code === "DL_ERR_ABORTED";
}
