/**
 * Decodes protobuf messages from untrusted bytes. Every error is a MalformedError.
 *
 * The generated types declare 64-bit integers as `number`, but protobufjs decodes them as Long objects. This file's
 * reader returns safe integers instead. It does so without changing the global settings of protobufjs, which belong to
 * the application.
 */
import type { Reader } from "protobufjs";
import protobuf from "protobufjs/minimal.js";
import { MalformedError } from "../codec/bytes.js";
import { errorText } from "../errors.js";
import { LIMITS } from "../limits.js";

class SafeReader extends protobuf.BufferReader {
  static {
    // The methods are set on the prototype, because a TypeScript override would have to return the declared type, Long.
    Object.defineProperty(SafeReader.prototype, "uint64", { value: readSafeUint64 });
    Object.defineProperty(SafeReader.prototype, "int64", { value: readSafeInt64 });
    Object.defineProperty(SafeReader.prototype, "sint64", { value: readSafeSint64 });
    Object.defineProperty(SafeReader.prototype, "stringVerify", { value: readFlatText });
  }

  constructor(bytes: Uint8Array) {
    super(Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength));
    this.discardUnknown = true;
  }
}

function readSafeUint64(this: Reader): number {
  const { buf, len } = this;
  let value = 0;
  let factor = 1;
  for (let i = 0; i < 10; i++) {
    const byte = this.pos < len ? buf[this.pos] : undefined;
    if (byte === undefined) throw new MalformedError("integer is cut off");
    this.pos += 1;
    // Sums above 2^53 are inexact, but are never rounded to a safe integer, so the check below still rejects them.
    value += (byte & 127) * factor;
    factor *= 128;
    if (byte >= 128) continue;
    if (!Number.isSafeInteger(value)) throw new MalformedError("integer above 2^53 - 1");
    return value;
  }
  throw new MalformedError("integer longer than 10 bytes");
}

/**
 * Reads an int64 as a safe integer. A negative value has ten bytes, in two's complement. Other values are encoded like
 * a uint64.
 */
function readSafeInt64(this: Reader): number {
  const { buf, pos } = this;
  // Shorter integers need no BigInt, which is slow.
  for (let at = pos; at < pos + 9; at++) if ((buf[at] ?? 0) < 128) return readSafeUint64.call(this);
  const value = readVarint(this);
  if (value < 1n << 63n) {
    this.pos = pos;
    return readSafeUint64.call(this);
  }
  return safeNumber(value - (1n << 64n));
}

/** Reads a sint64 as a safe integer. In its zigzag encoding, 0, −1, 1, −2, … are sent as 0, 1, 2, 3, … */
function readSafeSint64(this: Reader): number {
  const value = readVarint(this);
  return safeNumber((value >> 1n) ^ -(value & 1n));
}

function readVarint(reader: Reader): bigint {
  let value = 0n;
  for (let shift = 0n; shift < 70n; shift += 7n) {
    const byte = reader.pos < reader.len ? reader.buf[reader.pos] : undefined;
    if (byte === undefined) throw new MalformedError("integer is cut off");
    reader.pos += 1;
    value |= BigInt(byte & 127) << shift;
    if (byte < 128) return BigInt.asUintN(64, value);
  }
  throw new MalformedError("integer longer than 10 bytes");
}

function safeNumber(value: bigint): number {
  const number = Number(value);
  if (!Number.isSafeInteger(number)) throw new MalformedError("integer beyond 2^53 - 1");
  return number;
}

const verify = protobuf.Reader.prototype.stringVerify;

/**
 * Decodes ASCII strings, such as ids and addresses, in one piece to save memory: masters store millions of ids. The
 * protobufjs decoder instead concatenates pieces of eight characters. Those pieces stay in memory with the string,
 * which quadruples the string's memory use.
 */
function readFlatText(this: Reader): string {
  const before = this.pos;
  const length = this.uint32();
  const start = this.pos;
  const end = start + length;
  const { buf } = this;
  let at = start;
  if (end <= this.len) while (at < end && (buf[at] ?? 0) < 128) at += 1;
  if (at === end && Buffer.isBuffer(buf)) {
    this.pos = end;
    return buf.toString("latin1", start, end);
  }
  this.pos = before;
  return verify.call(this);
}

/** The part of a generated message class that is needed for decoding. */
export interface ProtobufDecoder<T> {
  decode(reader: Reader, length?: number): T;
}

/** Decodes one message. Absent numbers are 0, absent strings are "". Throws MalformedError. */
export function decodeProtobuf<T>(
  type: ProtobufDecoder<T>,
  bytes: Uint8Array,
  maxBytes: number = LIMITS.frameBytesMax,
): T {
  if (bytes.length > maxBytes) throw new MalformedError(`message of ${bytes.length} bytes, at most ${maxBytes}`);
  try {
    return type.decode(new SafeReader(bytes));
  } catch (error) {
    if (error instanceof MalformedError) throw error;
    throw new MalformedError(errorText(error));
  }
}

const DELIMITED = 2;

/**
 * Splits one repeated field off a message that is too large to decode in one step. `rest` is the message without the
 * field, and `parts` holds the field's encoded elements in order. Reads only the tags, and skips the values. Throws
 * MalformedError.
 */
export function splitOffRepeatedField(
  bytes: Uint8Array,
  field: number,
): { readonly rest: Uint8Array; readonly parts: readonly Uint8Array[] } {
  if (bytes.length > LIMITS.frameBytesMax) {
    throw new MalformedError(`message of ${bytes.length} bytes, at most ${LIMITS.frameBytesMax}`);
  }
  const parts: Uint8Array[] = [];
  const others: Uint8Array[] = [];
  const reader = new SafeReader(bytes);
  let restFrom = 0;
  try {
    while (reader.pos < reader.len) {
      const from = reader.pos;
      const tag = reader.uint32();
      if (tag !== ((field << 3) | DELIMITED)) {
        reader.skipType(tag & 7);
        continue;
      }
      if (restFrom < from) others.push(bytes.subarray(restFrom, from));
      const length = reader.uint32();
      reader.skip(length);
      restFrom = reader.pos;
      parts.push(bytes.subarray(restFrom - length, restFrom));
    }
  } catch (error) {
    throw error instanceof MalformedError ? error : new MalformedError(errorText(error));
  }
  others.push(bytes.subarray(restFrom));
  return { rest: Buffer.concat(others), parts };
}
