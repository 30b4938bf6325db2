/**
 * The sessions that one client has on one shard. A session allows one proposal in flight, so each concurrent proposal
 * takes a separate session from the pool. Sessions are opened on demand. When all are in use, further proposals wait in
 * order of arrival.
 *
 * Invariant: a command moves to a new session only if no attempt can have been applied. A new session knows nothing of
 * the old one, so after an unknown outcome it could apply the command a second time.
 */

import type { ClientEnv } from "../../env/plain-env.js";
import { copyError, isOpError, OpError } from "../../errors.js";
import { OVERLOAD_THRESHOLDS } from "../../overload-thresholds.js";
import type { ShardId, TimeMs } from "../../types/ids.js";
import type { SessionState } from "../../types/session.js";
import type { ClientCallOptions, ProposeAnswer } from "../hosts/host-client.js";
import { ANSWER_GRACE_MS } from "../hosts/timing.js";
import {
  isSessionGone,
  mayRetryInSession,
  nextSessionState,
  proposeWithSessionRetries,
  type SessionCalls,
} from "./shard-session.js";

/**
 * The maximum number of sessions of one client on one shard. With this limit, 128 clients fit into the 4,096 sessions
 * of a shard.
 */
export const POOL_SESSIONS_MAX = 32;

/** A proposal is assumed to need this multiple of the time for which the previous one used the session. */
const NEEDED_FACTOR = 2;

const REJECTED = { outcome: "rejected" } as const;

/** An entry of the session pool. Only the proposal that has taken the entry uses the entry's session. */
interface Seat {
  /**
   * The session, with the series id (the sequence number within the session) for the next proposal. Undefined until a
   * session is opened, and after the shard has dropped the session.
   */
  session: SessionState | undefined;
}

interface Waiter {
  readonly sinceMs: TimeMs;
  readonly timeoutMs: number;
  resolve(seat: Seat): void;
  reject(error: OpError): void;
}

/** The sessions of one client on one shard. Each proposal in flight borrows one session from the pool. */
export class SessionPool {
  readonly #shardId: ShardId;
  readonly #calls: SessionCalls;
  readonly #env: Pick<ClientEnv, "now" | "timers">;
  readonly #seats: Seat[] = [];
  /**
   * The unused entries. The most recently used entry is taken first, so that a light load keeps few sessions active.
   */
  readonly #free: Seat[] = [];
  /** The proposals that wait for a session, in order of arrival. */
  readonly #waiters = new Set<Waiter>();
  #closedBy: OpError | undefined;

  constructor(shardId: ShardId, calls: SessionCalls, env: Pick<ClientEnv, "now" | "timers">) {
    this.#shardId = shardId;
    this.#calls = calls;
    this.#env = env;
  }

