/** Tests what the plans of `restore` and `recover` say about messages between objects. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { describeRollbackMessageRisks } from "./message-lines.js";

const keyspace = (name: string, app: string, shardIds: number[]) =>
  [name, { name, spec: { app }, ranges: shardIds.map((shardId) => ({ shardId })) }] as const;
const db = {
  keyspaces: new Map([
    keyspace("bank", "bank", [1, 2]),
    keyspace("one", "bank", [3]),
    keyspace("pairs", "kv", [4, 5]),
    keyspace("jobs", "job", [6, 7]),
  ]),
  hosts: new Map([["h1", { removed: false, apps: ["bank", "bank:disk", "job", "kv"] }]]),
  shards: new Map([1, 2, 3, 4, 5, 6, 7].map((shardId) => [shardId, { tombstone: false }])),
} as unknown as Parameters<typeof describeRollbackMessageRisks>[0];

test("only all shards of a consistent backup keep their messages", () => {
  assert.match(
    describeRollbackMessageRisks(db, [1, 2], ["bank"]).join(),
    /^keyspace bank: all shards .* no message is lost/,
  );
  assert.match(
    describeRollbackMessageRisks(db, [1, 2]).join(),
    /not return to the same moment.* may be lost, may arrive twice/,
  );
  assert.match(describeRollbackMessageRisks(db, [2], ["bank"]).join(), /only 1 of its 2 shards returns .* may be lost/);
});

test("a keyspace of one shard or without objects needs no warning", () => {
  assert.deepEqual(describeRollbackMessageRisks(db, [3, 4, 6]), []);
});
