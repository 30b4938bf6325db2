/**
 * Copies short byte arrays into large shared buffers (slabs), because an ArrayBuffer costs far more to create and to
 * collect than a view. The memory of a copy is never reused.
 */

/** Byte arrays above this size get a separate buffer. */
const SHARED_BYTES_MAX = 2048;
/** The size of a slab. One live view keeps its whole slab in memory. */
const SLAB_BYTES = 16_384;

/** An allocator that copies short byte arrays into shared buffers, and returns views of the copies. */
export class Slab {
  #buffer = new ArrayBuffer(0);
  #size = 0;
  #used = 0;

  copy(bytes: Uint8Array): Uint8Array {
    const { length } = bytes;
    // Unlike `slice`, the constructor does not zero the memory first.
    if (length > SHARED_BYTES_MAX) return new Uint8Array(bytes);
    if (this.#used + length > this.#size) {
      // The first buffer has the exact size, so that a Slab that makes only one copy wastes no memory.
      this.#size = this.#size === 0 ? length : SLAB_BYTES;
      this.#buffer = new ArrayBuffer(this.#size);
      this.#used = 0;
    }
    const copy = new Uint8Array(this.#buffer, this.#used, length);
    this.#used += length;
    copy.set(bytes);
    return copy;
  }
}
