/**
 * A host on a real file system that another program fills up. It serves reads, accepts or refuses writes, closes in an
 * orderly way, and continues when space is free.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { kvApp, kvDiskApp } from "../../../nodehost/apps/index.js";
import { type App, NodeHost, noOpSession } from "../../../nodehost/index.js";
import { isOpError } from "../../../shared/errors.js";
import { Hosts, kvPut, SHARD } from "../../kit/hosts.js";
import { type DiskKind, noSmallDisk, SmallDisk } from "../../kit/small-disk.js";
import { eventually, HANG_MS, insist } from "../../kit/wait.js";

const OPTIONS = { skip: noSmallDisk, timeout: HANG_MS };
const VALUE = "x".repeat(5_000);

async function oneHost(t: TestContext, kind: DiskKind, app: App): Promise<{ disk: SmallDisk; hosts: Hosts }> {
  const disk = await SmallDisk.mount(t, kind, 200);
  const hosts = new Hosts(disk.path, { onFatal: (error: unknown) => assert.fail(String(error)) });
  t.after(() => hosts.close());
  const host = await hosts.openHost(0);
  await host.startApp(hosts.members(1), false, app, { shardId: SHARD, replicaId: 1, snapshotEntries: 500 });
  await hosts.put(0, "a", "1");
  return { disk, hosts };
}

/** Returns the error code of a refusal; undefined if the write was acknowledged. */
async function put(host: NodeHost, key: string): Promise<string | undefined> {
  try {
    await host.syncPropose(noOpSession(SHARD), kvPut(key, VALUE), { timeoutMs: 2_000 });
    return undefined;
  } catch (error) {
    if (!isOpError(error)) throw error;
    return error.code;
  }
}

for (const kind of ["ext4", "tmpfs"] as const) {
  for (const app of [kvApp(), kvDiskApp()]) {
    test(
      `${kind}, ${app.name}: a full disk refuses only writes, which resume when there is space`,
      OPTIONS,
      async (t) => {
        const { disk, hosts } = await oneHost(t, kind, app);
        const host = hosts.host(0);
        disk.fill();
        const answers = new Set<string | undefined>();
        for (let i = 0; i < 20_000 && !answers.has("DL_ERR_DISK_FULL"); i++) answers.add(await put(host, `key-${i}`));
        assert.ok(answers.has("DL_ERR_DISK_FULL"), [...answers].join());
        assert.equal(await hosts.get(0, "a"), "1");
        disk.free();
        await eventually("writes continue", async () => (await put(host, "b")) === undefined);
        assert.equal(await hosts.get(0, "b"), VALUE);
        // The snapshot that was due while the disk was full may still be being saved.
        await insist(() => host.syncRequestSnapshot(SHARD));
        disk.fill();
        await hosts.close();
        // A host that closes may free space.
        disk.fill();
        const other = NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir: join(disk.path, "new") });
        await assert.rejects(other, { code: "DL_ERR_DISK_FULL" });
        disk.free();
        const again = await hosts.openHost(0);
        await again.startApp(new Map(), false, app, { shardId: SHARD, replicaId: 1 });
        assert.equal(await hosts.get(0, "b"), VALUE);
      },
    );
  }
}
