/** Clients with real gRPC. They retry a call on another host only if it certainly had no effect. */
import assert from "node:assert/strict";
import { once } from "node:events";
import * as http2 from "node:http2";
import { type AddressInfo, createServer } from "node:net";
import { type TestContext, test } from "node:test";
import { Server, ServerCredentials } from "@grpc/grpc-js";
import { decodeKvAnswer, encodeKvQuery, encodeKvText, kvApp } from "../../nodehost/apps/index.js";
import { addFakeHost } from "../../test/kit/fake-host.js";
import { Hosts, kvPut, SHARD } from "../../test/kit/hosts.js";
import { eventually } from "../../test/kit/wait.js";
import { type ErrorCode, OpError } from "../errors.js";
import { NODE_HOST_SERVICE } from "../wire/index.js";
import { HostClient, ShardClient } from "./index.js";

function code(expected: ErrorCode, outcome?: string): (error: unknown) => boolean {
  return (error) => {
    assert.ok(error instanceof OpError, String(error));
    assert.equal(error.code, expected);
    if (outcome !== undefined) assert.equal(error.outcome, outcome);
    return true;
  };
}

/** Returns an address on which nothing listens. */
async function deadAddress(): Promise<string> {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  await new Promise((resolve) => server.close(resolve));
  return `127.0.0.1:${port}`;
}

interface FakeHost {
  readonly address: string;
  readonly calls: string[];
}

/** A host whose answers are defined by the test. */
async function fakeHost(t: TestContext, answer: (call: string) => Promise<Uint8Array>): Promise<FakeHost> {
  const calls: string[] = [];
  const server = new Server();
  const reply = async (call: string): Promise<Uint8Array> => {
    calls.push(call);
    return answer(call);
  };
  const refuse = (): Promise<never> => Promise.reject(new OpError("DL_ERR_NOT_IMPLEMENTED"));
  const none = Object.fromEntries(Object.keys(NODE_HOST_SERVICE).map((name) => [name, refuse]));
  const handlers = {
    ...none,
    propose: async () => ({ value: 0, data: await reply("propose"), index: 1 }),
    read: async () => ({ data: await reply("read"), applied: 1, found: true }),
  } as unknown as Parameters<typeof addFakeHost>[1];
  addFakeHost(server, handlers);
  const port = await new Promise<number>((resolve, reject) => {
    server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (error, bound) => {
      if (error === null) resolve(bound);
      else reject(error);
    });
  });
  t.after(() => server.forceShutdown());
  return { address: `127.0.0.1:${port}`, calls };
}

function shardClient(t: TestContext, addresses: readonly string[]): ShardClient {
  const client = new ShardClient(async () => addresses);
  t.after(() => client.close());
  return client;
}

const refusal =
  (name: ErrorCode): (() => Promise<never>) =>
  () =>
    Promise.reject(new OpError(name));

test("HostClient: write, batch, read, membership and info of a real host", async (t) => {
  const cluster = await Hosts.open(t, 1, { apiAddress: "127.0.0.1:0", apps: [kvApp()] });
  await cluster.startKv(1);
  await cluster.put(0, "a", "1");
  const client = new HostClient(cluster.host(0).apiAddress);
  t.after(() => client.close());
  const answer = await client.propose(SHARD, kvPut("a", "2"));
  assert.equal(answer.value, 0);
  assert.ok(answer.index > 0);
  assert.equal((await client.proposeBatch(SHARD, [kvPut("b", "1"), kvPut("c", "1")])).length, 2);
  const query = encodeKvQuery({ op: "get", key: encodeKvText("a") });
  for (const stale of [false, true]) {
    const bytes = await client.read(SHARD, query, { stale });
    assert.ok(bytes !== undefined);
    assert.equal(Buffer.from(decodeKvAnswer(bytes).bytes).toString(), "2");
  }
  assert.deepEqual([...(await client.membership(SHARD)).voters.keys()], [1]);
  assert.equal((await client.info()).hostId, cluster.host(0).hostId);
  await assert.rejects(client.propose(99, kvPut("a", "3")), code("DL_ERR_SHARD_NOT_FOUND", "rejected"));
  await assert.rejects(client.propose(SHARD, kvPut("a", "3"), { timeoutMs: 0 }), code("DL_ERR_INVALID_ARGUMENT"));
});

