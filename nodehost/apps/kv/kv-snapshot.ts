/**
 * The snapshot format of kv, version 1: u32 magic "KVS1", u64 pairs, text hash; then each pair: u16 key length, u32
 * value length, key, value, in any order. A snapshot is written in small batches, and the sink is awaited after each
 * batch. Reading accepts chunks of any size, and verifies count and hash at the end.
 */
import { ByteReader, ByteWriter, MalformedError } from "../../../shared/codec/bytes.js";
import type { SnapshotSink, SnapshotSource } from "../../rsm/state-machine.js";
import { KV_VALUE_BYTES_MAX } from "./kv-codec.js";
import type { KvStore } from "./kv-store.js";

const MAGIC = 0x3153564b;
const PAIR_HEADER_BYTES = 6;
/**
 * Maximum number of pairs that are visited between two awaits while a snapshot is saved. Visiting this many pairs takes
 * well below 10 ms.
 */
export const KV_SNAPSHOT_BATCH_PAIRS_MAX = 1024;
/** The size of the batches in which a snapshot is written and decoded. */
export const KV_SNAPSHOT_BATCH_BYTES = 64 * 1024;
/**
 * Awaiting a sink that only fills a buffer does not yield to the event loop, so the option `giveWay` is awaited after
 * this many batches.
 */
const SLICES_PER_TURN = 8;

/** The options of `writeKvSnapshot`: how it is canceled, and how it yields to the event loop. */
export interface KvSaveOptions {
  readonly signal: AbortSignal;
  /** Yields to the event loop. If undefined, the only pauses are those of awaiting the sink. */
  readonly giveWay: (() => Promise<void>) | undefined;
  /** Returns false if a newer view of the store has replaced the view that is being saved. The save is then aborted. */
  readonly isOpen: () => boolean;
}

/** The state at one moment. */
export interface KvSnapshotView {
  readonly count: number;
  readonly hash: string;
  /**
   * Yields each pair once. It also yields undefined for a step that finds no pair, such as a skipped key, so that the
   * caller can limit its work by counting steps.
   */
  pairs(): Iterable<{ readonly key: string; readonly value: string } | undefined>;
}

/** Writes a snapshot of the view's pairs to the sink, in small batches. */
export async function writeKvSnapshot(view: KvSnapshotView, sink: SnapshotSink, options: KvSaveOptions): Promise<void> {
  const header = new ByteWriter(64).u32(MAGIC).u64(view.count).text(view.hash);
  options.signal.throwIfAborted();
  await sink.write(header.finish());
  const slice = new Slice(sink);
  let steps = 0;
  let slices = 0;
  for (const pair of view.pairs()) {
    steps += 1;
    if (pair !== undefined) {
      slice.pairHeader(pair.key.length, pair.value.length);
      for (const text of [pair.key, pair.value]) {
        const long = slice.text(text);
        if (long !== undefined) await long;
      }
    }
    if (steps < KV_SNAPSHOT_BATCH_PAIRS_MAX && !slice.full) continue;
    steps = 0;
    slices += 1;
    await slice.flush();
    if (slices % SLICES_PER_TURN === 0) await options.giveWay?.();
    options.signal.throwIfAborted();
    if (!options.isOpen()) throw new Error("a newer snapshot was prepared while this one was saved");
  }
  await slice.flush();
}

/** A reused buffer between the pairs and the sink. */
class Slice {
  readonly #sink: SnapshotSink;
  readonly #bytes = Buffer.alloc(KV_SNAPSHOT_BATCH_BYTES + PAIR_HEADER_BYTES);
  #length = 0;

  constructor(sink: SnapshotSink) {
    this.#sink = sink;
  }

  get full(): boolean {
    return this.#length >= KV_SNAPSHOT_BATCH_BYTES;
  }

  /** Writes the lengths of a pair's key and value. The buffer always has space for one such header. */
  pairHeader(keyLength: number, valueLength: number): void {
    this.#bytes.writeUInt16LE(keyLength, this.#length);
    this.#bytes.writeUInt32LE(valueLength, this.#length + 2);
    this.#length += PAIR_HEADER_BYTES;
  }

