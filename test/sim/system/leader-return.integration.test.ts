/** Graceful restarts with the default `downAfter`, in the whole system on virtual time. M19 checks the leaders. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { CallOptions } from "../../../nodehost/index.js";
import { seedsOf } from "../../kit/volume.js";
import { LEADERS_RETURN_MS } from "./invariants/m19-leaders-return.js";
import { drawOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

async function begin(seed: number) {
  const calm = {
    hosts: 4,
    masters: 1,
    zones: 0,
    shards: 12,
    voters: 3,
    faults: [],
    goneForever: false,
    balance: false,
  };
  const run = new SystemRun(drawOptions(seed, { ...calm, rttMs: 200, downAfterMs: 300_000 }));
  run.clients.stop();
  await run.begin();
  const { system, ledger } = run;
  const { world } = system;
  const stop = async (number: number): Promise<void> => {
    await world.until(system.cluster.host(number).close());
    run.kill(number);
  };
  const verify = async (): Promise<void> => {
    await world.run(LEADERS_RETURN_MS + 3 * system.timing.reportIntervalMs);
    assert.equal(run.result().problem, "", `seed ${seed}`);
    const leaders = new Set([...ledger.shards].map((shardId) => ledger.leaderOf(shardId)));
    assert.deepEqual([...leaders].sort(), [0, 1, 2, 3], `seed ${seed}`);
  };
  return { run, system, world, stop, verify };
}

test("M19: every host has its share of the leaders soon after a rolling restart", async () => {
  // With the named seed, a host needs a leader back that it has passed on to a host that restarted after it.
  for (const seed of [70210015, ...seedsOf(1, 20)]) {
    const { system, world, stop, verify } = await begin(seed);
    for (const { number } of system.hostMachines) {
      await stop(number);
      // The last host is away for so long that it counts as disconnected.
      await world.run(number === 3 ? system.timing.disconnectedMs + 1_000 : world.random.int(3_000));
      system.start(number);
      await world.run(1_500 + world.random.int(4_000));
    }
    await verify();
  }
});

test("M19: the host that is last in a cold start gets its share of the leaders", async () => {
  for (const seed of seedsOf(1, 20)) {
    const { run, system, world, stop, verify } = await begin(seed);
    for (const { number } of system.hostMachines) await stop(number);
    run.kill(4);
    for (const number of [4, 0, 1, 2]) system.start(number);
    await world.run(8_000);
    system.start(3);
    await verify();
  }
});

test("balancing leaves the leaders that a program has chosen, but not those of the masters or of a drain", async () => {
  const { run, system, world } = await begin(1);
  const { cluster } = system;
  const { ledger } = run;
  const ledBy = (number: number): number[] => [...ledger.shards].filter((id) => ledger.leaderOf(id) === number);
  const gatherOn = async (number: number, options: CallOptions): Promise<number> => {
    for (const { shardId, replicaId, isLeader } of cluster.host(number).getNodeHostInfo().clusterInfo) {
      if (isLeader) continue;
      const leader = cluster.host(ledger.leaderOf(shardId) ?? -1);
      await world.until(leader.syncRequestLeaderTransfer(shardId, replicaId, options));
      await world.run(world.random.int(300));
    }
    await world.run(3 * LEADERS_RETURN_MS);
    return ledBy(number).length;
  };
  await world.run(2 * LEADERS_RETURN_MS);
  assert.equal(await gatherOn(0, { isPlanned: true }), 3);
  assert.equal(await gatherOn(1, {}), cluster.host(1).getNodeHostInfo().clusterInfo.length);
  await world.until(cluster.host(1).drain());
  cluster.host(1).undrain();
  await world.run(3 * LEADERS_RETURN_MS);
  assert.equal(ledBy(1).length, 3);
});
