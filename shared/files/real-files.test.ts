/** Files and directories that the process creates are accessible to its user only. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import { mkdtemp, rm, stat } from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { openLmdb } from "../../nodehost/lmdb/index.js";
import { createRealFiles, readDiskSpace } from "./real-files.js";

test("directories and files are not readable by other users of the machine", async (t) => {
  const root = await mkdtemp(join(tmpdir(), "drumline-modes-"));
  t.after(() => rm(root, { recursive: true }));
  const files = createRealFiles();
  const [outer, inner, lmdb] = [join(root, "a"), join(root, "a", "b"), join(root, "lmdb")];
  await files.makeDirectory(inner);
  const handle = await files.open(join(inner, "data"), { create: true });
  await handle.close();
  const database = await openLmdb(lmdb);
  await database.close();
  for (const path of [outer, inner, join(inner, "data"), lmdb]) {
    assert.equal((await stat(path)).mode & 0o077, 0, path);
  }
});

test("the space of a disk is counted in fragments", async (t) => {
  const statfs = t.mock.method(fs, "statfs", (_: string, done: (error: null, stats: object) => void) =>
    done(null, { blocks: 100, bfree: 15, bavail: 10, bsize: 1024 * 1024, frsize: 4096 }),
  );
  syncBuiltinESMExports();
  t.after(() => {
    statfs.mock.restore();
    syncBuiltinESMExports();
  });
  assert.deepEqual(await readDiskSpace("."), { freeBytes: 10 * 4096, sizeBytes: 95 * 4096 });
});

test("under Node's permission model, which disables fsync, no directory is made", async (t) => {
  const root = await mkdtemp(join(tmpdir(), "drumline-permission-"));
  t.after(() => rm(root, { recursive: true }));
  const program = `const { createRealFiles } = await import(${JSON.stringify(new URL("real-files.js", import.meta.url))});
    await createRealFiles().makeDirectory(process.argv[1]).catch((error) => console.log(error.code));`;
  const flags = ["--permission", "--allow-fs-read=*", `--allow-fs-write=${root}`, "--input-type=module"];
  const { stdout } = spawnSync(process.execPath, [...flags, "-e", program, join(root, "data")], { encoding: "utf8" });
  assert.deepEqual([stdout, fs.readdirSync(root)], ["DL_ERR_INVALID_OPERATION\n", []]);
});
