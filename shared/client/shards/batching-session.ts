/**
 * The session in which one client proposes the writes of `KvClient` to one shard. Concurrent writes share a command batch
 * (codec/command-batch.ts), which is one proposal. Several batches are in flight at a time, each with its own series id.
 * If the shard cannot apply batches, the writes are proposed one by one without a session.
 *
 * Invariants:
 * - A batch moves to another session, or is proposed without one, only if no attempt can have been applied.
 * - The series ids in flight span at most `BATCHES_MAX`, so the shard keeps the result of each until it is acknowledged.
 * - Batches keep their order through a failover. Only the oldest batch retries by itself. A later one is sent only to
 *   the host that has all batches before it, and if it fails, it is parked until they have ended.
 * - The exception is a batch that is rejected for overload. It fails or retries by itself like any other call, so later
 *   batches may overtake it. If they waited for it, each would reach the host with too little time left.
 */

import { backoffMs } from "../../backoff.js";
import {
  type BatchedCommand,
  type BatchedResult,
  decodeBatchedResults,
  encodeCommandBatch,
} from "../../codec/command-batch.js";
import type { TimerHandle } from "../../env/env.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { copyError, hasErrorReason, isOpError, OpError } from "../../errors.js";
import { LIMITS } from "../../limits.js";
import type { ShardId, TimeMs } from "../../types/ids.js";
import type { SessionState } from "../../types/session.js";
import { BATCH_DELAY_MAX_MS } from "../hosts/batching-policy.js";
import { BacklogError } from "../hosts/call-stream.js";
import type { ClientCallOptions } from "../hosts/host-client.js";
import { SilentHostError } from "../hosts/monitored-connection.js";
import { settleWith } from "../hosts/open-calls.js";
import { ANSWER_GRACE_MS, DEFAULT_TIMEOUT_MS, OPEN_CALL_POLL_MS } from "../hosts/timing.js";
import { noHostError } from "./retrying-call.js";
import { isSessionGone, mayRetryInSession, proposeWithSessionRetries, type SessionCalls } from "./shard-session.js";
import { BATCH_WEIGHT_MAX, Write, WriteQueue } from "./write-queue.js";

/** These errors may concern only some writes of a batch. For example, a host with a full heap still accepts deletions. */
const PARTIAL_ERRORS: readonly string[] = [
  "DL_ERR_HEAP_FULL",
  "DL_ERR_PAYLOAD_TOO_BIG",
  "DL_ERR_SIZE_LIMIT",
  "DL_ERR_RATE_LIMIT",
];

const BATCHES_MAX = LIMITS.sessionResultsMax;
/** The number of batches in flight that keeps a shard busy. More are sent only while the shard is slow to answer. */
const PIPELINE_BATCHES = 16;
/** From this many batches in flight on, small batches are spread over the round trip, so that the pipeline lasts. */
const PACED_BATCHES = 4;
/**
 * An attempt may make no progress for this multiple of the last batch's queueing delay, which is its latency above the
 * shortest one. On an overloaded log, each flush takes several times as long as the previous one, and a repeated batch
 * would only wait behind its own first attempt. A leader that is cut off from its peers looks the same, so the attempt
 * leaves half of the batch's time for another host.
 */
const STALL_DELAYS = 10;
/** The first and the longest wait until a shard that cannot apply batches is asked again. */
const ASK_AGAIN_MS = 250;
const ASK_AGAIN_MAX_MS = 10_000;

const REJECTED = { outcome: "rejected" } as const;

/** The requests of a `BatchingSession` to its shard. */
export interface BatchingCalls extends Pick<SessionCalls, "propose"> {
  /** Opens a session. Resolves to undefined if the shard cannot apply batches. */
  open(limit: ClientCallOptions, again: (error: OpError) => boolean): Promise<SessionState | undefined>;
  proposeWithoutSession(command: Uint8Array, limit: ClientCallOptions | undefined): Promise<BatchedResult>;
  /** The host that a proposal would be sent to now, if the client knows one. */
  firstAddress(): string | undefined;
  /** Reports writes that were rejected for overload. */
  onShed(count: number): void;
}

interface Batch {
  readonly writes: readonly Write[];
  readonly command: Uint8Array;
  /** The latest deadline of the writes. */
  readonly endMs: TimeMs;
  /** Aborts when no caller waits any more. It exists only if every write has a signal. */
  readonly abandoned: AbortController | undefined;
  session: SessionState | undefined;
  seriesId: number;
  /** The host that has the batch. Undefined before the batch is sent, and once an attempt has failed. */
  address: string | undefined;
  /** The error of the last attempt, while the batch is parked. Its outcome covers all attempts. */
  parkedBy: OpError | undefined;
}

