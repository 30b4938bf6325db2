/** Expiry of sessions on a host that the command line has started. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { CREATE_SHARDS_TIMEOUT_MS, LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { encodeKvCommand, encodeKvText } from "../../nodehost/apps/index.js";
import { HostClient, ShardClient } from "../../shared/client/index.js";
import { limitOf, MAIN, tempDir } from "../kit/end-to-end.js";
import { HANG_MS } from "../kit/wait.js";

test("with --session-timeout an unused session expires, and withSession opens another", async (t) => {
  const limit = limitOf(t);
  const hostFlags = () => ["--session-timeout", "5s"];
  const cluster = new LocalCluster({ directory: await tempDir(), downAfterMs: 60_000, program: MAIN, hostFlags });
  t.after(() => cluster.stop());
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(1);
  const request = { key: "e2e", app: "kv", voters: 1, timeoutMs: CREATE_SHARDS_TIMEOUT_MS };
  const [shardId = 0] = await limit.until("a shard is created", () => cluster.control.createShards(1, request));
  const [host] = cluster.hosts;
  assert.ok(host !== undefined);
  const client = new ShardClient(async () => [host.apiAddress]);
  const direct = new HostClient(host.apiAddress);
  t.after(() => client.close());
  t.after(() => direct.close());

  const longTimeout = { timeoutMs: HANG_MS };
  const renewing = await client.withSession(shardId, longTimeout);
  const session = await direct.openSession(shardId, longTimeout);
  await limit.until("both sessions have expired", async () => {
    const metrics = await (await fetch(`http://${host.httpAddress}/metrics`)).text();
    return Number(/^drumline_sessions_expired_total\S* (\d+)$/m.exec(metrics)?.[1]) >= 2;
  });
  const command = encodeKvCommand({ op: "put", key: encodeKvText("k"), value: encodeKvText("v") });
  await assert.rejects(direct.propose(shardId, command, { ...longTimeout, session }), {
    code: "DL_ERR_SESSION_NOT_FOUND",
  });
  assert.equal((await renewing.propose(command, longTimeout)).value, 0);
});
