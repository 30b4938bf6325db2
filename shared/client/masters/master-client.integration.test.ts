/** MasterClient against three real masters and four hosts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Deployment } from "../../../test/kit/deployment.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { isOpError } from "../../errors.js";
import { MasterClient, type ShardChanges } from "../index.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };

function fails(code: string, text: RegExp) {
  return (error: unknown) => isOpError(error) && error.code === code && text.test(error.message);
}

test("an application creates, watches, changes and deletes shards, and drains a host", async (t) => {
  const deployment = await Deployment.open(t, 4);
  const masters = new MasterClient(deployment.members.map(({ apiAddress }) => apiAddress));
  t.after(() => masters.close());

  const stop = new AbortController();
  const seen: ShardChanges[] = [];
  const watching = (async () => {
    for await (const change of masters.watchShards({ signal: stop.signal })) seen.push(change);
  })();
  const shardIds = await masters.createShards(3, { app: "kv", name: "orders", key: "once", ...LONG_TIMEOUT });
  assert.equal(shardIds.length, 3);
  assert.deepEqual(
    await masters.createShards(3, { app: "kv", name: "orders", key: "once", ...LONG_TIMEOUT }),
    shardIds,
  );
  const healthy = await masters.waitForShards(shardIds, LONG_TIMEOUT);
  assert.deepEqual(
    healthy.map(({ name, replicas }) => [name, replicas.filter((r) => r.running).length]),
    [1, 2, 3].map((n) => [`orders-${n}`, 3]),
  );
  const [first = 0] = shardIds;
  assert.equal((await masters.shard("orders-1", LONG_TIMEOUT)).shardId, first);
  await assert.rejects(masters.shard("nothing", LONG_TIMEOUT), fails("DL_ERR_SHARD_NOT_FOUND", /"nothing"/));
  await assert.rejects(masters.shard("", LONG_TIMEOUT), fails("DL_ERR_INVALID_ARGUMENT", /shard is ""/));
  await assert.rejects(masters.shard(Number.NaN, LONG_TIMEOUT), fails("DL_ERR_INVALID_ARGUMENT", /shard is NaN/));

  const plan = await masters.changeShard(first, { voters: 1, name: "single", dryRun: true, ...LONG_TIMEOUT });
  assert.ok(plan.length > 0);
  assert.equal((await masters.shard(first, LONG_TIMEOUT)).name, "orders-1", "a dry run changes nothing");
  await masters.changeShard(first, { voters: 1, name: "single", reason: "test", ...LONG_TIMEOUT });
  await eventually("one voter left", async () => (await masters.shard("single", LONG_TIMEOUT)).replicas.length === 1);

  const selection = { named: "orders-*", app: "kv" };
  await assert.rejects(
    masters.changeShards(selection, { voters: 5, ...LONG_TIMEOUT }),
    fails("DL_ERR_UNSAFE", /nothing was/),
  );
  const dry = await masters.changeShards(selection, { place: ["vary=machine"], dryRun: true, ...LONG_TIMEOUT });
  assert.deepEqual([dry.length, (await masters.shard("orders-2", LONG_TIMEOUT)).placement], [2, []]);
  await masters.changeShards(selection, { place: ["vary=machine"], ...LONG_TIMEOUT });
  const ruled = await masters.changeShards({ place: "vary=machine" }, { place: [], ...LONG_TIMEOUT });
  assert.deepEqual(
    ruled.map(({ name }) => name),
    ["orders-2", "orders-3"],
  );
  await assert.rejects(masters.changeShards({ app: "x" }, { place: [] }), fails("DL_ERR_SHARD_NOT_FOUND", /no shard/));
  const [second = 0] = shardIds.slice(1);
  const { replicas } = await masters.shard(second, LONG_TIMEOUT);
  const all = (await masters.hosts(LONG_TIMEOUT)).map(({ hostId }) => hostId);
  const to = all.find((hostId) => !replicas.some((r) => r.hostId === hostId)) ?? "";
  const from = replicas[0]?.hostId ?? "";
  const moved = await masters.moveReplica(second, { from, to, reason: "test", ...LONG_TIMEOUT });
  assert.equal((await masters.waitForOperation(moved.operationId, LONG_TIMEOUT)).state, "done");
  await masters.waitForShards([second], LONG_TIMEOUT);
  await masters.moveLeader(second, to, LONG_TIMEOUT);
  const places = (await masters.shard(second, LONG_TIMEOUT)).replicas;
  assert.equal(places.find((r) => r.isLeader)?.hostId, to);
  assert.ok(!places.some((r) => r.hostId === from));

  const [host] = await masters.hosts(LONG_TIMEOUT);
  assert.ok(host !== undefined);
  await masters.drainHosts([host.raftAddress], LONG_TIMEOUT);
  await masters.waitForDrain([host.hostId], LONG_TIMEOUT);
  assert.deepEqual(await masters.shards({ host: host.hostId, ...LONG_TIMEOUT }), []);
  await masters.useHosts([host.hostId], LONG_TIMEOUT);

  const operations = await masters.operations({ shard: "single", finished: true, ...LONG_TIMEOUT });
  const ended = await masters.waitForOperation(operations[0]?.operationId ?? 0, LONG_TIMEOUT);
  assert.equal(ended.shardId, first);
  await assert.rejects(masters.waitForOperation(999_999, LONG_TIMEOUT), fails("DL_ERR_OPERATION_NOT_FOUND", /999999/));
  assert.ok((await masters.events(LONG_TIMEOUT)).length > 0);

  assert.equal(await masters.deleteShard("single", LONG_TIMEOUT), true);
  assert.equal(await masters.deleteShard(first, LONG_TIMEOUT), false);
  const { shardsUnavailable, masters: members } = await masters.status(LONG_TIMEOUT);
  assert.deepEqual([shardsUnavailable, members.length], [0, 3]);

  await eventually("the watcher saw the shards come, change and go", () => {
    const states = seen.flatMap(({ shards }) => shards).filter(({ shardId }) => shardId === first);
    const names = new Set(states.map(({ name }) => name));
    const isGone = seen.some(({ removedShardIds }) => removedShardIds.includes(first));
    return names.has("orders-1") && names.has("single") && (isGone || states.at(-1)?.state === "tombstoned");
  });
  stop.abort();
  await watching;
});

test("an application holds and scrubs a shard, pauses the scheduler, and takes a backup", async (t) => {
  const deployment = await Deployment.open(t, 2);
  const masters = new MasterClient(
    deployment.members.map(({ apiAddress }) => apiAddress),
    {},
    LONG_TIMEOUT,
  );
  t.after(() => masters.close());
  const wish = { app: "kv", name: "orders", voters: 2 };
  const dry = await masters.detailed.createShards(1, { ...wish, dryRun: true });
  assert.deepEqual([dry.created, dry.plan.length > 0, await masters.shards()], [false, true, []]);
  const shardId = await masters.createShard(wish);
  await masters.waitForShards([shardId], LONG_TIMEOUT);

  const scrubbed = await masters.scrub({ shards: ["orders"], ...LONG_TIMEOUT });
  assert.deepEqual(scrubbed, { total: 1, checked: 1, equal: 1, whole: true, findings: [] });
  const { failed, entries } = await masters.backup({ to: deployment.pathOf("backups") });
  assert.deepEqual([failed, entries.map((entry) => entry.shardId).sort()], [0, [0, shardId]]);
  assert.deepEqual((await masters.recoverShards({ dryRun: true })).shards, []);

  const { holdUntilMs } = await masters.holdShard("orders", { forMs: 3_600_000 });
  assert.ok(holdUntilMs > 0 && (await masters.shard(shardId)).holdUntilMs === holdUntilMs);
  assert.deepEqual(await masters.releaseShard("orders"), { shardId, holdUntilMs: 0 });
  await masters.pauseScheduler({ reason: "audit", by: "ann" });
  await eventually("the masters pause", async () => /audit/.test((await masters.status()).reason));
  await masters.resumeScheduler();
  await eventually("the masters run", async () => (await masters.status()).mode === "running");
});

test("invalid addresses are rejected immediately, and unreachable masters are named", async () => {
  assert.throws(() => new MasterClient([]), fails("DL_ERR_INVALID_ADDRESS", /expected host:port/));
  assert.throws(() => new MasterClient("here"), fails("DL_ERR_INVALID_ADDRESS", /"here"/));
  const masters = new MasterClient("127.0.0.1:1");
  await assert.rejects(masters.status(), fails("DL_ERR_UNREACHABLE", /127\.0\.0\.1:1/));
  await assert.rejects(masters.waitForShards([1], { timeoutMs: 600 }), fails("DL_ERR_TIMEOUT", /no master answered/));
  await assert.rejects(masters.waitForOperation(1, { failFast: true }), fails("DL_ERR_UNREACHABLE", /no master/));
  masters.close();
  await assert.rejects(masters.status(), fails("DL_ERR_CLOSED", /closed/));
});
