/**
 * The pairs of one kv-disk state machine in LMDB, and newer changes in memory. The changes are in layers, the newest
 * one last. The last layer receives new changes. `flush` freezes that layer, and writes all frozen layers in one
 * transaction, together with their index, count and hash. `flush` drops the frozen layers when the transaction is
 * durable. So state and index become durable together, and updates do not wait for the disk. A point-in-time view
 * consists of a read transaction and the layers that exist at that time.
 *
 * Layout, little-endian:
 * - The key 0x00 holds the metadata record: u8 version 2, u8 that is 1 while a snapshot is being restored, f64 index,
 *   f64 count, the hash as two u32, and a u32 CRC of all that.
 * - The key 0x01 followed by a pair's key holds that pair: its hash as two u32, which is also its checksum, and then
 *   its value.
 *
 * Invariant: LMDB always contains the state as of the index in the metadata record, unless that record says that a
 * snapshot is being restored. In that case, LMDB's content is incomplete and must be dropped.
 */

import type { Transaction } from "lmdb";
import { isDiskFull } from "../../../shared/errors.js";
import {
  estimateDirtyPageBytes,
  type UncommittedChangeAccount,
  UncommittedChangeBudget,
} from "../../../shared/types/change-budget.js";
import {
  type LmdbBatch,
  type LmdbChange,
  LmdbKeyPrefetcher,
  LmdbKeyVerifier,
  LmdbWriter,
  lmdbUsedBytesOf,
  type OpenOptions,
  withReadAhead,
  writeLmdbBatch,
} from "../../lmdb/index.js";
import type { KvReadWriter } from "../kv/kv-commands.js";
import { extendKeyValueHash, StateHash, startKeyValueHash } from "../kv/kv-hash.js";
import {
  decodeHashedValue,
  encodeHashedValue,
  encodeKvTableMetadata,
  fromLmdbKey,
  type HashedValue,
  KV_DISK_KEY_BYTES_MAX,
  KV_PAIR_RANGE_END_KEY,
  KV_PAIR_RANGE_START_KEY,
  KV_TABLE_METADATA_KEY,
  type KvTableTotals,
  toLmdbKey,
  verifyKvRecord,
} from "./pair-codec.js";
import {
  corruptFileError,
  type KvDiskDb,
  type OpenedKvTable,
  openKvTable,
  translateLmdbReadError,
} from "./table-open.js";

/**
 * A layer is a set of changes in memory. It is written to LMDB at the latest when it reaches `LAYER_PAIRS_MAX` or
 * `LAYER_BYTES_MAX`, so that one transaction blocks this thread only briefly.
 */
const LAYER_PAIRS_MAX = 1024;
const LAYER_BYTES_MAX = 512 * 1024;
/** Heap overhead of a changed pair, besides its key and value. */
const PAIR_BYTES = 150;

interface Layer {
  /** The changed pairs. A value of null means that the key is deleted. */
  readonly pairs: Map<string, HashedValue | null>;
  bytes: number;
  /** Set when the layer is frozen. */
  sums: KvTableTotals | undefined;
}

/** The key-value pairs of one `kv-disk` replica: those in LMDB, and the newer changes that are still in memory. */
export class KvDiskTable implements KvReadWriter {
  /** The total size of the values that were read from LMDB and verified. */
  readBytes = 0;
  readonly #opened: OpenedKvTable;
  readonly #writer: LmdbWriter;
  readonly #db: KvDiskDb;
  readonly #prefetcher: LmdbKeyPrefetcher;
  readonly #verifier: LmdbKeyVerifier;
  readonly #account: UncommittedChangeAccount;
  /** `usedBytes` after the last commit. */
  #committedBytes: number;
  #layers: Layer[] = [newLayer()];
  /** The keys of all layers in order, from the first listing until layers are dropped. */
  #changedKeys: string[] | undefined;
  /** While keys are listed, the pair that the verifier has read last. A list asks for its value next. */
  #listing: { key?: string; pair?: HashedValue } | undefined;
  #index: number;
  #count: number;
  #hash: StateHash;
  /** Durable index. */
  #flushedIndex: number;
  #flushing: Promise<void> | undefined;
  /** Set by `deferFlushes`, until the update has ended. */
  #updating: Promise<void> | undefined;

