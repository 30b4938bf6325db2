/** Metrics of a host, on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FEATURE_LEVEL_MAX } from "../../../shared/types/features.js";
import { SHARD, SimCluster } from "../../../test/sim/hosts/sim-cluster.js";
import { type NodeHost, VERSION } from "../../index.js";

function numbersOf(host: NodeHost): Map<string, number> {
  const lines = host.writeHealthMetrics().split("\n");
  const samples = lines.filter((line) => line !== "" && !line.startsWith("#")).map((line) => line.split(" "));
  return new Map(samples.map(([name = "", value]) => [name, Number(value)]));
}

test("latencies, queues, log, network and events are counted, and replicas only on request", async () => {
  const listeners = { leaderUpdated: (): void => {} };
  const cluster = await SimCluster.open({ hostOptions: ({ number }) => ({ listeners, shardMetrics: number === 0 }) });
  const { world } = cluster;
  await cluster.startKv(3, { compactionOverhead: 1 });
  const at = await cluster.leader();
  const before = numbersOf(cluster.host(at));
  for (let i = 0; i < 20; i++) await cluster.put(at, `k${i}`, "x");
  for (let i = 0; i < 5; i++) await cluster.get(at, "k1");
  await world.until(cluster.host(at).syncRequestSnapshot(SHARD));
  const after = numbersOf(cluster.host(at));
  const of = (name: string): number => after.get(name) ?? Number.NaN;
  const grew = (name: string): number => of(name) - (before.get(name) ?? 0);
  for (const name of ["propose", "commit", "apply"]) assert.equal(grew(`drumline_${name}_seconds_count`), 20, name);
  assert.ok(of("drumline_propose_seconds_sum") >= of("drumline_commit_seconds_sum"));
  assert.ok(of("drumline_commit_seconds_sum") > 0, "a round trip and a disk write take time");
  assert.ok(grew("drumline_read_index_seconds_count") >= 5);
  assert.equal(grew("drumline_snapshot_save_seconds_count"), 1);
  assert.ok(grew("drumline_log_appends_total") >= 20);
  assert.ok(grew("drumline_transport_message_send_success_total") >= 40);
  assert.deepEqual([of("drumline_replicas"), of("drumline_leaders"), of("drumline_replicas_faulty")], [1, 1, 0]);
  const build = `drumline_build_info{version="${VERSION}",level="${FEATURE_LEVEL_MAX}"}`;
  assert.equal(of(build), 1);
  assert.deepEqual([of("drumline_open_proposals"), of("drumline_apply_lag_entries")], [0, 0]);
  assert.ok(of("drumline_events_delivered_total") > 0);
  const labels = `{shardid="${SHARD}",replicaid="1"}`;
  const first = numbersOf(cluster.host(0));
  assert.equal(first.get(`drumline_raftnode_has_leader${labels}`), 1);
  assert.equal(first.get(`drumline_raftnode_term${labels}`), cluster.host(0).stats(SHARD).term);
  assert.equal(first.get(`drumline_raftnode_proposal_dropped_total${labels}`), 0);
  assert.equal(first.get(`drumline_raftnode_replication_rejected_total${labels}`), 0);
  assert.equal(
    [...numbersOf(cluster.host(1)).keys()].some((name) => name.includes("raftnode")),
    false,
  );
  assert.equal(cluster.host(0).stats(SHARD).machineKind, "concurrent");
  await cluster.close();
});

test("proposals that cannot be appended count as dropped; a lost sample does not block later ones", async () => {
  const cluster = await SimCluster.open({ hostOptions: () => ({ shardMetrics: true }) }, 3);
  const { world } = cluster;
  const at = await cluster.leader();
  await cluster.put(at, "a", "1");
  const alone = (at + 1) % 3;
  const name = `drumline_raftnode_proposal_dropped_total{shardid="${SHARD}",replicaid="${alone + 1}"}`;
  for (const { number } of cluster.machines) if (number !== alone) cluster.crash(number);
  await world.run(3_000);
  const host = cluster.host(alone);
  const campaigns = `drumline_raftnode_campaign_launched_total{shardid="${SHARD}",replicaid="${alone + 1}"}`;
  assert.ok((numbersOf(host).get(campaigns) ?? 0) > 1, "it asks for votes again and again");
  const session = host.getNoOPSession(SHARD);
  const { code } = await world.until(host.propose(session, new Uint8Array(1), { timeoutMs: 100 }).completed);
  assert.equal(code, "dropped");
  assert.equal(numbersOf(host).get(name), 1);
  for (const number of [at, (at + 2) % 3]) await world.until(cluster.openHost(number));
  for (const number of [at, (at + 2) % 3]) {
    await world.until(cluster.host(number).restartReplica(SHARD, number + 1, new Map([["kv", cluster.appOf(number)]])));
  }
  await world.run(11_000);
  const before = numbersOf(host).get("drumline_propose_seconds_count") ?? 0;
  await cluster.put(alone, "b", "1");
  assert.equal(numbersOf(host).get("drumline_propose_seconds_count"), before + 1);
  await cluster.close();
});

for (const role of ["leader", "follower"]) {
  test(`the ${role} of a quiesced shard counts as leaderless while the other hosts are dead`, async () => {
    const cluster = await SimCluster.open({}, 3);
    const { world } = cluster;
    const alone = ((await cluster.leader()) + (role === "leader" ? 0 : 1)) % 3;
    const others = [(alone + 1) % 3, (alone + 2) % 3];
    const gauges = (): unknown[] =>
      ["resting", "leaderless"].map((name) => numbersOf(cluster.host(alone)).get(`drumline_replicas_${name}`));
    await world.run(30_000);
    assert.deepEqual(gauges(), [1, 0]);
    for (const number of others) cluster.crash(number);
    await world.run(15_000);
    assert.deepEqual(gauges(), [0, 1]);
    for (const number of others) {
      const host = await world.until(cluster.openHost(number));
      await world.until(host.restartReplica(SHARD, number + 1, new Map([["kv", cluster.appOf(number)]])));
    }
    await world.run(30_000);
    assert.deepEqual(gauges(), [1, 0]);
    await cluster.close();
  });
}
