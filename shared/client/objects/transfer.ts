/** Export and import of the objects of a keyspace, page by page. */

import { invalid } from "../../codec/arguments.js";
import { refusesUntypedRecord } from "../../codec/older-peers.js";
import { copyError, detailOf, hasReason, isOpError, OpError } from "../../errors.js";
import { LIMITS } from "../../limits.js";
import { checkKey, checkState, TIME_MAX_MS } from "../../objects/define.js";
import {
  type EncodedRecord,
  type EncodedTimer,
  type ObjectRecord,
  type Operate,
  PAGE,
  sizeOfParts,
} from "../../objects/operations.js";
import { EXACT, encodeValue, encodeWith } from "../../objects/value.js";
import type { ShardId } from "../../types/ids.js";
import { errorWithOutcome } from "../../wire/grpc-status.js";
import { RowImport, recordsOf } from "./row-transfer.js";
import { isTimerPart, TimerImport } from "./timer-transfer.js";

export type { Operate };

/** Upper bound of the names and numbers of an encoded record. */
const RECORD_BYTES = 64;

type Records = AsyncIterable<ObjectRecord> | Iterable<ObjectRecord>;

/** Options of an import. */
export interface ImportOptions {
  /** Overwrites objects that exist. Default false. */
  readonly replace?: boolean;
  /** Makes all checks and writes nothing, so both counts are 0. Default false. */
  readonly dryRun?: boolean;
  /** Names the record that was just read, for errors. `position` counts from 1. Default: "record 7". */
  readonly placeOf?: (position: number) => string;
}

/** The result of an import. */
export interface ImportCounts {
  readonly imported: number;
  /** Objects that existed already, or that a command changed while they were replaced. */
  readonly skipped: number;
}

export async function* exportShard(
  operate: Operate,
  shardId: ShardId,
  only: string | undefined,
): AsyncGenerator<ObjectRecord> {
  const types = only === undefined ? Object.keys((await operate(shardId, "status", undefined)).objects) : [only];
  for (const type of types.sort()) {
    let after: string | undefined;
    do {
      const page: readonly EncodedRecord[] = await operate(shardId, "export", { type, after, exact: true });
      for (const record of page) yield* recordsOf(operate, shardId, record);
      after = page.at(-1)?.key;
    } while (after !== undefined);
  }
}

/** Writes a page, and resolves to the number of objects that were written. */
type WritePage = (shardId: ShardId, page: readonly EncodedRecord[]) => Promise<number>;

interface Page {
  readonly records: EncodedRecord[];
  /** Place of the first record. */
  readonly place: string;
  bytes: number;
}

/**
 * An array is checked completely before anything is written. Other sources can be read only once, so each record is
 * checked when it is read. An error names its record, and how many objects were written before it.
 */
export async function importRecords(
  records: Records,
  shards: ImportTarget,
  { dryRun = false, placeOf = (position) => `record ${position}` }: ImportOptions = {},
): Promise<ImportCounts> {
  const run = new Import({ ...shards, placeOf });
  if (dryRun || Array.isArray(records)) await run.pass(records, false);
  return dryRun ? { imported: 0, skipped: 0 } : await run.pass(records, true);
}

export interface ImportTarget {
  readonly shardOf: (key: string) => Promise<ShardId>;
  readonly write: WritePage;
  readonly operate: Operate;
  /** Like `operate`, but asks no other replica if a host is too old for the operation. Default: `operate`. */
  readonly operateOnce?: Operate;
}

interface ImportParts extends ImportTarget {
  readonly placeOf: (position: number) => string;
}

class Import {
  readonly #parts: ImportParts;
  readonly #pages = new Map<ShardId, Page>();
  /** The kinds of records that a shard has accepted. */
  readonly #accepted = new Set<string>();
  /** The types that have indexes, by shard. */
  readonly #indexed = new Map<ShardId, readonly string[]>();
  /** Shards whose host lacks `checkImport`. */
  readonly #older = new Set<ShardId>();
  #writes = false;
  #imported = 0;
  /** Number of records in the page that is being written. */
  #writing = 0;

