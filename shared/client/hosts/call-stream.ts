/**
 * The client's side of a call stream: a bidirectional gRPC stream that carries many calls to one host. Calls made in
 * the same event loop iteration are sent in one message. Within a message, the calls to objects are packed into one
 * batch, called a block, for each shard. HostCallQueue limits how many unanswered calls the host has at a time.
 *
 * Invariants: a call that was not sent has no effect, and ends with the outcome `rejected`. A call that was sent and
 * not answered ends with the outcome `unknown`, unless the host says that it did not accept the call.
 */

import type { Metadata, ServiceError } from "@grpc/grpc-js";
import type { CallsDuplex } from "../../access/index.js";
import { MalformedError } from "../../codec/bytes.js";
import type { TimerHandle } from "../../env/env.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { hasErrorReason, isOpError, OpError } from "../../errors.js";
import { unpackAnswers } from "../../objects/call-block.js";
import type { ObjectCall } from "../../objects/port.js";
import { ADMITS_ALL } from "../../retries/overload-thresholds.js";
import type { ShardId } from "../../types/ids.js";
import { cancelStreamQuietly } from "../../wire/grpc.js";
import { errorFromGrpcStatus, errorFromWire, errorWithOutcome, type Received, type Sent } from "../../wire/index.js";
import { BatchingPolicy, HANGING_CALL_THRESHOLD_MS } from "./batching-policy.js";
import { HostCallQueue, QUEUED_CALLS_PER_HOST_MAX } from "./call-queue.js";
import { decideAttemptAction, NEVER_TIMESTAMP_MS } from "./fate.js";
import type { MonitoredHostConnection } from "./monitored-connection.js";
import {
  type BatchedObjectCall,
  type CallTimeLimits,
  copyToNewBuffer,
  createObjectAnswerWithLeader,
  createUnbatchedCall,
  isBatchedObjectCall,
  knownLeaderFromWire,
  type ObjectAnswerWithLeader,
  ObjectCallBatch,
  OpenCall,
  objectAnswerWithLeaderFromWire,
  type Settler,
  type StreamCallAnswer,
  type StreamCallRequest,
  type UnbatchedCall,
  type UnbatchedCallHandlers,
  unbatchedCallToWire,
} from "./open-calls.js";
import { ANSWER_GRACE_MS, HOST_CONNECT_TIMEOUT_MS, OPEN_CALL_POLL_MS } from "./timing.js";

/** The rejection of a call that would wait too long in this client. */
export class BacklogError extends OpError {
  readonly #isStalled: boolean;

  /**
   * True if the queue makes no progress, so another host may be able to serve the call. False if the shard is
   * overloaded.
   */
  get isStalled(): boolean {
    return this.#isStalled;
  }

  constructor(isStalled = false) {
    super("DL_ERR_SYSTEM_BUSY", "more calls wait for the shard than it can take within their timeout: retry later");
    this.#isStalled = isStalled;
  }
}

interface AbandonedCall {
  readonly isAnswered: boolean;
  readonly lateRejection?: OpError | undefined;
}

/** The error for a call that timed out in the client without any answer from the host, not even a timeout error. */
export class SilenceError extends OpError {
  readonly #call: AbandonedCall;
  readonly #isResponsive: () => boolean;

  constructor(call: AbandonedCall, isResponsive = (): boolean => false) {
    super("DL_ERR_TIMEOUT");
    this.#call = call;
    this.#isResponsive = isResponsive;
  }

  /**
   * The error from the host's late answer, if that answer came after the timeout and says that the call had no effect.
   */
  get lateRejection(): OpError | undefined {
    return this.#call.lateRejection;
  }

  /**
   * True if the host has responded to anything since the call timed out, and is not silent. Then the host is alive, and
   * only its replica of the shard makes no progress. Always false for a forwarded call, and once the stream has ended.
   */
  get isHostResponsive(): boolean {
    return this.#isResponsive();
  }

  /** True if the host's answer has arrived since the timeout. In that case, the host or this process was only slow. */
  get isAnswered(): boolean {
    return this.#call.isAnswered;
  }
}

/** Streams without calls end after this time, because they would keep the process alive. */
const IDLE_MS = 1_000;
/** Maximum size of the commands in one message. Further commands go into the next message. */
const MESSAGE_BYTES = 1024 * 1024;
/**
 * When a sent call has made no progress for this long, the client asks the host how long the calls of that shard wait
 * in the host's queue.
 */
