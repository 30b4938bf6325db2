/** The reader that loads snapshots without decoding, compared with the reader that decodes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MalformedError } from "../../../../shared/codec/bytes.js";
import { ValueReader, ValueWriter } from "../../../../shared/objects/value.js";
import { fc } from "../../../../test/kit/fast-check.js";
import { EncodedObjectReader, readObject, StoredObject, writeObject } from "./stored-object.js";

const REFS = { collections: [], entries: ["entry"], incarnation: 3, baseVersion: 2 };
const text = fc.constantFrom("", "a", "ü", "nine char", "x".repeat(127), "x".repeat(128));
const value = fc.anything({ key: text, values: [text, fc.maxSafeInteger(), fc.uint8Array()], maxDepth: 2 });
const frame = fc.tuple(text, text, value, fc.boolean()).map(([type, key, item, hasRefs]) => {
  // With this size, `readObject` decodes the state.
  const stored = new StoredObject(
    { type, key, revision: 300, version: 1, size: 10_000 },
    [item],
    hasRefs ? REFS : undefined,
  );
  return writeObject(new ValueWriter(), stored).take();
});

function resultOf(read: () => unknown): unknown {
  try {
    return read();
  } catch (error) {
    assert.ok(error instanceof MalformedError);
    return "malformed";
  }
}

function decodeFrame(content: Uint8Array): unknown {
  const [whole, head] = [new ValueReader(content), new ValueReader(content)];
  readObject(whole, String);
  whole.end();
  return [head.text(), head.text(), [...content.subarray(head.offset)]];
}

test("both accept the same frames, whatever surrounds a frame in its chunk", async () => {
  const reader = new EncodedObjectReader();
  const damage = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 2 });
  const property = fc.property(frame, damage, (content, changes) => {
    for (const [at, byte] of changes) content[at % content.length] = byte;
    const chunk = Buffer.concat([content, content, content]);
    for (const excess of [0, -1, -2, 1]) {
      const [start, end] = [content.length, 2 * content.length + excess];
      const found = resultOf(() => {
        const { prefix, key, value: body } = reader.read(chunk, start, end);
        return [prefix, key, [...body]];
      });
      assert.deepEqual(
        found,
        resultOf(() => decodeFrame(chunk.subarray(start, end))),
      );
    }
  });
  await fc.assert(property, { numRuns: 400 });
});
