/**
 * One state machine in a worker thread, driven by requests of the host.
 *
 * Invariants:
 * - An update request applies entries for about `LIMITS.workerAnswerMs`, but at least one entry, and then answers with
 *   the results so far. The host sends the remaining entries in a new request. So a long batch does not delay callers
 *   and the other state machines of the thread.
 * - If an entry fails, the request still answers with the results of the entries before it, if there are any. The next
 *   update request then gets the error.
 */
import { defined } from "../../shared/assert.js";
import { LIMITS } from "../../shared/limits.js";
import type { TimeMs } from "../../shared/types/ids.js";
import {
  batchResultsProblem,
  copyResult,
  isKeyList,
  type Result,
  retainSlots,
  type SmEntry,
  type StateMachineWithKind,
} from "../rsm/index.js";
import { type Answer, copyIfPartialBufferView, InvalidResultError, type StateMachineRequest } from "./protocol.js";
import { packResults, unpackEntries } from "./records.js";
import { readSnapshotChunksFromHost, type SnapshotStreamRequestSender, WorkerSnapshotSink } from "./snapshot-sink.js";

const BATCH_ENTRIES_MAX = 256;

/** What a `MachineRunner` needs: its state machine, a way to send requests to the host, and a clock. */
export interface MachineRunnerDeps {
  readonly machine: StateMachineWithKind;
  readonly ask: SnapshotStreamRequestSender;
  readonly now: () => TimeMs;
  /**
   * Called before each part of a batch is passed to the state machine. `applied` is how many entries of the batch have
   * been applied so far.
   */
  readonly onEntry: (applied: number) => void;
}

/** Runs inside a worker thread, and turns the host's requests into calls of one state machine. */
export class MachineRunner {
  readonly #deps: MachineRunnerDeps;
  readonly #prepared = new Map<number, unknown>();
  /**
   * The maximum number of entries that the state machine gets in one call. This is as many as it is likely to apply
   * within `workerAnswerMs`, up to BATCH_ENTRIES_MAX. The value is 1 if the state machine takes no batches.
   */
  #batchMax: number;
  #failure: { readonly error: unknown } | undefined;

  constructor(deps: MachineRunnerDeps) {
    this.#deps = deps;
    this.#batchMax = this.#takesBatches ? BATCH_ENTRIES_MAX : 1;
  }

