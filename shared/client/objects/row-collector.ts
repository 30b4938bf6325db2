/**
 * Exports and imports the rows of collections. The rows of a large collection are in separate records, which come
 * before the record of their object. An import can stage rows, which means to send them to the shard ahead of their
 * object.
 */

import { hasErrorCode, OpError } from "../../errors.js";
import { invalidArgument } from "../../input/arguments.js";
import { LIMITS } from "../../limits.js";
import { checkOptionsObject, checkWholeNumber, type Row } from "../../objects/collection.js";
import {
  type CallShardOperation,
  type EncodedCollection,
  type EncodedRecord,
  type EncodedRow,
  EXPORT_PAGE_LIMITS,
  maxEncodedRowBytes,
  type ObjectRecord,
} from "../../objects/operations.js";
import { encodeRowKey, type RowKey } from "../../objects/order.js";
import { decodeValue, EXACT_ENCODING, encodeWith, isPlain } from "../../objects/value.js";
import type { ShardId } from "../../types/ids.js";
import { checksumOf, DuplicateDetector } from "./duplicate-detector.js";
import { InFlightPageWindow, RowPagePrefetcher } from "./page-window.js";
import {
  checkSeparateCount,
  formatObjectName,
  isNonNullish,
  orphanedRecordsError,
  type RecordWarningHandler,
  splitIntoPages,
} from "./record-kinds.js";
import { decodeTimerFields, exportTimerRecords } from "./timer-transfer.js";

/** The memory limit for imported rows that wait in the client for their object's record. */
const HELD_BYTES_MAX = 64 * 1024 * 1024;
/** The memory overhead of one row besides its key and value. */
const ROW_BYTES = 200;
/**
 * How many collections are staged (sent ahead of their objects) concurrently, so that their log entries share disk
 * writes.
 */
const CONCURRENT_STAGES = 32;
/**
 * An import can send an object's rows ahead of the object, for example if they exceed one page. It sends them in
 * requests called parts. The target size of a part adapts to the latency, up to this many pages of
 * `EXPORT_PAGE_LIMITS.bytes`. A part is filled until it reaches the target size plus one page (`#stage`). The largest
 * part still fits into one log entry, even if its last row is 1 MiB in size.
 */
const PART_PAGES_MAX = 10;

/**
 * Yields the export records of one object: its separate timers and rows first, and then the object itself. The last
 * record states how many timers and rows were actually exported before it, because the object may change while it is
 * read.
 */
export async function* exportObjectRecords(
  operate: CallShardOperation,
  shardId: ShardId,
  record: EncodedRecord,
): AsyncGenerator<ObjectRecord> {
  const { collections, timers, hasMoreTimers, ...encoded } = record;
  let separateTimers = 0;
  for await (const part of hasMoreTimers === true ? exportTimerRecords(operate, shardId, record) : []) {
    separateTimers += part.timers?.length ?? 0;
    yield part;
  }
  const separateRows = new Map<string, number>();
  const { type, key, version } = encoded;
  for (const { name: collection, isLarge, last } of collections ?? []) {
    if (isLarge !== true) continue;
    const read = (after: RowKey | undefined) => operate(shardId, "rows", { type, key, collection, after, version });
    for await (const rows of readRows(read, last)) {
      separateRows.set(collection, (separateRows.get(collection) ?? 0) + rows.length);
      yield { type, key, collection, rows: rows.map(decodeRow) };
    }
  }
  const decoded = collections?.map(({ name, last, rows }) => [name, { last, rows: rows.map(decodeRow) }]);
  yield {
    ...encoded,
    state: decodeValue(encoded.state),
    ...decodeTimerFields(timers),
    ...(decoded && { collections: Object.fromEntries(decoded) }),
    ...(separateRows.size > 0 && { separateRows: Object.fromEntries(separateRows) }),
    ...(separateTimers > 0 && { separateTimers }),
  };
}

/**
 * Yields the rows of a large collection in pages. Appended rows have consecutive keys, so it prefetches pages by
 * guessing their first keys. That works only up to `last`, the last appended key.
 *
 * Where a prefetched page begins depends on timing, and such pages overlap. So the rows are divided into pages again,
 * at the points where a host would divide them. The records of an export therefore do not depend on the network.
 */
async function* readRows(read: (after: RowKey | undefined) => Promise<readonly EncodedRow[]>, last: number) {
  const numbered = async (after: number) => {
    const rows = await read(after);
    const end = rows.at(-1)?.[0];
    return { rows, last, upTo: typeof end === "number" ? end : Number.POSITIVE_INFINITY };
  };
  const ahead = new RowPagePrefetcher<Awaited<ReturnType<typeof numbered>>>();
  let [page, bytes]: [EncodedRow[], number] = [[], 0];
  let rows = await read(undefined);
  for (let after = rows.at(-1)?.[0]; after !== undefined; after = rows.at(-1)?.[0]) {
    for (const row of rows) {
      bytes += maxEncodedRowBytes(row);
      if (page.push(row) < EXPORT_PAGE_LIMITS.rows && bytes < EXPORT_PAGE_LIMITS.bytes) continue;
      yield page;
      [page, bytes] = [[], 0];
    }
    rows = typeof after === "number" ? (await ahead.page(after, numbered)).rows : await read(after);
  }
  if (page.length > 0) yield page;
}

