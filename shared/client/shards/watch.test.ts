/** Watched queries over gRPC: through any host, past failures, and with readers that are slow. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeKvAnswer, encodeKvQuery, encodeKvText, kvApp } from "../../../nodehost/apps/index.js";
import { Hosts, kvPut, SHARD } from "../../../test/kit/hosts.js";
import { eventually, HANG_MS, insist } from "../../../test/kit/wait.js";
import { HostClient, ShardClient } from "../index.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const GET = encodeKvQuery({ op: "get", key: encodeKvText("a") });

const numberOf = (value: Uint8Array | undefined): number =>
  Number(Buffer.from(decodeKvAnswer(value ?? Buffer.alloc(1)).bytes).toString());

test("a watch continues on another replica when its replica stops, and never yields an older value", async (t) => {
  const cluster = await Hosts.open(t, 3, { apiAddress: "127.0.0.1:0", apps: [kvApp()] });
  await cluster.startKv(3);
  await cluster.put(0, "a", "0");
  const addresses = cluster.hosts.map((host) => host?.apiAddress ?? "");
  const client = new ShardClient(async () => addresses);
  t.after(() => client.close());
  const seen: number[] = [];
  const leave = new AbortController();
  const reading = (async () => {
    for await (const { value } of client.watch(SHARD, GET, { ...LONG_TIMEOUT, signal: leave.signal })) {
      seen.push(numberOf(value));
    }
  })();
  await eventually("the present value", () => seen.length > 0);
  for (let i = 1; i <= 3; i++) {
    // Stop each replica in turn, because any of them may serve the watch.
    await cluster.host(i - 1).stopShard(SHARD);
    await insist(() => client.propose(SHARD, kvPut("a", `${i}`), LONG_TIMEOUT));
    await eventually(`value ${i}`, () => seen.at(-1) === i);
    await cluster.host(i - 1).restartReplica(SHARD, i, new Map([["kv", kvApp()]]));
  }
  leave.abort();
  await reading;
  assert.deepEqual(seen, [0, 1, 2, 3]);
});

test("a reader that is slow gets the newest value, not all of them", async (t) => {
  const cluster = await Hosts.open(t, 1, { apiAddress: "127.0.0.1:0", apps: [kvApp()] });
  await cluster.startKv(1);
  await cluster.put(0, "a", "0");
  const client = new HostClient(cluster.host(0).apiAddress);
  t.after(() => client.close());
  const watch = client.watch(SHARD, GET, LONG_TIMEOUT);
  const other = client.watch(SHARD, GET, LONG_TIMEOUT);
  assert.equal(numberOf((await watch.next()).value?.value), 0);
  for (let i = 1; i <= 100; i++) await client.propose(SHARD, kvPut("a", `${i}`), LONG_TIMEOUT);
  // Once the second watch has the last value, that value has reached the slow watch, too, or soon will.
  for await (const { value } of other) if (numberOf(value) === 100) break;
  const values: number[] = [];
  for await (const { value } of watch) {
    values.push(numberOf(value));
    if (values.at(-1) === 100) break;
  }
  assert.ok(values.length < 50, values.join());
});

test("errors of a watch are typed, and it ends by itself when nobody answers", async (t) => {
  const cluster = await Hosts.open(t, 1, { apiAddress: "127.0.0.1:0", apps: [kvApp()] });
  await cluster.startKv(1);
  const { apiAddress } = cluster.host(0);
  const client = new ShardClient(async () => [apiAddress]);
  t.after(() => client.close());
  const host = client.host(apiAddress);
  await assert.rejects(host.watch(9, GET).next(), { code: "DL_ERR_SHARD_NOT_FOUND", outcome: "rejected" });
  await assert.rejects(host.watch(1.5, GET).next(), { code: "DL_ERR_INVALID_ARGUMENT" });
  await assert.rejects(host.watch(SHARD, GET, { ...LONG_TIMEOUT, after: 1_000 }).next(), {
    code: "DL_ERR_SHARD_NOT_READY",
  });
  await assert.rejects(client.watch(9, GET, { timeoutMs: 50 }).next(), { code: "DL_ERR_SHARD_NOT_FOUND" });
});

test("closing a client ends its watches and its other streams", async (t) => {
  const cluster = await Hosts.open(t, 1, { apiAddress: "127.0.0.1:0", apps: [kvApp()] });
  await cluster.startKv(1);
  const { apiAddress } = cluster.host(0);
  const [shards, host] = [new ShardClient(async () => [apiAddress]), new HostClient(apiAddress)];
  const signal = AbortSignal.timeout(HANG_MS);
  const options = { ...LONG_TIMEOUT, signal };
  const streams = [shards.watch(SHARD, GET, options), host.watch(SHARD, GET, options), host.watchLeaders({ signal })];
  for (const stream of streams) await stream.next();
  const ended = streams.map((stream) => assert.rejects(stream.next(), { code: "DL_ERR_CLOSED" }));
  shards.close();
  host.close();
  await cluster.put(0, "a", "late");
  await Promise.all(ended);
});
