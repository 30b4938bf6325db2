/** Sizes of on-disk state machines: read from their directories, a few at a time. */
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { createRealFiles } from "../../shared/files/real-files.js";
import { tempDir } from "../../test/kit/temp.js";
import { MachineDirectories } from "../datadir/machine-directories.js";
import { MachineSizes } from "./machine-sizes.js";

test("the size of a machine is that of its files, and is known after a refresh", async () => {
  const directories = new MachineDirectories(createRealFiles(), await tempDir());
  const sizes = new MachineSizes(directories);
  const keys = Array.from({ length: 10 }, (_, i) => ({ shardId: i + 1, replicaId: 2 }));
  for (const key of keys) {
    const { dataDir } = await directories.prepare(key);
    writeFileSync(join(dataDir, "data"), Buffer.alloc(1_000 * key.shardId));
    mkdirSync(join(dataDir, "index"));
    writeFileSync(join(dataDir, "index", "lock"), Buffer.alloc(5));
    assert.equal(sizes.of(key), 0);
  }
  await sizes.refresh();
  assert.equal(keys.filter((key) => sizes.of(key) > 0).length, 8, "a refresh reads a few");
  await sizes.refresh();
  for (const key of keys) assert.equal(sizes.of(key), 1_000 * key.shardId + 5);
  writeFileSync(join((await directories.prepare({ shardId: 1, replicaId: 2 })).dataDir, "data"), "");
  await sizes.refresh();
  await sizes.refresh();
  assert.equal(sizes.of({ shardId: 1, replicaId: 2 }), 5);
});
