/** The current build opens the tenants that a release wrote, with their limits, replacements and batches. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { KvClient } from "../../nodehost/kv.js";
import { connect } from "../../nodehost/objects.js";
import { MasterClient, ShardClient, ShardRegistry } from "../../shared/client/index.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { tempDir } from "../kit/temp.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { ROOT } from "../repo/scan.js";
import { Build } from "./build.js";
import { releasesWith, unpackPart } from "./pack.js";
import { ACME_LIMITS, APPENDS, type Settings, startServe } from "./tenant-recording.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };

for (const release of releasesWith("tenants")) {
  test(`${release}: tenants keep their data and limits, their backup restores, and a full backup succeeds`, async (t) => {
    // Hooks run in order, so the process is stopped before its directory is removed.
    t.after(() => build.stopAll());
    const top = await tempDir();
    unpackPart(release, "tenants/deployment", top);
    const build = await Build.open(ROOT, top);
    const { api, admin } = await startServe(build, { home: ROOT, top });
    const masters = new MasterClient(admin, undefined, LONG_TIMEOUT);
    t.after(() => masters.close());
    await eventually("the newest level", async () => (await masters.status()).featureLevel === FEATURE_LEVEL_MAX);
    const checkAndWrite = async (keyspace: string, daily: number): Promise<void> => {
      const client = await connect(api, { keyspace, ...LONG_TIMEOUT });
      try {
        const settings = (key: string) => client.object("settings", key) as unknown as Settings;
        assert.deepEqual(await settings("changed").read(), { limits: { daily, weekly: 70 }, note: "" });
        assert.deepEqual(await settings("forgetful").read(), { limits: { daily: 10 } }, "deleted fields stay deleted");
        await settings("changed").change(40);
      } finally {
        await client.close();
      }
    };
    await checkAndWrite("acme", 20);
    assert.partialDeepStrictEqual((await masters.keyspace("acme")).limits, ACME_LIMITS);

    const registry = await ShardRegistry.open([api]);
    const client = new ShardClient(registry);
    try {
      assert.equal(await new KvClient(client, "pairs").append("log", "x"), 2 * APPENDS + 1);
    } finally {
      await client.close();
      registry.close();
    }

    assert.equal((await masters.backup({ to: join(top, "full"), ...LONG_TIMEOUT })).failed, 0);
    await masters.backups.restore({
      from: join(top, "backup"),
      keyspace: "acme",
      replace: true,
      force: true,
      ...LONG_TIMEOUT,
    });
    await checkAndWrite("acme", 20);
  });
}
