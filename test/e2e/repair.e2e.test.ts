/**
 * A killed host is replaced under load with a real nats-server. The demo's test does the same with the embedded broker,
 * and also kills the leading master.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { skipWithoutNatsServer, startNatsServer } from "../kit/bus/nats-server.js";
import { awaitStrength, awaitWrites, checkAll, limitOf } from "./kit.js";
import { LoadedCluster } from "./kit-cluster.js";

test("a killed host is replaced, on nats-server", { skip: skipWithoutNatsServer() }, async (t) => {
  const limit = limitOf(t);
  const server = await startNatsServer();
  t.after(() => server.stop());
  const nats = `nats://127.0.0.1:${server.port}`;
  const loaded = await LoadedCluster.start(t, { limit, hosts: 4, shards: 6, downAfterMs: 4_000, nats });
  await awaitWrites(loaded.load, limit, 50);
  const victim = await loaded.leadingHost();
  const [before] = await loaded.views.infos([victim.apiAddress]);
  assert.ok(before !== undefined && before.clusterInfo.length > 0);
  await victim.process.kill();
  loaded.followHosts();
  await awaitWrites(loaded.load, limit, 50);
  await awaitStrength(loaded.shardIds, loaded);
  const operations = await loaded.cluster.control.operations({ finished: true });
  assert.ok(operations.some(({ kind }) => kind === "replace"));
  for (const { shardId, replicaId } of before.clusterInfo) {
    // A move that was under way when the host died takes the place of a repair.
    const own = operations.filter((operation) => operation.shardId === shardId);
    const isVictim = (step: string): boolean => step.endsWith(` replica ${replicaId} on ${before.hostId}`);
    assert.ok(
      own.some(({ kind, steps }) => (kind === "replace" || kind === "move") && steps.some(isVictim)),
      `replica ${replicaId} of shard ${shardId} was not replaced by an operation: ${JSON.stringify(own)}`,
    );
  }
  await awaitWrites(loaded.load, limit, 50);
  await checkAll(loaded);
  const { acked, unknown, maxGapMs } = loaded.load.totals();
  t.diagnostic(`${acked} writes acknowledged, ${unknown} unknown, largest gap ${maxGapMs} ms`);
});
