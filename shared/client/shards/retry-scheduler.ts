/**
 * Starts the retries of a client, a limited number in each event loop iteration.
 *
 * The limit keeps the iterations short. The client can send a host at most one flow-control window of calls per
 * iteration, so fewer iterations per second mean fewer calls per second. If all waiting retries started together, the
 * iterations would become very long and the throughput would drop. The backlog of calls would then keep growing,
 * although the hosts are idle.
 */
import type { ClientEnv } from "../../env/plain-env.js";
import type { ShardId, TimeMs } from "../../types/ids.js";
import { OPEN_CALL_POLL_MS } from "../hosts/timing.js";

/** The maximum number of retries that start in one event loop iteration. Starting them takes a few milliseconds. */
const TURN_RETRIES = 128;

interface Retry {
  /** The deadline of the call. After the deadline the retry skips the queue, because it will only fail. */
  readonly endMs: number;
  /** Starts the retry. It must not throw. */
  readonly begin: () => void;
}

/** Starts a client's retries when their pause has ended, but only a limited number in each event loop iteration. */
export class RetryScheduler {
  /** The retries whose pause has ended. `#run` is scheduled whenever this list is not empty. */
  #due: Retry[] = [];
  #sweptMs = 0;
  /** The functions that end the pauses of the calls that wait for a shard's next leader. */
  readonly #leaderless = new Map<ShardId, Set<() => void>>();
  /** When the client last learned of a new leader of each shard. */
  readonly #newLeaderMs = new Map<ShardId, TimeMs>();
  readonly #env: ClientEnv;

  constructor(env: ClientEnv) {
    this.#env = env;
  }

  after(pauseMs: number, retry: Retry): void {
    this.#env.timers.after(pauseMs, () => this.#enqueue(retry));
  }

  /** Like `after`, but the pause ends as soon as the shard has a leader that the client did not know at `sinceMs`. */
  afterNewLeader(shardId: ShardId, sinceMs: TimeMs, pauseMs: number, retry: Retry): void {
    const isKnown = (this.#newLeaderMs.get(shardId) ?? sinceMs) > sinceMs;
    const paused = this.#leaderless.get(shardId) ?? new Set();
    const end = (): void => {
      timer.cancel();
      paused.delete(end);
      if (paused.size === 0) this.#leaderless.delete(shardId);
      this.#enqueue(retry);
    };
    const timer = this.#env.timers.after(isKnown ? 0 : pauseMs, end);
    this.#leaderless.set(shardId, paused.add(end));
  }

  onNewLeader(shardId: ShardId): void {
    this.#newLeaderMs.set(shardId, this.#env.now());
    for (const end of this.#leaderless.get(shardId) ?? []) end();
  }

  readonly #enqueue = (retry: Retry): void => {
    if (this.#due.push(retry) === 1) this.#env.timers.soon(this.#run);
  };

  readonly #run = (): void => {
    const nowMs = this.#env.now();
    if (nowMs - this.#sweptMs >= OPEN_CALL_POLL_MS) {
      this.#sweptMs = nowMs;
      for (const { endMs, begin } of this.#due) if (endMs <= nowMs) begin();
      this.#due = this.#due.filter(({ endMs }) => endMs > nowMs);
    }
    for (const { begin } of this.#due.splice(0, TURN_RETRIES)) begin();
    if (this.#due.length > 0) this.#env.timers.soon(this.#run);
  };
}
