/**
 * Keeps the room that a host needs to get out of a full disk. The reserve has two parts. The last free bytes of the disk
 * are one: the host counts as full before they are used. The file `reserve` is the other, for a disk that another
 * program fills: it is given up step by step, and its last piece only for a start.
 *
 * Invariant: nothing depends on the content of the file or on its existence, so it is never synced.
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import type { Env, Gauge, TimerHandle } from "../../shared/env/env.js";
import { errorText, isDiskFull } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import { LIMITS } from "../../shared/limits.js";
import { type DiskState, keptFreeBytes, type ReserveState, reservePart } from "../../shared/types/disk-state.js";
import type { DataPlace } from "./data-paths.js";

export const RESERVE_FILE = "reserve";

const MIB = 1024 * 1024;
const FILE_SHARE = 1 / 32;
/** The piece of the file that is kept for the next start. */
const START_BYTES = MIB / 2;
/** With less free space the log cannot get its shortest segment. */
const STARVED_BYTES = 1.5 * MIB;
/** Room above the reserve with which writes resume. It is more than the log takes and gives back while it is short. */
const RESUME_BYTES = 4 * MIB;
const PIECE_BYTES = 256 * 1024;
/** The disk is looked at before writes at this rate can have reached the reserve. */
const FILL_BYTES_PER_MS = 250_000;
const LOOK_MS = { min: 25, max: 1_000, onReserve: 250 };
/** Pause after a write of the file has failed although there seemed to be room, as under a quota. */
const RETRY_MS = 5_000;

/** Runs the first write of a start, and gives the file up for it if the disk is full. */
export async function startOnReserve<T>(files: Files, dataDir: string, write: () => Promise<T>): Promise<T> {
  const release = (): Promise<void> => files.remove(join(dataDir, RESERVE_FILE));
  if (!(await files.exists(join(dataDir, RESERVE_FILE)))) return await write();
  if ((await files.freeBytes(dataDir).catch(() => 0)) < STARVED_BYTES) await release();
  try {
    return await write();
  } catch (error) {
    // The free space of a disk leaves quotas out.
    if (!isDiskFull(error)) throw error;
    await release();
    return await write();
  }
}

export interface ReserveParts {
  readonly env: Pick<Env, "now" | "timers" | "logger" | "metrics">;
  readonly files: Files;
  readonly place: DataPlace;
  /** True while the log finds no room. It also knows of quotas, which the free space of a disk leaves out. */
  isLogFull(): boolean;
  /** Called after each look at the disk. */
  onState(state: DiskState): void;
}

export class DiskReserve {
  readonly #parts: ReserveParts;
  readonly #gauge: Gauge;
  #fileBytes = 0;
  /** Undefined before the first look. */
  #isInUse: boolean | undefined;
  #retryAtMs = 0;
  #hasWarned = false;
  #looking: Promise<void> | undefined;
  #timer: TimerHandle | undefined;
  #isClosed = false;

  constructor(parts: ReserveParts) {
    this.#parts = parts;
    const help = "Bytes left in the disk reserve, which lets a host with a full disk start and delete data";
    this.#gauge = parts.env.metrics.gauge("drumline_disk_reserve_bytes", help);
  }

  /** Looks at the disk now, and from then on by itself. Never rejects. */
  look(): Promise<void> {
    this.#timer?.cancel();
    this.#looking ??= this.#adjust()
      .catch((error: unknown) => this.#failed(error))
      .then((pauseMs) => {
        this.#looking = undefined;
        if (!this.#isClosed) this.#timer = this.#parts.env.timers.after(pauseMs, () => void this.look());
      });
    return this.#looking;
  }

  /** Takes the piece for the next start, if it is missing. Never rejects. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.#looking;
    if (this.#isInUse === true) await this.#grow(START_BYTES).catch(() => {});
  }

  /** Resolves to the time until the next look. */
  async #adjust(): Promise<number> {
    const { files, place, isLogFull, onState } = this.#parts;
    const { freeBytes = 0, sizeBytes = 0 } = (await files.space?.(place.dataDir)) ?? {};
    // Some file systems do not tell their size.
    if (sizeBytes === 0) return LOOK_MS.max;
    if (this.#isInUse === undefined) await this.#measure();
    const keptFree = keptFreeBytes(sizeBytes);
    const wholeFile = reservePart(sizeBytes * FILE_SHARE, LIMITS.diskReserveFileBytesMax);
    const usable = freeBytes + this.#fileBytes;
    const roomBytes = usable - keptFree - wholeFile;
    // A restart alone must not let writes resume.
    const hasRoom = roomBytes >= (this.#isInUse === false ? 0 : RESUME_BYTES) && !isLogFull();
    const margin = this.#isInUse === true ? RESUME_BYTES : 0;
    this.#isInUse = !hasRoom || (this.#fileBytes < wholeFile && !(await this.#restore(wholeFile, margin)));
    if (this.#isInUse) await this.#ration(freeBytes);
    this.#gauge.set(Math.min(usable, keptFree + wholeFile));
    const reserve: ReserveState = !this.#isInUse ? "whole" : freeBytes >= keptFree / 2 ? "inUse" : "low";
    const logRoomBytes = place.walDir === undefined ? roomBytes : await files.freeBytes(place.walDir);
    onState({ reserve, roomBytes: Math.max(0, roomBytes), logRoomBytes: Math.max(0, logRoomBytes) });
    if (this.#isInUse) return LOOK_MS.onReserve;
    return Math.max(LOOK_MS.min, Math.min(LOOK_MS.max, Math.min(roomBytes, logRoomBytes) / FILL_BYTES_PER_MS));
  }

  /** Writes the whole file, and proves that there is room for `margin` more. Resolves to false if there is not. */
  async #restore(bytes: number, margin: number): Promise<boolean> {
    const { env } = this.#parts;
    if (env.now() < this.#retryAtMs) return false;
    const before = this.#fileBytes;
    const isWritten = await this.#grow(bytes + margin);
    await this.#truncate(isWritten ? bytes : before);
    if (!isWritten) this.#retryAtMs = env.now() + RETRY_MS;
    return isWritten;
  }

  /** Gives up half of the file at a time, because another program may take at once whatever becomes free. */
  async #ration(freeBytes: number): Promise<void> {
    const bytes = this.#fileBytes;
    if (bytes < START_BYTES) await this.#grow(Math.min(START_BYTES, Math.floor((bytes + freeBytes) / 2)));
    else if (freeBytes < STARVED_BYTES || this.#parts.isLogFull())
      await this.#truncate(Math.max(START_BYTES, Math.floor(bytes / 2)));
  }

  /** Resolves to false if the disk has taken only a part. The bytes are random, so that no file system packs them. */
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
    return LOOK_MS.max;
  }
}
