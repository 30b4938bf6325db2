/** Tests backups of shard 0 and other shards: creation, verification, removal of old ones, and reports of failures. */
import assert from "node:assert/strict";
import { readdir, readFile, rm, writeFile } from "node:fs/promises";
import * as path from "node:path";
import { describe, it } from "node:test";
import { NodeHost } from "../../nodehost/index.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { isOpError } from "../../shared/errors.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { codeIs, Deployment } from "../../test/kit/deployment.js";
import { eventually } from "../../test/kit/wait.js";
import { verifyExportByRestoring } from "../backup/index.js";

/** The error code depends on the position of the changed byte. */
function isDamage(error: unknown): boolean {
  return isOpError(error) && (error.code === "DL_ERR_MALFORMED" || error.code === "DL_ERR_LOGDB_CORRUPT");
}

describe("backups", () => {
  it("hold every shard, can be restored, and are pruned; a damaged one is detected", async (t) => {
    const d = await Deployment.open(t, 3);
    const request = { key: "k", app: "kv", voters: 3, count: 2 };
    await eventually("shards are created", () => d.call(MASTER_SERVICE.createShard, request));
    await d.allHealthy();
    await d.put(1, "key", "value");
    const directory = d.pathOf("backups");
    const run = (keep: number) => d.call(MASTER_SERVICE.runBackup, { directory, keep });
    const first = await run(2);
    assert.deepEqual(
      first.entries.map((e) => [e.shardId, e.checked, e.error, (e.index ?? 0) > 0]),
      [0, 1, 2].map((shardId) => [shardId, true, "", true]),
    );
    const shard1 = first.entries.find((e) => e.shardId === 1);
    const { shards } = await d.call(MASTER_SERVICE.listShards, {});
    const members = shards.find((s) => s.shardId === 1)?.replicas ?? [];
    assert.ok(members.some((m) => m.hostId === shard1?.hostId));
    const manifest = JSON.parse(await readFile(path.join(first.directory, "backup.json"), "utf8"));
    assert.deepEqual([manifest.version, manifest.failed, manifest.entries.length], [1, 0, 3]);

    // A run without backup.json counts as interrupted, and is not one of the two runs to keep.
    const second = await run(2);
    await rm(path.join(second.directory, "backup.json"));
    const third = await run(2);
    assert.deepEqual(third.pruned, []);
    const fourth = await run(2);
    assert.deepEqual([...fourth.pruned], [path.basename(second.directory), path.basename(first.directory)]);
    const left = await readdir(path.dirname(fourth.directory));
    assert.deepEqual(left.sort(), [path.basename(third.directory), path.basename(fourth.directory)]);
    const { events } = await d.call(MASTER_SERVICE.listEvents, {});
    assert.equal(events.filter((e) => e.kind === "backup.made").length, 4);

    const ofMasters = () => d.call(MASTER_SERVICE.runBackup, { directory, keep: 1, mastersOnly: true });
    const small = await ofMasters();
    assert.deepEqual(small.pruned, [], "a backup of shard 0 alone replaces no full one");
    assert.deepEqual([...(await ofMasters()).pruned], [path.basename(small.directory)]);

    const open = t.mock.method(NodeHost, "open", () => Promise.reject(new Error("it does not start")));
    const untested = await d.call(MASTER_SERVICE.runBackup, { directory: d.pathOf("untested") });
    open.mock.restore();
    assert.deepEqual(
      untested.entries.map((e) => [e.checked, /it does not start/.test(e.error ?? "")]),
      [0, 1, 2].map((shardId) => [shardId > 0, shardId === 0]),
      "a failed test restore fails shard 0, and no other",
    );
    assert.ok(!(await readdir(untested.directory)).includes("shard-0"));

    const env = createRealEnv();
    for (const shardId of [0, 1]) {
      const from = path.join(fourth.directory, `shard-${shardId}`);
      await verifyExportByRestoring(env, from, shardId);
      const file = path.join(from, "snapshot.dls");
      const bytes = await readFile(file);
      bytes[Math.floor(bytes.length / 2)] = (bytes[Math.floor(bytes.length / 2)] ?? 0) ^ 0xff;
      await writeFile(file, bytes);
      await assert.rejects(verifyExportByRestoring(env, from, shardId), isDamage);
    }

    await assert.rejects(
      d.call(MASTER_SERVICE.runBackup, { directory: "relative" }),
      codeIs("DL_ERR_INVALID_ARGUMENT", /absolute/),
    );
  });
});