  constructor(parts: ImportParts) {
    this.#parts = parts;
  }

  async pass(records: Records, writes: boolean): Promise<ImportCounts> {
    const rows = new RowImport(this.#parts.operate, writes);
    const timers = new TimerImport(this.#parts.operate);
    let position = 0;
    let total = 0;
    this.#writes = writes;
    try {
      for await (const given of records) {
        position += 1;
        const place = this.#parts.placeOf(position);
        const placed = (error: unknown): Promise<never> => Promise.reject(reworded(error, place));
        if ((given?.collection ?? given?.rows ?? null) !== null) {
          await rows.addPart(given, this.#parts.shardOf).catch(placed);
          continue;
        }
        if (isTimerPart(given)) {
          await (async () => timers.addPart(given))().catch(placed);
          continue;
        }
        total += 1;
        const { shardId, record } = await this.#check(given, rows).catch(placed);
        const [first, ...later] = await timers.pagesOf(shardId, given).catch(placed);
        const whole = first === undefined ? record : { ...record, timers: first };
        if (writes && later.length > 0) await this.#writeAlone(shardId, { records: [whole], place, bytes: 0 }, later);
        else if (writes || (await this.#hasIndexes(shardId, record.type))) await this.#add(shardId, whole, place);
      }
      rows.end();
      timers.end();
      for (const [shardId, page] of this.#pages) await this.#write(shardId, page);
    } catch (error) {
      throw this.#withCount(error);
    }
    return { imported: this.#imported, skipped: total - this.#imported };
  }

  async #check(given: ObjectRecord, rows: RowImport): Promise<{ shardId: ShardId; record: EncodedRecord }> {
    const record = encodeRecord(given);
    const shardId = await this.#parts.shardOf(record.key);
    const kind = `${shardId} ${record.version} ${record.wakeAt === undefined} ${record.type}`;
    if (!this.#accepted.has(kind)) await this.#askShard(shardId, [record]);
    this.#accepted.add(kind);
    const collections = await rows.collectionsOf({ shardId, type: record.type, key: record.key }, given.collections);
    return { shardId, record: collections.length === 0 ? record : { ...record, collections } };
  }

  /** An index function may throw for any state, so a host must check each record of such a type. */
  async #hasIndexes(shardId: ShardId, type: string): Promise<boolean> {
    if (!this.#indexed.has(shardId)) {
      const { indexes = [] } = await this.#parts.operate(shardId, "status", undefined);
      this.#indexed.set(
        shardId,
        indexes.map((index) => index.type),
      );
    }
    return this.#indexed.get(shardId)?.includes(type) === true;
  }

  /** Only a host knows whether its module has the type, the version and an alarm. */
  async #askShard(shardId: ShardId, records: readonly EncodedRecord[]): Promise<void> {
    const { operate, operateOnce = operate } = this.#parts;
    try {
      if (this.#older.has(shardId)) await this.#askOlderShard(shardId, records);
      else await operateOnce(shardId, "checkImport", { records, replace: false });
    } catch (error) {
      if (hasReason(error, "unknownOperation") && !this.#older.has(shardId)) {
        this.#older.add(shardId);
        return await this.#askShard(shardId, records);
      }
      // Whatever became of the call, it has written nothing.
      throw isOpError(error) ? errorWithOutcome(error, "rejected") : error;
    }
  }

  /**
   * Hosts before 0.4 have no dry run. But they check the records of a page in order before they write any, so a page
   * that ends with a wrong record checks those before it.
   */
  async #askOlderShard(shardId: ShardId, records: readonly EncodedRecord[]): Promise<void> {
    const last = { type: "", key: records[0]?.key === "" ? "last" : "", state: encodeValue({}, "state") };
    try {
      await this.#parts.write(shardId, [...records, last]);
    } catch (error) {
      if (isOpError(error) && refusesUntypedRecord(detailOf(error), last.key)) return;
      throw error;
    }
    throw new OpError("DL_ERR_INTERNAL", `shard ${shardId} has accepted an object without a type`);
  }

  /** A page ends before it passes its size, so only a single large object exceeds it. */
  async #add(shardId: ShardId, record: EncodedRecord, place: string): Promise<void> {
    const stateBytes = record.state.length + (record.exact?.length ?? 0) + sizeOfParts(record);
    const bytes = stateBytes + Buffer.byteLength(record.type + record.key) + RECORD_BYTES;
    const open = this.#pages.get(shardId);
    if (open !== undefined && (open.records.length === PAGE.records || open.bytes + bytes > PAGE.bytes)) {
      await this.#write(shardId, open);
    }
    const page = this.#pages.get(shardId) ?? { records: [], place, bytes: 0 };
    this.#pages.set(shardId, page);
    page.records.push(record);
    page.bytes += bytes;
  }

  /** Only with a page of its own is it known whether the object was written, and so is to get its further timers. */
  async #writeAlone(shardId: ShardId, page: Page, later: readonly EncodedTimer[][]): Promise<void> {
    const open = this.#pages.get(shardId);
    if (open !== undefined) await this.#write(shardId, open);
    const before = this.#imported;
    await this.#write(shardId, page);
    const [{ type, key } = { type: "", key: "" }] = page.records;
    for (const timers of this.#imported > before ? later : []) {
      await this.#parts.operate(shardId, "setTimers", { type, key, timers }).catch((error: unknown) => {
        throw reworded(error, `${page.place} is written, but lacks some of its timers`);
      });
    }
  }

