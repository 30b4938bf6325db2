/**
 * Remembers which entries of client sessions the state machine never got: retries, proposals that their session
 * refused, and the entries that open and close sessions. It also has the commands that a split has refused. A log reader cannot tell that from the log, because it depends
 * on the sessions as they were when the entry was applied.
 *
 * A restart replays only the entries after the snapshot, but the log also keeps some before it. So each snapshot has a
 * copy of this record beside it, which stays on this replica. Its layout is: u64 first known index, a u64 for each
 * skipped index, and a u32 CRC of all that.
 */
import { ByteReader, ByteWriter } from "../../shared/codec/bytes.js";
import { crc32 } from "../../shared/codec/crc32.js";
import type { Index } from "../../shared/types/ids.js";

const INDEX_BYTES = 8;
const CRC_BYTES = 4;

/** The indexes of the session entries that a replica has not passed to its state machine. */
export class SkippedEntries {
  /** Nothing is known about the entries before this index. */
  #first: Index = 1;
  /** Ascending. */
  #indexes: Index[] = [];

  get isEmpty(): boolean {
    return this.#indexes.length === 0;
  }

  add(index: Index): void {
    this.#indexes.push(index);
  }

  /** True if the entry was skipped, and undefined if that is not known. The replica must have applied `index`. */
  has(index: Index): boolean | undefined {
    return index < this.#first ? undefined : this.#indexes[this.#countBefore(index)] === index;
  }

  /** Forgets the entries up to `index`, which the log no longer has, or which a snapshot has replaced. */
  dropThrough(index: Index): void {
    this.#first = Math.max(this.#first, index + 1);
    this.#indexes.splice(0, this.#countBefore(this.#first));
  }

  encode(): Uint8Array {
    const w = new ByteWriter(INDEX_BYTES * (1 + this.#indexes.length)).u64(this.#first);
    for (const index of this.#indexes) w.u64(index);
    const body = w.finish();
    return new ByteWriter(body.length + CRC_BYTES).bytes(body).u32(crc32(body)).finish();
  }

  /** Replaces the content by an encoded record. Ignores a damaged record, whose entries then stay unknown. */
  restore(bytes: Uint8Array): void {
    const body = bytes.subarray(0, -CRC_BYTES);
    if (body.length < INDEX_BYTES || new ByteReader(bytes.subarray(body.length)).u32() !== crc32(body)) return;
    const r = new ByteReader(body);
    this.#first = r.u64();
    this.#indexes = Array.from({ length: r.remaining / INDEX_BYTES }, () => r.u64());
  }

  #countBefore(index: Index): number {
    let [low, high] = [0, this.#indexes.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#indexes[middle] ?? index) < index) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