  private constructor(opened: OpenedKvTable, account: UncommittedChangeAccount) {
    const { db, file, sums } = opened;
    this.#opened = opened;
    this.#writer = new LmdbWriter(opened.directory, opened.mark);
    this.#prefetcher = new LmdbKeyPrefetcher(db);
    this.#verifier = new LmdbKeyVerifier(opened, {
      verify: (key, value) => this.#verify(key, value, file),
      damaged: (what) => corruptFileError(file, what),
    });
    this.#account = account;
    this.#committedBytes = lmdbUsedBytesOf(db);
    this.#db = db;
    this.#index = sums.index;
    this.#count = sums.count;
    this.#hash = new StateHash(sums.hash);
    this.#flushedIndex = sums.index;
  }

  /** Opens and verifies the table in this directory; see table-open.ts. */
  static async open(
    directory: string,
    options?: OpenOptions,
    budget = new UncommittedChangeBudget(),
  ): Promise<KvDiskTable> {
    return new KvDiskTable(await openKvTable(directory, options), budget.open());
  }

  get index(): number {
    return this.#index;
  }

  get usedBytes(): number {
    return lmdbUsedBytesOf(this.#db);
  }

  get isCold(): boolean {
    return this.#opened.isCold?.() === true;
  }

  get isUnchecked(): boolean {
    return this.#opened.isUnchecked?.() === true;
  }

  /** True if the changes since the last flush should be written before more are made. */
  get isFull(): boolean {
    const { pairs, bytes } = this.#activeLayer();
    const pageBytes = estimateDirtyPageBytes(pairs.size, this.#committedBytes + bytes);
    return (
      this.exceedsBudget(bytes + PAIR_BYTES * pairs.size, pageBytes) ||
      pairs.size >= LAYER_PAIRS_MAX ||
      bytes >= LAYER_BYTES_MAX
    );
  }

  /** True if changes of this size use up the table's share of the host's budget for uncommitted changes. */
  exceedsBudget(heapBytes: number, pageBytes: number): boolean {
    return this.#account.weigh(heapBytes, pageBytes) >= 1;
  }

  /** Resolves when this key and all keys of earlier prefetches are cached, so that `get` will not wait for the disk. */
  prefetch(key: string): Promise<void> | undefined {
    if (key.length > KV_DISK_KEY_BYTES_MAX || this.#layers.some(({ pairs }) => pairs.has(key))) return undefined;
    return this.#prefetcher.fetch(toLmdbKey(key));
  }

  get(key: string): HashedValue | undefined {
    return find(this.#layers, key, () => this.#stored(key));
  }

  set(key: string, value: string, bytes: Uint8Array): void {
    this.#put(key, this.get(key), { value, hash: extendKeyValueHash(startKeyValueHash(key), bytes) });
  }

  append(key: string, suffix: string, bytes: Uint8Array): void {
    const old = this.get(key);
    this.#put(key, old, {
      value: (old?.value ?? "") + suffix,
      hash: extendKeyValueHash(old?.hash ?? startKeyValueHash(key), bytes),
    });
  }

  delete(key: string): boolean {
    const old = this.get(key);
    if (old === undefined) return false;
    this.#change(key, null);
    this.#hash.remove(old.hash, old.value.length);
    this.#count -= 1;
    return true;
  }

  get size(): number {
    return this.#count;
  }

  *keysFrom(first: string): Generator<string> {
    this.#changedKeys ??= [...merged(this.#layers).keys()].sort();
    const changed = this.#changedKeys;
    let next = lowerBound(changed, first);
    this.#listing = {};
    try {
      for (const bytes of this.#verifier.keys(toLmdbBound(first), false)) {
        const key = fromLmdbKey(bytes);
        for (; (changed[next] ?? key) < key; next++) yield* this.#unlessDeleted(changed[next] ?? "");
        if (changed[next] !== key) yield key;
      }
    } finally {
      this.#listing = undefined;
    }
    for (; next < changed.length; next++) yield* this.#unlessDeleted(changed[next] ?? "");
  }

  /**
   * Verifies only the records at both ends of the range, so that it need not read all values. A damaged key between
   * them still counts once if it has kept the prefix, and otherwise ends the range.
   */
  countKeys(prefix: string): number {
    const newer = merged(this.#layers);
    let count = 0;
    for (const [key, pair] of newer) if (pair !== null && key.startsWith(prefix)) count += 1;
    const start = toLmdbBound(prefix);
    let last: Buffer | undefined;
    for (const bytes of this.#db.getKeys({ start })) {
      const key = fromLmdbKey(bytes);
      if (bytes[0] !== start[0] || !key.startsWith(prefix)) break;
      if (last !== undefined && bytes.compare(last) <= 0)
        throw corruptFileError(this.#opened.file, "the stored keys are out of order");
      last = bytes;
      if (!newer.has(key)) count += 1;
    }
    this.#verifier.verifyAround(start);
    if (last !== undefined) this.#verifier.verifyAround(last);
    return count;
  }

  hash(): string {
    return this.#hash.text(this.#count);
  }

  /**
   * Records that all entries up to `index` are applied, and starts a flush if the changes have grown too large. If this
   * method returns a promise, await the promise before applying more entries.
   */
  applied(index: number): Promise<void> | undefined {
    this.#index = index;
    if (!this.isFull) return undefined;
    const busy = this.#flushing;
    if (busy === undefined) {
      // Ignore an error of this background flush. Callers that need durability call `flush` again and get the error
      // there.
      this.flush().catch(() => {});
      return undefined;
    }
    // A full disk must not fail the state machine: the host stops accepting proposals by itself.
    return busy.catch((error: unknown) => (isDiskFull(error) ? undefined : Promise.reject(error)));
  }

  /**
   * Call this before an update yields to the event loop. No flush begins until the returned function is called, because
   * it would store the changes so far under the index of the previous update. Call `applied` right after that function.
   */
  deferFlushes(): () => void {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#updating = promise;
    return () => {
      this.#updating = undefined;
      resolve();
    };
  }

  /** Resolves when everything applied before the call is durable. Rejects with DL_ERR_DISK_FULL. */
  async flush(): Promise<void> {
    const wanted = this.#index;
    while (this.#flushedIndex < wanted) {
      this.#flushing ??= this.#write().finally(() => {
        this.#flushing = undefined;
      });
      await this.#flushing;
    }
  }

  /** A view of the current state. The caller must close it. */
  view(): KvDiskTableView {
    this.#freeze();
    const transaction = this.#db.useReadTransaction();
    const sums = { index: this.#index, count: this.#count, hash: this.hash() };
    return new KvDiskTableView(this.#opened, transaction, { ...sums, newer: merged(this.#layers) });
  }

  /** Begins to replace all pairs. After a crash before `endReplace`, the next start finds an empty table. */
  async beginReplace(): Promise<void> {
    await this.#flushing?.catch(() => {});
    await this.#commit(() => ({
      clears: true,
      summary: metadataOf({ index: 0, count: 0, hash: { a: 0, b: 0 } }, true),
    }));
    this.#verifier.onDeleted();
    this.#layers = [newLayer()];
    this.#changedKeys = undefined;
    this.#index = 0;
    this.#count = 0;
    this.#hash = new StateHash();
  }

  /** Adds pairs of the new state. Each key must be added only once. Resolves when the pairs are durable. */
  async replace(pairs: readonly { readonly key: string; readonly value: Buffer }[]): Promise<void> {
    const hashed = pairs.map(({ key, value }) => ({
      key,
      value,
      hash: extendKeyValueHash(startKeyValueHash(key), value),
    }));
    const changes = hashed.map(({ key, value, hash }) => ({
      key: toLmdbKey(key),
      value: encodeHashedValue(hash, value),
    }));
    await this.#commit(() => ({ changes }));
    for (const { hash, value } of hashed) this.#hash.add(hash, value.length);
    this.#count += hashed.length;
  }

  async endReplace(index: number): Promise<void> {
    await this.#commit(() => ({ summary: metadataOf({ index, count: this.#count, hash: this.#hash.sum }, false) }));
    this.#index = index;
    this.#flushedIndex = index;
  }

  /** Reads all pairs in a child process, while the table stays in use. Rejects as `checkLiveLmdb` does. */
  async check(signal: AbortSignal): Promise<void> {
    await this.#opened.check?.(signal);
  }

  async close(): Promise<void> {
    await this.#flushing?.catch(() => {});
    await this.#prefetcher.close();
    this.#account.close();
    await this.#opened.close();
  }

  #activeLayer(): Layer {
    const active = this.#layers.at(-1);
    if (active === undefined || active.sums !== undefined) throw new Error("kv-disk has no writable layer");
    return active;
  }

  #put(key: string, old: HashedValue | undefined, pair: HashedValue): void {
    if (old === undefined) this.#count += 1;
    else this.#hash.remove(old.hash, old.value.length);
    this.#hash.add(pair.hash, pair.value.length);
    this.#change(key, pair);
  }

  #change(key: string, pair: HashedValue | null): void {
    const active = this.#activeLayer();
    active.pairs.set(key, pair);
    active.bytes += key.length + (pair?.value.length ?? 0);
    if (this.#changedKeys === undefined) return;
    const at = lowerBound(this.#changedKeys, key);
    if (this.#changedKeys[at] !== key) this.#changedKeys.splice(at, 0, key);
  }

  #unlessDeleted(changedKey: string): string[] {
    return this.get(changedKey) === undefined ? [] : [changedKey];
  }

  #verify(lmdbKey: Buffer, bytes: Buffer, file: string): void {
    if (this.#listing !== undefined && lmdbKey[0] === KV_PAIR_RANGE_START_KEY[0]) {
      const key = fromLmdbKey(lmdbKey);
      this.#listing = { key, pair: decodeHashedValue(bytes, key, file) };
    } else verifyKvRecord(lmdbKey, bytes, file);
  }

  #stored(key: string): HashedValue | undefined {
    if (this.#listing?.key === key) return this.#listing.pair;
    try {
      const lmdbKey = toLmdbBound(key);
      const bytes = this.#opened.get === undefined ? this.#db.get(lmdbKey) : this.#opened.get(lmdbKey);
      this.readBytes += bytes?.length ?? 0;
      if (bytes !== undefined) return decodeHashedValue(bytes, key, this.#opened.file);
      this.#verifier.verifyAbsent(lmdbKey);
      return undefined;
    } catch (error) {
      throw translateLmdbReadError(this.#opened.file, error);
    }
  }

  /**
   * Freezes the newest layer of in-memory changes, and begins a new layer for later changes. Does nothing if the layer
   * is empty and the applied index has not advanced. Frozen layers do not change any more.
   */
  #freeze(): void {
    const active = this.#activeLayer();
    if (active.pairs.size === 0 && this.#index === this.#frozenIndex) return;
    active.sums = { index: this.#index, count: this.#count, hash: this.#hash.sum };
    this.#layers.push(newLayer());
  }

  get #frozenIndex(): number {
    return this.#layers.at(-2)?.sums?.index ?? this.#flushedIndex;
  }

  async #write(): Promise<void> {
    while (this.#updating !== undefined) await this.#updating;
    this.#freeze();
    const frozen = this.#layers.slice(0, -1);
    const sums = frozen.at(-1)?.sums;
    if (sums === undefined) return;
    const encode = ([name, pair]: [string, HashedValue | null]): LmdbChange => {
      const key = toLmdbKey(name);
      if (pair === null) this.#verifier.onDeleted(key);
      return {
        key,
        value: pair === null ? undefined : encodeHashedValue(pair.hash, Buffer.from(pair.value, "latin1")),
      };
    };
    await this.#commit(() => ({ changes: Array.from(merged(frozen), encode), summary: metadataOf(sums, false) }));
    // The written layers can be dropped from memory. From here on, reads find these pairs in LMDB: the `lmdb` package
    // ends its read transaction before it resolves a write, so no read sees the older state.
    this.#layers = this.#layers.slice(frozen.length);
    this.#changedKeys = undefined;
    this.#flushedIndex = sums.index;
  }

  /** Resolves when the batch is durable. `encode` is not called while the disk is known to be full. */
  async #commit(encode: () => LmdbBatch): Promise<void> {
    await this.#writer.commit(() => writeLmdbBatch(this.#db, encode()));
    this.#verifier.onCommitted();
    this.#committedBytes = this.usedBytes;
    this.#account.weigh(this.#activeLayer().bytes, 0);
  }
}

