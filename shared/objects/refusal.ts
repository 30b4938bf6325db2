/** `Refusal`, the "no" of an application. Pages load this file too, so it imports nothing of Node. */
import { isError } from "../kinds.js";

const CODE_CHARS_MAX = 200;
/** Marks the refusals of all copies of this package. */
const REFUSAL = Symbol.for("drumline.refusal");

function isCode(code: unknown): code is string {
  return typeof code === "string" && code !== "" && code.length <= CODE_CHARS_MAX;
}

/**
 * The answer "no" of a command or query: thrown there, it rejects the call with the same code and data, and leaves the
 * state as it was.
 */
export class Refusal extends Error {
  override readonly name = "Refusal";
  /** For programs: `isRefusal(error, "insufficient")`. */
  readonly code: string;
  readonly data: Readonly<Record<string, unknown>>;

  /** `code` has up to 200 characters. */
  constructor(code: string, data: Readonly<Record<string, unknown>> = {}) {
    if (!isCode(code)) throw new TypeError(`the code of a Refusal is a text of 1 to ${CODE_CHARS_MAX} characters`);
    super(`refused: ${code}`);
    this.code = code;
    this.data = data;
  }
}

Object.defineProperty(Refusal.prototype, REFUSAL, { value: true });
// `error instanceof Refusal` holds for other copies too. Subclasses inherit this function, and keep the usual check.
Object.defineProperty(Refusal, Symbol.hasInstance, {
  value(this: unknown, error: unknown): boolean {
    return (this === Refusal && isRefusal(error)) || Function.prototype[Symbol.hasInstance].call(this, error);
  },
});

/** True if a call was refused by the application, with this code if one is given. Any copy of the package counts. */
export function isRefusal(error: unknown, code?: string): error is Refusal {
  if (!isError(error) || !("code" in error && "data" in error) || !isCode(error.code)) return false;
  // The refusals of version 0.2 have no mark, and a bundler may have renamed their class.
  const isMarked = REFUSAL in error || error.message === `refused: ${error.code}`;
  return isMarked && (code === undefined || error.code === code);
}
