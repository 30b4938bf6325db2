/**
 * Keeps a shard's time running while it is ahead of the hosts' time, as happens after wrong clocks are corrected. The
 * shard's time cannot go back. If it stopped until the hosts caught up, no alarm would run and no stored answer would
 * expire. So the shard's time advances a little slower than real time, and the hosts catch up gradually.
 *
 * Invariant: the clock continues only from times that were committed to the log. This has two consequences:
 * - If a host's clock is briefly too far ahead, and no entry commits that time, the shard's clock forgets it.
 * - Each command sees a time at or after that of all earlier commands, whichever host ran them.
 */

import { SHARD_CLOCK_RATE_AHEAD_OF_HOSTS } from "../../../shared/types/object-reports.js";
import { BackgroundJob } from "../admission/background-job.js";
import { canRunInShardState } from "../admission/gate.js";
import { commitEntry, type ReplicaPort } from "../ports/replica-port.js";
import type { RunnerElection } from "../releases/runner-election.js";
import { encodeOutcomesEntry } from "../state/formats/outcome.js";

/**
 * While a shard's time is ahead of the hosts, the runner commits that time at this interval. Queries and the next
 * runner know only the committed time, so without these commits they would not see the shard's time advance.
 */
const COMMIT_MS = 1_000;
/** Interval at which the runner of an idle shard checks whether the hosts' time has gone back. */
const POLL_MS = 5_000;
/**
 * An idle shard with more than `bytes` of stored answers commits its time every `ms`, so that these answers expire.
 * They expire only when an entry advances the time, and a split may be waiting for their memory to be freed.
 */
const IDLE_ANSWERS = { bytes: 100_000, ms: 60_000 };
/**
 * A shard whose time is further ahead of the hosts than this logs a warning, and shows in its status that it is ahead.
 */
export const SHARD_CLOCK_AHEAD_OF_HOST_WARN_MS = 10_000;
const WARN_EVERY_MS = 3_600_000;

/**
 * Returns how far the shard's committed time is ahead of this host's time. Returns 0 if the shard is not ahead, or if
 * the difference is not known.
 */
export function shardClockAheadOfHostMs(replica: Pick<ReplicaPort, "machine" | "time" | "knowsTime">): number {
  return replica.knowsTime() ? Math.max(0, replica.machine.answers.timeMs - replica.time()) : 0;
}

/** The time that a shard's commands and tasks see. It never goes back, even if the hosts' clocks do. */
export class ShardClock {
  readonly #replica: ReplicaPort;
  readonly #election: Pick<RunnerElection, "isRunner">;
  readonly job: BackgroundJob;
  /**
   * The shard's slow clock. It starts from the highest committed time, and advances at
   * `SHARD_CLOCK_RATE_AHEAD_OF_HOSTS`, a little slower than real time. This is its value at the moment `#readMs` of the
   * monotonic clock.
   */
  #slowMs = 0;
  #readMs: number;
  #nextWarningMs = 0;

  constructor(replica: ReplicaPort, election: Pick<RunnerElection, "isRunner">) {
    this.#replica = replica;
    this.#election = election;
    this.#readMs = replica.env.now();
    this.job = new BackgroundJob(replica, "the time of objects cannot advance", () => this.#step());
  }

  /**
   * Returns the time for work whose outcome is committed: commands, tasks and effects. A command commits that time with
   * its outcome, so the next runner continues from it. Queries must not use this time: they commit nothing, so the next
   * runner's time may be behind the time that they saw.
   */
  now(): number {
    const { env, machine } = this.#replica;
    const nowMs = env.now();
    this.#slowMs = Math.max(
      machine.answers.timeMs,
      this.#slowMs + SHARD_CLOCK_RATE_AHEAD_OF_HOSTS * (nowMs - this.#readMs),
    );
    this.#readMs = nowMs;
    return Math.max(this.#replica.time(), Math.floor(this.#slowMs));
  }

  async #step(): Promise<number | undefined> {
    if (!this.#election.isRunner || !canRunInShardState("upkeep", this.#replica.machine)) return undefined;
    const { env, machine, shardId } = this.#replica;
    const now = this.now();
    const ahead = shardClockAheadOfHostMs(this.#replica);
    const { bytes, timeMs } = machine.answers;
    const isSweepDue = bytes > IDLE_ANSWERS.bytes && now - timeMs >= IDLE_ANSWERS.ms && this.#replica.knowsTime();
    if (ahead <= COMMIT_MS && !isSweepDue) return POLL_MS;
    if (ahead > SHARD_CLOCK_AHEAD_OF_HOST_WARN_MS && env.now() >= this.#nextWarningMs) {
      this.#nextWarningMs = env.now() + WARN_EVERY_MS;
      const text = "the time of a shard's objects is ahead of the hosts, and runs slower until they have caught up";
      env.logger.warn({ shardId, aheadMs: ahead }, text);
    }
    if (now - machine.answers.timeMs >= COMMIT_MS / 2) await commitEntry(this.#replica, encodeOutcomesEntry(now, []));
    return COMMIT_MS;
  }
}
