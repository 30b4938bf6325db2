/** Tests the spellings of a bandwidth. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../test/kit/fast-check.js";
import { BANDWIDTH_MIN_BYTES_PER_SECOND, parseBandwidth } from "./bandwidth.js";

test("decimal and binary units of bytes are read; bits, and rates out of range, are refused", () => {
  const read = ["20MB", " 20 MB/s", "1.5GiB", "2000kB", "3000000"].map(parseBandwidth);
  assert.deepEqual(read, [2e7, 2e7, 1.5 * 2 ** 30, 2e6, 3e6]);
  for (const text of ["", "0", "20", "20M", "20Mb", "20Mbit", "-5MB", "1,5MB", "1e9", "999kB", "1001GB"]) {
    assert.equal(parseBandwidth(text), undefined, text);
  }
});

test("any text gives a whole number of bytes, or is refused", async () => {
  const parts = fc.array(fc.constantFrom("7", "0", "9".repeat(400), ".", " ", "MB", "GiB", "/s", "-"));
  const isUsable = (bytes = BANDWIDTH_MIN_BYTES_PER_SECOND) =>
    Number.isSafeInteger(bytes) && bytes >= BANDWIDTH_MIN_BYTES_PER_SECOND;
  await fc.assert(
    fc.property(parts, (words) => isUsable(parseBandwidth(words.join("")))),
    { seed: 1, numRuns: 2_000 },
  );
});
