/** The background check of a host, on real files. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { HostClient } from "../../shared/client/index.js";
import { filesBelow, flipBitIn } from "../../test/kit/flip-bit.js";
import { Hosts, SHARD } from "../../test/kit/hosts.js";
import { eventually } from "../../test/kit/wait.js";
import { kvDiskApp } from "../apps/kv-disk/kv-disk-machine.js";

const OFTEN = { dataCheckIntervalMs: 1_000 };

test("a damaged snapshot is saved again, and the replica starts from it", async (t) => {
  const hosts = await Hosts.open(t, 1, OFTEN);
  await hosts.startKv(1);
  await hosts.put(0, "key", "a cold value");
  await hosts.host(0).syncRequestSnapshot(SHARD, { compactionOverhead: 0 });
  const [file = ""] = filesBelow(hosts.dataDir(0), /snapshot\.dls$/);
  assert.equal(flipBitIn(file, "a cold value"), 1);
  await eventually("the snapshot is whole", () => readFileSync(file).includes("a cold value"));
  assert.match(hosts.host(0).writeHealthMetrics(), /^drumline_snapshots_damaged_total [1-9]/m);
  await hosts.host(0).close();
  await hosts.openHost(0);
  await hosts.startKv(1);
  assert.equal(await hosts.get(0, "key"), "a cold value");
});

test("the only replica of a shard reports its damage, and serves what it can read", async (t) => {
  const hosts = await Hosts.open(t, 1, OFTEN);
  const host = hosts.host(0);
  await host.startApp(hosts.members(1), false, kvDiskApp(), { shardId: SHARD, replicaId: 1 });
  await hosts.put(0, "cold", "a cold value");
  // The damaged record could be that of any absent key beside it, so the new key below needs an intact neighbour.
  await hosts.put(0, "mild", "intact");
  await host.syncRequestSnapshot(SHARD);
  const [file = ""] = filesBelow(hosts.dataDir(0), /machines.*data\.mdb$/);
  assert.equal(flipBitIn(file, "a cold value"), 1);
  const trouble = await eventually("the damage is found", () => host.getShardInfo(SHARD).trouble);
  assert.deepEqual([trouble.kind, trouble.servesOn], ["damaged", true]);
  assert.match(trouble.damage ?? "", /data\.mdb: .* key "cold" fails its checksum/);
  assert.match(host.writeHealthMetrics(), /^drumline_replicas_damaged 1$/m);
  await hosts.put(0, "warm", "new");
  assert.equal(await hosts.get(0, "warm"), "new");
  await assert.rejects(hosts.staleGet(0, "cold"), { code: "DL_ERR_LOGDB_CORRUPT" });
});

test("a scrub triggers one check of the data per mark, and none without a mark", async (t) => {
  const hosts = await Hosts.open(t, 1, { apiAddress: "127.0.0.1:0" });
  const host = hosts.host(0);
  const client = new HostClient(host.apiAddress ?? "");
  t.after(() => client.close());
  await host.startApp(hosts.members(1), false, kvDiskApp(), { shardId: SHARD, replicaId: 1 });
  await hosts.put(0, "cold", "a cold value");
  await host.syncRequestSnapshot(SHARD);
  const verdictAt = (index: number): Promise<string> =>
    eventually("the reading ends", async () => {
      const { kind } = await client.readDataAt(SHARD, index);
      return kind === "reading" ? undefined : kind;
    });
  const first = await host.markState(SHARD);
  assert.equal(await verdictAt(first), "sound");
  const [file = ""] = filesBelow(hosts.dataDir(0), /machines.*data\.mdb$/);
  assert.equal(flipBitIn(file, "a cold value"), 1);
  assert.deepEqual([await verdictAt(first), await verdictAt(first + 100)], ["sound", "unread"]);
  assert.equal(await verdictAt(await host.markState(SHARD)), "damaged");
});
