/** Tests splits through the client of the masters, with real masters and hosts. The system simulator has the faults. */
import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { type TestContext, test } from "node:test";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { exportedIds, importSnapshot } from "../../nodehost/index.js";
import { defineObject, objectApp, objectCalls } from "../../nodehost/objects.js";
import { MasterClient, ShardRegistry } from "../../shared/client/index.js";
import { connect } from "../../shared/client/objects/index.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { codeIs, Deployment } from "../../test/kit/deployment.js";
import { longTest } from "../../test/kit/volume.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";

const TIMEOUT = { timeoutMs: HANG_MS };
const Counter = defineObject("counter", {
  initial: () => ({ n: 0 }),
  commands: { add: ({ state }, by: number) => (state.n += by) },
});
const COUNTERS = objectApp("counters", [Counter]);
const KEYS = Array.from({ length: 24 }, (_, i) => `key-${i}`);

/** A keyspace "main" of one shard, in which each key has counted once. */
async function open(t: TestContext, hosts: number, options: object) {
  const d = await Deployment.open(t, hosts, () => COUNTERS);
  for (const host of d.hosts.values()) objectCalls(host, { commandLimitMs: 0 });
  const masters = new MasterClient(
    d.members.map(({ apiAddress }) => apiAddress),
    {},
    TIMEOUT,
  );
  t.after(() => masters.close());
  await eventually("feature level 4", async () => (await masters.status()).featureLevel >= 4);
  const creation = { app: "counters", shards: 1, ...options };
  await eventually("a keyspace", () => masters.createKeyspace("main", creation));
  await masters.waitForKeyspace("main", TIMEOUT);
  const addresses = [...d.hosts.values()].map(({ apiAddress }) => apiAddress);
  const client = await connect(addresses, TIMEOUT);
  t.after(() => client.close());
  const addAll = () => Promise.all(KEYS.map((key) => client.object(Counter, key).add(1)));
  await addAll();
  return { d, masters, addresses, creation, addAll };
}

for (const [storage, hosts, members] of [
  ["memory", 1, { voters: 1 }],
  ["disk", 4, { voters: 2, witnesses: 1, nonVoters: 1 }],
] as const) {
  test(`a shard in ${storage} with ${JSON.stringify(members)} is split, and its children have its members`, async (t) => {
    const { d, masters, addresses, addAll } = await open(t, hosts, { storage, ...members });
    const dry = await eventually("a healthy shard", () => masters.splitShard(1, { dryRun: true }));
    assert.equal(dry.operationId, 0);
    assert.match(dry.plan.join("\n"), /slots 0-8191 and 8192-16383\n.* calls wait for about 0\.\d s/);
    const { operationId } = await eventually("a split", () => masters.splitShard(1, { reason: "growth", by: "ops" }));
    const operation = await masters.waitForOperation(operationId, TIMEOUT);
    assert.deepEqual([operation.kind, operation.state], ["split", "done"], operation.detail);
    assert.match(operation.reason, /growth.*ops/);
    assert.equal((await masters.splitShard(1)).operationId, operationId, "a repeated call names the same operation");
    assert.deepEqual(new Set(await addAll()), new Set([2]));

    const { shards, retiredShards } = await masters.waitForKeyspace("main", TIMEOUT);
    assert.deepEqual([shards.map(({ shardId }) => shardId), retiredShards], [[2, 3], [1]]);
    const [parent, ...children] = await masters.shards();
    const places = (shard: typeof parent) => shard?.replicas.map(({ role, hostId }) => `${role} ${hostId}`).sort();
    for (const child of children) assert.deepEqual(places(child), places(parent));
    assert.deepEqual(
      [parent?.splitInto, children.map(({ name }) => name)],
      [
        [2, 3],
        ["main-2", "main-3"],
      ],
    );
    assert.match(parent?.reason ?? "", /^retired: split into shards 2 and 3/);
    const scrubbed = await masters.scrub(TIMEOUT);
    assert.deepEqual([scrubbed.checked, scrubbed.findings.filter(({ verdict }) => verdict === "differs")], [2, []]);
    const status = await masters.status();
    assert.ok(
      status.shards >= 2 && status.shards - status.shardsDegraded - status.shardsUnavailable <= 2,
      "a retired shard is not counted as healthy",
    );
    const registry = await ShardRegistry.open(addresses, {}, TIMEOUT);
    t.after(() => registry.close());
    const retired = await eventually("the registry has it", () => registry.shards.get(1)?.retiredSlots);
    assert.deepEqual(
      [retired, registry.shards.get(1)?.slots],
      [{ keyspace: "main", firstSlot: 0, lastSlot: 16_383 }, undefined],
    );

    await assert.rejects(masters.deleteShard(1), codeIs("DL_ERR_REJECTED", /retired.*deleted with its keyspace/));
    await masters.deleteKeyspace("main", { deleteShards: true });
    await eventually("no replica runs", () =>
      [...d.hosts.values()].every((host) => host.getNodeHostInfo().clusterInfo.length === 0),
    );
  });
}

