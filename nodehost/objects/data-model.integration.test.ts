/** Random programs on states, collections and indexes give the same results as plain Maps and arrays. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { exportShards } from "../../shared/client/objects/transfer.js";
import { findAcrossShards } from "../../shared/objects/find.js";
import { all, boxOf, DataModel, type Subject } from "../../test/kit/data-model.js";
import { ObjectHosts, SHARDS } from "../../test/kit/object-hosts.js";
import { ObjectShards } from "../../test/kit/object-shards.js";
import { longTest, seedsOf, volume } from "../../test/kit/volume.js";
import { eventually } from "../../test/kit/wait.js";
import { type Collection, collection, defineObject, type ObjectStorage } from "../objects.js";
import { TestObjects } from "../testkit/test-objects.js";
import { indexStatusOf } from "./state/index-status.js";
import type { BaseObjectMachine } from "./state/machine.js";

const Box = boxOf(1);

function subjectOf(objects: TestObjects): Subject {
  return {
    call: (key, name, ...args) => Reflect.get(objects.object(Box, key), name)(...args),
    find: (index, options) => all(objects.find(Box, index as "rank", options as never)),
    keys: async () => objects.keys(Box),
  };
}

test("commands that share an outcome agree with the model, also after an export and an import", async () => {
  for (const seed of seedsOf(2, 100)) {
    const model = new DataModel(seed);
    let objects = new TestObjects([Box]);
    for (let round = 1; round <= 90; round++) {
      await model.runPrograms(subjectOf(objects), 1 + model.random.int(12), true);
      for (let i = 0; i < 3; i++) await model.checkFind(subjectOf(objects));
      if (round % 30 !== 0) continue;
      await model.checkAll(subjectOf(objects));
      const records = await all(objects.export());
      // The second import replaces objects that have rows.
      objects = new TestObjects([Box]);
      for (let i = 0; i < 2; i++) await objects.import(records);
      await model.checkAll(subjectOf(objects));
    }
  }
});

for (const storage of volume<("memory" | "disk")[]>(["disk"], ["memory", "disk"])) {
  test(`three hosts agree with the model through restarts, snapshots, new leaders and an upgrade (${storage})`, (t) =>
    withFaults(t, storage));
}

async function withFaults(t: TestContext, storage: ObjectStorage): Promise<void> {
  const objects = await ObjectHosts.open(t, Box, storage);
  const model = new DataModel(7);
  const work = async (rounds: number): Promise<void> => {
    for (let round = 0; round < rounds; round++) {
      await model.runPrograms(objects, 6, false);
      await model.checkFind(objects);
    }
  };
  for (let step = 0; step < volume(2, 12); step++) {
    const leader = await objects.hosts.leader(1);
    await Promise.all([work(5), objects.stop(leader)]);
    await work(30);
    await objects.restart(leader);
    objects.hosts.host(await objects.hosts.leader(2)).requestLeaderTransfer(2, leader + 1);
    await work(5);
    await model.checkAll(objects);
  }
  objects.definition = boxOf(2);
  for (const i of [0, 1, 2]) await Promise.all([work(5), objects.restart(i)]);
  await work(10);
  for (const i of [0, 1, 2]) await objects.stop(i);
  for (const i of [0, 1, 2]) await objects.restart(i);
  await model.checkAll(objects);
  await objects.settle();
  const [a, b] = SHARDS.map((shardId) => objects.machines([shardId])[0]?.data ?? assert.fail());
  assert.deepEqual([a?.indexSets.all.get("box")?.version, b?.indexSets.all.get("box")?.version], [2, 2]);
  const sum = (name: "rows" | "entries"): number => (a?.rowCounts()[name] ?? 0) + (b?.rowCounts()[name] ?? 0);
  assert.deepEqual({ rows: sum("rows"), entries: sum("entries") }, model.counts(), "nothing is left over");
}

/** True once the shards have done what a release asks of them, and count what the model counts. */
function hasReleased(machines: readonly BaseObjectMachine[], model: DataModel): boolean {
  const statuses = machines.flatMap(indexStatusOf);
  const newer = machines.flatMap((machine) => machine.newerObjects()).reduce((sum, [, count]) => sum + count, 0);
  const { version, modulus, hasPlain } = model.release;
  const isDeclared = statuses.every((status) => status.version === version && status.each?.[0]?.version === modulus);
  const isScanned = machines.every(({ data }) => data.indexesOf("box").every(({ next }) => next === undefined));
  // A release may add or remove the plain index and change nothing else.
  const isPlainDone = machines.every(({ data }) => {
    const indexes = data.indexesOf("box");
    return indexes.length === 0 || indexes.some(({ isPlain }) => isPlain) === hasPlain;
  });
  return isDeclared && isScanned && isPlainDone && newer === model.refused();
}

