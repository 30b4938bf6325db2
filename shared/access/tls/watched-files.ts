/**
 * A value that is derived from files, which may change while the process runs. While the value has followers (see
 * `follow`), the files are read every ten seconds, and new contents replace the value.
 *
 * Invalid contents leave the value unchanged, because a renewal may have written only some of the files so far. They may
 * still take something away from it (see `narrow`).
 * Rejected files are validated again at every poll, even if their contents are the same. They may have been rejected
 * because of their permissions or the clock, and those can change while the contents do not.
 */

import { readFileSync, statSync } from "node:fs";
import { readFile, stat } from "node:fs/promises";
import type { Env, TimerHandle } from "../../env/env.js";
import { createOncePerMinuteLogLimiter } from "../../env/log-rate-limiter.js";
import { errorText, OpError, systemErrorCode } from "../../errors.js";
import { isError } from "../../kinds.js";

const POLL_MS = 10_000;

const BUSY_CODES = ["EMFILE", "ENFILE", "ENOMEM"];

const AFTER_REFUSAL = {
  certificates: "the previous certificates stay in force",
  tokens: "the previous tokens stay in force only if the file still has them",
};

const METRIC = "drumline_access_files_refused";
const HELP = "1 while changed certificate or token files are unusable, so their new contents are not in use";

/** The part of an Env that is needed to watch certificate and token files. */
export type FileWatchEnv = Pick<Env, "now" | "timers" | "logger" | "wallClockMs"> & Partial<Pick<Env, "metrics">>;

/** Maps the name of each option to its file path. The path is undefined if the option is not given. */
export type WatchedFilePaths<Name extends string> = { readonly [K in Name]: string | undefined };
/** The contents of the watched files, by the name of their option; undefined for a file that is absent. */
export type WatchedFileContents<Name extends string> = { readonly [K in Name]: FileBytesAndMode | undefined };

/** The content and permissions of a file at the time when it was read. */
export interface FileBytesAndMode {
  readonly bytes: Buffer;
  /** Permission bits. */
  readonly mode: number;
}

/** Options of `WatchedFiles`: which files to watch, and how to create the value from them. */
export interface WatchOptions<Name extends string, T> {
  /** What the files contain. This word appears in messages, and as the label of the metric. */
  readonly kind: "certificates" | "tokens";
  readonly paths: WatchedFilePaths<Name>;
  readonly env: FileWatchEnv;
  /** Creates the value. Throws DL_ERR_INVALID_CONFIG for invalid contents. */
  readonly make: (contents: WatchedFileContents<Name>) => T;
  /**
   * What happens if a file is deleted while the process runs:
   * - "refused": the deletion is rejected like invalid contents, so the previous value stays in use.
   * - "absent": `make` creates a new value, and gets undefined as that file's contents.
   */
  readonly deleted: "refused" | "absent";
  /**
   * Returns what remains of the current value when the files are rejected. `contents` is undefined if they cannot be
   * read. Must not throw.
   */
  readonly narrow: (current: T, contents: WatchedFileContents<Name> | undefined) => T;
  /** Called each time before the files are read. */
  readonly onPoll?: (current: T) => void;
}

/** A value that is created from files, and created again when polling finds that the files have changed. */
export class WatchedFiles<Name extends string, T> {
  readonly #options: WatchOptions<Name, T>;
  readonly #names: readonly Name[];
  readonly #followers = new Set<(current: T) => void>();
  readonly #mayLog: (kind: string) => boolean;
  /** The contents from which the current value was created. Undefined if the value was narrowed since. */
  #contents: WatchedFileContents<Name> | undefined;
  #current: T;
  #refusal: string | undefined;
  #timer: TimerHandle | undefined;

  /** Reads the files immediately. Throws DL_ERR_INVALID_CONFIG, which names the file and what is expected. */
  constructor(options: WatchOptions<Name, T>) {
    this.#options = options;
    this.#mayLog = createOncePerMinuteLogLimiter(options.env.now);
    this.#names = Object.keys(options.paths) as Name[];
    const entries = this.#names.map((name) => [name, readNow(name, options.paths[name])]);
    this.#contents = Object.fromEntries(entries) as WatchedFileContents<Name>;
    this.#current = options.make(this.#contents);
    this.#setRefusal(undefined);
  }

