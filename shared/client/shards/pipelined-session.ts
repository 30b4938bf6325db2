/**
 * Proposes the writes of one client to one shard, and applies each once although it is retried. Many proposals are in
 * flight, each with its own series id. When they fill the window of a session, further sessions are opened.
 *
 * `withSession`, keyspaces and `KvClient` all use this class. Only the writes of `KvClient` are ordered, and share
 * command batches (codec/command-batch.ts) if the shard applies them.
 *
 * Invariants:
 * - A write gets another series id only if no attempt can have been applied.
 * - A write that may have been applied moves to another shard only after a split, and keeps its session and series id.
 * - A window is so narrow that the shard keeps the result of each series until it is confirmed.
 * - Ordered proposals keep their order through a failover. Only the oldest retries by itself. A later one is sent only to
 *   the host that has all proposals before it, and if it fails, it is parked until they have ended.
 * - The exception is a proposal that is rejected for overload or at a limit, which later ones may overtake. If they waited
 *   for it, each would reach the host with too little time left.
 */

import { defined } from "../../assert.js";
import type { BatchedCommand } from "../../codec/command-batch.js";
import type { TimerHandle } from "../../env/env.js";
import { copyError, hasErrorReason, isOpError, OpError, type Outcome } from "../../errors.js";
import { LIMITS } from "../../limits.js";
import type { ShardId, TimeMs } from "../../types/ids.js";
import type { SessionState } from "../../types/session.js";
import { BATCH_DELAY_MAX_MS } from "../hosts/batching-policy.js";
import { BacklogError } from "../hosts/call-stream.js";
import type { ClientCallOptions, ProposeAnswer } from "../hosts/host-client.js";
import { SilentHostError } from "../hosts/monitored-connection.js";
import { ANSWER_GRACE_MS, DEFAULT_TIMEOUT_MS, OPEN_CALL_POLL_MS } from "../hosts/timing.js";
import { PendingProposal } from "./pending-proposal.js";
import { noHostError } from "./retrying-call.js";
import { SeriesWindow } from "./series-window.js";
import { isSessionGone, mayRetryInSession, type SessionCalls } from "./session-calls.js";
import type { EndedShard } from "./target-follower.js";
import { BATCH_WEIGHT_MAX, type ChildFinder, Write, WriteQueue } from "./write-queue.js";

/** The most sessions that one `PipelinedSession` opens on its shard. */
export const SESSIONS_MAX = 4;
/**
 * The further sessions are opened when this share of the first window is in use. Opening one takes as long as any
 * proposal, so at the start of an overload it must not wait until the window is full.
 */
const BUSY_SHARE = 1 / 8;
/**
 * The results that a shard stores for one session should fit into this size. When the results of all clients exceed
 * `LIMITS.sessionResultBytesMax`, the shard evicts sessions.
 */
const WINDOW_RESULT_BYTES = 512 * 1024;
/** A result is expected to be as large as the largest recent one. Each answer lowers that estimate by this factor. */
const RESULT_BYTES_DECAY = 0.95;
/** The estimate before the first answer of a custom state machine. */
const FIRST_RESULT_BYTES = 16 * 1024;

/** These errors may concern only some writes of a batch. For example, a host with a full heap still accepts deletions. */
const PARTIAL_ERRORS: readonly string[] = [
  "DL_ERR_HEAP_FULL",
  "DL_ERR_PAYLOAD_TOO_BIG",
  "DL_ERR_SIZE_LIMIT",
  "DL_ERR_RATE_LIMIT",
];

/** The number of full batches in flight that keeps a shard busy. */
const PIPELINE_BATCHES = 16;
/** From this many batches in flight on, small batches are spread over the round trip, so that they grow. */
const PACED_BATCHES = 4;
/**
 * An attempt may make no progress for this multiple of the last proposal's queueing delay, which is its latency above the
 * shortest one. On an overloaded log, each flush takes several times as long as the previous one, and a repeated proposal
 * would only wait behind its own first attempt. The attempt still leaves half of its timeout for another host.
 */
const STALL_DELAYS = 10;

