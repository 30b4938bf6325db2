/** Packing and unpacking entries and results returns equal values, and result data with buffers of their own. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../test/kit/fast-check.js";
import { packEntries, packResults, unpackEntries, unpackResults } from "./records.js";

const bytes = fc.uint8Array({ maxLength: 40 });

test("entries and results survive the transfer between threads", async () => {
  const entry = fc.record({ index: fc.maxSafeNat(), cmd: bytes }, { noNullPrototype: true });
  const result = fc.record(
    { value: fc.maxSafeInteger(), data: bytes },
    { requiredKeys: ["value"], noNullPrototype: true },
  );
  await fc.assert(
    fc.property(fc.array(entry), fc.array(result), (entries, results) => {
      assert.deepEqual(unpackEntries(packEntries(entries)), entries);
      assert.deepEqual(unpackResults(packResults(results)), results);
    }),
  );
});

test("the data of a result does not keep the whole batch in memory", () => {
  const [first] = unpackResults(packResults([{ value: 1, data: new Uint8Array(3) }, { value: 2 }]));
  assert.equal(first?.data?.buffer.byteLength, 3);
});
