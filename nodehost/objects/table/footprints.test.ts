/** Tests how keys count towards the size and the memory of a table. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Footprints } from "./footprints.js";

/** Returns the encoded bytes of a key, and the heap bytes that it takes more than an empty key does. */
function sizesOf(key: string, isPaged: boolean): number[] {
  const footprints = new Footprints();
  footprints.addKey(key, 1, isPaged);
  footprints.addKey("", -1, isPaged);
  return [footprints.encodedBytes, footprints.heapBytes];
}

test("a key counts with its bytes in a snapshot, and with its bytes in a page or a string", () => {
  assert.deepEqual(sizesOf("abcd", true), [4, 4]);
  assert.deepEqual(sizesOf("abcd", false), [4, 4]);
  assert.deepEqual(sizesOf("ab漢字", true), [8, 8]);
  assert.deepEqual(sizesOf("a漢字字", false), [10, 8]);
  assert.deepEqual(sizesOf("abcé", true), [5, 6]);
  assert.deepEqual(sizesOf("abcé", false), [5, 4]);
  assert.deepEqual(sizesOf("abc\n", true), [4, 6]);
});
