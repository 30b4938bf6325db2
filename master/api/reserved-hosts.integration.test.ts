/** Tests a reserved host with a real master and real hosts. master/plan/placement has the rules. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MasterClient } from "../../shared/client/index.js";
import { Deployment } from "../../test/kit/deployment.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";

test("a host that restarts with a reservation gives up its shard, and then takes only shards that name it", async (t) => {
  const deployment = await Deployment.open(t, 1);
  const addresses = deployment.members.map(({ apiAddress }) => apiAddress);
  const masters = new MasterClient(addresses, {}, { timeoutMs: HANG_MS });
  t.after(() => masters.close());
  const create = (name: string, place: string[] = []) => masters.createShard({ app: "kv", name, voters: 1, place });
  const hostsOf = async (name: string) => (await masters.shard(name)).replicas.map(({ hostId }) => hostId).join();
  await masters.waitForShards([await eventually("a shard", () => create("old"))]);

  await deployment.closeHost(0);
  await assert.rejects(deployment.openHost(2, undefined, { labels: { pool: "small" }, reserved: "pool=big" }), {
    code: "DL_ERR_INVALID_CONFIG",
    message: /has the label "pool=small"/,
  });
  const reserved = await deployment.openHost(0, undefined, { reserved: "pool=big" });
  await masters.waitForShards([await eventually("its own shard", () => create("big", ["member=1;pool=big"]))]);
  const [listed] = await masters.hosts();
  assert.deepEqual([listed?.reserved, listed?.labels["pool"]], ["pool=big", "big"]);
  await assert.rejects(create("new"), { message: /1 reserved for a label that the shard's rules do not name/ });

  const other = await deployment.openHost(1);
  await eventually("the old shard has moved", async () => (await hostsOf("old")) === other.hostId);
  assert.equal(await hostsOf("big"), reserved.hostId);
});
