/**
 * Decides which objects and rows (state/shard-data.ts) of a parent a child gets, and counts its totals anew. It relies on
 * a snapshot having all objects before the first row.
 */
import { MalformedError } from "../../../shared/codec/bytes.js";
import { decodeIndexValue, decodeNumber, NUMBER_CHARS } from "../../../shared/objects/order.js";
import { decodeValue, encodeValue, type ValueReader, type ValueWriter } from "../../../shared/objects/value.js";
import { readObject } from "../state/stored-object.js";
import { TIMERS } from "../state/timer-rows.js";

const LEFT_OUT = "!";
interface IndexSet {
  readonly indexes: readonly { start: string; filled: number; failed: number }[];
}

/** Length of the start of an index. */
const START_CHARS = NUMBER_CHARS + 1;
const WORD_BITS = 30;

type WriteRow = (w: ValueWriter) => unknown;

/** The objects of one type. */
interface Tally {
  all: number;
  kept: number;
  /** Those that are kept, by version. */
  readonly versions: Map<number, number>;
}

export class ChildRows {
  readonly #has: (key: string) => boolean;
  /** The numbers of the sibling's collections and incarnations, as bits. One counter has given out both. */
  readonly #foreign = new Map<number, number>();
  readonly #types = new Map<string, Tally>();
  readonly #indexSets = new Map<string, IndexSet>();
  /** Number of the child's objects that an index leaves out, by its start. */
  readonly #leftOut = new Map<string, number>();

  constructor(has: (key: string) => boolean) {
    this.#has = has;
  }

  keepsObject(r: ValueReader): boolean {
    const { offset } = r;
    const tally = this.#tallyOf(r.text());
    tally.all += 1;
    if (this.#has(r.text())) {
      r.varint();
      const version = r.varint();
      tally.kept += 1;
      tally.versions.set(version, (tally.versions.get(version) ?? 0) + 1);
      return true;
    }
    r.seek(offset);
    const { refs } = readObject(r, String);
    for (const { id } of refs?.collections ?? []) this.#addForeign(id);
    if (refs !== undefined && refs.incarnation !== 0) this.#addForeign(refs.incarnation);
    return false;
  }

  /** False also for the rows that `totals` replaces. */
  keepsRow(r: ValueReader): boolean {
    const [prefix, key] = [r.text(), r.text()];
    switch (prefix) {
      case "rows":
      case TIMERS:
        return !this.#isForeign(decodeNumber(key, 0));
      case "due":
        return !this.#isForeign(decodeNumber(key, NUMBER_CHARS));
      case "entries":
        return this.#keepsEntry(key);
      // Staged rows do not name their object. The child that does not get it discards them as abandoned.
      case "staged":
      case "garbage":
      case "counters":
        return true;
      case "indexSets":
        this.#indexSets.set(key, decodeValue(r.blob()) as IndexSet);
        return false;
      case "versions":
      case "census":
        return false;
      default:
        throw new MalformedError(`a split cannot divide the rows under ${JSON.stringify(prefix)}`);
    }
  }

  /** The rows that count objects. All of these have been seen, so a census under way is complete. */
  *totals(): Iterable<WriteRow> {
    for (const [type, { versions }] of this.#types) {
      for (const [version, count] of versions) {
        if (version > 1) yield row("versions", `${type} ${version}`, Buffer.from(String(count)));
      }
    }
    for (const [type, set] of this.#indexSets) {
      const { all, kept } = this.#tallyOf(type);
      // `filled` only shows the progress, and slots are independent of the order of keys.
      const indexes = set.indexes.map((index) => ({
        ...index,
        filled: all === 0 ? 0 : Math.floor((index.filled * kept) / all),
        failed: this.#leftOut.get(index.start) ?? 0,
      }));
      yield row("indexSets", type, encodeValue({ ...set, indexes }, "indexSets"));
    }
  }

  #keepsEntry(key: string): boolean {
    const place = key.slice(START_CHARS);
    if (!place.startsWith(LEFT_OUT)) return this.#has(decodeIndexValue(place).rest);
    if (!this.#has(place.slice(LEFT_OUT.length))) return false;
    const start = key.slice(0, START_CHARS);
    this.#leftOut.set(start, (this.#leftOut.get(start) ?? 0) + 1);
    return true;
  }

  #tallyOf(type: string): Tally {
    let tally = this.#types.get(type);
    if (tally === undefined) {
      tally = { all: 0, kept: 0, versions: new Map() };
      this.#types.set(type, tally);
    }
    return tally;
  }

  #addForeign(id: number): void {
    const word = Math.floor(id / WORD_BITS);
    this.#foreign.set(word, (this.#foreign.get(word) ?? 0) | (1 << (id % WORD_BITS)));
  }

  #isForeign(id: number): boolean {
    return ((this.#foreign.get(Math.floor(id / WORD_BITS)) ?? 0) & (1 << (id % WORD_BITS))) !== 0;
  }
}

function row(prefix: string, key: string, value: Uint8Array): WriteRow {
  return (w) => w.text(prefix).text(key).blob(value);
}
