/**
 * Records tenants with limits, a replaced keyspace and batches of `kv`, all written by the package of a release:
 *
 *   node dist/test/compat/record-tenants.js RELEASE
 */
import assert from "node:assert/strict";
import { renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { eventually, HANG_MS } from "../kit/wait.js";
import { Build, exportUrl } from "./build.js";
import { oldBuild } from "./old-build.js";
import { recordPart } from "./pack.js";
import { ACME_LIMITS, APPENDS, type Settings, startServe } from "./tenant-recording.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };

const release = process.argv[2] ?? assert.fail("usage: record-tenants.js RELEASE");
const old = await oldBuild(release);
const { HostClient, MasterClient, ShardClient } = await old.client();
const { KvClient }: typeof import("../../nodehost/kv.js") = await import(exportUrl(old.home, "drumline/kv"));

await recordPart({ release, part: "tenants", names: ["deployment"] }, async (top) => {
  const build = await Build.open(old.home, top);
  const { api, admin } = await startServe(build, { home: old.home, top });
  const masters = new MasterClient(admin, undefined, LONG_TIMEOUT);
  await masters.createKeyspace("acme", { app: "main", shards: 1, voters: 1, ...ACME_LIMITS });
  await masters.waitForKeyspace("acme", LONG_TIMEOUT);
  const acme = await (await old.objects()).connect(api, { keyspace: "acme", ...LONG_TIMEOUT });
  const settings = (key: string) => acme.object("settings", key) as unknown as Settings;
  await settings("changed").change(20);
  await settings("forgetful").forget();
  const { directory } = await masters.backup({ to: join(top, "backups"), keyspace: "acme", ...LONG_TIMEOUT });
  await settings("changed").change(30);
  await masters.backups.restore({ from: directory, keyspace: "acme", replace: true, ...LONG_TIMEOUT });
  await acme.close();

  const shardId = await masters.createShard({ app: "kv", name: "pairs", voters: 1, maxBytes: "1MB" });
  await masters.waitForShards([shardId], LONG_TIMEOUT);
  const [client, host] = [new ShardClient(async () => [api]), new HostClient(api)];
  const append = () =>
    Promise.all(Array.from({ length: APPENDS }, () => new KvClient(client, shardId).append("log", "x")));
  await append();
  await eventually("a snapshot", () => host.requestSnapshot(shardId, { compactionOverhead: 1 }, LONG_TIMEOUT));
  await append();
  // The client is closed last, so that its session stays open in the shard.
  await build.stopAll();
  for (const closed of [client, host, masters]) await closed.close();
  renameSync(directory, join(top, "backup"));
  for (const name of ["backups", "main.mjs", "serve.log"]) rmSync(join(top, name), { recursive: true });
});
