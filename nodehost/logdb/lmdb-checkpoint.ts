/**
 * CheckpointStore on LMDB. The store has a few rows and is written rarely: when segments change or replicas are
 * removed. An append never writes to it. The files are verified before LMDB opens them (nodehost/lmdb), because LMDB
 * may crash the process on damaged files.
 *
 * Each value has a CRC over key and value. The first row has the number of rows and the sum of their CRCs, because a
 * damaged page can make rows disappear.
 */
import { existsSync } from "node:fs";
import { open, type RootDatabase } from "lmdb";
import type { Crc32 } from "../../shared/codec/crc32.js";
import { errorText, isOpError, OpError } from "../../shared/errors.js";
import {
  buildLmdbOpenOptions,
  isOperatingSystemError,
  LmdbWriter,
  openLmdb,
  verifyLmdbInChildProcess,
} from "../lmdb/index.js";
import type { CheckpointChange, CheckpointStore, CheckpointStoreFactory } from "./checkpoint-store.js";

const CRC_BYTES = 4;
/** Sorts before all other keys. Each commit writes this row, so only a new store lacks it. */
const SUM_KEY = "!sum";
const SUM_BYTES = 8;

/** How `createLmdbCheckpointFactory` opens a checkpoint store. */
export interface LmdbCheckpointOptions {
  /** Opens only an existing store, and refuses commits. */
  readonly readOnly?: boolean;
  /**
   * If true, the files are verified before they are opened. Without verification, a damaged store may crash this
   * process. Default true.
   */
  readonly walk?: boolean;
}

/** Returns the function that opens the log's `CheckpointStore` on LMDB. */
export function createLmdbCheckpointFactory(crc32: Crc32, how: LmdbCheckpointOptions = {}): CheckpointStoreFactory {
  return async (directory) => {
    const file = `${directory}/data.mdb`;
    if (how.walk !== false && existsSync(file)) await verifyLmdbInChildProcess(directory);
    try {
      const db =
        how.readOnly === true
          ? open<Uint8Array, string>({ ...buildLmdbOpenOptions(directory), readOnly: true })
          : await openLmdb<Uint8Array, string>(directory);
      return new LmdbCheckpoint(db, crc32, directory);
    } catch (error) {
      if (isOpError(error)) throw error;
      const code = isOperatingSystemError(error) ? "DL_ERR_STORAGE_FAILED" : "DL_ERR_LOGDB_CORRUPT";
      throw new OpError(code, `LMDB cannot open ${file}: ${errorText(error)}`, { outcome: "rejected", cause: error });
    }
  };
}

class LmdbCheckpoint implements CheckpointStore {
  readonly #db: RootDatabase<Uint8Array, string>;
  readonly #crc32: Crc32;
  readonly #directory: string;
  readonly #writer: LmdbWriter;
  /** CRC of each row; undefined until the rows are loaded. */
  #sums: Map<string, number> | undefined;
  #bytes = 0;

  constructor(db: RootDatabase<Uint8Array, string>, crc32: Crc32, directory: string) {
    this.#db = db;
    this.#crc32 = crc32;
    this.#directory = directory;
    this.#writer = new LmdbWriter(directory);
  }

  async load(): Promise<ReadonlyMap<string, Uint8Array>> {
    const rows = new Map<string, Uint8Array>();
    const sums = new Map<string, number>();
    let sum: Uint8Array | undefined;
    this.#bytes = 0;
    for (const { key, value } of this.#db.getRange()) {
      const row = new Uint8Array(value);
      const crc = row.length < CRC_BYTES ? undefined : new DataView(row.buffer).getUint32(0, true);
      // A damaged key may have another type.
      if (crc === undefined || typeof key !== "string" || crc !== this.#checksum(key, row.subarray(CRC_BYTES))) {
        throw new OpError(
          "DL_ERR_LOGDB_CORRUPT",
          `${this.#directory}/data.mdb: row ${printable(key)} does not have its checksum`,
        );
      }
      if (key === SUM_KEY) {
        sum = row.subarray(CRC_BYTES);
        continue;
      }
      rows.set(key, row.subarray(CRC_BYTES));
      sums.set(key, crc);
      this.#bytes += row.length;
    }
    const isComplete = sum === undefined ? sums.size === 0 : Buffer.compare(sum, sumOf(sums)) === 0;
    if (!isComplete) {
      throw new OpError(
        "DL_ERR_LOGDB_CORRUPT",
        `${this.#directory}/data.mdb: rows are missing, ${rows.size} are there`,
      );
    }
    this.#sums = sums;
    return rows;
  }

  async commit(changes: readonly CheckpointChange[]): Promise<void> {
    if (this.#sums === undefined) await this.load();
    const sums = new Map(this.#sums);
    // Encode the rows first, because lmdb commits a transaction even if its callback throws.
    const rows = changes.map(({ key, value }) => {
      if (value === undefined) sums.delete(key);
      else sums.set(key, this.#checksum(key, value));
      return { key, row: value && this.#row(key, value) };
    });
    rows.push({ key: SUM_KEY, row: this.#row(SUM_KEY, sumOf(sums)) });
    const change = (): void => {
      for (const { key, row } of rows) {
        if (row === undefined) this.#db.removeSync(key);
        else this.#db.putSync(key, row);
      }
    };
    await this.#writer.commit(() => this.#db.transaction(change));
    this.#sums = sums;
    for (const { value } of changes) this.#bytes += value === undefined ? 0 : value.length;
  }

  diskBytes(): number {
    return this.#bytes;
  }

  close(): Promise<void> {
    return this.#db.close();
  }

  #row(key: string, value: Uint8Array): Uint8Array {
    const row = new Uint8Array(CRC_BYTES + value.length);
    row.set(value, CRC_BYTES);
    new DataView(row.buffer).setUint32(0, this.#checksum(key, value), true);
    return row;
  }

  #checksum(key: string, value: Uint8Array): number {
    return this.#crc32(value, this.#crc32(new TextEncoder().encode(key)));
  }
}

/**
 * Encodes the checksum row: u32 number of rows, u32 sum of their CRCs. The sum does not depend on the order of the
 * rows.
 */
function sumOf(sums: ReadonlyMap<string, number>): Uint8Array {
  const bytes = new Uint8Array(SUM_BYTES);
  const view = new DataView(bytes.buffer);
  let total = 0;
  for (const crc of sums.values()) total = (total + crc) >>> 0;
  view.setUint32(0, sums.size, true);
  view.setUint32(4, total, true);
  return bytes;
}

/**
 * Formats a key for an error message. The key may not be a string, because LMDB may decode a damaged key as a number, a
 * list or anything else.
 */
function printable(key: unknown): string {
  return typeof key === "string"
    ? key.replace(/[^ -~]/g, "?").slice(0, 64)
    : `of a key that is not a string (${typeof key})`;
}
