/** The errors for wrong arguments and options. */
import { OpError } from "../errors.js";

/** Creates the error for an invalid argument of a call or a command. */
export function invalidArgument(what: string): OpError {
  return new OpError("DL_ERR_INVALID_ARGUMENT", what);
}

/** Creates the error for an invalid setting, or an invalid option of a host. */
export function invalidConfig(what: string): OpError {
  return new OpError("DL_ERR_INVALID_CONFIG", what);
}

/**
 * Describes a wrong value, for example `voters is "x", expected a number`. Do not use it for values that may be secret.
 */
export function describeMismatch(name: string, value: unknown, expected: string): string {
  return `${name} is ${formatForMessage(value)}, expected ${expected}`;
}

/**
 * Formats a value for an error message. It keeps NaN and Infinity, which JSON cannot express, and truncates long
 * objects.
 */
export function formatForMessage(value: unknown): string {
  if (typeof value !== "object") return typeof value === "string" ? JSON.stringify(value) : String(value);
  try {
    return (JSON.stringify(value) ?? "an object").slice(0, 100);
  } catch {
    return "an object";
  }
}
