/** Upgrades of objects and their rollback, on virtual time. Older code must never run on a newer state. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { defineObject, type ObjectDefinition } from "../../../shared/objects/define.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import { SimObjects, shardOf } from "../../../test/sim/hosts/sim-objects.js";
import { encodeVersionAnnouncementEntry } from "../state/formats/entry.js";

const Old = defineObject("counter", {
  initial: () => ({ n: 0 }),
  commands: { count: ({ state }) => `old ${++state.n}`, wake: ({ wakeAt, now }) => wakeAt(now + 100) },
  queries: { read: ({ state }) => state.n },
  alarm: ({ state }) => void ++state.n,
});
const New = defineObject("counter", {
  version: 2,
  initial: () => ({ total: 0 }),
  migrate: ({ n }: { n: number }) => ({ total: n }),
  commands: { count: ({ state }) => `new ${++state.total}`, wake() {} },
  queries: { read: ({ state }) => state.total },
});

async function open() {
  const objects = await SimObjects.open(1, Old);
  const { cluster } = objects;
  const { world } = cluster;
  const shardId = shardOf("a");
  const call = async (name: string, host = 0, key = "a") =>
    unwrapAnswer(await world.until(objects.call(key, name, [], host)));
  /** Restarts a host with this code, and makes it the leader. */
  const install = async (number: number, definition: ObjectDefinition): Promise<void> => {
    if (cluster.machine(number).host !== undefined) cluster.crash(number);
    await world.until(objects.reopen(number, definition));
    await world.run(1000);
    cluster.host(await cluster.leader(shardId)).requestLeaderTransfer(shardId, number + 1);
    await world.when("it leads", () => cluster.leaderNow(shardId) === number);
  };
  return { objects, cluster, world, call, install };
}

test("the old version runs commands and alarms while a host has it, so an upgrade can be rolled back", async () => {
  const { objects, cluster, world, call, install } = await open();
  await install(0, New);
  assert.equal(await call("count", 0), "old 1");
  await install(1, New);
  await call("wake", 1);
  await world.run(30_000);
  assert.deepEqual([await call("count", 1), await call("read", 1)], ["old 3", 3]);
  for (const number of [1, 0]) await install(number, Old);
  assert.equal(await call("count"), "old 4");
  for (const number of [0, 1, 2]) await install(number, New);
  assert.equal(await call("count"), "new 5");
  await objects.settle();
  await cluster.close();
});

test("the new version takes over from a last old host that is gone, and old code leaves its states", async () => {
  const { cluster, world, call, install } = await open();
  await call("count", 0, "untouched");
  for (const number of [0, 1]) await install(number, New);
  assert.equal(await call("count"), "old 1");
  cluster.crash(2);
  const sinceMs = world.nowMs;
  assert.equal(await call("count"), "new 2");
  assert.ok(world.nowMs - sinceMs < 7000, `after ${world.nowMs - sinceMs} ms`);
  await install(2, Old);
  assert.equal(await call("count", 2), "new 3");
  const message = /version 2 wrote counter "a", and this host has version 1/;
  await assert.rejects(call("read", 2), { code: "DL_ERR_VERSION", message });
  for (const number of [0, 1]) await install(number, Old);
  await assert.rejects(call("count"), { message });
  assert.equal(await call("count", 0, "untouched"), "old 2");
  await cluster.close();
});

test("a last old host that closes hands over to the new version without a pause", async () => {
  const { cluster, world, call, install } = await open();
  for (const number of [0, 1]) await install(number, New);
  assert.equal(await call("count"), "old 1");
  await world.until(cluster.host(2).close());
  cluster.crash(2);
  const sinceMs = world.nowMs;
  assert.equal(await call("count"), "new 2");
  assert.ok(world.nowMs - sinceMs < 500, `after ${world.nowMs - sinceMs} ms`);
  await cluster.close();
});

test("an old replica that was removed during the release does not delay the new version", async () => {
  const { cluster, world, call, install } = await open();
  const shardId = shardOf("a");
  for (const number of [0, 1]) await install(number, New);
  await install(2, Old);
  const old = cluster.host(2);
  assert.equal(await call("count"), "old 1");
  await world.until(old.syncRequestAddNonVoting(shardId, 4, "gone:1", 0));
  await world.until(
    old.syncPropose(old.getNoOPSession(shardId), encodeVersionAnnouncementEntry(4, new Map([["counter", 1]]))),
  );
  await world.until(old.syncRequestDeleteReplica(shardId, 4, 0));
  old.requestLeaderTransfer(shardId, 1);
  await world.until(old.close());
  cluster.crash(2);
  const sinceMs = world.nowMs;
  assert.equal(await call("count"), "new 2");
  assert.ok(world.nowMs - sinceMs < 500, `after ${world.nowMs - sinceMs} ms`);
  await cluster.close();
});

test("when all hosts stop within a second, nothing is migrated, and the upgrade can be rolled back", async () => {
  const { objects, cluster, world, call, install } = await open();
  for (const number of [0, 1]) await install(number, New);
  const closing = cluster.host(2).close();
  await world.run(1000);
  assert.equal(await call("count"), "old 1");
  await world.until(Promise.all([closing, cluster.host(0).close(), cluster.host(1).close()]));
  for (const number of [0, 1, 2]) cluster.crash(number);
  for (const number of [0, 1, 2]) await world.until(objects.reopen(number, Old));
  assert.equal(await call("count"), "old 2");
  await cluster.close();
});
