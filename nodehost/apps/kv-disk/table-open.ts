/**
 * Opens the LMDB of a kv-disk table, which is checked after a crash (nodehost/lmdb). A small table is also compared with
 * its stored count and hash after a clean stop, because that is quick.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { RootDatabase } from "lmdb";
import { errorText, OpError } from "../../../shared/errors.js";
import { isError } from "../../../shared/kinds.js";
import { type CheckedLmdb, commitLmdb, type OpenOptions, openCheckedLmdb, withReadAhead } from "../../lmdb/index.js";
import { StateHash } from "../kv/kv-hash.js";
import {
  decodeHashedValue,
  decodeKvTableMetadata,
  fromLmdbKey,
  KV_PAIR_RANGE_END_KEY,
  KV_PAIR_RANGE_START_KEY,
  KV_TABLE_METADATA_KEY,
  type KvTableTotals,
} from "./pair-codec.js";

const CHECK_PROGRAM = new URL("./check-main.js", import.meta.url);

/** Number of bytes that are hashed before yielding to the event loop. */
const SUM_BYTES = 1024 * 1024;

/** A file up to this size can be read completely without delaying the start noticeably. */
const SMALL_BYTES = 16 * 1024 * 1024;

/** The LMDB error codes MDB_PAGE_NOTFOUND and MDB_CORRUPTED. */
const DAMAGED_PAGES: readonly unknown[] = [-30_797, -30_796];

/** The LMDB database of a `kv-disk` table. */
export type KvDiskDb = RootDatabase<Buffer, Buffer>;

/** A `kv-disk` table that has been opened: its LMDB database, and the totals from its metadata record. */
export interface OpenedKvTable extends Pick<CheckedLmdb, "check" | "get" | "mark" | "isCold" | "isUnchecked"> {
  readonly db: KvDiskDb;
  readonly directory: string;
  /** File name for error messages. */
  readonly file: string;
  readonly sums: KvTableTotals;
  close(): Promise<void>;
}

/**
 * Opens and verifies a table, and clears it if a restore from a snapshot was interrupted. Rejects with
 * DL_ERR_LOGDB_CORRUPT or DL_ERR_VERSION.
 */
export function openKvTable(directory: string, options?: OpenOptions): Promise<OpenedKvTable> {
  const read = async (opened: CheckedLmdb): Promise<OpenedKvTable> => {
    const isQuick = opened.bytes <= SMALL_BYTES && opened.isUnchecked?.() !== true;
    const sums = await readTable(opened, isQuick);
    return { ...opened, sums };
  };
  return openCheckedLmdb(directory, read, { ...options, checkProgram: CHECK_PROGRAM });
}

async function readTable(
  { db, directory, file }: Pick<OpenedKvTable, "db" | "directory" | "file">,
  sumUp: boolean,
): Promise<KvTableTotals> {
  const found = db.get(KV_TABLE_METADATA_KEY);
  const nothing = { index: 0, count: 0, hash: { a: 0, b: 0 } };
  if (found === undefined) {
    for (const _ of db.getKeys({ limit: 1 })) throw corruptFileError(file, "the kv-disk metadata record is missing");
    return nothing;
  }
  const metadata = decodeKvTableMetadata(found, file);
  if (metadata.incomplete) {
    await commitLmdb(directory, () => db.clearAsync());
    return nothing;
  }
  if (sumUp) await withReadAhead(file, (pass) => checkSums(db, metadata, file, pass));
  return metadata;
}

async function checkSums(
  db: KvDiskDb,
  { count, hash }: KvTableTotals,
  file: string,
  pass: (pairs: number) => unknown,
): Promise<void> {
  const sum = new StateHash();
  let pairs = 0;
  let bytes = 0;
  for (const { key, value } of db.getRange({ start: KV_PAIR_RANGE_START_KEY, end: KV_PAIR_RANGE_END_KEY })) {
    const pair = decodeHashedValue(value, fromLmdbKey(key), file);
    sum.add(pair.hash, pair.value.length);
    pairs += 1;
    bytes += value.length;
    if (bytes < SUM_BYTES) continue;
    bytes = 0;
    await Promise.all([nextTurn(), pass(pairs)]);
  }
  const { a, b } = sum.sum;
  if (pairs === count && a === hash.a && b === hash.b) return;
  throw corruptFileError(file, `pairs are missing or changed: ${pairs} are there, ${count} should be`);
}

/** Converts LMDB's errors for damaged pages to DL_ERR_LOGDB_CORRUPT. Returns other errors unchanged. */
export function translateLmdbReadError(file: string, error: unknown): unknown {
  const code = isError(error) && "code" in error ? error.code : undefined;
  return DAMAGED_PAGES.includes(code) ? corruptFileError(file, errorText(error)) : error;
}

/** Returns the DL_ERR_LOGDB_CORRUPT error for damage in this file. */
export function corruptFileError(file: string, what: string): OpError {
  return new OpError("DL_ERR_LOGDB_CORRUPT", `${file}: ${what}`);
}
