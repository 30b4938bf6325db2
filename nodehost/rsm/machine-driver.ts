/**
 * A test driver for a state machine of any kind. It stays within what the contract allows a host to do, but uses that
 * freedom to expose violations. It overwrites the bytes of each command after the call, detects use of the clock and of
 * randomness, and feeds snapshots back in chunks of any size.
 */
import { defined } from "../../shared/assert.js";
import { crc32 } from "../../shared/codec/crc32.js";
import { errorText } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import { type BytesInput, inputToBytes } from "../../shared/input/input-bytes.js";
import { stackOf } from "../../shared/text/thrown.js";
import { batchResultsProblem, copyResult, entryResultProblem } from "./results.js";
import { externalFileName, SnapshotFileCollector } from "./snapshot-files.js";
import type { MachinePlace, Result, SmEntry, SnapshotFileInfo, SnapshotFiles } from "./state-machine.js";
import type { StateMachineWithKind } from "./types.js";
import { isKeyList } from "./watched-keys.js";

/** A signal that never aborts, for the snapshot methods of the state machine under test. */
export const NEVER_ABORTED_SIGNAL: AbortSignal = new AbortController().signal;
/**
 * A test may feed a snapshot to a state machine in tiny chunks, to check that recovery copes with a field that is split
 * between two chunks. Only the first `SMALL_CHUNKS_BYTES` are fed that way, which is enough to split every kind of
 * field. With tiny chunks throughout, a state machine that writes each chunk to a file would take minutes.
 *
 * The rest is fed in chunks of at least `LATER_CHUNK_BYTES`. That size is a prime, so that the chunk boundaries fall at
 * varying offsets within the records.
 */
const SMALL_CHUNKS_BYTES = 512;
const LATER_CHUNK_BYTES = 1_021;

/** Disk space for the state machines under test. */
export interface KitDisk {
  /** Creates a new, empty directory. */
  place(): Promise<MachinePlace>;
  /**
   * Copies a directory as a crash at this moment would leave it. Ideally the copy omits all unsynced data. At a
   * minimum, it omits the data that exists only in the process's memory. The state machine in the original directory
   * stays open and is idle.
   */
  crash(place: MachinePlace): Promise<MachinePlace>;
  /** Needed for state machines that add files to their snapshots. */
  readonly files?: Files;
}

/** A snapshot that a state machine has saved: its bytes, and copies of the files that the state machine added to it. */
export interface SavedTestSnapshot {
  readonly bytes: Uint8Array;
  readonly files: readonly SnapshotFileInfo[];
}

/** When a state machine adds files to a snapshot, this class copies them into a new directory on the test disk. */
export class TestSnapshotFiles implements SnapshotFiles {
  readonly #disk: KitDisk;
  #collecting: Promise<{ readonly collector: SnapshotFileCollector; readonly directory: string }> | undefined;

  constructor(disk: KitDisk) {
    this.#disk = disk;
  }

  async addFile(fileId: number, path: string, metadata?: Uint8Array): Promise<void> {
    this.#collecting ??= this.#open();
    await (await this.#collecting).collector.addFile(fileId, path, metadata);
  }

  async list(): Promise<SnapshotFileInfo[]> {
    if (this.#collecting === undefined) return [];
    const { collector, directory } = await this.#collecting;
    return collector.list().map(({ fileId, metadata }) => {
      return { fileId, path: `${directory}/${externalFileName(fileId)}`, metadata };
    });
  }

  async #open(): Promise<{ readonly collector: SnapshotFileCollector; readonly directory: string }> {
    const { files } = this.#disk;
    if (files === undefined)
      throw new Error("a machine that adds files to its snapshots is checked on a disk: give one");
    const { dataDir: directory } = await this.#disk.place();
    return { collector: new SnapshotFileCollector(files, directory, crc32), directory };
  }
}

/** The built-in functions that `update` must not call. Some builds of Node have no `Temporal`. */
function nondeterministicFunctions(): (readonly [owner: object, key: string, name: string])[] {
  const now: object = Reflect.get(globalThis, "Temporal")?.Now ?? {};
  return [
    [Math, "random", "Math.random"],
    [Date, "now", "Date.now"],
    ...Object.getOwnPropertyNames(now).map((key) => [now, key, `Temporal.Now.${key}`] as const),
  ];
}

/** Calls the methods of one state machine in a test, and collects its violations of the contract in `found`. */
export class StateMachineTestDriver {
  readonly machine: StateMachineWithKind;
  readonly found: string[] = [];
  /**
   * The places where `update` read the current time with `new Date()` or `Date()`. That is harmless if the time is only
   * logged. Calls of `Date.now` are reported in `found` instead.
   */
  readonly dateReads = new Set<string>();
  /** True if `update` has thrown or returned an invalid result, so that a host would have stopped the replica. */
  hasFailed = false;
  readonly #commands: readonly Uint8Array[];
  readonly #filler: number;
  /** Undefined unless `watchDates` was called. */
  #clockAheadMs: number | undefined;

