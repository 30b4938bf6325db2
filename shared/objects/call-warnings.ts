/**
 * Warnings about calls that are valid, but probably not what their author meant. The calls keep their meaning.
 *
 * Invariant: the text of a warning contains no keys or values. Keys and values may be private, and would defeat the
 * deduplication of warnings.
 */

/** Maximum number of warnings that are remembered. It bounds the memory use if the calls come from generated code. */
const WARNINGS_MAX = 100;

/** A callback that receives the text of a warning. */
export type OnWarning = (text: string) => void;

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

  /** Returns the function that warns about the current call of `callee`, once for each call site. */
  at(callee: (...args: never) => unknown): OnWarning {
    const site = captureCallSite(callee);
    return (text) => {
      const warning = appendCallSite(text, site);
      if (this.isNew(warning)) emitProcessWarning(warning);
    };
  }
}

/**
 * Warns about unknown options of the method `keys`, which accepts no conditions and always yields all keys of a type.
 * `known` lists the valid options of `keys`.
 */
export function warnOfUnknownOptionsOfKeysMethod(
  options: unknown,
  known: readonly string[],
  onWarning: OnWarning,
): void {
  if (options === undefined || options === null) return;
  const remedy = "it yields all keys of the type; to select objects, use find with an index";
  if (typeof options !== "object") {
    onWarning(`keys ignores its second argument, which is not an object with options: ${remedy}`);
    return;
  }
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || known.includes(name)) continue;
    const choice = known.length === 0 ? "" : ` (${known.join(", ")})`;
    onWarning(`keys ignores ${JSON.stringify(name)}, which is not an option${choice}: ${remedy}`);
  }
}

/**
 * Separates the option `caller` of `TestObjects` from the client options. Warns if `options` is iterable (such as an
 * array) or is not an object, because a real client would reject it.
 */
export function extractCallerOption(
  options: { readonly caller?: string | undefined },
  onWarning: OnWarning,
): { readonly caller: string | undefined; readonly others: object } {
  const { caller, ...others } = options;
  if (typeof options !== "object" || Symbol.iterator in options) {
    onWarning("TestObjects ignores options that are not a plain object, and a client refuses them");
  }
  return { caller, others };
}
