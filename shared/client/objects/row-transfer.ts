/** The rows of collections in an export and an import. The rows of a large collection come before their object. */
import { invalid } from "../../codec/arguments.js";
import { OpError } from "../../errors.js";
import { LIMITS } from "../../limits.js";
import { countOf, optionsOf, type Row } from "../../objects/collection.js";
import { checkKey } from "../../objects/define.js";
import {
  type EncodedCollection,
  type EncodedRecord,
  type EncodedRow,
  type ObjectRecord,
  type Operate,
  PAGE,
  sizeOfRow,
} from "../../objects/operations.js";
import { encodeRowKey, type RowKey } from "../../objects/order.js";
import { decodeValue, EXACT, encodeWith, isPlain } from "../../objects/value.js";
import type { ShardId } from "../../types/ids.js";
import { timerFields, timerRecords } from "./timer-transfer.js";

/** Yields the records of one object. */
export async function* recordsOf(
  operate: Operate,
  shardId: ShardId,
  record: EncodedRecord,
): AsyncGenerator<ObjectRecord> {
  const { collections, timers, hasMoreTimers, ...encoded } = record;
  if (hasMoreTimers === true) yield* timerRecords(operate, shardId, record);
  const { type, key } = encoded;
  for (const { name: collection, isLarge } of collections ?? []) {
    for (let after: RowKey | undefined; isLarge === true; ) {
      const rows: readonly EncodedRow[] = await operate(shardId, "rows", { type, key, collection, after });
      after = rows.at(-1)?.[0];
      if (after === undefined) break;
      yield { type, key, collection, rows: rows.map(decodeRow) };
    }
  }
  const decoded = collections?.map(({ name, last, rows }) => [name, { last, rows: rows.map(decodeRow) }]);
  yield {
    ...encoded,
    state: decodeValue(encoded.state),
    ...timerFields(timers),
    ...(decoded && { collections: Object.fromEntries(decoded) }),
  };
}

function decodeRow([key, value]: EncodedRow): Row {
  return { key, value: decodeValue(value) };
}

interface Target {
  readonly shardId: ShardId;
  readonly type: string;
  readonly key: string;
}

/** The rows of one pass over the records of an import. */
export class RowImport {
  readonly #operate: Operate;
  readonly #writes: boolean;
  /** Rows that wait for their object, by object and collection. */
  readonly #ahead = new Map<string, Map<string, { readonly id: string; parts: number }>>();
  /** The collections that a shard has accepted. */
  readonly #accepted = new Set<string>();

  constructor(operate: Operate, writes: boolean) {
    this.#operate = operate;
    this.#writes = writes;
  }

  /** Takes a record that has only rows. */
  async addPart(record: ObjectRecord, shardOf: (key: string) => Promise<ShardId>): Promise<void> {
    const { type, key, collection, rows } = record;
    checkKey(key);
    const target = { shardId: await shardOf(key), type, key };
    if (typeof collection !== "string" || record.state !== undefined || record.collections !== undefined) {
      throw invalid(`${nameOf(target)}: a record with rows needs the name of their collection, and has no state`);
    }
    await this.#check(target, collection);
    await this.#stage(target, collection, encodeRows(rows, `${collection} of ${nameOf(target)}`));
  }

  /** Returns the collections of an object's record, with the rows that came before it. */
  async collectionsOf(target: Target, given: unknown): Promise<EncodedCollection[]> {
    const what = nameOf(target);
    const all = given ?? {};
    if (!isPlain(all)) throw invalid(`collections of ${what} must be an object, such as { name: { rows: […] } }`);
    const collections: EncodedCollection[] = [];
    let bytes = 0;
    for (const name of new Set([...Object.keys(all), ...(this.#ahead.get(what)?.keys() ?? [])])) {
      const fields = optionsOf(Object.hasOwn(all, name) ? all[name] : {}, `${name} of ${what}`, ["last", "rows"]);
      const last = countOf(fields["last"] ?? 0, `last of ${name} of ${what}`);
      const rows = encodeRows(fields["rows"] ?? [], `${name} of ${what}`);
      await this.#check(target, name);
      bytes += rows.reduce((sum, row) => sum + sizeOfRow(row), 0);
      if (bytes > PAGE.bytes) await this.#stage(target, name, rows.splice(0));
      const staged = this.#ahead.get(what)?.get(name);
      collections.push({ name, last, rows, ...(staged !== undefined && staged.parts > 0 && { staged }) });
    }
    this.#ahead.delete(what);
    return collections;
  }

  /** Throws if rows are left whose object has not come. */
  end(): void {
    for (const what of this.#ahead.keys())
      throw invalid(`there are rows of ${what}, but no record with its state after them`);
  }

  /** A host of version 0.2 would ignore the rows in a record, but refuses this call. */
  async #check({ shardId, type }: Target, collection: string): Promise<void> {
    const kind = `${shardId} ${type} ${collection}`;
    if (!this.#accepted.has(kind))
      await this.#operate(shardId, "stage", { type, collection, id: "", part: 0, rows: [] });
    this.#accepted.add(kind);
  }

  async #stage(target: Target, collection: string, rows: readonly EncodedRow[]): Promise<void> {
    const ofObject = this.#ahead.get(nameOf(target)) ?? new Map();
    const staged = ofObject.get(collection) ?? { id: crypto.randomUUID(), parts: 0 };
    this.#ahead.set(nameOf(target), ofObject.set(collection, staged));
    for (const page of this.#writes ? pagesOf(rows) : []) {
      const { shardId, type } = target;
      await this.#operate(shardId, "stage", { type, collection, id: staged.id, part: staged.parts, rows: page });
      staged.parts += 1;
    }
  }
}

function nameOf({ type, key }: Target): string {
  return `${String(type)} ${JSON.stringify(key)}`;
}

function* pagesOf(rows: readonly EncodedRow[]): Generator<readonly EncodedRow[]> {
  let start = 0;
  let bytes = 0;
  for (const [at, row] of rows.entries()) {
    bytes += sizeOfRow(row);
    if (bytes < PAGE.bytes && at < rows.length - 1) continue;
    yield rows.slice(start, at + 1);
    start = at + 1;
    bytes = 0;
  }
}

function encodeRows(rows: unknown, what: string): EncodedRow[] {
  if (!Array.isArray(rows)) throw invalid(`the rows of ${what} must be a list, such as [{ key, value }, …]`);
  const keys = new Set<string>();
  return Array.from(rows, (row) => {
    const { key, value } = optionsOf(row, `a row of ${what}`, ["key", "value"]);
    const encoded = encodeRowKey(key, `a key of ${what}`);
    const place = `row ${JSON.stringify(key)} of ${what}`;
    if (keys.size === keys.add(encoded).size) throw invalid(`${place} occurs twice`);
    if (value === undefined) throw invalid(`${place} has no value`);
    const bytes = encodeWith(value, place, EXACT);
    if (bytes.length <= LIMITS.objectRowBytesMax) return [key as RowKey, bytes];
    throw new OpError(
      "DL_ERR_PAYLOAD_TOO_BIG",
      `${place} has ${bytes.length} bytes, at most ${LIMITS.objectRowBytesMax}`,
    );
  });
}
