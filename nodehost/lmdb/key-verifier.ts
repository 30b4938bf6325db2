/**
 * Detects damaged keys in an LMDB whose values hold a checksum of both key and value. A read verifies the record that
 * it finds, but a damaged key makes a read find nothing, and a scan of keys reads no values.
 *
 * A damaged key misleads only the comparisons with that key, so a search that it has misled ends right beside it. A
 * damaged key in a branch page leads the search into the neighbouring leaf, where the keys around the result are in the
 * wrong order. So a key is really absent if the records on both sides of the result are intact and enclose the key.
 */
import type { CheckedLmdb } from "./open-checked.js";

/** From this size on, verifying a value again costs much more than remembering its key. */
const LARGE_BYTES = 4096;
const LARGE_KEYS_MAX = 4096;

/** Says how records are verified, and how damage is reported. */
export interface LmdbRecordCheck {
  /** Throws if the record fails its checksum. */
  verify(key: Buffer, value: Buffer): void;
  /** Returns the error to throw for other damage. */
  damaged(what: string): Error;
}

/** Two neighbouring keys. An end is undefined if the LMDB has no key on that side. */
interface Gap {
  readonly below: Buffer | undefined;
  readonly above: Buffer | undefined;
}

/** Verifies that keys are really absent from an LMDB, and that the keys of a scan are intact. */
export class LmdbKeyVerifier {
  readonly #lmdb: Pick<CheckedLmdb, "db" | "get">;
  readonly #check: LmdbRecordCheck;
  /** The last verified gap of each table, by the first byte of its keys. Ascending new keys all fall into one gap. */
  readonly #gaps = new Map<number | undefined, Gap>();
  /** Existing keys whose large values were verified, as Latin-1 strings, the oldest first. */
  readonly #large = new Set<string>();

  constructor(lmdb: Pick<CheckedLmdb, "db" | "get">, check: LmdbRecordCheck) {
    this.#lmdb = lmdb;
    this.#check = check;
  }

  /** Call this when a read has not found `key`. Throws if damage may have hidden the key. */
  verifyAbsent(key: Buffer): void {
    const known = this.#gaps.get(key[0]);
    if (known !== undefined && encloses(known, key)) return;
    const gap = { below: this.#first(key, true), above: this.#first(key, false) };
    if (!encloses(gap, key)) throw this.#disorder();
    this.#gaps.set(key[0], gap);
  }

  /**
   * Yields the verified keys from `start` on, inclusive. The caller must read up to the first key beyond its range,
   * because that may be a damaged key of the range.
   */
  *keys(start: Buffer, reverse: boolean): Generator<Buffer> {
    const sign = reverse ? -1 : 1;
    const behind = this.#first(start, !reverse);
    if (behind !== undefined && sign * behind.compare(start) > 0) throw this.#disorder();
    let isFirst = true;
    for (const key of this.#verified(start, reverse)) {
      // If `start` exists, the searches in both directions must find it.
      if (isFirst && (behind?.equals(start) ? !key.equals(start) : sign * key.compare(start) < 0))
        throw this.#disorder();
      isFirst = false;
      yield key;
    }
  }

  /** Verifies the records on both sides of `key`, and the record of `key` if it exists. */
  verifyAround(key: Buffer): void {
    for (const found of this.keys(key, false)) if (!found.equals(key)) break;
    for (const found of this.#verified(key, true)) if (!found.equals(key)) break;
  }

  /** Call this when a transaction is committed. */
  onCommitted(): void {
    this.#gaps.clear();
  }

  /** Call this when a key is deleted, or without a key when all are. */
  onDeleted(key?: Buffer): void {
    if (key === undefined) this.#large.clear();
    else if (this.#large.size > 0) this.#large.delete(key.toString("latin1"));
  }

  #first(start: Buffer, reverse: boolean): Buffer | undefined {
    for (const key of this.#verified(start, reverse)) return key;
    return undefined;
  }

  *#verified(start: Buffer, reverse: boolean): Generator<Buffer> {
    const { db } = this.#lmdb;
    let resumed: Buffer | undefined;
    if (this.#large.size === 0) {
      for (const { key, value } of db.getRange({ start, reverse })) {
        this.#verify(key, value);
        // On a cold page cache, a scan waits for each page of a large value, whereas `get` preloads the value.
        if (value.length >= LARGE_BYTES) {
          resumed = key;
          break;
        }
        yield key;
      }
      if (resumed === undefined) return;
    }
    // This LMDB has large values, so read values only on demand. Damage can turn a key into a copy of another key,
    // whose intact record that read would find. But the copy is then out of order, so check the order first.
    let last: Buffer | undefined;
    for (const key of db.getKeys({ start: resumed ?? start, reverse })) {
      if (last === undefined && resumed?.equals(key) === false) throw this.#disorder();
      if (last !== undefined) {
        if (key.compare(last) !== (reverse ? -1 : 1)) throw this.#disorder();
        yield this.#verifyByKey(last);
      }
      last = key;
    }
    if (last !== undefined) yield this.#verifyByKey(last);
    else if (resumed !== undefined) throw this.#disorder();
  }

  #verifyByKey(key: Buffer): Buffer {
    if (this.#large.has(key.toString("latin1"))) return key;
    const value = this.#lmdb.get === undefined ? this.#lmdb.db.get(key) : this.#lmdb.get(key);
    if (value === undefined) throw this.#disorder();
    return this.#verify(key, value);
  }

  #verify(key: Buffer, value: Buffer): Buffer {
    this.#check.verify(key, value);
    if (value.length < LARGE_BYTES) return key;
    this.#large.add(key.toString("latin1"));
    if (this.#large.size > LARGE_KEYS_MAX) this.#large.delete(this.#large.values().next().value ?? "");
    return key;
  }

  #disorder(): Error {
    return this.#check.damaged("the stored keys are out of order");
  }
}

function encloses({ below, above }: Gap, key: Buffer): boolean {
  return (below === undefined || below.compare(key) < 0) && (above === undefined || above.compare(key) > 0);
}
