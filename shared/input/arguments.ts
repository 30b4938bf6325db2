/** The errors for wrong arguments and options. */
import { OpError } from "../errors.js";

/** For a wrong argument of a call or a command. */
export function invalid(what: string): OpError {
  return new OpError("DL_ERR_INVALID_ARGUMENT", what);
}

/** For a wrong setting, or a wrong option of a host. */
export function invalidConfig(what: string): OpError {
  return new OpError("DL_ERR_INVALID_CONFIG", what);
}

/** For example `voters is "x", expected a number`. Not for values that may be secret. */
export function mismatch(name: string, value: unknown, expected: string): string {
  return `${name} is ${shown(value)}, expected ${expected}`;
}

/** Formats a value for a message: keeps NaN and Infinity, which JSON cannot express, and truncates long objects. */
export function shown(value: unknown): string {
  if (typeof value !== "object") return typeof value === "string" ? JSON.stringify(value) : String(value);
  try {
    return (JSON.stringify(value) ?? "an object").slice(0, 100);
  } catch {
    return "an object";
  }
}
