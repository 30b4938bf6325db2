/** Tests which events a full event log keeps. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { specOf } from "../../test/sim/planner/planner-world.js";
import { encodeMasterSnapshot, MasterSnapshotDecoder } from "./state/snapshot.js";
import { MasterState } from "./state/state.js";
import { applyMasterCommand } from "./update.js";

function logAtLevel(level: number) {
  const state = new MasterState();
  applyMasterCommand(state, { kind: "initDeployment", deploymentId: 1, atMs: 0 });
  applyMasterCommand(state, { kind: "setFeatureLevel", level });
  const add = (times: number, event: string, subject: string): void => {
    for (let i = 0; i < times; i++)
      applyMasterCommand(state, { kind: "appendEvent", severity: "info", event, subject, text: "", atMs: 0 });
  };
  const count = (kind: string): number => state.events.filter((event) => event.kind === kind).length;
  return { state, add, count };
}

test("a host's death outlasts the routine events and the shard incidents that it causes", () => {
  const { state, add, count } = logAtLevel(9);
  add(1, "host.down", "h1");
  add(10, "shard.quorumLost", "shard:1");
  add(2_000, "operation.done", "shard:2");
  assert.deepEqual([count("host.down"), count("shard.quorumLost"), count("operation.done")], [1, 10, 989]);
  add(2_000, "operation.failed", "shard:3");
  assert.deepEqual([count("host.down"), count("operation.failed")], [1, 999]);
  assert.equal(state.events.at(-1)?.sequence, state.nextEventSequence - 1);
});

test("old incidents do not keep new routine events out of the log", () => {
  const { add, count } = logAtLevel(9);
  add(1_000, "host.down", "h1");
  add(2_000, "operation.done", "shard:2");
  assert.deepEqual([count("host.down"), count("operation.done")], [500, 500]);
});

test("below feature level 9 the oldest event is dropped, as masters of 0.8 do", () => {
  const { add, count } = logAtLevel(8);
  add(1, "host.down", "h1");
  add(1_000, "operation.done", "shard:2");
  assert.equal(count("host.down"), 0);
});

test("the text of an event uses the singular only from feature level 9 on", () => {
  const texts = [8, 9].map((level) => {
    const { state } = logAtLevel(level);
    applyMasterCommand(state, { kind: "createKeyspace", spec: specOf({ name: "main" }), shardIds: [0], atMs: 0 });
    return state.events.at(-1)?.text;
  });
  assert.deepEqual(texts, ["keyspace main: 1 shards of kv", "keyspace main: 1 shard of kv"]);
});

test("outages cannot push a host's death out of the log, which masters of 0.10 do not know", () => {
  const kept = [10, 11].map((level) => {
    const { add, count } = logAtLevel(level);
    add(1, "host.down", "h1");
    add(1_000, "shard.outage", "");
    return count("host.down");
  });
  assert.deepEqual(kept, [0, 1]);
});

test("only the newest events keep their lists of outages, and a snapshot has these lists", () => {
  const { state } = logAtLevel(11);
  const shards = Array.from({ length: 4_000 }, (_, i) => ({
    shardId: i,
    beganAtMs: 1,
    endedAtMs: 2,
    isUpperBound: false,
  }));
  const event = { severity: "warning", event: "shard.outage", subject: "", text: "text", atMs: 3 } as const;
  for (let i = 0; i < 14; i++)
    applyMasterCommand(state, { kind: "recordOutages", ...event, outages: { shards, hostIds: ["h1"] } });
  assert.equal(
    state.events.findIndex(({ outages }) => outages !== undefined),
    2,
  );
  const decoder = new MasterSnapshotDecoder();
  for (const chunk of encodeMasterSnapshot(state.view())) decoder.push(chunk);
  assert.deepEqual(decoder.finish().events, state.events);
});
