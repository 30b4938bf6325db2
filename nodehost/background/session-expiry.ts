/**
 * Closes client sessions that were not used for `sessionTimeoutMs`. Every replica measures the ages of its sessions, so
 * the ages survive a change of leader. They are not stored, so a restarted replica counts them from zero.
 *
 * To close a session, the leader proposes the entry with which the client itself would close it. Expiry changes
 * replicated state only through that closing entry. So if one of the session's proposals races with the closing entry,
 * the log order decides: the proposal is either applied before that entry, or refused after it.
 *
 * Invariant: a session is closed only after a whole timeout in which none of its proposals was applied. Ages grow by
 * one each time that a periodic timer fires (see `PERIODS`), not by the clock. So however long the process stalls, the
 * stall adds at most one timer period to an age.
 */

import type { Env, TimerHandle } from "../../shared/env/env.js";
import { EntryType } from "../../shared/raft/block.js";
import type { Index } from "../../shared/types/ids.js";
import { SERIES_ID_CLOSE_SESSION } from "../../shared/types/session.js";
import { type Engine, type Replica, RequestState } from "../engine/index.js";

/**
 * How many times per session timeout the ages of the sessions are increased. The time between two increases is called a
 * period. A session expires up to one period late: with a timeout of 8 minutes, up to 1 minute.
 */
const PERIODS = 8;
/** A host closes at most this many sessions at a time, so that expiry leaves capacity for the proposals of clients. */
const BATCH_MAX = 64;
const NO_COMMAND = new Uint8Array(0);

/** Closes the client sessions that have been unused for too long, in the shards that this host leads. */
export class SessionExpiry {
  readonly #engine: Engine;
  readonly #env: Env;
  readonly #timer: TimerHandle | undefined;
  readonly #expired: { add(value?: number): void };
  /** For each replica, the index at which its log ended when its session ages were last increased. */
  readonly #agedAt = new WeakMap<Replica, Index>();
  /**
   * Leader replicas in which some sessions may have expired. The set is non-empty if and only if `#closeDue` is
   * running.
   */
  readonly #due = new Set<Replica>();

  /** A `timeoutMs` of 0 turns expiry off. */
  constructor(engine: Engine, env: Env, timeoutMs: number) {
    this.#engine = engine;
    this.#env = env;
    this.#expired = env.metrics.counter(
      "drumline_sessions_expired_total",
      "Client sessions that leaders on this host closed because they were not used",
    );
    this.#timer = timeoutMs === 0 ? undefined : env.timers.every(Math.ceil(timeoutMs / PERIODS), () => this.#age());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #age(): void {
    const isClosing = this.#due.size > 0;
    for (const replica of this.#engine.replicas()) {
      const { sessionAges, applied } = replica.rsm;
      if (sessionAges === undefined || sessionAges.size === 0 || !replica.serving) continue;
      const { leaderId, last, role } = replica.status();
      const isBehind = applied < Math.min(last, this.#agedAt.get(replica) ?? 0);
      // Sessions do not age while there is no leader, because clients cannot use them then. Nor do they age while the
      // replica is behind, because its unapplied entries may use the sessions.
      if (leaderId === 0 || isBehind) continue;
      this.#agedAt.set(replica, last);
      sessionAges.age();
      if (role === "leader") this.#due.add(replica);
    }
    if (!isClosing) void this.#closeDue();
  }

  /**
   * Closes the expired sessions of the leaders in `#due`. After a failure, a replica is skipped until the next period.
   */
  async #closeDue(): Promise<void> {
    for (const replica of this.#due) {
      while (replica.raft.role === "leader") {
        const expired = replica.rsm.sessionAges?.olderThan(PERIODS, BATCH_MAX) ?? [];
        if (expired.length === 0) break;
        const closed = await Promise.all(expired.map((clientId) => this.#close(replica, clientId)));
        if (closed.includes(false)) break;
      }
      this.#due.delete(replica);
    }
  }

  async #close(replica: Replica, clientId: string): Promise<boolean> {
    const request = new RequestState("propose", replica.shardId, this.#env.now() + replica.electionTimeoutMs, 1);
    const session = { clientId, seriesId: SERIES_ID_CLOSE_SESSION, respondedTo: 0 };
    const refusal = replica.propose(request, EntryType.Application, [NO_COMMAND], session);
    if (refusal !== undefined || (await request.completed).code !== "completed") return false;
    this.#expired.add();
    return true;
  }
}
