/** `--shards auto` on real processes: a keyspace follows its hosts under calls, says why, and ignores a hot key. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { AUTO_SPLIT_BYTES } from "../../master/plan/growth/auto-shards.js";
import { connect } from "../../nodehost/objects.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { limitOf, MAIN, tempDir } from "../kit/end-to-end.js";
import { HANG_MS } from "../kit/wait.js";

const MODULE = `import { defineObject } from "${new URL("../../nodehost/objects.js", import.meta.url)}";

export const Page = defineObject("page", {
  initial: () => ({ text: "", count: 0 }),
  commands: {
    write({ state }, bytes) {
      state.text = String(state.count % 10).repeat(bytes);
      return ++state.count;
    },
  },
});
`;
const KEYS = 12;
const HOT_BYTES = 500_000;
const THINK_MS = 50;

test("a keyspace with automatic shards gets one for each new host, and none for a hot key", async (t) => {
  const limit = limitOf(t);
  const directory = await tempDir();
  const module = join(directory, "pages.mjs");
  writeFileSync(module, MODULE);
  const hostFlags = () => ["--app-module", module];
  const cluster = new LocalCluster({ directory, downAfterMs: 3_000, program: MAIN, hostFlags });
  t.after(() => cluster.stop());
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(1);
  const { control } = cluster;
  const drumline = (line: string) =>
    cluster.run([...line.split(" "), "--master", cluster.masters[0]?.apiAddress ?? ""]);
  await limit.until(
    "the host has raised the level",
    async () => (await control.status()).featureLevel === FEATURE_LEVEL_MAX,
  );
  await drumline("keyspace create main --app pages --shards auto --voters 1 --wait");
  const client = await connect(cluster.hosts[0]?.apiAddress ?? "", { timeoutMs: HANG_MS });
  t.after(() => client.close());
  const counts = new Map<string, number>();
  const write = async (key: string, bytes: number): Promise<void> => {
    const page = client.object("page", key) as unknown as { write(bytes: number): Promise<number> };
    counts.set(key, (counts.get(key) ?? 0) + 1);
    assert.equal(await page.write(bytes), counts.get(key));
  };
  const shards = () => limit.until("the masters answer", async () => (await control.keyspace("main")).shards);

  // The log of the hot key is larger than a shard that is split.
  for (let bytes = 0; bytes < 1.5 * AUTO_SPLIT_BYTES; bytes += HOT_BYTES) await write("hot", HOT_BYTES);
  await write("last", 2 * HOT_BYTES);
  const size = await limit.until("the shard reports its size", async () => {
    const { sizeBytes } = await control.shard(1);
    return sizeBytes > 2 * HOT_BYTES ? sizeBytes : undefined;
  });
  assert.ok(size < AUTO_SPLIT_BYTES / 10, `${size}`);
  assert.deepEqual(await shards().then((all) => all.map(({ shardId }) => shardId)), [1]);

  let isGrowing = true;
  const calling = (async () => {
    for (let at = 0; isGrowing; at++) await Promise.all([write(`${at % KEYS}`, 1), sleep(THINK_MS)]);
  })();
  const grow = async (): Promise<void> => {
    await cluster.startHosts(2);
    await limit.until("each host leads one shard, and the masters are idle", async () => {
      const keyspace = await control.keyspace("main");
      const led = await Promise.all(keyspace.shards.map(({ shardId }) => control.shard(shardId)));
      assert.equal(
        new Set(led.flatMap(({ replicas }) => replicas.find(({ isLeader }) => isLeader)?.hostId ?? [])).size,
        3,
      );
      assert.equal(keyspace.growth, undefined);
      const { actions, notDone } = await control.plan();
      assert.deepEqual([actions, notDone], [[], []]);
      return true;
    });
  };
  await Promise.all([calling, grow().finally(() => (isGrowing = false))]);
  for (const key of counts.keys()) await write(key, 1);
  assert.equal((await shards()).length, 3);
  const events = await limit.until("the events", () => control.events());
  assert.equal(events.filter(({ kind }) => kind === "shard.split").length, 2);
  assert.ok(events.some(({ text }) => /split: .*there are 3 hosts for 2 shards/.test(text)));
  const body = await (await fetch(`http://${cluster.masters[0]?.httpAddress}/api/keyspaces`)).text();
  assert.match(body, /"isAuto":true,"growth":""/);
  const metrics = await (await fetch(`http://${cluster.masters[0]?.httpAddress}/metrics`)).text();
  assert.match(metrics, /^drumline_master_shards_retired 2$/m);
  assert.match(metrics, /^drumline_master_split_open_seconds 0$/m);
});
