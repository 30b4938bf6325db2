/** A fence survives the release of the segment in which it was recorded, also after a crash. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { A, B, Host } from "../../test/kit/logdb/log-host.js";
import { hardStateOf, makeEntryBlock, makeSnapshotMeta, SAMPLE_BOOTSTRAP_RECORD } from "../testkit/logdb/support.js";
import type { LogUpdate } from "./port.js";

/** Appends entry `index` of B, large enough that a few fill a segment, and compacts everything before it. */
function big(index: number): LogUpdate {
  const block = makeEntryBlock(B.shardId, index, 1, { bytes: 40_000 });
  const update = { ...B, blocks: [block], hardState: hardStateOf(1, index) };
  if (index === 1) return { ...update, bootstrap: SAMPLE_BOOTSTRAP_RECORD };
  const snapshot = { meta: makeSnapshotMeta(B.shardId, index - 1, 1), reset: false };
  return { ...update, snapshot, compactTo: index - 1 };
}

test("checkpoints preserve a fence when its segment is reused", async () => {
  const host = new Host();
  let db = await host.open();
  await db.append([{ ...A, bootstrap: SAMPLE_BOOTSTRAP_RECORD, hardState: hardStateOf(1, 0) }]);
  await db.append([{ ...A, fence: "superseded" }]);
  const before = host.used()[0];
  for (let index = 1; index <= 20; index++) await db.append([big(index)]);
  const oldest = host.used()[0];
  assert.ok(before !== undefined && oldest !== undefined && oldest.generation > before.generation, "it is gone");
  for (const stop of ["kill", "close"] as const) {
    if (stop === "kill") host.kill();
    else await db.close();
    db = await host.open();
    assert.equal(db.state(A)?.fence, "superseded");
    assert.equal(db.state(B)?.fence, undefined);
  }
  await db.close();
});
