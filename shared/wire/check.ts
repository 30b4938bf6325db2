/**
 * Validates single values of decoded messages: range, length and presence. An invalid value causes a MalformedError,
 * whose message names the value with the parameter `what`.
 */
import { MalformedError } from "../codec/bytes.js";
import { LIMITS } from "../limits.js";
import { escapeControlChars } from "../text/escape.js";
import { truncateText } from "../text/thrown.js";

/** Validates a required integer, and returns it. safe-reader.ts has already refused integers above 2^53 − 1. */
export function checkPositiveField(value: number, what: string): number {
  if (value === 0) throw new MalformedError(`${what} is missing or 0`);
  return value;
}

/** Validates a required id, name or address, and returns it. */
export function checkNameField(value: string, what: string): string {
  if (value === "") throw new MalformedError(`${what} is missing`);
  return checkOptionalNameField(value, what);
}

/** Validates an id, name or address, and returns it; "" if it is absent. */
export function checkOptionalNameField(value: string, what: string): string {
  return bounded(value, LIMITS.wireNameCharsMax, what);
}

/**
 * Validates free text, and returns "" if it is absent. Control characters are escaped, because the text may quote an
 * application's exception, and masters include it in messages that are shown in terminals.
 */
export function sanitizeTextField(value: string, what: string): string {
  return value ? truncateForWire(escapeControlChars(bounded(value, LIMITS.wireTextCharsMax, what))) : "";
}

/**
 * Prepares text for sending: truncates it to the length that receivers accept, and replaces lone UTF-16 surrogates,
 * which truncation can leave behind. A lone surrogate cannot be encoded as UTF-8, and makes `encodeURI` throw.
 */
export function truncateForWire(value: string, charsMax: number = LIMITS.wireTextCharsMax): string {
  return truncateText(value, charsMax);
}

/** Validates that a list has at most `max` elements. */
export function checkListField<T>(values: readonly T[], max: number, what: string): readonly T[] {
  if (values.length > max) throw new MalformedError(`${values.length} ${what}, at most ${max}`);
  return values;
}

/** Returns a required field, or throws MalformedError if it is absent. */
export function checkRequiredField<T>(value: T | null, what: string): T {
  if (value === null) throw new MalformedError(`${what} is missing`);
  return value;
}

const NONCE = /^[0-9a-f]{16}$/;

/** Validates a string of 8 bytes as 16 hexadecimal digits, and returns it. */
export function checkHex8BytesField(value: string, what: string): string {
  if (!NONCE.test(value)) throw new MalformedError(`${what} is not 16 hexadecimal digits`);
  return value;
}

function bounded(value: string, max: number, what: string): string {
  if (value.length > max) throw new MalformedError(`${what} of ${value.length} characters, at most ${max}`);
  return value;
}