  async #write(shardId: ShardId, { records, place }: Page): Promise<void> {
    this.#pages.delete(shardId);
    this.#writing = records.length;
    try {
      if (this.#writes) this.#imported += await this.#parts.write(shardId, records);
      else await this.#askShard(shardId, records);
    } catch (error) {
      throw reworded(error, `the page for shard ${shardId} that begins at ${place}`);
    }
    this.#writing = 0;
  }

  #withCount(error: unknown): unknown {
    if (!isOpError(error)) return error;
    const { outcome } = error;
    const unsure = outcome === "unknown" && this.#writing > 0 ? `, and perhaps the ${this.#writing} of this page` : "";
    const count = this.#imported === 0 && unsure === "" ? "nothing was" : `${this.#imported} objects were`;
    return copyError(error, { detail: `${detailOf(error)}; ${count} imported${unsure}`, cause: error });
  }
}

/** Makes the checks that need no definition. A null, as databases give it, means that the field is missing. */
function encodeRecord(given: ObjectRecord): EncodedRecord {
  const { type, key, state: value, version = null, wakeAt = null } = Object(given);
  checkKey(key);
  const what = `${String(type)} ${JSON.stringify(key)}`;
  const state = encodeValue(checkState(value, `the state of ${what}`), "state");
  if (state.length > LIMITS.objectStateBytesMax) {
    throw new OpError(
      "DL_ERR_PAYLOAD_TOO_BIG",
      `${what} has ${state.length} bytes, at most ${LIMITS.objectStateBytesMax}`,
    );
  }
  if (version !== null && typeof version !== "number") throw invalid(`the version of ${what} must be a number`);
  if (wakeAt !== null && !(typeof wakeAt === "number" && wakeAt <= TIME_MAX_MS)) {
    throw invalid(`wakeAt of ${what} is ${String(wakeAt)}, expected a number of milliseconds since 1970`);
  }
  const exact = encodeWith(value, "state", EXACT);
  const states = Buffer.compare(exact, state) === 0 ? { state } : { state, exact };
  return { type, key, ...states, ...(version !== null && { version }), ...(wakeAt !== null && { wakeAt }) };
}

/** Puts the place before the detail of an error. */
function reworded(error: unknown, place: string): unknown {
  if (!isOpError(error)) return error;
  const detail = detailOf(error);
  return copyError(error, { detail: detail === "" ? place : `${place}: ${detail}` });
}
