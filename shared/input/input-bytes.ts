/**
 * Bytes given by callers: commands, queries, snapshot contents. Strings are encoded as UTF-8, as in Node's own
 * functions. An array is accepted if every element is a byte. Other values are refused, because converting them to a
 * typed array would silently produce empty, zero or truncated bytes.
 */
import { copyBytes } from "../codec/bytes.js";
import { OpError } from "../errors.js";

/** Bytes, or a string that is encoded as UTF-8. */
export type BytesInput = Uint8Array | string;

const encoder = new TextEncoder();
/**
 * Maximum length of an ASCII string that is encoded without TextEncoder. V8 keeps a Uint8Array of up to this length in
 * its heap, whereas TextEncoder always allocates a buffer outside the heap.
 */
const SHORT_TEXT = 64;

/**
 * Converts a caller's argument to bytes. Throws DL_ERR_INVALID_ARGUMENT. `name` is the name of the argument in the
 * error message.
 */
export function inputToBytes(value: BytesInput, name: string): Uint8Array {
  if (value instanceof Uint8Array) return value;
  const given: unknown = value;
  if (typeof given !== "string") {
    const bytes = asBytes(given);
    if (bytes !== undefined) return bytes;
    throw new OpError(
      "DL_ERR_INVALID_ARGUMENT",
      `${name} is ${kindOf(given)}, expected bytes (Uint8Array) or a string`,
    );
  }
  // The encoder would replace half of a surrogate pair by U+FFFD.
  if (!given.isWellFormed()) {
    const what = `${name} is a string with half of a UTF-16 surrogate pair, which has no UTF-8 form`;
    throw new OpError("DL_ERR_INVALID_ARGUMENT", what);
  }
  return shortAscii(given) ?? encoder.encode(given);
}

/**
 * Like `inputToBytes`, but always returns a copy. Use it for bytes that are needed after the call has returned, when
 * the caller may reuse its buffer.
 */
export function copyInputBytes(value: BytesInput, name: string): Uint8Array {
  return value instanceof Uint8Array ? copyBytes(value) : inputToBytes(value, name);
}

function shortAscii(text: string): Uint8Array | undefined {
  if (text.length > SHORT_TEXT) return undefined;
  const bytes = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code > 0x7f) return undefined;
    bytes[i] = code;
  }
  return bytes;
}

/**
 * Converts an array of bytes, or a typed array with one byte per element, to a Uint8Array. It also accepts a Uint8Array
 * from another JavaScript realm, such as a test runner's realm. Returns undefined for any other value.
 */
export function asBytes(value: unknown): Uint8Array | undefined {
  if (value instanceof Uint8Array) return value;
  return isByteSized(value) && firstNonByte(value) === -1 ? Uint8Array.from(value) : undefined;
}

function isByteSized(value: unknown): value is ArrayLike<number> {
  return Array.isArray(value) || (ArrayBuffer.isView(value) && Reflect.get(value, "BYTES_PER_ELEMENT") === 1);
}

function firstNonByte(values: ArrayLike<unknown>): number {
  for (let i = 0; i < values.length; i++) {
    const value = values[i];
    if (typeof value !== "number" || (value & 0xff) !== value) return i;
  }
  return -1;
}

/** Converts each element of a list to bytes. A string in place of the list is refused, although it is iterable. */
export function inputListToBytes(values: readonly BytesInput[], name: string): Uint8Array[] {
  const given: unknown = values;
  if (!Array.isArray(given)) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `${name} is ${kindOf(given)}, expected an array`);
  }
  // Skip `inputToBytes` for a Uint8Array: building the name for its error message for every element is expensive.
  return values.map((value, i) => (value instanceof Uint8Array ? value : inputToBytes(value, `${name}[${i}]`)));
}

function kindOf(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  const at = isByteSized(value) ? firstNonByte(value) : -1;
  if (at !== -1) return `an array whose element ${at} is not an integer from 0 to 255`;
  if (typeof value !== "object") return `a ${typeof value}`;
  const { name } = value.constructor ?? {};
  return name === undefined || name === "Object" ? "an object" : `of type ${name}`;
}
