/**
 * The bus as seen by one process of the simulated system. A frozen process receives nothing until it continues; a dead
 * one neither sends nor receives. A tap sees all messages, for the invariants. Each start of a process gets a new
 * object.
 */
import type { Bus, BusMessage, BusStatus, BusSubscription, RequestOptions } from "../../../shared/bus/port.js";

/** Observes every message when the process sends or receives it. */
export interface BusTap {
  sent(subject: string, payload: Uint8Array): void;
  /** `subject` is the one of the request that is answered. */
  answered(subject: string, payload: Uint8Array): void;
  heard(subject: string, payload: Uint8Array): void;
  /** The process received an answer to its own request. */
  gotAnswer(subject: string, payload: Uint8Array): void;
}

export class ProcessBus implements Bus {
  readonly #inner: Bus;
  readonly #enter: (call: () => void) => void;
  readonly #tap: BusTap;
  #dead = false;

  constructor(inner: Bus, enter: (call: () => void) => void, tap: BusTap) {
    this.#inner = inner;
    this.#enter = enter;
    this.#tap = tap;
  }

  /** The process is dead, so its connection breaks. */
  kill(): void {
    this.#dead = true;
    this.#inner.close().catch(() => {});
  }

  status(): BusStatus {
    return this.#inner.status();
  }

  onStatus(listener: (status: BusStatus) => void): () => void {
    return this.#inner.onStatus((status) => this.#in(() => listener(status)));
  }

  publish(subject: string, payload: Uint8Array): void {
    if (this.#dead) return;
    this.#inner.publish(subject, payload);
    this.#tap.sent(subject, payload);
  }

  subscribe(subject: string, handler: (message: BusMessage) => void): BusSubscription {
    return this.#inner.subscribe(subject, (message) => {
      this.#in(() => {
        this.#tap.heard(message.subject, message.payload);
        handler(this.#answering(message));
      });
    });
  }

  request(subject: string, payload: Uint8Array, options: RequestOptions): Promise<Uint8Array> {
    const answer = this.#inner.request(subject, payload, options);
    this.#tap.sent(subject, payload);
    return this.#awaited(answer, (bytes) => this.#tap.gotAnswer(subject, bytes));
  }

  ready(options: RequestOptions): Promise<void> {
    return this.#awaited(this.#inner.ready(options), () => {});
  }

  close(): Promise<void> {
    return this.#inner.close();
  }

  #answering(message: BusMessage): BusMessage {
    const { respond } = message;
    if (respond === undefined) return message;
    return {
      ...message,
      respond: (payload) => {
        if (this.#dead) return;
        this.#tap.answered(message.subject, payload);
        respond(payload);
      },
    };
  }

  #awaited<T>(promise: Promise<T>, seen: (value: T) => void): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      promise.then(
        (value) =>
          this.#in(() => {
            seen(value);
            resolve(value);
          }),
        (error: unknown) => this.#in(() => reject(error)),
      );
    });
  }

  #in(call: () => void): void {
    if (!this.#dead) this.#enter(call);
  }
}
