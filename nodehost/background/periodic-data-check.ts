/**
 * The periodic data check. Once per interval, the host makes a pass over all its replicas, in the order of their shard
 * ids, and verifies their data (data-verifier.ts). The code calls such a pass a round. Damage is thus found while the
 * other replicas are healthy, instead of staying hidden until the next repair transfers the data.
 *
 * Invariant: a restart of the host preserves both the position in a pass and the list of suspect replicas (those that
 * were damaged or could not be read).
 *
 * The schedule uses the wall clock, because the monotonic clock does not survive a restart. If the wall clock is wrong,
 * a pass may begin early or late, but never more than one interval late.
 */
import { type Env, type Gauge, pause } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import type { ShardId, TimeMs } from "../../shared/types/ids.js";
import {
  type DataCheckProgress,
  INITIAL_DATA_CHECK_PROGRESS,
  readDataCheckProgress,
  writeDataCheckProgress,
} from "../datadir/check-progress.js";
import type { Engine, Replica } from "../engine/index.js";
import type { DataVerifier } from "./data-verifier.js";

/**
 * This delay has two uses:
 * - After the host starts, the pass over all replicas waits this long, so that the host can first start its replicas
 *   and catch up.
 * - If a replica is still suspect after a check, its next check waits this long.
 */
const SETTLE_MS = 10 * 60_000;
const POLL_MS = 10_000;
/** A running pass over all replicas writes its position to disk at most once per this interval. */
const STORE_MS = 5_000;

/** The dependencies and the interval of a `PeriodicDataCheck`. */
export interface PeriodicDataCheckOptions {
  readonly env: Env;
  readonly files: Files;
  readonly dataDir: string;
  readonly engine: Pick<Engine, "replicas" | "replica">;
  readonly reader: Pick<DataVerifier, "read">;
  readonly intervalMs: number;
}

/** Verifies the stored data of all replicas of this host in the background, once per interval. */
export class PeriodicDataCheck {
  readonly #parts: PeriodicDataCheckOptions;
  readonly #completed: Gauge;
  readonly #stopped = new AbortController();
  readonly #running: Promise<void>;
  #progress: Omit<DataCheckProgress, "suspects"> = INITIAL_DATA_CHECK_PROGRESS;
  /** Shards that were found damaged or could not be read, with the time of their next check. */
  readonly #suspects = new Map<ShardId, TimeMs>();
  /** The progress that was last stored on disk, as JSON. */
  #stored = "";
  #storedMs: TimeMs = 0;

