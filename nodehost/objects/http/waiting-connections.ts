/**
 * Bounds the connections on which the server waits for the client: idle ones, those with half of a request, and those
 * with an answer that the client does not read.
 *
 * Invariant: at a limit, the connection that has waited longest is closed, and no new one is refused. So clients that
 * stall cannot keep others out. A connection with a call or watch in progress is closed only to enforce the byte limit.
 */
import type { Env } from "../../../shared/env/env.js";
import { createOncePerMinuteLogLimiter } from "../../../shared/env/log-rate-limiter.js";

/** The limits on connections on which the server waits for the client. */
export interface ClientWaitLimits {
  readonly connections: number;
  /** Size of all incomplete bodies and unread answers together. */
  readonly bytes: number;
}

interface Connection {
  destroy(): void;
  once(event: "close", listener: () => void): void;
}

/** Limits the HTTP connections on which the server waits for the client, by closing those that have waited longest. */
export class WaitingConnections {
  readonly #env: Pick<Env, "now" | "logger">;
  readonly #limits: ClientWaitLimits;
  readonly #mayLog: (kind: string) => boolean;
  /** The number of calls in progress on each open connection. A client can pipeline several requests. */
  readonly #calls = new Map<Connection, number>();
  /** The connections on which the server waits for the client, ordered by when each began to wait. */
  readonly #waiting = new Set<Connection>();
  /** Each connection's bytes of incomplete bodies and unread answers, ordered by when the connection began to wait. */
  readonly #held = new Map<Connection, number>();
  #bytes = 0;

  constructor(env: Pick<Env, "now" | "logger">, limits: ClientWaitLimits) {
    this.#env = env;
    this.#limits = limits;
    this.#mayLog = createOncePerMinuteLogLimiter(env.now);
  }

  add(connection: Connection): void {
    connection.once("close", () => this.#forget(connection));
    this.#wait(connection);
  }

  /** Counts bytes that wait for the client: part of a body, or an unread answer. A negative number releases them. */
  hold(connection: Connection, bytes: number): void {
    if (!this.#calls.has(connection)) return;
    const before = this.#held.get(connection) ?? 0;
    this.#bytes += bytes;
    if (before + bytes === 0) {
      this.#held.delete(connection);
      return;
    }
    // Move the connection to the end of `#waiting`, so that an upload's wait counts from its first byte. Otherwise an
    // upload on a connection that had long been idle would be the first to be closed.
    if (before === 0 && this.#waiting.delete(connection)) this.#waiting.add(connection);
    this.#held.set(connection, before + bytes);
    for (const longest of this.#held.keys()) {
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

  #close(connection: Connection, limit: keyof ClientWaitLimits): void {
    if (this.#mayLog(limit)) {
      const fields = { [limit]: this.#limits[limit] };
      this.#env.logger.warn(fields, "idle or stalled HTTP clients have reached a limit; the oldest are disconnected");
    }
    this.#forget(connection);
    connection.destroy();
  }

  #forget(connection: Connection): void {
    this.hold(connection, -(this.#held.get(connection) ?? 0));
    this.#calls.delete(connection);
    this.#waiting.delete(connection);
  }
}
