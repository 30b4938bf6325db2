/**
 * The open calls of a browser client. After a lost connection they are sent again, in order and under the same ids, and
 * the hosts apply each id once.
 *
 * Invariants:
 * - A call keeps its deadline `latestMs`, unless its only attempt was certainly rejected. The hosts drop the stored
 *   answer at that deadline, so a retry with a later deadline could run the command again.
 * - A request's field `confirmed` lets the hosts drop the stored answers of all calls up to that id. So `confirmed` is
 *   always below the id of every call that may be sent again.
 */
import { type ErrorCode, OpError } from "../../../errors.js";
import { OverloadPeriod } from "../../../retries/overload-period.js";
import { OVERLOAD_THRESHOLDS } from "../../../retries/overload-thresholds.js";
import { CallBacklog } from "./call-backlog.js";
import type { GatewayLink } from "./gateway-link.js";
import {
  type Answer,
  type CallRequest,
  extraRateLimitCost,
  type FailureReply,
  LATE_ATTEMPT_GRACE_MS,
  type ObjectMethodInvocation,
} from "./protocol.js";
import { errorFromFailureReply, oversizedRequestError } from "./replies.js";
import { encodeBrowserValue } from "./values.js";

/**
 * If a shard rejects a call's deadline, the shard reports its own time, and the call is sent again with a corrected
 * deadline. This is the maximum number of such corrections per call. More than one correction is needed only if a clock
 * jumps again during the call.
 */
const CORRECTIONS_MAX = 3;
/**
 * This fraction of the server's limit `openCalls` is reserved for objects that have no call in flight, so that calls to
 * hot objects cannot block the other objects.
 */
const RESERVED_SHARE = 1 / 8;
const OVERLOADED = "more calls wait than can be answered within their timeout";

interface Call {
  readonly id: number;
  readonly invocation: ObjectMethodInvocation;
  readonly backlog: CallBacklog<Call>;
  readonly timeoutMs: number;
  readonly endMs: number;
  readonly settle: (result: Answer | OpError) => void;
  latestMs: number | undefined;
  /** The number of attempts that may have run on a host. */
  attempts: number;
  corrections: number;
}

/** Queues, sends and retries the calls of one browser client until each has a result. */
export class BrowserCallQueue {
  readonly #link: GatewayLink;
  /** The random id of this client. It does not come from `randomUUID`, which web pages without HTTPS lack. */
  readonly #page = crypto.getRandomValues(new Uint32Array(4)).join("-");
  /** The calls without a result, in the order of their ids. */
  readonly #open = new Map<number, Call>();
  /** Calls to send on this connection. */
  #waiting = new Set<Call>();
  /** The calls that the server counts as open, including those that the client has given up. */
  readonly #sent = new Map<number, Call>();
  /** The backlog of each object. A backlog exists while it has calls in `#open` or `#sent`. */
  readonly #backlogs = new Map<string, CallBacklog<Call>>();
  /**
   * The period after an overload in which further calls are rejected early. The period begins when a call times out
   * before it was sent. Unlike a backlog's period, this period applies to the whole client, so it also handles an
   * overload that is spread over many objects.
   */
  readonly #overload = new OverloadPeriod(OVERLOAD_THRESHOLDS.clientPeriod);
  #answers = 0;
  /**
   * How many small calls may still overtake the waiting large calls. For the rate limit, a large call counts as several
   * messages. After a large call is sent, each of its extra messages lets one small call overtake. For example, a call
   * that counts as four messages lets three small calls pass before the next large call.
   */
  #passes = 0;

  constructor(link: GatewayLink) {
    this.#link = link;
  }

  call(
    id: number,
    invocation: ObjectMethodInvocation,
    timeoutMs: number,
    signal: AbortSignal | undefined,
  ): Promise<Answer> {
    if (signal?.aborted === true) return Promise.reject(new OpError("DL_ERR_ABORTED"));
    const object = `${invocation.type} ${invocation.key}`;
    const backlog = this.#backlogs.get(object) ?? new CallBacklog<Call>(object);
    if (backlog.rejectsNew(timeoutMs, performance.now())) {
      // Reject from a timer instead of immediately. Otherwise a caller that retries immediately would never yield to
      // the event loop, and the replies could not be read.
      return new Promise((_resolve, reject) =>
        setTimeout(() => reject(new OpError("DL_ERR_SYSTEM_BUSY", OVERLOADED)), 0),
      );
    }
    this.#backlogs.set(object, backlog);
    return new Promise((resolve, reject) => {
      const abort = (): void => fail(call, call.attempts > 0 ? "DL_ERR_CANCELED" : "DL_ERR_ABORTED");
      const answersBefore = this.#answers;
      const timer = setTimeout(() => {
        const { reason, welcome } = this.#link;
        // A call may time out while it waits to be sent (or resent with a corrected deadline). The cause is either
        // overload or an outage. Count it as overload only if enough other calls were answered meanwhile, because
        // during an outage no answers arrive.
        if (call.attempts === 0 && this.#answers - answersBefore > (welcome?.openCalls ?? 0) / 2)
          this.#overload.noteRejection(timeoutMs, performance.now());
        fail(call, "DL_ERR_TIMEOUT", `${invocation.name} after ${timeoutMs} ms${reason && ` (${reason})`}`);
      }, timeoutMs);
      const settle = (result: Answer | OpError): void => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", abort);
        this.#open.delete(id);
        this.#waiting.delete(call);
        backlog.delete(call);
        this.#forgetIfIdle(backlog);
        if (result instanceof OpError) reject(result);
        else resolve(result);
      };
      const endMs = performance.now() + timeoutMs;
      const call: Call = {
        id,
        invocation,
        backlog,
        timeoutMs,
        endMs,
        settle,
        latestMs: undefined,
        attempts: 0,
        corrections: 0,
      };
      signal?.addEventListener("abort", abort);
      this.#open.set(id, call);
      backlog.add(call);
      this.#waiting.add(call);
      this.#link.flush();
    });
  }

