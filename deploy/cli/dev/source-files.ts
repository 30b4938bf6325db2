/**
 * The source files of a module that `drumline dev` watches: those that check-module.ts has loaded, and those that the
 * hosts load later, for example inside of a command. They are polled, because editors may save a file by replacing it,
 * which ends a file-system watch on it.
 */
import { existsSync, readFileSync, rmSync } from "node:fs";
import { fileFingerprint, type LoadedFile } from "./loaded-files.js";

/**
 * Name of the file to which the hosts append a line of JSON for each file that they load. It lies beside their
 * configuration file.
 */
export const LOADED_FILES_LOG_NAME = "loaded-files.jsonl";
/** Interval at which `drumline dev` checks its source files for changes. */
export const POLL_MS = 250;

/** Detects changes of a module's source files by polling them. */
export class SourceFiles {
  readonly #listPath: string;
  readonly #versions = new Map<string, string>();

  constructor(listPath: string, files: readonly LoadedFile[]) {
    this.#listPath = listPath;
    this.#add(files);
  }

  /** Watches these files instead of the current ones. */
  replace(files: readonly LoadedFile[]): void {
    rmSync(this.#listPath, { force: true });
    this.#versions.clear();
    this.#add(files);
  }

  /** True if a file has changed since it was loaded or since the last call. */
  takeChanges(): boolean {
    const lines = existsSync(this.#listPath) ? readFileSync(this.#listPath, "utf8").split("\n") : [];
    // The last line is empty, or is still being written.
    this.#add(lines.slice(0, -1).map((line): LoadedFile => JSON.parse(line)));
    let hasChanged = false;
    for (const [path, before] of this.#versions) {
      const version = fileFingerprint(path);
      hasChanged ||= version !== before;
      this.#versions.set(path, version);
    }
    return hasChanged;
  }

  #add(files: readonly LoadedFile[]): void {
    for (const [path, version] of files) if (!this.#versions.has(path)) this.#versions.set(path, version);
  }
}
