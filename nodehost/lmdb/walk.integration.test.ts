/**
 * Which failures the walk counts as damage. nodehost/objects/state/disk-machine.integration.test.ts damages the pages
 * of a real table.
 */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { readdir, readFile, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { LIMITS } from "../../shared/limits.js";
import { tempDir } from "../../test/kit/temp.js";
import { openCheckedLmdb, openLmdb, verifyLmdbInChildProcess } from "./index.js";
import { LmdbCheckProgressLine } from "./walk-steps.js";

const PAGE_BYTES = 4096;

/** Positions of the fields in a meta page, in units of 8 bytes from byte 16 on. */
const FREE_ROOT = 9;
const TRANSACTION = 17;

/** Creates an environment with free pages. */
async function environment(): Promise<string> {
  const directory = await tempDir();
  const db = await openLmdb<Uint8Array, string>(directory);
  for (let round = 0; round < 20; round++) {
    db.transactionSync(() => {
      for (let key = 0; key < 40; key++) db.putSync(`k${key}`, new Uint8Array(200).fill(round));
    });
  }
  await db.close();
  return directory;
}

/** Overwrites the list of free pages, which reads never use. */
async function damageFreePages(directory: string): Promise<void> {
  const file = join(directory, "data.mdb");
  const bytes = await readFile(file);
  const field = (page: number, at: number): number => Number(bytes.readBigUInt64LE(page * PAGE_BYTES + 16 + 8 * at));
  const root = field(field(0, TRANSACTION) > field(1, TRANSACTION) ? 0 : 1, FREE_ROOT);
  assert.ok(root > 1 && root < bytes.length / PAGE_BYTES, `page ${root}`);
  bytes.fill(0xff, root * PAGE_BYTES + 16, (root + 1) * PAGE_BYTES);
  await writeFile(file, bytes);
}

function setVariable(t: TestContext, name: string, value: string): void {
  const before = process.env[name];
  t.after(() => {
    if (before === undefined) delete process.env[name];
    else process.env[name] = before;
  });
  process.env[name] = value;
}

/** Makes a shell script stand in for Node. `"$node" "$@"` in it runs the real child. */
async function replaceNode(t: TestContext, script: string): Promise<void> {
  const { execPath } = process;
  const path = join(await tempDir(), "node");
  await writeFile(path, `#!/bin/sh\nnode='${execPath}'\n${script}\n`, { mode: 0o700 });
  t.after(() => {
    process.execPath = execPath;
  });
  process.execPath = path;
}

async function preload(t: TestContext, code: string): Promise<void> {
  const path = join(await tempDir(), "preload.cjs");
  await writeFile(path, code);
  setVariable(t, "NODE_OPTIONS", `--require ${JSON.stringify(path)}`);
}

for (const hasTmp of [true, false]) {
  test(`damaged free pages are found ${hasTmp ? "with" : "without"} a directory for temporary files`, async (t) => {
    const directory = await environment();
    if (!hasTmp) setVariable(t, "TMPDIR", join(directory, "nothing"));
    await verifyLmdbInChildProcess(directory);
    await damageFreePages(directory);
    await assert.rejects(verifyLmdbInChildProcess(directory), { code: "DL_ERR_LOGDB_CORRUPT" });
    assert.deepEqual((await readdir(directory)).sort(), ["data.mdb", "lock.mdb"]);
  });
}

test("damaged free pages are found in a file that is too large to copy, and a healthy file is left unchanged", async () => {
  const directory = await environment();
  const file = join(directory, "data.mdb");
  const before = await readFile(file);
  const walkLarge = () =>
    truncate(file, LIMITS.lmdbCopyBytesMax + PAGE_BYTES).then(() => verifyLmdbInChildProcess(directory));
  await walkLarge();
  await truncate(file, before.length);
  assert.ok(before.equals(await readFile(file)));
  await damageFreePages(directory);
  await assert.rejects(walkLarge(), { code: "DL_ERR_LOGDB_CORRUPT" });
});

test("the child does not run the preloads of the application", async (t) => {
  const directory = await environment();
  await preload(t, "process.abort();");
  await verifyLmdbInChildProcess(directory);
});

test("a child that cannot start without the preloads gets them, and exits despite their timers", async (t) => {
  const directory = await environment();
  await preload(t, "setInterval(() => {}, 1000); console.log('an agent');");
  await replaceNode(t, '[ -n "$NODE_OPTIONS" ] && exec "$node" "$@"');
  await verifyLmdbInChildProcess(directory);
  await damageFreePages(directory);
  await assert.rejects(verifyLmdbInChildProcess(directory), { code: "DL_ERR_LOGDB_CORRUPT" });
});

const BEGIN = `printf '${LmdbCheckProgressLine.Begun}'`;
const NO_FINDINGS = {
  "fails before it begins": "exit 1",
  "crashes before it begins": "kill -SEGV $$",
  "exits without having looked": "exit 0",
  "is killed from outside": `${BEGIN}; kill -KILL $$`,
  "is refused by the system": 'exec "$node" "$1" "$2/gone" "$3"',
};
for (const [what, script] of Object.entries(NO_FINDINGS)) {
  test(`a child that ${what} does not count as damage`, async (t) => {
    const directory = await environment();
    await replaceNode(t, script);
    await assert.rejects(verifyLmdbInChildProcess(directory), {
      code: "DL_ERR_STORAGE_FAILED",
      message: /could not be checked/,
    });
  });
}

test("the original is read if the copy cannot be used", async (t) => {
  const directory = await environment();
  await replaceNode(t, `[ "$3" = read ] && exec "$node" "$@"; ${BEGIN}; printf '${LmdbCheckProgressLine.Hindered}'`);
  await verifyLmdbInChildProcess(directory);
});

test("an environment is marked before its first read, so that a crash in it is followed by a check", async () => {
  const directory = await environment();
  const opened = await openCheckedLmdb(directory, async (lmdb) => ({
    lmdb,
    isMarked: existsSync(join(directory, "in-use")),
  }));
  await opened.lmdb.close();
  assert.ok(opened.isMarked);
});
