/** The background check of a host, on real files. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { HostClient } from "../../shared/client/index.js";
import { OpError } from "../../shared/errors.js";
import { VERIFY_CHECKSUMS } from "../../shared/types/storage.js";
import { filesBelow, flipBitIn } from "../../test/kit/flip-bit.js";
import { Hosts, SHARD } from "../../test/kit/hosts.js";
import { eventually } from "../../test/kit/wait.js";
import { KvDiskMachine, kvDiskApp } from "../apps/kv-disk/kv-disk-machine.js";
import { type App, type OnDiskStateMachineFactory, workerMachine } from "../index.js";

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

/** Returns the factory of a custom state machine: `kv-disk` without its own check, and with these methods. */
const custom =
  (methods: object): OnDiskStateMachineFactory =>
  (_shardId, _replicaId, place) =>
    Object.assign(new KvDiskMachine(place.dataDir), { [VERIFY_CHECKSUMS]: undefined }, methods);

async function startCustom(t: TestContext, create: OnDiskStateMachineFactory, options = {}) {
  const hosts = await Hosts.open(t, 1, { apiAddress: "127.0.0.1:0", ...options });
  const host = hosts.host(0);
  const client = new HostClient(host.apiAddress ?? "");
  t.after(() => client.close());
  const app: App = { name: "custom", kind: "onDisk", create };
  await host.startApp(hosts.members(1), false, app, { shardId: SHARD, replicaId: 1 });
  await hosts.put(0, "key", "value");
  const scrub = async (): Promise<string> => {
    const index = await host.markState(SHARD);
    return await eventually("the reading ends", async () => {
      const { kind, problem } = await client.readDataAt(SHARD, index);
      return kind === "reading" ? undefined : `${kind}: ${problem}`;
    });
  };
  return { hosts, host, scrub };
}

test("a scrub calls verifyData, and takes only DL_ERR_LOGDB_CORRUPT for damage", async (t) => {
  const verifyData = t.mock.fn(() => {});
  const { host, scrub } = await startCustom(t, custom({ verifyData }));
  assert.equal(await scrub(), "sound: ");
  verifyData.mock.mockImplementation(() => assert.fail("too many open files"));
  assert.match(await scrub(), /^unread: .*too many open files/);
  assert.equal(host.getShardInfo(SHARD).trouble, undefined);
  verifyData.mock.mockImplementation(() => assert.fail(new OpError("DL_ERR_LOGDB_CORRUPT", "record 7 is bad")));
  assert.equal(await scrub(), "damaged: record 7 is bad");
});

test("the background check calls verifyData in a worker thread", async (t) => {
  const module = new URL("../../test/kit/workers/worker-machines.js", import.meta.url);
  const create = workerMachine(module, { kind: "onDisk", exportName: "createDamagedKvDisk" });
  const { host } = await startCustom(t, create, OFTEN);
  const trouble = await eventually("the damage is found", () => host.getShardInfo(SHARD).trouble);
  assert.equal(trouble.damage, "record 7 is bad");
});

test("without verifyData, a scrub says that it has read no files, and the background check completes", async (t) => {
  const { host, scrub } = await startCustom(t, custom({}), OFTEN);
  assert.equal(await scrub(), "unread: its state machine has no method verifyData");
  const completed = () =>
    /^drumline_data_check_completed_timestamp_seconds (.*)$/m.exec(host.writeHealthMetrics())?.[1];
  const before = completed();
  await eventually("a further check completes", () => completed() !== before);
});

test("a replica that stops aborts verifyData, and closes its state machine only afterwards", async (t) => {
  const steps: string[] = [];
  const verifyData = async (signal: AbortSignal): Promise<void> => {
    steps.push("began");
    await once(signal, "abort");
    await setImmediate();
    steps.push("ended");
  };
  const create: OnDiskStateMachineFactory = async (...args) => {
    const machine = await custom({ verifyData })(...args);
    const close = machine.close.bind(machine);
    return Object.assign(machine, { close: () => Promise.resolve(steps.push("closed")).then(close) });
  };
  const { hosts, host } = await startCustom(t, create, OFTEN);
  await eventually("the check has begun", () => steps.length > 0);
  await hosts.put(0, "key", "written meanwhile");
  await host.stopShard(SHARD);
  assert.deepEqual(steps, ["began", "ended", "closed"]);
});
