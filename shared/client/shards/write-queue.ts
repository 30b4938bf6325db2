/**
 * The writes of a `PipelinedSession` that are not sent yet, in order. The queue sheds load by the same rules as the queue
 * of a call stream (hosts/shard-call-queue.ts).
 */
import type { BatchedCommand } from "../../codec/command-batch.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { OpError } from "../../errors.js";
import type { ShardId, TimeMs } from "../../types/ids.js";
import { BacklogError } from "../hosts/call-stream.js";
import { NEVER_TIMESTAMP_MS } from "../hosts/fate.js";
import type { ClientCallOptions, ProposeAnswer } from "../hosts/host-client.js";
import type { Settler } from "../hosts/open-calls.js";
import { type QueuedCall, ShardCallQueue } from "../hosts/shard-call-queue.js";
import { DEFAULT_TIMEOUT_MS } from "../hosts/timing.js";
import type { EndedShard } from "./target-follower.js";

/** The most commands in a batch. A replica applies a batch without yielding. */
export const BATCH_WEIGHT_MAX = 256;
/** With the lengths of its commands, a batch stays below 256 KiB, so that it travels in order on the call stream. */
const BATCH_BYTES_MAX = 250 * 1024;

/** Resolves to the shard that has taken over a write's key from `parent`, which has answered that it was split. */
export type ChildFinder = (parent: EndedShard, limit: ClientCallOptions) => Promise<ShardId>;

/** One command, and the caller that waits for its result. */
export class Write implements QueuedCall {
  readonly shardId: ShardId;
  readonly command: Uint8Array;
  readonly weight: number;
  readonly askedMs: TimeMs;
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
  readonly result: Promise<ProposeAnswer>;
  ahead = 0;
  isSent = false;
  /** Called after the write's signal has ended it. */
  onAbort: (() => void) | undefined;
  /** Set for a write that was routed by a key. */
  findChild: ChildFinder | undefined;
  #settler: Settler<ProposeAnswer> | undefined;
  readonly #abort: (() => void) | undefined;

  constructor(shardId: ShardId, command: BatchedCommand, options: ClientCallOptions | undefined, nowMs: TimeMs) {
    this.shardId = shardId;
    this.command = command.bytes;
    this.weight = command.weight;
    this.askedMs = nowMs;
    this.timeoutMs = options?.timeoutMs ?? DEFAULT_TIMEOUT_MS;
    this.signal = options?.signal;
    this.result = new Promise((resolve, reject) => {
      this.#settler = { resolve, reject };
    });
    if (this.signal === undefined) return;
    this.#abort = () => {
      this.reject(new OpError(this.isSent ? "DL_ERR_CANCELED" : "DL_ERR_ABORTED"));
      this.onAbort?.();
    };
    this.signal.addEventListener("abort", this.#abort);
  }

  get bytes(): number {
    return this.command.length;
  }

  get endMs(): TimeMs {
    return this.askedMs + this.timeoutMs;
  }

  get isSettled(): boolean {
    return this.#settler === undefined;
  }

  resolve(result: ProposeAnswer): void {
    this.#end()?.resolve(result);
  }

  reject(error: unknown): void {
    this.#end()?.reject(error);
  }

  /** Leaves it to the call that carries the write to end it when the signal aborts. */
  ignoreSignal(): void {
    if (this.#abort !== undefined) this.signal?.removeEventListener("abort", this.#abort);
  }

  #end(): Settler<ProposeAnswer> | undefined {
    const settler = this.#settler;
    this.#settler = undefined;
    this.ignoreSignal();
    return settler;
  }
}

