/** The check of an environment in use, with the records of kv-disk. */
import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { closeSync, openSync, readFileSync, writeFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { pathToFileURL } from "node:url";
import { silentLogger } from "../../shared/env/env.js";
import { tempDir } from "../../test/kit/temp.js";
import { toLmdbKey } from "../apps/kv-disk/pair-codec.js";
import { KvDiskTable } from "../apps/kv-disk/pair-table.js";
import { openCheckedLmdb, openLmdb } from "./index.js";
import { LmdbCheckProgressLine } from "./walk-steps.js";

const NEVER = new AbortController().signal;
const PAGE_BYTES = 4_096;
const LEAF = 2;
const BRANCH = 1;

async function filled(t: TestContext, shared = {}, name = "table") {
  const directory = join(await tempDir(), name);
  const table = await KvDiskTable.open(directory, { env: { logger: silentLogger, now: () => 0, shared } });
  t.after(() => table.close());
  const put = async (from: number, count: number, value: string): Promise<void> => {
    for (let n = from; n < from + count; n++) table.set(`key ${1_000 + n}`, value, Buffer.from(value));
    await table.applied(table.index + 1);
    await table.flush();
  };
  await put(0, 300, "v".repeat(100));
  return { directory, table, put };
}

/** Changes each page of this kind in place. */
function changePages(directory: string, kind: number, change: (page: Buffer) => void): void {
  const file = join(directory, "data.mdb");
  const bytes = readFileSync(file);
  const descriptor = openSync(file, "r+");
  for (let at = 2 * PAGE_BYTES; at < bytes.length; at += PAGE_BYTES) {
    const page = bytes.subarray(at, at + PAGE_BYTES);
    if ((page.readUInt16LE(18) & 0xf) !== kind) continue;
    change(page);
    writeSync(descriptor, page, 0, PAGE_BYTES, at);
  }
  closeSync(descriptor);
}

test("a table that grows during its check passes it", async (t) => {
  const { table, put } = await filled(t);
  await put(300, 200, "w".repeat(50_000));
  let isDone = false;
  const checked = table.check(NEVER).finally(() => {
    isDone = true;
  });
  for (let n = 500; !isDone; n += 5) await put(n % 1_500, 5, "x".repeat(20_000));
  await checked;
});

// `readline` ends a line at U+2028 and U+2029 too.
test("a table passes its check if its path contains line separators", async (t) => {
  const { table } = await filled(t, {}, "a\u2028b\u2029c\nd");
  await table.check(NEVER);
});

test("consecutive checks share one child, which sees the current content of each file", async (t) => {
  const host = {};
  const [one, other] = [await filled(t, host), await filled(t, host)];
  await one.table.check(NEVER);
  const onSpawn = t.mock.fn();
  subscribe("child_process", onSpawn);
  t.after(() => unsubscribe("child_process", onSpawn));
  for (let n = 0; n < 20; n++) await (n % 2 === 0 ? one : other).table.check(NEVER);
  assert.equal(onSpawn.mock.callCount(), 0);
  changePages(one.directory, LEAF, (page) => page.fill(0xfe, 24));
  await assert.rejects(one.table.check(NEVER), { code: "DL_ERR_LOGDB_CORRUPT" });
  assert.equal(onSpawn.mock.callCount(), 1, "a new child confirms the damage");
  await other.table.check(NEVER);
});

test("pages that crash their reader count as damage, and crash only the child", async (t) => {
  const { directory, table } = await filled(t);
  changePages(directory, LEAF, (page) => page.fill(0xfe, 24));
  await assert.rejects(table.check(NEVER), { code: "DL_ERR_LOGDB_CORRUPT" });
});

test("a changed key of an inner page is damage, although all records have their checksums", async (t) => {
  const { directory, table } = await filled(t);
  changePages(directory, BRANCH, (page) => page.write("key 9", page.indexOf("key 1")));
  await assert.rejects(table.check(NEVER), { code: "DL_ERR_LOGDB_CORRUPT", message: /not found by its key/ });
});

test("a record that has vanished is damage", async (t) => {
  const { directory, table } = await filled(t);
  const db = await openLmdb<Buffer, Buffer>(directory, { keyEncoding: "binary" });
  await db.remove(toLmdbKey("key 1007"));
  await db.close();
  await assert.rejects(table.check(NEVER), { code: "DL_ERR_LOGDB_CORRUPT", message: /299 are there, 300 should be/ });
  const view = table.view();
  assert.throws(() => [...view.pairs()], { code: "DL_ERR_LOGDB_CORRUPT" }, "a copy finds it, too");
  view.close();
});

test("closing cancels a check, and a child that is killed from outside does not count as damage", async () => {
  const directory = await tempDir();
  const program = join(directory, "check.cjs");
  const lmdb = await openCheckedLmdb(directory, async (opened) => opened, { checkProgram: pathToFileURL(program) });
  const check = (code: string): Promise<void> => {
    writeFileSync(program, `require("fs").writeSync(1, ${JSON.stringify(LmdbCheckProgressLine.Begun)}); ${code}`);
    return lmdb.check?.(NEVER) ?? assert.fail();
  };
  await assert.rejects(check("process.kill(process.pid, 'SIGKILL')"), { code: "DL_ERR_STORAGE_FAILED" });
  await assert.rejects(check("process.kill(process.pid, 'SIGSEGV')"), { code: "DL_ERR_LOGDB_CORRUPT" });
  const endless = assert.rejects(check("setInterval(() => {}, 1000)"), { code: "DL_ERR_CANCELED" });
  await lmdb.close();
  await endless;
});
