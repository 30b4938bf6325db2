/** Copies in a slab share buffers, but no bytes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Slab } from "./slab.js";

test("copies of any length keep their bytes when the source and the slab are used again", () => {
  const slab = new Slab();
  const source = Buffer.alloc(3_000);
  const copies = Array.from({ length: 250 }, (_, i) => slab.copy(source.fill(i).subarray(0, i * 11)));
  for (const [i, copy] of copies.entries()) assert.deepEqual(copy, new Uint8Array(i * 11).fill(i));
  assert.equal(copies[10]?.buffer, copies[11]?.buffer);
  assert.equal(copies[249]?.buffer.byteLength, 249 * 11);
});