test("a shard agrees with the model through releases and rollbacks, and so does an import of its export", async () => {
  for (const seed of seedsOf(2, 100)) {
    const model = new DataModel(seed);
    const releases = [model.release];
    const shards = new ObjectShards([Box]);
    const subject: Subject = {
      call: (key, name, ...args) => shards.call(key, name, args),
      find: (index, options) =>
        all(findAcrossShards([(request) => shards.operate(1, "find", request)], { type: "box", index }, options)),
      keys: async () => shards.machine().keys("box", undefined, 100),
    };
    let rankStart: string | undefined;
    for (let step = 0; step < 14; step++) {
      for (let round = model.random.int(8); round > 0; round--) {
        await model.runPrograms(subject, 1, false);
        await model.checkFind(subject);
      }
      await shards.world.when("the release is done", () => hasReleased([shards.machine()], model));
      releases.push(model.deploy(model.drawRelease(releases)));
      shards.definitions = [boxOf(model.release)];
      await shards.restart();
      await shards.world.when("the release is done", () => hasReleased([shards.machine()], model));
      await model.checkAll(subject);
      const start = shards
        .machine()
        .data.indexesOf("box")
        .find(({ name }) => name === "rank")?.start;
      rankStart ??= start;
      assert.equal(start, rankStart, "the unchanged index is never filled again");
      await shards.world.when("the garbage is gone", () => !shards.machine().data.hasGarbage);
      assert.deepEqual(shards.machine().data.rowCounts(), model.counts());
      if (model.refused() > 0) continue;
      const copy = new TestObjects(shards.definitions);
      await copy.import(await all(exportShards((...call) => shards.operate(...call), [1], undefined)));
      await model.checkAll(subjectOf(copy));
    }
  }
});

longTest("three hosts on disk agree with the model through rolling releases and rollbacks", async (t) => {
  const objects = await ObjectHosts.open(t, Box, "disk");
  const model = new DataModel(2);
  const releases = [model.release];
  const planned = [{ version: 2, modulus: 2, hasPlain: true, migrates: true }, model.release];
  let refusals = 0;
  for (let step = 0; step < volume(3, 20); step++) {
    for (let round = 0; round < 4; round++) await model.runPrograms(objects, 3, false);
    const ranks = await objects.find("rank", {});
    releases.push(model.deploy(planned[step] ?? model.drawRelease(releases)));
    objects.definition = boxOf(model.release);
    for (const i of [0, 1, 2]) {
      await objects.restart(i);
      assert.deepEqual(await objects.find("rank", {}), ranks, "the unchanged index keeps its values");
    }
    await eventually("the release is done", () =>
      [0, 1, 2].every((i) => hasReleased(objects.machines().slice(2 * i, 2 * i + 2), model)),
    );
    await model.checkAll(objects);
    refusals += model.refused();
  }
  await objects.settle();
  assert.ok(refusals > 0, "the rollback has met changed objects");
});

longTest("follow has no gap and no repeat while each host in turn is restarted", async (t) => {
  const Room = defineObject("room", {
    initial: () => ({}),
    collections: { lines: collection<number>({ follow: true }) },
    commands: { say: ({ collections: { lines } }, n: number) => appendTwice(lines, n) },
  });
  const objects = await ObjectHosts.open(t, Room, "disk");
  const rows = objects.follow("lobby", "lines");
  const read = (async () => {
    const seen: unknown[] = [];
    for await (const row of rows) if (seen.push(row) === 180) break;
    return seen;
  })();
  for (let n = 0; n < 90; n++) {
    await Promise.all([objects.call("lobby", "say", n), n % 30 === 10 && objects.restart(Math.floor(n / 30))]);
  }
  assert.deepEqual(
    await read,
    Array.from({ length: 180 }, (_, i) => ({ key: i + 1, value: i >> 1 })),
  );
});

function appendTwice(lines: Collection<number>, n: number): void {
  lines.append(n);
  lines.append(n);
}