  /** `timeoutMs` covers waiting for a session, opening one, and all attempts. */
  async propose(command: Uint8Array, timeoutMs: number, signal: AbortSignal | undefined): Promise<ProposeAnswer> {
    const endMs = this.#env.now() + timeoutMs;
    const seat = this.#free.pop() ?? this.#addSeat() ?? (await this.#waitForSeat(timeoutMs, signal));
    const seatedMs = this.#env.now();
    try {
      for (;;) {
        const isNew = seat.session === undefined;
        const session = seat.session ?? (await this.#open(endMs, signal));
        seat.session = session;
        try {
          const answer = await proposeWithSessionRetries(
            this.#calls,
            { session, command },
            this.#limit(endMs, signal),
            false,
          );
          seat.session = nextSessionState(session);
          return answer;
        } catch (error) {
          const isRejected = isOpError(error) && error.outcome === "rejected";
          // The next command must not reuse a series id that may have been applied, or it would get this command's
          // result.
          if (isSessionGone(error)) seat.session = undefined;
          else if (!isRejected) seat.session = nextSessionState(session);
          if (isNew || !isRejected || !isSessionGone(error)) throw error;
        }
      }
    } finally {
      this.#release(seat, seatedMs);
    }
  }

  /** Rejects all unsent proposals with `error`. Returns the sessions that are still open on the shard. */
  close(error: OpError): SessionState[] {
    this.#closedBy = copyError(error, REJECTED);
    for (const waiter of this.#waiters) waiter.reject(this.#closedBy);
    return this.#seats.flatMap(({ session }) => session ?? []);
  }

  #addSeat(): Seat | undefined {
    if (this.#seats.length >= POOL_SESSIONS_MAX) return undefined;
    const seat = { session: undefined };
    this.#seats.push(seat);
    return seat;
  }

  /**
   * Passes the seat to the first waiter that can still finish. Under overload, the first waiter always has almost no time
   * left, so every command would be applied after its caller has given up.
   */
  #release(seat: Seat, seatedMs: TimeMs): void {
    for (const waiter of this.#waiters) {
      const { sinceMs, timeoutMs } = waiter;
      const nowMs = this.#env.now();
      const waitedMs = nowMs - sinceMs;
      const wouldBeLate = waitedMs + NEEDED_FACTOR * (nowMs - seatedMs) > timeoutMs;
      if (!wouldBeLate || waitedMs <= OVERLOAD_THRESHOLDS.waited * timeoutMs) {
        waiter.resolve(seat);
        return;
      }
      waiter.reject(this.#busyError(waitedMs));
    }
    this.#free.push(seat);
  }

  #busyError(waitedMs: number): OpError {
    const sessions = `the ${POOL_SESSIONS_MAX} sessions of this client on shard ${this.#shardId}`;
    return new OpError("DL_ERR_SYSTEM_BUSY", `${sessions} were in use for ${Math.round(waitedMs)} ms`);
  }

  #waitForSeat(timeoutMs: number, signal: AbortSignal | undefined): Promise<Seat> {
    if (signal?.aborted === true) return Promise.reject(new OpError("DL_ERR_ABORTED"));
    // Stop waiting shortly before the timeout. Under overload, a proposal that is sent in its last moments would only
    // end with an unknown outcome.
    const waitMs = timeoutMs - Math.min(ANSWER_GRACE_MS, timeoutMs / 2);
    return new Promise((resolve, reject) => {
      const leave = (): void => {
        this.#waiters.delete(waiter);
        timer.cancel();
        signal?.removeEventListener("abort", abort);
      };
      const waiter: Waiter = {
        sinceMs: this.#env.now(),
        timeoutMs,
        resolve: (seat) => {
          leave();
          resolve(seat);
        },
        reject: (error) => {
          leave();
          reject(error);
        },
      };
      const abort = (): void => waiter.reject(new OpError("DL_ERR_ABORTED"));
      const timer = this.#env.timers.after(waitMs, () => waiter.reject(this.#busyError(waitMs)));
      signal?.addEventListener("abort", abort);
      this.#waiters.add(waiter);
    });
  }

  /** Opens a session. The command has not been sent yet, so every failure here has the outcome `rejected`. */
  async #open(endMs: TimeMs, signal: AbortSignal | undefined): Promise<SessionState> {
    try {
      return await this.#calls.open(this.#limit(endMs, signal), mayRetryInSession);
    } catch (error) {
      if (!isOpError(error) || error.outcome === "rejected") throw error;
      throw error.code === "DL_ERR_CANCELED" ? new OpError("DL_ERR_ABORTED") : copyError(error, REJECTED);
    }
  }

  /** The options of the next call to the shard. Throws if that call must not be made. */
  #limit(endMs: TimeMs, signal: AbortSignal | undefined): ClientCallOptions {
    if (this.#closedBy !== undefined) throw this.#closedBy;
    const timeoutMs = Math.ceil(endMs - this.#env.now());
    if (timeoutMs <= 0)
      throw new OpError("DL_ERR_TIMEOUT", `waiting for a session on shard ${this.#shardId}`, REJECTED);
    return signal === undefined ? { timeoutMs } : { timeoutMs, signal };
  }
}
