/**
 * Finds duplicate objects and rows in an import. Only hashes are kept, outside the heap, so an import of many millions
 * of records needs no memory for their names or contents.
 */
import { mix32 } from "../../codec/mix.js";

type Part = string | Uint8Array;

/** The 32-bit words in one slot of the hash table: two for the hash of the name, and two for the checksums. */
const SLOT_WORDS = 4;

/**
 * Two 32-bit words that summarize the content of an object or a row. If a name occurs twice in an import, they show
 * whether the contents differ. For an object, both words are checksums. For a row, they are a checksum and the length
 * of its value.
 */
export type ContentFingerprint = readonly [number, number];

/** Returns a 32-bit, non-cryptographic checksum of a sequence of strings and byte arrays. */
export function checksumOf(...parts: readonly Part[]): number {
  return hashOf(parts, 0x9e3779b1);
}

function hashOf(parts: readonly Part[], factor: number): number {
  let hash = factor;
  for (const part of parts) {
    // Strings and bytes have separate loops, so that V8 compiles each loop without type checks.
    if (typeof part === "string")
      for (let at = 0; at < part.length; at++) hash = mixIn(hash, part.charCodeAt(at), factor);
    else for (let at = 0; at < part.length; at++) hash = mixIn(hash, part[at] ?? 0, factor);
    hash = mix32(hash + part.length);
  }
  return hash;
}

function mixIn(hash: number, unit: number, factor: number): number {
  const product = Math.imul(hash ^ unit, factor);
  return product ^ (product >>> 15);
}

/**
 * A compact set of the names of imported objects or rows, for finding duplicates. It is a hash table with linear
 * probing, which maps a 63-bit hash of each name to the checksums of the content.
 */
export class DuplicateDetector {
  #slots = new Int32Array(2 * SLOT_WORDS);
  #size = 0;

  /** Number of different names. */
  get size(): number {
    return this.#size;
  }

  has(name: string): boolean {
    return this.#slots[this.#slotOf(...wordsOf(name))] !== 0;
  }

  /**
   * Adds a new name with its checksums, and returns undefined. If the name is already in the set, returns the checksums
   * that were stored with it.
   */
  add(name: string, checksums: ContentFingerprint): ContentFingerprint | undefined {
    const words = wordsOf(name);
    const at = this.#slotOf(...words);
    if (this.#slots[at] !== 0) return [this.#slots[at + 2] ?? 0, this.#slots[at + 3] ?? 0];
    this.#slots.set([...words, ...checksums], at);
    this.#size += 1;
    if (4 * this.#size * SLOT_WORDS > 3 * this.#slots.length) this.#grow();
    return undefined;
  }

  /** The slot that has this name, or else the free slot where the name belongs. */
  #slotOf(first: number, second: number): number {
    const slots = this.#slots;
    let at = ((second >>> 0) * SLOT_WORDS) % slots.length;
    while (slots[at] !== 0 && (slots[at] !== first || slots[at + 1] !== second)) at = (at + SLOT_WORDS) % slots.length;
    return at;
  }

  #grow(): void {
    const old = this.#slots;
    this.#slots = new Int32Array(2 * old.length);
    for (let at = 0; at < old.length; at += SLOT_WORDS) {
      if (old[at] !== 0)
        this.#slots.set(old.subarray(at, at + SLOT_WORDS), this.#slotOf(old[at] ?? 0, old[at + 1] ?? 0));
    }
  }
}

/** Hashes a name to two 32-bit words. The first word is never 0, because 0 denotes a free slot. */
function wordsOf(name: string): [number, number] {
  return [hashOf([name], 0x85ebca6b) | 1, hashOf([name], 0xc2b2ae35)];
}
