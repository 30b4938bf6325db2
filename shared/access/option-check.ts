/**
 * Warns when a client is given options that have no effect. Such options are not refused, because callers may pass an
 * object that has other fields besides the options. Clients have no logger, so the warnings go to
 * `process.emitWarning`.
 */
import { findUnknownOptions, ignoredOptionWarning, type OptionNames } from "../input/option-names.js";

/** The names of the options that every call accepts, for `OptionCheck.names`. */
export const CALL_OPTION_NAMES: OptionNames<{ timeoutMs: number; signal: AbortSignal }> = {
  timeoutMs: true,
  signal: true,
};

/** Maximum number of distinct warnings. It bounds the memory use if a caller's field names vary with its data. */
const WARNINGS_MAX = 100;

/** Warns about the ignored options of one client. Each warning is emitted only once. */
export class OptionCheck {
  readonly #client: string;
  #warned: Set<string> | undefined;

  constructor(client: string) {
    this.#client = client;
  }

  /**
   * Warns about each field of `options` that is not in `names`. This runs on every call, so it allocates nothing unless
   * it finds a field that it has not warned about yet.
   */
  names(options: object | undefined, names: Readonly<Record<string, true>> = CALL_OPTION_NAMES, prefix = ""): void {
    for (const name in options) {
      if (names[name] === true || Reflect.get(options, name) === undefined || !this.#isNew(name)) continue;
      const field = findUnknownOptions(prefix, options, names).find((found) => found.name === `${prefix}${name}`);
      if (field !== undefined) emit(ignoredOptionWarning(this.#client, field));
    }
  }

  /** Warns once that the client ignores something. `what` completes a sentence such as "ShardClient ignores …". */
  ignores(what: string): void {
    if (this.#isNew(what)) emit(`${this.#client} ignores ${what}`);
  }

  #isNew(key: string): boolean {
    this.#warned ??= new Set();
    if (this.#warned.has(key) || this.#warned.size >= WARNINGS_MAX) return false;
    this.#warned.add(key);
    return true;
  }
}

function emit(text: string): void {
  process.emitWarning(text, "DrumlineWarning");
}