function decodeRow([key, value, version]: EncodedRow): Row {
  return { key, value: decodeValue(value), ...(version !== undefined && { version }) };
}

interface Target {
  readonly shardId: ShardId;
  readonly type: string;
  readonly key: string;
}

/** The imported rows of one collection, which are collected until the record of their object is read. */
interface Gathered extends Target {
  readonly name: string;
  /** The location in the input of the collection's first record. */
  readonly place: string;
  readonly keys: DuplicateDetector;
  checksum: number;
  /** The rows that have not been sent to the shard yet. */
  rows: EncodedRow[];
  /** The encoded size of `rows`. */
  bytes: number;
  staged: { readonly id: string; parts: number } | undefined;
}

/** The collections of one imported object, with their rows. */
export interface ImportedRows {
  readonly collections: readonly EncodedCollection[];
  /**
   * The names of the collections that the import covers, and may therefore replace without a warning about lost rows. A
   * collection is covered if it has rows in the import, or if the object's record states a count for it in
   * `separateRows`.
   */
  readonly covered: readonly string[];
  /** The checksum of all rows. It does not depend on their order, or on how they were divided into records. */
  readonly checksum: number;
  readonly hasSeparate: boolean;
}

/** A shard's answer to whether it accepts rows for a collection of a given name. */
interface Acceptance {
  /** The shard's error if the object definition does not declare the collection, and otherwise undefined. */
  readonly refusal: OpError | undefined;
  /**
   * True if the shard can store the rows. It may have to store them as a collection that the object definition no
   * longer declares.
   */
  readonly isStorable: boolean;
}

/**
 * Collects the rows during one pass over the records of an import. Rows from separate records wait in memory and are
 * sent together with their object, because staging them (sending them ahead) costs a log entry. The rows are staged
 * only if they fill the transfer window or exceed the memory limit, or if they do not fit into one page with the
 * object's other rows.
 */
export class RowCollector {
  readonly #operate: CallShardOperation;
  readonly #writes: boolean;
  readonly #warn: RecordWarningHandler;
  /** The rows that wait for the record of their object. They are keyed by object, and then by collection name. */
  readonly #ahead = new Map<string, Map<string, Gathered>>();
  /** The collections that have rows in memory. */
  readonly #held = new Set<Gathered>();
  #heldBytes = 0;
  /**
   * Limits the size of one request that stages rows (sends them ahead of their object). All pages of the window go into
   * one request, instead of several concurrent ones. Concurrent requests could overtake each other, and a shard ignores
   * a part that overtakes an earlier part.
   */
  readonly #window = new InFlightPageWindow(PART_PAGES_MAX, 3);
  readonly #acceptances = new Map<string, Acceptance>();
  /**
   * The combinations of shard, row version and object type that the shard has accepted, so that each is checked once.
   */
  readonly #versions = new Set<string>();

  constructor(operate: CallShardOperation, writes: boolean, warn: RecordWarningHandler) {
    this.#operate = operate;
    this.#writes = writes;
    this.#warn = warn;
  }

