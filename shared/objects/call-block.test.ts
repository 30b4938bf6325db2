/** The packed form of calls and answers, on seeded random input. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { runInserter } from "../../test/kit/byte-runs.js";
import { fc } from "../../test/kit/fast-check.js";
import { MalformedError } from "../codec/bytes.js";
import { LIMITS } from "../limits.js";
import {
  CallPacker,
  createAnswerWriter,
  isPackableCall,
  PACKABLE_PAYLOAD_BYTES_MAX,
  packAnswer,
  unpackAnswers,
  unpackCalls,
} from "./call-block.js";
import type { ObjectCall } from "./port.js";

const SEEDED = { seed: 1, numRuns: 500 };
const HEADER = { shardId: 3, client: "c", confirmed: 9, caller: "ann", needsSchema: true };
const text = fc.oneof(fc.string({ maxLength: 50 }), fc.string({ unit: "binary" }));
const name = fc.oneof(fc.constantFrom("a", "b"), text);
const bytes = fc.uint8Array({ maxLength: 70 }).map((array) => Buffer.from(array));
const uint = fc.oneof(fc.nat(), fc.maxSafeNat());
const id = fc
  .record({ number: uint.map((n) => n || 1), latestMs: uint })
  .map((own) => ({ client: "c", confirmed: 9, alias: "", ...own }));
const calls = fc.array(
  fc
    .record({ type: name, name, key: text, args: bytes, id: fc.option(id, { nil: undefined }) })
    .map((own): ObjectCall => ({ shardId: 3, caller: "ann", needsSchema: true, ...own })),
  { minLength: 1 },
);

function packed(list: readonly ObjectCall[]): Uint8Array {
  const packer = new CallPacker();
  for (const call of list) packer.add(call);
  return packer.finish();
}

/** Cuts the bytes at one place, and puts others there. */
const splice = fc.tuple(fc.nat(), fc.nat(3), fc.uint8Array({ maxLength: 9 })).map(([place, removed, added]) => {
  return (valid: Uint8Array): Buffer => {
    const at = place % (valid.length + 1);
    return Buffer.concat([valid.subarray(0, at), added, valid.subarray(at + removed)]);
  };
});
const damage = fc.oneof(splice, runInserter);

test("the bytes of calls and answers stay as they are, because other versions read them", () => {
  const call = { shardId: 3, type: "t", key: "k", name: "n", args: Uint8Array.of(12, 0) };
  const id = { client: "c", number: 300, latestMs: 2 ** 35 + 1, confirmed: 0 };
  const block = packed([call, { ...call, id }, { ...call, name: "m" }]);
  const expected = ["00 0174 016e 016b 020c00 00", "00 016b 020c00 ac02 818080808001", "01 0174 016d 016b 020c00 00"];
  assert.equal(Buffer.from(block).toString("hex"), expected.join("").replaceAll(" ", ""));
  const w = createAnswerWriter(1);
  packAnswer(w, 2, { index: 7, refusal: "no", value: Uint8Array.of(1) });
  assert.equal(Buffer.from(w.finish()).toString("hex"), "0207026e6f0101");
});

test("calls arrive as they were packed", async () => {
  await fc.assert(
    fc.property(calls, (list) => assert.deepEqual(unpackCalls(HEADER, list.length, packed(list)), list)),
    SEEDED,
  );
});

test("a damaged block is refused, or has as many calls as it says", async () => {
  const property = fc.property(calls, damage, (list, damaged) => {
    try {
      assert.equal(unpackCalls(HEADER, list.length, damaged(packed(list))).length, list.length);
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
    }
  });
  await fc.assert(property, SEEDED);
});

test("a block has from one call to its limit, and no more or fewer than it says", () => {
  const call = { shardId: 3, type: "t", key: "k", name: "n", args: new Uint8Array(0) };
  const unpack = (count: number, said = count) => unpackCalls(HEADER, said, packed(new Array(count).fill(call)));
  assert.equal(unpack(LIMITS.blockCallsMax).length, LIMITS.blockCallsMax);
  for (const [count = 0, said] of [[0], [LIMITS.blockCallsMax + 1], [2, 1], [2, 3], [1, 2 ** 32]]) {
    assert.throws(() => unpack(count, said), MalformedError);
  }
});

test("answers arrive as they were packed, and damaged ones throw nothing but MalformedError", async () => {
  const answers = fc.array(fc.tuple(fc.nat(255), uint, text, bytes));
  const property = fc.property(answers, damage, (list, damaged) => {
    const w = createAnswerWriter(1);
    for (const [position, index, refusal, value] of list) packAnswer(w, position, { index, refusal, value });
    const got: unknown[] = [];
    unpackAnswers(w.finish(), (...answer) => got.push(answer));
    assert.deepEqual(got, list);
    const input = damaged(w.finish());
    let count = 0;
    try {
      // Each answer has at least four bytes. More answers mean that the position has stopped advancing.
      unpackAnswers(input, (position, index) => {
        count += 1;
        assert.ok(Number.isInteger(position) && Number.isInteger(index) && 4 * count <= input.length);
      });
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
    }
  });
  await fc.assert(property, SEEDED);
});

test("a call stays out of blocks if it needs a role, is large, or has an id that a block cannot carry", () => {
  const usual = { client: "c", number: 1, latestMs: 5, confirmed: 0 };
  const call = {
    shardId: 3,
    type: "t",
    key: "k",
    name: "n",
    args: new Uint8Array(PACKABLE_PAYLOAD_BYTES_MAX),
    id: usual,
  };
  assert.deepEqual([isPackableCall(call), isPackableCall({ ...call, id: undefined })], [true, true]);
  const ids = [{ alias: "d" }, { number: 0 }, { number: 1.5 }, { latestMs: -1 }, { confirmed: Number.NaN }];
  const others = [{ type: "" }, { type: "@t" }, { args: new Uint8Array(PACKABLE_PAYLOAD_BYTES_MAX + 1) }];
  for (const change of [...others, ...ids.map((one) => ({ id: { ...usual, ...one } }))]) {
    assert.equal(isPackableCall({ ...call, ...change }), false, JSON.stringify(change).slice(0, 80));
  }
});
