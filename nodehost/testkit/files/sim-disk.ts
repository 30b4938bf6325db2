/**
 * SimDisk: a disk in memory that can lose everything that is not durable, for the simulator and crash tests.
 *
 * - Reads see a write immediately.
 * - A write through a handle that was opened with `durable: true` is durable when its promise resolves. Any other write
 *   is durable after `sync`. `makeDirectory` is durable when it resolves.
 * - `crash` keeps any subset of what was not durable: blocks, parts of blocks, file sizes and directory entries.
 * - Operations in flight at a crash never settle, as in a dead process.
 */
import type { Timers } from "../../../shared/env/env.js";
import type { DiskSpace, FileHandle, Files, OpenOptions } from "../../../shared/files/port.js";
import { FUNCTION, NUMBER, OBJECT, OptionTable } from "../../../shared/input/option-table.js";
import { createSystemError, type SimDiskAccess, SimHandle, type SimOperationKind } from "./sim-handle.js";
import {
  applyDirectoryEntryChange,
  type DirectoryEntryChange,
  SIM_BLOCK_BYTES,
  SimDirectory,
  type SimEntry,
  SimFile,
  type SimLosses,
} from "./sim-node.js";

const OPTIONS = new OptionTable<SimDiskOptions>({ timers: OBJECT, latencyMs: FUNCTION, capacityBytes: NUMBER });

/** An operation, as passed to `fault` and `latencyMs`. */
export interface SimOperation {
  readonly kind: SimOperationKind;
  readonly path: string;
  /** Number of the operation on this disk, counted from 1. */
  readonly number: number;
}

/**
 * A fault to inject into a disk operation.
 * - EIO, ENOSPC: the operation is rejected without effect.
 * - EIOAfter: it is rejected with EIO, but its effect is visible.
 * - stuck: it begins, and never settles.
 * - stop: it begins, and then the whole simulated machine stops.
 */
export type SimFault = "EIO" | "EIOAfter" | "ENOSPC" | "stuck" | "stop";

/** The disk's latency and capacity. By default, an operation takes one microtask and the capacity is unlimited. */
export interface SimDiskOptions {
  /** Required for `latencyMs`. An operation settles after its latency, or after one microtask if the latency is 0. */
  readonly timers?: Timers;
  readonly latencyMs?: (operation: SimOperation) => number;
  /** Writes beyond this size fail with ENOSPC. */
  readonly capacityBytes?: number;
}

/** A disk in memory that can crash, fail, hang, and damage data. A crash may lose any part of what was not durable. */
export class SimDisk implements Files {
  readonly #options: SimDiskOptions;
  #root = new SimDirectory();
  #unsynced: DirectoryEntryChange[] = [];
  #mark = 0;
  #epoch = 0;
  #operations = 0;
  #usedBlocks = 0;
  #stopped = false;
  #onStop: (() => void) | undefined;
  /** Called before every operation. It may return a fault to inject into that operation. */
  fault: ((operation: SimOperation) => SimFault | undefined) | undefined;
  /** May be changed at any time, to fill or enlarge the disk. */
  capacityBytes: number;
  /** Extra latency of each write to a file opened with `durable: true`, such as the log. Requires `timers`. */
  durableWriteMs: ((bytes: number) => number) | undefined;

  constructor(options: SimDiskOptions = {}) {
    OPTIONS.check("SimDisk", options);
    this.#options = options;
    this.capacityBytes = options.capacityBytes ?? Number.MAX_SAFE_INTEGER;
  }

  get operations(): number {
    return this.#operations;
  }

  get usedBytes(): number {
    return this.#usedBlocks * SIM_BLOCK_BYTES;
  }

  /** Resolves after a "stop" fault. The caller should then crash the disk and reopen it. */
  whenStopped(): Promise<void> {
    if (this.#stopped) return Promise.resolve();
    return new Promise((resolve) => {
      this.#onStop = resolve;
    });
  }

  /** Simulates a restart of the process. Everything written stays visible, but a power loss can still remove it. */
  kill(): void {
    this.#epoch += 1;
    this.#stopped = false;
    this.#onStop = undefined;
    this.fault = undefined;
  }

  /**
   * Simulates a power loss and restart. Any subset of what was not durable is lost. Operations on handles that were
   * opened before the crash never settle.
   */
  crash(random: () => number): SimLosses {
    const losses: SimLosses = { lostBlocks: 0, tornBlocks: 0, lostNames: 0 };
    this.kill();
    for (const change of this.#unsynced) {
      if (random() < 0.5) applyDirectoryEntryChange(change, "durable");
      else losses.lostNames += 1;
    }
    this.#unsynced = [];
    this.#usedBlocks = 0;
    this.#restart(this.#root, new Set(), (file) => file.crash(random, losses));
    return losses;
  }

  #restart(directory: SimDirectory, seen: Set<SimFile>, crash: (file: SimFile) => void): void {
    directory.names.clear();
    for (const [name, entry] of directory.durable) {
      directory.names.set(name, entry);
      if (entry instanceof SimDirectory) this.#restart(entry, seen, crash);
      else if (!seen.has(entry)) {
        seen.add(entry);
        crash(entry);
        this.#usedBlocks += entry.blockCount;
      }
    }
  }