  /** A readable reason why the current files were rejected. Undefined if they are in use. */
  get refusal(): string | undefined {
    return this.#refusal;
  }

  get current(): T {
    return this.#current;
  }

  /**
   * Calls `follower` after each change, until the returned function is called. The files are only read while there are
   * followers.
   */
  follow(follower: (current: T) => void): () => void {
    this.#followers.add(follower);
    this.#timer ??= this.#options.env.timers.every(POLL_MS, () => void this.look());
    return () => {
      this.#followers.delete(follower);
      if (this.#followers.size > 0) return;
      this.#timer?.cancel();
      this.#timer = undefined;
    };
  }

  /** Reads the files again. Never rejects. */
  async look(): Promise<void> {
    const { paths, env, make, onPoll, deleted } = this.#options;
    onPoll?.(this.#current);
    const files = Object.values(paths).filter((path) => path !== undefined);
    let read: WatchedFileContents<Name> | undefined;
    try {
      const again = async (name: Name) => [name, await readAgain(paths[name], deleted)] as const;
      const contents = Object.fromEntries(await Promise.all(this.#names.map(again))) as WatchedFileContents<Name>;
      read = contents;
      const before = this.#contents;
      const isUnchanged = before !== undefined && this.#names.every((name) => isSame(contents[name], before[name]));
      if (!isUnchanged) this.#current = make(contents);
      this.#contents = contents;
      this.#setRefusal(undefined);
      if (isUnchanged) return;
    } catch (error) {
      const text = errorText(error);
      this.#setRefusal(text);
      if (this.#mayLog(text)) {
        env.logger.warn(
          { files, error: text },
          `files changed and cannot be used; ${AFTER_REFUSAL[this.#options.kind]}`,
        );
      }
      // A lack of resources says nothing about the files.
      if (!BUSY_CODES.includes(systemErrorCode(error) ?? "")) this.#narrow(read);
      return;
    }
    env.logger.info({ files }, "files changed and are in use");
    for (const follower of this.#followers) follower(this.#current);
  }

  #narrow(contents: WatchedFileContents<Name> | undefined): void {
    const narrowed = this.#options.narrow(this.#current, contents);
    if (narrowed === this.#current) return;
    this.#current = narrowed;
    this.#contents = undefined;
    for (const follower of this.#followers) follower(this.#current);
  }

  #setRefusal(why: string | undefined): void {
    const { kind, env } = this.#options;
    this.#refusal = why && `${AFTER_REFUSAL[kind]}, because their change was refused: ${why}`;
    env.metrics?.gauge(METRIC, HELP, { files: kind }).set(why === undefined ? 0 : 1);
  }
}

function isSame(a: FileBytesAndMode | undefined, b: FileBytesAndMode | undefined): boolean {
  return a === b || (a !== undefined && b !== undefined && a.mode === b.mode && a.bytes.equals(b.bytes));
}

const PERMISSIONS = 0o777;

function readNow(name: string, path: string | undefined): FileBytesAndMode | undefined {
  if (path === undefined) return undefined;
  try {
    return { bytes: readFileSync(path), mode: statSync(path).mode & PERMISSIONS };
  } catch (error) {
    return throwInvalidConfigFile(
      name,
      path,
      `cannot be read (${errorText(error)})`,
      "a file that this process may read",
    );
  }
}

async function readAgain(
  path: string | undefined,
  deleted: "refused" | "absent",
): Promise<FileBytesAndMode | undefined> {
  if (path === undefined) return undefined;
  try {
    return { bytes: await readFile(path), mode: (await stat(path)).mode & PERMISSIONS };
  } catch (error) {
    if (deleted === "absent" && isError(error) && "code" in error && error.code === "ENOENT") return undefined;
    throw error;
  }
}

/** Throws DL_ERR_INVALID_CONFIG with the option, the file, the problem and what is expected. */
export function throwInvalidConfigFile(name: string, path: string, problem: string, expected: string): never {
  throw new OpError("DL_ERR_INVALID_CONFIG", `${name} ${path} ${problem}, expected ${expected}`);
}
