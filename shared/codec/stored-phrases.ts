/**
 * Defines the phrases of error messages that are parsed. Command answers, task errors, replica faults and the masters'
 * operations are stored or reported only as text. This file is the only code that parses Drumline's own messages.
 *
 * Invariant: neither a phrase in this file nor its position in a message ever changes, because stored data has them.
 * Other code reads `OpError.reason`, and all other messages may be reworded.
 */
import type { ErrorFields } from "../errors.js";
import { hex32 } from "./mix.js";

/**
 * Each phrase begins the detail of an error, unless its comment says otherwise. A parameter
 * `method` has the form "type.name".
 */
export const STABLE_ERROR_PHRASES = {
  argumentCount: (method: string, count: number) => `${method} has ${count} arguments, expected`,
  argument: (method: string, position: number) => `${method}, argument ${position}`,
  /**
   * `schemaThrew` and `schemaIsAsynchronous` come after the `argument` phrase and ": ". A message with either phrase is
   * hidden from browser clients, because the fault is in the server's schema.
   */
  schemaThrew: "its schema threw",
  schemaIsAsynchronous: "its schema is asynchronous",
  /**
   * The masters store a reason with each operation. If the operation restores a shard, its reason has this prefix.
   * `source` is an absolute path, which is quoted as a JSON string if it has spaces.
   */
  restoreFrom: (source: string) => `restore from ${/\s/.test(source) ? JSON.stringify(source) : source} : `,
  /**
   * The prefix of the stored failure text when a restore operation has given up its new replica. That restored replica
   * may still exist.
   */
  copyGivenUp: "the copy is given up: ",
  /** When a replica's state machine has failed, its host reports a fault with this prefix. */
  fenced: "fenced: ",
  /**
   * A task that has crashed or hung its host is stopped, and its stored error ends with this phrase. `code` is a hash
   * of the object type's source code, by which a host can tell later whether that source code has changed.
   */
  stoppedWith: (code: number) => `(code ${hex32(code)})`,
} as const;

/**
 * Matches an error about a method's arguments. Such an error begins with the object type, a dot, and the method's name.
 * The name may contain spaces.
 */
const ABOUT_ARGUMENTS =
  /^[A-Za-z][\w.-]{0,63}\..{0,64}?(?: has \d+ arguments, expected|, argument \d+(: its schema (?:threw|is asynchronous))?)/su;

/**
 * Derives the error's `reason` from the text of a stored answer of the kind `WrongArguments`. Any version may have
 * stored that text. The reason is `schemaMismatch` if the text blames the number of arguments or one argument. There is
 * no reason if the schema itself is at fault (it threw or is asynchronous), or if the text is not recognized.
 */
export function wrongArgumentsErrorFields(text: string): ErrorFields {
  const match = ABOUT_ARGUMENTS.exec(text);
  return match === null || match[1] !== undefined ? {} : { reason: "schemaMismatch" };
}

/** True for the stored reason of an operation that restores a shard. */
export function isRestoreOperationReason(reason: string): boolean {
  return /^restore from /.test(reason);
}

/**
 * Parses the stored reason of a restore operation, and returns the export that the operation reads from. Returns "" if
 * the reason names no export.
 */
export function restoreSourceOf(reason: string): string {
  const [, plain = "", quoted] = /^restore from (?:(\/\S+)|("(?:[^"\\\p{Cc}]|\\["\\])+")) : /u.exec(reason) ?? [];
  return quoted === undefined ? plain : JSON.parse(quoted);
}

/** True if the stored failure text of a restore operation says that the restored replica may still exist. */
export function isAbandonedRestoreFailure(failure: string): boolean {
  return failure.startsWith(STABLE_ERROR_PHRASES.copyGivenUp);
}

/** True for the reported fault of a replica whose state machine has failed. */
export function isFencedFault(fault: string): boolean {
  return fault.startsWith("fenced");
}

/**
 * True if a task's stored `error` ends with the phrase `stoppedWith(code)`. That means that the task was stopped while
 * its object type's source code had the hash `code`.
 */
export function wasStoppedWithCodeHash(error: string, code: number): boolean {
  return error.endsWith(STABLE_ERROR_PHRASES.stoppedWith(code));
}