test("HostClient: a call to an unreachable host had no effect; a returning host is found again", async (t) => {
  const address = await deadAddress();
  const client = new HostClient(address);
  t.after(() => client.close());
  await assert.rejects(client.propose(SHARD, kvPut("a", "1")), code("DL_ERR_UNREACHABLE", "rejected"));
  const server = new Server();
  const port = Number(address.split(":")[1]);
  await new Promise<void>((resolve, reject) => {
    server.bindAsync(`127.0.0.1:${port}`, ServerCredentials.createInsecure(), (error) =>
      error === null ? resolve() : reject(error),
    );
  });
  t.after(() => server.forceShutdown());
  await eventually("an answer of the server", async () => {
    const error = await client.info().then(
      () => undefined,
      (reason: unknown) => reason,
    );
    return error instanceof OpError && error.code !== "DL_ERR_UNREACHABLE" ? true : undefined;
  });
});

test("HostClient: after close nothing is sent", async () => {
  const client = new HostClient(await deadAddress());
  client.close();
  await assert.rejects(client.propose(SHARD, kvPut("a", "1")), code("DL_ERR_CLOSED", "rejected"));
});

test("ShardClient tries the next host after a certain refusal, and stays with the one that replied", async (t) => {
  const busy = await fakeHost(t, refusal("DL_ERR_SHARD_NOT_READY"));
  const gone = ["SHARD_NOT_FOUND", "REPLICA_REMOVED", "REPLICA_SUPERSEDED", "REPLICA_FENCED"] as const;
  const away = await Promise.all(gone.map((name) => fakeHost(t, refusal(`DL_ERR_${name}`))));
  const good = await fakeHost(t, async () => encodeKvText("yes"));
  const addresses = [busy, ...away, good].map(({ address }) => address);
  const calls = (): number[] => [busy, ...away, good].map((host) => host.calls.length);
  const client = shardClient(t, [await deadAddress(), ...addresses]);
  assert.equal(Buffer.from((await client.propose(SHARD, kvPut("a", "1"))).data).toString(), "yes");
  assert.deepEqual(calls(), [1, 1, 1, 1, 1, 1]);
  await client.propose(SHARD, kvPut("a", "2"));
  assert.deepEqual(calls(), [1, 1, 1, 1, 1, 2]);
  const reader = shardClient(t, addresses);
  assert.equal(Buffer.from((await reader.read(SHARD, encodeKvText("q"))) ?? []).toString(), "yes");
  assert.deepEqual(calls(), [2, 2, 2, 2, 2, 3]);
});

test("a host that refuses because of its own data or disk does not end the call: another one serves it", async (t) => {
  const own = ["DATA_LOST", "DATA_STALE", "HOST_CLONED", "LOGDB_CORRUPT", "MACHINE_AHEAD", "DISK_FULL"] as const;
  const hosts = await Promise.all(own.map((name) => fakeHost(t, refusal(`DL_ERR_${name}`))));
  const good = await fakeHost(t, async () => encodeKvText("yes"));
  const client = shardClient(
    t,
    [...hosts, good].map(({ address }) => address),
  );
  assert.equal(Buffer.from((await client.propose(SHARD, kvPut("a", "1"))).data).toString(), "yes");
  const reader = shardClient(
    t,
    [...hosts, good].map(({ address }) => address),
  );
  assert.equal(Buffer.from((await reader.read(SHARD, encodeKvText("q"))) ?? []).toString(), "yes");
});

test("callers without the permission are refused immediately by all hosts", async (t) => {
  const hosts = await Promise.all([1, 2].map(() => fakeHost(t, refusal("DL_ERR_PERMISSION_DENIED"))));
  const client = shardClient(
    t,
    hosts.map(({ address }) => address),
  );
  await assert.rejects(client.read(SHARD, encodeKvText("q"), { timeoutMs: 60_000 }), code("DL_ERR_PERMISSION_DENIED"));
  assert.deepEqual(
    hosts.map(({ calls }) => calls.length),
    [1, 1],
  );
});

