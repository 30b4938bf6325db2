/** Reads a file with one object per line. `object export` writes such a file, and an editor may have saved it since. */

import { isUtf8 } from "node:buffer";
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { type ObjectRecord, valueFromJson } from "../../../nodehost/objects.js";
import { IMPORT_RECORD_FIELDS } from "../../../shared/client/objects/record-kinds.js";
import { errorText } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { detectUnreadableFormat, textDecoderFor } from "../../../shared/input/input-text.js";
import { LIMITS } from "../../../shared/limits.js";

/**
 * Maximum length of a line. A line holds at most an object's state, one page of its rows and one page of its timers.
 * Together these are under 2 MiB, which is twice `objectStateBytesMax`. Each of those bytes takes up to 22 characters
 * of JSON: a hole in an array is stored as one byte, and exported as `{"$undefined":"hole"},`.
 */
const LINE_CHARS_MAX = 2 * 22 * LIMITS.objectStateBytesMax;
const FIELDS: ReadonlySet<string> = new Set(Object.values(IMPORT_RECORD_FIELDS).flat());
const EXAMPLE = '{"type":"account","key":"alice","state":{…}}';
const ONE_PER_LINE = `expected one object on each line, as jq -c 'if type == "array" then .[] else . end' writes them`;

/** An object, and the number of its line. */
export interface ObjectLine {
  readonly record: ObjectRecord;
  readonly number: number;
}

/**
 * Yields the objects of a file. Checks only the format of each line. Throws DL_ERR_INVALID_ARGUMENT with the file and
 * the line.
 */
export async function* readObjectLines(file: string): AsyncGenerator<ObjectLine> {
  let number = 1;
  let line = "";
  for await (const text of textOf(file, () => number)) {
    const [rest = "", ...next] = text.split("\n");
    line += rest;
    if (line.length > LINE_CHARS_MAX) throw invalidArgument(`${file}, line ${number} is too long, ${ONE_PER_LINE}`);
    for (const start of next) {
      if (line.trim() !== "") yield { record: recordOf(line, `${file}, line ${number}`), number };
      number += 1;
      line = start;
    }
  }
}

/**
 * Yields the file's text in pieces, which need not be whole lines. All line endings are converted to "\n", and the text
 * ends with "\n". `lineNumber` must return the number of the line that the caller has reached, so that a decoding error
 * can name that line.
 */
async function* textOf(file: string, lineNumber: () => number): AsyncGenerator<string> {
  let decoder: ReturnType<typeof textDecoderFor> | undefined;
  let last = "";
  try {
    if (!(await stat(file)).isFile()) throw new Error("expected a regular file");
    for await (const chunk of createReadStream(file)) {
      const problem = decoder === undefined ? detectUnreadableFormat(chunk) : undefined;
      if (problem !== undefined) throw new Error(`it is ${problem}, expected plain UTF-8`);
      decoder ??= textDecoderFor(chunk);
      for (const piece of piecesOf(chunk, decoder.encoding)) {
        const text = decoder.decode(piece, { stream: true });
        yield (last === "\r" ? text.replace(/^\n/, "") : text).replace(/\r\n?/g, "\n");
        last = text.slice(-1) || last;
      }
    }
    yield `${decoder?.decode() ?? ""}\n`;
  } catch (error) {
    if (error instanceof TypeError)
      throw invalidArgument(`${file}, line ${lineNumber()} is not UTF-8: save the file as UTF-8`);
    throw invalidArgument(`${file} cannot be read: ${errorText(error)}`);
  }
}

/**
 * Splits a chunk after each line feed, so that it is decoded line by line. If the decoder then fails at an invalid
 * byte, the earlier lines have been counted, so the error names the right line. As a shortcut, the complete lines stay
 * in one piece if they are valid UTF-8, because they cannot fail.
 */
function* piecesOf(chunk: Buffer, encoding: string): Generator<Buffer> {
  const [first, last] = [chunk.indexOf("\n") + 1, chunk.lastIndexOf("\n") + 1];
  if (encoding === "utf-8" && isUtf8(chunk.subarray(first, last))) {
    yield* [chunk.subarray(0, first), chunk.subarray(first, last), chunk.subarray(last)];
    return;
  }
  for (let start = 0; start < chunk.length;) {
    const end = chunk.indexOf("\n", start) + 1 || chunk.length;
    yield chunk.subarray(start, end);
    start = end;
  }
}

function recordOf(line: string, place: string): ObjectRecord {
  if (/^\s*(\[|\{\s*$)/.test(line)) {
    throw invalidArgument(`${place} begins a list or an object of several lines, ${ONE_PER_LINE}`);
  }
  if (!/^\s*\{/.test(line)) {
    const format = /[,;\t]/.test(line) ? "looks like CSV" : "is not a JSON object";
    throw invalidArgument(`${place} ${format}, expected JSON Lines, with one object such as ${EXAMPLE} on each line`);
  }
  // A line may begin with a byte-order mark, even in the middle of a file if several files were concatenated. JSON does
  // not allow that character, but `\s` matches it. Replace it and other leading whitespace by as many spaces, so that
  // the column numbers in error messages stay right.
  const json = line.trimEnd().replace(/^\s+/, ({ length }) => " ".repeat(length));
  const fields = Object(valueFromJson(json, place));
  const { type, key, version, wakeAt, expireAt, timers, collection, rows } = fields;
  const { collections, separateRows, separateTimers, wakeVersion, wakeSeed, deleted } = fields;
  const state = fields.state ?? undefined;
  if (type === undefined || key === undefined || (state === undefined && rows === undefined && timers === undefined)) {
    throw invalidArgument(`${place} lacks a type, key or state, expected ${EXAMPLE}`);
  }
  const other = Object.keys(fields).find((name) => !FIELDS.has(name));
  if (other !== undefined)
    throw invalidArgument(
      `${place}: ${other} is unknown, expected type, key, version, state, wakeAt, expireAt, timers, collections, separateRows, separateTimers, revision, ifRevision`,
    );
  for (const name of ["type", "key"]) {
    if (typeof fields[name] !== "string")
      throw invalidArgument(`${place}: ${name} must be a string: put it in double quotes`);
  }
  for (const name of ["version", "wakeAt", "expireAt"]) {
    if (!Number.isSafeInteger(fields[name] ?? 0)) throw invalidArgument(`${place}: ${name} must be a whole number`);
  }
  const data = {
    // Keep `ifRevision` even if it is null, so that the import rejects it instead of importing without a condition.
    ...("ifRevision" in fields && { ifRevision: fields.ifRevision }),
    ...(deleted !== undefined && { deleted }),
    ...(wakeVersion !== undefined && { wakeVersion }),
    ...(wakeSeed !== undefined && { wakeSeed }),
    ...(expireAt !== undefined && { expireAt }),
    ...(timers !== undefined && { timers }),
    ...(collections !== undefined && { collections }),
    ...(separateRows !== undefined && { separateRows }),
    ...(separateTimers !== undefined && { separateTimers }),
    ...((collection ?? rows) !== undefined && { collection, rows }),
  };
  return { type, key, state, version: version ?? undefined, wakeAt: wakeAt ?? undefined, ...data };
}
