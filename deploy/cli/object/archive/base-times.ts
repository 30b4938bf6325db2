/**
 * Estimates cheaply which times a base covers. A base is a directory of an archive, with a listing of all objects and
 * the changes after it (format.ts). The time in a base's name is not enough, because names always increase, even if the
 * archiver's clock was set back. So a base may contain marks that are earlier than the time in its name. The estimated
 * times are not checked against checksums, so they never decide what an export contains.
 */
import { closeSync, fstatSync, openSync, readdirSync, readSync } from "node:fs";
import { join } from "node:path";
import { ARCHIVE_FILE_PATTERN, parseBaseDirectoryTime } from "./format.js";
import { undefinedIfMissing } from "./reader.js";

/** Bytes to read from the end of a file: enough for the end of the last checkpoint, and the line that ends the file. */
const TAIL_BYTES = 160;
const LAST_MARK_TIME = /"to":"([^"]+)"},"crc":"\w{8}"}\n(?:{"end".*\n)?$/;

/**
 * Yields sample times of one base directory: the time in its name, and then the time of each file that ends with a
 * mark. That is about one time per minute.
 */
export function* sampleBaseDirectoryTimes(directory: string, base: string): Generator<number> {
  yield parseBaseDirectoryTime(base);
  const names = undefinedIfMissing(() => readdirSync(join(directory, base))) ?? [];
  for (const name of names.filter((one) => ARCHIVE_FILE_PATTERN.test(one)).sort()) {
    const tail = undefinedIfMissing(() => readTail(join(directory, base, name))) ?? "";
    const timeMs = Date.parse(LAST_MARK_TIME.exec(tail)?.[1] ?? "");
    if (!Number.isNaN(timeMs)) yield timeMs;
  }
}

/**
 * True if the first of these base directories may be deleted, because it is not needed to recover any time within the
 * last `keepMs`. A base covers the time until the next base begins.
 *
 * Times after `nowMs` come from a wrong clock, and are ignored. Otherwise a mark that is dated a year ahead would keep
 * its base for that year. It would keep all later bases too, because bases are deleted oldest first.
 */
export function isOldestBaseExpired(
  directory: string,
  bases: readonly string[],
  nowMs: number,
  keepMs: number,
): boolean {
  const [first = "", ...later] = bases;
  const isKept = (timeMs: number): boolean => nowMs - keepMs < timeMs && timeMs <= nowMs;
  for (const base of later) {
    for (const timeMs of sampleBaseDirectoryTimes(directory, base)) {
      if (timeMs <= nowMs) return !isKept(timeMs) && ![...sampleBaseDirectoryTimes(directory, first)].some(isKept);
    }
  }
  return false;
}

function readTail(path: string): string {
  const [file, tail] = [openSync(path, "r"), Buffer.alloc(TAIL_BYTES)];
  try {
    const start = Math.max(0, fstatSync(file).size - TAIL_BYTES);
    return tail.toString("latin1", 0, readSync(file, tail, 0, TAIL_BYTES, start));
  } finally {
    closeSync(file);
  }
}
