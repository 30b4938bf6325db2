/**
 * A stored snapshot file that becomes corrupt: it is not sent to anyone, a new snapshot replaces it, and a member that
 * needs it catches up.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KV, SHARD, SimCluster, type SimMachine } from "../../../test/sim/hosts/sim-cluster.js";
import { dataPathsOf } from "../../datadir/data-paths.js";
import type { NodeHostOptions } from "../../index.js";

/** Path of the only snapshot file of replica `id` on the machine. */
function snapshotFile({ disk }: SimMachine, id: number): string {
  const directory = `${dataPathsOf({ dataDir: "/data" }).snapshots}/${SHARD}-${id}`;
  const [name] = disk.peekNames(directory);
  return `${directory}/${name}/snapshot.dls`;
}

test("a snapshot that is damaged on its sender's disk is detected there, named, and replaced", async () => {
  const aborted: string[] = [];
  const hostOptions = (): Partial<NodeHostOptions> => ({
    apps: [KV],
    listeners: { snapshotSendAborted: ({ why }) => void aborted.push(why) },
  });
  const cluster = await SimCluster.open({ hostOptions }, 3);
  const { world } = cluster;
  const at = await cluster.leader();
  const away = (at + 1) % 3;
  await cluster.put(at, "before", "1");
  cluster.crash(away);
  for (let i = 0; i < 30; i++) await cluster.put(at, `k${i}`, "x".repeat(1000));
  // Either of the other two may lead when the third one returns.
  const others = [0, 1, 2].filter((i) => i !== away);
  for (const i of others) {
    await world.until(cluster.host(i).syncRequestSnapshot(SHARD, { compactionOverhead: 0 }));
    const { disk } = cluster.machine(i);
    const path = snapshotFile(cluster.machine(i), i + 1);
    disk.flip(path, (disk.peek(path)?.length ?? 0) >> 1, 4);
  }
  await world.until(cluster.openHost(away));
  const hash = (i: number) => cluster.host(i).getShardInfo(SHARD).stateHash;
  await world.when("all are equal", () => others.every((i) => hash(i) !== "" && hash(i) === hash(away)), 60_000);
  assert.ok(aborted.length > 0);
  assert.match(aborted[0] ?? "", /\/snapshots\/\d+-\d+\/snapshot-[0-9a-f]{16}\/snapshot\.dls at offset \d+: checksum/);
  await cluster.close();
});
