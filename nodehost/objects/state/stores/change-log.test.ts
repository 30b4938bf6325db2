import assert from "node:assert/strict";
import { test } from "node:test";
import { ValueWriter } from "../../../../shared/objects/value.js";
import { ObjectShards } from "../../../../test/kit/object-shards.js";
import { Shelf } from "../../../../test/kit/shelves.js";
import { MemoryRowTable } from "../../table/memory-row-table.js";
import { encodeFeatureLevelEntry } from "../formats/entry.js";
import { ROW_CODEC, StoredObject } from "../formats/stored-object.js";
import { ObjectMachine } from "../machine.js";
import { CHANGE_LOG_PREFIX, ChangeLog, ChangeLogHead, encodeChangeLogSizeEntry } from "./change-log.js";

const hexOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");

test("below its feature level, the entry that turns the log on changes nothing", () => {
  const machine = new ObjectMachine(1, new Map());
  machine.update([{ index: 1, cmd: encodeFeatureLevelEntry(5) }]);
  machine.update([{ index: machine.index + 1, cmd: encodeChangeLogSizeEntry(1024, 0, "") }]);
  assert.equal(machine.changeLog, undefined);
});

test("a snapshot holds the log, and a full disk lets it be turned off, which frees its segments", async () => {
  const shards = new ObjectShards([Shelf]);
  const segments = () => shards.machine().data.tables.rows.counts().get(CHANGE_LOG_PREFIX) ?? 0;
  const items = ({ changeLog: log } = shards.machine()) => [...(log?.itemsFrom(log.start) ?? [])];
  await shards.operate(1, "changeLog", 1024);
  for (let key = 0; key < 101; key++) await shards.call(`key ${key}`, "step", [0]);
  const before = items();
  await shards.restart();
  assert.deepEqual(items(), before);
  assert.ok(segments() > 10 && before.length < 101);
  shards.isDiskFull = true;
  await shards.operate(1, "changeLog", 0);
  await shards.world.when("the segments are freed", () => segments() === 0);
});

test("the entry, the head and the items have these bytes", () => {
  assert.equal(hexOf(encodeChangeLogSizeEntry(1024, 5, "n")), "011f800805016e");
  const head = { id: 1, bornIndex: 2, bytesMax: 1024, start: 3, sinceMs: 4, tailStart: 5, checksum: 0 };
  const log = new ChangeLog({ ...head, tail: new Uint8Array(0) }, new MemoryRowTable(ROW_CODEC), () => 0);
  const refs = {
    collections: [{ name: "c", id: 1, born: 1, size: 1, last: 0 }],
    entries: [],
    incarnation: 0,
    baseVersion: 0,
  };
  log.addRemoval(new StoredObject({ type: "t", key: "k", revision: 1, version: 1, size: 0 }, {}, refs));
  log.endEntry(Buffer.from("123456789"));
  const parts = ["01028008030405", "a6f2d0df0c", "0e", "0000000000", "020174016b00010163"];
  assert.equal(hexOf(ChangeLogHead.write(new ValueWriter(), log.head()).finish()), parts.join(""));
});
