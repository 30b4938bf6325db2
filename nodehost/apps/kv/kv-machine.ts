/**
 * The app `kv`: a key-value map in memory. Snapshots are saved while updates continue, and need extra memory only for
 * pairs that change meanwhile (kv-store.ts).
 *
 * Invariants: `update` is deterministic and never throws, whatever the command; the state hash is updated with each
 * command.
 */

import { APPLIES_COMMAND_BATCHES } from "../../../shared/codec/command-batch.js";
import { FUNCTION, OptionTable } from "../../../shared/input/option-table.js";
import { IS_DELETE_ONLY_COMMAND } from "../../../shared/types/capacity.js";
import { MEMORY_USE, type MemoryUse } from "../../../shared/types/heap.js";
import { SPLIT_COST_FACTORS_METHOD, type SplitCostFactors } from "../../../shared/types/replica-report.js";
import { REPLAY_COST_BYTES } from "../../../shared/types/storage.js";
import type {
  App,
  ConcurrentStateMachine,
  KeyFilter,
  Result,
  SlotFilter,
  SmEntry,
  SnapshotSink,
  SnapshotSource,
} from "../../rsm/index.js";
import {
  answerKvQuery,
  applyKvCommand,
  bytesToLatin1,
  changedKvKeys,
  keyOfKvQuery,
  kvCommandsOf,
} from "./kv-commands.js";
import { KV_SNAPSHOT_BATCH_BYTES, readKvSnapshot, writeKvSnapshot } from "./kv-snapshot.js";
import { KvStore, KvStoreView } from "./kv-store.js";

/** The options of the key-value apps. */
export const KV_OPTIONS = new OptionTable<KvOptions>({ giveWay: FUNCTION });

/** Options of the state machines of `kv` and `kv-disk`. */
export interface KvOptions {
  /**
   * A function that yields to the event loop, and is awaited periodically while a snapshot is saved or restored. It is
   * not needed on a NodeHost, because the host paces snapshots.
   */
  readonly giveWay?: () => Promise<void>;
}

/** `retain` visits this many pairs in about a millisecond. */
export const KV_RETAIN_STEP_PAIRS = 512;

/** Lets the host do other work between two steps of `retain`. */
export function pauseRetaining(keeps: KeyFilter, signal: AbortSignal): Promise<void> | undefined {
  signal.throwIfAborted();
  return (keeps as Partial<SlotFilter>).nextStep?.();
}

/** The app `kv`, which keeps its pairs in memory. */
export function kvApp(options: KvOptions = {}): App {
  KV_OPTIONS.check("kvApp", options);
  return { name: "kv", kind: "concurrent", create: () => new KvMachine(options) };
}

/** The state machine of the app `kv`: a key-value map in memory. */
export class KvMachine implements ConcurrentStateMachine {
  /** @internal */
  readonly pieceBytes = KV_SNAPSHOT_BATCH_BYTES;
  /** @internal */
  readonly [APPLIES_COMMAND_BATCHES] = true;
  readonly #options: KvOptions;
  #store = new KvStore();
  #replayBytes = 0;

  constructor(options: KvOptions = {}) {
    this.#options = options;
  }

  update(entries: readonly SmEntry[]): readonly Result[] {
    for (const { cmd } of entries) this.#replayBytes += cmd.length;
    return entries.map((entry) => applyKvCommand(this.#store, entry.cmd));
  }

  keyOfQuery(query: unknown): string | undefined {
    // An application that has replaced one of these methods may change or read other keys.
    return this.update === ORIGINAL_UPDATE && this.lookup === ORIGINAL_LOOKUP ? keyOfKvQuery(query) : undefined;
  }

  changedKeys(cmd: Uint8Array): readonly string[] {
    return changedKvKeys(cmd);
  }

  lookup(query: unknown): Uint8Array {
    return answerKvQuery(this.#store, query);
  }

  prepareSnapshot(): KvStoreView {
    return this.#store.openView();
  }

  async saveSnapshot(prepared: unknown, sink: SnapshotSink, signal: AbortSignal): Promise<void> {
    if (!(prepared instanceof KvStoreView)) throw new TypeError("kv: this was not prepared by prepareSnapshot");
    const store = this.#store;
    try {
      const { giveWay } = this.#options;
      await writeKvSnapshot(prepared, sink, { signal, giveWay, isOpen: () => store.isOpen(prepared) });
    } finally {
      store.closeView(prepared);
    }
  }

  async recoverFromSnapshot(source: SnapshotSource, signal: AbortSignal): Promise<void> {
    // Drop the old pairs first, because the heap may not hold both states. No read runs until the recovery ends.
    this.#store = new KvStore();
    await readKvSnapshot(this.#store, source, { signal, giveWay: this.#options.giveWay });
  }

  async retain(keeps: KeyFilter, signal: AbortSignal): Promise<void> {
    let visited = 0;
    for (const key of this.#store.keys()) {
      if (!keeps(Buffer.from(key, "latin1"))) this.#store.delete(key);
      if (++visited % KV_RETAIN_STEP_PAIRS === 0) await pauseRetaining(keeps, signal);
    }
  }

  /** @internal */
  [MEMORY_USE](): MemoryUse {
    return this.#store.memoryUse;
  }

  /** @internal */
  [SPLIT_COST_FACTORS_METHOD](): SplitCostFactors {
    return { items: this.#store.size, workBytes: 0, copiedBytes: 0 };
  }

  /** @internal */
  [REPLAY_COST_BYTES](): number {
    return this.#replayBytes;
  }

  /**
   * True if the command cannot make the state larger. That covers deletions, and also commands that replace a value
   * with one of the same or a smaller size.
   */
  [IS_DELETE_ONLY_COMMAND](cmd: Uint8Array): boolean {
    return kvCommandsOf(cmd).every((command) => {
      if (command.op === "delete") return true;
      const old = command.op === "append" ? undefined : this.#store.get(bytesToLatin1(command.key));
      return old !== undefined && command.value.length <= old.value.length;
    });
  }

  close(): void {
    this.#store = new KvStore();
  }

  getHash(): string {
    return this.#store.hash();
  }
}

/** Captured when the module loads, because an application may also replace a method on the prototype. */
const { update: ORIGINAL_UPDATE, lookup: ORIGINAL_LOOKUP } = KvMachine.prototype;
