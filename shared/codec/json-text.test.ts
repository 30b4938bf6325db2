/** The strict JSON reader, compared with `JSON.parse` on seeded random input. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../test/kit/fast-check.js";
import { MalformedError } from "./bytes.js";
import { escapeJsonForDisplay, parseJsonStrictly } from "./json-text.js";

const SEEDED = { seed: 1, numRuns: 2000 };
const parse = (text: string): unknown => parseJsonStrictly(text, 50);
const json = fc.json({ stringUnit: "binary", maxDepth: 4 });

test("valid JSON is read as JSON.parse reads it, also after escaping", async () => {
  const property = fc.property(json, fc.constantFrom("", "\t", "\r\n "), (text, indent) => {
    const value = JSON.parse(text);
    assert.deepEqual(parse(escapeJsonForDisplay(JSON.stringify(value, undefined, indent))), value);
  });
  await fc.assert(property, SEEDED);
  assert.deepEqual(Object.keys(Object(parse('{"__proto__":{"a":1}}'))), ["__proto__"]);
  assert.equal(escapeJsonForDisplay('"\u009b2J\u0085\u2028\u202eü👩‍👧"'), '"\\u009b2J\\u0085\\u2028\\u202eü👩‍👧"');
});

test("damaged JSON is read as JSON.parse reads it, or rejected with its line and column", async () => {
  const piece = fc.constantFrom(...'{}[]",:\\u019eE.+- \n\0\ufeff', "", "true", "null", '"a":1,');
  const run = piece.map((text) => text.repeat(400));
  const property = fc.property(json, fc.nat(), fc.nat(2), fc.oneof(piece, run), (valid, place, removed, added) => {
    const at = place % valid.length;
    const text = `${valid.slice(0, at)}${added}${valid.slice(at + removed)}`;
    let value: unknown;
    try {
      value = parse(text);
    } catch (error) {
      assert.ok(error instanceof MalformedError);
      assert.match(error.message, /at (line \d+, )?column \d+, /);
      if (!/would become|occurs twice/.test(error.message)) assert.throws(() => JSON.parse(text));
      return;
    }
    assert.deepEqual(value, JSON.parse(text));
  });
  await fc.assert(property, SEEDED);
});

test("a double is read from all its usual spellings", async () => {
  const property = fc.property(fc.double({ noNaN: true, noDefaultInfinity: true }), (value) => {
    for (const text of [String(value), value.toExponential(16), value.toExponential(30).toUpperCase()]) {
      assert.equal(parse(text), Number(text));
    }
  });
  await fc.assert(property, SEEDED);
  for (const text of ["0.10000000000000001", "1.500000000000000000000", "0e999", "-0.0"]) {
    assert.equal(parse(text), Number(text));
  }
  assert.equal(parse("1.00000762939453125"), parse("1.0000076293945312"));
});

test("an integer keeps all its digits, or is rejected", async () => {
  const property = fc.property(fc.bigInt({ min: -(10n ** 20n), max: 10n ** 20n }), fc.nat(6), (large, zeros) => {
    const text = String(large - (large % 10n ** BigInt(zeros)));
    if (String(Number(text)) === text) assert.equal(parse(text), Number(text));
    else assert.throws(() => parse(text), /would become .*\$bigint/);
  });
  await fc.assert(property, SEEDED);
});

test("input that JSON.parse would alter is rejected with its line and column", () => {
  const cases: Record<string, RegExp> = {
    "[1, 9007199254740993]": /column 5, the number 9007199254740993 would become 9007199254740992/,
    "9007199254740993.0": /would become 9007199254740992/,
    "9.007199254740993e15": /would become 9007199254740992/,
    "1.0000000000000001": /would become 1:/,
    "0.12345678901234567890123": /would become 0.12345678901234568/,
    "-1e999": /would become -Infinity/,
    "1e-999": /would become 0/,
    "3e-324": /would become 5e-324/,
    [`1.${"0".repeat(200_000)}1`]: /the number 1\.0+… would become 1:/,
    '{"a":1,\n "\\u0061":2}': /line 2, column 2, the name "a" occurs twice/,
    '["C:\\dir"]': /column 5, a backslash begins no escape/,
    "[\u00a01]": /found U\+00A0, expected a value/,
    ["[".repeat(100_000)]: /column 51, it is nested too deeply/,
  };
  for (const [text, message] of Object.entries(cases)) assert.throws(() => parse(text), message);
});

test("no string hides a duplicate name, a rounded number or deep nesting", async () => {
  const tricky = fc.string({ unit: fc.constantFrom(...'"\\:[]{}1e') }).map((text) => JSON.stringify(text));
  const property = fc.property(tricky, json, (name, value) => {
    assert.throws(() => parse(`[${name},{${name}:${value},${name}:${name}}]`), /occurs twice/);
    assert.throws(() => parse(`[${name},-9007199254740993,${name}]`), /would become/);
    assert.throws(() => parseJsonStrictly(`[${name},[[${name}]]]`, 2), /nested too deeply/);
  });
  await fc.assert(property, { ...SEEDED, numRuns: 300 });
});
