/**
 * Warnings about calls that are valid, but probably not what their author meant. The calls keep their meaning.
 *
 * Invariant: the text of a warning contains no keys or values. Keys and values may be private, and would defeat the
 * deduplication of warnings.
 */

/** Maximum number of warnings that are remembered. It bounds the memory use if the calls come from generated code. */
const WARNINGS_MAX = 100;

/** The stack trace at a call. V8 formats `stack` as a string only when it is read. */
export interface CallSite {
  readonly stack?: unknown;
}

/**
 * Captures the application's call site. `callee` is the Drumline function that the application has called, and it must
 * still be running.
 */
export function captureCallSite(callee: (...args: never) => unknown): CallSite {
  const site = {};
  Error.captureStackTrace(site, callee);
  return site;
}

/** Appends the file and line of the call to the text, if a stack trace is available. */
export function appendCallSite(text: string, { stack }: CallSite): string {
  const [frame] = /(?<=^ +)at .*/m.exec(String(stack)) ?? [];
  return frame === undefined ? text : `${text} (called ${frame})`;
}

export function emitProcessWarning(text: string): void {
  process.emitWarning(text, "DrumlineWarning");
}

/** Remembers the warnings that were already emitted, so that each is emitted only once. */
export class CallWarningDeduplicator {
  readonly #given = new Set<string>();

  isNew(warning: string): boolean {
    if (this.#given.has(warning) || this.#given.size >= WARNINGS_MAX) return false;
    this.#given.add(warning);
    return true;
  }
}
