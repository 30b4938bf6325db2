/** The reader of values on damaged input. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { withRun } from "../../test/kit/byte-runs.js";
import { fc } from "../../test/kit/fast-check.js";
import { MalformedError } from "../codec/bytes.js";
import { decodeValue, encodeValue, ValueReader } from "./value.js";

const READS = ["u8", "varint", "count", "blob", "latin1", "text", "key", "value", "skipBlob", "skipValue"] as const;
const VALUES = [
  7,
  -300,
  "text",
  "\ud800",
  5n,
  new Date(1),
  new Uint8Array(3),
  [[1], new Set([2])],
  { a: new Map([[1, 2]]) },
];

test("a varint with so many zero bytes that its scale overflows is rejected, and a shorter one is read", () => {
  const one = (emptyBytes: number) => Uint8Array.of(5, 0x81, ...new Array(emptyBytes).fill(0x80), 0);
  assert.equal(decodeValue(one(145)), 1);
  assert.throws(() => decodeValue(one(146)), MalformedError);
});

test("whatever is read from a long run of one byte, the position advances, and stays an integer within the input", async () => {
  const inputs = withRun(fc.constantFrom(...VALUES.map((value) => encodeValue(value, ""))));
  const property = fc.property(inputs, fc.array(fc.constantFrom(...READS), { minLength: 1 }), (bytes, reads) => {
    const r = new ValueReader(bytes);
    try {
      for (const read of reads) {
        const before = r.offset;
        assert.ok(!Number.isNaN(r[read]()), `${read} returned NaN`);
        assert.ok(Number.isInteger(r.offset) && r.offset > before && r.offset <= bytes.length, `${read}: ${r.offset}`);
      }
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
    }
  });
  await fc.assert(property, { seed: 1, numRuns: 3_000 });
});

test("property names with the same length, first byte and last byte are told apart", () => {
  const value = { abc: 1, axc: 2, "": 3, aéc: 4, "a\xc3\xa9c": 5, axxc: 6, __other__: 7, [`a${"b".repeat(200)}c`]: 8 };
  assert.deepEqual(decodeValue(encodeValue([value, value], "value")), [value, value]);
  const reserved = Buffer.from("\x09__proto__");
  for (const reader of [new ValueReader(reserved), new ValueReader(reserved)])
    assert.throws(() => reader.key(), MalformedError);
  assert.equal(new ValueReader(Buffer.from("\x03abc")).key(), "abc");
  assert.throws(() => new ValueReader(Buffer.from("\x03ab")).key(), MalformedError);
});

test("skipping a short string in a container rejects what reading it rejects", () => {
  const whole = Buffer.from(encodeValue({ ninechars: "a", b: ["", "c"], d: "e" }, ""));
  const reserved = Buffer.from(whole.toString("latin1").replace("ninechars", "__proto__"), "latin1");
  const r = new ValueReader(whole);
  r.skipValue();
  r.end();
  for (const bytes of [reserved, ...Array.from(whole.keys(), (length) => whole.subarray(0, length))]) {
    assert.throws(() => decodeValue(bytes), MalformedError);
    assert.throws(() => new ValueReader(bytes).skipValue(), MalformedError);
  }
});
