/**
 * When a start checks its file before opening it, and when in the background. Copying an open directory simulates a
 * crash.
 */
import assert from "node:assert/strict";
import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { tempDir } from "../../test/kit/temp.js";
import { toLmdbKey } from "../apps/kv-disk/pair-codec.js";
import { KvDiskTable } from "../apps/kv-disk/pair-table.js";
import { InUseMarker } from "./in-use-marker.js";
import { openLmdb } from "./open.js";

const NEVER = new AbortController().signal;
const LATER = { checksLater: true };

function commit(table: KvDiskTable, key: string, value = "value"): Promise<void> {
  table.set(key, value, Buffer.from(value));
  void table.applied(table.index + 1);
  return table.flush();
}

async function crashed(values = ["value"]): Promise<string> {
  const [directory, image] = [await tempDir(), await tempDir()];
  const table = await KvDiskTable.open(directory);
  for (const [at, value] of values.entries()) await commit(table, `${at}`, value);
  cpSync(directory, image, { recursive: true });
  await table.close();
  return image;
}

async function opened(t: TestContext, directory: string): Promise<KvDiskTable> {
  const table = await KvDiskTable.open(directory, LATER);
  t.after(() => table.close());
  return table;
}

test("a second crash makes the file suspect if it happens before the check has passed, or during the first commit", async (t) => {
  const directory = await crashed();
  const table = await opened(t, directory);
  const state = () => [table.isUnchecked, new InUseMarker(directory).found];
  assert.deepEqual(state(), [true, "suspect"]);
  await table.check(NEVER);
  assert.deepEqual(state(), [false, "trusted"]);
  for (const during of ["suspect", "trusted"]) {
    const committed = commit(table, "key");
    assert.deepEqual(state(), [false, during]);
    await committed;
    assert.deepEqual(state(), [false, "trusted"]);
  }
});

test("a check stays due after a commit and after a clean stop", async (t) => {
  const directory = await crashed();
  const table = await KvDiskTable.open(directory, LATER);
  await commit(table, "key");
  assert.equal(new InUseMarker(directory).found, "suspect");
  await table.close();
  assert.ok((await opened(t, directory)).isUnchecked);
});

test("a missing record is found under writes, or before opening if the file is suspect or has no later check", async () => {
  const directory = await crashed(Array(8).fill("x".repeat(1_000_000)));
  const db = await openLmdb<Buffer, Buffer>(directory, { keyEncoding: "binary" });
  await db.remove(toLmdbKey("3"));
  await db.close();
  const missing = { code: "DL_ERR_LOGDB_CORRUPT", message: /pairs are missing/ };
  const table = await KvDiskTable.open(directory, LATER);
  let isDone = false;
  const checked = table.check(NEVER).finally(() => {
    isDone = true;
  });
  const write = async (): Promise<void> => {
    while (!isDone) await commit(table, "key");
  };
  await Promise.all([assert.rejects(checked, missing), write()]).finally(() => table.close());
  await assert.rejects(KvDiskTable.open(directory), missing);
  writeFileSync(join(directory, "in-use"), "");
  await assert.rejects(KvDiskTable.open(directory, LATER), missing);
});