  constructor(parts: PeriodicDataCheckOptions) {
    this.#parts = parts;
    const { metrics } = parts.env;
    const interval = metrics.gauge("drumline_data_check_interval_seconds", "Interval between data checks; 0 if off");
    interval.set(parts.intervalMs / 1_000);
    this.#completed = metrics.gauge(
      "drumline_data_check_completed_timestamp_seconds",
      "When the last data check of all replicas finished; 0 before the first",
    );
    this.#completed.set(0);
    this.#running = parts.intervalMs === 0 ? Promise.resolve() : this.#run();
  }

  /**
   * Stops the periodic check, and waits for the check in progress. Close the `DataVerifier` at the same time,
   * because the check in progress ends early only if the verifier is closed.
   */
  async close(): Promise<void> {
    this.#stopped.abort();
    await this.#running;
  }

  get #settleMs(): number {
    return Math.min(SETTLE_MS, this.#parts.intervalMs);
  }

  async #run(): Promise<void> {
    const { env, files, dataDir, intervalMs } = this.#parts;
    const { signal } = this.#stopped;
    const settledMs = env.now() + this.#settleMs;
    const { suspects, ...progress } = await readDataCheckProgress(files, dataDir);
    this.#progress = progress;
    for (const shardId of suspects) this.#suspects.set(shardId, 0);
    this.#stored = JSON.stringify(this.#toStore);
    this.#completed.set(progress.completedAtMs / 1_000);
    while (!signal.aborted) {
      await pause(env.timers, Math.min(POLL_MS, intervalMs / 2), signal);
      const isSettled = env.now() >= settledMs;
      await this.#readSuspects(isSettled);
      if (isSettled) await this.#continueRound();
      this.#noteCompletion();
      await this.#store();
    }
  }

  /**
   * Checks the suspect replicas again, without waiting for the next pass over all replicas. A replica forgets that it
   * is damaged when it restarts, so without this check it would count as healthy until that pass.
   */
  async #readSuspects(isSettled: boolean): Promise<void> {
    const { engine, env } = this.#parts;
    for (const { shardId, rsm } of engine.replicas()) if (rsm.damage !== undefined) this.#suspects.set(shardId, 0);
    for (const [shardId, dueMs] of [...this.#suspects]) {
      const replica = engine.replica(shardId);
      if (this.#stopped.signal.aborted) return;
      if (replica?.working === true) {
        if (env.now() >= dueMs && replica.rsm.damage === undefined) await this.#read(replica);
      } else if (isSettled) this.#suspects.delete(shardId);
    }
  }

  async #continueRound(): Promise<void> {
    const { env, engine, intervalMs } = this.#parts;
    const { signal } = this.#stopped;
    if (signal.aborted) return;
    const wallMs = Math.floor(env.wallClockMs());
    if (this.#progress.nextShardId === null) {
      const ageMs = wallMs - this.#progress.begunAtMs;
      if (this.#progress.begunAtMs > 0 && ageMs >= 0 && ageMs < intervalMs) return;
      this.#progress = { ...this.#progress, begunAtMs: wallMs, nextShardId: 0 };
    }
    const first = this.#progress.nextShardId ?? 0;
    const shardIds = [...engine.replicas()].map(({ shardId }) => shardId).filter((shardId) => shardId >= first);
    for (const shardId of shardIds.sort((a, b) => a - b)) {
      const replica = engine.replica(shardId);
      if (replica?.working === true) await this.#read(replica);
      if (signal.aborted) return;
      this.#progress = { ...this.#progress, nextShardId: shardId + 1 };
      if (env.now() - this.#storedMs >= STORE_MS) await this.#store();
    }
    this.#progress = { ...this.#progress, nextShardId: null };
  }

  /**
   * Records the completion time of a pass over all replicas. Some replicas need a second check: those that could not be
   * read, and those whose damaged snapshot was replaced. The pass is complete only after that second check.
   */
  #noteCompletion(): void {
    const { env, engine } = this.#parts;
    const { begunAtMs, completedAtMs, nextShardId } = this.#progress;
    const wallMs = Math.floor(env.wallClockMs());
    if (nextShardId !== null || (completedAtMs >= begunAtMs && completedAtMs <= wallMs)) return;
    if ([...this.#suspects.keys()].some((shardId) => engine.replica(shardId)?.rsm.damage === undefined)) return;
    this.#progress = { ...this.#progress, completedAtMs: wallMs };
    this.#completed.set(wallMs / 1_000);
    env.logger.info({ damaged: this.#suspects.size }, "the data of all replicas has been checked");
  }

  async #read(replica: Replica): Promise<void> {
    const { env, reader } = this.#parts;
    const { kind } = await reader.read(replica);
    if (this.#stopped.signal.aborted) return;
    if (kind === "sound") this.#suspects.delete(replica.shardId);
    else this.#suspects.set(replica.shardId, env.now() + this.#settleMs);
  }

  get #toStore(): DataCheckProgress {
    return { ...this.#progress, suspects: [...this.#suspects.keys()] };
  }

  async #store(): Promise<void> {
    const { env, files, dataDir } = this.#parts;
    const progress = this.#toStore;
    const text = JSON.stringify(progress);
    if (text === this.#stored) return;
    this.#stored = text;
    this.#storedMs = env.now();
    await writeDataCheckProgress(files, dataDir, progress).catch((error: unknown) =>
      env.logger.warn({ error: errorText(error) }, "the progress of the check of the data was not stored"),
    );
  }
}
