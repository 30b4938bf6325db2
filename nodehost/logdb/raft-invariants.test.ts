/** A failed assertion stops the log, and nothing of its append is stored. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { AssertionError } from "../../shared/assert.js";
import { A, B, create, entry, Host } from "../../test/kit/logdb/log-host.js";
import { dumpLogDb, hardStateOf, makeEntryBlock, makeSnapshotMeta } from "../testkit/logdb/support.js";
import type { LogUpdate } from "./port.js";

/** Entries 1 to 6 of term 1, of which 4 are committed, and a vote for replica 3 in term 2. */
const STORED: LogUpdate = {
  ...create(A),
  blocks: [makeEntryBlock(A.shardId, 1, 1, { count: 6 })],
  hardState: hardStateOf(2, 4, 3),
};

const blocksAt = (index: number, term: number) => [makeEntryBlock(A.shardId, index, term, { count: 3 })];
const snapshotAt = (index: number, reset: boolean) => ({ meta: makeSnapshotMeta(A.shardId, index, 1), reset });

const CASES: readonly (readonly [rule: string, ...updates: Partial<LogUpdate>[]])[] = [
  ["term never decreases", { hardState: hardStateOf(1, 4) }],
  ["term never decreases", { hardState: hardStateOf(4, 4) }, { hardState: hardStateOf(3, 4) }],
  ["vote never changes", { hardState: hardStateOf(2, 4, 2) }],
  ["vote never changes", { hardState: hardStateOf(2, 4, 0) }],
  ["covers all committed entries", { snapshot: snapshotAt(3, true), hardState: hardStateOf(2, 3, 3) }],
  ["never overwritten", { blocks: blocksAt(4, 3), hardState: hardStateOf(3, 4) }],
  ["never overwritten", { snapshot: snapshotAt(5, false) }, { blocks: blocksAt(5, 3), hardState: hardStateOf(3, 4) }],
  ["before its term", { blocks: blocksAt(7, 3), hardState: hardStateOf(2, 4, 3) }],
  ["commit index is within the log", { hardState: hardStateOf(2, 7, 3) }],
  ["covers all compacted entries", { snapshot: snapshotAt(3, false), compactTo: 4 }],
  ["covers all compacted entries", { compactTo: 1 }],
];

test("an update that breaks a rule of Raft stops the log, also behind another append", async () => {
  for (const [rule, ...changes] of CASES) {
    for (const isQueued of [false, true]) {
      const host = new Host();
      const db = await host.open();
      await db.append([STORED]);
      const earlier = db.append([create(B)]);
      if (!isQueued) await earlier;
      const wrong = db.append([entry(B, 1), ...changes.map((change) => ({ ...A, ...change }))]);
      await assert.rejects(wrong, { name: "FatalStorageError", message: new RegExp(`${rule}.*replica 1 of shard 1`) });
      await earlier;
      assert.equal(host.fatal.length, 1, rule);
      assert.ok(host.fatal[0]?.cause instanceof AssertionError);
      await assert.rejects(db.append([entry(B, 1)]), (error) => error === host.fatal[0]);
      await db.close();

      const control = await new Host().open();
      await control.append([STORED, create(B)]);
      assert.equal(await dumpLogDb(await host.open()), await dumpLogDb(control), rule);
    }
  }
});
