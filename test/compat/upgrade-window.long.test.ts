/**
 * Servers that are older than the previous release meet the current build. They are refused with instructions for
 * upgrading, and are not harmed: their deployment keeps working, a rollback stays possible, and an upgrade with all
 * processes stopped succeeds.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ShardClient } from "../../shared/client/index.js";
import { FEATURE_LEVEL_MAX, PEER_FEATURE_LEVEL_MIN } from "../../shared/types/features.js";
import { limitOf, MAIN } from "../kit/end-to-end.js";
import { HOSTS, MASTERS, MixedDeployment } from "./deployment.js";
import { outdatedBuild } from "./old-build.js";
import { Writers } from "./writers.js";

const WAYS_FORWARD =
  /runs version 0\.10\.0, .*upgrade all processes to 0\.11 first, or stop all processes and start them/;
const INSTALL = /install version 0\.11 or later/;

test("servers of 0.10 are refused with instructions for upgrading, and their directories stay usable", async (t) => {
  const [limit, { main: old }, writers] = [limitOf(t), await outdatedBuild(), new Writers()];
  const deployment = await MixedDeployment.start(t, old, limit);
  const { control } = deployment;
  const awaitLevel = (level: number) =>
    limit.until(`level ${level}`, async () => (await control.status()).featureLevel === level);
  await awaitLevel(10);
  const shardId = await limit.until("a shard", () => control.createShard({ key: "only", app: "kv" }));
  await deployment.awaitShards();
  const client = new ShardClient(async () => deployment.hostAddresses);
  t.after(() => writers.stop().finally(() => client.close()));
  await writers.start(client, shardId);

  for (const [name, ...others] of [HOSTS, MASTERS]) {
    writers.phase = `${name} too early`;
    await deployment.awaitRefusal(name, MAIN, WAYS_FORWARD);
    await deployment.awaitLog(others, WAYS_FORWARD);
    await writers.awaitAnswers(limit);
    await deployment.replace(name, old);
    await writers.awaitAnswers(limit);
  }
  assert.equal((await control.status()).featureLevel, 10);

  writers.phase = "h3 left behind";
  const upgraded = [...MASTERS, "h1", "h2"] as const;
  await Promise.all(upgraded.map((name) => deployment.kill(name)));
  await Promise.all(upgraded.map((name) => deployment.crash(name, MAIN)));
  await awaitLevel(PEER_FEATURE_LEVEL_MIN);
  await limit.until("status names the way forward", async () => INSTALL.test(await deployment.run(MAIN, "status")));
  await deployment.awaitLog(["h3"], INSTALL);
  await writers.awaitAnswers(limit);
  await deployment.crash("h3", old);
  assert.equal(deployment.storedLevel("h3"), 10);

  writers.phase = "all upgraded";
  await deployment.restart("h3", MAIN);
  await awaitLevel(FEATURE_LEVEL_MAX);
  await deployment.kill("h1");
  await writers.awaitAnswers(limit);
  await writers.stopAndCheck(client);
});
