/**
 * Ends the process if a command or query does not return. It blocks the event loop, so the host could not even say that
 * it hangs. Another thread watches shared memory (watchdog-thread.ts), writes the command's name to stderr and kills
 * the process, so that other hosts take over. A call is in no log, so it does not come back with a restart. Alarms
 * and messages do, so the thread also leaves the name in a file, and the next process does not run them.
 */

import { existsSync, readFileSync, rmSync } from "node:fs";
import { Worker } from "node:worker_threads";

/** Positions in the shared memory, as int32. The names follow: each a byte for its length, then UTF-8. */
export const Shared = { Closed: 0, Running: 1, Runs: 2, NamesAt: 12 } as const;
const MEMORY_BYTES = 64 * 1024;
const NAME_BYTES_MAX = 255;

export interface WatchdogData {
  readonly memory: SharedArrayBuffer;
  readonly limitMs: number;
  readonly file: string;
  /** Names in the file at the start. They are written again, or two hanging commands would kill the host in turn. */
  readonly hung: readonly string[];
}

export class Watchdog {
  readonly #file: string;
  readonly #hung: readonly string[];
  readonly #limitMs: number;
  readonly #memory = new SharedArrayBuffer(MEMORY_BYTES);
  readonly #fields = new Int32Array(this.#memory, 0, 3);
  /** Position of each command's name. */
  readonly #names = new Map<string, number>();
  #end: number = Shared.NamesAt;
  #worker: Worker | undefined;

  /** Reads and removes the file, so that a restart with corrected code runs everything again. */
  constructor(limitMs: number, file: string) {
    this.#limitMs = limitMs;
    this.#file = file;
    this.#hung = existsSync(file) ? readFileSync(file, "utf8").split("\n") : [];
    if (this.#hung.length > 0) rmSync(file);
  }

  /** True if this command ended the previous process. */
  hasHung(what: string): boolean {
    return this.#hung.includes(what);
  }

  begin(what: string): void {
    const name = this.#names.get(what) ?? this.#add(what);
    this.#fields[Shared.Runs] = ((this.#fields[Shared.Runs] ?? 0) + 1) | 0;
    Atomics.store(this.#fields, Shared.Running, name);
  }

  end(): void {
    Atomics.store(this.#fields, Shared.Running, 0);
  }

  close(): void {
    Atomics.store(this.#fields, Shared.Closed, 1);
    Atomics.notify(this.#fields, Shared.Closed);
  }

  #add(what: string): number {
    this.#worker ??= this.#start();
    const bytes = Buffer.from(what).subarray(0, NAME_BYTES_MAX);
    const at = this.#end;
    // The shared memory is full, which takes thousands of names. Report further commands under the last name.
    if (at + 1 + bytes.length > MEMORY_BYTES) return [...this.#names.values()].at(-1) ?? 0;
    const memory = new Uint8Array(this.#memory);
    memory[at] = bytes.length;
    memory.set(bytes, at + 1);
    this.#end = at + 1 + bytes.length;
    this.#names.set(what, at);
    return at;
  }

  #start(): Worker {
    const workerData: WatchdogData = {
      memory: this.#memory,
      limitMs: this.#limitMs,
      file: this.#file,
      hung: this.#hung,
    };
    const worker = new Worker(new URL("./watchdog-thread.js", import.meta.url), { workerData, execArgv: [] });
    worker.unref();
    return worker;
  }
}