longTest(
  "a keyspace grows to equal ranges under calls, is never merged, and keeps its bounds when it is made again",
  async (t) => {
    const { masters, creation, addAll } = await open(t, 3, {});
    const plan = await masters.changeKeyspace("main", { shards: 3 });
    assert.match(plan.join("\n"), /grows from 1 to 3 shards/);
    let rounds = 1;
    let isGrown = false;
    const grown = masters.waitForSplits("main", TIMEOUT).finally(() => {
      isGrown = true;
    });
    while (!isGrown) assert.deepEqual(new Set(await addAll()), new Set([++rounds]));
    assert.deepEqual(
      (await grown).shards.map(({ firstSlot }) => firstSlot),
      [0, 5_461, 10_923],
    );
    await assert.rejects(
      masters.changeKeyspace("main", { shards: 2 }),
      codeIs("DL_ERR_INVALID_ARGUMENT", /cannot be merged/),
    );
    assert.equal((await masters.createKeyspace("main", creation)).shards.length, 3, "the number at creation counts");
    await assert.rejects(masters.createKeyspace("main", { ...creation, shards: 2 }), codeIs("DL_ERR_KEYSPACE_EXISTS"));

    await masters.changeKeyspace("main", { shards: 4 });
    const before = await masters.waitForSplits("main", TIMEOUT);
    await masters.deleteKeyspace("main");
    const existingShards = before.shards.map(({ shardId }) => shardId);
    const again = (ids: number[]) => masters.createKeyspace("main", { app: "counters", existingShards: ids });
    await assert.rejects(again(existingShards.toReversed()), codeIs("DL_ERR_INVALID_ARGUMENT", /other slots/));
    const after = await again(existingShards);
    const bounds = ({ shards, retiredShards }: typeof after) => [
      shards.map(({ firstSlot }) => firstSlot),
      retiredShards,
    ];
    assert.deepEqual(bounds(after), bounds(before));
    assert.deepEqual(new Set(await addAll()), new Set([rounds + 1]));
  },
);

longTest("masters that are rebuilt from a backup learn the later splits from the shards", async (t) => {
  const { d, masters, addAll } = await open(t, 1, { voters: 1 });
  const { directory } = await d.call(MASTER_SERVICE.runBackup, { directory: d.pathOf("backups"), mastersOnly: true });
  await masters.changeKeyspace("main", { shards: 3 });
  const boundsOf = (shards: readonly { firstSlot?: unknown; shardId?: unknown }[]) =>
    shards.map(({ firstSlot, shardId }) => [firstSlot, shardId]);
  const before = boundsOf((await masters.waitForSplits("main", TIMEOUT)).shards);
  for (const id of [1, 2, 3]) await d.closeMaster(id);
  for (const id of [1, 2, 3]) await rm(d.pathOf(`m${id}`), { recursive: true });
  const [from, raftAddress] = [`${directory}/shard-0`, `127.0.0.1:${(await freePortTriples(1))[0]}`];
  const replicaId = Math.max(...(await exportedIds(from))) + 1_000;
  await importSnapshot({ from, dataDir: d.pathOf("rebuilt"), replicaId, members: new Map([[replicaId, raftAddress]]) });
  await d.openMasterAt("rebuilt", raftAddress);
  await eventually("it is confirmed", async () => {
    const { deploymentId, lineage, plan } = await d.call(MASTER_SERVICE.confirmRecovery, { dryRun: true });
    const hasAll = plan.filter((line) => line.includes("taken over")).length === 4;
    return hasAll && (await d.call(MASTER_SERVICE.confirmRecovery, { deploymentId, lineage })).confirmed;
  });
  const after = await eventually("three shards", async () => {
    const [keyspace] = (await d.call(MASTER_SERVICE.listKeyspaces, {})).keyspaces;
    return keyspace?.shards?.length === 3 ? keyspace : undefined;
  });
  assert.deepEqual([boundsOf(after.shards ?? []), after.retiredShardIds], [before, [1, 3]]);
  assert.deepEqual(new Set(await addAll()), new Set([2]));
});

test("only a shard of a keyspace can be split", async (t) => {
  const d = await Deployment.open(t, 1);
  const masters = new MasterClient(
    d.members.map(({ apiAddress }) => apiAddress),
    {},
    TIMEOUT,
  );
  t.after(() => masters.close());
  await eventually("feature level 4", async () => (await masters.status()).featureLevel >= 4);
  await eventually("a keyspace", () => masters.createKeyspace("main", { app: "kv", shards: 1, voters: 1 }));
  await masters.waitForKeyspace("main", TIMEOUT);
  const alone = await masters.createShard({ app: "kv", voters: 1 });
  const { plan } = await eventually("a dry run", () => masters.splitShard(1, { dryRun: true }));
  assert.match(
    plan.join("\n"),
    /warning: after the split, data is found only by calls that are routed by the key under which it is stored/,
  );
  await assert.rejects(masters.splitShard(alone), codeIs("DL_ERR_REJECTED", /belongs to no keyspace/));
  await assert.rejects(masters.splitShard(99), codeIs("DL_ERR_SHARD_NOT_FOUND"));
});