const REJECTED = { outcome: "rejected" } as const;

/** The proposals of one client to one shard, and the sessions in which they are made. */
export class PipelinedSession {
  readonly #shardId: ShardId;
  readonly #calls: SessionCalls;
  readonly #isOrdered: boolean;
  readonly #queue: WriteQueue;
  /** The proposals that are in flight or parked, the oldest first. */
  #proposals = new Set<PendingProposal>();
  #parked = 0;
  #windows: SeriesWindow[];
  /** The proposal that `retry` continues. */
  #unresolved: PendingProposal | undefined;
  /** The number of sessions that are being opened. */
  #opening = 0;
  #sendsBatches = false;
  #resultBytes: number;
  #latencyMs = 0;
  #shortestLatencyMs = Number.POSITIVE_INFINITY;
  #sentMs: TimeMs = 0;
  #isScheduled = false;
  #pace: TimerHandle | undefined;
  #poll: TimerHandle | undefined;
  #closedBy: OpError | undefined;

  /** Without `opened`, the first write opens a session. */
  constructor(shardId: ShardId, calls: SessionCalls, isOrdered: boolean, opened?: SessionState) {
    this.#shardId = shardId;
    this.#calls = calls;
    this.#isOrdered = isOrdered;
    this.#windows = opened === undefined ? [] : [new SeriesWindow(opened)];
    this.#resultBytes = isOrdered ? 0 : FIRST_RESULT_BYTES;
    this.#queue = new WriteQueue(calls.env, (count) => calls.onShed?.(count));
  }

