/**
 * The host's proxy for a state machine in a worker thread. The proxy has the same interface as the state machine,
 * whatever its kind, and returns every answer as a promise.
 */
import { defined } from "../../shared/assert.js";
import { OpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import {
  type ConcurrentStateMachine,
  EntryFailure,
  type KeyFilter,
  MachineLost,
  type MachinePlace,
  type OnDiskStateMachine,
  type Result,
  type SlotFilter,
  type SmEntry,
  type SnapshotFileInfo,
  type SnapshotFiles,
  type SnapshotSink,
  type SnapshotSource,
  type StateMachine,
  type StateMachineWithKind,
} from "../rsm/index.js";
import { copyIfSmall } from "./channel.js";
import { type Answer, copyIfPartialBufferView } from "./protocol.js";
import { packEntries, unpackEntries, unpackResults } from "./records.js";
import { SnapshotEndpoint } from "./snapshot-endpoint.js";
import type { StateMachineThread, StateMachineThreadPool } from "./threads.js";

/** The replica for which a worker thread creates a state machine, and the kind of that state machine. */
export interface WorkerStateMachineParams {
  readonly kind: StateMachineWithKind["kind"];
  readonly shardId: number;
  readonly replicaId: number;
  readonly place: MachinePlace;
}

/** The result of `prepareSnapshot`. The prepared state itself stays in the thread. */
class Prepared {
  readonly number: number;
  readonly done: Promise<unknown>;

  constructor(number: number, done: Promise<unknown>) {
    this.number = number;
    this.done = done;
    // Ignore the error here, because `saveSnapshot` reports it.
    done.catch(() => {});
  }
}

const NOTHING_PREPARED = 0;

/**
 * A proxy on the host's main thread for a state machine that runs in a worker thread. It forwards each call to that
 * thread.
 */
export class MachineProxy {
  /** Resolves if this state machine is lost because another state machine has crashed the thread that they share. */
  readonly lost: Promise<void>;
  readonly #thread: StateMachineThread;
  readonly #machine: number;
  #prepared = NOTHING_PREPARED;
  #optionalMethods: readonly unknown[] = [];
  #lookups = 0;
  /** The last size that the state machine has stated. The host ignores NaN. */
  #sizeBytes = Number.NaN;
  /** The keys that a batch has changed, by the batch's first result. Undefined stands for any key. */
  readonly #changedKeys = new WeakMap<Result, readonly string[] | undefined>();

  private constructor(thread: StateMachineThread) {
    let onLost = (): void => {};
    this.lost = new Promise((resolve) => {
      onLost = resolve;
    });
    this.#thread = thread;
    this.#machine = thread.enter(onLost);
  }

  /**
   * Creates the state machine in a worker thread. Rejects with DL_ERR_APP_INVALID, or with the error of the factory.
   */
  static async create(threads: StateMachineThreadPool, replica: WorkerStateMachineParams): Promise<MachineProxy> {
    const remote = new MachineProxy(threads.choose());
    try {
      const { value } = await remote.#thread.call({ machine: remote.#machine, to: "create", ...replica });
      remote.#optionalMethods = Array.isArray(value) ? value : [];
      return remote;
    } catch (error) {
      await remote.#thread.leave(remote.#machine);
      throw error;
    }
  }

  memory(): StateMachine {
    return {
      ...this.#common(),
      update: async (entry) => defined((await this.#update([entry]))[0], "a result"),
      updateBatch: this.#update,
      saveSnapshot: (sink, signal, files) => this.#save(NOTHING_PREPARED, { sink, files }, signal),
    };
  }

  concurrent(): ConcurrentStateMachine {
    return { ...this.#common(), ...this.#preparing() };
  }

  onDisk(): OnDiskStateMachine {
    const verifyData = async (signal: AbortSignal): Promise<void> => void (await this.#ask("verify", signal));
    return {
      ...this.#common(),
      ...this.#preparing(),
      open: async (signal) => Number(this.#noteSize(await this.#ask("open", signal)).value),
      sync: async () => void (await this.#ask("sync")),
      ...(this.#optionalMethods.includes("verifyData") && { verifyData }),
    };
  }

  #common() {
    const getHash = async (): Promise<string> => String((await this.#ask("hash")).value);
    const retain = async (keeps: KeyFilter, signal: AbortSignal): Promise<void> => {
      const { slots } = keeps as SlotFilter;
      this.#noteSize(await this.#thread.call({ machine: this.#machine, to: "retain", slots }, signal));
    };
    return {
      lost: this.lost,
      partialUpdate: {
        replaces: this.#update,
        apply: (entries: readonly SmEntry[]) => this.#updateSome(entries),
      },
      lookup: (query: unknown) => this.#lookup(query),
      recoverFromSnapshot: (source: SnapshotSource, signal: AbortSignal, files: readonly SnapshotFileInfo[] = []) =>
        this.#recover(source, signal, files),
      close: () => this.#close(),
      getSizeBytes: () => this.#sizeBytes,
      ...(this.#optionalMethods.includes("retain") && { retain }),
      ...(this.#optionalMethods.includes("getHash") && { getHash }),
      ...(this.#optionalMethods.includes("changedKeys") && {
        keyOfQuery: async (query: unknown) => (await this.#lookup(query, "keyOfQuery")) as string | undefined,
        changedKeys: (_: Uint8Array, result: Result) =>
          this.#changedKeys.has(result) ? this.#changedKeys.get(result) : [],
      }),
    };
  }

  #preparing() {
    return {
      update: this.#update,
      prepareSnapshot: () => this.#prepare(),
      saveSnapshot: async (prepared: unknown, sink: SnapshotSink, signal: AbortSignal, files?: SnapshotFiles) => {
        if (!(prepared instanceof Prepared)) throw new TypeError("this was not prepared by prepareSnapshot");
        await prepared.done;
        await this.#save(prepared.number, files === undefined ? { sink } : { sink, files }, signal);
      },
    };
  }

  #noteSize(answer: Answer): Answer {
    this.#sizeBytes = answer.sizeBytes ?? Number.NaN;
    return answer;
  }

  #ask(to: "open" | "sync" | "hash" | "verify" | "close", signal?: AbortSignal): Promise<Answer> {
    return this.#thread.call({ machine: this.#machine, to }, signal);
  }

  /** Runs a lookup in the thread. Rejects with DL_ERR_SYSTEM_BUSY if too many lookups are waiting for a busy thread. */
  async #lookup(query: unknown, to: "lookup" | "keyOfQuery" = "lookup"): Promise<unknown> {
    if (this.#lookups >= LIMITS.workerLookupsMax) throw new OpError("DL_ERR_SYSTEM_BUSY", "too many reads wait");
    this.#lookups += 1;
    try {
      const small = copyIfSmall(query);
      const { value } = small ?? { value: copyIfPartialBufferView(query) };
      const request = { machine: this.#machine, to, query: value } as const;
      return (await this.#thread.call(request, undefined, small !== undefined)).value;
    } finally {
      this.#lookups -= 1;
    }
  }

  readonly #update = async (entries: readonly SmEntry[]): Promise<readonly Result[]> => {
    // Copy the commands, because the caller's bytes are valid only during the call. The thread may apply only a part of
    // the batch per request, and the loop below then sends the rest again.
    const copies = unpackEntries(packEntries(entries));
    const results: Result[] = [];
    try {
      while (results.length < copies.length) results.push(...(await this.#updateSome(copies.slice(results.length))));
      return results;
    } catch (error) {
      if (results.length === 0 || error instanceof EntryFailure || error instanceof MachineLost) throw error;
      throw new EntryFailure(defined(copies[results.length], "the entry that failed").index, error);
    }
  };

  /**
   * Applies a prefix of the entries, and resolves to their results. The thread stops after `workerAnswerMs`, or before
   * an entry that fails. The commands are views that are valid only during the call, so this method copies them before
   * its first `await`.
   */
  async #updateSome(entries: readonly SmEntry[]): Promise<readonly Result[]> {
    const request = { machine: this.#machine, to: "update", bytes: packEntries(entries) } as const;
    const answer = await this.#thread.call(request).catch((error: unknown) => {
      const entry = entries[this.#thread.appliedAtEnd(this.#machine)];
      throw entry === undefined || entry === entries[0] ? error : new EntryFailure(entry.index, error);
    });
    const { bytes, value } = this.#noteSize(answer);
    const results = unpackResults(defined(bytes, "packed results"));
    this.#changedKeys.set(defined(results[0], "a result"), value as readonly string[] | undefined);
    return results;
  }

  /**
   * Asks the thread to prepare a snapshot, without waiting. Requests are served in order, so the thread prepares the
   * state before it applies later updates.
   */
  #prepare(): Prepared {
    this.#prepared += 1;
    const request = { machine: this.#machine, to: "prepare", prepared: this.#prepared } as const;
    return new Prepared(this.#prepared, this.#thread.call(request));
  }

  async #save(
    prepared: number,
    ends: { readonly sink: SnapshotSink; readonly files?: SnapshotFiles },
    signal: AbortSignal,
  ): Promise<void> {
    await this.#streamed(new SnapshotEndpoint(ends), (stream) => {
      return this.#thread.call({ machine: this.#machine, to: "save", stream, prepared }, signal);
    });
  }

  async #recover(source: SnapshotSource, signal: AbortSignal, files: readonly SnapshotFileInfo[]): Promise<void> {
    await this.#streamed(new SnapshotEndpoint({ source }), async (stream) => {
      this.#noteSize(await this.#thread.call({ machine: this.#machine, to: "recover", stream, files }, signal));
    });
  }

  async #streamed(stream: SnapshotEndpoint, work: (id: number) => Promise<unknown>): Promise<void> {
    try {
      await this.#thread.withStream(stream, work);
    } catch (error) {
      throw stream.failureOr(error);
    }
  }

  async #close(): Promise<void> {
    try {
      await this.#ask("close");
    } catch (error) {
      // Ignore the error if the thread has exited, because the state machine is gone with it.
      if (!this.#thread.ended) throw error;
    } finally {
      await this.#thread.leave(this.#machine);
    }
  }
}
