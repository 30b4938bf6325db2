/**
 * Reserves the space that a host needs to recover from a full disk. The reserve has two parts:
 *
 * - The last free bytes of the disk. The host considers the disk full before it uses them.
 * - The file `reserve`, in case another program fills the disk. The host shrinks the file step by step, and releases
 *   the file's last piece only when the host needs that space to start.
 *
 * Invariant: nothing depends on the content of the file or on its existence, so it is never synced.
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import type { Env, Gauge, TimerHandle } from "../../shared/env/env.js";
import { errorText, isDiskFull } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import { LIMITS } from "../../shared/limits.js";
import {
  clampReserveBytes,
  type DiskReserveState,
  type DiskSpaceState,
  reservedFreeBytes,
} from "../../shared/types/disk-state.js";
import type { DataPlace } from "./data-paths.js";

/** The name of a file in the data directory. The file occupies space, which the host can free on a full disk. */
export const RESERVE_FILE = "reserve";

const MIB = 1024 * 1024;
const FILE_SHARE = 1 / 32;
/** The size to which the reserve file can shrink while the host runs. This last piece is kept for the next start. */
const START_BYTES = MIB / 2;
/** With less free space than this, the log cannot allocate even its smallest segment file. */
const STARVED_BYTES = 1.5 * MIB;
/**
 * After the disk was full, writes resume only when this much space is free in addition to the reserve. This margin
 * keeps the host from flapping between full and not full as the log grows and shrinks. It is enough because, on a
 * nearly full disk, the log uses short segment files, and so its size varies by less than the margin.
 */
const RESUME_BYTES = 4 * MIB;
const PIECE_BYTES = 256 * 1024;
/** An assumed write rate. The disk is polled again before writes at this rate could reach the reserve. */
const FILL_BYTES_PER_MS = 250_000;
const POLL_MS = { min: 25, max: 1_000, onReserve: 250 };
/**
 * How long to wait after a failed write of the reserve file, if the disk appeared to have free space. Such failures
 * happen under a quota.
 */
const RETRY_MS = 5_000;

/** Runs the first write of a starting host. If the disk is full, deletes the reserve file to make space for it. */
export async function writeReleasingReserveIfFull<T>(
  files: Files,
  dataDir: string,
  write: () => Promise<T>,
): Promise<T> {
  const release = (): Promise<void> => files.remove(join(dataDir, RESERVE_FILE));
  if (!(await files.exists(join(dataDir, RESERVE_FILE)))) return await write();
  if ((await files.freeBytes(dataDir).catch(() => 0)) < STARVED_BYTES) await release();
  try {
    return await write();
  } catch (error) {
    // The reported free space does not reflect quotas, so the write can fail anyway.
    if (!isDiskFull(error)) throw error;
    await release();
    return await write();
  }
}

/** The dependencies and callbacks of a `DiskReserve`. */
export interface DiskReserveOptions {
  readonly env: Pick<Env, "now" | "timers" | "logger" | "metrics">;
  readonly files: Files;
  readonly place: DataPlace;
  /** True while the log cannot get more space. Unlike the reported free space, this also reflects quotas. */
  isLogFull(): boolean;
  /** Called after each poll of the disk. */
  onState(state: DiskSpaceState): void;
}

/** Polls the free disk space, and grows or shrinks the file that reserves space for recovering from a full disk. */
export class DiskReserve {
  readonly #parts: DiskReserveOptions;
  readonly #gauge: Gauge;
  #fileBytes = 0;
  /** True while the host is using the reserve. Undefined before the first poll. */
  #isInUse: boolean | undefined;
  #retryAtMs = 0;
  #hasWarned = false;
  #polling: Promise<void> | undefined;
  #timer: TimerHandle | undefined;
  #isClosed = false;

  constructor(parts: DiskReserveOptions) {
    this.#parts = parts;
    const help = "Bytes left in the disk reserve, which lets a host with a full disk start and delete data";
    this.#gauge = parts.env.metrics.gauge("drumline_disk_reserve_bytes", help);
  }

