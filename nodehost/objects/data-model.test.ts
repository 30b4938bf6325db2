/** Random programs on states, collections and indexes give the same results as plain Maps and arrays. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { all, boxOf, DataModel, type Subject } from "../../test/kit/data-model.js";
import { ObjectHosts, SHARDS } from "../../test/kit/object-hosts.js";
import { volume } from "../../test/kit/volume.js";
import { type Collection, collection, defineObject, type ObjectStorage } from "../objects.js";
import { TestObjects } from "../testkit/test-objects.js";

const Box = boxOf(1);

function subjectOf(objects: TestObjects): Subject {
  return {
    call: (key, name, ...args) => Reflect.get(objects.object(Box, key), name)(...args),
    find: (index, options) => all(objects.find(Box, index as "rank", options as never)),
    keys: async () => objects.keys(Box),
  };
}

test("commands that share an outcome agree with the model, also after an export and an import", async () => {
  for (let seed = 1; seed <= volume(3, 100); seed++) {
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

for (const storage of ["memory", "disk"] as const) {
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
  assert.deepEqual([a?.indexes.get("box")?.version, b?.indexes.get("box")?.version], [2, 2]);
  const sum = (name: "rows" | "entries"): number => (a?.rowCounts()[name] ?? 0) + (b?.rowCounts()[name] ?? 0);
  assert.deepEqual({ rows: sum("rows"), entries: sum("entries") }, model.counts(), "nothing is left over");
}

test("follow has no gap and no repeat while each host in turn is restarted", async (t) => {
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
