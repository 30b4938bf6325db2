/** What a shard does while its disk has space only for deletions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ValueReader } from "../../../shared/objects/value.js";
import { IS_DELETE_ONLY_COMMAND } from "../../../shared/types/capacity.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { collection, defineObject } from "../../objects.js";
import { encodeStageRowsEntry, encodeSweepRowsEntry } from "../state/formats/data-changes.js";
import { EntryKind, readEntryKind } from "../state/formats/entry.js";
import { encodeOutcomesEntry, StateChangeKind } from "../state/formats/outcome.js";
import { encodeEffectAttemptsEntry } from "../state/formats/task-changes.js";
import { encodeForgetGivenUpEffectsEntry } from "../state/stores/given-up-effects.js";

const addsNothing = (entry: Uint8Array): boolean => new ObjectShards([]).machine(1)[IS_DELETE_ONLY_COMMAND](entry);

const DISK_FULL = { code: "DL_ERR_DISK_FULL", outcome: "rejected" };

const Log = defineObject("log", {
  initial: () => ({ note: "", tags: ["a", "b"] }),
  collections: { rows: collection<string>() },
  commands: {
    add({ collections }, count: number) {
      for (let i = 0; i < count; i++) collections.rows.append("row");
    },
    drop({ state, collections }, key: number, note = "") {
      state.note = note;
      return collections.rows.delete(key);
    },
    swap({ collections }) {
      collections.rows.delete(1);
      collections.rows.set(2, "other");
    },
    dropAndTell({ collections, send }) {
      collections.rows.delete(1);
      send(Log, "b", "add", 1);
    },
    clear: ({ collections }) => collections.rows.clear(),
    untag: ({ state }) => state.tags.pop(),
    end: ({ remove }) => remove(),
    wake: ({ wakeAt, now }) => wakeAt(now + 1_000),
    remind({ schedule, now }, count: number) {
      for (let i = 0; i < count; i++) schedule(`timer ${i}`, now + 1_000, "clear");
    },
    expire: ({ expireAt, now }) => expireAt(now + 2_000),
  },
  queries: { size: ({ collections }) => collections.rows.size },
  alarm: ({ collections }) => void collections.rows.append("alarm"),
});

test("commands that only delete pass, also among others in one batch, and the others leave no trace", async () => {
  const shards = new ObjectShards([Log]);
  await shards.call("a", "add", [100]);
  shards.isDiskFull = true;
  const refused: [string, string, unknown[]][] = [
    ["a", "add", [1]],
    ["a", "swap", []],
    ["a", "dropAndTell", []],
    ["a", "wake", []],
    ["a", "drop", [1, "x".repeat(300)]],
    ["a", "drop", [1_000, "a note without a deletion"]],
    ["new", "untag", []],
  ];
  const calls = refused.flatMap(([key, name, args], n) => [
    assert.rejects(shards.send(key, name, args), DISK_FULL, `${name} ${n}`),
    shards.send("a", "drop", [10 + n]).then((existed) => assert.equal(existed, true)),
  ]);
  await shards.world.until(Promise.all(calls));
  assert.equal(await shards.call("a", "size"), 100 - refused.length);
  assert.equal(await shards.call("a", "drop", [1_000]), false);
  assert.equal(await shards.call("a", "drop", [1, "a short note"]), true);
  assert.equal(await shards.call("a", "untag"), "b");
  await shards.call("a", "clear");
  await shards.world.run(100);
  assert.equal(shards.machine().data.rowCounts().rows, 0);
  await shards.call("a", "end");
  assert.equal(shards.machine().counts().size, 0);
});

test("an alarm that adds waits for free space, and holds up no expiry", async () => {
  const shards = new ObjectShards([Log]);
  await shards.call("a", "wake");
  await shards.call("b", "add", [50]);
  await shards.call("b", "expire");
  shards.isDiskFull = true;
  await shards.world.run(5_000);
  assert.deepEqual([await shards.call("a", "size"), shards.machine().find("log", "b")], [0, undefined]);
  assert.deepEqual(
    [...shards.machine().tasks.all.values()].map(({ failures }) => failures),
    [0],
  );
  shards.isDiskFull = false;
  await shards.world.run(1_000);
  assert.equal(await shards.call("a", "size"), 1);
});

test("an object that is called after its time expires ahead of other timers", async (t) => {
  const shards = new ObjectShards([Log]);
  for (const key of ["b", "c", "d"]) await shards.call(key, "remind", [1_000]);
  await shards.call("a", "add", [50]);
  await shards.call("a", "expire");
  const update = t.mock.method(shards.machine(), "update");
  shards.isDiskFull = true;
  shards.aheadMs = 10_000;
  assert.equal(await shards.call("a", "size"), 0);
  // These shards take every entry, while a host refuses those that add something.
  const entries = update.mock.calls.flatMap((call) => call.arguments[0].map(({ cmd }) => cmd));
  const kindOf = (entry: Uint8Array): number => readEntryKind(new ValueReader(entry));
  assert.ok(entries.map(kindOf).includes(EntryKind.FireNamed));
  assert.deepEqual(entries.filter((entry) => !addsNothing(entry)).map(kindOf), []);
});

test("attempts are requeued, stalls are reported, and effects that were given up are cleared", () => {
  const batch = { replicaId: 1, claims: [], reports: [] };
  const entries = [
    encodeEffectAttemptsEntry({ ...batch, reports: [{ id: 1, attempt: 1, requeuedBy: 1 }] }),
    encodeEffectAttemptsEntry({ ...batch, stall: { ms: 5_000, untilMs: 60_000 } }),
    encodeForgetGivenUpEffectsEntry([]),
  ];
  assert.deepEqual(entries.map(addsNothing), [true, true, true]);
});

test("of the entries of operators and upkeep, those that store data are refused", () => {
  const outcome = {
    type: "log",
    key: "a",
    revision: 1,
    version: 1,
    calls: [],
    tasks: [],
    sent: [],
    size: 0,
    bytes: [],
  };
  const of = (...changes: number[]): Uint8Array =>
    encodeOutcomesEntry(
      0,
      changes.map((stateChange) => ({ ...outcome, alarmMs: undefined, stateChange })),
    );
  const stage = encodeStageRowsEntry({ timeMs: 0, id: "x", part: 0, rows: [] });
  const entries = [
    of(),
    of(StateChangeKind.Removed),
    encodeSweepRowsEntry([]),
    of(StateChangeKind.Removed, StateChangeKind.Whole),
    stage,
  ];
  assert.deepEqual(entries.map(addsNothing), [true, true, true, false, false]);
});