  /** The next request, if the server's limit allows another open call. */
  next(): Uint8Array | undefined {
    const { welcome, timeMs } = this.#link;
    for (let call = this.#nextWaiting(); call !== undefined; call = this.#nextWaiting()) {
      this.#waiting.delete(call);
      if (call.attempts === 0 && this.#isTooLate(call, performance.now())) {
        fail(call, "DL_ERR_SYSTEM_BUSY", OVERLOADED);
        continue;
      }
      call.latestMs ??= latestOf(call, timeMs);
      const { id, invocation, latestMs } = call;
      const [first = id] = this.#open.keys();
      const timing = { latestMs, confirmed: first - 1, timeoutMs: leftOf(call) };
      const bytes = encodeBrowserValue({
        kind: "call",
        id,
        page: this.#page,
        ...invocation,
        ...timing,
      } satisfies CallRequest);
      const sizeError = oversizedRequestError(bytes, welcome);
      if (sizeError === undefined) {
        this.#passes = extraRateLimitCost(invocation.args.length) || this.#passes - 1;
        call.attempts += 1;
        call.backlog.sent.add(call);
        this.#sent.set(id, call);
        return bytes;
      }
      fail(call, sizeError.code, `${invocation.name} has ${bytes.length} bytes, at most ${welcome?.messageBytes}`);
    }
    return undefined;
  }

  #isTooLate(call: Call, nowMs: number): boolean {
    const { timeoutMs, endMs, backlog } = call;
    if (!this.#overload.covers(timeoutMs, nowMs) || endMs - nowMs > (1 - OVERLOAD_THRESHOLDS.clientWait) * timeoutMs)
      return backlog.rejectsLate(call, nowMs);
    this.#overload.noteRejection(timeoutMs, nowMs);
    return true;
  }

  /**
   * Returns the first waiting small call that may overtake the large calls ahead of it. Calls to one object keep their
   * order, so a small call is skipped if a large call to the same object waits ahead of it.
   */
  #firstSmall(): Call | undefined {
    const blocked = new Set<CallBacklog<Call>>();
    for (const call of this.#waiting) {
      if (extraRateLimitCost(call.invocation.args.length) > 0) blocked.add(call.backlog);
      else if (!blocked.has(call.backlog)) return call;
    }
    return undefined;
  }

  #nextWaiting(): Call | undefined {
    const max = this.#link.welcome?.openCalls ?? 0;
    if (this.#sent.size >= max) return undefined;
    const small = this.#passes > 0 ? this.#firstSmall() : undefined;
    if (this.#sent.size < max * (1 - RESERVED_SHARE)) return small ?? firstOf(this.#waiting);
    if (small?.backlog.sent.size === 0) return small;
    for (const { sent, calls } of this.#backlogs.values()) if (sent.size === 0) return firstOf(calls);
    return undefined;
  }

  #forgetIfIdle({ object, sent, calls }: CallBacklog<Call>): void {
    if (sent.size === 0 && calls.size === 0) this.#backlogs.delete(object);
  }

  /** Handles the reply to a call. Returns false if its id does not belong to a sent call. */
  onReply(reply: Answer | FailureReply): boolean {
    const call = this.#sent.get(reply.id);
    if (call === undefined) return false;
    const { backlog } = call;
    this.#sent.delete(reply.id);
    backlog.onReply(call, performance.now());
    this.#forgetIfIdle(backlog);
    if (reply.kind === "answer") this.#answers += 1;
    if (!this.#open.has(reply.id)) return true;
    if (reply.kind === "answer") call.settle(reply);
    else this.#onFailure(call, reply);
    return true;
  }

  #onFailure(call: Call, failure: FailureReply): void {
    const { timeMs, outcome, code } = failure;
    // The reported outcome describes only the last attempt: that attempt may have been rejected although an earlier one
    // was applied. So the call's outcome is known only if there was a single attempt, or if the command itself ran and
    // failed.
    const isKnown = call.attempts === 1 || code === "DL_ERR_COMMAND_FAILED";
    if (timeMs !== undefined && isKnown && outcome === "rejected" && call.corrections < CORRECTIONS_MAX) {
      call.corrections += 1;
      call.attempts = 0;
      call.latestMs = latestOf(call, timeMs);
      this.#waiting.add(call);
    } else call.settle(errorFromFailureReply(failure, isKnown ? outcome : "unknown"));
  }

  /** Queues all unanswered calls to be sent again. It is called when a new connection begins. */
  repeatAll(): void {
    this.#sent.clear();
    for (const backlog of this.#backlogs.values()) {
      backlog.sent.clear();
      this.#forgetIfIdle(backlog);
    }
    this.#waiting = new Set(this.#open.values());
  }

  failAll(code: ErrorCode, detail?: string, lastId = Infinity): void {
    for (const call of this.#open.values()) if (call.id <= lastId) fail(call, code, detail);
  }
}

function fail(call: Call, code: ErrorCode, detail?: string): void {
  call.settle(new OpError(code, detail, { outcome: call.attempts > 0 ? "unknown" : "rejected" }));
}

function firstOf([first]: ReadonlySet<Call>): Call | undefined {
  return first;
}

function leftOf({ endMs }: Call): number {
  return Math.max(1, Math.floor(endMs - performance.now()));
}

function latestOf(call: Call, timeMs: number): number {
  return Math.round(timeMs + leftOf(call) + LATE_ATTEMPT_GRACE_MS);
}