  /** The timeout covers the wait for a session, and all attempts. */
  propose(
    command: BatchedCommand,
    options: ClientCallOptions | undefined,
    findChild?: ChildFinder,
  ): Promise<ProposeAnswer> {
    this.#unresolved = undefined;
    const nowMs = this.#calls.env.now();
    const write = new Write(this.#shardId, command, options, nowMs);
    write.findChild = findChild;
    // An ordered write waits for the end of this event loop iteration, so that the writes of the iteration share a batch.
    const isDue = !this.#isOrdered && this.#queue.isEmpty;
    if (write.signal?.aborted === true) write.reject(new OpError("DL_ERR_ABORTED"));
    else if (write.timeoutMs > 0) this.#queue.add(write);
    else write.reject(this.#timeoutError());
    if (isDue) this.#advance(nowMs);
    else this.#schedule();
    return write.result;
  }

  /**
   * Repeats the last proposal under its series id, if its outcome is unknown. Returns undefined if there is no such
   * proposal. Only for a caller that makes one proposal at a time.
   */
  retry(options: ClientCallOptions | undefined): Promise<ProposeAnswer> | undefined {
    if (this.#unresolved === undefined) return undefined;
    const { command, window, seriesId } = this.#unresolved;
    this.#unresolved = undefined;
    const write = new Write(this.#shardId, { bytes: command, weight: 0 }, options, this.#calls.env.now());
    this.#start(Object.assign(new PendingProposal([write]), { window, seriesId, isUncertain: true }), write.askedMs);
    return write.result;
  }

  /** Rejects all writes that are not in flight. Returns the sessions that are open on the shard. */
  close(error: OpError): SessionState[] {
    this.#closedBy = error;
    this.#failWaiting(error);
    return this.#windows.map((window) => window.closingState());
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#calls.env.timers.soon(() => {
      this.#isScheduled = false;
      this.#advance();
    });
  }

  #advance(nowMs = this.#calls.env.now()): void {
    const queue = this.#queue;
    queue.advance(nowMs);
    if (this.#closedBy !== undefined) this.#failWaiting(this.#closedBy);
    if (this.#parked > 0 && (!this.#isOrdered || this.#parked === this.#proposals.size)) this.#resend(nowMs);
    while (this.#parked === 0 && !queue.isEmpty && this.#maySendNext(nowMs)) {
      const window = this.#findWindow();
      if (window === undefined) break;
      const proposal = new PendingProposal(queue.takeBatch(this.#sendsBatches ? BATCH_WEIGHT_MAX : 1));
      proposal.window = window;
      proposal.seriesId = window.take();
      this.#start(proposal, nowMs);
    }
    // A single write in flight needs no poll, because it ends with its call.
    if (!queue.isEmpty || (this.#isOrdered ? this.#proposals.size : this.#parked) > 0)
      this.#poll ??= this.#calls.env.timers.every(OPEN_CALL_POLL_MS, () => this.#expire());
    else {
      this.#poll?.cancel();
      this.#poll = undefined;
      // If the backlog is gone, its delay says nothing about the next proposal.
      if (this.#proposals.size === 0) this.#latencyMs = Math.min(this.#latencyMs, this.#shortestLatencyMs);
    }
  }

  /** Returns a session with space for a proposal. Opens the sessions that are missing. */
  #findWindow(): SeriesWindow | undefined {
    const windows = this.#windows;
    const widthMax = Math.min(LIMITS.sessionResultsMax, Math.max(1, WINDOW_RESULT_BYTES / this.#resultBytes));
    const isBusy = windows[0]?.hasSpace(Math.max(1, BUSY_SHARE * widthMax)) === false;
    for (let n = windows.length + this.#opening; n < (isBusy ? SESSIONS_MAX : 1); n++) void this.#open();
    return windows.find((window) => window.hasSpace(widthMax));
  }

  #maySendNext(nowMs: TimeMs): boolean {
    const { size } = this.#proposals;
    if (!this.#isOrdered || size === 0) return true;
    if (this.#queue.openWeight >= PIPELINE_BATCHES * BATCH_WEIGHT_MAX) return false;
    const first = this.#calls.firstAddress();
    if (first === undefined || this.#proposals.values().some(({ address }) => address !== first)) return false;
    if (!this.#sendsBatches || size < PACED_BATCHES || this.#queue.fillsBatch) return true;
    // Batches keep leaving while the shard is slow, because only the host can tell a slow shard from an overloaded one.
    const gapMs = size < PIPELINE_BATCHES ? (2 * this.#latencyMs) / PIPELINE_BATCHES : BATCH_DELAY_MAX_MS;
    const waitMs = this.#sentMs + Math.min(BATCH_DELAY_MAX_MS, gapMs) - nowMs;
    if (waitMs < 1) return true;
    this.#pace ??= this.#calls.env.timers.after(waitMs, () => {
      this.#pace = undefined;
      this.#advance();
    });
    return false;
  }

  #start(proposal: PendingProposal, nowMs: TimeMs): void {
    // The call knows whether an abort has come too late. Ordered writes do not wait for that, as they may share the call.
    if (!this.#isOrdered) proposal.writes[0]?.ignoreSignal();
    this.#proposals.add(proposal);
    this.#sentMs = nowMs;
    void this.#send(proposal, nowMs);
  }

  /** Sends the parked proposals again, in order. One that needs a series stays parked until a window has space. */
  #resend(nowMs: TimeMs): void {
    for (const proposal of this.#proposals) {
      if (proposal.parkedBy === undefined || proposal.endMs <= nowMs) continue;
      if (proposal.window === undefined) {
        proposal.window = this.#findWindow();
        if (proposal.window === undefined) continue;
        proposal.seriesId = proposal.window.take();
      }
      this.#park(proposal, undefined);
      void this.#send(proposal, nowMs);
    }
  }

  async #send(proposal: PendingProposal, startMs: TimeMs): Promise<void> {
    const { command, signal } = proposal;
    const session = defined(proposal.window, "a proposal has a series").stateOf(
      proposal.seriesId,
      proposal.childShardId,
    );
    const timeoutMs = Math.max(1, Math.ceil(proposal.endMs - startMs));
    let attempts = 0;
    let mustWait = false;
    const onAttempt = (address: string): void => {
      if (attempts++ > 0) return;
      proposal.address = address;
      if (!this.#queue.isEmpty) this.#schedule();
    };
    const again = (error: OpError): boolean => {
      if (!proposal.onAttemptFailed(error)) return false;
      // `firstAddress` skips silent hosts too.
      if (isOverload(error) || (attempts === 0 && error instanceof SilentHostError)) return true;
      proposal.address = undefined;
      mustWait = this.#isOrdered && proposal !== this.#proposals.values().next().value;
      if (!mustWait) this.#queue.obstacle = () => copyError(error, REJECTED);
      return !mustWait;
    };
    const stallMs = (): number =>
      Math.min(STALL_DELAYS * (this.#latencyMs - this.#shortestLatencyMs), timeoutMs / 2, DEFAULT_TIMEOUT_MS / 2);
    try {
      const limit = signal === undefined ? { timeoutMs } : { timeoutMs, signal };
      const answer = await this.#calls.propose({ session, command, onAttempt, stallMs }, limit, again);
      this.#onAnswer(proposal, answer, attempts === 1 ? startMs : undefined);
    } catch (error) {
      const findChild = proposal.isUncertain && hasErrorReason(error, "wasSplit") && proposal.writes[0]?.findChild;
      if (findChild && isOpError(error))
        return await this.#follow(proposal, findChild, { shardId: session.shardId, error });
      this.#onError(proposal, proposal.explain(error), mustWait);
    }
    this.#schedule();
  }

  /** Repeats a proposal on a child of its shard, which knows whether the parent has applied it. */
  async #follow(proposal: PendingProposal, findChild: ChildFinder, parent: EndedShard): Promise<void> {
    const { endMs, signal } = proposal;
    const { env } = this.#calls;
    try {
      proposal.childShardId = await findChild(parent, {
        timeoutMs: Math.max(1, endMs - env.now()),
        ...(signal && { signal }),
      });
    } catch (error) {
      this.#onError(proposal, proposal.explain(error), false);
      return this.#schedule();
    }
    await this.#send(proposal, env.now());
  }

  /** `sentMs` is undefined if the proposal was retried, so that its latency says nothing about the shard's queue. */
  #onAnswer(proposal: PendingProposal, answer: ProposeAnswer, sentMs: TimeMs | undefined): void {
    const nowMs = this.#calls.env.now();
    if (sentMs !== undefined) {
      this.#latencyMs = nowMs - sentMs;
      this.#shortestLatencyMs = Math.min(this.#shortestLatencyMs, this.#latencyMs);
    }
    this.#resultBytes = Math.max(answer.data.length, RESULT_BYTES_DECAY * this.#resultBytes);
    this.#queue.obstacle = undefined;
    if (proposal.isProbe && answer.data.length === 0) {
      proposal.window?.end(proposal.seriesId);
      this.#split(proposal, this.#timeoutError());
      return;
    }
    proposal.resolve(answer);
    this.#remove(proposal, nowMs);
  }

  #onError(proposal: PendingProposal, error: unknown, mustWait: boolean): void {
    const { window, writes } = proposal;
    const isGone = isSessionGone(error);
    const isRejected = isOpError(error) && error.outcome === "rejected";
    proposal.address = undefined;
    if (isGone && proposal.childShardId === undefined)
      this.#windows = this.#windows.filter((other) => other !== window);
    if (isRejected) {
      window?.giveBack(proposal.seriesId);
      proposal.window = undefined;
    }
    if (isOpError(error) && writes.some(({ isSettled }) => !isSettled)) {
      const isPartial = writes.length > 1 && !proposal.isProbe && PARTIAL_ERRORS.includes(error.code);
      if (isPartial && isRejected) {
        this.#split(proposal, error);
        return;
      }
      if (isPartial) proposal.becomeProbe();
      if (isPartial || mustWait || (isRejected && isGone)) {
        this.#park(proposal, error);
        return;
      }
    }
    if (!isGone && (!isOpError(error) || error.outcome === "unknown")) this.#unresolved = proposal;
    this.#fail(proposal, error);
  }

  /** Replaces a batch that has had no effect by one parked proposal for each of its writes. */
  #split(batch: PendingProposal, error: OpError): void {
    const singles = batch.writes.map((write) => new PendingProposal([write]));
    this.#proposals = new Set([...this.#proposals].flatMap((other) => (other === batch ? singles : other)));
    for (const single of singles) {
      this.#park(single, error);
      if (single.writes[0]?.isSettled === true) this.#remove(single);
    }
  }

  #park(proposal: PendingProposal, error: OpError | undefined): void {
    this.#parked += Number(error !== undefined) - Number(proposal.parkedBy !== undefined);
    proposal.parkedBy = error;
  }

  #fail(proposal: PendingProposal, error: unknown): void {
    proposal.reject(error);
    this.#remove(proposal);
  }

  /** `servedMs` is set if the shard has answered the proposal with results. */
  #remove(proposal: PendingProposal, servedMs?: TimeMs): void {
    this.#park(proposal, undefined);
    this.#proposals.delete(proposal);
    proposal.window?.end(proposal.seriesId);
    this.#queue.onEnd(proposal.writes, servedMs);
  }

  /** Opens a session. It has its own timeout, so that writes with a short timeout do not keep restarting it. */
  async #open(): Promise<void> {
    this.#opening += 1;
    const endMs = this.#calls.env.now() + DEFAULT_TIMEOUT_MS;
    const isFirst = (): boolean => this.#windows.length === 0;
    let isNeeded = true;
    const again = (error: OpError): boolean => {
      if (isFirst()) this.#queue.obstacle = () => copyError(error, REJECTED);
      isNeeded = !this.#queue.isEmpty || this.#proposals.size > 0;
      return isNeeded && mayRetryInSession(error);
    };
    if (isFirst())
      this.#queue.obstacle ??= () =>
        this.#calls.firstAddress() === undefined ? noHostError(this.#shardId) : this.#timeoutError();
    try {
      const opened = await this.#calls.open({ timeoutMs: DEFAULT_TIMEOUT_MS }, again);
      this.#queue.obstacle = undefined;
      this.#windows.push(new SeriesWindow(opened));
      this.#sendsBatches ||= opened.appliesBatches === true;
    } catch (error) {
      const isFinal = !isOpError(error) || (isNeeded && this.#calls.env.now() < endMs - ANSWER_GRACE_MS);
      if (isFinal && isFirst()) this.#failWaiting(error);
    }
    this.#opening -= 1;
    this.#schedule();
  }

  #timeoutError(): OpError {
    return new OpError("DL_ERR_TIMEOUT", `waiting for a session on shard ${this.#shardId}`, REJECTED);
  }

  /** Rejects the writes that are parked or not sent yet. */
  #failWaiting(error: unknown): void {
    const withOutcome = (outcome: Outcome): unknown => (isOpError(error) ? copyError(error, { outcome }) : error);
    for (const proposal of this.#proposals)
      if (proposal.parkedBy !== undefined) this.#fail(proposal, withOutcome(proposal.parkedBy.outcome));
    const failure = withOutcome("rejected");
    for (const write of this.#queue.drain()) write.reject(failure);
  }

  /** Rejects the writes whose time is up. A write that ends with its batch waits for the batch's more specific error. */
  #expire(): void {
    const nowMs = this.#calls.env.now();
    this.#queue.sweep(nowMs);
    for (const proposal of this.#proposals) {
      const { writes, endMs, parkedBy, signal } = proposal;
      if (parkedBy !== undefined && endMs <= nowMs) this.#fail(proposal, parkedBy);
      else if (parkedBy !== undefined && signal?.aborted === true)
        this.#fail(proposal, proposal.explain(new OpError("DL_ERR_ABORTED")));
      for (const write of writes) {
        const isOutlasted = write.endMs < endMs - ANSWER_GRACE_MS;
        // The batch continues for its other writes, so this one may still be applied.
        if (isOutlasted && write.endMs <= nowMs && !write.isSettled) write.reject(new OpError("DL_ERR_TIMEOUT"));
      }
    }
    this.#advance(nowMs);
  }
}

/** True if the host, or this client's queue for the host, has rejected an attempt because of the load. */
function isOverload(error: OpError): boolean {
  return error instanceof BacklogError ? !error.isStalled : hasErrorReason(error, "overloaded");
}
