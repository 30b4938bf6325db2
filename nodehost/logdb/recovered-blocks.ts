/**
 * Copies of the newest small blocks that recovery has scanned. After a start, each replica reads its part of the log's
 * end. Under a moderate load its blocks lie in different frames, so each would need a read of its own.
 */
import type { Timers } from "../../shared/env/env.js";
import type { WalBlockLocation } from "./wal-replica.js";

const BYTES_MAX = 16 * 1024 * 1024;
/** A read costs little beside applying a larger block. */
const BLOCK_BYTES_MAX = 2_048;
const KEPT_MS = 60_000;

export class RecoveredBlocks {
  /** The newest copy overwrites the oldest ones. A copy that begins near the end continues in spare bytes behind it. */
  #ring: Uint8Array | undefined;
  readonly #ringBytes: number;
  #added = 0;

  constructor(logBytes: number) {
    this.#ringBytes = Math.min(BYTES_MAX, Math.ceil(logBytes / 8));
    this.#ring = new Uint8Array(this.#ringBytes + BLOCK_BYTES_MAX);
  }

  /** Copies a block out of its segment, and returns its `copyAt`. */
  add(segment: Uint8Array, offset: number, length: number): number | undefined {
    if (length > BLOCK_BYTES_MAX) return undefined;
    this.#ring?.set(segment.subarray(offset, offset + length), this.#added % this.#ringBytes);
    this.#added += length;
    return this.#added - length;
  }

  /** Returns views of the copies of `ranges`, from the position `from` up to the first range that has none. */
  leading(ranges: readonly WalBlockLocation[], from: number): Uint8Array[] {
    const views: Uint8Array[] = [];
    for (let at = from; ; at++) {
      const { copyAt, length = 0 } = ranges[at] ?? {};
      if (this.#ring === undefined || copyAt === undefined || this.#added - copyAt > this.#ringBytes) return views;
      const start = copyAt % this.#ringBytes;
      views.push(this.#ring.subarray(start, start + length));
    }
  }

  freeLater(timers: Timers): void {
    if (this.#added === 0) this.#ring = undefined;
    else timers.after(KEPT_MS, () => (this.#ring = undefined));
  }
}
