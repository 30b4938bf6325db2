/** Tests that `follow` yields exactly the commands that the state machine got. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { APPS, SHARD, SimCluster } from "../../../test/sim/hosts/sim-cluster.js";
import { encodeKvCommand } from "../../apps/index.js";
import { EntryType, Session } from "../../index.js";

function put(key: string): Uint8Array {
  return encodeKvCommand({ op: "put", key: Buffer.from(key), value: Buffer.from("v") });
}

/** The log has the applied command `a`, its retry, the applied command `b`, and `c` of a closed session. */
async function withRetries(): Promise<{ cluster: SimCluster; retryIndex: number }> {
  const cluster = await SimCluster.open({ hosts: 1 });
  await cluster.startKv(1);
  await cluster.leader();
  const [host, { world }] = [cluster.host(0), cluster];
  const session = await world.until(host.syncGetSession(SHARD));
  const sameSeries = Session.resume(session);
  await world.until(host.syncPropose(session, put("a")));
  await world.until(host.syncPropose(sameSeries, put("a")));
  const retryIndex = host.stats(SHARD).commitIndex;
  session.proposalCompleted();
  await world.until(host.syncPropose(session, put("b")));
  session.proposalCompleted();
  const closed = Session.resume(session);
  await world.until(host.syncCloseSession(session));
  await assert.rejects(world.until(host.syncPropose(closed, put("c"))), { code: "DL_ERR_SESSION_NOT_FOUND" });
  return { cluster, retryIndex };
}

function commandsFrom(cluster: SimCluster, firstIndex: number): Promise<Uint8Array[]> {
  const reader = cluster.host(0).getLogReader(SHARD);
  const read = async (): Promise<Uint8Array[]> => {
    const commands: Uint8Array[] = [];
    for await (const { index, type, cmd } of reader.follow(firstIndex)) {
      if (type === EntryType.Application) commands.push(new Uint8Array(cmd));
      if (index === reader.range().lastIndex - 1) break;
    }
    return commands;
  };
  return cluster.world.until(read());
}

async function restart(cluster: SimCluster): Promise<void> {
  cluster.crash(0);
  const host = await cluster.world.until(cluster.openHost(0));
  await cluster.world.until(host.restartReplica(SHARD, 1, APPS));
  await cluster.leader();
  // The new leader's first entry must be applied.
  await cluster.world.run(1_000);
}

test("follow yields each applied command once, wherever it begins, also after a restart", async () => {
  const { cluster, retryIndex } = await withRetries();
  assert.deepEqual(await commandsFrom(cluster, 1), [put("a"), put("b")]);
  assert.deepEqual(await commandsFrom(cluster, retryIndex), [put("b")]);
  await restart(cluster);
  assert.deepEqual(await commandsFrom(cluster, 1), [put("a"), put("b")]);
});

test("follow recognizes a retry whose first attempt is compacted, also after restarts from snapshots", async () => {
  const { cluster, retryIndex } = await withRetries();
  for (let round = 0; round < 2; round++) {
    const compactionOverhead = cluster.host(0).stats(SHARD).commitIndex - retryIndex + 1;
    await cluster.world.until(cluster.host(0).syncRequestSnapshot(SHARD, { compactionOverhead }));
    await restart(cluster);
    assert.equal(cluster.host(0).getLogReader(SHARD).range().firstIndex, retryIndex);
    assert.deepEqual(await commandsFrom(cluster, retryIndex), [put("b")]);
  }
});

test("follow fails instead of guessing if the snapshot has no record of the skipped entries", async () => {
  const { cluster, retryIndex } = await withRetries();
  const { world } = cluster;
  const { disk } = cluster.machine(0);
  let record = "";
  disk.fault = ({ path }) => {
    if (path.endsWith("skipped-entries")) record = path;
    return undefined;
  };
  await world.until(cluster.host(0).syncRequestSnapshot(SHARD, { compactionOverhead: 100 }));
  disk.lose(record);
  await restart(cluster);
  await assert.rejects(commandsFrom(cluster, retryIndex), { code: "DL_ERR_OUT_OF_RANGE" });
});
