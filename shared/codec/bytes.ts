/**
 * Little-endian reader and writer for hand-written formats. The reader throws a MalformedError for any length or
 * integer that does not fit; invalid input never fails an assertion. Callers turn that error into a typed answer.
 */

/** Thrown when bytes from a peer or a disk do not have the expected format. */
export class MalformedError extends Error {
  override readonly name = "MalformedError";
}

const utf8Encoder = new TextEncoder();
const utf8Decoder = new TextDecoder("utf-8", { fatal: true });
const TWO_32 = 4294967296;
/** Up to this length, copying an ASCII string is faster than the encoder, which allocates a buffer for each string. */
const COPIED_TEXT_MAX = 64;

/**
 * Returns a copy that has the same class as `bytes`, so a Buffer stays a Buffer. `bytes.slice()` would not do, because
 * for a Buffer it only returns a view.
 */
export function copyBytes(bytes: Uint8Array): Uint8Array {
  return Uint8Array.prototype.slice.call(bytes);
}

/** Writes a safe unsigned integer as 8 bytes. */
export function setU64(view: DataView, at: number, value: number): void {
  view.setUint32(at, value >>> 0, true);
  view.setUint32(at + 4, Math.floor(value / TWO_32), true);
}

/** Reads a u64. Throws MalformedError if it is not a safe integer. */
export function getU64(view: DataView, at: number): number {
  return joinU64(view.getUint32(at, true), view.getUint32(at + 4, true), at);
}

function joinU64(low: number, high: number, at: number): number {
  if (high > 0x1fffff) throw new MalformedError(`integer at ${at} is above 2^53 - 1`);
  // Skip the arithmetic if `high` is 0, because V8 would allocate even a small result on the heap.
  return high === 0 ? low : high * TWO_32 + low;
}

/**
 * Reads a little-endian u32. `u32At`, `u64At`, `putU32` and `putU64` work directly on the bytes, because creating a
 * DataView costs more than reading a whole header.
 */
export function u32At(bytes: Uint8Array, at: number): number {
  const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8) | ((bytes[at + 2] as number) << 16);
  return (low | ((bytes[at + 3] as number) << 24)) >>> 0;
}

/** Reads a little-endian u64. Throws MalformedError if it is not a safe integer. */
export function u64At(bytes: Uint8Array, at: number): number {
  return joinU64(u32At(bytes, at), u32At(bytes, at + 4), at);
}

/** Writes a little-endian u32. */
export function putU32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value;
  bytes[at + 1] = value >>> 8;
  bytes[at + 2] = value >>> 16;
  bytes[at + 3] = value >>> 24;
}

/** Writes a safe unsigned integer as a little-endian u64. */
export function putU64(bytes: Uint8Array, at: number, value: number): void {
  putU32(bytes, at, value);
  putU32(bytes, at + 4, Math.floor(value / TWO_32));
}

/** Appends little-endian integers, bytes and strings to a buffer that grows as needed. */
export class ByteWriter {
  #bytes: Uint8Array;
  #view: DataView;
  #length = 0;

  constructor(capacity = 256) {
    this.#bytes = new Uint8Array(capacity);
    this.#view = new DataView(this.#bytes.buffer);
  }

  get length(): number {
    return this.#length;
  }

