/** Compares the browser client's codec with the hosts' codec. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { withRun } from "../../../../test/kit/byte-runs.js";
import { fc } from "../../../../test/kit/fast-check.js";
import { MalformedError } from "../../../codec/bytes.js";
import { decodeValue, EXACT_ENCODING, encodeValue, encodeWith, ValueReader } from "../../../objects/value.js";
import { decodeBrowserValue, encodeBrowserValue } from "./values.js";

const anything = fc.anything({
  ...{ withBigInt: true, withMap: true, withSet: true, withNullPrototype: true, withSparseArray: true },
  ...{ withDate: true, withBoxedValues: true, withTypedArray: true },
  key: fc.oneof(fc.string({ unit: "binary" }), fc.constantFrom("__proto__", "constructor", "\ud800", "\ufeffa")),
  values: [
    ...[fc.string({ unit: "binary" }), fc.double(), fc.maxSafeInteger(), fc.boolean(), fc.uint8Array()],
    fc.constantFrom(undefined, null, -0, "a\udc00", "\ufeff", "x".repeat(300), () => {}, Symbol("s")),
  ],
});

function bytesOrCode(write: () => Uint8Array): unknown {
  try {
    return [...write()];
  } catch (error) {
    return Object(error).code;
  }
}

test("the browser codec writes the same bytes as a host, rejects the same values, and reads what a host writes", async () => {
  let accepted = 0;
  const property = fc.property(anything, (value) => {
    const expected = bytesOrCode(() => encodeValue(value, "value"));
    assert.deepEqual(
      bytesOrCode(() => encodeBrowserValue(value)),
      expected,
    );
    if (typeof expected === "string") return;
    accepted += 1;
    const stored = encodeWith(value, "value", EXACT_ENCODING);
    assert.deepEqual(decodeBrowserValue(stored), decodeValue(stored));
  });
  await fc.assert(property, { seed: 1, numRuns: 2_000 });
  assert.ok(accepted > 300, `${accepted} values were accepted`);
});

test("values from another realm are encoded, and cycles, classes and deep values do not", () => {
  const foreign = runInNewContext("({ map: new Map([[1, new Set([new Uint8Array(1)])]]), list: [{}] })");
  assert.deepEqual([...encodeBrowserValue(foreign)], [...encodeValue(foreign, "value")]);
  const cycle: unknown[] = [];
  cycle.push(cycle);
  const nested = (depth: number): unknown => (depth === 0 ? 1 : [nested(depth - 1)]);
  assert.deepEqual(decodeValue(encodeBrowserValue(nested(100))), nested(100));
  for (const wrong of [cycle, nested(101), new (class Own {})(), Object.create(Object.create(null))]) {
    assert.throws(() => encodeBrowserValue(wrong), { code: "DL_ERR_INVALID_ARGUMENT" });
  }
});

test("the browser codec rejects the integers that a host rejects, and reads the others alike, even with a long run of one byte", async () => {
  const valueOrRefusal = (read: () => unknown): unknown => {
    try {
      return read();
    } catch (error) {
      if (error instanceof MalformedError || Object(error).code === "DL_ERR_MALFORMED") return "refused";
      throw error;
    }
  };
  // The tags of an integer, a string and bytes, each of which is followed by a varint.
  const property = fc.property(fc.constantFrom(5, 7, 9), withRun(fc.uint8Array()), (tag, rest) => {
    const bytes = Uint8Array.of(tag, ...rest);
    assert.deepEqual(
      valueOrRefusal(() => decodeBrowserValue(bytes)),
      valueOrRefusal(() => Object.assign(new ValueReader(bytes), { keepsBuffers: false }).value()),
    );
  });
  await fc.assert(property, { seed: 1, numRuns: 1_000 });
});
