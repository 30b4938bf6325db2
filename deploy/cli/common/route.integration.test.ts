/** Tests that commands reach the last host of a shard. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { runCaptured } from "../../../test/kit/backups.js";
import { Deployment } from "../../../test/kit/deployment.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";

test("with two of three hosts gone, --stale reaches the survivor, and other reads name the quorum", async (t) => {
  const d = await Deployment.open(t, 3);
  await eventually("a shard", () => d.call(MASTER_SERVICE.createShard, { app: "kv", voters: 3, name: "orders" }));
  await d.allHealthy();
  await d.put(1, "key", "value");
  await eventually(
    "all replicas have the write",
    () => new Set([...d.hosts.values()].map((host) => host.getShardInfo(1).applied)).size === 1,
  );
  // The survivor is the replica that the masters list last among the followers.
  const followers = [...d.hosts].filter(([, host]) => !host.getShardInfo(1).isLeader);
  followers.sort(([, a], [, b]) => b.getShardInfo(1).replicaId - a.getShardInfo(1).replicaId);
  const [kept, survivor] = followers[0] ?? assert.fail();
  await Promise.all([0, 1, 2].filter((i) => i !== kept).map((i) => d.closeHost(i)));
  await eventually("no leader is known", () => survivor.getLeaderId(1) === undefined);

  const masters = d.members.map(({ apiAddress }) => apiAddress).join(",");
  const run = (...args: string[]) => runCaptured("--master", masters, "--timeout", `${HANG_MS}ms`, ...args);
  const read = await run("kv", "get", "orders", "key", "--stale", "--json");
  assert.match(read.out, /"value":"value"/, read.err);
  const exporting = ["shard", "export", "orders", "--to", d.pathOf("export")];
  assert.match((await run(...exporting)).err, /no quorum.*--stale/);
  const { out, err } = await run(...exporting, "--stale");
  assert.ok(out.includes(`on the host at ${survivor.apiAddress}`), err);
});
