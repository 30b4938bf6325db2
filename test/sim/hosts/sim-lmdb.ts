/**
 * The LMDBs of one simulated machine, with the calls that tables of objects make. The real one commits on another
 * thread, so a seed would not repeat its run.
 *
 * A transaction becomes durable and visible as a whole, and is acknowledged later. Both steps are timers of the process,
 * so a crash loses the transaction, or keeps it without an acknowledgment.
 */
import assert from "node:assert/strict";
import type { CheckedLmdb, openCheckedLmdb, RecordChecker } from "../../../nodehost/lmdb/index.js";
import { StoreChecker } from "../../../nodehost/objects/table/store-checker.js";
import { type Env, pause } from "../../../shared/env/env.js";

/** Longest time of each step of a commit, and of a read on another thread. */
const COMMIT_MS = 10;
const PREFETCH_MS = 2;

/** Keys are Latin-1 text, which sorts as its bytes do. */
class Content {
  readonly values: ReadonlyMap<string, Buffer>;
  readonly keys: readonly string[];

  constructor(values: ReadonlyMap<string, Buffer>) {
    this.values = values;
    this.keys = [...values.keys()].sort();
  }
}

interface DataFile {
  content: Content;
  isInUse: boolean;
}

interface Range {
  /** The first key in the direction of the range. `end` is not part of it. */
  readonly start?: Buffer;
  readonly end?: Buffer;
  readonly reverse?: boolean;
  readonly limit?: number;
  readonly transaction?: { readonly content: Content };
}

type Process = Pick<Env, "timers" | "random">;

export class SimLmdb {
  /** Additional time of a commit that writes this many bytes. */
  flushMs: ((bytes: number) => number) | undefined;
  readonly #files = new Map<string, DataFile>();

  /** The `openCheckedLmdb` of one process. After a crash, it verifies all records first. */
  openerOf(process: Process, createChecker = (): RecordChecker => new StoreChecker()): typeof openCheckedLmdb {
    return async (directory, read) => {
      const file = this.#files.get(directory) ?? { content: new Content(new Map()), isInUse: false };
      this.#files.set(directory, file);
      const db = new Database(file, process, (bytes) => this.flushMs?.(bytes) ?? 0);
      if (file.isInUse) {
        const checker = createChecker();
        for (const { key, value } of db.getRange({})) checker.add(key, value);
        checker.compareTotals();
      }
      file.isInUse = true;
      const close = async (): Promise<void> => {
        await db.close();
        file.isInUse = false;
      };
      const opened = { directory, file: `${directory}/data.mdb`, bytes: 0, close };
      return await read({ ...opened, db: db as unknown as CheckedLmdb["db"] });
    };
  }
}

class Database {
  readonly #file: DataFile;
  readonly #process: Process;
  readonly #flushMs: (bytes: number) => number;
  /** The changes of the batch that is being made. */
  #changes: ((values: Map<string, Buffer>) => unknown)[] | undefined;
  #changedBytes = 0;
  #committed: Promise<void> = Promise.resolve();
  #isClosed = false;

  constructor(file: DataFile, process: Process, flushMs: (bytes: number) => number) {
    this.#flushMs = flushMs;
    this.#file = file;
    this.#process = process;
  }

  get(key: Buffer): Buffer | undefined {
    const value = this.#content().values.get(key.toString("latin1"));
    return value && Buffer.from(value);
  }

  *getKeys(range: Range): Generator<Buffer> {
    for (const key of keysOf(this.#content(), range)) yield Buffer.from(key, "latin1");
  }

  *getRange(range: Range): Generator<{ key: Buffer; value: Buffer }> {
    const content = range.transaction?.content ?? this.#content();
    for (const key of keysOf(content, range)) {
      yield { key: Buffer.from(key, "latin1"), value: Buffer.from(content.values.get(key) ?? []) };
    }
  }

  useReadTransaction(): { readonly content: Content; done(): void } {
    return { content: this.#content(), done() {} };
  }

  prefetch(): Promise<void> {
    return this.#pause(PREFETCH_MS);
  }

  put(key: Buffer, value: Buffer): void {
    const [name, copy] = [key.toString("latin1"), Buffer.from(value)];
    this.#change((values) => values.set(name, copy));
    this.#changedBytes += key.length + value.length;
  }

  remove(key: Buffer): void {
    const name = key.toString("latin1");
    this.#change((values) => values.delete(name));
  }

  clearAsync(): void {
    this.#change((values) => values.clear());
  }

  batch(change: () => void): Promise<void> {
    const changes: ((values: Map<string, Buffer>) => unknown)[] = [];
    this.#changes = changes;
    this.#changedBytes = 0;
    try {
      change();
    } finally {
      this.#changes = undefined;
    }
    const bytes = this.#changedBytes;
    this.#committed = this.#committed.then(async () => {
      const flushMs = this.#flushMs(bytes);
      if (flushMs > 0) await pause(this.#process.timers, flushMs);
      await this.#pause(COMMIT_MS);
      const values = new Map(this.#content().values);
      for (const apply of changes) apply(values);
      this.#file.content = new Content(values);
      await this.#pause(COMMIT_MS);
    });
    return this.#committed;
  }

  async close(): Promise<void> {
    await this.#committed;
    this.#isClosed = true;
  }

  #change(apply: (values: Map<string, Buffer>) => unknown): void {
    (this.#changes ?? assert.fail("a change outside of a batch")).push(apply);
  }

  #content(): Content {
    assert.ok(!this.#isClosed, "the LMDB is used after its close");
    return this.#file.content;
  }

  #pause(maxMs: number): Promise<void> {
    return pause(this.#process.timers, this.#process.random.next() * maxMs);
  }
}

function* keysOf({ keys }: Content, { start, end, reverse = false, limit = keys.length }: Range): Generator<string> {
  const [first, last] = [start?.toString("latin1"), end?.toString("latin1")];
  const isBefore = (a: string, b: string): boolean => (reverse ? a > b : a < b);
  let count = 0;
  for (const key of reverse ? keys.toReversed() : keys) {
    if (first !== undefined && isBefore(key, first)) continue;
    if (count++ === limit || (last !== undefined && !isBefore(key, last))) return;
    yield key;
  }
}
