/** Questions about silent hosts over real API ports: directly, and through another host. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Access } from "../../shared/access/index.js";
import { fetchHostIdentity } from "../../shared/client/port.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { Deployment } from "../../test/kit/deployment.js";
import { eventually } from "../../test/kit/wait.js";

const ACCESS = new Access({});

test("a host answers for itself and for members of its deployment, and masters ask those that are silent", async (t) => {
  const d = await Deployment.open(t, 3);
  await d.call(MASTER_SERVICE.createShard, { app: "kv", voters: 3, key: "k" });
  await d.allHealthy();
  const [relay, target] = [0, 1].map((i) => d.hosts.get(i));
  assert.ok(relay !== undefined && target !== undefined);
  const { apiAddress } = relay;
  assert.equal((await fetchHostIdentity(ACCESS, { apiAddress })).hostId, relay.hostId);
  const answer = await eventually("it is passed on", () =>
    fetchHostIdentity(ACCESS, { apiAddress, about: target.hostId }),
  );
  assert.deepEqual([answer.hostId, answer.dataSetId], [target.hostId, target.identity.dataSetId]);
  assert.equal(answer.replicas[0]?.replicaId, target.getShardInfo(1).replicaId);
  await assert.rejects(fetchHostIdentity(ACCESS, { apiAddress, about: target.apiAddress }), {
    code: "DL_ERR_HOST_NOT_FOUND",
  });

  for (const i of [0, 1, 2]) d.broker.cut(`host-${i}`);
  await eventually("the masters know that the hosts run", async () => {
    const { hosts } = await d.call(MASTER_SERVICE.listHosts, {});
    return hosts.every(({ state, reason }) => state === "disconnected" && /answers on its API port/.test(reason ?? ""));
  });
  await eventually(
    "the shard is available",
    async () => (await d.call(MASTER_SERVICE.getShard, { shardId: 1 })).state === "degraded",
  );
  const { shards, notNow } = await d.call(MASTER_SERVICE.recoverShards, { dryRun: true });
  assert.deepEqual(shards, []);
  assert.match(notNow[0]?.text ?? "", /is not lost/);
});
