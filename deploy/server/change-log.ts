/** The option `changeLog` of `open`, which is also the flag `--change-log`. */
import { invalidArgument } from "../../shared/input/arguments.js";
import { LIMITS } from "../../shared/limits.js";

/**
 * The size limit of each shard's change log, in bytes. The value 0 turns the log off. The value `true` turns the log
 * on, and keeps a size that was set earlier.
 */
export type ChangeLogSizeSetting = number | true;

/** Describes the valid sizes of a change log, for error messages. */
export const CHANGE_LOG_SIZE_HINT = 'a size from 1KiB to 1GiB, such as "64MiB"';

const UNITS: Readonly<Record<string, number>> = {
  b: 1,
  kb: 1e3,
  mb: 1e6,
  gb: 1e9,
  kib: 2 ** 10,
  mib: 2 ** 20,
  gib: 2 ** 30,
};

/** Parses the option `changeLog`. Returns undefined unless the value is a boolean or a valid size. */
export function parseChangeLogSize(value: unknown): ChangeLogSizeSetting | undefined {
  if (typeof value === "boolean") return value || 0;
  if (typeof value !== "string" && typeof value !== "number") return undefined;
  const [, digits, unit = "b"] = /^(\d+(?:\.\d+)?) ?([a-z]{1,3})?$/.exec(String(value).trim().toLowerCase()) ?? [];
  const bytes = Math.floor(Number(digits) * (UNITS[unit] ?? 0));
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
