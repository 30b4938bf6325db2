/**
 * Calls between two threads in both directions, with cancellation.
 *
 * Invariants: calls are served in order. When a call's message arrives, the call's handler runs synchronously up to its
 * first `await`. Every call finishes, either with an answer, with an error, or because `end` is called. After `end`,
 * new calls fail.
 *
 * Posting costs much more than a cheap read, so the small lookups and answers of one turn are posted together.
 */
import { defined } from "../../shared/assert.js";
import { isBytes } from "../../shared/kinds.js";
import { LIMITS } from "../../shared/limits.js";
import { type Answer, copyToOwnBuffer, deserializeError, type SerializedError, serializeError } from "./protocol.js";

/** A message between the two ends of a channel: a call, its cancellation, its answer, or its error. */
export type Message<Request> =
  /**
   * `signal` is the state of the caller's AbortSignal: "none" if there is none, "live" if the call can still be
   * canceled, or the abort reason if it is canceled already.
   */
  | { readonly call: number; readonly request: Request; readonly signal: "none" | "live" | SerializedError }
  | { readonly canceled: number; readonly reason: SerializedError }
  | { readonly answered: number; readonly answer: Answer }
  | { readonly failed: number; readonly error: SerializedError };

/** Larger values cost more to copy than to post. */
const SHARED_VALUE_LENGTH_MAX = 1024;

type Transfer = { readonly bytes?: Uint8Array };

interface OpenCall<Request> {
  readonly request: Request;
  readonly resolve: (answer: Answer) => void;
  readonly reject: (error: unknown) => void;
}

/** The functions with which a `Channel` posts messages to the other thread, and serves that thread's requests. */
export interface ThreadChannelOptions<Out, In> {
  /** The port's postMessage. */
  readonly post: (messages: readonly Message<Out>[], transfer: ArrayBuffer[]) => void;
  readonly serve: (request: In, signal: AbortSignal) => Promise<Answer>;
}

/**
 * One end of a request/response channel between two threads. It sends requests of type `Out`, and serves requests of
 * type `In`.
 */
export class Channel<Out extends Transfer, In> {
  readonly #parts: ThreadChannelOptions<Out, In>;
  readonly #open = new Map<number, OpenCall<Out>>();
  readonly #serving = new Map<number, AbortController>();
  readonly #never = new AbortController().signal;
  readonly #unposted: Message<Out>[] = [];
  /** True while `receiveCalls` collects answers. */
  #isHolding = false;
  #calls = 0;
  #whyEnded: ((request: Out) => unknown) | undefined;

  constructor(parts: ThreadChannelOptions<Out, In>) {
    this.#parts = parts;
  }

  /**
   * With `canWait`, the request is posted at the end of the turn if other calls are open. Its value must come from
   * `copyIfSmall`.
   */
  async call(request: Out, signal?: AbortSignal, canWait = false): Promise<Answer> {
    if (this.#whyEnded !== undefined) throw this.#whyEnded(request);
    this.#calls += 1;
    const call = this.#calls;
    const cancel = (): void => this.#post({ canceled: call, reason: serializeError(signal?.reason) });
    const state = signal === undefined ? "none" : signal.aborted ? serializeError(signal.reason) : "live";
    try {
      return await new Promise((resolve, reject) => {
        this.#open.set(call, { request, resolve, reject });
        if (canWait && this.#open.size > 1) this.#postLater({ call, request, signal: state });
        else this.#post({ call, request, signal: state }, request);
        signal?.addEventListener("abort", cancel, { once: true });
      });
    } finally {
      this.#open.delete(call);
      signal?.removeEventListener("abort", cancel);
    }
  }

  /** Requests of all open calls. */
  openRequests(): Out[] {
    return [...this.#open.values()].map(({ request }) => request);
  }

  /** Handles a message from the other end. */
  receive(message: Message<In>): void {
    if ("call" in message) void this.#serve(message.call, message.request, message.signal);
    else if ("answered" in message) this.#open.get(message.answered)?.resolve(message.answer);
    else if ("failed" in message) this.#open.get(message.failed)?.reject(deserializeError(message.error));
    else this.#serving.get(message.canceled)?.abort(deserializeError(message.reason));
  }

  /**
   * Handles messages that were posted together. Each one's microtasks run before the next, because a state machine may
   * reuse the memory of an answer. Node delivers no other message until this has finished, as it awaits only ticks.
   */
  async receiveCalls(messages: readonly Message<In>[], now: () => number): Promise<void> {
    if (messages.length === 1) return this.receive(defined(messages[0], "a message"));
    this.#isHolding = true;
    let postedMs = now();
    for (const message of messages) {
      this.receive(message);
      await new Promise((resolve) => queueMicrotask(() => process.nextTick(resolve)));
      if (now() - postedMs < LIMITS.workerAnswerMs) continue;
      this.#flush();
      postedMs = now();
    }
    this.#isHolding = false;
    this.#flush();
  }

  /** The other end is gone: all open and later calls fail with the error that `why` returns. */
  end(why: (request: Out) => unknown): void {
    this.#whyEnded ??= why;
    for (const { request, reject } of this.#open.values()) reject(why(request));
  }

  async #serve(call: number, request: In, signal: "none" | "live" | SerializedError): Promise<void> {
    const controller = signal === "none" ? undefined : new AbortController();
    if (controller !== undefined) this.#serving.set(call, controller);
    if (typeof signal === "object") controller?.abort(deserializeError(signal));
    try {
      const answer = await this.#parts.serve(request, controller?.signal ?? this.#never);
      const small =
        this.#isHolding && "value" in answer && !("sizeBytes" in answer) ? copyIfSmall(answer.value) : undefined;
      if (small === undefined) this.#post({ answered: call, answer }, answer);
      else this.#postLater({ answered: call, answer: small });
    } catch (error) {
      this.#post({ failed: call, error: serializeError(error) });
    } finally {
      this.#serving.delete(call);
    }
  }

  #post(message: Message<Out>, { bytes }: Transfer = {}): void {
    this.#flush();
    this.#parts.post([message], bytes?.buffer instanceof ArrayBuffer ? [bytes.buffer] : []);
  }

  #postLater(message: Message<Out>): void {
    if (this.#unposted.push(message) === 1 && !this.#isHolding) process.nextTick(this.#flush);
  }

  readonly #flush = (): void => {
    if (this.#unposted.length > 0) this.#parts.post(this.#unposted.splice(0), []);
  };
}

/**
 * Returns a copy of a small value that can wait for other messages: nobody can change it meanwhile, and it cannot make
 * their posting fail. Returns undefined for any other value.
 */
export function copyIfSmall(value: unknown): { readonly value: unknown } | undefined {
  if (typeof value === "string") return value.length <= SHARED_VALUE_LENGTH_MAX ? { value } : undefined;
  if (isBytes(value)) {
    const isSmall = value.length <= SHARED_VALUE_LENGTH_MAX && value.buffer instanceof ArrayBuffer;
    return isSmall ? { value: copyToOwnBuffer(value) } : undefined;
  }
  return Object(value) === value || typeof value === "symbol" ? undefined : { value };
}
