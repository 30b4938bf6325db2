/**
 * Erases the entries of removed replicas from the log's files. A removal only drops the entries from the index, and an
 * idle log would keep their bytes forever. All replicas share the segments, so the eraser moves the entries of the other
 * replicas to new files, and deletes every file that existed before. One run serves all removals of a few minutes.
 *
 * Invariants:
 * - An old file is deleted, and never reused, because a reused file keeps its bytes until they are overwritten.
 * - The checkpoint store counts a removal as erased only after the old files are gone, so a restart repeats the run.
 */
import type { Env, TimerHandle } from "../../shared/env/env.js";
import { errorText, isOpError, OpError } from "../../shared/errors.js";
import type { WalRelocator } from "./wal-relocator.js";
import type { RemovedReplicaSet } from "./wal-replica.js";
import { ERASED_ROW_KEY, encodeNumberRow } from "./wal-rows.js";
import type { WalSegments } from "./wal-segments.js";
import type { WalWriter } from "./wal-writer.js";

/** What a `WalEraser` needs from the log, and its settings. */
export interface WalEraserDeps {
  readonly env: Env;
  readonly removed: RemovedReplicaSet;
  readonly segments: WalSegments;
  readonly writer: WalWriter;
  readonly relocator: WalRelocator;
  /** The number of removed replicas whose entries were erased before the log was opened. */
  readonly erasedCount: number;
  /** The time from a removal to the run that erases it, and between the attempts of a run. */
  readonly delayMs: number;
  /** Runs `step` while no append is in flight. Appends wait until it has settled. */
  betweenAppends(step: () => Promise<void> | void): Promise<unknown>;
  /** Releases the oldest segments that have no live entries, and resolves when their files are deleted. */
  retire(): Promise<void>;
  /** Reports any error except a full disk. */
  fail(error: unknown): void;
}

interface Run {
  readonly removedCount: number;
  /** The newest segment that may have entries of these replicas. */
  readonly lastSegmentId: number;
}

/** Rewrites the log some minutes after a replica was removed, so that none of its entries stays on the disk. */
export class WalEraser {
  readonly #deps: WalEraserDeps;
  #erasedCount: number;
  /** An unfinished run keeps its segments. Otherwise each attempt would add a segment to a log that cannot shrink. */
  #run: Run | undefined;
  #timer: TimerHandle | undefined;
  #running: Promise<void> | undefined;
  #isStopped = false;

  constructor(deps: WalEraserDeps) {
    this.#deps = deps;
    this.#erasedCount = deps.erasedCount;
  }

  /** Schedules a run if one is needed. Call it after recovery, and after each removal. */
  check(): void {
    const { env, removed, delayMs } = this.#deps;
    if (this.#isStopped || this.#timer !== undefined || removed.size === this.#erasedCount) return;
    this.#timer = env.timers.after(delayMs, () => {
      this.#running = this.#attempt().finally(() => {
        this.#timer = undefined;
        this.check();
      });
    });
  }

  /** Resolves when no run uses the files any more. The log must already refuse appends. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    await this.#running;
  }

  async #attempt(): Promise<void> {
    const { env, removed, segments } = this.#deps;
    try {
      this.#run ??= { removedCount: removed.size, lastSegmentId: await segments.forbidReuse() };
      const { removedCount, lastSegmentId } = this.#run;
      await this.#replaceSegments(lastSegmentId);
      await segments.commit([{ key: ERASED_ROW_KEY, value: encodeNumberRow(removedCount) }]);
      env.logger.info({ replicas: removedCount - this.#erasedCount }, "erased removed replicas from the log");
      this.#erasedCount = removedCount;
      this.#run = undefined;
    } catch (error) {
      if (!isOpError(error)) this.#deps.fail(error);
      else if (!this.#isStopped)
        env.logger.warn({ error: errorText(error) }, "cannot erase removed replicas from the log yet; retrying later");
    }
  }

  async #replaceSegments(lastSegmentId: number): Promise<void> {
    const { segments, writer, relocator, betweenAppends, retire } = this.#deps;
    const isInOldSegment = (): boolean => (writer.segment?.id ?? 0) <= lastSegmentId;
    // The moved entries must not take the space that the log keeps for votes and deletions.
    if (writer.room !== "ample") throw new OpError("DL_ERR_DISK_FULL", "no space to rewrite the log");
    // This takes two rounds if the next segment was already prepared, because its file may be a reused one.
    while (isInOldSegment()) {
      let prepared: Promise<unknown> | undefined;
      await betweenAppends(() => {
        prepared = writer.prepareSameLength(this.#deps.fail);
      });
      await prepared;
      await betweenAppends(() => (isInOldSegment() ? writer.rotate(0) : undefined));
    }
    await relocator.evacuate(lastSegmentId);
    await retire();
    const [oldest] = segments.used;
    if (oldest === undefined || oldest.id > lastSegmentId) return;
    const what = `${oldest.fileName} is still in use: the disk is full, or a damaged block waits for its compaction`;
    throw new OpError("DL_ERR_SYSTEM_BUSY", what);
  }
}
