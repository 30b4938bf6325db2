/**
 * The host's side of call streams: executes calls as they arrive, sends several answers in one message, and grants each
 * client a window of open calls.
 *
 * Invariant: each call gets one answer, unless its stream ends.
 */
import type { ServerDuplexStream } from "@grpc/grpc-js";
import type { CallLimits } from "../../../shared/access/index.js";
import type { Env } from "../../../shared/env/env.js";
import { errorText, OpError } from "../../../shared/errors.js";
import type { TimeMs } from "../../../shared/types/ids.js";
import { type CallBytes, CallMemory } from "../../../shared/wire/call-memory.js";
import {
  type AnswerSent,
  bytesOf,
  type CallGot,
  type CallsReplySent,
  type CallsRequestSent,
  weightOf,
} from "../../../shared/wire/calls.js";
import { errorToWire } from "../../../shared/wire/grpc-status.js";
import { CallWindow } from "./call-window.js";
import type { ObjectService } from "./object-calls.js";
import type { RoutedCalls } from "./routed-calls.js";

/** Maximum size of the open commands and queries of a stream. It must exceed the largest command. */
const WINDOW_BYTES = 16 * 1024 * 1024;
/** Maximum data per answer and per message. A large read must not delay the answers to other calls. */
const PART_BYTES = 64 * 1024;
const MESSAGE_BYTES = 256 * 1024;
/** A stream without calls for this time does not get a share of the window. */
const IDLE_MS = 2_000;
/** Time limit for open calls when the host closes. */
const LEAVE_MS = 400;

type Duplex = ServerDuplexStream<CallsRequestSent, CallsReplySent>;

export interface CallStreamsOptions {
  readonly calls: Pick<RoutedCalls, "propose" | "proposeBatch" | "read">;
  readonly objects?: Pick<ObjectService, "call" | "list">;
  readonly env: Env;
  /** Memory limits of the gRPC server. */
  readonly limits?: Pick<CallLimits, "of">;
}

export class CallStreams {
  readonly #options: CallStreamsOptions;
  readonly #window = new CallWindow();
  readonly #streams = new Set<CallStream>();
  #isClosing = false;

  constructor(options: CallStreamsOptions) {
    this.#options = options;
  }

  /** Number of open streams. */
  get count(): number {
    return this.#streams.size;
  }

