/** Values as JSON, and the queries of watches, with seeded random input. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { withRun } from "../../test/kit/byte-runs.js";
import { fc } from "../../test/kit/fast-check.js";
import { valueFromJson, valueToJson } from "./json.js";
import { VALUE_DEPTH_MAX } from "./value.js";
import { decodeWatchQuery } from "./watch-codec.js";

const SEEDED = { seed: 1, numRuns: 1000 };
const key = fc.constantFrom("a", "ü\n\u0085\u2028", "$bigint", "$bytes", "$map", "$set", "$undefined", "$object");

test("every value survives a round trip through one line of JSON", async () => {
  const number = fc.double({ noNaN: true, noDefaultInfinity: true });
  const values = [
    number,
    fc.string(),
    fc.bigInt(),
    fc.uint8Array(),
    fc.constantFrom(null, undefined, true, -0, "\ud800"),
  ];
  const property = fc.property(
    fc.anything({
      key,
      values,
      withMap: true,
      withSet: true,
      withNullPrototype: true,
      withSparseArray: true,
      maxKeys: 3,
    }),
    (value) => {
      const line = valueToJson(value);
      assert.doesNotMatch(line, /[\p{Cc}\p{Zl}]/u);
      assert.deepEqual(valueFromJson(line, "line"), value);
    },
  );
  await fc.assert(property, SEEDED);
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
      message: text.startsWith("{") ? /the body: \$\w+ has a wrong value/ : /the body is not valid JSON/,
    });
  }
});

test("JSON that cannot be read exactly as written is rejected with its position", () => {
  const cases: Record<string, RegExp> = {
    "[1234567890123456789]": /column 2, the number 1234567890123456789 would become 1234567890123456800/,
    '{"a":1,"a":2}': /column 8, the name "a" occurs twice/,
    '[0,{"a":{"$bytes":"A"}}]': /\$bytes at \[1\]\["a"\] has a wrong value, expected a string in base64/,
    '{"$bytes":"AR=="}': /base64/,
    '{"$bytes":"AQ==AQ=="}': /base64/,
    '{"$object":[[1,2]]}': /an array of \[name, value\]/,
    '{"$undefined":false}': /expected true/,
    '{"$set":[1,1.0]}': /no value occurs twice/,
    '{"$map":[["a",1],["a",2]]}': /no key occurs twice/,
  };
  for (const [text, message] of Object.entries(cases)) assert.throws(() => valueFromJson(text, "the body"), message);
  for (const text of ["+/8=", "+/8", "-_8"]) {
    assert.deepEqual(valueFromJson(`{"$bytes":"${text}"}`, "the body"), Uint8Array.of(251, 255));
  }
});

test("the most deeply nested state survives a round trip through a line of an export", () => {
  let state: unknown = 1n;
  for (let level = 0; level < VALUE_DEPTH_MAX; level++) state = new Map([[level, state]]);
  assert.deepEqual(valueFromJson(valueToJson({ state }), "line"), { state });
});

test("random bytes either decode as a watched query, or fail as an invalid argument", async () => {
  const noise = fc.uint8Array({ max: 3, maxLength: 20 });
  const property = fc.property(fc.oneof(noise, withRun(noise)), (bytes) => {
    try {
      return decodeWatchQuery(bytes).args.length < bytes.length;
    } catch (error) {
      return Object(error).code === "DL_ERR_INVALID_ARGUMENT";
    }
  });
  await fc.assert(property, SEEDED);
});

test("ordinary JSON is written the same way beside a tagged value", async () => {
  const property = fc.property(fc.jsonValue({ stringUnit: "binary" }), (value) => {
    assert.equal(valueToJson([value, 1n]), `[${valueToJson(value)},{"$bigint":"1"}]`);
  });
  await fc.assert(property, { ...SEEDED, numRuns: 300 });
  assert.equal(valueToJson(Object.assign([1], { toJSON: () => 2 })), "[1]");
});

test("a tagged value under the name __proto__ does not become the prototype", () => {
  const value = Object(valueFromJson('{"__proto__":{"$set":[]}}', "line"));
  assert.equal(Object.getPrototypeOf(value), Object.prototype);
  assert.deepEqual(Object.entries(value), [["__proto__", new Set()]]);
});