  /** Simulates a failed sync: any part of the file's unsynced data may be lost, and reads no longer see that part. */
  forget(path: string, random: () => number): void {
    const entry = this.#find(path);
    if (entry instanceof SimFile) entry.forget(random);
  }

  /** The current content of a file; undefined if it does not exist. */
  peek(path: string): Uint8Array | undefined {
    const entry = this.#find(path);
    if (!(entry instanceof SimFile)) return undefined;
    const bytes = new Uint8Array(entry.size);
    entry.read(bytes, 0);
    return bytes;
  }

  /** The current names in a directory. */
  peekNames(path: string): string[] {
    const entry = this.#find(path);
    return entry instanceof SimDirectory ? [...entry.names.keys()].sort() : [];
  }

  /** Loses a file or a directory permanently. */
  lose(path: string): void {
    if (this.#find(path) === undefined) return;
    const [directory, name] = this.#parent(path);
    this.#release(directory.names.get(name), undefined);
    directory.names.delete(name);
    directory.durable.delete(name);
    this.#unsynced = this.#unsynced.filter(({ parts }) => parts.every((part) => part.name !== name));
  }

  /** Loses the end of a file permanently. */
  cut(path: string, sizeBytes: number): void {
    this.#file(path).cut(sizeBytes);
    this.#usedBlocks = this.#root.blockCount();
  }

  /** A copy of the current content of the disk, all of it durable. */
  image(): SimDirectory {
    return this.#root.copy();
  }

  /**
   * Restarts the disk with the content that `image()` has copied. If `only` is given, replaces only that top-level
   * directory.
   */
  restore(image: SimDirectory, only?: string): void {
    this.kill();
    const old = image.copy();
    if (only === undefined) this.#root = old;
    else {
      const entry = old.names.get(only) ?? new SimDirectory();
      this.#root.names.set(only, entry);
      this.#root.durable.set(only, entry);
    }
    this.#unsynced = [];
    this.#usedBlocks = this.#root.blockCount();
  }

  /** Damages one byte on the medium by flipping bits. */
  flip(path: string, position: number, bits = 0xff): void {
    this.#file(path).damage(position, (byte) => byte ^ bits);
  }

  /** Damages bytes on the medium by overwriting them. */
  rot(path: string, position: number, bytes: Uint8Array): void {
    const file = this.#file(path);
    bytes.forEach((byte, i) => {
      file.damage(position + i, () => byte);
    });
  }

  /** Opens or creates a file. A new name is durable only after `syncDirectory` of its parent. */
  open(path: string, options: OpenOptions): Promise<FileHandle> {
    return this.#run("open", path, () => {
      const [directory, name] = this.#parent(path);
      const found = directory.names.get(name);
      if (found instanceof SimDirectory) throw createSystemError("EISDIR", path);
      if (found !== undefined && options.create === true && options.exclusive === true)
        throw createSystemError("EEXIST", path);
      if (found === undefined && options.create !== true) throw createSystemError("ENOENT", path);
      const file = found ?? new SimFile();
      if (found === undefined) this.#change(directory, [{ directory, name, entry: file }]);
      return () => new SimHandle(this.#access(path, options), file);
    });
  }

