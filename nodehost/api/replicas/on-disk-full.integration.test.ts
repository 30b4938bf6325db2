/**
 * An on-disk state machine whose disk is full during an update. Its replica still takes part in Raft, and is restarted
 * until there is space. It then continues from the durable state of the machine, however much of the batch was applied.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type DiskKv, diskKvApp } from "../../../test/sim/hosts/disk-kv.js";
import { kvPut, SHARD, SimCluster } from "../../../test/sim/hosts/sim-cluster.js";
import { noOpSession } from "../../index.js";
import type { App, Result, SmEntry } from "../../rsm/index.js";

const HOSTS = [0, 1, 2];

/** The errors of Node and of lmdb. */
const WAYS: readonly [string, () => Error][] = [
  ["thrown at once", () => Object.assign(new Error("ENOSPC: no space left on device, write"), { code: "ENOSPC" })],
  [
    "rejected by lmdb",
    () => {
      const reason = Promise.reject(Object.assign(new Error("No space left on device"), { code: 28 }));
      return Object.assign(new Error("Commit failed (see commitError for details)"), { commitError: reason });
    },
  ],
];

for (const [name, fullDisk] of WAYS) {
  test(`a full disk in an update, ${name}: retried without fencing, nothing is lost or applied twice`, async () => {
    let full = false;
    const machines: DiskKv[] = [];
    const apps: App[] = [];
    const cluster = await SimCluster.open({
      hostOptions: ({ disk, number }) => {
        const fill = (machine: DiskKv): void => {
          if (number !== 0) return;
          machines.push(machine);
          const update = machine.update.bind(machine);
          machine.update = (entries: readonly SmEntry[]): readonly Result[] => {
            const taken = full ? entries.slice(0, 1) : entries;
            const results = update(taken);
            if (full) throw fullDisk();
            return results;
          };
        };
        const app = diskKvApp(disk, fill);
        apps[number] = app;
        return { apps: [app] };
      },
    });
    const { world } = cluster;
    const members = cluster.members(HOSTS.length);
    for (const [number, app] of apps.entries()) {
      const config = { shardId: SHARD, replicaId: number + 1, snapshotEntries: 0 };
      await world.until(cluster.host(number).startApp(members, false, app, config));
    }
    await cluster.leader();
    await cluster.put(1, "a", "1");
    full = true;
    for (let i = 0; i < 20; i++) await cluster.put(1, `k${i}`, `${i}`);
    await world.run(10_000);
    assert.deepEqual(
      cluster
        .host(0)
        .getNodeHostInfo()
        .clusterInfo.filter(({ fault }) => fault !== ""),
      [],
    );
    assert.ok(machines.length > 2, `${machines.length} machines`);
    full = false;
    // While the replica restarts, the host does not list it.
    const runs = (n: number): boolean => cluster.host(n).getNodeHostInfo().clusterInfo.length > 0;
    const hashOf = (n: number): string => (runs(n) ? cluster.host(n).getShardInfo(SHARD).stateHash : "");
    const hashes = (): Set<string> => new Set(HOSTS.map(hashOf));
    await world.when("equal states", () => hashes().size === 1 && !hashes().has(""), 60_000);
    assert.deepEqual(
      machines.flatMap((machine) => machine.repeated),
      [],
    );
    assert.equal(await cluster.get(0, "k19"), "19");
    await cluster.close();
  });
}

test("while a machine cannot be opened on its full disk, calls say so, and a stop ends the attempts", async () => {
  const cluster = await SimCluster.open({ hosts: 1 });
  const { world } = cluster;
  const host = cluster.host(0);
  const disk = { isFull: false, refusedOpens: 0 };
  const noSpace = (): Error => Object.assign(new Error("no space left on device"), { code: "ENOSPC" });
  const app = diskKvApp(cluster.machine(0).disk, (machine) => {
    const update = machine.update.bind(machine);
    machine.update = (entries) => {
      if (disk.isFull) throw noSpace();
      return update(entries);
    };
    if (!disk.isFull) return;
    disk.refusedOpens += 1;
    machine.open = () => Promise.reject(noSpace());
  });
  await world.until(host.startApp(cluster.members(1), false, app, { shardId: SHARD, replicaId: 1 }));
  const fill = async (): Promise<void> => {
    await cluster.put(0, "a", "1");
    Object.assign(disk, { isFull: true, refusedOpens: 0 });
    host.propose(noOpSession(SHARD), kvPut("b", "2"));
    await world.when("opening fails", () => disk.refusedOpens > 1);
  };
  await fill();
  const full = { code: "DL_ERR_DISK_FULL", outcome: "rejected", retryable: true };
  await assert.rejects(host.syncPropose(noOpSession(SHARD), kvPut("c", "3")), full);
  await assert.rejects(host.syncRead(SHARD, ""), full);
  assert.throws(() => host.staleRead(SHARD, ""), full);
  disk.isFull = false;
  await world.until(host.waitReady(SHARD));
  assert.equal(await cluster.get(0, "b"), "2");
  await fill();
  await world.until(host.stopShard(SHARD));
  disk.isFull = false;
  await world.run(5_000);
  assert.throws(() => host.staleRead(SHARD, ""), { code: "DL_ERR_SHARD_NOT_FOUND" });
  await cluster.close();
});