  /**
   * Appends the string, one byte per character. If the string does not fit into the buffer, this method has to write to
   * the sink, and returns a promise that the caller must await. Otherwise it returns undefined.
   */
  text(text: string): Promise<void> | undefined {
    if (text.length > this.#bytes.length - PAIR_HEADER_BYTES - this.#length) return this.#long(text);
    this.#length += this.#bytes.write(text, this.#length, "latin1");
    return undefined;
  }

  async flush(): Promise<void> {
    if (this.#length === 0) return;
    await this.#sink.write(this.#bytes.subarray(0, this.#length));
    this.#length = 0;
  }

  async #long(text: string): Promise<void> {
    await this.flush();
    for (let at = 0; at < text.length; at += KV_SNAPSHOT_BATCH_BYTES) {
      this.#length = this.#bytes.write(text.slice(at, at + KV_SNAPSHOT_BATCH_BYTES), 0, "latin1");
      if (at + KV_SNAPSHOT_BATCH_BYTES < text.length) await this.flush();
    }
  }
}

/** Reads a snapshot into `store`. Throws MalformedError if the stream is not a complete snapshot. */
export async function readKvSnapshot(
  store: KvStore,
  source: SnapshotSource,
  options: Pick<KvSaveOptions, "signal" | "giveWay">,
): Promise<void> {
  const decoder = new KvSnapshotDecoder((key, value) => store.set(key, value.toString("latin1"), value));
  for await (const chunk of source) {
    for (let at = 0; at < chunk.length; at += KV_SNAPSHOT_BATCH_BYTES) {
      options.signal.throwIfAborted();
      decoder.feed(chunk.subarray(at, at + KV_SNAPSHOT_BATCH_BYTES));
      await options.giveWay?.();
    }
  }
  const { count, hash } = decoder.finish();
  checkKvSnapshot({ count: store.size, hash: store.hash() }, { count, hash });
}

/** Throws MalformedError if the pairs do not match the snapshot's header. */
export function checkKvSnapshot(found: KvSnapshotHeader, head: KvSnapshotHeader): void {
  if (found.count !== head.count)
    throw new MalformedError(`kv snapshot has ${found.count} pairs, expected ${head.count}`);
  if (found.hash !== head.hash) throw new MalformedError(`kv snapshot hash is ${found.hash}, not ${head.hash}`);
}

/** The number of pairs and the state hash, as in the header of a snapshot. */
export interface KvSnapshotHeader {
  readonly count: number;
  readonly hash: string;
}

/**
 * Decodes a snapshot from chunks of any size, and calls `onPair` for each complete pair. The value is valid during the
 * call only.
 */
export class KvSnapshotDecoder {
  readonly #onPair: (key: string, value: Buffer) => void;
  /** The input that is not decoded yet. */
  #pieces: Buffer[] = [];
  /** The total length of `#pieces`, in bytes. */
  #have = 0;
  /** The minimum number of bytes that the next item needs. */
  #need = 14;
  #header: KvSnapshotHeader | undefined;

  constructor(onPair: (key: string, value: Buffer) => void) {
    this.#onPair = onPair;
  }

  feed(chunk: Uint8Array): void {
    this.#pieces.push(Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length));
    this.#have += chunk.length;
    if (this.#have < this.#need) {
      this.#own();
      return;
    }
    const bytes = this.#pieces.length === 1 ? (this.#pieces[0] ?? Buffer.alloc(0)) : Buffer.concat(this.#pieces);
    let at = 0;
    for (let used = this.#item(bytes, at); used > 0; used = this.#item(bytes, at)) at += used;
    this.#pieces = at < bytes.length ? [bytes.subarray(at)] : [];
    this.#have = bytes.length - at;
    this.#own();
  }

  /** Call it after the last chunk. The caller must compare the pairs with the returned count and hash. */
  finish(): KvSnapshotHeader {
    if (this.#header === undefined || this.#have > 0) throw new MalformedError("kv snapshot ends within an item");
    return this.#header;
  }

  /** Copies the last piece, because the source may reuse its buffer. */
  #own(): void {
    const last = this.#pieces.pop();
    if (last !== undefined) this.#pieces.push(Buffer.from(last));
  }

  /** Decodes the item at offset `at`, and returns its length. If the item is incomplete, sets `#need` and returns 0. */
  #item(bytes: Buffer, at: number): number {
    const have = bytes.length - at;
    if (this.#header === undefined) return this.#readHeader(bytes, have);
    this.#need = PAIR_HEADER_BYTES;
    if (have < PAIR_HEADER_BYTES) return 0;
    const keyLength = bytes.readUInt16LE(at);
    const valueLength = bytes.readUInt32LE(at + 2);
    if (valueLength > KV_VALUE_BYTES_MAX)
      throw new MalformedError(`kv snapshot has an oversized value of ${valueLength} bytes`);
    this.#need = PAIR_HEADER_BYTES + keyLength + valueLength;
    if (have < this.#need) return 0;
    const valueAt = at + PAIR_HEADER_BYTES + keyLength;
    const key = bytes.toString("latin1", at + PAIR_HEADER_BYTES, valueAt);
    this.#onPair(key, bytes.subarray(valueAt, valueAt + valueLength));
    return this.#need;
  }

  #readHeader(bytes: Buffer, have: number): number {
    const r = new ByteReader(bytes);
    if (r.u32() !== MAGIC) throw new MalformedError("this is not a kv snapshot");
    const count = r.u64();
    this.#need = 14 + bytes.readUInt16LE(12);
    if (have < this.#need) return 0;
    this.#header = { count, hash: r.text() };
    return r.offset;
  }
}
