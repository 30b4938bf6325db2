/**
 * The open calls of a page. After a lost connection they are sent again, in their order and under their ids, and the
 * hosts apply each id once.
 *
 * Invariants: a call keeps its `latestMs` unless its only attempt was certainly refused, because the hosts forget an
 * answer at that time. `confirmed` never includes a call that may be sent again.
 */
import { detailOf, type ErrorCode, OpError } from "../../errors.js";
import type { Link } from "./link.js";
import { type Answer, type CallRequest, type Failure, type Invocation, LATE_MS } from "./protocol.js";
import { dateErrorOf, errorOf, sizeErrorOf } from "./replies.js";
import { encode } from "./values.js";

/** More than one correction is needed only if a clock steps again during the call. */
const CORRECTIONS_MAX = 3;

interface Call {
  readonly id: number;
  readonly invocation: Invocation;
  readonly endMs: number;
  readonly settle: (result: Answer | OpError) => void;
  latestMs: number | undefined;
  /** Attempts that may have run. */
  attempts: number;
  corrections: number;
}

export class Calls {
  readonly #link: Link;
  /** Pages without HTTPS have no `randomUUID`. */
  readonly #page = crypto.getRandomValues(new Uint32Array(4)).join("-");
  /** The calls without a result, in the order of their ids. */
  readonly #open = new Map<number, Call>();
  /** Calls to send on this connection. */
  #waiting = new Set<Call>();
  /** The calls that the server counts as open, also those that the page has given up. */
  readonly #sent = new Set<number>();

  constructor(link: Link) {
    this.#link = link;
  }

  call(id: number, invocation: Invocation, timeoutMs: number, signal: AbortSignal | undefined): Promise<Answer> {
    if (signal?.aborted === true) return Promise.reject(new OpError("DL_ERR_ABORTED"));
    return new Promise((resolve, reject) => {
      const abort = (): void => fail(call, call.attempts > 0 ? "DL_ERR_CANCELED" : "DL_ERR_ABORTED");
      const timer = setTimeout(() => {
        const { reason } = this.#link;
        fail(call, "DL_ERR_TIMEOUT", `${invocation.name} after ${timeoutMs} ms${reason && ` (${reason})`}`);
      }, timeoutMs);
      const settle = (result: Answer | OpError): void => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", abort);
        this.#open.delete(id);
        this.#waiting.delete(call);
        if (result instanceof OpError) reject(result);
        else resolve(result);
      };
      const endMs = performance.now() + timeoutMs;
      const call: Call = { id, invocation, endMs, settle, latestMs: undefined, attempts: 0, corrections: 0 };
      signal?.addEventListener("abort", abort);
      this.#open.set(id, call);
      this.#waiting.add(call);
      this.#link.flush();
    });
  }

  /** The next request, if the server has room for another call. */
  next(): Uint8Array | undefined {
    const { welcome, timeMs } = this.#link;
    for (const call of this.#waiting) {
      if (this.#sent.size >= (welcome?.openCalls ?? 0)) break;
      this.#waiting.delete(call);
      call.latestMs ??= latestOf(call, timeMs);
      const { id, invocation, latestMs } = call;
      const [first = id] = this.#open.keys();
      const timing = { latestMs, confirmed: first - 1, timeoutMs: leftOf(call) };
      const bytes = encode({ kind: "call", id, page: this.#page, ...invocation, ...timing } satisfies CallRequest);
      const dateError = dateErrorOf(invocation.args, welcome);
      if (dateError !== undefined) {
        fail(call, dateError.code, detailOf(dateError));
        continue;
      }
      const sizeError = sizeErrorOf(bytes, welcome);
      if (sizeError === undefined) {
        call.attempts += 1;
        this.#sent.add(id);
        return bytes;
      }
      fail(call, sizeError.code, `${invocation.name} has ${bytes.length} bytes, at most ${welcome?.messageBytes}`);
    }
    return undefined;
  }

  /** Returns false if the reply is not for a call. */
  onReply(reply: Answer | Failure): boolean {
    if (!this.#sent.delete(reply.id)) return false;
    const call = this.#open.get(reply.id);
    if (call === undefined) return true;
    if (reply.kind === "answer") call.settle(reply);
    else this.#onFailure(call, reply);
    return true;
  }

  #onFailure(call: Call, failure: Failure): void {
    const { timeMs, outcome, code } = failure;
    // A refusal of the last attempt says nothing about earlier ones, unless it is the answer of the command itself.
    const isKnown = call.attempts === 1 || code === "DL_ERR_COMMAND_FAILED";
    if (timeMs !== undefined && isKnown && outcome === "rejected" && call.corrections < CORRECTIONS_MAX) {
      call.corrections += 1;
      call.attempts = 0;
      call.latestMs = latestOf(call, timeMs);
      this.#waiting.add(call);
    } else call.settle(errorOf(failure, isKnown ? outcome : "unknown"));
  }

  /** Begins a new connection. */
  repeatAll(): void {
    this.#sent.clear();
    this.#waiting = new Set(this.#open.values());
  }

  failAll(code: ErrorCode, detail?: string, lastId = Infinity): void {
    for (const call of this.#open.values()) if (call.id <= lastId) fail(call, code, detail);
  }
}

function fail(call: Call, code: ErrorCode, detail?: string): void {
  call.settle(new OpError(code, detail, { outcome: call.attempts > 0 ? "unknown" : "rejected" }));
}

function leftOf({ endMs }: Call): number {
  return Math.max(1, Math.floor(endMs - performance.now()));
}

function latestOf(call: Call, timeMs: number): number {
  return Math.round(timeMs + leftOf(call) + LATE_MS);
}
