import assert from "node:assert/strict";
import { test } from "node:test";
import { exportShards, withRevisionsInExports } from "../../../shared/client/objects/transfer.js";
import { ImportRecordResult } from "../../../shared/objects/imports.js";
import type { ObjectRecord } from "../../../shared/objects/operations.js";
import { all } from "../../../test/kit/data-model.js";
import { mode } from "../../../test/kit/import-target.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { collection, defineObject, encodeValue } from "../../objects.js";
import { TestObjects } from "../../testkit/test-objects.js";

const Account = defineObject("account", {
  initial: () => ({ n: 0 }),
  collections: { notes: collection() },
  alarm() {},
  commands: {
    move({ schedule, wakeAt, expireAt, now }, what: string, ms: number) {
      if (what === "timer") schedule("later", now + ms, "add", 1);
      else (what === "alarm" ? wakeAt : expireAt)(now + ms);
    },
    add: ({ state }, n: number) => (state.n += n),
    note: ({ collections }, text: string) => void collections.notes.set("a", text),
    plan: ({ schedule, now }) => schedule("later", now + 1e9, "add", 1),
    unplan: ({ unschedule }) => unschedule("later"),
    end: ({ remove }) => remove(),
  },
});

async function corrections(objects: TestObjects): Promise<ObjectRecord[]> {
  const records = await all(objects.export("account", { revisions: true }));
  return records.map((record) => ({ ...record, state: { n: 100 }, ifRevision: record.revision ?? "" }));
}

test("ifRevision replaces only the objects that have not changed, and the import names the others", async () => {
  for (const replace of [false, true]) {
    const objects = new TestObjects([Account]);
    const account = (key: string) => objects.object(Account, key);
    const changed = ["back", "gone", "row", "state", "timer"];
    for (const key of [...changed, "same"]) await Promise.all([account(key).note("old"), account(key).plan()]);
    const records = await corrections(objects);
    for (const n of [1, -1]) await account("back").add(n);
    await Promise.all([
      account("gone").end(),
      account("row").note("new"),
      account("state").add(1),
      account("timer").unplan(),
    ]);
    const expected = (await all(objects.export())).map((one) =>
      one.key === "same" ? { ...one, state: { n: 100 } } : one,
    );
    const { imported, skipped, conflicts } = await objects.import(records, { replace, onWarning: assert.fail });
    assert.deepEqual([imported, skipped, conflicts?.map(({ key }) => key).sort()], [1, 5, changed]);
    assert.deepEqual(await all(objects.export()), expected);
  }
});

test("a command that only moves the alarm, a timer or the expiry changes the revision", async () => {
  const objects = new TestObjects([Account]);
  const move = (ms: number) =>
    Promise.all(["alarm", "timer", "expiry"].map((what) => objects.object(Account, what).move(what, ms)));
  await move(1e9);
  const records = await corrections(objects);
  await move(2e9);
  assert.equal((await objects.import(records, {})).conflicts?.length, 3);
});

test("the same log index in another history is another revision, and a bare index or no value is refused", async () => {
  const [one, other] = [new TestObjects([Account]), new TestObjects([Account])];
  await one.object(Account, "a").add(1);
  await other.object(Account, "a").add(2);
  const { revision } = await one.inspect("account", "a");
  assert.equal((await other.inspect("account", "a")).revision, revision);
  assert.equal((await other.import(await corrections(one), {})).imported, 0);
  for (const wrong of [revision, null, undefined]) {
    const record = { type: "account", key: "a", state: {}, ifRevision: wrong as never };
    await assert.rejects(one.import([record]), /record 1: ifRevision of account "a"/);
  }
});

test("a correction that would delete rows is refused, as replace is", async () => {
  const objects = new TestObjects([Account]);
  await objects.object(Account, "a").note("x");
  const records = (await corrections(objects)).map((record) => ({ ...record, collections: {} }));
  const refusal = { code: "DL_ERR_UNSAFE", message: /would delete its 1 row of notes/ };
  for (const dryRun of [true, false]) await assert.rejects(objects.import(records, { dryRun }), refusal);
});

test("a page that is sent again says what became of its object, even if a command overtook it", async () => {
  for (const isOvertaken of [false, true]) {
    const shards = new ObjectShards([Account]);
    await shards.call("a", "add", [1]);
    const [{ revision = "" } = {}] = await all(
      exportShards(withRevisionsInExports(shards.operate.bind(shards)), [1], undefined),
    );
    const records = [{ type: "account", key: "a", state: encodeValue({ n: 100 }, "state"), ifRevision: revision }];
    const id = { client: "importer", number: 1, confirmed: 0, latestMs: shards.now + 60_000 };
    const send = () => shards.ask(1, "import", { records, replace: false, mode }, { id });
    shards.commitMs = 100;
    const command = isOvertaken && shards.send("a", "add", [1]);
    await shards.world.until(new Promise<void>((resolve) => shards.env.timers.after(50, resolve)));
    const pages = [...(await shards.world.until(Promise.all([send(), send()]))), await shards.world.until(send())];
    await command;
    const counts = pages.map(([result]) => Number(result === ImportRecordResult.Written));
    assert.deepEqual([counts, await shards.call("a", "add", [0])], isOvertaken ? [[0, 0, 0], 2] : [[1, 1, 1], 100]);
  }
});