  /**
   * After each update, the command's buffer is overwritten with a filler byte that depends on `replicaId`. So if a
   * state machine wrongly keeps a view of `cmd` instead of a copy, its replicas diverge.
   */
  constructor(machine: StateMachineWithKind, commands: readonly Uint8Array[], replicaId: number) {
    this.machine = machine;
    this.#commands = commands;
    // The filler byte is printable, so that the fillers of two replicas also differ as strings.
    this.#filler = "A".charCodeAt(0) + replicaId;
  }

  /**
   * During later updates, replaces `Date` with a class that is `aheadMs` ahead of the real time. The class records in
   * `dateReads` where `new Date()` or `Date()` reads the current time.
   */
  watchDates(aheadMs: number): void {
    this.#clockAheadMs = aheadMs;
  }

  /**
   * Applies the commands from `from` (inclusive) to `to` (exclusive), `batch` at a time. Returns each result as a
   * string.
   */
  async apply(from: number, to: number, batch: number): Promise<string[]> {
    const texts: string[] = [];
    for (let at = from; at < to; at += batch) {
      const entries = this.#commands.slice(at, Math.min(to, at + batch)).map((cmd, i) => ({
        index: at + i + 1,
        cmd: new Uint8Array(cmd),
      }));
      try {
        const results = await this.#update(entries);
        const problem = batchResultsProblem(results, entries.length);
        if (problem !== undefined) {
          this.hasFailed = true;
          this.#note(problem);
        } else this.#checkChangedKeys(entries, results);
        texts.push(...(problem === undefined ? results.map(textOf) : entries.map(() => problem)));
      } catch (error) {
        this.hasFailed = true;
        this.#note(
          `update of entry ${at + 1} threw: ${errorTextWithSourceLine(error)}. Refuse a command with a result`,
        );
        texts.push(...entries.map(() => `threw ${errorText(error)}`));
      }
      // `cmd` is valid during the call only: overwriting it exposes a state machine that keeps the view.
      for (const { cmd } of entries) cmd.fill(this.#filler);
    }
    return texts;
  }

  async save(files: TestSnapshotFiles): Promise<SavedTestSnapshot> {
    const chunks: Uint8Array[] = [];
    const sink = {
      write: async (bytes: BytesInput) => {
        chunks.push(copyWrittenSnapshotBytes(bytes));
        await Promise.resolve();
      },
    };
    const { kind, machine } = this.machine;
    if (kind === "memory") await machine.saveSnapshot(sink, NEVER_ABORTED_SIGNAL, files);
    else await machine.saveSnapshot(machine.prepareSnapshot(), sink, NEVER_ABORTED_SIGNAL, files);
    return { bytes: concatChunks(chunks), files: await files.list() };
  }

  /**
   * Restores a saved snapshot into the state machine. The snapshot includes the external files that the state machine
   * added while saving. As on a real host, these files exist only during the recovery.
   */
  async recover({ bytes, files }: SavedTestSnapshot, chunkBytes: number, disk: KitDisk): Promise<void> {
    const copies = new TestSnapshotFiles(disk);
    for (const { fileId, path, metadata } of files) await copies.addFile(fileId, path, metadata);
    const list = await copies.list();
    await this.machine.machine.recoverFromSnapshot(inChunks(bytes, chunkBytes), NEVER_ABORTED_SIGNAL, list);
    for (const { path } of list) await disk.files?.remove(path);
  }

  /** Syncs an on-disk state machine. Does nothing for the other kinds. */
  async sync(): Promise<void> {
    if (this.machine.kind === "onDisk") await this.machine.machine.sync();
  }

  async verifyData(): Promise<void> {
    if (this.machine.kind === "onDisk") await this.machine.machine.verifyData?.(new AbortController().signal);
  }

  async hash(): Promise<string | undefined> {
    return this.machine.machine.getHash?.();
  }

  async close(): Promise<void> {
    await this.machine.machine.close();
  }

  #checkChangedKeys(entries: readonly SmEntry[], results: readonly Result[]): void {
    const { machine } = this.machine;
    if ((machine.changedKeys === undefined) !== (machine.keyOfQuery === undefined))
      this.#note("changedKeys and keyOfQuery work only together: add the missing method");
    for (const [at, { index, cmd }] of entries.entries()) {
      try {
        const keys = machine.changedKeys?.(cmd, defined(results[at], "a result"));
        if (keys !== undefined && !isKeyList(keys))
          this.#note("changedKeys must return an array of strings, or undefined");
      } catch (error) {
        this.#note(`changedKeys of entry ${index} threw: ${errorTextWithSourceLine(error)}`);
      }
    }
  }

  async #update(entries: readonly SmEntry[]): Promise<readonly Result[]> {
    const { kind, machine } = this.machine;
    if (kind !== "memory") return this.#watched(() => machine.update(entries));
    if (machine.updateBatch !== undefined) return this.#watched(() => machine.updateBatch?.(entries) ?? []);
    const results: Result[] = [];
    for (const entry of entries) {
      const result = await this.#watched(() => machine.update(entry));
      // A host copies each result before the next update, so a state machine may reuse it.
      results.push(entryResultProblem(result) === undefined ? copyResult(result) : result);
    }
    return results;
  }

  /** Detects use of clock and randomness in the synchronous part of an update. */
  #watched<T>(call: () => T): T {
    const restores = nondeterministicFunctions().map(([owner, key, name]) => {
      const real = Reflect.get(owner, key);
      Reflect.set(owner, key, (...args: unknown[]) => {
        const caller = callerOf(new Error());
        if (!isPackage(caller)) this.#note(`update uses ${name}: replicas will differ (${caller})`);
        return Reflect.apply(real, owner, args);
      });
      return () => Reflect.set(owner, key, real);
    });
    try {
      return this.#clockAheadMs === undefined ? call() : this.#withOwnDate(this.#clockAheadMs, call);
    } finally {
      for (const restore of restores) restore();
    }
  }

  #withOwnDate<T>(aheadMs: number, call: () => T): T {
    const RealDate = Date;
    const presentMs = (name: string, caller: string): number => {
      const realMs = new RealDate().getTime();
      if (isPackage(caller)) return realMs;
      this.dateReads.add(`update uses ${name} (${caller})`);
      return realMs + aheadMs;
    };
    globalThis.Date = new Proxy(RealDate, {
      apply: () => new RealDate(presentMs("Date()", callerOf(new Error()))).toString(),
      construct(target, args, newTarget) {
        const given = args.length > 0 ? args : [presentMs("new Date()", callerOf(new Error()))];
        return Reflect.construct(target, given, newTarget);
      },
    });
    // Serializers recognise a date by `constructor === Date`, so `constructor` must point to the proxy too.
    const { constructor: realConstructor } = RealDate.prototype;
    if (realConstructor === RealDate) RealDate.prototype.constructor = globalThis.Date;
    try {
      return call();
    } finally {
      RealDate.prototype.constructor = realConstructor;
      globalThis.Date = RealDate;
    }
  }

  #note(problem: string): void {
    if (!this.found.includes(problem)) this.found.push(problem);
  }
}

