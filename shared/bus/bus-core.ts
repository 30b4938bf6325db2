/**
 * The part of a Bus that does not depend on the broker: subscriptions, requests, splitting of large messages, status
 * and closing. The NATS bus and the simulated bus both use it, so that they behave in the same way.
 *
 * The code that manages the broker connection (a BrokerConnection) calls `linkUp`, `linkDown`, `receive`,
 * `noResponders` and `subscriptionEnded`. All other methods implement Bus.
 *
 * Invariants:
 * - Nothing is buffered across a disconnect: without a link `publish` throws, and requests in flight are rejected.
 * - Only the matching request gets an answer. Reply subjects are random for each bus and numbered without reuse, so a
 *   late answer is dropped.
 * - An error thrown by a handler does not affect the link or other handlers.
 */
import { MalformedError } from "../codec/bytes.js";
import type { Env, TimerHandle } from "../env/env.js";
import { errorText, isOpError, OpError } from "../errors.js";
import { FRAMING_LIMITS, MessageIdGenerator, PayloadReassembler, splitPayload } from "./framing.js";
import { LostSubscriptions } from "./lost-subscriptions.js";
import { PendingPromises } from "./pending-promises.js";
import type { Bus, BusMessage, BusStatus, BusSubscription, RequestOptions } from "./port.js";
import { checkSubject, checkSubjectPattern, isSubject } from "./subjects.js";

/** A connection to a broker. A connection that has been lost is never used again. */
export interface BrokerConnection {
  /** Maximum size of one message. */
  readonly frameBytesMax: number;
  /** Throws DL_ERR_BUS_LOST if the message cannot be sent. */
  send(subject: string, reply: string | undefined, frame: Uint8Array): void;
  subscribe(sid: number, pattern: string): void;
  unsubscribe(sid: number): void;
  /**
   * Calls `done` when the broker has processed everything that was sent so far, and any resulting errors have arrived.
   * If the link is lost first, `done` is never called.
   */
  flush(done: () => void): void;
}

/** A message that the broker has delivered for the subscription with the id `sid`. */
export interface BrokerDelivery {
  readonly sid: number;
  readonly subject: string;
  readonly reply: string | undefined;
  readonly frame: Uint8Array;
}

export interface BusCoreOptions {
  readonly env: Pick<Env, "now" | "timers" | "random" | "crc32" | "logger">;
  /** Closes the link permanently. Called once, after all waiting requests were rejected. */
  readonly onClose: () => Promise<void>;
  /** Implements `Bus.move`, which switches to another server. By default there is no other server. */
  readonly onMove?: () => boolean;
  /** Prefix of the subjects for answers. Default `_INBOX`. */
  readonly inboxPrefix?: string | undefined;
}

interface Subscriber {
  readonly pattern: string;
  readonly handler: (message: BusMessage) => void;
}

const INBOX_SID = 0;
const LONGEST_TIMEOUT_MS = 2 ** 31 - 1;

/** Implements `Bus` on top of a replaceable connection to a broker (`BrokerConnection`). */
export class BusCore implements Bus {
  readonly #env: BusCoreOptions["env"];
  readonly #onClose: () => Promise<void>;
  readonly #onMove: BusCoreOptions["onMove"];
  readonly #inbox: string;
  readonly #ids: MessageIdGenerator;
  readonly #reassembler: PayloadReassembler;
  readonly #requests: PendingPromises<Uint8Array>;
  readonly #readiness: PendingPromises<undefined>;
  readonly #subscribers = new Map<number, Subscriber>();
  readonly #listeners = new Set<(status: BusStatus) => void>();
  readonly #lostSubscriptions: LostSubscriptions;
  #link: BrokerConnection | undefined;
  #connects = 0;
  #lost = 0;
  #nextSid = INBOX_SID + 1;
  #nextWait = 1;
  #expiry: TimerHandle | undefined;
  #closing: Promise<void> | undefined;

