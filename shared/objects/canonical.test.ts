/** The check for canonical states, compared with decoding and encoding again. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { withRun } from "../../test/kit/byte-runs.js";
import { fc } from "../../test/kit/fast-check.js";
import { volume } from "../../test/kit/volume.js";
import { isSurelyCanonicalState } from "./canonical.js";
import {
  EXACT_ENCODING,
  encodeWith,
  readStateRoot,
  VALUE_DEPTH_MAX,
  ValueReader,
  ValueTag,
  ValueWriter,
} from "./value.js";

const encode = (value: unknown): Buffer => Buffer.from(encodeWith(value, "state", EXACT_ENCODING));
const recoded = (bytes: Uint8Array): Buffer => encode(readStateRoot(new ValueReader(bytes)));

const key = fc.constantFrom("", "a", "b", "c", "é", "_id", "__proto_", "x".repeat(130));
const text = fc.constantFrom("", "text", "é😀", "\ufeffmark", "x".repeat(130));
const number = fc.constantFrom(0, -0, 1, -1, 128, 0.5, 2 ** 53, 1 - 2 ** 53);
const date = fc.constantFrom(0, -1, 8.64e15).map((ms) => new Date(ms));
const values = [text, number, date, fc.uint8Array({ maxLength: 3 }), fc.constantFrom(null, undefined, true, false)];
const ordinary = fc.anything({ key, values, maxDepth: 2, withNullPrototype: true }).map((value) => encode([value]));

test("ordinary states are accepted", async () => {
  await fc.assert(fc.property(ordinary, isSurelyCanonicalState), { numRuns: 300 });
});

test("whatever is accepted after damage is valid and canonical", async () => {
  const byte = fc.oneof(fc.nat(ValueTag.Date), fc.constantFrom(0x31, 0x61, 0x80), fc.nat(255));
  const damaged = fc.tuple(ordinary, fc.array(fc.tuple(fc.nat(), byte), { maxLength: 2 })).map(([bytes, changes]) => {
    for (const [at, value] of changes) bytes[at % bytes.length] = value;
    return bytes;
  });
  const property = fc.property(fc.oneof(damaged, withRun(ordinary)), (bytes) => {
    if (isSurelyCanonicalState(bytes)) assert.deepEqual(recoded(bytes), bytes);
  });
  await fc.assert(property, { numRuns: volume(2_000, 200_000) });
});

function record(...keys: string[]): Uint8Array {
  const w = new ValueWriter().u8(ValueTag.Object).varint(keys.length);
  for (const name of keys) w.text(name).value({ inner: 1 });
  return w.finish();
}

function listOf(...element: number[]): Uint8Array {
  return Uint8Array.of(ValueTag.Array, 1, ...element);
}

const float = (value: number): number[] => [ValueTag.Number, ...new Uint8Array(Float64Array.of(value).buffer)];
const varint = (value: number): Uint8Array => new ValueWriter().varint(value).finish();

test("valid states that encode differently once they are decoded are rejected", () => {
  for (const [what, bytes] of Object.entries({
    "a repeated key": record("a", "b", "a"),
    "an integer key after a name": record("a", "1"),
    "descending integer keys": record("9", "0"),
    "a key that is not UTF-8": Uint8Array.of(ValueTag.Object, 1, 1, 0xff, ValueTag.Null),
    "a surrogate in UTF-8": listOf(ValueTag.Text, 3, 0xed, 0xa0, 0x80),
    "a padded varint": listOf(ValueTag.Integer, 0x81, 0),
    "a whole number as a float": listOf(...float(3)),
    "-0 as an integer": listOf(ValueTag.NegativeInteger, 0),
    "a Date of -0": listOf(ValueTag.Date, ValueTag.NegativeInteger, 0),
    "well-formed UTF-16": listOf(ValueTag.Text16, 2, 0x61, 0),
    "a repeated element of a Set": listOf(ValueTag.Set, 2, ValueTag.Null, ValueTag.Null),
    "trailing bytes": listOf(ValueTag.Null, ValueTag.Null),
  })) {
    assert.ok(!recoded(bytes).equals(bytes), what);
    assert.equal(isSurelyCanonicalState(bytes), false, what);
  }
});

test("invalid states are rejected", () => {
  const nested = (depth: number) => listOf(...new Array(depth - 1).fill([ValueTag.Array, 1]).flat(), ValueTag.Null);
  assert.ok(isSurelyCanonicalState(nested(VALUE_DEPTH_MAX)));
  for (const [what, bytes] of Object.entries({
    "no container": encode("text"),
    "a reserved key": record("__proto__"),
    "deep nesting": nested(VALUE_DEPTH_MAX + 1),
    infinity: listOf(...float(Number.POSITIVE_INFINITY)),
    "an unsafe integer": listOf(ValueTag.Integer, ...varint(2 ** 53)),
    "a Date out of range": listOf(ValueTag.Date, ValueTag.Integer, ...varint(8.64e15 + 1)),
    "a cut text": listOf(ValueTag.Text, 2, 0x61),
  })) {
    assert.throws(() => recoded(bytes), what);
    assert.equal(isSurelyCanonicalState(bytes), false, what);
  }
});
