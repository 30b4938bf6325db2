/**
 * Recognizes an encoded state (value.ts) that is canonical: decoding it and encoding the result with `EXACT_ENCODING`
 * gives the same bytes. Such a state can be stored as it is. Other bytes may be valid too, such as an object that
 * repeats a key, but replicas must store and hash what the decoded value would give.
 *
 * Invariant: the check may reject a canonical state, but never accepts another one. It rejects the rare kinds of values
 * whose check would be difficult, such as a Map. Its callers then decode the state, which also reports what is wrong.
 */
import { isUtf8 } from "node:buffer";
import { VALUE_DEPTH_MAX, ValueTag } from "./value.js";

const NO_OFFSET = -1;
/** The keys of an object are compared pairwise, which would be slower than decoding for more keys than this. */
const KEYS_MAX = 64;
const DATE_MS_MAX = 8.64e15;
const RESERVED_KEY = Buffer.from("__proto__");

/** True if `bytes` is certainly a valid and canonical state, with nothing after it. */
export function isSurelyCanonicalState(bytes: Uint8Array): boolean {
  const tag = bytes[0];
  if (tag !== ValueTag.Object && tag !== ValueTag.Dictionary && tag !== ValueTag.Array) return false;
  return new CanonicalScanner(bytes).scan();
}

class CanonicalScanner {
  readonly #bytes: Uint8Array;
  #at = 0;
  /** The hashes of the keys so far, of all objects that are open. */
  readonly #keys: number[] = [];

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  scan(): boolean {
    return this.#value(0) && this.#at === this.#bytes.length;
  }

  #value(depth: number): boolean {
    const tag = this.#bytes[this.#at++];
    switch (tag) {
      case ValueTag.Undefined:
      case ValueTag.Null:
      case ValueTag.False:
      case ValueTag.True:
        return true;
      case ValueTag.Integer:
      case ValueTag.NegativeInteger:
        return this.#integer(tag, Number.MAX_SAFE_INTEGER);
      case ValueTag.Date:
        return this.#integer(this.#bytes[this.#at++], DATE_MS_MAX);
      case ValueTag.Number:
        return this.#float();
      case ValueTag.Text:
        return this.#isText(this.#skip(this.#varint()));
      case ValueTag.Bytes:
        return this.#skip(this.#varint()) !== NO_OFFSET;
      case ValueTag.Array:
        return depth < VALUE_DEPTH_MAX && this.#array(depth + 1);
      case ValueTag.Object:
      case ValueTag.Dictionary:
        return depth < VALUE_DEPTH_MAX && this.#record(depth + 1);
      default:
        return false;
    }
  }

  /** Reads a varint. Returns infinity unless it has its shortest form, and at most the 8 bytes of a safe integer. */
  #varint(): number {
    let value = 0;
    for (let scale = 1; scale <= 2 ** 49; scale *= 0x80) {
      const byte = this.#bytes[this.#at++];
      if (byte === undefined || (byte === 0 && scale > 1)) break;
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
    }
    return Number.POSITIVE_INFINITY;
  }

  /** Skips `length` bytes, and returns the offset of the first, or `NO_OFFSET` if the input is too short. */
  #skip(length: number): number {
    const start = this.#at;
    if (length > this.#bytes.length - start) return NO_OFFSET;
    this.#at += length;
    return start;
  }

  #integer(tag: number | undefined, max: number): boolean {
    const magnitude = this.#varint();
    return magnitude <= max && (tag === ValueTag.Integer || (tag === ValueTag.NegativeInteger && magnitude > 0));
  }

  /** A whole number is written as an integer, except for -0 and those beyond the safe range. */
  #float(): boolean {
    const start = this.#skip(8);
    if (start === NO_OFFSET) return false;
    const value = Buffer.prototype.readDoubleLE.call(this.#bytes, start);
    return Number.isFinite(value) && (!Number.isSafeInteger(value) || Object.is(value, -0));
  }

  /** True if the bytes from `start` to the current offset are valid UTF-8. Decoding would replace any others. */
  #isText(start: number): boolean {
    if (start === NO_OFFSET) return false;
    const [bytes, end] = [this.#bytes, this.#at];
    for (let at = start; at < end; at++) if ((bytes[at] as number) > 0x7f) return isUtf8(bytes.subarray(at, end));
    return true;
  }

  #array(depth: number): boolean {
    for (let left = this.#varint(); left > 0; left--) if (!this.#value(depth)) return false;
    return true;
  }

  #record(depth: number): boolean {
    const [count, first] = [this.#varint(), this.#keys.length];
    if (count > KEYS_MAX) return false;
    for (let left = count; left > 0; left--) if (!this.#key(first) || !this.#value(depth)) return false;
    for (let left = count; left > 0; left--) this.#keys.pop();
    return true;
  }

  /** `first` is the position in `#keys` at which the keys of this object begin. */
  #key(first: number): boolean {
    const start = this.#skip(this.#varint());
    if (!this.#isText(start)) return false;
    const [bytes, end, keys] = [this.#bytes, this.#at, this.#keys];
    // A decoded object lists its integer keys first, and in ascending order.
    const initial = start < end ? (bytes[start] as number) : 0;
    if (initial >= 0x30 && initial <= 0x39) return false;
    if (initial === RESERVED_KEY[0] && RESERVED_KEY.equals(bytes.subarray(start, end))) return false;
    let hash = 0;
    for (let at = start; at < end; at++) hash = (Math.imul(hash, 31) + (bytes[at] as number)) | 0;
    for (let at = first; at < keys.length; at++) if (keys[at] === hash) return false;
    keys.push(hash);
    return true;
  }
}
