/**
 * A small durable map from string to string in a single file, for DurablePeerRecordStore. The whole map is in memory.
 * Each change is appended and synced; changes that arrive during a write go into the next write.
 *
 * Each write appends one line: the CRC as 8 hexadecimal digits, a space, and a JSON array of [key, value] pairs, where
 * a null value removes the key.
 *
 * Invariant: a line is written only when the previous one is durable. So only the last line can be incomplete, and an
 * incomplete last line is dropped. A bad line before a good one is damage (DL_ERR_LOGDB_CORRUPT).
 *
 * The whole file is rewritten in three cases:
 * - when it is opened;
 * - when most of it is obsolete;
 * - after a failed write, because data that is appended behind a failed write could not be trusted.
 */
import * as path from "node:path";
import type { Crc32 } from "../../shared/codec/crc32.js";
import { OpError, toDiskOpError } from "../../shared/errors.js";
import { type FileHandle, type Files, readWholeFile } from "../../shared/files/port.js";
import { replaceFileDurably } from "./host-dir.js";

type Change = readonly [key: string, value: string | null];

const CRC_CHARS = 8;
const FIRST_LINE: readonly Change[] = [["format", "1"]];
/** The file is rewritten when it exceeds both this size and four times its last compact size. */
const REWRITE_BYTES_MIN = 64 * 1024;

export interface DurableStringMapOptions {
  readonly files: Files;
  readonly directory: string;
  readonly name: string;
  readonly crc32: Crc32;
}

/** A small durable map from string to string, which is kept in memory and in one file. Each entry is a row. */
export class DurableStringMap {
  readonly #options: DurableStringMapOptions;
  readonly #rows: Map<string, string>;
  #handle: FileHandle | undefined;
  #sizeBytes = 0;
  #rewriteAt = REWRITE_BYTES_MIN;
  /** The changes that are not part of a write yet. Each key maps to its newest value. */
  #pending = new Map<string, string | null>();
  #next: Promise<void> | undefined;
  #writing: Promise<void> = Promise.resolve();

  private constructor(options: DurableStringMapOptions, rows: Map<string, string>) {
    this.#options = options;
    this.#rows = rows;
  }

  /** Reads the rows without changing the file. Rejects with DL_ERR_LOGDB_CORRUPT or DL_ERR_VERSION. */
  static async read({ files, directory, name, crc32 }: DurableStringMapOptions): Promise<Map<string, string>> {
    const file = path.join(directory, name);
    return (await files.exists(file)) ? readRows(await readWholeFile(files, file), file, crc32) : new Map();
  }

  /** Rejects with DL_ERR_LOGDB_CORRUPT, DL_ERR_VERSION or DL_ERR_DISK_FULL. */
  static async open(options: DurableStringMapOptions): Promise<DurableStringMap> {
    const opened = new DurableStringMap(options, await DurableStringMap.read(options));
    await opened.#rewrite();
    return opened;
  }

  /** All rows, including those that are not durable yet. */
  get rows(): ReadonlyMap<string, string> {
    return this.#rows;
  }

  /**
   * Changes `rows` immediately, and resolves when the change is durable. After a rejection (DL_ERR_DISK_FULL,
   * DL_ERR_STORAGE_FAILED) the change stays in `rows` and is written together with the next change.
   */
  set(key: string, value: string | null): Promise<void> {
    if (value === null) this.#rows.delete(key);
    else this.#rows.set(key, value);
    this.#pending.set(key, value);
    this.#next ??= this.#writing.then(() => this.#write());
    return this.#next;
  }

