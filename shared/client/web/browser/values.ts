/**
 * Encodes and decodes values in browsers. shared/objects/value.ts describes the format and implements it too, but needs
 * `Buffer` and is several times as large. values.test.ts compares the two implementations. The decoder in this file
 * trusts its input, which comes from the application's own server.
 */

import { OpError } from "../../../errors.js";
import { invalidArgument } from "../../../input/arguments.js";
import { isBytes } from "../../../kinds.js";
import * as TAG from "./tags.js";

const DEPTH_MAX = 100;
const SHORT_TEXT = 12;
/**
 * The size limit of an encoded value, far above every message limit. It stops the encoding of a value that grows huge
 * because it refers to the same parts many times.
 */
const BYTES_MAX = 64 * 1024 * 1024;
const HALF_SURROGATE = /\p{Surrogate}/u;
const ALLOWED =
  "use plain objects, arrays, strings, finite numbers, booleans, null, bigint, Date, Uint8Array, Map or Set";
const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Encodes a value. `what` names the value in error messages. Throws DL_ERR_INVALID_ARGUMENT. */
export function encodeBrowserValue(value: unknown, what = "a message"): Uint8Array {
  const writer = new Writer(what);
  writer.value(value);
  return writer.bytes.subarray(0, writer.length);
}

/** Decodes a state, argument or answer from the binary format of objects. */
export function decodeBrowserValue(bytes: Uint8Array): unknown {
  return new Reader(bytes, false).value();
}

/**
 * Decodes a protocol message whose byte arrays are themselves encoded values. These byte arrays are returned as views,
 * because copying them would cost more than the rest of the decoding.
 */
export function decodeBrowserValueZeroCopy(bytes: Uint8Array): unknown {
  return new Reader(bytes, true).value();
}

class Writer {
  bytes = new Uint8Array(256);
  length = 0;
  readonly #what: string;
  readonly #path: unknown[] = [];

  constructor(what: string) {
    this.#what = what;
  }

  value(value: unknown): void {
    if (value === undefined || value === null) this.#put([value === null ? TAG.NULL : TAG.UNDEFINED]);
    else if (typeof value === "boolean") this.#put([value ? TAG.TRUE : TAG.FALSE]);
    else if (typeof value === "number") this.#number(value);
    else if (typeof value === "string") this.#string(value);
    else if (typeof value === "bigint") {
      this.#put([value < 0n ? TAG.NEGATIVE_BIGINT : TAG.BIGINT]).#blob(
        encoder.encode((value < 0n ? -value : value).toString(16)),
      );
    } else if (isBytes(value)) this.#put([TAG.BYTES]).#blob(value);
    else if (typeof value !== "object") this.#refuse(`is a ${typeof value}: ${ALLOWED}`);
    else if (Object.prototype.toString.call(value) === "[object Date]") this.#date(Date.prototype.getTime.call(value));
    else this.#container(value);
  }

  #date(timeMs: number): void {
    if (Number.isNaN(timeMs)) this.#refuse("is an invalid Date: use a valid one, or null");
    this.#put([TAG.DATE]).#number(timeMs);
  }

  #number(value: number): void {
    if (!Number.isFinite(value)) this.#refuse(`is ${value}: ${ALLOWED}`);
    if (Number.isSafeInteger(value) && !Object.is(value, -0)) {
      this.#put([value < 0 ? TAG.NEGATIVE_INTEGER : TAG.INTEGER]).#varint(Math.abs(value));
      return;
    }
    const bytes = new Uint8Array(8);
    new DataView(bytes.buffer).setFloat64(0, value, true);
    this.#put([TAG.NUMBER]).#put(bytes);
  }

  #string(value: string): void {
    if (!HALF_SURROGATE.test(value)) {
      this.#put([TAG.TEXT]).#blob(encoder.encode(value));
      return;
    }
    this.#put([TAG.TEXT_UTF16]).#varint(2 * value.length);
    for (let i = 0; i < value.length; i++) this.#put([value.charCodeAt(i) & 0xff, value.charCodeAt(i) >> 8]);
  }

  /**
   * Writes an array, Set, Map or plain object. It does not use `instanceof`, because the value may come from another
   * realm, such as an iframe.
   */
  #container(value: object): void {
    if (this.#path.length === DEPTH_MAX) this.#refuse(`is nested deeper than ${DEPTH_MAX} levels, or contains itself`);
    const kind = Object.prototype.toString.call(value);
    const prototype = Object.getPrototypeOf(value);
    if (Array.isArray(value) || kind === "[object Set]") {
      const items = Array.isArray(value) ? value : [...(value as Set<unknown>)];
      this.#put([items === value ? TAG.ARRAY : TAG.SET]).#varint(items.length);
      for (const [index, item] of items.entries()) this.#part(index, item);
    } else if (kind === "[object Map]") {
      const map = value as Map<unknown, unknown>;
      this.#put([TAG.MAP]).#varint(map.size);
      for (const [key, item] of map) this.#part(key, key).#part(key, item);
    } else if (
      prototype === null ||
      (Object.getPrototypeOf(prototype) === null && prototype.constructor?.name === "Object")
    ) {
      const entries = Object.entries(value);
      this.#put([TAG.OBJECT]).#varint(entries.length);
      for (const [key, item] of entries) {
        if (key === "__proto__" || HALF_SURROGATE.test(key))
          this.#refuse(`has the forbidden key ${JSON.stringify(key)}`);
        this.#blob(encoder.encode(key)).#part(key, item);
      }
    } else this.#refuse(`is a ${value.constructor?.name ?? "special object"}: ${ALLOWED}`);
  }

  #part(key: unknown, value: unknown): this {
    this.#path.push(key);
    this.value(value);
    this.#path.pop();
    return this;
  }

  #varint(value: number): this {
    let rest = value;
    for (; rest > 0x7f; rest = Math.floor(rest / 0x80)) this.#put([(rest % 0x80) | 0x80]);
    return this.#put([rest]);
  }

  #blob(bytes: Uint8Array): this {
    return this.#varint(bytes.length).#put(bytes);
  }

  #put(bytes: ArrayLike<number>): this {
    const end = this.length + bytes.length;
    if (end > BYTES_MAX) this.#refuse(`makes the value larger than ${BYTES_MAX} bytes`);
    if (end > this.bytes.length) {
      const larger = new Uint8Array(2 * end);
      larger.set(this.bytes);
      this.bytes = larger;
    }
    this.bytes.set(bytes, this.length);
    this.length = end;
    return this;
  }

  #refuse(reason: string): never {
    const steps = this.#path.slice(0, 10).map((key) => `[${typeof key === "object" ? "an object" : String(key)}]`);
    throw invalidArgument(`${this.#what}${steps.join("")} ${reason}`);
  }
}