const ASK_WAIT_MS = 500;

type Call = UnbatchedCall | BatchedObjectCall;

/** The client's end of one bidirectional gRPC stream that carries many calls to one host, with flow control. */
export class CallStream {
  readonly #env: ClientEnv;
  readonly #duplex: CallsDuplex;
  readonly #connection: MonitoredHostConnection;
  readonly #leaveLiveness: () => void;
  readonly #queue: HostCallQueue<Call>;
  /** Calls that are sent and not answered, by id. */
  #open = new Map<number, UnbatchedCall | ObjectCallBatch>();
  /** The newest block (batch of object calls) of each shard. Further calls are added to the block until it is sent. */
  readonly #lastBlocks = new Map<ShardId, ObjectCallBatch>();
  readonly #timer: TimerHandle;
  #outgoing: (UnbatchedCall | ObjectCallBatch)[] = [];
  #outgoingBytes = 0;
  #outgoingWeight = 0;
  /** The part of the window that separate gRPC calls use. */
  #separateWeight = 0;
  readonly #gathering = new BatchingPolicy();
  /**
   * The timer that sends the outgoing calls. The timer is set while those calls wait for more calls to share their
   * message.
   */
  #wait: TimerHandle | undefined;
  #isScheduled = false;
  #lastId = 0;
  #rejected: Pick<Call, "reject">[] = [];
  /**
   * How many calls of each shard this client has rejected for overload since its last message. The next message takes
   * these counts to the host, which reports them to operators.
   */
  readonly #shed = new Map<ShardId, number>();
  /**
   * How long the calls of each shard wait in the host's queue, in milliseconds. The values come from the host's reports
   * and from the latency of answers, and are cleared at each `#tick`.
   */
  readonly #waits = new Map<ShardId, number>();
  #askedWaitsMs = NEVER_TIMESTAMP_MS;
  #ticks = 0;
  /** Time of the last reply. The stream does not count as idle before its first reply. */
  #usedMs = Number.POSITIVE_INFINITY;
  /**
   * True while the host has to show that the stream works, by sending any reply. That is the case for a new stream, and
   * after a sent call has timed out. If no reply comes, `#leaveIfMute` stops using the stream.
   */
  #owesReply = true;
  #owingTicks = 0;
  #isMute = false;
  #isEnded = false;

