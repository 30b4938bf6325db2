/** Reads a file with one object per line, as `object export` writes it or as an editor has saved it since. */
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { encodeValue, type ObjectRecord, valueFromJson } from "../../nodehost/objects/index.js";
import { decoderFor } from "../../shared/codec/input-text.js";
import { errorText, OpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";

/** One byte of a state takes up to 20 characters of JSON. */
const LINE_CHARS_MAX = 24 * LIMITS.objectStateBytesMax;
const EXAMPLE = '{"type":"account","key":"alice","state":{…}}';

/** Throws DL_ERR_INVALID_ARGUMENT with the file and the line. */
export async function* readObjectLines(file: string): AsyncGenerator<ObjectRecord> {
  let number = 0;
  let line = "";
  for await (const text of textOf(file)) {
    const [rest = "", ...next] = text.split("\n");
    line += rest;
    if (line.length > LINE_CHARS_MAX)
      throw invalid(`${file}, line ${number + 1} is too long, expected one object on it`);
    for (const start of next) {
      number += 1;
      if (line.trim() !== "") yield recordOf(line.trim(), `${file}, line ${number}`);
      line = start;
    }
  }
}

/** Yields the text in pieces. Every line ends with "\n". */
async function* textOf(file: string): AsyncGenerator<string> {
  let decoder: ReturnType<typeof decoderFor> | undefined;
  let last = "";
  try {
    if (!(await stat(file)).isFile()) throw new Error("expected a regular file");
    for await (const chunk of createReadStream(file)) {
      decoder ??= decoderFor(chunk);
      const text = decoder.decode(chunk, { stream: true });
      yield (last === "\r" ? text.replace(/^\n/, "") : text).replace(/\r\n?/g, "\n");
      last = text.slice(-1);
    }
    yield `${decoder?.decode() ?? ""}\n`;
  } catch (error) {
    const isEncoding = error instanceof TypeError;
    throw invalid(
      isEncoding ? `${file} is not UTF-8: save it as UTF-8` : `${file} cannot be read: ${errorText(error)}`,
    );
  }
}

function recordOf(line: string, place: string): ObjectRecord {
  const { type, key, state, version, wakeAt, ...others } = Object(valueFromJson(line, place));
  if (typeof type !== "string" || typeof key !== "string" || typeof state !== "object" || state === null) {
    throw invalid(`${place} lacks a type, key or state, expected ${EXAMPLE}`);
  }
  const [other] = Object.keys(others);
  if (other !== undefined) throw invalid(`${place}: ${other} is unknown, expected type, key, version, state, wakeAt`);
  for (const [name, value] of Object.entries({ version, wakeAt })) {
    if (value !== undefined && !Number.isSafeInteger(value)) throw invalid(`${place}: ${name} is no whole number`);
  }
  const { length } = encodeValue(state, `${place}: state`);
  if (length <= LIMITS.objectStateBytesMax) return { type, key, state, version, wakeAt };
  throw invalid(`${place}: the state has ${length} bytes, at most ${LIMITS.objectStateBytesMax}`);
}

function invalid(what: string): OpError {
  return new OpError("DL_ERR_INVALID_ARGUMENT", what);
}
