/**
 * Bounds the connections on which the server waits for the client: idle ones, and those with half of a request.
 *
 * Invariant: at a limit, the connection that has waited longest is closed, and no new one is refused. So clients that
 * stall cannot keep others out. A connection with a call or watch in progress does not count as waiting.
 */
import type { Env } from "../../../shared/env/env.js";
import { LogRateLimit } from "../../../shared/env/log-rate-limit.js";

export interface WaitingLimits {
  readonly connections: number;
  /** Size of all incomplete bodies together. */
  readonly bytes: number;
}

interface Connection {
  destroy(): void;
  once(event: "close", listener: () => void): void;
}

export class WaitingConnections {
  readonly #env: Pick<Env, "now" | "logger">;
  readonly #limits: WaitingLimits;
  readonly #warnings: LogRateLimit;
  /** Calls in progress by open connection. There may be several, because a client need not wait for answers. */
  readonly #calls = new Map<Connection, number>();
  /** Both in the order in which they began to wait. */
  readonly #waiting = new Set<Connection>();
  readonly #bodies = new Map<Connection, number>();
  #bytes = 0;

  constructor(env: Pick<Env, "now" | "logger">, limits: WaitingLimits) {
    this.#env = env;
    this.#limits = limits;
    this.#warnings = new LogRateLimit(env.now);
  }

  add(connection: Connection): void {
    connection.once("close", () => this.#forget(connection));
    this.#wait(connection);
  }

  /** Records the size of the body that is being read; 0 when it is no longer held. */
  hold(connection: Connection, bytes: number): void {
    if (!this.#calls.has(connection)) return;
    this.#bytes += bytes - (this.#bodies.get(connection) ?? 0);
    if (bytes === 0) {
      this.#bodies.delete(connection);
      return;
    }
    // An upload waits since its first byte, however long the connection was idle before.
    if (!this.#bodies.has(connection) && this.#waiting.delete(connection)) this.#waiting.add(connection);
    this.#bodies.set(connection, bytes);
    for (const longest of this.#bodies.keys()) {
      if (this.#bytes <= this.#limits.bytes) break;
      this.#close(longest, "bytes");
    }
  }

  beginCall(connection: Connection): void {
    const calls = this.#calls.get(connection);
    if (calls === undefined) return;
    this.#calls.set(connection, calls + 1);
    this.#waiting.delete(connection);
  }

  endCall(connection: Connection): void {
    const calls = this.#calls.get(connection);
    if (calls === 1) this.#wait(connection);
    else if (calls !== undefined) this.#calls.set(connection, calls - 1);
  }

  #wait(connection: Connection): void {
    this.#calls.set(connection, 0);
    this.#waiting.add(connection);
    if (this.#waiting.size <= this.#limits.connections) return;
    const [longest = connection] = this.#waiting;
    this.#close(longest, "connections");
  }

  #close(connection: Connection, limit: keyof WaitingLimits): void {
    if (this.#warnings.due(limit)) {
      const fields = { [limit]: this.#limits[limit] };
      this.#env.logger.warn(fields, "idle or stalled HTTP clients have reached a limit; the oldest are disconnected");
    }
    this.#forget(connection);
    connection.destroy();
  }

  #forget(connection: Connection): void {
    this.hold(connection, 0);
    this.#calls.delete(connection);
    this.#waiting.delete(connection);
  }
}