  /** Serves one stream until it ends. */
  serve(duplex: Duplex): void {
    const stream = new CallStream(duplex, this.#window, this.#options, () => this.#share());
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
    await new Promise<void>((resolve) => {
      const timer = this.#options.env.timers.after(LEAVE_MS, resolve);
      void left.then(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  #share(): number {
    const nowMs = this.#options.env.now();
    let active = 0;
    for (const { lastCallMs } of this.#streams) if (nowMs - lastCallMs < IDLE_MS) active += 1;
    return this.#window.share(active);
  }

  #end(stream: CallStream): void {
    this.#streams.delete(stream);
    stream.end();
  }
}

/** An answer that waits for the connection. */
interface Waiting {
  readonly answer: AnswerSent;
  readonly memory: CallBytes;
  /** Bytes of `answer` that are sent already. */
  sent: number;
}

class CallStream {
  readonly #duplex: Duplex;
  readonly #window: CallWindow;
  readonly #options: CallStreamsOptions;
  readonly #share: () => number;
  readonly #memory: CallBytes;
  #answers: Waiting[] = [];
  /** Answers whose data is sent in parts. */
  readonly #large: Waiting[] = [];
  #open = 0;
  #lastId = 0;
  #granted = 0;
  #isScheduled = false;
  /** The connection accepts no more data until "drain". */
  #isFull = false;
  #isLeaving = false;
  #isEnded = false;
  #onEmpty: (() => void) | undefined;
  lastCallMs = Number.NEGATIVE_INFINITY;

  constructor(duplex: Duplex, window: CallWindow, options: CallStreamsOptions, share: () => number) {
    this.#duplex = duplex;
    this.#window = window;
    this.#options = options;
    this.#share = share;
    this.#memory = options.limits?.of(duplex.metadata) ?? new CallMemory().begin(duplex);
  }

  begin(): void {
    this.#duplex.on("data", (message: CallsRequestSent) => this.#take(message));
    this.#duplex.on("drain", () => {
      this.#isFull = false;
      this.#schedule();
    });
    this.#send([]);
  }

  /** Resolves when all open calls are answered. */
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
    for (const { memory } of [...this.#answers, ...this.#large]) memory.end();
    this.#answers = [];
    this.#large.length = 0;
    this.#onEmpty?.();
    this.#duplex.end();
  }

  #take({ calls }: CallsRequestSent): void {
    if (this.#isLeaving) return;
    const nowMs = this.#options.env.now();
    this.lastCallMs = nowMs;
    for (const call of calls ?? []) {
      this.#lastId = Math.max(this.#lastId, call.id ?? 0);
      this.#open += 1;
      void this.#run(call, nowMs);
    }
  }

  /** Executes one call and queues its answer. Never rejects. */
  async #run(call: CallGot, sinceMs: TimeMs): Promise<void> {
    const memory = this.#memory.sibling();
    let answer: AnswerSent;
    try {
      answer = await this.#answerOf(call, memory);
      const doneMs = this.#options.env.now();
      this.#window.onAnswer(doneMs - sinceMs, doneMs, weightOf(call));
    } catch (error) {
      const wire = errorToWire(error);
      if (wire.code === "DL_ERR_INTERNAL") {
        this.#options.env.logger.error({ error: errorText(error) }, "a call failed for a reason that is a bug of ours");
      }
      answer = { error: wire };
    }
    answer.id = call.id ?? 0;
    if (this.#isEnded) {
      memory.end();
      return;
    }
    const size = sizeOf(answer);
    memory.setAnswer(size);
    const waiting = { answer, memory, sent: 0 };
    if (size > PART_BYTES && answer.read) this.#large.push(waiting);
    else this.#answers.push(waiting);
    this.#schedule();
  }

  async #answerOf(call: CallGot, memory: CallBytes): Promise<AnswerSent> {
    // Allows twice the window, because the client may not know yet that the window has shrunk.
    if (this.#open > Math.max(1, 2 * this.#granted)) {
      throw new OpError("DL_ERR_SYSTEM_BUSY", `the client has ${this.#open} calls open and may have ${this.#granted}`);
    }
    memory.takeRequest(bytesOf(call));
    const { calls, objects } = this.#options;
    const { propose, proposeBatch, read, objectCall, objectList } = call;
    const limit = { bytes: memory, metadata: this.#duplex.metadata };
    if (propose) return { propose: await calls.propose(propose, limit) };
    if (proposeBatch) return { proposeBatch: await calls.proposeBatch(proposeBatch, limit) };
    if (read) return { read: await calls.read(read, limit) };
    if (objects !== undefined && objectCall)
      return { objectCall: await objects.call(objectCall, this.#duplex.metadata) };
    if (objects !== undefined && objectList)
      return { objectList: await objects.list(objectList, this.#duplex.metadata) };
    throw new OpError("DL_ERR_NOT_IMPLEMENTED", "a call of a later version", { outcome: "rejected" });
  }

  /** All answers of one turn of the event loop are sent together. */
  #schedule(): void {
    if (this.#isScheduled || this.#isFull || this.#isEnded) return;
    this.#isScheduled = true;
    this.#options.env.timers.soon(() => {
      this.#isScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    while (!this.#isFull && !this.#isEnded && this.#answers.length + this.#large.length > 0) {
      const message: AnswerSent[] = [];
      let bytes = 0;
      for (const { answer, memory } of this.#answers) {
        if (bytes > MESSAGE_BYTES) break;
        bytes += sizeOf(answer);
        message.push(answer);
        memory.end();
      }
      this.#open -= message.length;
      this.#answers = message.length === this.#answers.length ? [] : this.#answers.slice(message.length);
      if (bytes <= MESSAGE_BYTES) this.#addPart(message);
      this.#send(message);
    }
    this.#endIfEmpty();
  }

  /** Adds the next part of one large answer. Large answers take turns. */
  #addPart(message: AnswerSent[]): void {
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

  #send(answers: AnswerSent[]): void {
    this.#granted = this.#share();
    const leaving = this.#isLeaving ? { goingAway: true, lastId: this.#lastId } : {};
    const window = { windowCalls: this.#granted, windowBytes: WINDOW_BYTES };
    this.#isFull = !this.#duplex.write({ answers, ...window, ...leaving });
  }

  #endIfEmpty(): void {
    if (this.#isLeaving && this.#open === 0) this.end();
  }
}

const NOTHING = new Uint8Array(0);

function sizeOf({ read, propose, proposeBatch, objectCall, objectList }: AnswerSent): number {
  if (proposeBatch) return (proposeBatch.results ?? []).reduce((sum, { data }) => sum + (data?.length ?? 0), 0);
  if (objectList) return (objectList.keys ?? []).reduce((sum, key) => sum + key.length, 0);
  return read?.data?.length ?? propose?.data?.length ?? objectCall?.value?.length ?? 0;
}