/** Proposes the writes of one client to one shard in order, and applies each once although it is retried. */
export class BatchingSession {
  readonly #shardId: ShardId;
  readonly #calls: BatchingCalls;
  readonly #env: Pick<ClientEnv, "now" | "timers">;
  readonly #queue: WriteQueue;
  /** The batches that are in flight or parked, the oldest first. */
  #batches: Batch[] = [];
  #session: SessionState | undefined;
  #nextSeriesId = 0;
  #isOpening = false;
  /** How often in a row the shard has answered that it cannot apply batches. */
  #refusals = 0;
  #askAgainMs: TimeMs = 0;
  #latencyMs = 0;
  #shortestLatencyMs = Number.POSITIVE_INFINITY;
  #sentMs: TimeMs = 0;
  #isScheduled = false;
  #pace: TimerHandle | undefined;
  #poll: TimerHandle | undefined;
  #closedBy: OpError | undefined;

  constructor(shardId: ShardId, calls: BatchingCalls, env: Pick<ClientEnv, "now" | "timers">) {
    this.#shardId = shardId;
    this.#calls = calls;
    this.#env = env;
    this.#queue = new WriteQueue(env, (count) => calls.onShed(count));
  }

  /** The signal must not have aborted yet. */
  propose(command: BatchedCommand, options: ClientCallOptions | undefined): Promise<BatchedResult> {
    const nowMs = this.#env.now();
    if (this.#refusals > 0) {
      if (nowMs >= this.#askAgainMs) void this.#open();
      return this.#calls.proposeWithoutSession(command.bytes, options);
    }
    const write = new Write(this.#shardId, command, options, nowMs);
    this.#queue.add(write);
    this.#poll ??= this.#env.timers.every(OPEN_CALL_POLL_MS, () => this.#expire());
    this.#schedule();
    return write.result;
  }

  /** Rejects all writes that are not in flight. Returns the session, if one is open on the shard. */
  close(error: OpError): SessionState[] {
    this.#closedBy = error;
    this.#failWaiting(error);
    if (this.#session === undefined) return [];
    return [{ ...this.#session, seriesId: this.#nextSeriesId, respondedTo: this.#nextSeriesId - 1 }];
  }

  /** Sends at the end of this event loop iteration, so that the writes of the iteration share a batch. */
  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#env.timers.soon(() => {
      this.#isScheduled = false;
      this.#advance();
    });
  }

  #advance(): void {
    const nowMs = this.#env.now();
    this.#queue.advance(nowMs);
    if (this.#closedBy !== undefined) this.#failWaiting(this.#closedBy);
    if (this.#batches.some(isParked)) {
      if (this.#batches.every(isParked)) this.#resend();
      return;
    }
    if (this.#queue.isEmpty && this.#batches.length === 0) {
      this.#poll?.cancel();
      this.#poll = undefined;
      // The backlog is gone, so its delay says nothing about the next batch.
      this.#latencyMs = Math.min(this.#latencyMs, this.#shortestLatencyMs);
    }
    while (!this.#queue.isEmpty && this.#maySendNext(nowMs)) {
      const batch = createBatch(this.#queue.takeBatch());
      this.#batches.push(batch);
      this.#number(batch);
      this.#sentMs = nowMs;
      void this.#send(batch);
    }
  }

  #maySendNext(nowMs: TimeMs): boolean {
    if (this.#session === undefined) {
      void this.#open();
      return false;
    }
    const [oldest] = this.#batches;
    if (oldest === undefined) return true;
    const span = this.#nextSeriesId - oldest.seriesId;
    if (oldest.session !== this.#session || span >= BATCHES_MAX) return false;
    if (span >= PIPELINE_BATCHES) {
      // Only the host can tell a slow shard from an overloaded one, and only if writes reach it early and in small
      // batches. So the remaining series ids are spread over the oldest batch's remaining time. `#poll` checks again.
      const gapMs = Math.max(BATCH_DELAY_MAX_MS, (oldest.endMs - nowMs) / (BATCHES_MAX - span));
      if (nowMs < this.#sentMs + gapMs || this.#queue.openWeight >= PIPELINE_BATCHES * BATCH_WEIGHT_MAX) return false;
    }
    const first = this.#calls.firstAddress();
    if (first === undefined || this.#batches.some(({ address }) => address !== first)) return false;
    if (this.#batches.length < PACED_BATCHES || this.#queue.fillsBatch) return true;
    const waitMs = this.#sentMs + Math.min(BATCH_DELAY_MAX_MS, (2 * this.#latencyMs) / PIPELINE_BATCHES) - nowMs;
    if (waitMs < 1) return true;
    this.#pace ??= this.#env.timers.after(waitMs, () => {
      this.#pace = undefined;
      this.#advance();
    });
    return false;
  }

  #number(batch: Batch): void {
    batch.session = this.#session;
    batch.seriesId = this.#nextSeriesId++;
  }

  /** Sends the parked batches again, in order. */
  #resend(): void {
    const isMovable = ({ parkedBy }: Batch): boolean => parkedBy?.outcome === "rejected";
    if (this.#session === undefined && this.#batches.some(isMovable)) {
      void this.#open();
      return;
    }
    for (const batch of this.#batches) if (batch.session !== this.#session && isMovable(batch)) this.#number(batch);
    for (const batch of this.#batches) void this.#send(batch);
  }

  async #send(batch: Batch): Promise<void> {
    const { writes, command, seriesId, abandoned } = batch;
    const opened = batch.session as SessionState;
    const oldest = this.#batches.find(({ session }) => session === opened) ?? batch;
    const session = { shardId: this.#shardId, clientId: opened.clientId, seriesId, respondedTo: oldest.seriesId - 1 };
    const isUncertain = batch.parkedBy !== undefined && batch.parkedBy.outcome !== "rejected";
    const startMs = this.#env.now();
    const timeoutMs = Math.max(1, Math.ceil(batch.endMs - startMs));
    let [attempts, mustWait] = [0, false];
    batch.parkedBy = undefined;
    const onAttempt = (address: string): void => {
      if (attempts++ > 0) return;
      batch.address = address;
      if (!this.#queue.isEmpty) this.#schedule();
    };
    const mayRetry = (error: OpError): boolean => {
      // `firstAddress` skips silent hosts too.
      if (attempts === 0 && error instanceof SilentHostError) return true;
      if (isOverload(error)) return true;
      batch.address = undefined;
      mustWait = batch !== this.#batches[0];
      if (!mustWait) this.#queue.obstacle = () => copyError(error, REJECTED);
      return !mustWait;
    };
    try {
      const limit = abandoned === undefined ? { timeoutMs } : { timeoutMs, signal: abandoned.signal };
      const stallMs = (): number => Math.min(STALL_DELAYS * (this.#latencyMs - this.#shortestLatencyMs), timeoutMs / 2);
      const proposal = { session, command, onAttempt, mayRetry, stallMs };
      const answer = await proposeWithSessionRetries(this.#calls, proposal, limit, isUncertain);
      const results = writes.length === 1 ? [answer] : decodeBatchedResults(answer.data, writes.length);
      for (const [at, result] of results.entries()) writes[at]?.resolve(result);
      if (attempts === 1) {
        this.#latencyMs = this.#env.now() - startMs;
        this.#shortestLatencyMs = Math.min(this.#shortestLatencyMs, this.#latencyMs);
      }
      this.#queue.obstacle = undefined;
      this.#remove(batch, true);
    } catch (error) {
      this.#onError(batch, error, mustWait);
    }
    this.#schedule();
  }

  #onError(batch: Batch, error: unknown, mustWait: boolean): void {
    const isRejected = isOpError(error) && error.outcome === "rejected";
    batch.address = undefined;
    if (isSessionGone(error) && batch.session === this.#session) this.#session = undefined;
    const isAwaited = batch.writes.some(({ isSettled }) => !isSettled);
    if (isOpError(error) && isAwaited && (mustWait || (isRejected && isSessionGone(error)))) {
      batch.parkedBy = error;
      return;
    }
    this.#remove(batch, false);
    const isPartial = isRejected && PARTIAL_ERRORS.includes(error.code);
    if (isPartial && batch.writes.length > 1) this.#proposeSingly(batch.writes);
    else for (const write of batch.writes) write.reject(error);
  }

  #remove(batch: Batch, isServed: boolean): void {
    this.#batches = this.#batches.filter((other) => other !== batch);
    this.#queue.onEnd(batch.writes, isServed, this.#env.now());
  }

  #proposeSingly(writes: readonly Write[]): void {
    const nowMs = this.#env.now();
    for (const write of writes) {
      if (write.isSettled) continue;
      const { command, endMs, signal } = write;
      const limit = { timeoutMs: Math.max(1, Math.ceil(endMs - nowMs)), ...(signal && { signal }) };
      write.isSent = true;
      settleWith(write, this.#calls.proposeWithoutSession(command, limit));
    }
  }

  /** Opens the session. It has its own timeout, so that writes with a short timeout do not keep restarting it. */
  async #open(): Promise<void> {
    if (this.#isOpening) return;
    this.#isOpening = true;
    const endMs = this.#env.now() + DEFAULT_TIMEOUT_MS;
    let isNeeded = true;
    const again = (error: OpError): boolean => {
      this.#queue.obstacle = () => copyError(error, REJECTED);
      isNeeded = !this.#queue.isEmpty || this.#batches.length > 0;
      return isNeeded && mayRetryInSession(error);
    };
    this.#queue.obstacle ??= () =>
      this.#calls.firstAddress() === undefined
        ? noHostError(this.#shardId)
        : new OpError("DL_ERR_TIMEOUT", `waiting for a session on shard ${this.#shardId}`, REJECTED);
    try {
      this.#onOpened(await this.#calls.open({ timeoutMs: DEFAULT_TIMEOUT_MS }, again));
    } catch (error) {
      if (!isOpError(error) || (isNeeded && this.#env.now() < endMs - ANSWER_GRACE_MS)) this.#failWaiting(error);
    }
    this.#askAgainMs = this.#env.now() + backoffMs(ASK_AGAIN_MS, ASK_AGAIN_MAX_MS, Math.max(0, this.#refusals - 1));
    this.#isOpening = false;
    this.#schedule();
  }

  #onOpened(session: SessionState | undefined): void {
    this.#queue.obstacle = undefined;
    this.#session = session;
    this.#nextSeriesId = session?.seriesId ?? 0;
    this.#refusals = session === undefined ? this.#refusals + 1 : 0;
    if (session !== undefined) return;
    for (const batch of this.#batches.filter(({ parkedBy }) => parkedBy?.outcome === "rejected")) {
      this.#remove(batch, false);
      this.#proposeSingly(batch.writes);
    }
    this.#proposeSingly(this.#queue.drain());
  }

  /** Rejects the writes that are parked or not sent yet. */
  #failWaiting(error: unknown): void {
    for (const batch of this.#batches.filter(isParked)) {
      this.#remove(batch, false);
      const failure = isOpError(error) ? copyError(error, { outcome: batch.parkedBy?.outcome ?? "unknown" }) : error;
      for (const write of batch.writes) write.reject(failure);
    }
    const failure = isOpError(error) && error.outcome !== "rejected" ? copyError(error, REJECTED) : error;
    for (const write of this.#queue.drain()) write.reject(failure);
  }

  /** Rejects the writes whose time is up. A write that ends with its batch waits for the batch's more specific error. */
  #expire(): void {
    const nowMs = this.#env.now();
    this.#queue.sweep(nowMs);
    for (const batch of this.#batches) {
      const { writes, endMs, parkedBy } = batch;
      if (parkedBy !== undefined && endMs <= nowMs) {
        this.#remove(batch, false);
        for (const write of writes) write.reject(parkedBy);
      }
      for (const write of writes) {
        const isOutlasted = write.endMs < endMs - ANSWER_GRACE_MS;
        // The batch continues for its other writes, so this one may still be applied.
        if (isOutlasted && write.endMs <= nowMs && !write.isSettled) write.reject(new OpError("DL_ERR_TIMEOUT"));
      }
    }
    this.#advance();
  }
}

/** True if the host, or this client's queue for the host, has rejected an attempt because of the load. */
function isOverload(error: OpError): boolean {
  return error instanceof BacklogError ? !error.isStalled : hasErrorReason(error, "overloaded");
}

function isParked({ parkedBy }: Batch): boolean {
  return parkedBy !== undefined;
}

function createBatch(writes: readonly Write[]): Batch {
  const commands = writes.map(({ command }) => command);
  const abandoned = writes.every(({ signal }) => signal !== undefined) ? new AbortController() : undefined;
  let waiting = writes.length;
  const onAbort = (): void => {
    if (--waiting === 0) abandoned?.abort();
  };
  let endMs = 0;
  for (const write of writes) {
    write.isSent = true;
    write.onAbort = onAbort;
    endMs = Math.max(endMs, write.endMs);
  }
  const command = (commands.length === 1 ? commands[0] : undefined) ?? encodeCommandBatch(commands);
  return {
    writes,
    command,
    endMs,
    abandoned,
    session: undefined,
    seriesId: 0,
    address: undefined,
    parkedBy: undefined,
  };
}
