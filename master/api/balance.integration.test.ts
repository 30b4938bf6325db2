/** Tests balancing with real masters and hosts, see test/kit/deployment.ts. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { Deployment } from "../../test/kit/deployment.js";
import { eventually } from "../../test/kit/wait.js";

describe("balance", () => {
  it("a new host gets its share of replicas and leaders, and no write is lost", async (t) => {
    const d = await Deployment.open(t, 3);
    d.enableBalancing();
    await d.call(MASTER_SERVICE.createShard, { app: "kv", voters: 3, key: "k", count: 8 });
    await d.allHealthy();
    for (let shardId = 1; shardId <= 8; shardId++) await d.put(shardId, "key", `value ${shardId}`);
    await d.openHost(3);
    // 24 replicas on 4 hosts are 6 each, with a tolerance of 2.
    await eventually("the new host has its share", async () => {
      const ids = [0, 1, 2, 3].map((i) => d.hosts.get(i)?.hostId ?? "");
      const counts = await Promise.all(ids.map((id) => d.membersOn([id])));
      return counts[3] !== 0 && Math.max(...counts) - Math.min(...counts) <= 2;
    });
    await d.allHealthy();
    await eventually("the leaders are spread", async () => {
      const { shards } = await d.call(MASTER_SERVICE.listShards, {});
      const leaders = shards.map((s) => s.replicas?.find((r) => r.isLeader)?.hostId);
      const led = [0, 1, 2, 3].map((i) => leaders.filter((h) => h === d.hosts.get(i)?.hostId).length);
      return !leaders.includes(undefined) && Math.max(...led) - Math.min(...led) <= 2;
    });
    for (let shardId = 1; shardId <= 8; shardId++) assert.equal(await d.get(shardId, "key"), `value ${shardId}`);
    await eventually("hosts say how long their logs take", async () => {
      const { hosts } = await d.call(MASTER_SERVICE.listHosts, {});
      return hosts.length === 4 && hosts.every((h) => (h.load?.diskWriteMs ?? 0) > 0);
    });
    const { operations } = await d.call(MASTER_SERVICE.listOperations, { includeFinished: true });
    const moves = operations.filter((o) => o.kind === "move");
    assert.ok(moves.some((o) => o.state === "done"));
  });
});
