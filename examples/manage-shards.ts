/**
 * A program that manages its deployment: it creates shards, waits until they are healthy, joins with a host of its own,
 * and moves a replica and its leadership there. `npm run example manage-shards`
 */
import * as path from "node:path";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { NodeHost } from "drumline";
import { MasterClient } from "drumline/client";
import { kvApp } from "drumline/kv";
import { openDeployment } from "./deployment.js";

const LONG_TIMEOUT = { timeoutMs: 60_000 };
const deployment = await openDeployment(fileURLToPath(new URL("./votes-app.js", import.meta.url)));
try {
  const masters = new MasterClient(deployment.master);
  // Without this rule the masters would move replicas to the new host themselves, and could get there first.
  const place = ["balance=off"];
  const shards = await masters.createShards(10, { app: "kv", name: "orders", place, ...LONG_TIMEOUT });
  const healthy = await masters.waitForShards(shards, LONG_TIMEOUT);
  console.log(`${healthy.length} shards are ${healthy[0]?.state}`);

  const dataDir = path.join(deployment.directory, "own-host");
  const own = { raftAddress: "127.0.0.1:0", apiAddress: "127.0.0.1:0", dataDir, apps: [kvApp()] };
  const host = await NodeHost.open({ ...own, master: { nats: deployment.nats } });
  while (!(await masters.hosts()).some(({ hostId }) => hostId === host.hostId)) await setTimeout(200);

  const from = healthy[0]?.replicas.find(({ isLeader }) => !isLeader)?.hostId ?? "";
  const { operationId } = await masters.moveReplica("orders-1", { from, to: host.hostId, ...LONG_TIMEOUT });
  await masters.waitForOperation(operationId, LONG_TIMEOUT);
  await masters.moveLeader("orders-1", host.hostId, LONG_TIMEOUT);
  const { leaderReplicaId, replicas } = await masters.shard("orders-1");
  const leader = replicas.find(({ replicaId }) => replicaId === leaderReplicaId);
  console.log(`this process leads orders-1: ${leader?.hostId === host.hostId}`);
  await host.close();
  masters.close();
} finally {
  await deployment.close();
}
