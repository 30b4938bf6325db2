/**
 * A shard that lost two of its three hosts permanently. The masters only report this. The operator shrinks the shard to
 * the survivor, or imports an export under a new replica id. The masters then accept the forced membership and bring
 * the shard back to three voters on other hosts; old members that return are stopped. Uses real processes and the
 * command line.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { votersIfFullyReplicated } from "../../deploy/cli/demo/demo-verify.js";
import type { LocalClusterNode } from "../../deploy/cli/local/local-cluster.js";
import { decodeKvAnswer, encodeKvQuery, encodeKvText } from "../../nodehost/apps/index.js";
import { awaitFullReplication, awaitWrites, checkAll, limitOf } from "../kit/end-to-end.js";
import { LoadedCluster } from "./kit-cluster.js";

/** Long enough to kill two hosts before the masters replace the first one. */
const DOWN_AFTER_MS = 20_000;
/** Three silent hosts must be less than half, or the masters would treat them as a large outage. */
const HOSTS = 7;
/** An unused id, far above those that masters assign. */
const IMPORTED_ID = 1000;

/** Hosts of the shard's voters; the last one is the leader's. */
async function hostsOf(
  loaded: LoadedCluster,
  shardId: number,
): Promise<[LocalClusterNode, LocalClusterNode, LocalClusterNode]> {
  const placed = votersIfFullyReplicated(shardId, 3, await loaded.views.infos(loaded.addresses()));
  assert.ok(typeof placed !== "string", String(placed));
  placed.sort((a, b) => Number(a.replica.isLeader) - Number(b.replica.isLeader));
  const [first, second, third] = placed.map(({ hostId }) => loaded.cluster.host(hostId));
  assert.ok(first !== undefined && second !== undefined && third !== undefined);
  return [first, second, third];
}

async function awaitQuorumLost(loaded: LoadedCluster, shardId: number): Promise<void> {
  await loaded.limit.until(`masters show that shard ${shardId} lost its quorum`, async () => {
    const row = (await loaded.cluster.control.shards()).find((shard) => shard.shardId === shardId);
    if (row?.reason?.startsWith("quorum lost") !== true) throw new Error(`it is ${row?.state}: ${row?.reason}`);
    return row.state === "unavailable";
  });
}

interface Forced {
  readonly done: boolean;
  readonly after: { readonly lineage: number; readonly voters: Record<string, string> };
}

function forcedOf(text: string): Forced {
  const parsed: Forced = JSON.parse(text);
  return parsed;
}

/** Runs `drumline data …` first as a plan, then with --yes. */
async function byHand(loaded: LoadedCluster, args: readonly string[]): Promise<Forced> {
  const planned = forcedOf(await loaded.cluster.run(["--json", "data", ...args, "--dry-run"]));
  assert.equal(planned.done, false);
  const forced = forcedOf(await loaded.cluster.run(["--json", "data", ...args, "--yes"]));
  assert.deepEqual(forced, { ...planned, done: true });
  return forced;
}

/** Reads linearizably through `host`. */
async function storedValue(loaded: LoadedCluster, host: LocalClusterNode, key: string): Promise<string | undefined> {
  const [shardId = 0] = loaded.shardIds;
  const query = encodeKvQuery({ op: "get", key: encodeKvText(key) });
  const answer = await loaded.views.client(host.apiAddress).read(shardId, query);
  assert.ok(answer !== undefined);
  const { found, bytes } = decodeKvAnswer(answer);
  return found ? new TextDecoder().decode(bytes) : undefined;
}

async function awaitRepaired(loaded: LoadedCluster, shardId: number, lineage: number): Promise<void> {
  await awaitFullReplication([shardId], loaded);
  await loaded.limit.until(`masters see shard ${shardId} healthy`, async () => {
    const row = (await loaded.cluster.control.shards()).find((shard) => shard.shardId === shardId);
    if (row?.state !== "healthy") throw new Error(`it is ${row?.state}: ${row?.reason}`);
    assert.equal(row.lineage, lineage);
    return true;
  });
}

test("a shard that lost two of three hosts is recovered manually, and masters repair it", async (t) => {
  const limit = limitOf(t);
  const plan = { limit, hosts: HOSTS, shards: 1, downAfterMs: DOWN_AFTER_MS };
  const loaded = await LoadedCluster.start(t, plan);
  const { cluster, load, views } = loaded;
  const [shardId = 0] = loaded.shardIds;
  await loaded.awaitCalm();
  await awaitWrites(load, limit, 50);

  await t.test("shrinkToSurvivors: no acknowledged write is lost, the masters add two voters", async () => {
    const [survivor, ...lost] = await hostsOf(loaded, shardId);
    // One after the other: the survivor's log must contain the write acknowledged between the two kills, and so
    // everything before it.
    await lost[0].process.kill();
    await awaitWrites(load, limit, 1);
    await lost[1].process.kill();
    await awaitQuorumLost(loaded, shardId);
    assert.equal(await survivor.process.stop(), true);
    const { after } = await byHand(loaded, ["shrink", "--data", survivor.dataDir, "--shard", String(shardId)]);
    assert.equal(after.lineage, 1);
    assert.deepEqual(Object.values(after.voters), [survivor.hostId]);
    await cluster.restartHost(survivor);
    await awaitWrites(load, limit, 20);
    await awaitRepaired(loaded, shardId, 1);
    for (const host of await hostsOf(loaded, shardId)) assert.ok(!lost.includes(host));

    for (const host of lost) await cluster.restartHost(host);
    await limit.until("the old members are stopped", async () => {
      const infos = await views.infos(lost.map((host) => host.apiAddress));
      const runs = infos.flatMap((info) => info.clusterInfo).filter((r) => r.shardId === shardId && r.fault === "");
      if (runs.length > 0) throw new Error(`${runs.length} run`);
      return true;
    });
    await awaitWrites(load, limit, 20);
    await checkAll(loaded);
  });

  await t.test("importSnapshot: the state of the export under a new id, the masters add two voters", async () => {
    const kv = (...words: string[]): Promise<string> => cluster.run(["--config", cluster.configPath, "kv", ...words]);
    const [host, ...lost] = await hostsOf(loaded, shardId);
    const exported = join(host.dataDir, "..", "exported");
    await kv("put", String(shardId), "before", "kept");
    const at = ["--config", cluster.configPath, "shard", "export", String(shardId), "--to", exported];
    await cluster.run(at);
    await kv("put", String(shardId), "behind", "lost by design");
    for (const one of lost) await one.process.kill();
    await awaitQuorumLost(loaded, shardId);
    assert.equal(await host.process.stop(), true);
    const where = ["--data", host.dataDir, "--from", exported, "--replace"];
    const who = ["--replica", String(IMPORTED_ID), "--members", `${IMPORTED_ID}=${host.hostId}`];
    const { after } = await byHand(loaded, ["import", ...where, ...who]);
    assert.equal(after.lineage, 2);
    await cluster.restartHost(host);
    await awaitRepaired(loaded, shardId, 2);
    assert.equal(await storedValue(loaded, host, "before"), "kept");
    assert.equal(await storedValue(loaded, host, "behind"), undefined);
    for (const one of await hostsOf(loaded, shardId)) assert.ok(!lost.includes(one));
    const [info] = await views.infos([host.apiAddress]);
    const here = info?.clusterInfo.filter((replica) => replica.shardId === shardId);
    assert.deepEqual(
      here?.map(({ replicaId }) => replicaId),
      [IMPORTED_ID],
    );
  });
});
