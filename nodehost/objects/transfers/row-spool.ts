/**
 * Keeps the rows of a snapshot until their objects are exported. A snapshot has its rows after all objects, and in any
 * order. Rows that exceed the memory budget are spooled to a temporary file.
 */
import { closeSync, openSync, readSync, unlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { splitIntoPages } from "../../../shared/client/objects/record-kinds.js";
import { errorText, OpError } from "../../../shared/errors.js";
import { ValueReader, ValueWriter } from "../../../shared/objects/value.js";
import { bytesOfRow } from "../state/formats/stored-object.js";

/** The memory budget for rows. */
const MEMORY_BYTES = 64 * 1024 * 1024;
/** The memory overhead of one row, besides its key and value. */
const ROW_BYTES = 100;

/** An encoded key, and the value with one character per byte. */
export type SpooledRow = readonly [key: string, value: string];

interface Spooled {
  rows: SpooledRow[];
  /** The size of all rows of the collection, including those in the file. */
  bytes: number;
  readonly extents: (readonly [offset: number, length: number])[];
}

/** Buffers the collection rows of a snapshot until their objects are exported: in memory, then in a temporary file. */
export class RowSpool {
  readonly #memoryBytes: number;
  readonly #spareDirectory: string | undefined;
  #directory = tmpdir();
  readonly #collections = new Map<string, Spooled>();
  /** The collections that have rows in memory. */
  #held: Spooled[] = [];
  #heldBytes = 0;
  #file: number | undefined;
  #fileBytes = 0;

  /**
   * The temporary file is created in `spareDirectory` if the system's temporary directory cannot be written, as in a
   * read-only container.
   */
  constructor(memoryBytes = MEMORY_BYTES, spareDirectory?: string) {
    this.#spareDirectory = spareDirectory;
    this.#memoryBytes = memoryBytes;
  }

  add(id: string, row: SpooledRow): void {
    const spooled = this.#collections.getOrInsert(id, { rows: [], bytes: 0, extents: [] });
    if (spooled.rows.push(row) === 1) this.#held.push(spooled);
    spooled.bytes += sizeOf(row);
    this.#heldBytes += sizeOf(row);
    if (this.#heldBytes > this.#memoryBytes) this.#spill();
  }

  bytesOf(id: string): number {
    return this.#collections.get(id)?.bytes ?? 0;
  }

  /** Yields the rows of a collection in pages. Each page is sorted by key. Call it after the last `add`. */
  *pages(id: string): Iterable<SpooledRow[]> {
    for (const page of splitIntoPages(this.#rowsOf(id), sizeOf)) yield page.sort(([a], [b]) => (a < b ? -1 : 1));
  }

  close(): void {
    if (this.#file !== undefined) closeSync(this.#file);
    this.#file = undefined;
  }

  *#rowsOf(id: string): Iterable<SpooledRow> {
    const { rows = [], extents = [] } = this.#collections.get(id) ?? {};
    for (const [offset, length] of extents) {
      const bytes = Buffer.alloc(length);
      this.#withFile((file) => readSync(file, bytes, 0, length, offset));
      const r = new ValueReader(bytes);
      yield* r.items((): SpooledRow => [r.text(), r.latin1()]);
    }
    yield* rows;
  }

  #spill(): void {
    for (const spooled of this.#held) {
      for (const page of splitIntoPages(spooled.rows, sizeOf)) {
        const w = new ValueWriter().varint(page.length);
        for (const [key, value] of page) w.text(key).blob(bytesOfRow(value));
        const bytes = w.finish();
        this.#withFile((file) => writeFileSync(file, bytes));
        spooled.extents.push([this.#fileBytes, bytes.length]);
        this.#fileBytes += bytes.length;
      }
      spooled.rows = [];
    }
    this.#held = [];
    this.#heldBytes = 0;
  }

  #withFile(use: (file: number) => void): void {
    try {
      this.#file ??= this.#open();
      use(this.#file);
    } catch (error) {
      const what = `the rows of the backup cannot wait in ${this.#directory}: ${errorText(error)}`;
      throw new OpError("DL_ERR_INVALID_OPERATION", `${what}; set TMPDIR to a directory with enough free space`);
    }
  }

  #open(): number {
    try {
      return openUnnamed(this.#directory);
    } catch (error) {
      if (this.#spareDirectory === undefined) throw error;
      this.#directory = this.#spareDirectory;
      return openUnnamed(this.#directory);
    }
  }
}

/** Opens a temporary file and unlinks it immediately, so that even a killed process leaves no rows behind. */
function openUnnamed(directory: string): number {
  const path = join(directory, `drumline-rows-${crypto.randomUUID()}`);
  const file = openSync(path, "wx+", 0o600);
  unlinkSync(path);
  return file;
}

function sizeOf([key, value]: SpooledRow): number {
  return ROW_BYTES + key.length + value.length;
}
