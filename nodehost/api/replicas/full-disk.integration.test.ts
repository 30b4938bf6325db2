/**
 * Hosts whose disks are filled by others: writes are refused, reads and elections continue, one warning is logged, and
 * writes resume automatically.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Logger, silentLogger } from "../../../shared/env/env.js";
import { isOpError } from "../../../shared/errors.js";
import { kvPut, SHARD, SimCluster } from "../../../test/sim/hosts/sim-cluster.js";
import { noOpSession } from "../../index.js";

const HOSTS = [0, 1, 2];
const MIB = 1024 * 1024;

function fillDisks(cluster: SimCluster, numbers: readonly number[]): void {
  for (const number of numbers) {
    const { disk } = cluster.machine(number);
    disk.capacityBytes = disk.usedBytes;
  }
}

function emptyDisks(cluster: SimCluster): void {
  for (const number of HOSTS) cluster.machine(number).disk.capacityBytes = Number.POSITIVE_INFINITY;
}

/** Writes through the leader until a write is refused. Resolves to the error code. */
async function putUntilRefused(cluster: SimCluster): Promise<string> {
  const { world } = cluster;
  for (let i = 0; i < 500; i++) {
    const host = cluster.host(await cluster.leader());
    const value = "x".repeat(2_000);
    try {
      await world.until(host.syncPropose(noOpSession(SHARD), kvPut(`fill-${i}`, value), { timeoutMs: 2_000 }));
    } catch (error) {
      if (!isOpError(error)) throw error;
      if (error.code !== "DL_ERR_TIMEOUT") return error.code;
    }
  }
  return "never";
}

test("all disks full: elections and reads continue, each host logs it once, writes resume automatically", async () => {
  const lines: string[][] = [[], [], []];
  const logger = (number: number): Logger => ({
    ...silentLogger,
    warn: (_facts: object, message: string) => void lines[number]?.push(message),
    info: (_facts: object, message: string) => void lines[number]?.push(message),
  });
  const cluster = await SimCluster.open({ logger, segmentSizes: { firstBytes: MIB, maxBytes: MIB } });
  const { world } = cluster;
  await cluster.startKv(3, { snapshotEntries: 0 });
  await cluster.put(await cluster.leader(), "a", "1");
  fillDisks(cluster, HOSTS);
  assert.equal(await putUntilRefused(cluster), "DL_ERR_DISK_FULL");
  await world.run(3_000);
  for (let round = 0; round < 5; round++) {
    const deposed = await cluster.leader();
    cluster.network.partition([cluster.machine(deposed).address], others(cluster, deposed));
    await world.run(3_000);
    const at = await cluster.leader();
    assert.notEqual(at, deposed, `round ${round}`);
    assert.equal(await cluster.get(at, "a"), "1");
    cluster.network.heal();
    await world.run(1_000);
  }
  const reported = (text: string): number[] => lines.map((of) => of.filter((line) => line.startsWith(text)).length);
  assert.ok(reported("the disk is full").some((count) => count === 1));
  assert.ok(reported("the disk is full").every((count) => count <= 1));
  const fullHosts = (): number[] => HOSTS.filter((number) => cluster.host(number).getNodeHostInfo().diskFull);
  assert.ok(fullHosts().length > 0, "told in reports");
  emptyDisks(cluster);
  await world.run(3_000);
  assert.deepEqual(fullHosts(), []);
  await cluster.put(await cluster.leader(), "b", "2");
  assert.equal(await cluster.get(await cluster.leader(), "b"), "2");
  assert.deepEqual(reported("the disk has free space again"), reported("the disk is full"));
  for (const number of HOSTS) assert.deepEqual(cluster.machine(number).fatal, []);
  await cluster.close();
});

function others(cluster: SimCluster, number: number): string[] {
  return HOSTS.filter((other) => other !== number).map((other) => cluster.machine(other).address);
}
