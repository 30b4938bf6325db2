/**
 * Stops a running host if its data directory is removed. Writes to files that are still open would succeed, but no
 * restart would find the written data: votes and acknowledgements would be lost silently.
 */
import * as path from "node:path";
import type { Env, TimerHandle } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import { dataPathsOf } from "./data-paths.js";
import { IDENTITY_FILE_NAME } from "./host-dir.js";

const POLL_MS = 5_000;

export interface WatchedDirectory {
  readonly dataDir: string;
  readonly walDir?: string | undefined;
  /** True if a custom log is used, which stores its data elsewhere. */
  readonly hasOwnLog: boolean;
}

/** Checks periodically that a running host's data directory still exists, and calls `onGone` if it does not. */
export class DataDirMonitor {
  readonly #files: Pick<Files, "exists">;
  readonly #paths: readonly string[];
  readonly #onGone: (error: OpError) => void;
  readonly #timer: TimerHandle;
  #polling = false;

  constructor(
    env: Pick<Env, "timers">,
    files: Pick<Files, "exists">,
    directory: WatchedDirectory,
    onGone: (error: OpError) => void,
  ) {
    const { logDb, wal } = dataPathsOf(directory);
    this.#paths = [path.join(directory.dataDir, IDENTITY_FILE_NAME), ...(directory.hasOwnLog ? [] : [logDb, wal])];
    this.#files = files;
    this.#onGone = onGone;
    this.#timer = env.timers.every(POLL_MS, () => {
      if (!this.#polling) void this.#poll();
    });
  }

  stop(): void {
    this.#timer.cancel();
  }

  async #poll(): Promise<void> {
    this.#polling = true;
    for (const file of this.#paths) {
      // An I/O error does not mean that the file was removed. The log handles failures of the disk.
      if (await this.#files.exists(file).catch(() => true)) continue;
      this.stop();
      const todo = "start it with an empty directory, as a new host";
      this.#onGone(new OpError("DL_ERR_DATA_LOST", `${file} was removed while this host ran; ${todo}`));
      return;
    }
    this.#polling = false;
  }
}
