import { isError } from "../kinds.js";

const CODE_CHARS_MAX = 200;
/**
 * Marks Refusal errors. It is a registered symbol, so that all copies of this package recognize each other's errors.
 */
const REFUSAL = Symbol.for("drumline.refusal");
/**
 * The Refusal constructor throws a TypeError for an invalid code. This property of the TypeError keeps the code and the
 * data that were passed.
 */
const INTENDED = Symbol.for("drumline.refusal.intended");

function isCode(code: unknown): code is string {
  return typeof code === "string" && code !== "" && code.length <= CODE_CHARS_MAX;
}

/**
 * An application error, such as "sold out". A command or query throws it to reject the call: the caller gets the same
 * code and data, and the state stays as it was. Any other exception counts as a bug.
 *
 * @example
 * ```ts
 * import { isRefusal, type ObjectHandle } from "drumline/objects";
 * import type { Account } from "./account.js"; // its withdraw throws new Refusal("insufficient", { balance })
 *
 * declare const alice: ObjectHandle<typeof Account>;
 * try {
 *   await alice.withdraw(500);
 * } catch (error) {
 *   if (!isRefusal(error, "insufficient")) throw error;
 *   console.log(`only ${error.data["balance"]} left`);
 * }
 * ```
 */
export class Refusal extends Error {
  override readonly name = "Refusal";
  /** Tells programs which refusal it is: `isRefusal(error, "insufficient")`. */
  readonly code: string;
  /** Details for the caller. It may hold whatever a state may hold. */
  readonly data: Readonly<Record<string, unknown>>;

  /** `code` has up to 200 characters. */
  constructor(code: string, data: Readonly<Record<string, unknown>> = {}) {
    if (!isCode(code)) {
      const error = new TypeError(`the code of a Refusal must be a string of 1 to ${CODE_CHARS_MAX} characters`);
      throw Object.defineProperty(error, INTENDED, { value: { code, data } });
    }
    super(`refused: ${code}`);
    this.code = code;
    this.data = data;
  }
}

Object.defineProperty(Refusal.prototype, REFUSAL, { value: true });
// Makes `error instanceof Refusal` true for a Refusal from another copy of this package too. Subclasses inherit this
// function, but get the usual prototype check.
Object.defineProperty(Refusal, Symbol.hasInstance, {
  value(this: unknown, error: unknown): boolean {
    return (this === Refusal && isRefusal(error)) || Function.prototype[Symbol.hasInstance].call(this, error);
  },
});

/**
 * True if the error is a `Refusal`. If `code` is given, the error must also have that code. Refusals from other copies
 * of the package are recognized too.
 */
export function isRefusal(error: unknown, code?: string): error is Refusal {
  if (!isError(error) || !("code" in error && "data" in error) || !isCode(error.code)) return false;
  return REFUSAL in error && (code === undefined || error.code === code);
}

/**
 * Returns the code and data of the refusal that the application intended; undefined for other errors.
 *
 * `new Refusal` throws a TypeError if its code is invalid, and this function treats that TypeError as a refusal too.
 * The reason is that effects often take the code from a provider's response, where it may be a long string, a number,
 * or missing. A long code is shortened, a number becomes a string, and a missing code becomes "refused".
 */
export function extractRefusalCodeAndData(error: unknown): Pick<Refusal, "code" | "data"> | undefined {
  if (!isError(error)) return undefined;
  const given = isRefusal(error) || REFUSAL in error ? error : Reflect.get(error, INTENDED);
  if (given === undefined) return undefined;
  const text = typeof given.code === "string" || typeof given.code === "number" ? String(given.code) : "";
  const code = text.length > CODE_CHARS_MAX ? `${text.slice(0, CODE_CHARS_MAX - 1)}…` : text || "refused";
  return { code: code.toWellFormed(), data: given.data };
}
