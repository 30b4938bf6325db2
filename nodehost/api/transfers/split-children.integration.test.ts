/** A child's snapshot is written while the parent's stream continues. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { writeBehind } from "./split-children.js";

const CHUNKS = 12;

/** Copies chunks of 256 KiB to a slow sink. `failAt` has the number of the chunk whose read or write fails. */
function startCopy(failAt: { readonly read?: number; readonly write?: number }) {
  const seen = { written: [] as unknown[], leadMax: 0, isWriting: false };
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let n = 0; n < CHUNKS; n++) {
      if (n === failAt.read) throw new Error("read failed");
      seen.leadMax = Math.max(seen.leadMax, n - seen.written.length);
      yield Buffer.alloc(256 * 1024, n);
    }
  }
  const done = writeBehind(chunks(), {
    async write(bytes) {
      assert.equal(seen.isWriting, false);
      seen.isWriting = true;
      await nextTurn();
      seen.isWriting = false;
      if (seen.written.length === failAt.write) throw new Error("write failed");
      seen.written.push(Object(bytes)[0]);
    },
  });
  return { seen, done };
}

test("chunks are written in order, and reading stays up to 1 MiB ahead", async () => {
  const { seen, done } = startCopy({});
  await done;
  assert.deepEqual(seen, { written: [...Array(CHUNKS).keys()], leadMax: 4, isWriting: false });
});

test("a failure at any chunk is reported, with no write left in flight", async () => {
  for (const side of ["read", "write"]) {
    for (let n = 0; n < CHUNKS; n++) {
      const { seen, done } = startCopy({ [side]: n });
      await assert.rejects(done, { message: `${side} failed` });
      assert.deepEqual([seen.written.length, seen.isWriting], [n, false]);
    }
  }
});