  /** Waits for writes in progress. Idempotent. */
  async close(): Promise<void> {
    await (this.#next ?? this.#writing).catch(() => {});
    await this.#writing;
    const handle = this.#handle;
    this.#handle = undefined;
    await handle?.close();
  }

  #write(): Promise<void> {
    const changes = this.#pending;
    this.#pending = new Map();
    this.#next = undefined;
    const handle = this.#sizeBytes > this.#rewriteAt ? undefined : this.#handle;
    const work = handle === undefined ? this.#rewrite() : this.#append(handle, changes);
    this.#writing = work.catch(async () => {
      // Changes of the failed write go into the next one, unless there is a newer value.
      for (const [key, value] of changes) if (!this.#pending.has(key)) this.#pending.set(key, value);
      const suspect = this.#handle;
      this.#handle = undefined;
      await suspect?.close().catch(() => {});
    });
    return work;
  }

  async #append(handle: FileHandle, changes: ReadonlyMap<string, string | null>): Promise<void> {
    const bytes = lineOf([...changes], this.#options.crc32);
    const at = this.#sizeBytes;
    this.#sizeBytes += bytes.length;
    try {
      await handle.write(bytes, at);
      await handle.sync();
    } catch (error) {
      throw toDiskOpError(error, this.#file);
    }
  }

  /**
   * Writes all rows, including the newest changes, to a new file. If this fails, the next write repeats those changes.
   */
  async #rewrite(): Promise<void> {
    const { files, directory, name, crc32 } = this.#options;
    const bytes = Buffer.concat([lineOf(FIRST_LINE, crc32), lineOf([...this.#rows], crc32)]);
    await replaceFileDurably(files, directory, name, bytes);
    const before = this.#handle;
    this.#handle = await files.open(this.#file, {});
    this.#sizeBytes = bytes.length;
    this.#rewriteAt = Math.max(REWRITE_BYTES_MIN, 4 * bytes.length);
    await before?.close();
  }

  get #file(): string {
    return path.join(this.#options.directory, this.#options.name);
  }
}

function lineOf(changes: readonly Change[], crc32: Crc32): Uint8Array {
  const body = Buffer.from(JSON.stringify(changes));
  const crc = crc32(body).toString(16).padStart(CRC_CHARS, "0");
  return Buffer.concat([Buffer.from(`${crc} `), body, Buffer.from("\n")]);
}

/** Returns the rows of all good lines. Throws if a bad line is not the last one. */
function readRows(bytes: Uint8Array, file: string, crc32: Crc32): Map<string, string> {
  const rows = new Map<string, string>();
  let badAt: number | undefined;
  let lines = 0;
  for (let at = 0; at < bytes.length; lines++) {
    const newline = bytes.indexOf(0x0a, at);
    const end = newline === -1 ? bytes.length : newline;
    const changes = newline === -1 ? undefined : readLine(bytes.subarray(at, end), crc32);
    if (changes === undefined) badAt ??= at;
    else if (badAt !== undefined) throw new OpError("DL_ERR_LOGDB_CORRUPT", damage(file, badAt));
    else if (lines === 0) checkFormat(changes, file);
    else for (const [key, value] of changes) apply(rows, key, value);
    at = end + 1;
  }
  // The file is only renamed to its final name when it has its first line. So a missing or bad first line is damage,
  // and not an interrupted write.
  if (lines === 0 || badAt === 0) throw new OpError("DL_ERR_LOGDB_CORRUPT", damage(file, 0));
  return rows;
}

function damage(file: string, at: number): string {
  return (
    `${file} is damaged at byte ${at}: without it this host would not recognise lost, old or copied directories of ` +
    "its peers; start it with an empty directory and let its replicas be replaced"
  );
}

function apply(rows: Map<string, string>, key: string, value: string | null): void {
  if (value === null) rows.delete(key);
  else rows.set(key, value);
}

function checkFormat(changes: readonly Change[], file: string): void {
  const [first] = changes;
  if (first?.[0] === "format" && first[1] === "1") return;
  throw new OpError("DL_ERR_VERSION", `${file} has format ${String(first?.[1])}, expected 1`);
}

function readLine(line: Uint8Array, crc32: Crc32): Change[] | undefined {
  const text = Buffer.from(line.buffer, line.byteOffset, line.length);
  const body = text.subarray(CRC_CHARS + 1);
  if (
    line.length <= CRC_CHARS ||
    text.toString("latin1", 0, CRC_CHARS) !== crc32(body).toString(16).padStart(CRC_CHARS, "0")
  ) {
    return undefined;
  }
  const parsed: unknown = JSON.parse(body.toString("utf8"));
  if (!Array.isArray(parsed)) return undefined;
  const changes: Change[] = [];
  for (const item of parsed) {
    if (!Array.isArray(item) || typeof item[0] !== "string") return undefined;
    const [key, value] = item;
    if (value !== null && typeof value !== "string") return undefined;
    changes.push([key, value]);
  }
  return changes;
}