  /** Polls the disk now, and schedules the next poll. Never rejects. */
  poll(): Promise<void> {
    this.#timer?.cancel();
    this.#polling ??= this.#adjust()
      .catch((error: unknown) => this.#failed(error))
      .then((pauseMs) => {
        this.#polling = undefined;
        if (!this.#isClosed) this.#timer = this.#parts.env.timers.after(pauseMs, () => void this.poll());
      });
    return this.#polling;
  }

  /**
   * Stops polling. If the host is using the reserve, tries to grow the reserve file back to `START_BYTES`, which the
   * next start needs. Never rejects.
   */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.#polling;
    if (this.#isInUse === true) await this.#grow(START_BYTES).catch(() => {});
  }

  /** Grows or shrinks the reserve file, and reports the state. Resolves to the delay until the next poll. */
  async #adjust(): Promise<number> {
    const { files, place, isLogFull, onState } = this.#parts;
    const { freeBytes = 0, sizeBytes = 0 } = (await files.space?.(place.dataDir)) ?? {};
    // Some file systems do not report their size.
    if (sizeBytes === 0) return POLL_MS.max;
    if (this.#isInUse === undefined) await this.#measure();
    const keptFree = reservedFreeBytes(sizeBytes);
    const wholeFile = clampReserveBytes(sizeBytes * FILE_SHARE, LIMITS.diskReserveFileBytesMax);
    const usable = freeBytes + this.#fileBytes;
    const roomBytes = usable - keptFree - wholeFile;
    // A host that is using its reserve resumes writes only with `RESUME_BYTES` of extra space. That space is also
    // required at the first poll, when `#isInUse` is undefined. Otherwise a mere restart would let writes resume.
    const hasSpace = roomBytes >= (this.#isInUse === false ? 0 : RESUME_BYTES) && !isLogFull();
    const margin = this.#isInUse === true ? RESUME_BYTES : 0;
    this.#isInUse = !hasSpace || (this.#fileBytes < wholeFile && !(await this.#restore(wholeFile, margin)));
    if (this.#isInUse) await this.#releaseHalf(freeBytes);
    this.#gauge.set(Math.min(usable, keptFree + wholeFile));
    const reserve: DiskReserveState = !this.#isInUse ? "whole" : freeBytes >= keptFree / 2 ? "inUse" : "low";
    const logRoomBytes = place.walDir === undefined ? roomBytes : await files.freeBytes(place.walDir);
    onState({ reserve, roomBytes: Math.max(0, roomBytes), logRoomBytes: Math.max(0, logRoomBytes) });
    if (this.#isInUse) return POLL_MS.onReserve;
    return Math.max(POLL_MS.min, Math.min(POLL_MS.max, Math.min(roomBytes, logRoomBytes) / FILL_BYTES_PER_MS));
  }

  /**
   * Grows the reserve file back to `bytes`, and proves that `margin` more bytes fit by writing them too. Resolves to
   * false if there is not enough space.
   */
  async #restore(bytes: number, margin: number): Promise<boolean> {
    const { env } = this.#parts;
    if (env.now() < this.#retryAtMs) return false;
    const before = this.#fileBytes;
    const isWritten = await this.#grow(bytes + margin);
    await this.#truncate(isWritten ? bytes : before);
    if (!isWritten) this.#retryAtMs = env.now() + RETRY_MS;
    return isWritten;
  }

  /**
   * Halves the reserve file when the log needs space. Only half is released at a time, because another program may
   * immediately take whatever becomes free. If the file is smaller than `START_BYTES`, this method tries to grow it
   * instead, because the next start needs that much space.
   */
  async #releaseHalf(freeBytes: number): Promise<void> {
    const bytes = this.#fileBytes;
    if (bytes < START_BYTES) await this.#grow(Math.min(START_BYTES, Math.floor((bytes + freeBytes) / 2)));
    else if (freeBytes < STARVED_BYTES || this.#parts.isLogFull())
      await this.#truncate(Math.max(START_BYTES, Math.floor(bytes / 2)));
  }

  /**
   * Extends the reserve file. Resolves to false if only some of the new bytes fit. The bytes are random, so that no
   * file system can compress them.
   */
  async #grow(bytes: number): Promise<boolean> {
    if (bytes <= this.#fileBytes) return true;
    try {
      const file = await this.#open();
      try {
        const piece = randomBytes(PIECE_BYTES);
        for (let at = this.#fileBytes; at < bytes; at += piece.length)
          await file.write(piece.subarray(0, bytes - at), at);
      } finally {
        this.#fileBytes = await file.size().finally(() => file.close());
      }
      return true;
    } catch (error) {
      if (isDiskFull(error)) return false;
      throw error;
    }
  }

  async #truncate(bytes: number): Promise<void> {
    if (bytes >= this.#fileBytes) return;
    const file = await this.#open();
    await file.truncate(bytes).finally(() => file.close());
    this.#fileBytes = bytes;
  }

  async #measure(): Promise<void> {
    const file = await this.#open();
    this.#fileBytes = await file.size().finally(() => file.close());
  }

  #open(): ReturnType<Files["open"]> {
    const { files, place } = this.#parts;
    return files.open(join(place.dataDir, RESERVE_FILE), { create: true });
  }

  #failed(error: unknown): number {
    if (!this.#hasWarned) this.#parts.env.logger.warn({ error: errorText(error) }, "the disk's reserve cannot be kept");
    this.#hasWarned = true;
    return POLL_MS.max;
  }
}
