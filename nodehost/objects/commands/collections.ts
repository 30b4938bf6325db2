/**
 * The collection objects that commands and queries receive. They validate and encode the application's keys and values,
 * and store the rows in a `RowsDraft`.
 *
 * Invariant: a method that throws has changed nothing, so a command may catch the error and continue.
 */
import { LIMITS } from "../../../shared/limits.js";
import { type Collection, checkWholeNumber, type ListOptions, type Row } from "../../../shared/objects/collection.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { decodeRowKey, encodeRowKey } from "../../../shared/objects/order.js";
import { decodeValue, type ValueEncoding, ValueWriter } from "../../../shared/objects/value.js";
import { Mistake } from "../drafts/draft-node.js";
import type { RowsDraft } from "../drafts/rows-draft.js";
import { hasCollectionMigration, migrateRow } from "../releases/row-migration.js";
import { bytesOfRow, latin1Of } from "../state/formats/stored-object.js";
import type { FetchedRows } from "./fetched-rows.js";
import { listRangeOf } from "./list-range.js";
import type { Method, MethodRunResult } from "./method.js";

/** What a collection needs from the run of the command or query that uses it. */
export interface CollectionRunContext {
  readonly method: Method;
  readonly result: Pick<MethodRunResult, "removed">;
  readonly rows: RowsDraft;
  /** Undefined in a query, which stores nothing anyway. */
  readonly fetched: FetchedRows | undefined;
  readonly draft: ValueEncoding["draft"];
  /**
   * Throws if the run has ended, or if `writes` is true and the run may not write. `what` names the method of the
   * collection.
   */
  check(what: string, writes: boolean): void;
  /** Called when `migrate` has made up a value of a row. `key` is encoded. */
  onMadeUpRow(collection: string, key: string, row: string): void;
}

/** Creates the collection objects that one run of a command or query receives, by name. */
export function openCollectionsForRun(
  definition: ObjectDefinition,
  owner: CollectionRunContext,
): Record<string, Collection> {
  const collections: Record<string, Collection> = {};
  for (const name of Object.keys(definition.collections ?? {})) collections[name] = new OpenCollection(name, owner);
  return Object.freeze(collections);
}

class OpenCollection implements Collection {
  readonly #name: string;
  readonly #owner: CollectionRunContext;
  /** The collection's last key before the command. Undefined until the command changes a row. */
  #lastBefore: number | undefined;
  /** The rows of a followed collection that the command has deleted. Setting one of them again only changes it. */
  #deleted: Set<string> | undefined;

  constructor(name: string, owner: CollectionRunContext) {
    this.#name = name;
    this.#owner = owner;
  }

  get size(): number {
    this.#begin("size", false);
    return this.#owner.rows.head(this.#name).size;
  }

  get(key: unknown): unknown {
    const encoded = encodeRowKey(key, `the key of ${this.#begin("get", false)}`);
    this.#owner.fetched?.beginCall();
    const row = this.#owner.rows.get(this.#name, encoded);
    return row === undefined ? undefined : this.#decoded(encoded, row);
  }