/** The text of an exception, with the line that threw it, unless that line belongs to the test kit. */
export function errorTextWithSourceLine(error: unknown): string {
  const frame = stackOf(error).match(/(?<=^ +)at (?!.*\bnode:).*:\d+\)?$/m)?.[0];
  const isOfMachine = frame !== undefined && !/[\\/]machine-(driver|kit|kit-disk)\.[jt]s:/.test(frame);
  return isOfMachine ? `${errorText(error)} (${frame})` : errorText(error);
}

/** The stack frame that called the function in which `error` was created. */
function callerOf(error: Error): string {
  return error.stack?.split("\n")[2]?.trim() ?? "";
}

/**
 * True for a stack frame in node_modules. Uses of randomness and clocks from such frames are not reported, because
 * dependencies may need them, for example to name database transactions. If such a value reaches the state, the
 * comparison of two state machines detects it.
 */
function isPackage(frame: string): boolean {
  return /[\\/]node_modules[\\/]/.test(frame);
}

async function* inChunks(bytes: Uint8Array, chunkBytes: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length;) {
    const end = at + (at < SMALL_CHUNKS_BYTES ? chunkBytes : Math.max(chunkBytes, LATER_CHUNK_BYTES));
    yield bytes.slice(at, end);
    at = end;
  }
}

/** Copies what a state machine writes to a snapshot. It accepts the same types as the snapshot sink of a real host. */
export function copyWrittenSnapshotBytes(bytes: BytesInput): Uint8Array {
  return new Uint8Array(inputToBytes(bytes, "what the machine writes"));
}

function textOf({ value, data }: Result): string {
  return `value ${value}${data === undefined ? "" : ` with data ${data.join(",")}`}`;
}

export function concatChunks(chunks: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(chunks.reduce((sum, chunk) => sum + chunk.length, 0));
  let at = 0;
  for (const chunk of chunks) {
    bytes.set(chunk, at);
    at += chunk.length;
  }
  return bytes;
}
