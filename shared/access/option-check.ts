/**
 * Warns about options of a client that have no effect. It does not refuse them, because callers may pass an object that
 * holds more than the options. Clients have no logger, so these are process warnings.
 */
import { ignoredText, type Names, unknownFields } from "../input/option-names.js";

/** The options that every call has. */
export const CALL_OPTIONS: Names<{ timeoutMs: number; signal: AbortSignal }> = { timeoutMs: true, signal: true };

/** Bounds the memory use if a caller's field names vary with its data. */
const WARNINGS_MAX = 100;

/** Gives each warning once. */
export class OptionCheck {
  readonly #client: string;
  #warned: Set<string> | undefined;

  constructor(client: string) {
    this.#client = client;
  }

  /** Runs on every call, so it allocates nothing unless it finds a field that it has not warned about. */
  names(options: object | undefined, names: Readonly<Record<string, true>> = CALL_OPTIONS, prefix = ""): void {
    for (const name in options) {
      if (names[name] === true || Reflect.get(options, name) === undefined || !this.#isNew(name)) continue;
      const field = unknownFields(prefix, options, names).find((found) => found.name === `${prefix}${name}`);
      if (field !== undefined) emit(ignoredText(this.#client, field));
    }
  }

  /** `what` completes "ShardClient ignores". */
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