  /** The names of the optional methods that the state machine has, and that the host calls through the proxy. */
  get optionalMethods(): readonly string[] {
    return ["getHash", "verifyData", "changedKeys", "retain"].filter(
      (name) => Reflect.get(this.#deps.machine.machine, name) !== undefined,
    );
  }

  /**
   * Serves one request of the host. The state machine must be called before any `await`: machine-thread.ts marks it as
   * running only during the synchronous part of this call, and the host uses that mark to find out which state machine
   * crashed the thread.
   */
  async serve(request: StateMachineRequest, signal: AbortSignal): Promise<Answer> {
    const { kind, machine } = this.#deps.machine;
    switch (request.to) {
      case "update": {
        const entries = unpackEntries(request.bytes);
        const results = await this.#update(entries);
        const value = machine.changedKeys && this.#changedKeys(entries, results);
        return { bytes: packResults(results), value, sizeBytes: this.#sizeBytes() };
      }
      case "keyOfQuery":
        return { value: await machine.keyOfQuery?.(request.query) };
      case "lookup":
        return { value: copyIfPartialBufferView(await machine.lookup(request.query)) };
      case "prepare":
        if (kind !== "memory") this.#prepared.set(request.prepared, machine.prepareSnapshot());
        return {};
      case "save":
        return this.#save(request, signal);
      case "recover": {
        const source = readSnapshotChunksFromHost(this.#deps.ask, request.stream);
        await machine.recoverFromSnapshot(source, signal, request.files);
        return { sizeBytes: this.#sizeBytes() };
      }
      case "retain":
        await retainSlots(machine, request.slots, signal);
        return { sizeBytes: this.#sizeBytes() };
      case "open":
        return { value: kind === "onDisk" ? await machine.open(signal) : 0, sizeBytes: this.#sizeBytes() };
      case "sync":
        if (kind === "onDisk") await machine.sync();
        return {};
      case "hash":
        return { value: await machine.getHash?.() };
      case "verify":
        if (kind === "onDisk") await machine.verifyData?.(signal);
        return {};
      case "close":
        await machine.close();
        return {};
      case "create":
        throw new TypeError("this machine is made already");
    }
  }

  #sizeBytes(): number | undefined {
    try {
      return this.#deps.machine.machine.getSizeBytes?.();
    } catch {
      // The host then uses the size of the snapshot or the directory.
      return undefined;
    }
  }

  /** Returns the keys that the applied entries have changed, or undefined if they may have changed any. */
  #changedKeys(entries: readonly SmEntry[], results: readonly Result[]): readonly string[] | undefined {
    const { machine } = this.#deps.machine;
    try {
      const lists = results.map((result, at) => machine.changedKeys?.(defined(entries[at], "an entry").cmd, result));
      return lists.every(isKeyList) ? lists.flat() : undefined;
    } catch {
      return undefined;
    }
  }

  async #save(request: { readonly stream: number; readonly prepared: number }, signal: AbortSignal): Promise<Answer> {
    const { kind, machine } = this.#deps.machine;
    const sink = new WorkerSnapshotSink(this.#deps.ask, request.stream);
    if (kind === "memory") await machine.saveSnapshot(sink, signal, sink);
    else {
      const prepared = this.#prepared.get(request.prepared);
      this.#prepared.delete(request.prepared);
      await machine.saveSnapshot(prepared, sink, signal, sink);
    }
    await sink.finish();
    return {};
  }

  async #update(entries: readonly SmEntry[]): Promise<readonly Result[]> {
    if (this.#failure !== undefined) throw this.#failure.error;
    const results: Result[] = [];
    try {
      await this.#updateInto(results, entries);
    } catch (error) {
      this.#failure = { error };
      if (results.length === 0) throw error;
    }
    return results;
  }

  /**
   * Applies entries until `workerAnswerMs` have passed.
   *
   * Do not `await` anything here except a promise that the state machine has returned. The thread marks this state
   * machine as running only until the first `await`. If an entry crashes the thread after that point, the host cannot
   * tell which state machine was responsible.
   */
  async #updateInto(results: Result[], entries: readonly SmEntry[]): Promise<void> {
    const { now, onEntry } = this.#deps;
    const endMs = now() + LIMITS.workerAnswerMs;
    do {
      onEntry(results.length);
      const some = entries.slice(results.length, results.length + this.#batchMax);
      const startMs = now();
      const answer = this.#updateSome(some);
      // Adjust the batch size only after a synchronous call. An asynchronous state machine may have one fixed wait per
      // batch, whatever the batch's size, so its duration says nothing about the cost of a single entry.
      if (!isPromise(answer)) this.#fitBatch((now() - startMs) / some.length);
      results.push(...checked(isPromise(answer) ? await answer : answer, some.length).map(copyResult));
    } while (results.length < entries.length && now() < endMs);
  }

  #updateSome(entries: readonly SmEntry[]): readonly Result[] | Promise<readonly Result[]> {
    const { kind, machine } = this.#deps.machine;
    if (kind !== "memory") return machine.update(entries);
    if (machine.updateBatch !== undefined) return machine.updateBatch(entries);
    const answer = machine.update(defined(entries[0], "an entry"));
    return isPromise(answer) ? answer.then((result) => [result]) : [answer];
  }

  #fitBatch(perEntryMs: number): void {
    const fitting = Math.floor(LIMITS.workerAnswerMs / Math.max(perEntryMs, 1e-6));
    this.#batchMax = Math.min(Math.max(fitting, 1), this.#takesBatches ? BATCH_ENTRIES_MAX : 1);
  }

  get #takesBatches(): boolean {
    const { kind, machine } = this.#deps.machine;
    return kind !== "memory" || machine.updateBatch !== undefined;
  }
}

function checked(results: readonly Result[], count: number): readonly Result[] {
  const problem = batchResultsProblem(results, count);
  if (problem !== undefined) throw new InvalidResultError(problem);
  return results;
}

function isPromise<T>(value: T | Promise<T>): value is Promise<T> {
  return typeof value === "object" && value !== null && "then" in value;
}