  makeDirectory(path: string): Promise<void> {
    return this.#run("names", path, () => {
      let directory = this.#root;
      for (const name of split(path)) {
        const found = directory.names.get(name);
        if (found instanceof SimFile) throw createSystemError("EEXIST", path);
        // Creating a directory syncs its parent, so earlier changes in the parent become durable too.
        if (found === undefined) this.#settleNames(directory, this.#mark);
        const next: SimDirectory = found ?? new SimDirectory();
        directory.names.set(name, next);
        directory.durable.set(name, next);
        directory = next;
      }
      return () => undefined;
    });
  }

  list(path: string): Promise<string[]> {
    return this.#run("read", path, () => {
      if (this.#find(path) instanceof SimFile) throw createSystemError("ENOTDIR", path);
      const names = this.peekNames(path);
      return () => names;
    });
  }

  /** True for an existing file or directory, whether its name is durable or not. */
  exists(path: string): Promise<boolean> {
    return this.#run("read", path, () => {
      const found = this.#find(path) !== undefined;
      return () => found;
    });
  }

  /** Atomically replaces `to`. A crash keeps or loses the rename as a whole. */
  rename(from: string, to: string): Promise<void> {
    return this.#run("names", from, () => {
      const [source, sourceName] = this.#parent(from);
      const [target, targetName] = this.#parent(to);
      const entry = source.names.get(sourceName);
      if (entry === undefined) throw createSystemError("ENOENT", from);
      this.#release(target.names.get(targetName), entry);
      this.#change(target, [
        { directory: target, name: targetName, entry },
        { directory: source, name: sourceName, entry: undefined },
      ]);
      return () => undefined;
    });
  }

  remove(path: string): Promise<void> {
    return this.#run("names", path, () => {
      if (this.#find(path) !== undefined) {
        const [directory, name] = this.#parent(path);
        this.#release(directory.names.get(name), undefined);
        this.#change(directory, [{ directory, name, entry: undefined }]);
      }
      return () => undefined;
    });
  }

  syncDirectory(path: string): Promise<void> {
    return this.#run("syncDirectory", path, () => {
      const directory = this.#find(path);
      if (!(directory instanceof SimDirectory)) throw createSystemError("ENOENT", path);
      const mark = this.#mark;
      return () => this.#settleNames(directory, mark);
    });
  }

  async freeBytes(path: string): Promise<number> {
    return (await this.space(path)).freeBytes;
  }

  space(path: string): Promise<DiskSpace> {
    return this.#run("read", path, () => {
      if (this.#find(path) === undefined) throw createSystemError("ENOENT", path);
      const { usedBytes } = this;
      const freeBytes = Math.max(0, this.capacityBytes - usedBytes);
      return () => ({ freeBytes, sizeBytes: usedBytes + freeBytes });
    });
  }

  #settleNames(directory: SimDirectory, mark: number): void {
    const done = (change: DirectoryEntryChange) => change.home === directory && change.mark <= mark;
    for (const change of this.#unsynced) if (done(change)) applyDirectoryEntryChange(change, "durable");
    this.#unsynced = this.#unsynced.filter((change) => !done(change));
  }

  #access(path: string, options: OpenOptions): SimDiskAccess {
    const epoch = this.#epoch;
    return {
      path,
      durable: options.durable === true,
      readOnly: options.readOnly === true,
      run: (kind, begin, bytes = 0) => {
        if (epoch !== this.#epoch) return new Promise(() => {});
        return this.#run(kind, path, begin, options.durable === true && bytes > 0 ? this.durableWriteMs?.(bytes) : 0);
      },
      nextMark: () => {
        this.#mark += 1;
        return this.#mark;
      },
      reserve: (blocks) => {
        if ((this.#usedBlocks + blocks) * SIM_BLOCK_BYTES > this.capacityBytes) throw createSystemError("ENOSPC", path);
        this.#usedBlocks += blocks;
      },
    };
  }

  /**
   * Runs one disk operation, with its injected fault and latency. `begin` takes effect immediately. It returns a second
   * function, which runs when the operation settles.
   */
  #run<T>(kind: SimOperationKind, path: string, begin: () => () => T, extraMs = 0): Promise<T> {
    this.#operations += 1;
    const operation = { kind, path, number: this.#operations };
    const epoch = this.#epoch;
    return new Promise<T>((resolve, reject) => {
      if (this.#stopped) return;
      const fault = this.fault?.(operation);
      const settle = (call: () => void) => {
        const now = () => {
          if (epoch === this.#epoch && !this.#stopped) call();
        };
        const { timers, latencyMs } = this.#options;
        const delayMs = (latencyMs?.(operation) ?? 0) + extraMs;
        if (timers !== undefined && delayMs > 0) timers.after(delayMs, now);
        else queueMicrotask(now);
      };
      if (fault === "EIO" || fault === "ENOSPC") return settle(() => reject(createSystemError(fault, path)));
      try {
        const finish = begin();
        if (fault === "EIOAfter") return settle(() => reject(createSystemError("EIO", path)));
        if (fault === "stop") this.#stop();
        if (fault === undefined) settle(() => resolve(finish()));
      } catch (error) {
        settle(() => reject(error instanceof Error ? error : new Error(String(error))));
      }
    });
  }

  #stop(): void {
    this.#stopped = true;
    this.#onStop?.();
  }

  #change(home: SimDirectory, parts: DirectoryEntryChange["parts"]): void {
    this.#mark += 1;
    const change = { home, mark: this.#mark, parts };
    applyDirectoryEntryChange(change, "names");
    this.#unsynced.push(change);
  }

  /** Frees the space of an entry that has lost its name. */
  #release(entry: SimEntry | undefined, replacement: SimEntry | undefined): void {
    if (entry === undefined || entry === replacement) return;
    if (entry instanceof SimFile) this.#usedBlocks -= entry.blockCount;
    else for (const child of entry.names.values()) this.#release(child, undefined);
  }

  #find(path: string): SimEntry | undefined {
    let entry: SimEntry | undefined = this.#root;
    for (const name of split(path)) {
      if (!(entry instanceof SimDirectory)) return undefined;
      entry = entry.names.get(name);
    }
    return entry;
  }

  #file(path: string): SimFile {
    const entry = this.#find(path);
    if (entry instanceof SimFile) return entry;
    throw createSystemError("ENOENT", path);
  }

  #parent(path: string): [SimDirectory, string] {
    const names = split(path);
    const name = names.pop();
    const directory = this.#find(names.join("/"));
    if (name === undefined || !(directory instanceof SimDirectory)) throw createSystemError("ENOENT", path);
    return [directory, name];
  }
}

function split(path: string): string[] {
  return path.split("/").filter((name) => name !== "" && name !== ".");
}
