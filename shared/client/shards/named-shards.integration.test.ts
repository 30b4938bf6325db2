/** Clients that name their shard or keyspace, on real hosts and masters: creation, deletion and replacement. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { kvApp } from "../../../nodehost/apps/index.js";
import { KvClient } from "../../../nodehost/apps/kv/kv-client.js";
import { connectKeyspaces, defineObject, objectApp, objectCalls } from "../../../nodehost/objects.js";
import { Deployment } from "../../../test/kit/deployment.js";
import { kvAppend, kvGet, kvText } from "../../../test/kit/kv-keyspace.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { MasterClient, ShardClient, ShardRegistry } from "../index.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
/** A call that waited for its timeout would be aborted first. */
const immediately = () => ({ timeoutMs: 2 * HANG_MS, signal: AbortSignal.timeout(HANG_MS) });

const Counter = defineObject("counter", {
  initial: () => ({ count: 0 }),
  commands: { add: ({ state }) => ++state.count },
  queries: { count: ({ state }) => state.count },
});

async function open(t: TestContext) {
  const d = await Deployment.open(t, 0);
  const host = await d.openHost(0, kvApp(), { apps: [kvApp(), objectApp("counters", [Counter])] });
  objectCalls(host, {});
  const masters = new MasterClient([...d.masters.values()].map(({ api }) => api.address));
  t.after(() => masters.close());
  await d.allReached();
  const connect = async (): Promise<ShardClient> => {
    const registry = await ShardRegistry.open([host.apiAddress], {}, LONG_TIMEOUT);
    const client = new ShardClient(registry);
    t.after(() => [client, registry].map((one) => one.close()));
    return client;
  };
  const create = (name: string) => masters.createShard({ name, app: "kv", voters: 1, ...LONG_TIMEOUT });
  const createKeyspace = (name: string) =>
    masters.createKeyspace(name, { app: "counters", shards: 1, voters: 1, ...LONG_TIMEOUT });
  return { d, host, masters, connect, create, createKeyspace };
}

test("a name needs a registry, and must not be a number in a string", async () => {
  const client = new ShardClient(async () => []);
  await assert.rejects(client.propose("acme", "x"), { code: "DL_ERR_INVALID_OPERATION" });
  for (const name of ["", "17", "x".repeat(257)])
    await assert.rejects(client.read(name, "x"), { code: "DL_ERR_INVALID_ARGUMENT" });
});

test("a new shard is found by its name, and a deleted one fails calls and watches immediately", async (t) => {
  const { masters, connect, create } = await open(t);
  const client = await connect();
  const kv = new KvClient(client, "acme");
  await assert.rejects(kv.put("a", "0", immediately()), { code: "DL_ERR_SHARD_NOT_FOUND" });
  const shardId = await create("acme");
  await kv.put("a", "1", LONG_TIMEOUT);
  const watches = ["acme", shardId].map((shard) => client.watch(shard, kvGet("a"), immediately()));
  for (const watch of watches) assert.equal(kvText((await watch.next()).value?.value), "1");

  await masters.deleteShard("acme", LONG_TIMEOUT);
  const deleted = { code: "DL_ERR_SHARD_DELETED", outcome: "rejected" };
  for (const watch of watches) await assert.rejects(watch.next(), deleted);
  await assert.rejects(kv.put("a", "2", immediately()), deleted);
  await assert.rejects(kv.get("a", immediately()), deleted);
  for (const caller of [client, await connect()]) {
    await assert.rejects(new KvClient(caller, shardId).put("a", "2", immediately()), deleted);
    await assert.rejects(caller.propose(shardId, kvAppend("a", "2"), immediately()), deleted);
    await assert.rejects(caller.read(shardId, kvGet("a"), immediately()), deleted);
  }

  await create("acme");
  assert.equal(await kv.getText("a", LONG_TIMEOUT), undefined, "the name leads to the new shard");
});

test("keyspaces share their connections, and close separately", async (t) => {
  const { host, masters, createKeyspace } = await open(t);
  const tenants = await connectKeyspaces(host.apiAddress, LONG_TIMEOUT);
  t.after(() => tenants.close());
  await assert.rejects(tenants.keyspace("a", immediately()), { code: "DL_ERR_KEYSPACE_NOT_FOUND" });
  const add = async (name: string) => await (await tenants.keyspace(name)).object(Counter, "k").add();
  const sockets = () => process.getActiveResourcesInfo().filter((kind) => kind === "TCPSocketWrap").length;
  for (const name of ["a", "b", "c"]) await createKeyspace(name);
  assert.deepEqual([await add("a"), await add("a")], [1, 2]);
  const before = sockets();
  assert.deepEqual([await add("b"), await add("c")], [1, 1]);
  assert.ok(sockets() <= before);

  const b = await tenants.keyspace("b");
  assert.equal(await tenants.keyspace("b"), b);
  b.close();
  await assert.rejects(b.object(Counter, "k").add(), { code: "DL_ERR_CLOSED" });
  assert.deepEqual([await add("a"), await add("b")], [3, 2]);

  const counter = (await tenants.keyspace("c")).object(Counter, "k", immediately());
  await masters.deleteKeyspace("c", { deleteShards: true, ...LONG_TIMEOUT });
  const failure = await eventually("a failure", () =>
    counter.count().then(
      () => undefined,
      (error: unknown) => error,
    ),
  );
  assert.equal(Object(failure).code, "DL_ERR_KEYSPACE_NOT_FOUND");
  tenants.close();
  await assert.rejects(tenants.keyspace("a"), { code: "DL_ERR_CLOSED" });
});