  constructor(options: BusCoreOptions) {
    this.#env = options.env;
    this.#onClose = options.onClose;
    this.#onMove = options.onMove;
    this.#inbox = `${options.inboxPrefix ?? "_INBOX"}.${options.env.random.hex(12)}`;
    this.#ids = new MessageIdGenerator(options.env.random.int(2 ** 32));
    this.#reassembler = new PayloadReassembler({ crc32: options.env.crc32, onLost: (count) => this.countLost(count) });
    this.#requests = new PendingPromises(options.env.timers);
    this.#readiness = new PendingPromises(options.env.timers);
    this.#lostSubscriptions = new LostSubscriptions({
      env: options.env,
      resubscribe: (sids, handled) => this.#resubscribe(sids, handled),
      onChange: () => this.#notify(),
    });
  }

  // Called by the code that manages the broker connection.

  /**
   * Must be called after connecting. It restores the subscriptions before it notifies any listener. The new link may
   * replace an existing link. In that case the bus stays connected, but the answers to requests in flight are lost.
   */
  linkUp(link: BrokerConnection): void {
    if (this.#closing !== undefined) return;
    this.#dropLink("the bus has moved to another server");
    this.#link = link;
    this.#connects += 1;
    link.subscribe(INBOX_SID, this.#inboxPattern);
    for (const [sid, subscriber] of this.#subscribers) link.subscribe(sid, subscriber.pattern);
    this.#lostSubscriptions.retry();
    this.#readiness.settleAll(undefined);
    this.#notify();
  }

  /**
   * Must be called when the connection is lost. It adds at least 1 to the count of lost messages (`BusStatus.lost`),
   * because the bus cannot know how many messages it misses while it is disconnected. Requests in flight are rejected,
   * because their answers may be lost.
   */
  linkDown(reason: string): void {
    if (this.#link === undefined) return;
    this.#dropLink(reason);
    this.#notify();
  }

  #dropLink(reason: string): void {
    if (this.#link === undefined) return;
    this.#link = undefined;
    this.#lost += 1;
    this.#reassembler.clear();
    this.#lost += this.#requests.failAll(() => new OpError("DL_ERR_BUS_LOST", reason));
  }

  receive(delivery: BrokerDelivery): void {
    const { sid, subject, frame } = delivery;
    const subscriber = this.#subscribers.get(sid);
    if (sid === INBOX_SID ? !this.#requests.has(subject) : subscriber === undefined) return;
    const payload = this.#assemble(`${sid}/${subject}`, frame);
    if (payload === undefined) return;
    if (subscriber === undefined) {
      this.#requests.settle(subject, payload);
      return;
    }
    const reply = delivery.reply;
    const answerable = reply !== undefined && isSubject(reply);
    const message = answerable ? { subject, payload, respond: this.#responder(reply) } : { subject, payload };
    try {
      subscriber.handler(message);
    } catch (error) {
      this.#env.logger.error({ subject, error: errorText(error) }, "a bus handler threw");
    }
  }

  /** Must be called when the broker reports that the request with this reply subject has no subscribers. */
  noResponders(replySubject: string): void {
    const error = new OpError("DL_ERR_UNREACHABLE", "nobody listens to this subject", { outcome: "rejected" });
    this.#requests.fail(replySubject, error);
  }

  /** Must be called when the broker has refused or ended a subscription. The bus then subscribes again. */
  subscriptionEnded(sid: number, reason: string): void {
    const pattern = this.#patternOf(sid);
    if (pattern === undefined || this.#link === undefined) return;
    // The bus cannot know how many messages it misses without the subscription, so it counts one, as `linkDown` does.
    // If a subscription is already lost, this outage has been counted already.
    if (this.#lostSubscriptions.first === undefined) this.#lost += 1;
    this.#lostSubscriptions.add(sid, pattern, reason);
  }

  countLost(count: number): void {
    this.#lost += count;
    this.#notify();
  }

  // Implementation of the Bus interface.

  status(): BusStatus {
    const status = { connected: this.#link !== undefined, connects: this.#connects, lost: this.#lost };
    const lostSubscription = status.connected ? this.#lostSubscriptions.first : undefined;
    return lostSubscription === undefined ? status : { ...status, connected: false, lostSubscription };
  }

  onStatus(listener: (status: BusStatus) => void): () => void {
    const own = (status: BusStatus): void => listener(status);
    this.#listeners.add(own);
    return () => {
      this.#listeners.delete(own);
    };
  }

  publish(subject: string, payload: Uint8Array): void {
    checkSubject(subject);
    this.#send(subject, undefined, payload);
  }

  subscribe(pattern: string, handler: (message: BusMessage) => void): BusSubscription {
    checkSubjectPattern(pattern);
    this.#checkOpen();
    const sid = this.#nextSid;
    this.#nextSid += 1;
    this.#subscribers.set(sid, { pattern, handler });
    this.#link?.subscribe(sid, pattern);
    return {
      close: () => {
        if (this.#subscribers.delete(sid)) this.#link?.unsubscribe(sid);
        this.#lostSubscriptions.delete(sid);
      },
    };
  }

  async request(subject: string, payload: Uint8Array, options: RequestOptions): Promise<Uint8Array> {
    checkSubject(subject);
    checkWait(options);
    const replySubject = `${this.#inbox}.${this.#nextWait}`;
    this.#nextWait += 1;
    this.#checkOpen();
    const answer = this.#requests.start(replySubject, `a request to ${subject}`, options);
    try {
      this.#send(subject, replySubject, payload);
    } catch (error) {
      this.#requests.fail(replySubject, error instanceof Error ? error : new Error(errorText(error)));
    }
    return answer;
  }

  async ready(options: RequestOptions): Promise<void> {
    checkWait(options);
    this.#checkOpen();
    if (this.#link !== undefined) return;
    const key = String(this.#nextWait);
    this.#nextWait += 1;
    await this.#readiness.start(key, "no connection to the message bus", options);
  }

  move(): boolean {
    return this.#link !== undefined && (this.#onMove?.() ?? false);
  }

  close(): Promise<void> {
    if (this.#closing !== undefined) return this.#closing;
    const closed = (): Error => new OpError("DL_ERR_CLOSED", "the bus is closed");
    const wasConnected = this.#link !== undefined;
    this.#link = undefined;
    // `#closing` must be set before the calls below, whose callbacks may call `close` again.
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#closing = promise;
    this.#expiry?.cancel();
    this.#subscribers.clear();
    this.#lostSubscriptions.close();
    this.#requests.failAll(closed);
    this.#readiness.failAll(closed);
    if (wasConnected) this.#notify();
    this.#listeners.clear();
    resolve(this.#onClose());
    return promise;
  }

  // Internal methods.

  #patternOf(sid: number): string | undefined {
    return sid === INBOX_SID ? this.#inboxPattern : this.#subscribers.get(sid)?.pattern;
  }

  get #inboxPattern(): string {
    return `${this.#inbox}.*`;
  }

  #resubscribe(sids: readonly number[], handled: () => void): void {
    const link = this.#link;
    if (link === undefined) return;
    // Unsubscribe first, because some of these subscriptions may still exist: a link that cannot tell which
    // subscription was refused reports all of them as ended.
    for (const sid of sids) link.unsubscribe(sid);
    for (const sid of sids) {
      const pattern = this.#patternOf(sid);
      if (pattern !== undefined) link.subscribe(sid, pattern);
    }
    link.flush(handled);
  }

  #checkOpen(): void {
    if (this.#closing !== undefined) {
      throw new OpError("DL_ERR_CLOSED", "the bus is closed", { outcome: "rejected" });
    }
  }

  #send(subject: string, reply: string | undefined, payload: Uint8Array): void {
    this.#checkOpen();
    const link = this.#link;
    if (link === undefined) {
      throw new OpError("DL_ERR_BUS_LOST", "not connected to the message bus", { outcome: "rejected" });
    }
    const frames = splitPayload(payload, {
      frameBytesMax: link.frameBytesMax,
      ids: this.#ids,
      crc32: this.#env.crc32,
    });
    for (const frame of frames) link.send(subject, reply, frame);
  }

  #responder(replySubject: string): (payload: Uint8Array) => void {
    let answered = false;
    return (payload) => {
      if (answered || this.#closing !== undefined) return;
      answered = true;
      try {
        this.#send(replySubject, undefined, payload);
      } catch (error) {
        const code = isOpError(error) ? error.code : "";
        this.#env.logger.debug({ code, error: errorText(error) }, "an answer could not be sent");
        this.countLost(1);
      }
    };
  }

  #assemble(stream: string, frame: Uint8Array): Uint8Array | undefined {
    try {
      const payload = this.#reassembler.accept(stream, frame, this.#env.now());
      this.#watchExpiry();
      return payload;
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      this.#env.logger.warn({ stream, error: error.message }, "dropped a malformed bus message");
      this.countLost(1);
      return undefined;
    }
  }

  #watchExpiry(): void {
    if (this.#reassembler.pending === 0 || this.#expiry !== undefined) return;
    this.#expiry = this.#env.timers.after(FRAMING_LIMITS.expiryMs, () => {
      this.#expiry = undefined;
      this.#reassembler.expire(this.#env.now());
      this.#watchExpiry();
    });
  }

  #notify(): void {
    const status = this.status();
    for (const listener of [...this.#listeners]) {
      try {
        listener(status);
      } catch (error) {
        this.#env.logger.error({ error: errorText(error) }, "a bus status listener threw");
      }
    }
  }
}

function checkWait(options: RequestOptions): void {
  if (!(options.timeoutMs > 0 && options.timeoutMs <= LONGEST_TIMEOUT_MS)) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `timeoutMs ${options.timeoutMs}, expected 1 to ${LONGEST_TIMEOUT_MS}`);
  }
  if (options.signal?.aborted === true) {
    throw new OpError("DL_ERR_CANCELED", "canceled before it was sent", { outcome: "rejected" });
  }
}
