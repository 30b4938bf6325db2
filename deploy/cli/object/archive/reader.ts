/**
 * Reads and checks an archive, even while it is being written.
 *
 * Invariant: a checkpoint is returned only if its base directory (format.ts) is intact up to that checkpoint.
 */
import { closeSync, existsSync, openSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { hasErrorCode, OpError, systemErrorCode } from "../../../../shared/errors.js";
import { invalidArgument } from "../../../../shared/input/arguments.js";
import { byteSizeText } from "../../../../shared/text/size-text.js";
import type { ProgressPrinter } from "../../common/progress.js";
import { formatIsoTime } from "../../common/time.js";
import { readFileLines } from "./file-lines.js";
import {
  ARCHIVE_FILE_PATTERN,
  ARCHIVE_FORMAT_VERSION,
  BASE_DIRECTORY_PATTERN,
  type Checkpoint,
  fileName,
  type Header,
  isChangeLine,
  LAST_MARK_FILE,
  type Mark,
  OPEN_FILE_SUFFIX,
  parseBaseDirectoryTime,
  parseChecksummedLine,
} from "./format.js";

/**
 * The position in an archive just after a checkpoint line (format.ts). `offset` counts the bytes of that line's file up
 * to here, and `checksum` is their CRC-32. `bytes` counts from the start of the base directory, across its files.
 */
export interface CheckpointPosition extends Checkpoint {
  readonly header: Header;
  readonly offset: number;
  readonly checksum: number;
  readonly bytes: number;
}

/** The position in an archive just after a checkpoint line that has a mark. */
export type MarkedPosition = CheckpointPosition & { readonly mark: Mark };

export function isMarked(position: CheckpointPosition): position is MarkedPosition {
  return position.mark !== undefined;
}

/** True if the error reports a damaged archive. */
export function isArchiveDamage(error: unknown): error is OpError {
  return hasErrorCode(error, "DL_ERR_ARCHIVE_DAMAGED");
}

function damaged(detail: string): OpError {
  return new OpError("DL_ERR_ARCHIVE_DAMAGED", detail);
}

export function undefinedIfMissing<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (systemErrorCode(error) === "ENOENT" || systemErrorCode(error) === "ENOTDIR") return undefined;
    throw error;
  }
}

/**
 * Returns the names of the base directories of an archive, oldest first. A base holds a listing of all objects, and the
 * changes that followed it.
 */
export function listBaseDirectories(directory: string): string[] {
  return (undefinedIfMissing(() => readdirSync(directory)) ?? [])
    .filter((name) => BASE_DIRECTORY_PATTERN.test(name))
    .sort();
}

/** Reads the files of an archive and verifies their checksums, even while the archive is being written. */
export class ArchiveReader {
  readonly directory: string;
  readonly bases: readonly string[];
  readonly #keyspace: string;
  readonly #progress: ProgressPrinter;
  readonly #lastMarkText: string | undefined;

  constructor(directory: string, keyspace: string, progress: ProgressPrinter) {
    this.directory = directory;
    this.#keyspace = keyspace;
    this.#progress = progress;
    // Read the last mark before listing the files, so that the files contain that mark even if the archiver keeps
    // writing.
    this.#lastMarkText = undefinedIfMissing(() => readFileSync(join(directory, LAST_MARK_FILE), "utf8"));
    this.bases = listBaseDirectories(directory);
  }

