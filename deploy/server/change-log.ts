/** The option `changeLog` of `open`, which is also the flag `--change-log`. */
import { invalidArgument } from "../../shared/input/arguments.js";
import { parseByteSize } from "../../shared/input/byte-size.js";
import { LIMITS } from "../../shared/limits.js";

/**
 * The size limit of each shard's change log, in bytes. The value 0 turns the log off. The value `true` turns the log
 * on, and keeps a size that was set earlier.
 */
export type ChangeLogSizeSetting = number | true;

/** Describes the valid sizes of a change log, for error messages. */
export const CHANGE_LOG_SIZE_HINT = 'a size from 1KiB to 1GiB, such as "64MiB"';

/** Parses the option `changeLog`. Returns undefined unless the value is a boolean or a valid size. */
export function parseChangeLogSize(value: unknown): ChangeLogSizeSetting | undefined {
  if (typeof value === "boolean") return value || 0;
  if (typeof value !== "string" && typeof value !== "number") return undefined;
  const bytes = parseByteSize(String(value)) ?? 0;
  return bytes >= LIMITS.changeLogBytesMin && bytes <= LIMITS.changeLogBytesMax ? bytes : undefined;
}

/** Parses the flag `--change-log`. Returns undefined if it is not given. Throws DL_ERR_INVALID_ARGUMENT. */
export function parseChangeLogFlag(flag: unknown): ChangeLogSizeSetting | undefined {
  const bound = parseChangeLogSize(flag === "off" ? false : flag === "on" || flag);
  if (flag === undefined || bound !== undefined) return bound;
  throw invalidArgument(
    `--change-log is followed by ${JSON.stringify(flag)}, expected nothing, on, off, or ${CHANGE_LOG_SIZE_HINT}`,
  );
}
