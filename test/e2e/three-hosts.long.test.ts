/**
 * Three hosts without masters. One is killed while clients write, and writes continue. It returns on its old data after
 * the others have compacted the log entries it lacks, and catches up by snapshot. Every acknowledged write must be on
 * every replica exactly once.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DemoLoad } from "../../deploy/cli/demo/demo-load.js";
import { HostInfoFetcher } from "../../deploy/cli/demo/demo-verify.js";
import { ShardClient } from "../../shared/client/index.js";
import { awaitFullReplication, awaitWrites, checkAll, describeLoad, limitOf } from "../kit/end-to-end.js";
import { ThreeHosts } from "./kit-three.js";

const SHARDS = [1, 2];
const SNAPSHOT_ENTRIES = 100;

test("a killed host returns, catches up by snapshot, and no acknowledged write is lost", async (t) => {
  const limit = limitOf(t);
  const hosts = await ThreeHosts.start(t);
  await hosts.startReplicas(SHARDS, SNAPSHOT_ENTRIES);
  const views = new HostInfoFetcher();
  const shards = new ShardClient(async () => hosts.addresses());
  const load = new DemoLoad();
  t.after(() => {
    void load.stop();
    shards.close();
    views.close();
  });
  const checked = { load, views, limit, voters: 3, addresses: () => hosts.addresses() };
  await awaitFullReplication(SHARDS, checked);
  load.start(shards, SHARDS);
  await awaitWrites(load, limit, 50);

  const infos = await views.infos(hosts.addresses());
  const victim = infos.findIndex((info) => info.clusterInfo.some((replica) => replica.isLeader));
  assert.ok(victim >= 0, "no host leads");
  await hosts.processes[victim]?.kill();
  hosts.snapshots.length = 0;
  await awaitWrites(load, limit, 3 * SNAPSHOT_ENTRIES);

  await hosts.startHost(victim);
  await limit.until("a snapshot arrived", () => hosts.snapshots.some((text) => text.startsWith(`host-${victim}:`)));
  await awaitWrites(load, limit, 50);
  await checkAll(checked);
  t.diagnostic(describeLoad(load));
});