  /**
   * The last mark that the archiver has recorded. Undefined if `LAST_MARK_FILE` is missing, as in a copy of only the
   * finished files.
   */
  recordedMark(): Mark | undefined {
    if (this.#lastMarkText === undefined) return undefined;
    const [, from, to] = /"from":\s*"([^"]+)",\s*"to":\s*"([^"]+)"/.exec(this.#lastMarkText) ?? [];
    if (from !== undefined && to !== undefined) return { from, to };
    throw damaged(`${join(this.directory, LAST_MARK_FILE)} holds no mark: delete this file`);
  }

  /** Like `checkpoints`, but throws after the last checkpoint if the end of the base directory is missing. */
  *allCheckpoints(base: string): Generator<CheckpointPosition> {
    const times = new Set<string | undefined>();
    let earliest = formatIsoTime(parseBaseDirectoryTime(base));
    for (const position of this.checkpoints(base)) {
      const { mark, header } = position;
      times.add(mark?.to).add(header.previous?.to);
      if (mark !== undefined && mark.to < earliest) earliest = mark.to;
      yield position;
    }
    // `expected` is the last mark that had been written when this base ended. The next base's header names that mark,
    // or `LAST_MARK_FILE` does if there is no next base. This base is complete if it contains exactly that mark, or if
    // the mark belongs to an earlier base. Finding a mark with a later time is not enough: if the clock was set back,
    // that mark may have been written before `expected`.
    const expected = this.#markAfter(base);
    if (expected === undefined || times.has(expected.to) || expected.to < earliest) return;
    const what = `the archive had a mark at ${expected.to}, but ${join(this.directory, base)} ends before it`;
    throw damaged(`${what}: its last file is cut off, or later files are missing`);
  }

  #markAfter(base: string): Mark | undefined {
    // Skip base directories that no longer exist. A writer may have deleted them since the constructor listed them:
    // when a writer resumes an archive, it deletes the newest bases if they have no checkpoint.
    for (const later of this.bases.filter((name) => name > base && existsSync(join(this.directory, name)))) {
      for (const { header } of this.checkpoints(later)) return header.previous;
    }
    return this.recordedMark();
  }

  /**
   * Passes the changes of a base directory, up to the position `end`, to `onChange`. `bytes` is the offset of the
   * change within the base.
   */
  replay(end: CheckpointPosition, onChange: (line: Buffer, bytes: number) => void): void {
    const { base } = end.header;
    for (const { bytes } of this.checkpoints(base, onChange)) if (bytes === end.bytes) return;
    throw damaged(`${join(this.directory, base)} was deleted while it was read`);
  }

  *checkpoints(base: string, onChange?: (line: Buffer, bytes: number) => void): Generator<CheckpointPosition> {
    const names = readdirSync(join(this.directory, base));
    const count = names.reduce((most, name) => Math.max(most, Number(ARCHIVE_FILE_PATTERN.exec(name)?.[1] ?? 0)), 0);
    let bytes = 0;
    for (let number = 1; number <= count; number++) {
      const path = join(this.directory, base, fileName(number));
      const { file, isOpen } = openFile(path);
      let header: Header | undefined;
      let [offset, checksum, lines, verifiedLines, isEnded] = [0, 0, 0, 0, false];
      const progress = () =>
        `${onChange ? "reading" : "checking"} ${base}: file ${number} of ${count}, ${byteSizeText(bytes)} so far`;
      try {
        for (const line of readFileLines(file)) {
          const before = checksum;
          checksum = crc32(line, checksum);
          offset += line.length;
          bytes += line.length;
          lines += 1;
          isEnded = false;
          this.#progress(progress);
          if (isChangeLine(line)) {
            onChange?.(line, bytes - line.length);
            continue;
          }
          const sealed = parseChecksummedLine(line, before);
          if (sealed === undefined) break;
          verifiedLines = lines;
          if ("archive" in sealed) header = this.#checkHeader(sealed, base, number);
          else if ("end" in sealed) isEnded = true;
          else if (header !== undefined) yield { ...sealed, header, offset, checksum, bytes };
        }
      } finally {
        closeSync(file);
      }
      // A finished file must close with an end line. The last file is exempt while it is open, because a crash may
      // leave any bytes after its last checkpoint.
      if (isEnded || (isOpen && number === count)) continue;
      throw damaged(
        `${path}${isOpen ? OPEN_FILE_SUFFIX : ""} is cut off or was changed, at or after line ${verifiedLines + 1}`,
      );
    }
  }

  #checkHeader(header: Header, base: string, number: number): Header {
    const path = join(this.directory, base, fileName(number));
    if (header.archive !== ARCHIVE_FORMAT_VERSION) {
      throw new OpError("DL_ERR_VERSION", `${path} has format ${header.archive}, expected ${ARCHIVE_FORMAT_VERSION}`);
    }
    if (header.keyspace !== this.#keyspace) {
      throw invalidArgument(
        `${this.directory} is the archive of keyspace ${header.keyspace}, not of ${this.#keyspace}`,
      );
    }
    if (header.base === base && header.file === number) return header;
    throw damaged(`${path} was written as ${join(header.base, fileName(header.file))}`);
  }
}

/**
 * Opens a file under its finished name, or with the suffix `OPEN_FILE_SUFFIX`. A copy of an archive may have both
 * forms, and the finished file is preferred. The finished name is tried again at the end, because the archiver may
 * finish and rename the file between the first two attempts.
 */
function openFile(path: string): { file: number; isOpen: boolean } {
  for (const suffix of ["", OPEN_FILE_SUFFIX, ""]) {
    const file = undefinedIfMissing(() => openSync(path + suffix, "r"));
    if (file !== undefined) return { file, isOpen: suffix === OPEN_FILE_SUFFIX };
  }
  throw damaged(`${path} is missing`);
}
