/** Tests the restore of shards of which all hosts are lost, on real hosts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { runCli } from "../../deploy/cli/program/program.js";
import { exportedIds, importSnapshot } from "../../nodehost/index.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { codeIs, Deployment } from "../../test/kit/deployment.js";
import { longTest } from "../../test/kit/volume.js";
import { eventually } from "../../test/kit/wait.js";

test("all hosts are lost: one command brings the shards back from a backup, on new hosts", async (t) => {
  const d = await Deployment.open(t, 3);
  const { shardIds } = await d.call(MASTER_SERVICE.createShard, { app: "kv", voters: 3, key: "k", count: 2 });
  await d.allHealthy();
  for (const shardId of shardIds) await d.put(shardId, "key", `value ${shardId}`);
  const { directory } = await d.call(MASTER_SERVICE.runBackup, { directory: d.pathOf("backups") });
  await d.put(1, "late", "lost");
  const restore = (more: object = {}) =>
    d.call(MASTER_SERVICE.restoreShards, { directory, reason: "fire", by: "ann@ops", ...more });
  assert.deepEqual((await restore()).plan, ["no shard has lost all its data"]);
  await assert.rejects(restore({ shardIds: [1] }), codeIs("DL_ERR_REJECTED", /has a leader/));
  await assert.rejects(restore({ directory: "backups" }), codeIs("DL_ERR_INVALID_ARGUMENT", /an absolute path/));

  const lost = [0, 1, 2].map((i) => d.hosts.get(i)?.hostId ?? "");
  for (const i of [0, 1, 2]) await d.closeHost(i);
  const lastModes = async (): Promise<string> => {
    const { events } = await d.call(MASTER_SERVICE.listEvents, {});
    const since = events.findLastIndex(({ kind }) => kind === "backup.made");
    return events.flatMap(({ kind }, at) => (at > since && kind?.startsWith("mode.") ? kind : [])).join(" ");
  };
  await eventually("the masters see a large outage", async () => (await lastModes()).endsWith("mode.observer"));
  const before = await lastModes();
  await Promise.all([3, 4, 5].map((i) => d.openHost(i)));
  // The end of the outage gives silent hosts a new timeout, in which a restore is refused even after a good dry run.
  await eventually("the new hosts have ended the outage", async () => (await lastModes()).length > before.length);
  const plan = await eventually("the shards are known to be lost", async () => {
    const preview = await restore({ dryRun: true });
    return preview.shards.length === 2 ? preview : undefined;
  });
  assert.deepEqual([...plan.lostHosts].sort(), [...lost].sort());

  for (const origin of [{ deploymentId: 4711 }, { createdAtMs: 1 }]) {
    const foreign = restore({ directory: "", shardIds: [1], dryRun: true, uploads: [{ shardId: 1, ...origin }] });
    await assert.rejects(foreign, codeIs("DL_ERR_DEPLOYMENT_MISMATCH", /belongs to another deployment/));
  }

  const masters = d.members.map((m) => m.apiAddress).join(",");
  const command = (...args: string[]) =>
    runCli(["--master", masters, "--timeout", "60s", "restore", "--from", directory, ...args]);
  assert.equal(await command(), 1, "nothing is done without --yes");
  assert.equal(await command("--yes", "--wait", "--reason", "fire"), 0);
  for (const shardId of shardIds) assert.equal(await d.get(shardId, "key"), `value ${shardId}`);
  await d.put(1, "after", "1");
  const shards = await eventually("all replicas are there", async () => {
    const { shards: all } = await d.call(MASTER_SERVICE.listShards, {});
    return all.every((s) => s.state === "healthy" && s.replicas?.length === 3) ? all : undefined;
  });
  assert.ok(shards.every((s) => s.lineage === 1 && !s.replicas?.some((r) => lost.includes(r.hostId ?? ""))));

  // A former member that returns is removed, and changes nothing.
  const old = await d.openHost(0);
  await eventually("the old replicas are stopped", () =>
    old.getNodeHostInfo().clusterInfo.every((c) => c.fault !== ""),
  );
  assert.equal(await d.get(1, "key"), "value 1");
});

longTest("everything is lost, masters and hosts: the deployment begins again from one backup", async (t) => {
  const d = await Deployment.open(t, 3);
  await d.call(MASTER_SERVICE.createShard, { app: "kv", voters: 3, key: "k", name: "orders" });
  await d.allHealthy();
  await d.put(1, "key", "value");
  const { directory } = await d.call(MASTER_SERVICE.runBackup, { directory: d.pathOf("backups") });
  for (const id of [1, 2, 3]) await d.closeMaster(id);
  for (const i of [0, 1, 2]) await d.closeHost(i);

  // The steps of docs/operate/recovery.md.
  const [port = 0] = await freePortTriples(1);
  const raftAddress = `127.0.0.1:${port}`;
  const from = `${directory}/shard-0`;
  const replicaId = Math.max(...(await exportedIds(from))) + 1_000;
  await importSnapshot({ from, dataDir: d.pathOf("rebuilt"), replicaId, members: new Map([[replicaId, raftAddress]]) });
  await d.openMasterAt("rebuilt", raftAddress);
  await Promise.all([3, 4, 5].map((i) => d.openHost(i)));
  const { hosts } = await d.call(MASTER_SERVICE.listHosts, {});
  const lost = hosts.filter((host) => host.labels?.["machine"]?.match(/^m[012]$/)).map((host) => host.hostId ?? "");
  await eventually("the old hosts are taken for lost", async () => {
    const { hosts: all } = await d.call(MASTER_SERVICE.acknowledgeLoss, { hostIds: lost, by: "ann@ops" });
    return all.length === 3;
  });
  await eventually("the masters are confirmed", async () => {
    const { deploymentId, lineage } = await d.call(MASTER_SERVICE.confirmRecovery, { dryRun: true });
    return (await d.call(MASTER_SERVICE.confirmRecovery, { deploymentId, lineage })).confirmed;
  });
  const restored = await eventually("the shard is restored", async () => {
    const { shards } = await d.call(MASTER_SERVICE.restoreShards, { directory, by: "ann@ops" });
    return shards.length === 1 ? shards : undefined;
  });
  assert.equal(restored[0]?.shardId, 1);
  await eventually("it has all its replicas", async () => {
    const { state, replicas } = await d.call(MASTER_SERVICE.getShard, { shardId: 1 });
    return state === "healthy" && replicas.length === 3;
  });
  assert.equal(await d.get(1, "key"), "value");
});
