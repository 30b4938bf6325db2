/**
 * Long runs of one byte, for the fuzzers of parsers. Random bytes never contain such a run, but one is needed to overflow a
 * variable-length integer or to nest a value deeply.
 */
import { fc } from "./fast-check.js";

/** 0x80 continues a varint without adding to its value. After 146 such bytes, its multiplier is Infinity. */
const byte = fc.oneof(fc.constant(0x80), fc.constantFrom(0x00, 0x01, 0x7f, 0x81, 0xff), fc.nat(255));

/** Generates a function that copies some bytes and inserts a run at one position, possibly replacing a few of them. */
export const runInserter = fc
  .record({ byte, length: fc.integer({ min: 150, max: 1_200 }), place: fc.nat(), removed: fc.nat(2) })
  .map(({ byte, length, place, removed }) => (valid: Uint8Array): Buffer => {
    const at = place % (valid.length + 1);
    return Buffer.concat([valid.subarray(0, at), Buffer.alloc(length, byte), valid.subarray(at + removed)]);
  });

/** These inputs, each with a run in it. */
export function withRun(inputs: fc.Arbitrary<Uint8Array>): fc.Arbitrary<Buffer> {
  return fc.tuple(inputs, runInserter).map(([input, insert]) => insert(input));
}