class Reader {
  readonly #bytes: Uint8Array;
  readonly #makesViews: boolean;
  #at = 0;

  constructor(bytes: Uint8Array, makesViews: boolean) {
    this.#makesViews = makesViews;
    this.#bytes = bytes;
  }

  value(): unknown {
    const tag = this.#byte();
    if (tag === TAG.UNDEFINED) return undefined;
    if (tag === TAG.NULL) return null;
    if (tag === TAG.FALSE || tag === TAG.TRUE) return tag === TAG.TRUE;
    if (tag === TAG.NUMBER) return new DataView(this.#bytes.buffer, this.#take(8).byteOffset).getFloat64(0, true);
    if (tag === TAG.INTEGER) return this.#varint();
    if (tag === TAG.NEGATIVE_INTEGER) return -this.#varint();
    if (tag === TAG.TEXT) return this.#text();
    if (tag === TAG.TEXT_UTF16) return this.#text16();
    if (tag === TAG.BYTES)
      return this.#makesViews ? this.#take(this.#varint()) : new Uint8Array(this.#take(this.#varint()));
    if (tag === TAG.BIGINT) return BigInt(`0x${this.#text()}`);
    if (tag === TAG.NEGATIVE_BIGINT) return -BigInt(`0x${this.#text()}`);
    if (tag === TAG.DATE) return new Date(this.value() as number);
    if (tag === TAG.ARRAY) return this.#array();
    if (tag === TAG.SET) return new Set(this.#array());
    if (tag === TAG.MAP) return new Map(Array.from({ length: this.#varint() }, () => [this.value(), this.value()]));
    if (tag !== TAG.OBJECT && tag !== TAG.DICTIONARY)
      throw new OpError("DL_ERR_MALFORMED", `tag ${tag} of a value is unknown`);
    const record: Record<string, unknown> = tag === TAG.OBJECT ? {} : Object.create(null);
    for (let left = this.#varint(); left > 0; left--) {
      const key = this.#text();
      if (key === "__proto__") throw new OpError("DL_ERR_MALFORMED", "a value has the key __proto__");
      record[key] = this.value();
    }
    return record;
  }

  #array(): unknown[] {
    const list = new Array<unknown>(this.#varint());
    for (let index = 0; index < list.length; index++) {
      if (this.#bytes[this.#at] === TAG.HOLE) this.#at += 1;
      else list[index] = this.value();
    }
    return list;
  }

  #text(): string {
    const length = this.#varint();
    const start = this.#at;
    // For short strings such as property names, a loop is faster than the TextDecoder.
    let text = "";
    while (length <= SHORT_TEXT && text.length < length && (this.#bytes[this.#at] ?? 0x80) < 0x80) {
      text += String.fromCharCode(this.#byte());
    }
    if (text.length === length) return text;
    this.#at = start;
    return decoder.decode(this.#take(length));
  }

  /** Reads a UTF-16 string by hand, because a TextDecoder would replace an unpaired surrogate. */
  #text16(): string {
    let text = "";
    for (let left = this.#varint(); left > 0; left -= 2) {
      const [low = 0, high = 0] = this.#take(2);
      text += String.fromCharCode(low | (high << 8));
    }
    return text;
  }

  #varint(): number {
    for (let value = 0, scale = 1; ; scale *= 0x80) {
      const byte = this.#byte();
      value += (byte & 0x7f) * scale;
      if (!Number.isSafeInteger(value)) throw new OpError("DL_ERR_MALFORMED", "an integer in a value is too long");
      if (byte < 0x80) return value;
    }
  }

  #byte(): number {
    return this.#bytes[this.#at++] ?? endsEarly();
  }

  #take(count: number): Uint8Array {
    this.#at += count;
    if (this.#at > this.#bytes.length) endsEarly();
    return this.#bytes.subarray(this.#at - count, this.#at);
  }
}

function endsEarly(): never {
  throw new OpError("DL_ERR_MALFORMED", "a value ends too early");
}
