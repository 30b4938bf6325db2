/**
 * Kills the process if a command or query does not return. Such a call blocks the event loop, so the host could not
 * even say that it hangs. Another thread watches shared memory (watchdog-thread.ts), writes the command's name to
 * stderr and kills the process, so that other hosts take over.
 *
 * A call that hangs is not recorded in any log, so it does not run again after a restart. Alarms and messages do run
 * again, so the thread also records their hang in the crash marker, a file that the next start reads (crash-marker.ts).
 *
 * Effects need another mechanism. An effect may block after any of its `await`s, and nothing marks the point at which
 * it resumes. So while effects run, the event loop sends heartbeats to the thread. If the heartbeats stop, the thread
 * interrupts the main thread, where effect-scopes.ts finds out which effect is blocking.
 */
import { Worker } from "node:worker_threads";
import { checkWatchdogCanInterrupt } from "../../../shared/patches/interrupt.js";

/**
 * The indexes of the int32 fields in the shared memory. `NamesAt` is not an index, but the byte offset at which the
 * method names begin. Each name is one byte for its length, followed by UTF-8.
 */
export const WatchdogField = { Closed: 0, Running: 1, Runs: 2, IsTask: 3, Beats: 4, NamesAt: 20 } as const;
/** The number of int32 fields in the shared memory, before the method names. */
export const WATCHDOG_FIELD_COUNT = WatchdogField.NamesAt / 4;
/**
 * How often the watchdog thread checks the running code within one time limit. Code counts as hung after this many
 * checks in a row without progress. Counting checks instead of time keeps a suspended process from looking hung.
 */
export const WATCHDOG_CHECKS_PER_TIMEOUT = 10;
const MEMORY_BYTES = 64 * 1024;
const NAME_BYTES_MAX = 255;

/** The `workerData` with which the watchdog thread is started. */
export interface WatchdogWorkerData {
  readonly memory: SharedArrayBuffer;
  readonly limitMs: number;
  /** The file descriptor of the crash marker (crash-marker.ts). */
  readonly fd: number;
  /** Whether the thread may use Node's inspector to interrupt the blocked main thread. */
  readonly mayInterrupt: boolean;
}

/**
 * Kills the process if a command, query or task blocks the event loop for longer than the time limit. This class runs
 * on the main thread. It records in shared memory what is running, for watchdog-thread.ts to check.
 */
export class Watchdog {
  readonly #fd: number;
  readonly #limitMs: number;
  readonly #memory = new SharedArrayBuffer(MEMORY_BYTES);
  readonly #fields = new Int32Array(this.#memory, 0, WATCHDOG_FIELD_COUNT);
  /** The offset of each method's name in the shared memory. */
  readonly #names = new Map<string, number>();
  #end: number = WatchdogField.NamesAt;
  /**
   * Identifies the last task that ran in this iteration of the event loop, by the offset of its name in the shared
   * memory. The value is 0 if there is no such task. That task still counts as running until the next iteration,
   * because it may have started an endless promise chain.
   */
  #lastTask = 0;
  #worker: Worker | undefined;

  constructor(limitMs: number, fd: number) {
    this.#limitMs = limitMs;
    this.#fd = fd;
  }

  begin(what: string, isTask = false): void {
    const name = this.#names.get(what) ?? this.#add(what);
    this.#fields[WatchdogField.Runs] = ((this.#fields[WatchdogField.Runs] ?? 0) + 1) | 0;
    this.#fields[WatchdogField.IsTask] = isTask ? 1 : 0;
    Atomics.store(this.#fields, WatchdogField.Running, name);
    if (!isTask) return;
    // A task may start a chain of promises that never ends, so keep watching until the next iteration of the event
    // loop.
    if (this.#lastTask === 0) setImmediate(this.#afterTurn);
    this.#lastTask = name;
  }

  end(): void {
    this.#fields[WatchdogField.IsTask] = 0;
    Atomics.store(this.#fields, WatchdogField.Running, this.#lastTask);
  }

  readonly #afterTurn = (): void => {
    this.#lastTask = 0;
    this.end();
  };

  /** Interval at which `beat` must be called while effects run. */
  get beatMs(): number {
    return Math.ceil(this.#limitMs / WATCHDOG_CHECKS_PER_TIMEOUT / 2);
  }

  /** Signals that the event loop is running. If `expectsMore` is false, no further beats are expected. */
  beat(expectsMore: boolean): void {
    Atomics.store(
      this.#fields,
      WatchdogField.Beats,
      expectsMore ? ((this.#fields[WatchdogField.Beats] ?? 0) % 2 ** 30) + 1 : 0,
    );
  }

  close(): void {
    Atomics.store(this.#fields, WatchdogField.Closed, 1);
    Atomics.notify(this.#fields, WatchdogField.Closed);
  }

  #add(what: string): number {
    this.#worker ??= this.#start(checkWatchdogCanInterrupt());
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

  /**
   * Starts the watchdog thread. A thread runs the preloads in NODE_OPTIONS again, and a preload that listens on a port
   * would fail and crash the process. So the thread first starts without the preloads. If that start fails, the thread
   * starts again with the preloads, because they may be needed to resolve the thread's file.
   */
  #start(mayInterrupt: boolean, hasPreloads = false): Worker {
    const workerData: WatchdogWorkerData = { memory: this.#memory, limitMs: this.#limitMs, fd: this.#fd, mayInterrupt };
    const { NODE_OPTIONS, ...others } = process.env;
    const env = hasPreloads ? process.env : others;
    const worker = new Worker(new URL("./watchdog-thread.js", import.meta.url), { workerData, execArgv: [], env });
    if (NODE_OPTIONS && !hasPreloads) worker.once("error", () => this.#start(mayInterrupt, true));
    worker.unref();
    return worker;
  }
}
