/**
 * The app `kv-disk`: a key-value map in LMDB with the commands, queries and answers of `kv`. Keys longer than
 * KV_DISK_KEY_BYTES_MAX bytes are answered with TooBig. The app also serves as the example of an on-disk state machine.
 *
 * A snapshot is u32 magic "KVD1", u64 index, then the format of kv-snapshot.ts, written from a read transaction.
 *
 * Invariants: `update` is deterministic and never throws, whatever the command; state and index become durable together
 * (pair-table.ts); the state hash equals that of `kv` with the same pairs.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { ByteReader, ByteWriter, MalformedError } from "../../../shared/codec/bytes.js";
import { APPLIES_COMMAND_BATCHES, decodeCommandBatch } from "../../../shared/codec/command-batch.js";
import { asBytes } from "../../../shared/input/input-bytes.js";
import { estimateBytesCopiedForSnapshotRecord } from "../../../shared/types/change-budget.js";
import { SPLIT_COST_FACTORS_METHOD, type SplitCostFactors } from "../../../shared/types/replica-report.js";
import { ESTIMATE_STATE_BYTES, REPLAY_COST_BYTES, VERIFY_CHECKSUMS } from "../../../shared/types/storage.js";
import type {
  App,
  KeyFilter,
  OnDiskStateMachine,
  Result,
  SmEntry,
  SnapshotSink,
  SnapshotSource,
} from "../../rsm/index.js";
import type { OnDiskStateMachineEnv, PartialBatchUpdater } from "../../rsm/state-machine.js";
import { decodeKvQuery } from "../kv/kv-codec.js";
import {
  answerKvQuery,
  applySingleKvCommand,
  bytesToLatin1,
  changedKvKeys,
  keyOfKvQuery,
  kvBatchResultOf,
  kvCommandsOf,
} from "../kv/kv-commands.js";
import type { KvOptions } from "../kv/kv-machine.js";
import { KV_OPTIONS, KV_RETAIN_STEP_PAIRS, pauseRetaining } from "../kv/kv-machine.js";
import { checkKvSnapshot, KvSnapshotDecoder, writeKvSnapshot } from "../kv/kv-snapshot.js";
import { KV_DISK_KEY_BYTES_MAX } from "./pair-codec.js";
import { KvDiskTable, KvDiskTableView } from "./pair-table.js";

const MAGIC = 0x3144564b;
const HEAD_BYTES = 12;
const FEED_BYTES = 64 * 1024;
/**
 * While a snapshot is restored, pairs are collected up to about this many bytes, and then written in one transaction.
 */
const REPLACE_BYTES = 512 * 1024;
/**
 * An update yields to the event loop whenever it has read this many bytes of old values. A short command, such as a
 * deletion, must read and verify the whole value that it replaces, so the size of an entry does not bound its time.
 */
const STEP_BYTES = 1024 * 1024;

/** The app `kv-disk`, which keeps its pairs in LMDB. */
export function kvDiskApp(options: KvOptions = {}): App {
  KV_OPTIONS.check("kvDiskApp", options);
  return {
    name: "kv-disk",
    kind: "onDisk",
    create: (_shard, _replica, place) => new KvDiskMachine(place.dataDir, options),
  };
}

/** The state machine of the app `kv-disk`: a key-value map in LMDB. */
export class KvDiskMachine implements OnDiskStateMachine {
  /** @internal */
  readonly pieceBytes = FEED_BYTES;
  /** @internal */
  readonly partialUpdate: PartialBatchUpdater = {
    replaces: ORIGINAL_UPDATE,
    apply: (entries) => this.#apply(entries, true),
  };
  /** @internal */
  readonly [APPLIES_COMMAND_BATCHES] = true;
  readonly #directory: string;
  readonly #options: KvOptions;
  #env: OnDiskStateMachineEnv | undefined;
  #table: KvDiskTable | undefined;
  #replayBytes = 0;

  constructor(directory: string, options: KvOptions = {}) {
    this.#directory = directory;
    this.#options = options;
  }

  /** @internal */
  useHostEnv(env: OnDiskStateMachineEnv): void {
    this.#env = env;
  }

  async open(signal?: AbortSignal): Promise<number> {
    const env = this.#env;
    const table = await KvDiskTable.open(
      this.#directory,
      { signal, env, checksLater: env !== undefined },
      env?.changes,
    );
    this.#table = table;
    return table.index;
  }

  update(entries: readonly SmEntry[]): readonly Result[] | Promise<readonly Result[]> {
    return this.#apply(entries, false);
  }