/** A point-in-time view of all pairs, which is meant to be iterated once. */
export class KvDiskTableView {
  readonly index: number;
  readonly count: number;
  readonly hash: string;
  readonly #table: OpenedKvTable;
  readonly #transaction: Transaction;
  readonly #newer: ReadonlyMap<string, HashedValue | null>;
  #open = true;
  #scanned = 0;

  constructor(
    table: OpenedKvTable,
    transaction: Transaction,
    state: { index: number; count: number; hash: string; newer: ReadonlyMap<string, HashedValue | null> },
  ) {
    this.#table = table;
    this.#transaction = transaction;
    this.index = state.index;
    this.count = state.count;
    this.hash = state.hash;
    this.#newer = state.newer;
  }

  /**
   * Runs `read`, which iterates over `pairs()`, and prefetches the LMDB file ahead of it. Between its steps, `read`
   * must call and await `pass`, the callback that tells the prefetcher how far the iteration has got.
   */
  scan(read: (pass: () => Promise<void> | undefined) => Promise<void>): Promise<void> {
    return withReadAhead(this.#table.file, (pass) => read(() => pass(this.#scanned)));
  }

  *pairs(): Generator<{ readonly key: string; readonly value: string } | undefined> {
    const range = { start: KV_PAIR_RANGE_START_KEY, end: KV_PAIR_RANGE_END_KEY, transaction: this.#transaction };
    const { db, file } = this.#table;
    let count = 0;
    try {
      for (const { key, value } of db.getRange(range)) {
        const name = fromLmdbKey(key);
        this.#scanned += 1;
        if (!this.#newer.has(name)) count += 1;
        yield this.#newer.has(name) ? undefined : { key: name, value: decodeHashedValue(value, name, file).value };
      }
    } catch (error) {
      throw translateLmdbReadError(file, error);
    }
    for (const [key, pair] of this.#newer) {
      if (pair !== null) count += 1;
      yield pair === null ? undefined : { key, value: pair.value };
    }
    // Check the count here, on the sender. The receiver of the snapshot would notice missing pairs too, but could not
    // tell whether its own data or the sender's is damaged.
    if (count !== this.count)
      throw corruptFileError(file, `pairs are missing: ${count} are there, ${this.count} should be`);
  }

  close(): void {
    if (!this.#open) return;
    this.#open = false;
    this.#transaction.done();
  }
}

/**
 * Converts a key of any length to an LMDB key to search for. LMDB rejects keys that are too long, so the key is
 * truncated. It is then still one byte longer than any stored key can be, so it sorts before and after the same stored
 * keys as the full key does.
 */
function toLmdbBound(key: string): Buffer {
  return toLmdbKey(key.slice(0, KV_DISK_KEY_BYTES_MAX + 1));
}

/** The position of the first of the sorted keys that is not below `key`. */
function lowerBound(keys: readonly string[], key: string): number {
  let [low, high] = [0, keys.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((keys[middle] ?? "") < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

function metadataOf(totals: KvTableTotals, isIncomplete: boolean): LmdbChange {
  return { key: KV_TABLE_METADATA_KEY, value: encodeKvTableMetadata(totals, isIncomplete) };
}

function newLayer(): Layer {
  return { pairs: new Map(), bytes: 0, sums: undefined };
}

function find(layers: readonly Layer[], key: string, stored: () => HashedValue | undefined): HashedValue | undefined {
  for (let i = layers.length - 1; i >= 0; i--) {
    const pair = layers[i]?.pairs.get(key);
    if (pair !== undefined) return pair ?? undefined;
  }
  return stored();
}

/** The newest change of each key. */
function merged(layers: readonly Layer[]): Map<string, HashedValue | null> {
  const all = new Map<string, HashedValue | null>();
  for (const { pairs } of layers) for (const [key, pair] of pairs) all.set(key, pair);
  return all;
}
