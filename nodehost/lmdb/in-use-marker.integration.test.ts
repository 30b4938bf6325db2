/**
 * When a start checks its file before opening it, and when in the background. Copying an open directory simulates a
 * crash.
 */
import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { cpSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import type { RootDatabase } from "lmdb";
import { silentLogger } from "../../shared/env/env.js";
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

test("the periodic check finds an old record with a valid checksum, also under writes", async (t) => {
  const directory = await crashed(Array(18).fill("x".repeat(1_000_000)));
  rmSync(join(directory, "in-use"));
  const withDb = async <T>(use: (db: RootDatabase<Buffer, Buffer>) => T): Promise<T> => {
    const db = await openLmdb<Buffer, Buffer>(directory, { keyEncoding: "binary" });
    return await Promise.try(use, db).finally(() => db.close());
  };
  const old = (await withDb((db) => db.get(toLmdbKey("3")))) ?? assert.fail();
  const written = await KvDiskTable.open(directory);
  await commit(written, "3", "newer");
  await written.close();
  await withDb((db) => db.put(toLmdbKey("3"), old));

  const table = await opened(t, directory);
  assert.ok(!table.isUnchecked);
  let isDone = false;
  const checked = table.check(NEVER).finally(() => {
    isDone = true;
  });
  const write = async (): Promise<void> => {
    while (!isDone) await commit(table, "key");
  };
  await Promise.all([assert.rejects(checked, { code: "DL_ERR_LOGDB_CORRUPT", message: /or changed/ }), write()]);
});

test("the check before opening is logged, and verifies a large file in place with one child", async (t) => {
  const directory = await crashed(Array(18).fill("x".repeat(1_000_000)));
  writeFileSync(join(directory, "in-use"), "");
  const children: ChildProcess[] = [];
  const onSpawn = (message: unknown) => void children.push((message as { process: ChildProcess }).process);
  subscribe("child_process", onSpawn);
  t.after(() => unsubscribe("child_process", onSpawn));
  const logger = { ...silentLogger, warn: t.mock.fn() };
  const table = await KvDiskTable.open(directory, { ...LATER, env: { logger, now: () => 0 } });
  await table.close();
  assert.ok(!table.isUnchecked);
  assert.deepEqual(
    children.map(({ spawnargs }) => spawnargs.slice(2)),
    [[directory, "abort"]],
  );
  assert.equal(logger.warn.mock.callCount(), 1);

  const db = await openLmdb<Buffer, Buffer>(directory, { keyEncoding: "binary" });
  await db.put(toLmdbKey("3"), Buffer.from(db.get(toLmdbKey("3")) ?? []).fill("y", 100, 101));
  await db.close();
  writeFileSync(join(directory, "in-use"), "");
  await assert.rejects(KvDiskTable.open(directory, LATER), { code: "DL_ERR_LOGDB_CORRUPT", message: /checksum/ });
});
