/** Bytes given by callers: accepted types, and the errors for others. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { OpError } from "../errors.js";
import { inputListToBytes, inputToBytes } from "./input-bytes.js";

const refused = (expected: RegExp) => (error: unknown) => {
  assert.ok(error instanceof OpError);
  assert.equal(error.code, "DL_ERR_INVALID_ARGUMENT");
  assert.match(error.message, expected);
  return true;
};

test("bytes stay unchanged; a string becomes its UTF-8 bytes", () => {
  const bytes = Buffer.from([0, 255]);
  assert.equal(inputToBytes(bytes, "command"), bytes);
  assert.deepEqual(inputToBytes("zwölf 😀", "command"), new Uint8Array(Buffer.from("zwölf 😀")));
  for (const text of ["", "a\x00\x7f", "a\x80", "x".repeat(64), "x".repeat(65), `${"x".repeat(63)}é`]) {
    assert.deepEqual(inputToBytes(text, "command"), new Uint8Array(Buffer.from(text)));
  }
});

test("arrays of bytes are accepted, also as typed arrays of another kind or realm", () => {
  const foreign: unknown = runInNewContext("Uint8Array.of(0, 127)");
  for (const value of [[0, 127], Uint8ClampedArray.of(0, 127), Int8Array.of(0, 127), foreign]) {
    assert.deepEqual(inputToBytes(value as Uint8Array, "command"), Uint8Array.of(0, 127));
    assert.deepEqual(inputListToBytes([value as Uint8Array], "commands"), [Uint8Array.of(0, 127)]);
  }
});

test("other values are refused, with their name and type", () => {
  const cases: [unknown, RegExp][] = [
    [undefined, /command is undefined, expected bytes/],
    [null, /command is null/],
    [7, /command is a number/],
    [{ op: "add" }, /command is an object/],
    [[1, 256], /command is an array whose element 1 is not an integer from 0 to 255/],
    ...[[-1], [0.5], [Number.NaN], ["1"], [1n], [[1]], new Array(1), Int8Array.of(-1)].map(
      (value): [unknown, RegExp] => [value, /command is an array whose element 0/],
    ),
    [new DataView(new ArrayBuffer(2)), /command is of type DataView/],
    [new Uint16Array(2), /command is of type Uint16Array/],
    [new ArrayBuffer(2), /command is of type ArrayBuffer/],
    [Object.create(null), /command is an object/],
    ["😀".slice(0, 1), /command is a string with half of a UTF-16 surrogate pair/],
  ];
  for (const [value, expected] of cases)
    assert.throws(() => inputToBytes(value as string, "command"), refused(expected));
});

test("a list must be an array, and an invalid item is named", () => {
  assert.deepEqual(inputListToBytes(["a", new Uint8Array([1])], "commands"), [
    new Uint8Array([97]),
    new Uint8Array([1]),
  ]);
  assert.throws(
    () => inputListToBytes("ab" as unknown as string[], "commands"),
    refused(/commands is a string, expected an array/),
  );
  assert.throws(
    () => inputListToBytes(["a", 1 as unknown as string], "commands"),
    refused(/commands\[1\] is a number/),
  );
});
