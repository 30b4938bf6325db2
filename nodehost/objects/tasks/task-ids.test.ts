/** Work that runs again after a restore or an import starts effects with the same ids. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { exportShards, importRecords } from "../../../shared/client/objects/transfer.js";
import { defineObject } from "../../../shared/objects/define.js";
import type { CallShardOperation, ObjectRecord } from "../../../shared/objects/operations.js";
import { importTargetOf } from "../../../test/kit/import-target.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { TaskKind } from "../state/formats/task.js";
import { readSnapshotInventory, readSnapshotObjects } from "../transfers/backup.js";
import { TaskIds } from "./task-ids.js";

const UUID = /^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/;

/** `seen` gets what the provider sees. Each way of `begin` leads to charges by other kinds of work. */
function plans() {
  const seen: string[] = [];
  const Plan = defineObject("plan", {
    initial: () => ({ rounds: 0 }),
    commands: {
      begin({ schedule, wakeAt, now }, command: string) {
        if (command === "alarm") wakeAt(now + 1_000);
        else schedule("bill", now + 1_000, command as "bill");
      },
      bill: ({ start }) => void start("charge", false),
      twice({ start }) {
        start("charge", false);
        start("charge", false);
      },
      monthly({ state, start, schedule, now }) {
        start("charge", false);
        if (++state.rounds < 3) schedule("bill", now, "monthly");
      },
      tell({ send }) {
        send(Other, "2b", "bill");
        send(Other, "2b", "bill");
      },
      question: ({ ask }) => void ask("bill", Other, "2b", "bill"),
      chain: ({ start }) => void start("charge", true),
    },
    alarm({ state, start, wakeAt }) {
      start("charge", false);
      if (++state.rounds < 3) wakeAt(0);
    },
    effects: {
      charge: {
        run: async ({ id }, _continues: boolean) => void seen.push(id),
        done({ start }, _, continues) {
          if (continues) start("charge", false);
        },
      },
    },
  });
  const shards = new ObjectShards([Plan]);
  const take = async (): Promise<string[]> => {
    await shards.world.run(3_000);
    return seen.splice(0).sort();
  };
  return { shards, take };
}

const Other = defineObject("plan", { initial: () => ({}), commands: { bill() {} } });
const WAYS = { bill: 1, twice: 2, monthly: 3, alarm: 3, tell: 2, question: 2, chain: 2 };

async function exported(shards: ObjectShards): Promise<ObjectRecord[]> {
  const records: ObjectRecord[] = [];
  for await (const record of exportShards(shards.operate.bind(shards) as CallShardOperation, [1], undefined))
    records.push(record);
  return records;
}

async function imported(shards: ObjectShards, records: readonly ObjectRecord[]): Promise<void> {
  await importRecords(records, importTargetOf(shards.operate.bind(shards), true), { replace: true });
}

for (const [way, count] of Object.entries(WAYS)) {
  for (const isOld of [false, true]) {
    const stored = isOld ? `${way}, stored at feature level 3` : way;
    test(`${stored}: a restore and an import repeat the ids, and no two effects share one`, async () => {
      const { shards, take } = plans();
      if (isOld) await shards.replay(`plans ${way}, level 3`);
      else for (const key of ["a", "b"]) await shards.call(key, "begin", [way]);
      const snapshots = [await shards.snapshot(1), await shards.snapshot(2)] as const;
      const records = await exported(shards);
      const first = await take();
      assert.equal(new Set(first).size, 2 * count);
      for (const id of first) assert.match(id, UUID);

      for (const [at, snapshot] of snapshots.entries()) await shards.restart(at + 1, { snapshot });
      assert.deepEqual(await take(), first, "after a restore");

      const other = plans();
      await imported(other.shards, records);
      assert.deepEqual(await other.take(), first, "after an import");

      const payload = async function* () {
        yield* snapshots[0];
      };
      const ofBackup: ObjectRecord[] = [];
      for await (const batch of readSnapshotObjects(payload, await readSnapshotInventory(payload())))
        ofBackup.push(...batch);
      assert.deepEqual(ofBackup, records);
    });
  }
}

test("the same timer, set again by a call for the same time, pays under another id", async () => {
  const { shards, take } = plans();
  await shards.call("a", "begin", ["bill"]);
  const [before] = await exported(shards);
  const first = await take();
  shards.aheadMs -= 3_000;
  await shards.call("a", "begin", ["bill"]);
  const [after] = await exported(shards);
  assert.notEqual(after?.timers?.[0]?.seed, before?.timers?.[0]?.seed);
  assert.equal(new Set([...first, ...(await take()), ...(await take())]).size, 2);
});

test("the id of an effect is the same in every release", () => {
  const message = { type: "plan", key: "ann", name: "bill", args: new Uint8Array(0) };
  const progress = { id: 7, dueMs: 0, failures: 0, error: "" };
  const provenance = { version: 1, seed: "seed" };
  const timer = { ...message, ...progress, kind: TaskKind.Timer, incarnation: 1, label: "x", provenance };
  const ids = new TaskIds(timer, { uuid: () => assert.fail("a random id") });
  assert.deepEqual(
    [ids.next("start", "charge"), ids.next("start", "charge")],
    ["478f88b0-98f7-40ed-9ddd-2e8a1f6a6442", "9ba35aae-b052-4909-b048-a21d758cc363"],
  );
});

test("an import refuses a version or seed that no export has written", async () => {
  const { shards } = plans();
  const timer = { name: "t", time: shards.now + 5_000, command: "bill", args: [] };
  const record = (fields: object) => [{ type: "plan", key: "a", state: { rounds: 0 }, ...fields }];
  for (const version of [0, 1.5, "1"])
    await assert.rejects(imported(shards, record({ timers: [{ ...timer, version }] })), /the version of a timer/);
  for (const seed of [7, "x".repeat(545), "\ud800"])
    await assert.rejects(imported(shards, record({ wakeAt: 0, wakeSeed: seed })), /the seed of the alarm/);
  await imported(shards, record({ timers: [{ ...timer, version: null, seed: "x".repeat(544) }] }));
  assert.equal((await exported(shards))[0]?.timers?.[0]?.version, 1);
});
