/** Overload reaches operators: from a host's queues to its metrics, and through its reports to the masters' views. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { describeOverloadedHosts } from "../../../master/views/overload-notes.js";
import { buildHostListReply } from "../../../master/views/views.js";
import { ShardQueue } from "../../../shared/scheduling/shard-queue.js";
import { SHARD } from "../hosts/sim-cluster.js";
import { drawOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

test("the masters and the metrics name an overloaded host and its hot shard, until the load drops", async () => {
  const calm = { hosts: 3, zones: 0, shards: 1, voters: 3, faults: [], goneForever: false, balance: false, rttMs: 100 };
  const run = new SystemRun(drawOptions(1, { ...calm, downAfterMs: 5_000, snapshotEntries: 0 }));
  await run.begin();
  const { system, ledger } = run;
  const { cluster, world } = system;
  const voters = [...(ledger.newest(SHARD) ?? assert.fail()).voters.values()].map((hostId) => system.numberOf(hostId));
  const host =
    voters.map((number) => cluster.host(number)).find((one) => one.getShardInfo(SHARD).isLeader) ?? assert.fail();
  const view = () => system.leader()?.master.loop.view() ?? assert.fail();
  assert.deepEqual(describeOverloadedHosts(view()), []);

  const queue = new ShardQueue(host.slicer.calls, SHARD);
  const load = cluster.env.timers.every(50, () => {
    const slowQuery = () => cluster.machine(system.numberOf(host.hostId)).block(20);
    for (let i = 0; i < 8; i++) queue.call(slowQuery, { deadlineMs: world.nowMs + 500 }).catch(() => {});
  });
  await world.when("the masters name the host", () => describeOverloadedHosts(view()).length > 0, 8_000);
  assert.match(
    describeOverloadedHosts(view()).join("\n"),
    new RegExp(`^host ${host.hostId}: calls are rejected .*hot: shard 1.*$`),
  );
  assert.match(
    buildHostListReply(view()).hosts.find(({ hostId }) => hostId === host.hostId)?.reason ?? "",
    /overloaded: /,
  );
  const metrics = host.writeHealthMetrics();
  assert.match(metrics, /^drumline_overloaded 1$/m);
  assert.match(metrics, /^drumline_overload_rejections_total [1-9]/m);
  assert.match(metrics, /^drumline_overload_hot_shard\{shardid="1"\} 1$/m);

  load.cancel();
  await world.when("the note is gone", () => describeOverloadedHosts(view()).length === 0, 15_000);
  assert.doesNotMatch(host.writeHealthMetrics(), /^drumline_overload(ed 1|_hot_shard)/m);
});
