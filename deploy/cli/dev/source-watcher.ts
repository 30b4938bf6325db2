/**
 * Watches a module's source files for `drumline dev`. These are the files that check-module.ts has loaded, and the
 * files that the hosts load later, for example inside a command. The files are polled, because an editor may save a
 * file by replacing it, which would end a file-system watch.
 */
import { existsSync, readFileSync, rmSync } from "node:fs";
import { fileFingerprint, type LoadedFile } from "./loaded-files.js";

/**
 * File name of a log that lies beside the hosts' configuration file. The hosts append one line of JSON to this log for
 * each file that they load.
 */
export const LOADED_FILES_LOG_NAME = "loaded-files.jsonl";
/** Interval at which `drumline dev` checks its source files for changes. */
export const SOURCE_FILES_POLL_MS = 250;

/** Detects changes of a module's source files by polling them. */
export class SourceWatcher {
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
