/**
 * Calls between two threads in both directions, with cancellation.
 *
 * Invariants: calls are served in order. When a call's message arrives, the call's handler runs synchronously up to its
 * first `await`. Every call finishes, either with an answer, with an error, or because `end` is called. After `end`,
 * new calls fail.
 */
import { type Answer, deserializeError, type SerializedError, serializeError } from "./protocol.js";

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

type Transfer = { readonly bytes?: Uint8Array };

interface OpenCall<Request> {
  readonly request: Request;
  readonly resolve: (answer: Answer) => void;
  readonly reject: (error: unknown) => void;
}

/** The functions with which a `Channel` posts messages to the other thread, and serves that thread's requests. */
export interface ThreadChannelOptions<Out, In> {
  /** The port's postMessage. */
  readonly post: (message: Message<Out>, transfer: readonly ArrayBuffer[]) => void;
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
  #calls = 0;
  #whyEnded: ((request: Out) => unknown) | undefined;

  constructor(parts: ThreadChannelOptions<Out, In>) {
    this.#parts = parts;
  }

  async call(request: Out, signal?: AbortSignal): Promise<Answer> {
    if (this.#whyEnded !== undefined) throw this.#whyEnded(request);
    this.#calls += 1;
    const call = this.#calls;
    const cancel = (): void => this.#post({ canceled: call, reason: serializeError(signal?.reason) });
    const state = signal === undefined ? "none" : signal.aborted ? serializeError(signal.reason) : "live";
    try {
      return await new Promise((resolve, reject) => {
        this.#open.set(call, { request, resolve, reject });
        this.#post({ call, request, signal: state }, request);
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
      this.#post({ answered: call, answer }, answer);
    } catch (error) {
      this.#post({ failed: call, error: serializeError(error) });
    } finally {
      this.#serving.delete(call);
    }
  }

  #post(message: Message<Out>, { bytes }: Transfer = {}): void {
    this.#parts.post(message, bytes?.buffer instanceof ArrayBuffer ? [bytes.buffer] : []);
  }
}
