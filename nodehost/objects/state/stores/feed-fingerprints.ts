/**
 * Remembers what `migrate` has made of each state and row that the change feed has delivered, so that other code can be
 * compared with it (background-jobs/feed-comparer.ts). Part of the replicated state from feature level 12 on. An arrow
 * separates the key of a row from its value:
 *
 *   fingerprints  type → varint epoch
 *                 type, " ", length of the object's key, ":", that key, collection ("": the state), "\0", row key
 *                 → varint epoch, varint `input`, varint `output`
 *   entry         text type; varint count, each a text id, varint `input` and varint `output`; varint count, each a text
 *                 id and the varint epoch, `input` and `output` of a fingerprint to remove
 *
 * Invariant: a type's epoch rises whenever the same input gives another output. Readers then get the type again, so all
 * fingerprints of earlier epochs are void.
 */
import { crc32 } from "node:zlib";
import { rangeWithPrefix, successorKey } from "../../../../shared/objects/order.js";
import { ValueReader, ValueWriter } from "../../../../shared/objects/value.js";
import type { Table } from "../../table/port.js";
import { type Infer, list, record, text, varint } from "../formats/codecs.js";
import { EntryKind, encodeEntry } from "../formats/entry.js";
import { bytesOfRow, latin1Of } from "../formats/stored-object.js";

/** The prefix of the fingerprints in the table of rows. */
export const FINGERPRINT_ROW_PREFIX = "fingerprints";
/** All replicas must remove the same rows, so this number must never change. */
const REMOVED_AT_ONCE_MAX = 1_000;

/** An object's state if `collection` is "", and otherwise one of its rows. `row` is the encoded key. */
export interface FeedItem {
  readonly key: string;
  readonly collection: string;
  readonly row: string;
}

/** Checksums of a stored value with its version, and of what a reader has got for it. */
const Fingerprint = record({ id: text, input: varint, output: varint });
export type Fingerprint = Infer<typeof Fingerprint>;

/** A fingerprint as the shard has it. */
const StoredFingerprint = record({ id: text, epoch: varint, input: varint, output: varint });
export type StoredFingerprint = Infer<typeof StoredFingerprint>;

const FingerprintsEntry = record({ type: text, added: list(Fingerprint), removed: list(StoredFingerprint) });

export function fingerprintOf(
  { key, collection, row }: FeedItem,
  stored: { readonly version: number; readonly bytes: Uint8Array },
  delivered: Uint8Array,
): Fingerprint {
  const id = `${key.length}:${key}${collection}\0${row}`;
  return { id, input: crc32(stored.bytes, crc32(String(stored.version))), output: crc32(delivered) };
}

export function feedItemOf(id: string): FeedItem {
  const keyStart = id.indexOf(":") + 1;
  const keyEnd = keyStart + Number.parseInt(id, 10);
  const end = id.indexOf("\0", keyEnd);
  return { key: id.slice(keyStart, keyEnd), collection: id.slice(keyEnd, end), row: id.slice(end + 1) };
}

/** Builds the entry that adds fingerprints, and removes others unless they have changed meanwhile. */
export function encodeFingerprintsEntry(
  type: string,
  added: readonly Fingerprint[],
  removed: readonly StoredFingerprint[] = [],
): Uint8Array {
  return encodeEntry(EntryKind.Fingerprints, FingerprintsEntry, { type, added, removed });
}

/** Reads and writes the fingerprints of a shard. */
export class FeedFingerprints {
  readonly #rows: Table<string>;

  constructor(rows: Table<string>) {
    this.#rows = rows;
  }

  epochOf(type: string): number {
    return this.#read(type)?.varint() ?? 0;
  }

  /** True if the fingerprint is stored in the current epoch. */
  has(type: string, { id, input, output }: Fingerprint): boolean {
    const known = this.#get(type, id);
    return known?.input === input && known.output === output && known.epoch === this.epochOf(type);
  }

  /** Returns up to `limit` fingerprints that follow the id `after`. */
  list(type: string, after: string, limit: number): StoredFingerprint[] {
    const range = { ...rangeWithPrefix(`${type} `), from: successorKey(`${type} ${after}`) };
    const keys = this.#rows.keys(FINGERPRINT_ROW_PREFIX, range, limit);
    return keys.flatMap((key) => this.#get(type, key.slice(type.length + 1)) ?? []);
  }

  /** Removes the fingerprints of an object that is removed. If it has very many, the next comparison removes the rest. */
  removeObject({ type, key }: { readonly type: string; readonly key: string }): void {
    const range = rangeWithPrefix(`${type} ${key.length}:${key}`);
    for (const id of this.#rows.keys(FINGERPRINT_ROW_PREFIX, range, REMOVED_AT_ONCE_MAX))
      this.#rows.delete(FINGERPRINT_ROW_PREFIX, id);
  }

  apply(r: ValueReader): void {
    const { type, added, removed } = FingerprintsEntry.read(r);
    let epoch = this.epochOf(type);
    for (const { id, input, output } of added) {
      const known = this.#get(type, id);
      if (known?.epoch === epoch && known.input === input && known.output !== output) this.#write(type, [++epoch]);
      this.#write(`${type} ${id}`, [epoch, input, output]);
    }
    for (const { id, ...old } of removed) {
      const known = this.#get(type, id);
      if (known?.epoch === old.epoch && known.input === old.input && known.output === old.output)
        this.#rows.delete(FINGERPRINT_ROW_PREFIX, `${type} ${id}`);
    }
  }

  #get(type: string, id: string): StoredFingerprint | undefined {
    const r = this.#read(`${type} ${id}`);
    return r && { id, epoch: r.varint(), input: r.varint(), output: r.varint() };
  }

  #read(key: string): ValueReader | undefined {
    const row = this.#rows.get(FINGERPRINT_ROW_PREFIX, key);
    return row === undefined ? undefined : new ValueReader(bytesOfRow(row));
  }

  #write(key: string, numbers: readonly number[]): void {
    const w = numbers.reduce((writer, number) => writer.varint(number), new ValueWriter());
    this.#rows.set(FINGERPRINT_ROW_PREFIX, key, latin1Of(w.take()));
  }
}