  list(options = {} as ListOptions): Row[] {
    const what = this.#begin("list", false);
    const { rows } = this.#owner;
    const range = listRangeOf(rows, this.#name, options, what);
    const count = checkWholeNumber(options.limit, `limit of ${what}`, LIMITS.objectListRowsMax);
    const keys = rows.keys(this.#name, range, count);
    let bytes = 0;
    this.#owner.fetched?.beginCall();
    return keys.map((key) => {
      const row = rows.get(this.#name, key) ?? "";
      bytes += row.length;
      if (bytes <= LIMITS.objectListBytesMax) return { key: decodeRowKey(key), value: this.#decoded(key, row) };
      throw new Mistake(`${what} reads more than ${LIMITS.objectListBytesMax} bytes: give a smaller limit`);
    });
  }

  set(key: unknown, value: unknown): void {
    const what = this.#begin("set", true);
    const encoded = encodeRowKey(key, `the key of ${what}`);
    if (this.#isFollowed()) this.#checkReachesReaders(key, encoded, what);
    const row = this.#encoded(value, what);
    this.#put(encoded, row);
    this.#owner.fetched?.onSet(this.#name, encoded, row, value);
  }

  append(value: unknown): number {
    const what = this.#begin("append", true);
    // Encoding may run code of the application, such as a getter, which could itself append a row. So the key is chosen
    // afterwards.
    const row = this.#encoded(value, what);
    const key = this.#owner.rows.head(this.#name).last + 1;
    if (!Number.isSafeInteger(key)) throw new Mistake(`${what} has no key left after ${key - 1}`);
    this.#put(encodeRowKey(key, what), row);
    return key;
  }

  delete(key: unknown): boolean {
    const encoded = encodeRowKey(key, `the key of ${this.#begin("delete", true)}`);
    const existed = this.#put(encoded, "");
    if (existed && this.#isFollowed()) {
      this.#deleted ??= new Set();
      this.#deleted.add(encoded);
    }
    return existed;
  }

  clear(): void {
    this.#begin("clear", true);
    this.#owner.rows.clear(this.#name);
    this.#owner.fetched?.onWrite(this.#name, undefined, "");
  }

  #decoded(key: string, row: string): unknown {
    const { method, result, rows } = this.#owner;
    const { definition } = method;
    const encoded = bytesOfRow(row);
    const from = hasCollectionMigration(definition, this.#name) ? rows.versionOf(this.#name, key) : undefined;
    if (from === undefined || from === definition.version) return this.#handOut(key, encoded, decodeValue(encoded));
    const { value: bytes, isMadeUp } = migrateRow(definition, this.#name, {
      key: decodeRowKey(key),
      bytes: encoded,
      from,
    });
    const migrated = decodeValue(bytes);
    if (result.removed) return migrated;
    // The run may pass on an id or a time that `migrate` has made, so the next call must find the same row.
    if (isMadeUp) {
      const stored = this.#encoded(migrated, `${this.#name}.migrate`);
      this.#owner.onMadeUpRow(this.#name, key, stored);
      if (method.kind !== "query") this.#put(key, stored);
    }
    return this.#handOut(key, bytes, migrated);
  }

  #handOut(key: string, bytes: Uint8Array, value: unknown): unknown {
    const { fetched } = this.#owner;
    return fetched === undefined ? value : fetched.add(this.#name, key, bytes, value);
  }

  #isFollowed(): boolean {
    return this.#owner.method.definition.collections?.[this.#name]?.follow === true;
  }

  /**
   * Throws if `set` would add a row that `follow` does not deliver. A reader only moves forward over whole numbers, and
   * may already be at the last key. The rows of one command appear together, so their order does not matter.
   */
  #checkReachesReaders(key: unknown, encoded: string, what: string): void {
    const { rows } = this.#owner;
    const last = this.#lastBefore ?? rows.head(this.#name).last;
    if (typeof key === "number" && Number.isSafeInteger(key) && key > last) return;
    if (this.#deleted?.has(encoded) === true || rows.get(this.#name, encoded) !== undefined) return;
    const problem = `adds a row that follow would miss, because its key is not a whole number above ${last}`;
    throw new Mistake(`${what} ${problem}: use append, or a collection without follow`);
  }

  /** Checks that the collection's method may be called now, and returns its full name for error messages. */
  #begin(method: string, writes: boolean): string {
    const what = `${this.#name}.${method}`;
    this.#owner.check(what, writes);
    return what;
  }

  /**
   * Sets a row, or deletes it if `row` is "". The exact size of the outcome is checked after the command; the rough
   * check here stops an endless loop before it costs much memory.
   */
  #put(key: string, row: string): boolean {
    const { rows, fetched } = this.#owner;
    this.#lastBefore ??= rows.head(this.#name).last;
    fetched?.onWrite(this.#name, key, row);
    if (rows.bytes <= LIMITS.objectOutcomeBytesMax) return rows.set(this.#name, key, row);
    throw new Mistake(outcomeTooLargeMessage(`the command that changes ${this.#name}`));
  }

  #encoded(value: unknown, what: string): string {
    return encodeRow(value, `the row of ${what}`, this.#owner);
  }
}

/** Returns the error message for a command that writes more bytes than an outcome may have. */
export function outcomeTooLargeMessage(what: string): string {
  return `${what} writes more than ${LIMITS.objectOutcomeBytesMax} bytes: write the rest in a later command`;
}

function encodeRow(value: unknown, what: string, { draft }: CollectionRunContext): string {
  if (value === undefined) throw new Mistake(`${what} is undefined: store null, or delete the row`);
  const writer = new ValueWriter(8 * LIMITS.objectRowBytesMax).begin(what, { exact: true, strict: true, draft });
  const bytes = writer.value(value).finish();
  if (bytes.length <= LIMITS.objectRowBytesMax) return latin1Of(bytes);
  throw new Mistake(`${what} has ${bytes.length} bytes, at most ${LIMITS.objectRowBytesMax}`);
}