  /** Adds a record that has only rows. */
  async addPart(shardId: ShardId, record: ObjectRecord, place: string): Promise<void> {
    const { type, key, collection, rows } = record;
    const target = { shardId, type, key };
    if (typeof collection !== "string")
      throw invalidArgument(`${formatObjectName(target)}: a record with rows needs the name of their collection`);
    const { refusal, isStorable } = await this.#acceptance(target, collection);
    if (!isStorable) throw refusal;
    const gathered = this.#gathered(target, collection, place);
    await this.#add(gathered, rows === null ? [] : rows);
    if (gathered.bytes >= this.#window.size * EXPORT_PAGE_LIMITS.bytes) await this.#stage(gathered);
    while (this.#heldBytes > HELD_BYTES_MAX) {
      const oldest: Gathered[] = [];
      for (const held of this.#held) if (oldest.push(held) === CONCURRENT_STAGES) break;
      await Promise.all(oldest.map((held) => this.#stage(held)));
    }
  }

  /** Returns the collections of an object's record, with the rows that came before it. */
  async collectionsOf(target: Target, record: ObjectRecord, place: string): Promise<ImportedRows> {
    if (this.#ahead.size === 0 && !isNonNullish(record.collections ?? record.separateRows)) {
      return { collections: [], covered: [], checksum: 0, hasSeparate: false };
    }
    const what = formatObjectName(target);
    const all = record.collections ?? {};
    if (!isPlain(all))
      throw invalidArgument(`collections of ${what} must be an object, such as { name: { rows: […] } }`);
    const separate = [...(this.#ahead.get(what)?.values() ?? [])];
    const hasSeparate = separate.some(({ keys }) => keys.size > 0);
    const covered = checkCounts(record, separate);
    const given = new Map(Object.entries(all).filter(([, fields]) => isNonNullish(fields)));
    const collections: EncodedCollection[] = [];
    let [bytes, checksum] = [0, 0];
    for (const name of new Set([...given.keys(), ...separate.map((gathered) => gathered.name)])) {
      const fields = checkOptionsObject(given.get(name) ?? {}, `${name} of ${what}`, ["last", "rows"]);
      const last = checkWholeNumber(fields["last"] ?? 0, `last of ${name} of ${what}`);
      const gathered = this.#gathered(target, name, place);
      await this.#add(gathered, fields["rows"] ?? []);
      const { refusal, isStorable } = await this.#acceptance(target, name);
      const hasRows = gathered.keys.size > 0;
      // An export writes the field `last` for every collection, so a collection without `last` was not written by an
      // export. Reject such a collection if the definition lacks it: its name is more likely a misspelling than a
      // collection that the definition no longer declares.
      if (refusal !== undefined && (!isNonNullish(fields["last"]) || (hasRows && !isStorable))) throw refusal;
      if (!isStorable) continue;
      if (refusal !== undefined && hasRows) {
        const effect = "its rows are stored, but commands see them only if the definition names it again";
        this.#warn(gathered.place, `${target.type} has no collection ${JSON.stringify(name)}: ${effect}`);
      }
      if (bytes + gathered.bytes > EXPORT_PAGE_LIMITS.bytes) await this.#stage(gathered);
      bytes += gathered.bytes;
      checksum = (checksum + checksumOf(name, `${last} ${gathered.checksum}`)) | 0;
      if (hasRows) covered.push(name);
      const { staged } = gathered;
      const rows = this.#take(gathered);
      collections.push({ name, last, rows, ...(staged && { staged }), ...(refusal && { isRetired: true as const }) });
    }
    this.#ahead.delete(what);
    return { collections, covered, checksum, hasSeparate };
  }

  /**
   * Must be called at the end of the input. Rows in separate records must be followed by the record with their object's
   * state. Throws if that record has not followed. `hasCome` says whether the object's record came earlier in the
   * input, and affects only the advice in the error.
   */
  end(hasCome: (what: string) => boolean): void {
    for (const [what, collections] of this.#ahead) {
      for (const { place } of collections.values()) throw orphanedRecordsError("rows", what, place, hasCome(what));
    }
  }

  #gathered({ shardId, type, key }: Target, name: string, place: string): Gathered {
    const ofObject = this.#ahead.getOrInsertComputed(formatObjectName({ type, key }), () => new Map());
    return ofObject.getOrInsertComputed(name, () => ({
      shardId,
      type,
      key,
      name,
      place,
      keys: new DuplicateDetector(),
      checksum: 0,
      rows: [],
      bytes: 0,
      staged: undefined,
    }));
  }

  /**
   * Adds rows to a collection. A row may repeat a row of an earlier record if the value is the same. Such a duplicate
   * is harmless, and the row counts once.
   */
  async #add(gathered: Gathered, given: unknown): Promise<void> {
    const what = `${gathered.name} of ${formatObjectName(gathered)}`;
    for (const row of encodeRows(given, what)) {
      const [key, value, version] = row;
      if (version !== undefined) await this.#checkVersion(gathered, version);
      const name = `${typeof key} ${key}`;
      const checksum = checksumOf(version === undefined ? name : `${version} ${name}`, value);
      const earlier = gathered.keys.add(name, [checksum, value.length]);
      if (earlier?.[0] === checksum && earlier[1] === value.length) continue;
      if (earlier !== undefined)
        throw invalidArgument(`row ${JSON.stringify(key)} of ${what} occurs twice, with different values`);
      gathered.checksum = (gathered.checksum + checksum) | 0;
      if (!this.#writes) continue;
      if (gathered.rows.push(row) === 1) this.#held.add(gathered);
      gathered.bytes += maxEncodedRowBytes(row);
      this.#heldBytes += maxEncodedRowBytes(row) + ROW_BYTES;
    }
  }

  async #checkVersion({ shardId, type, name: collection }: Gathered, rowVersion: number): Promise<void> {
    const kind = `${shardId} ${rowVersion} ${type}`;
    if (this.#versions.has(kind)) return;
    const nothing = { id: "", part: 0, rows: [], isRetired: true as const };
    await this.#operate(shardId, "stage", { type, collection, rowVersion, ...nothing });
    this.#versions.add(kind);
  }

  #take(gathered: Gathered): EncodedRow[] {
    const { rows, bytes } = gathered;
    this.#held.delete(gathered);
    this.#heldBytes -= bytes + rows.length * ROW_BYTES;
    gathered.rows = [];
    gathered.bytes = 0;
    return rows;
  }

  /**
   * Asks the shard whether its object definition declares the collection, and if not, whether it can store the rows
   * anyway.
   */
  async #acceptance({ shardId, type }: Target, collection: string): Promise<Acceptance> {
    const kind = `${shardId} ${type} ${collection}`;
    const known = this.#acceptances.get(kind);
    if (known !== undefined) return known;
    const ask = (more: Pick<EncodedCollection, "isRetired">): Promise<OpError | undefined> =>
      this.#operate(shardId, "stage", { type, collection, id: "", part: 0, rows: [], ...more }).then(
        () => undefined,
        (error) => {
          if (hasErrorCode(error, "DL_ERR_INVALID_ARGUMENT") && error.reason === undefined) return error;
          throw error;
        },
      );
    const refusal = await ask({});
    const acceptance = { refusal, isStorable: refusal === undefined || (await ask({ isRetired: true })) === undefined };
    this.#acceptances.set(kind, acceptance);
    return acceptance;
  }

  async #stage(gathered: Gathered): Promise<void> {
    const { shardId, type, key, name: collection } = gathered;
    // Rows are sent once they fill the window, so they usually exceed it slightly. A part may therefore be one page larger
    // than the window, which avoids an extra request for that small remainder.
    const partBytes = (): number => (this.#window.size + 1) * EXPORT_PAGE_LIMITS.bytes;
    for (const rows of splitIntoPages(this.#take(gathered), maxEncodedRowBytes, partBytes)) {
      const bytes = rows.reduce((sum, row) => sum + maxEncodedRowBytes(row), 0);
      gathered.staged ??= { id: crypto.randomUUID(), parts: 0 };
      const { id, parts: part } = gathered.staged;
      // `isRetired` makes the shard accept the rows even if the definition lacks their collection. Whether such a
      // collection is allowed is decided later, with the object's record. Hosts ignore `key`, but after a split the
      // client uses it to find the shard that needs the rows (import-route.ts).
      const staged = { type, key, collection, id, part, rows, isRetired: true as const };
      // Count only whole pages, because a small request says nothing about the bandwidth.
      await this.#window.carry(Math.floor(bytes / EXPORT_PAGE_LIMITS.bytes), this.#operate(shardId, "stage", staged));
      gathered.staged.parts += 1;
    }
  }
}

/**
 * Compares the number of rows in each collection's separate records with the count in `record.separateRows`, and throws
 * if they differ. Returns the names of the collections that have a count in `separateRows`.
 */
function checkCounts(record: ObjectRecord, separate: readonly Gathered[]): string[] {
  const { separateRows } = record;
  if (!isNonNullish(separateRows)) return [];
  const what = formatObjectName(record);
  if (!isPlain(separateRows))
    throw invalidArgument(`separateRows of ${what} must be an object, such as { messages: 9000 }`);
  const stated = new Map(Object.entries(separateRows).filter(([, count]) => isNonNullish(count)));
  const found = new Map(separate.map(({ name, keys }) => [name, keys.size]));
  for (const name of new Set([...stated.keys(), ...found.keys()])) {
    checkSeparateCount("rows", `${name} of ${what}`, stated.get(name) ?? 0, found.get(name) ?? 0);
  }
  return [...stated.keys()];
}

function encodeRows(rows: unknown, what: string): EncodedRow[] {
  if (!Array.isArray(rows)) throw invalidArgument(`the rows of ${what} must be a list, such as [{ key, value }, …]`);
  const keys = new Set<string>();
  return Array.from(rows, (row) => {
    const { key, value, version } = checkOptionsObject(row, `a row of ${what}`, ["key", "value", "version"]);
    const encoded = encodeRowKey(key, `a key of ${what}`);
    const place = `row ${JSON.stringify(key)} of ${what}`;
    if (keys.size === keys.add(encoded).size) throw invalidArgument(`${place} occurs twice`);
    if (value === undefined) throw invalidArgument(`${place} has no value`);
    const bytes = encodeWith(value, place, EXACT_ENCODING);
    if (bytes.length <= LIMITS.objectRowBytesMax) {
      return isNonNullish(version)
        ? [key as RowKey, bytes, checkWholeNumber(version, `the version of ${place}`)]
        : [key as RowKey, bytes];
    }
    throw new OpError(
      "DL_ERR_PAYLOAD_TOO_BIG",
      `${place} has ${bytes.length} bytes, at most ${LIMITS.objectRowBytesMax}`,
    );
  });
}