  private constructor(duplex: CallsDuplex, connection: MonitoredHostConnection) {
    this.#env = connection.env;
    this.#queue = new HostCallQueue<Call>(
      (call, nowMs) => this.#send(call, nowMs),
      (call) => this.#rejectSoon(call),
      ADMITS_ALL in this.#env,
    );
    this.#duplex = duplex;
    this.#connection = connection;
    this.#leaveLiveness = connection.liveness.add({
      isWaiting: () => this.#open.size > 0 || this.#usedMs === Number.POSITIVE_INFINITY,
      onSilent: () => {
        if (connection.leavesSilent) this.#rejectWaiting(connection.silence());
      },
    });
    this.#timer = this.#env.timers.every(OPEN_CALL_POLL_MS, () => this.#tick());
  }

  /** Resolves when the host has granted the first window; no call is sent before. */
  static open(connection: MonitoredHostConnection, metadata: Metadata): Promise<CallStream> {
    const duplex = connection.channel.openCalls(metadata);
    const stream = new CallStream(duplex, connection);
    return new Promise((resolve, reject) => {
      const end = (reason: OpError): void => {
        reject(reason);
        stream.#end(reason);
      };
      duplex.on("data", (reply: Received.CallsReply) => {
        try {
          stream.#take(reply);
        } catch (error) {
          if (!(error instanceof MalformedError)) throw error;
          end(new OpError("DL_ERR_MALFORMED", `answers of ${connection.address}: ${error.message}`));
          duplex.cancel();
        }
        resolve(stream);
      });
      duplex.on("error", (error: ServiceError) => end(errorFromGrpcStatus(error)));
      duplex.on("end", () => end(new OpError("DL_ERR_UNREACHABLE", "the host ended the stream")));
    });
  }

  /** True if the stream accepts no more calls. Later calls need another stream. */
  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** Sends a call. Rejects with an OpError whose `outcome` says whether the call had an effect. */
  ask<T>(
    shardId: ShardId,
    question: StreamCallRequest,
    limit: CallTimeLimits,
    transport: UnbatchedCallHandlers<T>,
  ): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      const call = createUnbatchedCall(shardId, question, { resolve, reject }, limit);
      call.transport = transport;
      this.#add(call, limit.signal);
    });
  }

  /**
   * Like `ask`, but packs an object call into a block with other calls of its shard. `isPackableCall` must be true for
   * the call.
   */
  askPacked(content: ObjectCall, limit: CallTimeLimits, settler: Settler<ObjectAnswerWithLeader>): void {
    const call = new OpenCall(content.shardId, content, settler, limit);
    call.key = content.key;
    call.bytes = content.args.length;
    this.#add(call, limit.signal);
  }

  /**
   * If the queue would reject a new call for overload, returns a promise that rejects. Returns undefined in all other
   * cases. This check saves the cost of creating a call that would only be rejected.
   */
  rejection(shardId: ShardId, timeoutMs: number): Promise<never> | undefined {
    if (!this.#queue.sheds(shardId, timeoutMs)) return undefined;
    return new Promise((_resolve, reject) => this.#rejectSoon({ shardId, reject }));
  }

  /** Counts calls that this client has rejected for overload, for the host's metrics. */
  noteShed(shardId: ShardId, count: number): void {
    this.#shed.set(shardId, (this.#shed.get(shardId) ?? 0) + count);
  }

  #add(call: Call, signal: AbortSignal | undefined): void {
    if (this.#isEnded) call.reject(notSent("the connection ended"));
    else if (signal?.aborted === true) call.reject(new OpError("DL_ERR_ABORTED"));
    else {
      if (signal !== undefined) call.cancelWith(signal);
      call.onQueued(this.#env);
      this.#queue.add(call);
    }
  }

  /** Closes the stream. Calls that are sent and not answered end with the outcome `unknown`. */
  close(): void {
    if (this.#isMute) this.#duplex.cancel();
    else cancelStreamQuietly(this.#duplex);
    this.#end(new OpError("DL_ERR_CANCELED", "the client was closed"));
  }

  #send(call: Call, nowMs: number): void {
    call.isSent = true;
    call.startedMs = nowMs;
    if (!isBatchedObjectCall(call)) {
      const separate = call.transport?.sendSeparately?.(call.leftMs(nowMs), call.limitMs);
      if (separate !== undefined) {
        void this.#awaitSeparate(call, separate);
        return;
      }
      // End the shard's current batch. A later call that joined it would overtake this call.
      if (this.#lastBlocks.size > 0) this.#lastBlocks.delete(call.shardId);
      this.#begin(call);
    } else if (this.#lastBlocks.get(call.shardId)?.add(call) !== true) {
      const block = new ObjectCallBatch(call);
      this.#lastBlocks.set(call.shardId, block);
      this.#begin(block);
    }
    this.#outgoingBytes += call.bytes;
    this.#outgoingWeight += call.weight;
    if (this.#outgoingBytes >= MESSAGE_BYTES) this.#flush();
    else if (!this.#isScheduled && (this.#wait === undefined || this.#waitMs() === 0)) this.#schedule();
  }

  /**
   * Waits for the answer of a call that was sent as a separate gRPC call. Such a call has its own timeout, and
   * continues even if the stream ends.
   */
  async #awaitSeparate(call: UnbatchedCall, answer: Promise<StreamCallAnswer>): Promise<void> {
    let isServed = true;
    this.#separateWeight += call.weight;
    try {
      call.resolve(call.transport?.convert(await answer));
    } catch (error) {
      isServed = !isOpError(error) || !error.retryable;
      call.reject(error);
    }
    this.#separateWeight -= call.weight;
    this.#usedMs = this.#env.now();
    this.#queue.answered(call, isServed);
    this.#queue.advance(this.#usedMs);
  }

  #begin(sent: UnbatchedCall | ObjectCallBatch): void {
    this.#lastId += 1;
    this.#open.set(this.#lastId, sent);
    this.#outgoing.push(sent);
  }

  /**
   * Rejects the call at the end of this event loop iteration. If it were rejected immediately, a caller that retries in
   * a tight loop would keep the process from reading any answers.
   */
  #rejectSoon(call: Pick<Call, "shardId" | "reject">): void {
    this.noteShed(call.shardId, 1);
    this.#rejected.push(call);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#env.timers.soon(() => {
      this.#isScheduled = false;
      const waitMs = this.#waitMs();
      if (waitMs === 0) this.#flush();
      else if (this.#outgoing.length > 0) this.#wait ??= this.#env.timers.after(waitMs, () => this.#flush());
      if (this.#rejected.length === 0) return;
      // All rejected calls share one error, because creating an error costs more than a whole call.
      const error = this.#backlogError(false);
      for (const call of this.#rejected) call.reject(error);
      this.#rejected = [];
    });
  }

  /**
   * Returns the error for a call that the queue rejects. If the host is silent, the error says so instead of reporting
   * overload: unanswered calls fill the window of a silent host, however few calls the client makes.
   */
  #backlogError(isStalled: boolean): OpError {
    return this.#connection.silence() ?? new BacklogError(isStalled);
  }

  /** How long the outgoing calls may wait for more calls to share their message. */
  #waitMs(): number {
    return this.#gathering.waitMs(this.#outgoingWeight, this.#queue.open - this.#separateWeight - this.#outgoingWeight);
  }

  #flush(): void {
    this.#wait?.cancel();
    this.#wait = undefined;
    if (this.#outgoing.length === 0 || this.#isEnded) return;
    const nowMs = this.#env.now();
    const firstId = this.#lastId - this.#outgoing.length + 1;
    const calls = this.#outgoing.map((sent, i) =>
      sent instanceof ObjectCallBatch ? sent.toWire(firstId + i, nowMs) : unbatchedCallToWire(sent, firstId + i, nowMs),
    );
    this.#duplex.write({ calls, shed: this.#takeShed() } satisfies Sent.CallsRequest);
    this.#outgoing = [];
    this.#outgoingBytes = 0;
    this.#outgoingWeight = 0;
  }

  #takeShed(): Sent.CallsRequest["shed"] {
    if (this.#shed.size === 0) return null;
    const shed = [...this.#shed].map(([shardId, calls]) => ({ shardId, calls }));
    this.#shed.clear();
    return shed;
  }

  #take({ answers, windowCalls, windowBytes, goingAway, lastId, waits }: Received.CallsReply): void {
    const nowMs = this.#env.now();
    this.#usedMs = nowMs;
    this.#owesReply = false;
    this.#owingTicks = 0;
    this.#connection.liveness.onHeard();
    for (const answer of answers) this.#onAnswer(answer);
    for (const { shardId, waitMs } of waits) this.#noteWait(shardId, waitMs);
    if (goingAway) this.#leave(lastId);
    else this.#queue.grant(windowCalls, windowBytes, nowMs);
    if (this.#wait !== undefined && this.#waitMs() === 0) this.#schedule();
  }

  #onAnswer(answer: Received.Answer): void {
    const { id } = answer;
    const sent = this.#open.get(id);
    if (sent === undefined) return;
    const latencyMs = this.#usedMs - sent.sentMs;
    this.#gathering.onAnswer(latencyMs);
    // Besides the host's own reports, the latency of a slow answer serves as an estimate of the wait in its queue.
    if (latencyMs >= ANSWER_GRACE_MS && !answer.error) this.#noteWait(sent.shardId, latencyMs);
    const isDone = sent instanceof ObjectCallBatch ? this.#answerBlock(sent, answer) : this.#answerSingle(sent, answer);
    if (isDone) this.#open.delete(id);
  }

  #noteWait(shardId: ShardId, waitMs: number): void {
    this.#waits.set(shardId, Math.max(waitMs, this.#waits.get(shardId) ?? 0));
  }

  /** Returns false if more of the answer follows. */
  #answerSingle(call: UnbatchedCall, answer: Received.Answer): boolean {
    const { read, error } = answer;
    if (answer.more) call.parts ??= [];
    if (read) call.parts?.push(read.data);
    if (answer.more) return false;
    // If a forwarding host reports that the target host is unreachable, the target has not answered the call.
    call.isAnswered = !call.isForwarded || error?.code !== "DL_ERR_UNREACHABLE";
    const failure = error ? errorFromWire(error) : undefined;
    this.#leaveWindow(call, failure);
    if (failure !== undefined) call.reject(failure);
    else {
      if (read && call.parts) read.data = Buffer.concat(call.parts);
      call.resolve(call.transport?.convert(answer));
    }
    return true;
  }

  /**
   * Settles the calls of the block that this answer covers. Returns false while the block has unanswered calls. Throws
   * MalformedError.
   */
  #answerBlock(block: ObjectCallBatch, answer: Received.Answer): boolean {
    const { objectBlock, error, position } = answer;
    if (objectBlock) {
      const leader = knownLeaderFromWire(objectBlock);
      unpackAnswers(copyToNewBuffer(objectBlock.answers), (at, index, refusal, value) => {
        this.#answered(block, at)?.resolve(createObjectAnswerWithLeader(value, refusal, index, leader));
      });
    } else if (!error) this.#answered(block, position - 1)?.resolve(objectAnswerWithLeaderFromWire(answer));
    else {
      const failure = errorFromWire(error);
      for (const at of position ? [position - 1] : block.calls.keys())
        this.#answered(block, at, failure)?.reject(failure);
    }
    return block.isAnswered;
  }

  #answered(block: ObjectCallBatch, position: number, failure?: OpError): BatchedObjectCall | undefined {
    const call = block.take(position);
    if (call === undefined) return undefined;
    call.isAnswered = true;
    this.#leaveWindow(call, failure);
    return call;
  }

  #leaveWindow(call: UnbatchedCall | BatchedObjectCall, failure: OpError | undefined): void {
    if (failure !== undefined && hasErrorReason(failure, "overloaded")) this.#queue.onHostOverloaded(call);
    this.#queue.answered(call, failure?.retryable !== true);
  }

  /** The host is closing: it still answers the calls up to `lastId`, and did not accept the later ones. */
  #leave(lastId: number): void {
    this.#isEnded = true;
    for (const [id, sent] of this.#open) {
      if (id <= lastId) continue;
      this.#open.delete(id);
      for (const call of callsOf(sent)) call.reject(notSent("the host is closing"));
    }
    this.#rejectWaiting();
  }

  #end(reason: OpError): void {
    this.#timer.cancel();
    this.#leaveLiveness();
    this.#isEnded = true;
    this.#wait?.cancel();
    const unknown = errorWithOutcome(reason, "unknown");
    for (const sent of this.#open.values()) for (const call of callsOf(sent)) call.reject(unknown);
    this.#open.clear();
    this.#rejectWaiting();
  }

  #rejectWaiting(error = notSent("the connection ended")): void {
    for (const call of this.#queue.drain()) call.reject(error);
  }

  #tick(): void {
    // V8 links each outgrown table of a Map to the next one. Once a table is in the old generation, that chain keeps
    // answered calls alive until a full garbage collection. A new Map ends the chain.
    this.#open = new Map(this.#open);
    const nowMs = this.#env.now();
    this.#checkSent(nowMs);
    this.#queue.advance(nowMs);
    // `#checkWaiting` visits every queued call. To bound its share of the CPU time, a very long queue is checked less
    // often: with n times `QUEUED_CALLS_PER_HOST_MAX` calls, on every nth tick.
    if (++this.#ticks % Math.ceil(this.#queue.waiting / QUEUED_CALLS_PER_HOST_MAX) === 0) this.#checkWaiting(nowMs);
    const isIdle = this.#open.size === 0 && this.#separateWeight === 0 && this.#queue.waiting === 0;
    if (isIdle && !this.#isEnded && nowMs - this.#usedMs >= IDLE_MS) {
      this.#isEnded = true;
      this.#duplex.end();
    }
    this.#leaveIfMute();
  }

  #checkSent(nowMs: number): void {
    const { state, trafficMs } = this.#connection.liveness;
    const slowShardIds = new Set<ShardId>();
    let hanging = 0;
    const check = (call: Call | undefined): void => {
      if (call === undefined) return;
      if (call.askedMs + HANGING_CALL_THRESHOLD_MS <= nowMs) hanging += call.weight;
      if (this.#waits.size > 0) this.#updateProgress(call, nowMs);
      const quietMs = nowMs - Math.max(call.startedMs, call.progressMs, this.#askedWaitsMs);
      if (quietMs >= (call.isSettled ? ASK_WAIT_MS : Math.min(ASK_WAIT_MS, call.limitMs / 2)))
        slowShardIds.add(call.shardId);
      const fate = call.isSettled
        ? "wait"
        : decideAttemptAction(call, state, Math.max(trafficMs, call.progressMs), nowMs);
      if (fate === "hold") call.parent?.onHeld();
      else if (fate !== "wait") this.#abandon(call);
    };
    for (const sent of this.#open.values()) {
      if (sent instanceof ObjectCallBatch) sent.calls.forEach(check);
      else check(sent);
    }
    this.#gathering.tick(hanging);
    this.#waits.clear();
    if (slowShardIds.size === 0 || this.#isEnded || state.isSilent) return;
    this.#askedWaitsMs = nowMs;
    this.#duplex.write({ slowShardIds: [...slowShardIds] } satisfies Sent.CallsRequest);
  }

  /**
   * Counts a sent call as making progress while it is probably still in the host's queue. For example, if the shard's
   * calls wait 3 s there, the call makes progress until 3 s after it was sent.
   *
   * After those 3 s, the call should have left the queue, so it stops counting as making progress. This lets the client
   * give up a lost call, even if the shard keeps answering later calls.
   */
  #updateProgress(call: Call, nowMs: number): void {
    const waitMs = this.#waits.get(call.shardId);
    if (waitMs === undefined || call.isForwarded) return;
    call.progressMs = Math.max(call.progressMs, Math.min(nowMs, call.startedMs + waitMs));
    this.#queue.onProgress(call.shardId, call.progressMs);
  }

  /** Stops waiting for a sent call, and rejects it. The host keeps the call, so a late answer may still arrive. */
  #abandon(call: Call): void {
    const hasResponded = this.#connection.liveness.watchResponse();
    this.#owesReply = true;
    this.#queue.abandon(call);
    call.parent?.onAbandoned();
    call.reject(new SilenceError(call, () => !call.isForwarded && !this.#isEnded && hasResponded()));
  }

  /**
   * Checks the deadline of every queued call. The queue itself checks only its oldest calls, which may have longer
   * timeouts than the calls behind them.
   */
  #checkWaiting(nowMs: number): void {
    const { state } = this.#connection.liveness;
    let stalled: OpError | undefined;
    this.#queue.forEachWaiting((call, progressMs) => {
      const fate = call.isSettled ? "wait" : decideAttemptAction(call, state, progressMs, nowMs);
      if (fate === "fail") this.#rejectSoon(call);
      else if (fate === "move") {
        stalled ??= this.#backlogError(true);
        call.reject(stalled);
      }
    });
  }

  /**
   * Stops using the stream if it is mute: a reply is overdue for longer than `HOST_CONNECT_TIMEOUT_MS`, although the
   * host answers pings. That happens when a proxy has lost the stream. The time is measured by counting calls of
   * `#tick`, one every `OPEN_CALL_POLL_MS`, so that a pause of this process does not count. Later calls get another
   * stream. Calls that were already sent keep waiting until their timeout, because the host may only be slow.
   */
  #leaveIfMute(): void {
    const { liveness, isClosed } = this.#connection;
    if (this.#isMute) {
      const isAwaited = [...this.#open.values()].flatMap(callsOf).some(({ isSettled }) => !isSettled);
      if (isClosed || !isAwaited) this.close();
      return;
    }
    if (!this.#owesReply) return;
    const isOpening = this.#usedMs === Number.POSITIVE_INFINITY;
    this.#owingTicks = liveness.isSilent() || (isOpening && liveness.hasTraffic) ? 0 : this.#owingTicks + 1;
    if (this.#owingTicks * OPEN_CALL_POLL_MS < HOST_CONNECT_TIMEOUT_MS) return;
    this.#flush();
    this.#isMute = true;
    this.#isEnded = true;
    this.#rejectWaiting(notSent("the host does not answer on its call stream"));
  }
}

/** The calls that are not answered yet. */
function callsOf(sent: UnbatchedCall | ObjectCallBatch): readonly Call[] {
  return sent instanceof ObjectCallBatch ? sent.calls.filter((call) => call !== undefined) : [sent];
}

function notSent(why: string): OpError {
  return new OpError("DL_ERR_UNREACHABLE", why, { outcome: "rejected" });
}
