/**
 * A minimal on-disk state machine: a key-value store in LMDB. For a large store start from `nodehost/apps/kv-disk`
 * instead: it writes larger transactions and updates its state hash incrementally.
 */
import * as path from "node:path";
import type { OnDiskStateMachine, Result, SmEntry, SnapshotSink, SnapshotSource } from "drumline";
import { type Database, open, type RootDatabase, type Transaction } from "lmdb";
import { bytesOf, textOf } from "./cluster.js";

export interface Put {
  readonly key: string;
  readonly value: string;
}

/** A consistent view of the store: a read transaction of LMDB. */
interface ReadView {
  readonly transaction: Transaction;
  readonly index: number;
}

const INDEX = "index";

export class DiskStore implements OnDiskStateMachine {
  readonly #directory: string;
  #root: RootDatabase | undefined;
  #pairs: Database<string, string> | undefined;
  #meta: Database<number, string> | undefined;

  constructor(directory: string) {
    this.#directory = directory;
  }

  async open(): Promise<number> {
    // Without these options a full disk causes unhandled rejections in lmdb, and `close` never returns.
    const forFullDisks = { eventTurnBatching: false, overlappingSync: false };
    this.#root = open({ path: path.join(this.#directory, "store.mdb"), ...forFullDisks });
    this.#pairs = this.#root.openDB<string, string>({ name: "pairs" });
    this.#meta = this.#root.openDB<number, string>({ name: "meta" });
    return this.#meta.get(INDEX) ?? 0;
  }

  /** State and index change in one transaction, so a crash keeps either both or neither. */
  async update(entries: readonly SmEntry[]): Promise<readonly Result[]> {
    const { root, pairs, meta } = this.#opened;
    const results: Result[] = [];
    // lmdb commits a plain `transaction` even if its callback throws. It rolls back a child transaction.
    await root.childTransaction(() => {
      for (const { index, cmd } of entries) {
        const { key, value }: Put = JSON.parse(textOf(cmd));
        const isNew = pairs.get(key) === undefined;
        pairs.putSync(key, value);
        meta.putSync(INDEX, index);
        results.push({ value: isNew ? 1 : 0 });
      }
    });
    return results;
  }

  lookup(key: unknown): string | undefined {
    return this.#opened.pairs.get(String(key));
  }

  async sync(): Promise<void> {
    await this.#opened.root.flushed;
  }

  prepareSnapshot(): ReadView {
    const { root, meta } = this.#opened;
    const transaction = root.useReadTransaction();
    return { transaction, index: meta.get(INDEX, { transaction }) ?? 0 };
  }

  /** Writes lines of JSON: first the index, then the pairs. */
  async saveSnapshot(prepared: unknown, sink: SnapshotSink, signal: AbortSignal): Promise<void> {
    const { transaction, index } = prepared as ReadView;
    try {
      await sink.write(bytesOf(`${index}\n`));
      for (const { key, value } of this.#opened.pairs.getRange({ transaction })) {
        signal.throwIfAborted();
        await sink.write(bytesOf(`${JSON.stringify([key, value])}\n`));
      }
    } finally {
      transaction.done();
    }
  }

  async recoverFromSnapshot(source: SnapshotSource, signal: AbortSignal): Promise<void> {
    const { pairs, meta } = this.#opened;
    // The index stays 0 until the new state is complete. After a crash in between, Drumline recovers the snapshot
    // again.
    await meta.put(INDEX, 0);
    await pairs.clearAsync();
    let index: number | undefined;
    for await (const line of linesOf(source)) {
      signal.throwIfAborted();
      if (index === undefined) {
        index = Number(line);
        continue;
      }
      const [key, value]: [string, string] = JSON.parse(line);
      await pairs.put(key, value);
    }
    await meta.put(INDEX, index ?? 0);
  }

  async close(): Promise<void> {
    await this.#root?.close();
  }

  getHash(): string {
    return JSON.stringify([...this.#opened.pairs.getRange()].map(({ key, value }) => [key, value]));
  }

  get #opened() {
    if (this.#root === undefined || this.#pairs === undefined || this.#meta === undefined)
      throw new Error("the store is not open");
    return { root: this.#root, pairs: this.#pairs, meta: this.#meta };
  }
}

async function* linesOf(source: SnapshotSource): AsyncGenerator<string> {
  const decoder = new TextDecoder();
  let rest = "";
  for await (const chunk of source) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split("\n");
    rest = lines.pop() ?? "";
    yield* lines;
  }
}
