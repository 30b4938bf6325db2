/**
 * The host's side of call streams, the bidirectional gRPC streams on which a client sends many calls. The host executes
 * calls as they arrive, sends several answers in one message, and grants each client a window: the number of calls that
 * the client may have open.
 *
 * Invariant: each call gets one answer, unless its stream ends.
 */

import type { ServerDuplexStream } from "@grpc/grpc-js";
import type { CallLimits } from "../../shared/access/index.js";
import { type Env, waitAtMost } from "../../shared/env/env.js";
import { errorText, OpError } from "../../shared/errors.js";
import type { CallScheduler } from "../../shared/scheduling/call-scheduler.js";
import type { OverloadMeter } from "../../shared/scheduling/overload-meter.js";
import { isSafeUint, type ShardId, type TimeMs } from "../../shared/types/ids.js";
import { type CallMemoryAccount, CallMemoryBudget } from "../../shared/wire/call-memory.js";
import { callPayloadBytes, openCallSlotsOf } from "../../shared/wire/calls.js";
import { errorToWire } from "../../shared/wire/grpc-status.js";
import type { Received, Sent } from "../../shared/wire/index.js";
import type { BlockAnswers, CallBlockStream } from "./block-answers.js";
import { CallStartScheduler, CONSECUTIVE_CALLS_PER_STREAM } from "./call-start-scheduler.js";
import { CallWindow, OPEN_CALLS_LIMIT_MIN } from "./call-window.js";
import type { ObjectService } from "./object-service.js";
import type { RoutedCalls } from "./routed-calls.js";
import { ShardWaits } from "./shard-waits.js";

/**
 * Maximum total size of the commands and queries that one stream has open, that is, not yet answered. It must exceed
 * the size of the largest command.
 */
const WINDOW_BYTES = 16 * 1024 * 1024;
/**
 * Maximum bytes in one part of the answer to a read. A large answer is split so that it does not delay other answers.
 */
const PART_BYTES = 64 * 1024;
/** A message takes no further answers once its size exceeds this many bytes. */
const MESSAGE_BYTES = 256 * 1024;
/**
 * The host's window (its limit on open calls) is divided among the active streams. A stream that has had no calls for
 * this long does not count as active.
 */
const IDLE_MS = 2_000;
/** The longest time that a closing host waits for its open calls to be answered. */
const LEAVE_MS = 400;

/** The host's end of a call stream. */
export type CallsDuplex = Pick<ServerDuplexStream<Received.CallsRequest, Sent.CallsReply>, "metadata" | "write"> &
  Pick<NodeJS.ReadWriteStream, "on" | "pause" | "resume" | "end">;

/** The dependencies of `CallStreams`: the services that execute calls, and the host's limits. */
export interface CallStreamsOptions {
  readonly calls: Pick<RoutedCalls, "propose" | "proposeBatch" | "read">;
  readonly objects?: Pick<ObjectService, "call" | "callAll" | "list" | "forward">;
  readonly env: Env;
  /** Memory limits of the gRPC server. */
  readonly limits?: Pick<CallLimits, "of">;
  /**
   * The meter has two uses:
   * - It measures the time that calls spend in application code. If calls are expensive, the host lowers the minimum of
   *   its window (the limit on open calls).
   * - It counts the calls that clients have rejected on their own side under overload, instead of sending them. The
   *   clients report the number of such calls to this host.
   */
  readonly meter?: OverloadMeter;
  /** Tells which shards have calls that are queued for time on the event loop. */
  readonly slices?: Pick<CallScheduler, "hasWaiting">;
}

/** Serves all call streams of a host. A call stream is a gRPC stream on which one client sends many calls. */
export class CallStreams {
  readonly #options: CallStreamsOptions;
  readonly #window: CallWindow;
  readonly #turns: CallStartScheduler;
  readonly #waits: ShardWaits;
  readonly #streams = new Set<CallStream>();
  #isClosing = false;

  constructor(options: CallStreamsOptions) {
    this.#options = options;
    this.#window = new CallWindow(options.meter?.admitsAll === true ? undefined : options.meter);
    this.#waits = new ShardWaits(options.slices);
    this.#turns = new CallStartScheduler(options.env.now, (call) => options.env.timers.soon(call));
  }

  /** Number of open streams. */
  get count(): number {
    return this.#streams.size;
  }

