/**
 * Moves a process to another NATS server if the process receives no messages from its peers. NATS does not relay
 * messages through a third server, so one broken route between two servers separates their clients, although every
 * client is connected.
 *
 * Invariants: a process that receives its peers' messages stays where it is. The time between two moves is random, so
 * that two processes that are searching for each other do not move in lockstep. That time doubles after every
 * `MOVES_PER_ROUND` moves, up to a limit, so that a long outage causes few reconnects.
 */
import type { Env } from "../env/env.js";
import type { Bus } from "./port.js";

/** Number of moves after which the delay doubles. It is enough to try each server of a typical NATS cluster. */
const MOVES_PER_ROUND = 4;
const DOUBLINGS_MAX = 2;
const JITTER = 0.5;

/** Moves this process to another server of the NATS cluster when no messages from its peers arrive for too long. */
export class ServerSwitcher {
  readonly #bus: Pick<Bus, "move">;
  readonly #env: Pick<Env, "now" | "random" | "logger">;
  readonly #missed: string;
  #moves = 0;
  #nextMs = Number.NEGATIVE_INFINITY;

  /** `missed` describes the processes from which messages are expected. It is used only in log messages. */
  constructor(bus: Pick<Bus, "move">, env: Pick<Env, "now" | "random" | "logger">, missed: string) {
    this.#bus = bus;
    this.#env = env;
    this.#missed = missed;
  }

  /**
   * Moves to another NATS server if necessary, and must be called regularly. `silentMs` is the time since the last
   * message from a peer. The process moves once `silentMs` reaches `timeoutMs`. It stays on each server for at least
   * `timeoutMs`.
   */
  poll(silentMs: number, timeoutMs: number): void {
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
