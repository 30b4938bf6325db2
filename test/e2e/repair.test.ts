/**
 * A killed host is replaced under load. The test uses nats-server if it is installed, and otherwise the embedded broker.
 * The demo's test also kills the leading master.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { findNatsServer, startNatsServer } from "../kit/bus/nats-server.js";
import { awaitFullReplication, awaitWrites, checkAll, describeLoad, limitOf } from "../kit/end-to-end.js";
import { LoadedCluster } from "./kit-cluster.js";

test("a killed host is replaced", async (t) => {
  const limit = limitOf(t);
  const server = findNatsServer() === undefined ? undefined : await startNatsServer();
  t.after(() => server?.stop());
  const broker = server && { nats: `nats://127.0.0.1:${server.port}` };
  const loaded = await LoadedCluster.start(t, { limit, hosts: 4, shards: 6, downAfterMs: 4_000, ...broker });
  await awaitWrites(loaded.load, limit, 50);
  const victim = await loaded.leadingHost();
  const [before] = await loaded.views.infos([victim.apiAddress]);
  assert.ok(before !== undefined && before.clusterInfo.length > 0);
  await victim.process.kill();
  await awaitWrites(loaded.load, limit, 50);
  await awaitFullReplication(loaded.shardIds, loaded);
  const operations = await loaded.cluster.control.operations({ finished: true });
  assert.ok(operations.some(({ kind }) => kind === "replace"));
  for (const { shardId, replicaId } of before.clusterInfo) {
    const own = operations.filter((operation) => operation.shardId === shardId);
    const isVictim = (step: string): boolean => step.endsWith(` replica ${replicaId} on ${before.hostId}`);
    assert.ok(
      own.some(({ kind, steps }) => kind === "replace" && steps.some(isVictim)),
      `replica ${replicaId} of shard ${shardId} was not replaced by an operation: ${JSON.stringify(own)}`,
    );
  }
  await awaitWrites(loaded.load, limit, 50);
  await checkAll(loaded);
  t.diagnostic(describeLoad(loaded.load));
});