  /** Serves one stream until it ends. */
  serve(duplex: CallsDuplex): void {
    const stream = new CallStream(duplex, this.#options, {
      window: this.#window,
      turns: this.#turns,
      waits: this.#waits,
      share: () => this.#share(),
    });
    this.#streams.add(stream);
    duplex.on("cancelled", () => this.#end(stream));
    duplex.on("end", () => this.#end(stream));
    duplex.on("error", () => this.#end(stream));
    stream.begin();
    if (this.#isClosing) void stream.leave();
  }

  /** Accepts no more calls. Resolves when all open calls are answered, or after LEAVE_MS. */
  async close(): Promise<void> {
    this.#isClosing = true;
    const left = Promise.all([...this.#streams].map((stream) => stream.leave()));
    await waitAtMost(this.#options.env.timers, LEAVE_MS, left);
  }

  #share(): number {
    const nowMs = this.#options.env.now();
    this.#window.measure(nowMs);
    let active = 0;
    for (const { lastCallMs } of this.#streams) if (nowMs - lastCallMs < IDLE_MS) active += 1;
    return this.#window.share(active);
  }

  #end(stream: CallStream): void {
    this.#streams.delete(stream);
    stream.end();
  }
}

/** An answer that is queued until the connection accepts it. */
interface Waiting {
  readonly answer: Sent.Answer;
  readonly memory: CallMemoryAccount;
  readonly size: number;
  /** The number of open calls that this answer completes. */
  readonly calls: number;
  /** Bytes of `answer` that have already been sent. */
  sent: number;
}

/** The limits that all streams of a host share. */
interface Shared {
  readonly window: CallWindow;
  readonly turns: CallStartScheduler;
  readonly waits: ShardWaits;
  /** Returns the number of open calls that each stream may currently have. */
  readonly share: () => number;
}

class CallStream implements CallBlockStream {
  readonly #turns: CallStartScheduler;
  readonly #waits: ShardWaits;
  readonly #duplex: CallsDuplex;
  readonly #window: CallWindow;
  readonly #options: CallStreamsOptions;
  readonly #share: () => number;
  readonly #memory: CallMemoryAccount;
  #answers: Waiting[] = [];
  /** Answers whose data is sent in parts. */
  readonly #large: Waiting[] = [];
  /**
   * The block (batch of calls) that is currently packing answers into its own buffer. The packed answers are newer than
   * all queued answers. To keep that order, the packed answers are moved to the queue before any further answer is
   * queued.
   */
  #packing: BlockAnswers | undefined;
  #unsentBytes = 0;
  #open = 0;
  #lastId = 0;
  /**
   * The window (limit on open calls) that `#admit` checks new calls against. It is normally the window that was last
   * sent to the client. When that window shrinks, this field keeps its larger value until the open calls are down to
   * half of the new window, because the client may have sent those calls before it learned of the change.
   */
  #granted = 0;
  #isScheduled = false;
  /** True while the connection accepts no more data, until its "drain" event. */
  #isFull = false;
  #isLeaving = false;
  #isEnded = false;
  #onEmpty: (() => void) | undefined;
  lastCallMs = Number.NEGATIVE_INFINITY;

  constructor(duplex: CallsDuplex, options: CallStreamsOptions, { window, turns, waits, share }: Shared) {
    this.#turns = turns;
    this.#waits = waits;
    this.#duplex = duplex;
    this.#window = window;
    this.#options = options;
    this.#share = share;
    this.#memory = options.limits?.of(duplex.metadata) ?? new CallMemoryBudget().begin(duplex);
  }

  begin(): void {
    this.#duplex.on("data", (message: Received.CallsRequest) => this.#take(message));
    this.#duplex.on("drain", () => {
      this.#isFull = false;
      this.#schedule();
    });
    this.#send([], this.#options.objects !== undefined);
  }

  /**
   * Tells the client that this host is closing, and accepts no more calls. Resolves when all open calls are answered.
   */
  leave(): Promise<void> {
    this.#isLeaving = true;
    this.#send([]);
    return new Promise((resolve) => {
      this.#onEmpty = resolve;
      this.#endIfEmpty();
    });
  }

  /** Called when the client is gone. Open calls finish without an answer. */
  end(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#queuePacked();
    for (const { memory } of [...this.#answers, ...this.#large]) memory.end();
    this.#answers = [];
    this.#large.length = 0;
    this.#onEmpty?.();
    this.#duplex.end();
  }

  /**
   * Starts the calls of a message. While some of these calls wait for a later event loop iteration, the stream is
   * paused, so that few further messages are decoded.
   */
  #take(message: Received.CallsRequest): void {
    const { calls } = message;
    for (const { shardId, calls: shed } of message.shed) {
      if (shardId && shed && isSafeUint(shardId) && isSafeUint(shed))
        this.#options.meter?.addRejected(shardId, shed, "client");
    }
    if (message.slowShardIds.length > 0 && !this.#isFull && !this.#isEnded)
      this.#send([], false, this.#waits.report(message.slowShardIds, this.#options.env.now()));
    let next = 0;
    let isDone = false;
    this.#turns.run(() => {
      // Latency is measured from here, which leaves out the wait in `CallStartScheduler`. The window (the limit on open
      // calls) grows with the latency, so counting that wait would admit more calls just because calls are queuing.
      const sinceMs = this.#options.env.now();
      this.lastCallMs = sinceMs;
      let weight = 0;
      for (let call = calls[next]; call !== undefined && !this.#isLeaving && !this.#isEnded; call = calls[++next]) {
        if (weight >= CONSECUTIVE_CALLS_PER_STREAM) return true;
        weight += openCallSlotsOf(call);
        this.#lastId = Math.max(this.#lastId, call.id);
        if (call.objectBlock) this.#runBlock(call, call.objectBlock, sinceMs);
        else void this.#run(call, sinceMs);
      }
      isDone = true;
      this.#duplex.resume();
      return false;
    });
    if (!isDone) this.#duplex.pause();
  }

  /** Executes one call and queues its answer. Never rejects. */
  async #run(call: Received.Call, sinceMs: TimeMs): Promise<void> {
    const memory = this.#memory.sibling();
    const { calls, objects } = this.#options;
    const { metadata } = this.#duplex;
    const limit = { bytes: memory, metadata };
    const { id } = call;
    let answer: Sent.Answer;
    try {
      this.#admit(1, callPayloadBytes(call), memory);
      if (call.propose) answer = { id, propose: await calls.propose(call.propose, limit) };
      else if (call.read) answer = { id, read: await calls.read(call.read, limit) };
      else if (call.proposeBatch) answer = { id, proposeBatch: await calls.proposeBatch(call.proposeBatch, limit) };
      else if (objects && call.objectCall) answer = { id, objectCall: await objects.call(call.objectCall, limit) };
      else if (objects && call.objectList) answer = { id, objectList: await objects.list(call.objectList, limit) };
      else if (objects && call.forward) answer = { id, ...(await objects.forward(call.forward, limit)) };
      else throw notImplemented();
      memory.takeAnswer(sizeOf(answer));
      this.onAnswered(shardIdOf(call), sinceMs, openCallSlotsOf(call));
    } catch (error) {
      answer = { id, error: this.errorOf(error) };
    }
    this.queue(answer, memory, 1);
  }

  /** Starts the calls of a block (a batch of object calls), or refuses all of them. */
  #runBlock(call: Received.Call, request: Received.ObjectBlockRequest, sinceMs: TimeMs): void {
    const { objects } = this.#options;
    const block = { stream: this, id: call.id, sinceMs, memory: this.#memory.sibling() };
    const count = openCallSlotsOf(call);
    try {
      this.#admit(count, callPayloadBytes(call), block.memory);
      if (objects === undefined) throw notImplemented();
      objects.callAll(request, block, this.#duplex.metadata);
    } catch (error) {
      this.queue({ id: block.id, error: this.errorOf(error) }, block.memory, count);
    }
  }

  /**
   * Admits calls. Throws if they exceed either the memory limit or twice the window. Even if this method throws, the
   * calls count as open until their answers are sent.
   */
  #admit(calls: number, bytes: number, memory: CallMemoryAccount): void {
    this.#open += calls;
    // Allows twice the window, because the client may not know yet that the window has shrunk.
    if (this.#open > Math.max(1, 2 * this.#granted)) {
      throw new OpError("DL_ERR_SYSTEM_BUSY", `the client has ${this.#open} calls open and may have ${this.#granted}`);
    }
    memory.takeRequest(bytes);
  }

  onAnswered(shardId: ShardId, sinceMs: TimeMs, calls: number): void {
    const doneMs = this.#options.env.now();
    this.#window.onAnswer(doneMs - sinceMs, doneMs, calls);
    this.#waits.onAnswer(shardId, doneMs - sinceMs, doneMs);
  }

  errorOf(error: unknown): ReturnType<typeof errorToWire> {
    const wire = errorToWire(error);
    if (wire.code !== "DL_ERR_INTERNAL") return wire;
    const { logger } = this.#options.env;
    logger.error({ error: errorText(error) }, "a call failed with an internal error; please report this bug");
    return wire;
  }

  onPacked(block: BlockAnswers): void {
    if (this.#packing !== block) this.#queuePacked();
    this.#packing = block;
    if (this.#isEnded) this.#queuePacked();
    else this.#schedule();
  }

  #queuePacked(): void {
    const block = this.#packing;
    this.#packing = undefined;
    block?.flush();
  }

  queue(answer: Sent.Answer, memory: CallMemoryAccount, calls: number): void {
    this.#queuePacked();
    if (this.#isEnded) {
      memory.end();
      return;
    }
    const size = sizeOf(answer);
    memory.setAnswer(size);
    const waiting = { answer, memory, size, calls, sent: 0 };
    if (size > PART_BYTES && answer.read) this.#large.push(waiting);
    else this.#answers.push(waiting);
    this.#schedule();
  }

  /** Schedules a flush, so that all answers of one event loop iteration are sent together. */
  #schedule(): void {
    if (this.#isScheduled || this.#isFull || this.#isEnded) return;
    this.#isScheduled = true;
    this.#options.env.timers.soon(() => {
      this.#queuePacked();
      this.#isScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    while (!this.#isFull && !this.#isEnded && this.#answers.length + this.#large.length > 0) {
      const message: Sent.Answer[] = [];
      let bytes = 0;
      for (const { answer, memory, size, calls } of this.#answers) {
        if (bytes > MESSAGE_BYTES) break;
        bytes += size;
        message.push(answer);
        memory.end();
        this.#open -= calls;
      }
      this.#answers = message.length === this.#answers.length ? [] : this.#answers.slice(message.length);
      if (bytes <= MESSAGE_BYTES) this.#addPart(message);
      this.#send(message);
    }
    this.#endIfEmpty();
  }

  /** Adds the next part of one large answer to the message. Large answers are served round-robin. */
  #addPart(message: Sent.Answer[]): void {
    const waiting = this.#large.shift();
    if (waiting === undefined) return;
    const { answer, memory, sent } = waiting;
    const data = answer.read?.data ?? NOTHING;
    waiting.sent = Math.min(sent + PART_BYTES, data.length);
    const more = waiting.sent < data.length;
    message.push({ ...answer, more, read: { ...answer.read, data: data.subarray(sent, waiting.sent) } });
    if (more) {
      this.#large.push(waiting);
      return;
    }
    this.#open -= 1;
    memory.end();
  }

  #send(answers: Sent.Answer[], takesBlocks = false, waits: Sent.CallsReply["waits"] = null): void {
    const windowCalls = this.#share();
    // Expensive calls can shrink the host's window (limit on open calls) below OPEN_CALLS_LIMIT_MIN, and do so
    // abruptly, while a client's burst of calls is already in flight. So the client is told its share of the small
    // window, but this stream still admits its larger share of OPEN_CALLS_LIMIT_MIN, so as not to reject that burst.
    const enforced = Math.ceil(windowCalls * Math.max(1, OPEN_CALLS_LIMIT_MIN / this.#window.calls));
    this.#granted = 2 * this.#open > enforced ? Math.max(this.#granted, enforced) : enforced;
    const reply = { answers, windowCalls, windowBytes: WINDOW_BYTES, takesBlocks, waits };
    const message = this.#isLeaving ? { goingAway: true, lastId: this.#lastId, ...reply } : reply;
    const bytes = answers.reduce((sum, answer) => sum + sizeOf(answer), 0);
    this.#countUnsent(bytes);
    this.#isFull = !this.#duplex.write(message, () => this.#countUnsent(-bytes));
  }

  /**
   * Counts the bytes of written messages against the memory limit until they have left this process. The duplex does
   * not bound these bytes itself: it buffers 16 messages of any size.
   */
  #countUnsent(bytes: number): void {
    this.#unsentBytes += bytes;
    this.#memory.setAnswer(this.#unsentBytes);
  }

  #endIfEmpty(): void {
    if (this.#isLeaving && this.#open === 0) this.end();
  }
}

const NOTHING = new Uint8Array(0);

function notImplemented(): OpError {
  return new OpError("DL_ERR_NOT_IMPLEMENTED", "this kind of call needs a newer version on the host", {
    outcome: "rejected",
  });
}

/**
 * Returns the shard of a call. Returns 0 for a forwarded object call, whose latency says nothing about the local
 * replica.
 */
function shardIdOf({ propose, read, proposeBatch, objectCall, objectList }: Received.Call): ShardId {
  return (propose ?? read ?? proposeBatch ?? objectCall ?? objectList)?.shardId ?? 0;
}

function sizeOf({ read, propose, proposeBatch, objectCall, objectBlock, objectList }: Sent.Answer): number {
  if (objectBlock) return objectBlock.answers?.length ?? 0;
  if (proposeBatch) return (proposeBatch.results ?? []).reduce((sum, { data }) => sum + (data?.length ?? 0), 0);
  if (objectList) return (objectList.keys ?? []).reduce((sum, key) => sum + key.length, 0);
  return read?.data?.length ?? propose?.data?.length ?? objectCall?.value?.length ?? 0;
}
