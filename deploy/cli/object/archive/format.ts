/**
 * The file names and line formats of an archive (docs/operate/archives.md). An archive consists of bases. A base is a
 * directory of numbered files, which together hold one continuous stretch of the change feed: a listing of all objects,
 * and then the changes that followed it.
 *
 * Every line that is not a change is sealed: it ends with the CRC-32 of its file up to that position. A change counts
 * only once a sealed line follows it.
 */
import { crc32 } from "node:zlib";
import { valueToJson } from "../../../../nodehost/objects.js";
import type { FullRecordChange, FullRecordChangeBatch } from "../../../../shared/client/objects/feed-reader.js";
import { formatIsoTime } from "../../common/time.js";

/** The version of the archive's file format. */
export const ARCHIVE_FORMAT_VERSION = 1;
/** Suffix of the one file that is still being written. */
export const OPEN_FILE_SUFFIX = ".open";
/**
 * Name of the file that holds the last durable mark. A reader needs this file to notice that the newest files of an
 * archive are missing.
 */
export const LAST_MARK_FILE = "last-mark.json";
/**
 * Name of the file that lists the bases that the archiver has deleted, as patterns for rclone. A job that prunes a copy
 * of the archive deletes only these, so the copy keeps the bases of an earlier keyspace, and of a lost archive.
 */
export const DELETED_BASES_FILE = "deleted.txt";
/** Matches the name of a base: a directory of an archive, with a listing of all objects and the changes after it. */
export const BASE_DIRECTORY_PATTERN = /^base-(\d{4}-\d\d-\d\dT\d\d)-(\d\d)-(\d\d\.\d{3}Z)$/;
/** Matches the name of a numbered file of an archive, whether it is finished or still open. */
export const ARCHIVE_FILE_PATTERN = /^(\d{6})\.jsonl(?:\.open)?$/;

const CHANGE_START = Buffer.from('{"type":');
const SEAL_BYTES = sealOf(0).length;

/**
 * A point in time that can be recovered from an archive. Its state includes every write that was acknowledged before
 * `from`, and nothing from after `to`. Both are ISO times, so they can be compared as text.
 */
export interface Mark {
  readonly from: string;
  readonly to: string;
}

/** The first line of each file of an archive. */
export interface Header {
  readonly archive: number;
  readonly keyspace: string;
  readonly base: string;
  readonly file: number;
  /**
   * The last mark before this base directory began. It lets a reader notice if the end of the previous base is missing.
   */
  readonly previous?: Mark | undefined;
  /**
   * Set if the archive has a gap before this base directory. It says why the previous base directory could not be
   * continued.
   */
  readonly gap?: string | undefined;
}

/** A line that records the change feed's cursor and, optionally, a mark. An archiver can resume at that cursor. */
export interface Checkpoint {
  readonly cursor: string;
  readonly mark?: Mark;
}

/**
 * The content of a line that ends with a checksum (is "sealed"): a file's header, a checkpoint, or the end of a file.
 */
export type ChecksummedLineContent = Header | Checkpoint | { readonly end: true };

/** Returns the name of the base directory that begins at this time. */
export function formatBaseDirectoryName(timeMs: number): string {
  return `base-${formatIsoTime(timeMs).replaceAll(":", "-")}`;
}

/** Returns the time in the name of a base directory, in milliseconds since 1970. */
export function parseBaseDirectoryTime(base: string): number {
  return Date.parse(base.replace(BASE_DIRECTORY_PATTERN, "$1:$2:$3"));
}

/** Returns the name of the finished archive file with this number, such as "000012.jsonl". */
export function fileName(number: number): string {
  return `${String(number).padStart(6, "0")}.jsonl`;
}

/** Formats a change of an object as one line of an archive, with its line feed. */
export function formatChangeLine({ type, ...fields }: FullRecordChange): string {
  return `${valueToJson({ type, ...fields })}\n`;
}

/** True if this line of an archive records a change of an object, and is not a header, checkpoint or end line. */
export function isChangeLine(line: Buffer): boolean {
  return CHANGE_START.every((byte, at) => line[at] === byte);
}

/** Returns the checkpoint to write after this batch of the change feed. */
export function checkpointOf({ cursor, mark }: FullRecordChangeBatch): Checkpoint {
  return { cursor, ...(mark && { mark: { from: formatIsoTime(mark.fromMs), to: formatIsoTime(mark.toMs) } }) };
}

/**
 * Formats a line that ends with the CRC-32 of the file so far. `checksum` is the CRC-32 of the file before this line.
 */
export function formatChecksummedLine(content: ChecksummedLineContent, checksum: number): string {
  const start = JSON.stringify(content).slice(0, -1);
  return start + sealOf(crc32(start, checksum));
}

/**
 * Verifies the checksum at the end of a line, and parses the line. Returns undefined if the line, or any earlier part
 * of the file, has changed since it was written.
 */
export function parseChecksummedLine(line: Buffer, checksum: number): ChecksummedLineContent | undefined {
  const start = line.subarray(0, -SEAL_BYTES);
  if (start.length === 0 || line.toString("latin1", start.length) !== sealOf(crc32(start, checksum))) return undefined;
  return JSON.parse(`${start}}`);
}

function sealOf(checksum: number): string {
  return `,"crc":"${checksum.toString(16).padStart(8, "0")}"}\n`;
}
