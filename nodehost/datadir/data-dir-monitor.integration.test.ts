/** A host whose files are deleted while it runs: it stops with an error, and reports to the masters until then. */
import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { createRealFiles } from "../../shared/files/real-files.js";
import { Hosts, KV } from "../../test/kit/hosts.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually } from "../../test/kit/wait.js";
import { DiskSpaceMeter } from "../agent/disk-space-meter.js";
import { isOpError } from "../index.js";

for (const part of ["", "wal"]) {
  test(`a host stops when ${part === "" ? "its directory" : "the directory of its log"} is removed`, async (t) => {
    const fatal: unknown[] = [];
    const cluster = await Hosts.open(t, 1, { onFatal: (error) => fatal.push(error) });
    await cluster.startKv(1);
    await cluster.put(0, "a", "1");
    const directory = join(cluster.dataDir(0), part);
    await rm(directory, { recursive: true });
    const [error] = await eventually("it ends", () => (fatal.length > 0 ? fatal : undefined));
    assert.ok(isOpError(error), String(error));
    assert.equal(error.code, "DL_ERR_DATA_LOST");
    assert.ok(error.message.includes(`${directory}`) && error.message.includes("was removed while this host ran"));
    const again = cluster.host(0).startApp(new Map(), true, KV, { shardId: 2, replicaId: 1 });
    await assert.rejects(again, { code: "DL_ERR_CLOSED" });
  });
}

test("reports continue with the last known free space", async () => {
  const dataDir = join(await tempDir(), "data");
  const files = createRealFiles();
  const disk = new DiskSpaceMeter(files, { dataDir });
  await assert.rejects(disk.space(), { code: "ENOENT" });
  await files.makeDirectory(dataDir);
  const { sizeBytes } = await disk.space();
  assert.ok(sizeBytes > 0);
  await rm(dataDir, { recursive: true });
  assert.equal((await disk.space()).sizeBytes, sizeBytes);
});