test("a busy leader is retried after increasing pauses, and the other hosts rarely", async (t) => {
  const leader = await fakeHost(t, refusal("DL_ERR_SYSTEM_BUSY"));
  const others = await Promise.all([1, 2].map(() => fakeHost(t, refusal("DL_ERR_SYSTEM_BUSY"))));
  const client = shardClient(
    t,
    [leader, ...others].map(({ address }) => address),
  );
  await assert.rejects(client.propose(SHARD, kvPut("a", "1"), { timeoutMs: 1_500 }), code("DL_ERR_SYSTEM_BUSY"));
  // The pauses between the rounds are at least 50, 100, 200, 400 and 800 ms.
  assert.ok(leader.calls.length >= 2 && leader.calls.length <= 6, `${leader.calls.length} calls to the leader`);
  for (const { calls } of others) assert.ok(calls.length <= 1, `${calls.length} calls to another host`);
});

test("commands and queries may be strings", async (t) => {
  const cluster = await Hosts.open(t, 1, { apiAddress: "127.0.0.1:0" });
  const log: string[] = [];
  const echo = {
    update: ({ cmd }: { cmd: Uint8Array }) => ({ value: -log.push(Buffer.from(cmd).toString()) }),
    lookup: (query: unknown) => {
      const asked = Buffer.from(query as Uint8Array).toString();
      if (asked === "fail") throw new RangeError("no such page: 7");
      return `${asked}: ${log.join()}`;
    },
    saveSnapshot: async () => {},
    recoverFromSnapshot: async () => {},
    close: () => {},
  };
  const host = cluster.host(0);
  await host.startReplica(cluster.members(1), false, () => echo, { shardId: SHARD, replicaId: 1 });
  await host.waitReady(SHARD);
  assert.equal((await host.syncPropose(host.getNoOPSession(SHARD), "zwölf")).value, -1);
  const client = shardClient(t, [host.apiAddress]);
  assert.equal((await client.propose(SHARD, "e1")).value, -2, "a negative result crosses the network");
  const session = await client.withSession(SHARD);
  assert.equal((await session.propose("e2")).value, -3);
  await client.host(host.apiAddress).proposeBatch(SHARD, ["e3", Buffer.from("e4")]);
  assert.equal(Buffer.from((await client.read(SHARD, "all")) ?? []).toString(), "all: zwölf,e1,e2,e3,e4");
  await assert.rejects(client.read(SHARD, "fail"), (error: unknown) => {
    assert.ok(code("DL_ERR_APP_FAILED", "rejected")(error));
    assert.match(String(error), /no such page: 7/);
    return true;
  });
  const list = [256] as unknown as string;
  await assert.rejects(client.propose(SHARD, list), code("DL_ERR_INVALID_ARGUMENT"));
  await assert.rejects(host.syncPropose(host.getNoOPSession(SHARD), list), code("DL_ERR_INVALID_ARGUMENT"));
});

test("ShardClient never repeats a write with an unknown outcome, but a read (P38)", async (t) => {
  const unsure = await fakeHost(t, refusal("DL_ERR_SHARD_CLOSED"));
  const good = await fakeHost(t, async () => encodeKvText("yes"));
  const client = shardClient(t, [unsure.address, good.address]);
  await assert.rejects(client.propose(SHARD, kvPut("a", "1")), code("DL_ERR_SHARD_CLOSED", "unknown"));
  assert.equal(good.calls.length, 0);
  assert.equal(Buffer.from((await client.read(SHARD, encodeKvText("q"))) ?? []).toString(), "yes");
  assert.deepEqual([unsure.calls.length, good.calls.length], [2, 1]);
});

