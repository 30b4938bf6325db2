/**
 * Lifecycle of a long-running process. It shuts down gracefully on SIGTERM or SIGINT, or when the parent's IPC channel
 * closes. A second signal makes it exit immediately. Resources are closed in reverse order, within the shutdown
 * timeout. A fatal error ends the process with exit code 70, or by a signal if a thread hangs in a write that never
 * returns.
 */
import { writeSync } from "node:fs";
import { flushCompileCache } from "node:module";
import { type Logger, silentLogger } from "../../../shared/env/env.js";
import { FatalStorageError, OpError } from "../../../shared/errors.js";
import { EXIT_CODES, formatCliFailure, formatFatalError } from "../common/failure.js";

const STDERR = 2;
const SIGNAL_NUMBERS = { SIGINT: 2, SIGTERM: 15 } as const;
/**
 * Interval of a dummy timer that keeps the process alive. It is needed because the timers of `Env` do not keep Node
 * running.
 */
const KEEP_ALIVE_MS = 2 ** 30;
const EXIT_AFTER_FAILURE_MS = 1_000;

/**
 * Runs a long-running process from its start to its exit: handles signals and fatal errors, and runs the registered
 * shutdown steps.
 */
export class ProcessLifecycle {
  readonly #stop = new AbortController();
  readonly #steps: (() => unknown)[] = [];
  readonly #json: boolean;
  readonly #logger: Logger;
  #ready = false;
  #isStartAborted = false;

  /** With `json`, failures are written to stderr as JSON. `logger` records the start and end of a shutdown. */
  constructor(json = false, logger: Logger = silentLogger) {
    this.#json = json;
    this.#logger = logger;
  }

  /** Aborted when the process must stop. */
  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  /** True while the process is ready and not stopping. */
  get ready(): boolean {
    return this.#ready && !this.#stop.signal.aborted;
  }

  becomeReady(): void {
    this.#ready = true;
    // Node writes its cache of compiled code only at an orderly exit. A server that is killed needs it most.
    flushCompileCache();
  }

  /**
   * Aborts a start that has failed. If an application's code has already started in this process, call this before the
   * `open` callback of `run` rejects. The application's code then gets the signal to stop, and the process exits even
   * if the code keeps a server or a timer open.
   */
  abortStart(): void {
    this.#isStartAborted = true;
    this.#stop.abort();
  }

  /**
   * Registers a step for the shutdown. Steps run in reverse order. If a step throws or resolves to false, something did
   * not shut down gracefully. The remaining steps still run, and the exit code is 1.
   */
  defer(step: () => unknown): void {
    this.#steps.push(step);
  }

  /** Reports an error after which the process cannot continue, and ends the process. */
  readonly fatal = (error: unknown): void => {
    writeSync(STDERR, formatFatalError(error, this.#json));
    // Use a signal, because `exit` would wait for a thread that never returns; see FatalStorageError.stuck.
    if (error instanceof FatalStorageError && error.stuck) {
      process.kill(process.pid, "SIGKILL");
      // Reached only if the process has pid 1 in a container, which ignores its own SIGKILL.
      process.abort();
    }
    process.exit(EXIT_CODES.fatal);
  };

  /**
   * Runs `open`, waits for the signal to stop, closes everything and ends the process. If `open` rejects, `run` closes
   * everything and rejects with the same error, which the caller must handle.
   */
  async run(shutdownTimeoutMs: number, open: () => Promise<void>): Promise<never> {
    const keepAlive = setInterval(() => {}, KEEP_ALIVE_MS);
    const stopped = this.#listen();
    try {
      await Promise.race([open(), stopped]);
    } catch (error) {
      clearInterval(keepAlive);
      await this.#close(shutdownTimeoutMs);
      // An IPC channel with a listener keeps the process alive.
      if (process.connected) process.disconnect?.();
      // Force the exit, because the application's code may keep the process alive (see `abortStart`). Wait a moment
      // first, so that the caller can print the error and set the exit code.
      if (this.#isStartAborted) setTimeout(() => process.exit(), EXIT_AFTER_FAILURE_MS).unref();
      throw error;
    }
    await stopped;
    const exitCode = await this.#close(shutdownTimeoutMs);
    this.#logger.info({ exitCode }, "stopped");
    process.exit(exitCode);
  }

  #listen(): Promise<void> {
    // The first signal starts a graceful shutdown, and the second exits immediately. `#stop` cannot tell which of the
    // two a signal is, because a closed IPC channel aborts `#stop` too. For example, after a signal to the whole
    // process group, the parent may close the channel before this process gets the signal, which is still its first.
    let hadSignal = false;
    const onSignal = (signal: keyof typeof SIGNAL_NUMBERS): void => {
      if (hadSignal) process.exit(128 + SIGNAL_NUMBERS[signal]);
      hadSignal = true;
      this.#logger.info({ signal }, "shutting down");
      this.#stop.abort();
    };
    process.on("SIGTERM", onSignal);
    process.on("SIGINT", onSignal);
    // A child process must not outlive its parent, so it stops when the IPC channel closes. `connected` is false if the
    // channel has closed already, and undefined if this process never had a channel.
    if (process.connected === false) this.#stop.abort();
    else if (process.connected) process.once("disconnect", () => this.#stop.abort());
    return new Promise((resolve) => {
      // After `abortStart`, the rejection of `open` decides how the process ends.
      const onAbort = (): void => (this.#isStartAborted ? undefined : resolve());
      this.#stop.signal.addEventListener("abort", onAbort, { once: true });
    });
  }

  async #close(timeoutMs: number): Promise<number> {
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<undefined>((resolve) => {
      timer = setTimeout(resolve, timeoutMs, undefined);
    });
    const exitCode = await Promise.race([this.#closeAll(), late]);
    clearTimeout(timer);
    if (exitCode !== undefined) return exitCode;
    const failure = new OpError("DL_ERR_TIMEOUT", `stopping took longer than ${timeoutMs} ms`);
    process.stderr.write(formatCliFailure(failure, this.#json));
    return EXIT_CODES.failed;
  }

  async #closeAll(): Promise<number> {
    let exitCode: number = EXIT_CODES.ok;
    for (const step of this.#steps.splice(0).reverse()) {
      try {
        if ((await step()) === false) exitCode = EXIT_CODES.failed;
      } catch (error) {
        process.stderr.write(formatFatalError(error, this.#json));
        exitCode = EXIT_CODES.failed;
      }
    }
    return exitCode;
  }
}