  #grow(extra: number): void {
    const need = this.#length + extra;
    if (need <= this.#bytes.length) return;
    const next = new Uint8Array(Math.max(need, this.#bytes.length * 2));
    next.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = next;
    this.#view = new DataView(next.buffer);
  }

  u8(value: number): this {
    this.#grow(1);
    this.#view.setUint8(this.#length, value);
    this.#length += 1;
    return this;
  }

  u16(value: number): this {
    this.#grow(2);
    this.#view.setUint16(this.#length, value, true);
    this.#length += 2;
    return this;
  }

  u32(value: number): this {
    this.#grow(4);
    this.#view.setUint32(this.#length, value, true);
    this.#length += 4;
    return this;
  }

  /** Writes a safe unsigned integer as 8 bytes. */
  u64(value: number): this {
    this.#grow(8);
    setU64(this.#view, this.#length, value);
    this.#length += 8;
    return this;
  }

  bytes(value: Uint8Array): this {
    this.#grow(value.length);
    this.#bytes.set(value, this.#length);
    this.#length += value.length;
    return this;
  }

  /** Writes the length as a u32, and then the bytes. */
  blob(value: Uint8Array): this {
    return this.u32(value.length).bytes(value);
  }

  /** Writes the length in bytes as a u16, and then the string in UTF-8. */
  text(value: string): this {
    if (value.length <= COPIED_TEXT_MAX && this.#asciiText(value)) return this;
    const encoded = utf8Encoder.encode(value);
    if (encoded.length > 0xffff) throw new MalformedError(`text of ${encoded.length} bytes, at most 65535`);
    return this.u16(encoded.length).bytes(encoded);
  }

  /** Like `text`, but appends nothing and returns false unless the string is ASCII. */
  #asciiText(value: string): boolean {
    this.#grow(2 + value.length);
    for (let i = 0; i < value.length; i++) {
      const code = value.charCodeAt(i);
      if (code > 0x7f) return false;
      this.#bytes[this.#length + 2 + i] = code;
    }
    this.u16(value.length);
    this.#length += value.length;
    return true;
  }

  /** Overwrites four bytes that were written before. */
  patchU32(offset: number, value: number): this {
    this.#view.setUint32(offset, value, true);
    return this;
  }

  /** A view of everything written. Valid until the next write. */
  view(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  /** A copy of everything written. */
  finish(): Uint8Array {
    return this.#bytes.slice(0, this.#length);
  }

  reset(): void {
    this.#length = 0;
  }
}

/** Reads, in order, what a ByteWriter wrote. Throws MalformedError if the input is too short or invalid. */
export class ByteReader {
  readonly #bytes: Uint8Array;
  #offset: number;
  readonly #end: number;

  constructor(bytes: Uint8Array, offset = 0, end = bytes.length) {
    this.#bytes = bytes;
    this.#offset = offset;
    this.#end = Math.min(end, bytes.length);
  }

  get offset(): number {
    return this.#offset;
  }

  get remaining(): number {
    return this.#end - this.#offset;
  }

  #take(count: number): number {
    const at = this.#offset;
    if (count > this.#end - at) throw new MalformedError(`need ${count} bytes at ${at}, have ${this.#end - at}`);
    this.#offset = at + count;
    return at;
  }

  u8(): number {
    return this.#bytes[this.#take(1)] as number;
  }

  u16(): number {
    const at = this.#take(2);
    return (this.#bytes[at] as number) | ((this.#bytes[at + 1] as number) << 8);
  }

  u32(): number {
    return u32At(this.#bytes, this.#take(4));
  }

  /** Reads the next u32 only if it equals `mark`, and returns whether it did. */
  skipMark(mark: number): boolean {
    const isMark = this.remaining >= 4 && u32At(this.#bytes, this.#offset) === mark;
    if (isMark) this.#offset += 4;
    return isMark;
  }

  /** Reads a u64 that must be a safe integer. */
  u64(): number {
    return u64At(this.#bytes, this.#take(8));
  }

  bool(): boolean {
    const value = this.u8();
    if (value > 1) throw new MalformedError(`boolean is ${value}, expected 0 or 1`);
    return value === 1;
  }

  /** Returns a view into the input, not a copy. */
  bytes(count: number): Uint8Array {
    const at = this.#take(count);
    return this.#bytes.subarray(at, at + count);
  }

  blob(maxBytes = 0xffffffff): Uint8Array {
    const length = this.u32();
    if (length > maxBytes) throw new MalformedError(`blob of ${length} bytes, at most ${maxBytes}`);
    return this.bytes(length);
  }

  text(): string {
    const raw = this.bytes(this.u16());
    try {
      return utf8Decoder.decode(raw);
    } catch {
      throw new MalformedError("text is not UTF-8");
    }
  }

  /** Throws if bytes are left over. */
  end(): void {
    if (this.remaining !== 0) throw new MalformedError(`${this.remaining} bytes left over`);
  }
}