test("ShardClient gives up at its deadline with the last error, and immediately on a final refusal (P69)", async (t) => {
  const busy = await fakeHost(t, refusal("DL_ERR_SYSTEM_BUSY"));
  const client = shardClient(t, [busy.address]);
  await assert.rejects(client.propose(SHARD, kvPut("a", "1"), { timeoutMs: 200 }), code("DL_ERR_SYSTEM_BUSY"));
  assert.ok(busy.calls.length > 1);
  const removed = await fakeHost(t, refusal("DL_ERR_REPLICA_REMOVED"));
  const retrying = shardClient(t, [removed.address]);
  await assert.rejects(retrying.read(SHARD, encodeKvText("q"), { timeoutMs: 700 }), code("DL_ERR_REPLICA_REMOVED"));
  assert.ok(removed.calls.length > 1 && removed.calls.length <= 7, "rounds after 20, 60, 140, 300, 620 ms, no more");
  const final = await fakeHost(t, refusal("DL_ERR_PAYLOAD_TOO_BIG"));
  const other = shardClient(t, [final.address]);
  await assert.rejects(other.propose(SHARD, kvPut("a", "1")), code("DL_ERR_PAYLOAD_TOO_BIG"));
  assert.equal(final.calls.length, 1);
  const nobody = shardClient(t, []);
  await assert.rejects(
    nobody.read(SHARD, encodeKvText("q"), { timeoutMs: 50 }),
    code("DL_ERR_UNREACHABLE", "rejected"),
  );
});

test("a read gives a silent replica half of its time, then tries the next one", async (t) => {
  const silent = await fakeHost(t, () => new Promise(() => {}));
  const good = await fakeHost(t, async () => encodeKvText("yes"));
  const client = shardClient(t, [silent.address, good.address]);
  const answer = await client.read(SHARD, encodeKvText("q"), { timeoutMs: 2_000 });
  assert.equal(Buffer.from(answer ?? []).toString(), "yes");
});

test("ShardClient: an abort before anything was sent is reported as having no effect", async (t) => {
  const good = await fakeHost(t, async () => encodeKvText("yes"));
  const client = shardClient(t, [good.address]);
  const signal = AbortSignal.abort();
  await assert.rejects(client.propose(SHARD, kvPut("a", "1"), { signal }), code("DL_ERR_ABORTED", "rejected"));
  const stop = new AbortController();
  const empty = shardClient(t, []);
  const waiting = empty.read(SHARD, encodeKvText("q"), { signal: stop.signal });
  stop.abort();
  await assert.rejects(waiting, code("DL_ERR_ABORTED"));
  assert.equal(good.calls.length, 0);
});

test("a stream that a proxy resets is a lost connection, whatever the code of the reset", async (t) => {
  const host = await fakeHost(t, async () => Uint8Array.of(7));
  const upstream = http2.connect(`http://${host.address}`).on("error", () => {});
  const proxy = http2.createServer().listen(0, "127.0.0.1");
  let resetCode = 0;
  // It lets the host's greeting pass, and resets the stream at the first call.
  proxy.on("stream", (stream: http2.ServerHttp2Stream, headers) => {
    const request = upstream.request(headers).on("error", () => {});
    request.once("data", (greeting) => {
      stream.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
      stream.write(greeting);
    });
    stream.on("error", () => {}).once("data", () => stream.close(resetCode));
  });
  t.after(() => proxy.close());
  await once(proxy, "listening");
  const client = new HostClient(`127.0.0.1:${(proxy.address() as AddressInfo).port}`);
  t.after(() => client.close());
  const { NGHTTP2_CANCEL, NGHTTP2_PROTOCOL_ERROR, NGHTTP2_INTERNAL_ERROR, NGHTTP2_ENHANCE_YOUR_CALM } = http2.constants;
  for (resetCode of [NGHTTP2_CANCEL, NGHTTP2_PROTOCOL_ERROR, NGHTTP2_INTERNAL_ERROR, NGHTTP2_ENHANCE_YOUR_CALM]) {
    await assert.rejects(client.propose(SHARD, Uint8Array.of(1)), code("DL_ERR_UNREACHABLE", "unknown"));
    await assert.rejects(client.info(), code("DL_ERR_UNREACHABLE", "unknown"));
  }
});
