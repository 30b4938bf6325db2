/** Values as JSON, and the queries of watches, with seeded random input. */
import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { valueFromJson, valueToJson } from "./json.js";
import { decodeWatchQuery } from "./watch-codec.js";

const SEEDED = { seed: 1, numRuns: 1000 };
const key = fc.constantFrom("a", "ü\n", "$bigint", "$bytes", "$map", "$set", "$undefined", "$object");

test("every value comes back as it was, from one line", () => {
  const number = fc.double({ noNaN: true, noDefaultInfinity: true });
  const values = [
    number,
    fc.string(),
    fc.bigInt(),
    fc.uint8Array(),
    fc.constantFrom(null, undefined, true, -0, "\ud800"),
  ];
  const property = fc.property(fc.anything({ key, values, withMap: true, withSet: true, maxKeys: 3 }), (value) => {
    const line = valueToJson(value);
    assert.doesNotMatch(line, /\n/);
    assert.deepEqual(valueFromJson(line, "line"), value);
  });
  fc.assert(property, SEEDED);
});

test("wrong JSON is refused with its reason", () => {
  for (const text of [
    "",
    "[1,",
    '{"$bigint":1}',
    '{"$bytes":"?"}',
    '{"$map":[1]}',
    `${"[".repeat(9999)}${"]".repeat(9999)}`,
  ]) {
    assert.throws(() => valueFromJson(text, "the body"), {
      code: "DL_ERR_INVALID_ARGUMENT",
      message: /the body is no valid/,
    });
  }
});

test("random bytes are a watched query, or a wrong argument", () => {
  const property = fc.property(fc.uint8Array({ max: 3, maxLength: 20 }), (bytes) => {
    try {
      return decodeWatchQuery(bytes).args.length < bytes.length;
    } catch (error) {
      return Object(error).code === "DL_ERR_INVALID_ARGUMENT";
    }
  });
  fc.assert(property, SEEDED);
});