/** Holds writes until they can be sent, hands them out as batches, and rejects those that would wait too long. */
export class WriteQueue {
  /** Why the shard takes no writes at the moment, with the outcome `rejected`. Writes that expire fail with it. */
  obstacle: (() => OpError) | undefined;
  readonly #env: Pick<ClientEnv, "timers">;
  readonly #onShed: (count: number) => void;
  readonly #writes = new ShardCallQueue<Write>();
  /** The time is cached, so that the first writes of a burst do not seem to have waited already. */
  readonly #progress = { open: 0, progressMs: NEVER_TIMESTAMP_MS, nowMs: 0 };
  #rejected: Write[] = [];

  constructor(env: Pick<ClientEnv, "timers">, onShed: (count: number) => void) {
    this.#env = env;
    this.#onShed = onShed;
  }

  get isEmpty(): boolean {
    return this.#writes.length === 0;
  }

  get fillsBatch(): boolean {
    return this.#writes.weight >= BATCH_WEIGHT_MAX;
  }

  /** The weight of the writes that were taken and have not ended. */
  get openWeight(): number {
    return this.#progress.open;
  }

  add(write: Write): void {
    if (this.#writes.wouldWaitTooLong(write.timeoutMs, this.#progress)) {
      this.#reject(write);
      return;
    }
    write.ahead = this.#progress.open + this.#writes.weight;
    this.#writes.push(write);
  }

  /** Updates the cached time, and removes the writes at the front that are no longer worth sending. */
  advance(nowMs: TimeMs): void {
    this.#progress.nowMs = nowMs;
    for (let write = this.#writes.first; write !== undefined; write = this.#writes.first) {
      if (!write.isSettled && !this.#writes.hasExpired(write, nowMs)) return;
      this.#writes.shift();
      if (!write.isSettled) this.#reject(write);
    }
  }

  /** Rejects the expired writes behind the first one, which may have a longer timeout than they have. */
  sweep(nowMs: TimeMs): void {
    this.advance(nowMs);
    this.#writes.visitAll((write) => {
      if (!write.isSettled && this.#writes.hasExpired(write, nowMs)) this.#reject(write);
    });
    this.#flushRejected();
  }

  /** Takes the next writes that fit into one batch, and at least one. Call `advance` first, and `onEnd` afterwards. */
  takeBatch(weightMax: number): Write[] {
    const batch: Write[] = [];
    let [weight, bytes] = [0, 0];
    for (let write = this.#writes.first; write !== undefined; write = this.#writes.first) {
      weight += write.weight;
      bytes += write.bytes;
      if (batch.length > 0 && (weight > weightMax || bytes > BATCH_BYTES_MAX)) break;
      this.#writes.shift();
      this.#progress.open += write.weight;
      batch.push(write);
      this.advance(this.#progress.nowMs);
    }
    return batch;
  }

  /** Records that a batch has ended. `servedMs` is set if the shard has answered it with results. */
  onEnd(batch: readonly Write[], servedMs: TimeMs | undefined): void {
    for (const { weight } of batch) this.#progress.open -= weight;
    if (servedMs !== undefined) this.#progress.progressMs = servedMs;
  }

  /** Removes all writes. */
  drain(): Write[] {
    const writes: Write[] = [];
    for (let write = this.#writes.shift(); write !== undefined; write = this.#writes.shift()) writes.push(write);
    return writes;
  }

  /**
   * Rejects the write at the end of this event loop iteration. If it were rejected immediately, a caller that retries in
   * a tight loop would keep the process from reading any answers.
   */
  #reject(write: Write): void {
    this.#writes.overload.noteRejection(write.timeoutMs, this.#progress.nowMs);
    if (this.#rejected.push(write) === 1) this.#env.timers.soon(() => this.#flushRejected());
  }

  #flushRejected(): void {
    if (this.#rejected.length === 0) return;
    // All rejected writes share one error, because creating an error costs more than a whole write.
    const error = this.obstacle?.() ?? new BacklogError();
    if (error.code === "DL_ERR_SYSTEM_BUSY") this.#onShed(this.#rejected.length);
    for (const write of this.#rejected) write.reject(error);
    this.#rejected = [];
  }
}
