/** The size that a table in memory estimates, by which masters split shards. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { objectKind, ROW_KIND, type Stored } from "../state/stored-object.js";
import { MemoryTable } from "./memory-table.js";

const giveWay = async (): Promise<void> => {};

/** `size` is the bound that the changes of the object have added up to. */
function put(table: MemoryTable<Stored>, key: string, bytes: number, size = bytes): void {
  const state = { text: "x".repeat(bytes) };
  table.set("a", key, { type: "a", key, state, revision: 1, version: 1, size, refs: undefined, hash: undefined });
}

function assertNear(bytes: number, expected: number): void {
  assert.ok(Math.abs(bytes - expected) < 0.1 * expected, `${bytes}, expected about ${expected}`);
}

test("rows count with their keys, as they are set, replaced and deleted", () => {
  const table = new MemoryTable(ROW_KIND, giveWay);
  table.set("rows", "ab", "x".repeat(2_000_000));
  table.set("rows", "c", "xyz");
  table.set("timers", "d", "");
  assert.equal(table.estimateBytes(), 2_000_007);
  table.set("rows", "ab", "x");
  table.delete("rows", "c");
  assert.equal(table.estimateBytes(), 4);
});

test("objects that change often count with their real size", () => {
  const table = new MemoryTable(objectKind(), giveWay);
  for (let i = 0; i < 5_000; i++) put(table, `${10_000 + i}`, i < 2_500 ? 500 : 1_500, 1_000_000);
  assertNear(table.estimateBytes(), 5_000_000);
});

test("large objects in the sample do not stand for many small ones", () => {
  const table = new MemoryTable(objectKind(), giveWay);
  for (let i = 0; i < 20_000; i++) put(table, `${10_000 + i}`, i % 100 === 0 ? 100_000 : 10);
  assert.ok(table.estimateBytes() <= 20_300_000, `${table.estimateBytes()}`);
});
