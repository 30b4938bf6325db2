/**
 * A hash of a key-value state that does not depend on the order of the pairs. An update costs time only for the pairs
 * that it touches.
 *
 * Each pair has two 32-bit running hashes, which are fed byte by byte, so an append to a value feeds only the new
 * bytes. To get the state's hash, the running hashes of each pair are scrambled with `mix32`, and then summed over all
 * pairs. The hash is not cryptographic: it detects replicas that differ, but does not detect forgery.
 */
import { hex32, mix32 } from "../../../shared/codec/mix.js";

/** The two running hashes of one pair. They are int32, which the JavaScript engine stores as small integers. */
export interface KeyValueHash {
  readonly a: number;
  readonly b: number;
}

const START: KeyValueHash = { a: 0x811c9dc5 | 0, b: 0x9747b28c | 0 };

/** Returns the hash of a pair with this key and an empty value. `key` has one byte per character. */
export function startKeyValueHash(key: string): KeyValueHash {
  let { a, b } = START;
  for (let i = 0; i < key.length; i++) {
    const byte = key.charCodeAt(i);
    a = Math.imul(a ^ byte, 0x01000193);
    b = Math.imul(b ^ byte, 0x5bd1e995);
    b ^= b >>> 15;
  }
  // Include the length, so that moving bytes from the key to the value changes the hash.
  return { a: mix32(a ^ key.length), b: mix32(b + key.length) };
}

/** Returns the hash of a pair after the bytes `value` have been appended to its value. */
export function extendKeyValueHash(hash: KeyValueHash, value: Uint8Array): KeyValueHash {
  let { a, b } = hash;
  for (let i = 0; i < value.length; i++) {
    const byte = value[i] ?? 0;
    a = Math.imul(a ^ byte, 0x01000193);
    b = Math.imul(b ^ byte, 0x5bd1e995);
    b ^= b >>> 15;
  }
  return { a, b };
}

/** The hash of a whole state: the sum of the hashes of all pairs. */
export class StateHash {
  #a: number;
  #b: number;

  /** `sum` is the sum of the hashes of the pairs that exist already. */
  constructor(sum: KeyValueHash = { a: 0, b: 0 }) {
    this.#a = sum.a;
    this.#b = sum.b;
  }

  get sum(): KeyValueHash {
    return { a: this.#a, b: this.#b };
  }

  add(pair: KeyValueHash, valueLength: number): void {
    this.#a = (this.#a + mix32(pair.a ^ valueLength)) | 0;
    this.#b = (this.#b + mix32(pair.b + Math.imul(pair.a, 0x27d4eb2d))) | 0;
  }

  remove(pair: KeyValueHash, valueLength: number): void {
    this.#a = (this.#a - mix32(pair.a ^ valueLength)) | 0;
    this.#b = (this.#b - mix32(pair.b + Math.imul(pair.a, 0x27d4eb2d))) | 0;
  }

  text(count: number): string {
    return `${count}:${hex32(this.#a)}${hex32(this.#b)}`;
  }
}
