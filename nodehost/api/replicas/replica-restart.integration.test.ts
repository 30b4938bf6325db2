/**
 * A replica that is stopped and started again while its host runs. The log still has entries of its earlier start,
 * which must not answer requests of the new one.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { APPS, SHARD, SimCluster } from "../../../test/sim/hosts/sim-cluster.js";
import { decodeKvNumber, encodeKvCommand, encodeKvText } from "../../apps/index.js";
import { noOpSession } from "../../index.js";

const EARLIER = 300;

const append = (key: string): Uint8Array =>
  encodeKvCommand({ op: "append", key: encodeKvText(key), value: encodeKvText("x") });

test("P57: after a restart of its replica, a proposal is not completed by an earlier entry", async () => {
  const cluster = await SimCluster.open({}, 3);
  const { world, network, machines } = cluster;
  const at = ((await cluster.leader()) + 1) % 3;
  const host = cluster.host(at);
  const { address } = cluster.machine(at);
  const others = machines.map((machine) => machine.address).filter((other) => other !== address);
  await cluster.put(at, "known", "1");
  // The proposals are appended and committed by the others, and the results do not reach this host.
  for (const other of others) network.block(other, address);
  const before = Array.from({ length: EARLIER }, () => host.propose(noOpSession(SHARD), append("old")));
  await world.run(50);
  await world.until(host.stopReplica(SHARD, at + 1));
  for (const { completed } of before) assert.equal((await completed).code, "terminated");
  await world.until(host.restartReplica(SHARD, at + 1, APPS));
  const old = await cluster.get((at + 1) % 3, "old");
  assert.equal(old?.length, EARLIER, "they were committed without this host");

  network.heal();
  // Proposes until a leader is known. The first accepted proposal is processed together with the earlier entries.
  for (let attempt = 0; ; attempt++) {
    assert.ok(attempt < 2_000, "no proposal was taken");
    const request = host.propose(noOpSession(SHARD), append(`new-${attempt}`));
    let settled = false;
    request.onSettled(() => {
      settled = true;
    });
    await world.run(1);
    if (settled && (await request.completed).error?.outcome === "rejected") continue;
    const { code, result } = await world.until(request.completed);
    assert.equal(code, "completed");
    assert.equal(result?.data === undefined ? 0 : decodeKvNumber(result.data), 1, "the length of another key");
    break;
  }
  await cluster.close();
});