  #apply(entries: readonly SmEntry[], stopsWhenFull: boolean): readonly Result[] | Promise<readonly Result[]> {
    const table = this.#openedTable();
    const finish = (results: readonly Result[]): readonly Result[] | Promise<readonly Result[]> =>
      table.applied(entries[results.length - 1]?.index ?? table.index)?.then(() => results) ?? results;
    const steps = this.#steps(table, entries, stopsWhenFull);
    let step = steps.next();
    if (step.done === true) return finish(step.value);
    const resume = async (): Promise<readonly Result[]> => {
      const allowFlushes = table.deferFlushes();
      try {
        for (; step.done !== true; step = steps.next()) await nextTurn();
      } finally {
        allowFlushes();
      }
      return await finish(step.value);
    };
    return resume();
  }

  *#steps(table: KvDiskTable, entries: readonly SmEntry[], stopsWhenFull: boolean): Generator<void, Result[]> {
    const results: Result[] = [];
    let stepStart = table.readBytes;
    for (const { cmd } of entries) {
      this.#replayBytes += cmd.length;
      const batch = decodeCommandBatch(cmd);
      const singles = batch === undefined ? results : [];
      for (const single of batch ?? [cmd]) {
        if (table.readBytes - stepStart >= STEP_BYTES) {
          yield;
          stepStart = table.readBytes;
        }
        singles.push(applySingleKvCommand(table, single, KV_DISK_KEY_BYTES_MAX));
      }
      if (batch !== undefined) results.push(kvBatchResultOf(singles));
      if (stopsWhenFull && table.isFull) break;
    }
    return results;
  }

  /** @internal */
  get awaitsDataCheck(): boolean {
    return this.#table?.isUnchecked === true;
  }

  /** @internal */
  get isPageCacheCold(): boolean {
    return this.#table?.isCold === true;
  }

  /** @internal */
  prefetchEntries(entries: readonly SmEntry[]): Promise<void> | undefined {
    let last: Promise<void> | undefined;
    for (const { cmd } of entries) {
      for (const { key } of kvCommandsOf(cmd)) last = this.#table?.prefetch(bytesToLatin1(key)) ?? last;
    }
    return last;
  }

  /** @internal */
  prefetchQuery(query: unknown): Promise<void> | undefined {
    const bytes = asBytes(query);
    const decoded = bytes && decodeKvQuery(bytes);
    return decoded?.op === "get" ? this.#table?.prefetch(bytesToLatin1(decoded.key)) : undefined;
  }

  /** @internal */
  [SPLIT_COST_FACTORS_METHOD](): SplitCostFactors {
    return { items: this.#table?.size ?? 0, workBytes: 0, copiedBytes: 0 };
  }

  /** @internal */
  [REPLAY_COST_BYTES](): number {
    return this.#replayBytes;
  }

  /** @internal */
  [ESTIMATE_STATE_BYTES](): number {
    return this.#table?.usedBytes ?? 0;
  }

  /** @internal */
  [VERIFY_CHECKSUMS](signal: AbortSignal): Promise<void> {
    return this.#openedTable().check(signal);
  }

  isDeletion(cmd: Uint8Array): boolean {
    return kvCommandsOf(cmd).every(({ op }) => op === "delete");
  }

  keyOfQuery(query: unknown): string | undefined {
    // An application that has replaced one of these methods may change or read other keys.
    return this.update === ORIGINAL_UPDATE && this.lookup === ORIGINAL_LOOKUP ? keyOfKvQuery(query) : undefined;
  }

  changedKeys(cmd: Uint8Array): readonly string[] {
    return changedKvKeys(cmd);
  }

  lookup(query: unknown): Uint8Array {
    return answerKvQuery(this.#openedTable(), query);
  }

  sync(): Promise<void> {
    return this.#openedTable().flush();
  }

  /**
   * Returns a `KvDiskTableView`. The return type does not name that class, because Drumline's published type
   * declarations would then import the type declarations of the `lmdb` package, which do not compile.
   */
  prepareSnapshot(): { close(): void } {
    return this.#openedTable().view();
  }

  async saveSnapshot(prepared: unknown, sink: SnapshotSink, signal: AbortSignal): Promise<void> {
    if (!(prepared instanceof KvDiskTableView))
      throw new TypeError("kv-disk: this was not prepared by prepareSnapshot");
    try {
      signal.throwIfAborted();
      await sink.write(new ByteWriter(HEAD_BYTES).u32(MAGIC).u64(prepared.index).finish());
      const options = { signal, giveWay: this.#options.giveWay, isOpen: () => true };
      await prepared.scan((pass) =>
        writeKvSnapshot(prepared, { write: (bytes) => sink.write(bytes).then(pass) }, options),
      );
    } finally {
      prepared.close();
    }
  }

  async recoverFromSnapshot(source: SnapshotSource, signal: AbortSignal): Promise<void> {
    const table = this.#openedTable();
    const waiting = new WaitingPairs();
    const decoder = new KvSnapshotDecoder((key, value) => waiting.add(key, value));
    const head = new SnapshotHead();
    await table.beginReplace();
    for await (const chunk of source) {
      const body = head.take(chunk);
      for (let at = 0; at < body.length; at += FEED_BYTES) {
        signal.throwIfAborted();
        decoder.feed(body.subarray(at, at + FEED_BYTES));
        if (waiting.isDue(table)) await table.replace(waiting.takeAll());
        await this.#options.giveWay?.();
      }
    }
    await table.replace(waiting.takeAll());
    checkKvSnapshot({ count: table.size, hash: table.hash() }, decoder.finish());
    await table.endReplace(head.index);
  }

  /**
   * Writes the kept pairs anew, in their order. Deleting the others would take longer, and leave every page half empty.
   * After a crash the table is empty, and the host restores the snapshot again.
   */
  async retain(keeps: KeyFilter, signal: AbortSignal): Promise<void> {
    const table = this.#openedTable();
    const view = table.view();
    try {
      const waiting = new WaitingPairs();
      let visited = 0;
      await table.beginReplace();
      for (const pair of view.pairs()) {
        if (pair !== undefined && keeps(Buffer.from(pair.key, "latin1")))
          waiting.add(pair.key, Buffer.from(pair.value, "latin1"));
        if (waiting.isDue(table)) await table.replace(waiting.takeAll());
        if (++visited % KV_RETAIN_STEP_PAIRS === 0) await pauseRetaining(keeps, signal);
      }
      await table.replace(waiting.takeAll());
      await table.endReplace(view.index);
    } finally {
      view.close();
    }
  }

  async close(): Promise<void> {
    const table = this.#table;
    this.#table = undefined;
    await table?.close();
  }

  getHash(): string {
    return this.#openedTable().hash();
  }

  #openedTable(): KvDiskTable {
    if (this.#table === undefined) throw new Error("kv-disk is not open");
    return this.#table;
  }
}

/**
 * The original `update` method, by which the host detects that an application has replaced `update`. The host normally
 * calls `partialUpdate` instead of `update`, but must not bypass such a replacement. The method is captured when the
 * module loads, because an application may also replace it on the prototype.
 */
const { update: ORIGINAL_UPDATE, lookup: ORIGINAL_LOOKUP } = KvDiskMachine.prototype;

/** Decoded pairs that are not written yet, with copies of their values. */
class WaitingPairs {
  #pairs: { readonly key: string; readonly value: Buffer }[] = [];
  bytes = 0;
  pageBytes = 0;

  add(key: string, value: Buffer): void {
    this.#pairs.push({ key, value: Buffer.from(value) });
    this.bytes += key.length + value.length;
    this.pageBytes += estimateBytesCopiedForSnapshotRecord(key.length, value.length);
  }

  isDue(table: KvDiskTable): boolean {
    return this.bytes >= REPLACE_BYTES || table.exceedsBudget(this.bytes, this.pageBytes);
  }

  takeAll(): readonly { readonly key: string; readonly value: Buffer }[] {
    const pairs = this.#pairs;
    this.#pairs = [];
    this.bytes = 0;
    this.pageBytes = 0;
    return pairs;
  }
}

/** Reads the header of a snapshot from chunks of any size. */
class SnapshotHead {
  #bytes = new Uint8Array(0);
  #index: number | undefined;

  get index(): number {
    if (this.#index === undefined) throw new MalformedError("kv-disk snapshot ends within its head");
    return this.#index;
  }

  /** Returns the part of the chunk that follows the header. */
  take(chunk: Uint8Array): Uint8Array {
    if (this.#index !== undefined) return chunk;
    const missing = HEAD_BYTES - this.#bytes.length;
    this.#bytes = Buffer.concat([this.#bytes, chunk.subarray(0, missing)]);
    if (this.#bytes.length < HEAD_BYTES) return chunk.subarray(chunk.length);
    const r = new ByteReader(this.#bytes);
    if (r.u32() !== MAGIC) throw new MalformedError("this is not a kv-disk snapshot");
    this.#index = r.u64();
    return chunk.subarray(missing);
  }
}
