/** What the masters do about a slow follower during and after an overload, in the whole system on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { noOpSession } from "../../../nodehost/index.js";
import { ShardQueue } from "../../../shared/scheduling/shard-queue.js";
import { kvPut, SHARD } from "../hosts/sim-cluster.js";
import { drawOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

const DOWN_MS = 5_000;

test("M18: a slow follower stays during an overload, and is replaced if it is still slow afterwards", async () => {
  const calm = { hosts: 4, masters: 1, zones: 0, shards: 1, voters: 3, faults: [], goneForever: false, balance: false };
  const run = new SystemRun(drawOptions(1, { ...calm, rttMs: 100, downAfterMs: DOWN_MS, snapshotEntries: 0 }));
  await run.begin();
  const { system, ledger } = run;
  const { cluster, world } = system;
  const voters = () => [...(ledger.newest(SHARD)?.voters.values() ?? [])].map((hostId) => system.numberOf(hostId));
  const leader = ledger.leaderOf(SHARD) ?? assert.fail();
  const follower = voters().find((number) => number !== leader) ?? assert.fail();
  const queue = new ShardQueue(cluster.host(leader).slicer.calls, SHARD);
  const queries = cluster.env.timers.every(50, () => {
    const slowQuery = () => cluster.machine(leader).block(10);
    for (let i = 0; i < 12; i++) queue.call(slowQuery, { deadlineMs: world.nowMs + 500 }).catch(() => {});
  });
  cluster.env.timers.every(350, () => cluster.host(leader).propose(noOpSession(SHARD), kvPut("y", "1")));
  cluster.machine(follower).appFaults.updateMs = 1_500;
  const isSlow = (): boolean =>
    cluster.host(follower).getShardInfo(SHARD, { skipStateHash: true }).trouble?.kind === "slow";
  await world.when("the follower is slow", isSlow, 4 * DOWN_MS);
  await world.run(3 * DOWN_MS);
  assert.equal(run.result().problem, "");
  assert.ok(voters().includes(follower));

  queries.cancel();
  await world.when("the follower is replaced", () => !voters().includes(follower), 6 * DOWN_MS);
  assert.equal(run.result().problem, "");
});
