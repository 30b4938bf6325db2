/**
 * Starts the retries of a client, a few in each turn of the event loop. A host gets at most one window of calls per turn.
 * Without the limit, the retries of a backlog make the turns so long that the backlog grows while the hosts are idle.
 */
import type { ClientEnv } from "../../env/plain-env.js";
import { POLL_MS } from "../hosts/timing.js";

/** This many retries take a few milliseconds. */
const TURN_RETRIES = 128;

interface Retry {
  /** The deadline of the call. After the deadline the retry skips the queue, because it will only fail. */
  readonly endMs: number;
  /** Must not throw. */
  readonly begin: () => void;
}

export class Retries {
  /** A turn is scheduled unless this is empty. */
  #due: Retry[] = [];
  #sweptMs = 0;
  readonly #env: ClientEnv;

  constructor(env: ClientEnv) {
    this.#env = env;
  }

  after(pauseMs: number, retry: Retry): void {
    this.#env.timers.after(pauseMs, () => this.#enqueue(retry));
  }

  readonly #enqueue = (retry: Retry): void => {
    if (this.#due.push(retry) === 1) this.#env.timers.soon(this.#run);
  };

  readonly #run = (): void => {
    const nowMs = this.#env.now();
    if (nowMs - this.#sweptMs >= POLL_MS) {
      this.#sweptMs = nowMs;
      for (const { endMs, begin } of this.#due) if (endMs <= nowMs) begin();
      this.#due = this.#due.filter(({ endMs }) => endMs > nowMs);
    }
    for (const { begin } of this.#due.splice(0, TURN_RETRIES)) begin();
    if (this.#due.length > 0) this.#env.timers.soon(this.#run);
  };
}
