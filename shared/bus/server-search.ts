/**
 * Moves a process that hears nobody to another NATS server. Servers do not relay over a third one, so one cut link
 * between two of them separates their clients, although each connection works.
 *
 * Invariants: a process that hears its peers stays where it is. The time between two moves is random, and doubles after
 * each round, so that processes that look for each other do not move in step, and a lasting silence costs little.
 */
import type { Env } from "../env/env.js";
import type { Bus } from "./port.js";

/** Enough to try each server of a usual cluster. */
const MOVES_PER_ROUND = 4;
const DOUBLINGS_MAX = 2;
const JITTER = 0.5;

export class ServerSearch {
  readonly #bus: Pick<Bus, "move">;
  readonly #env: Pick<Env, "now" | "random" | "logger">;
  readonly #missed: string;
  #moves = 0;
  #nextMs = Number.NEGATIVE_INFINITY;

  /** `missed` names those whom the process expects to hear, for the log. */
  constructor(bus: Pick<Bus, "move">, env: Pick<Env, "now" | "random" | "logger">, missed: string) {
    this.#bus = bus;
    this.#env = env;
    this.#missed = missed;
  }

  /** Must be called regularly. `timeoutMs` is the silence after which the process moves, and the least time it stays. */
  look(silentMs: number, timeoutMs: number): void {
    const { now, random, logger } = this.#env;
    if (silentMs < timeoutMs) {
      this.#moves = 0;
      this.#nextMs = Number.NEGATIVE_INFINITY;
      return;
    }
    if (now() < this.#nextMs || this.#bus.move?.() !== true) return;
    const text = `no message from ${this.#missed} on this NATS server; trying the others`;
    logger[this.#moves === 0 ? "info" : "debug"]({ silentMs: Math.round(silentMs) }, text);
    const doublings = Math.min(DOUBLINGS_MAX, Math.floor(this.#moves / MOVES_PER_ROUND));
    this.#moves += 1;
    this.#nextMs = now() + timeoutMs * 2 ** doublings * (1 + JITTER * random.next());
  }
}
