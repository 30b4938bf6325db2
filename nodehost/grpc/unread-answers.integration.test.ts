/** A host refuses reads and watches of clients that do not take their answers, before these fill its memory. */
import assert from "node:assert/strict";
import { type ClientHttp2Session, connect } from "node:http2";
import { type TestContext, test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { HostClient } from "../../shared/client/index.js";
import { OpError } from "../../shared/errors.js";
import { encodeValue } from "../../shared/objects/value.js";
import { encodeWatchQuery } from "../../shared/objects/watch-codec.js";
import { NODE_HOST_SERVICE } from "../../shared/wire/index.js";
import { createSteadyEnv } from "../../test/kit/steady.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { type App, type IMasterClient, NodeHost, type StateMachine } from "../index.js";
import { defineObject, objectApp, objectCalls } from "../objects.js";
import { SimBroker } from "../testkit/bus/sim-broker.js";

setFlagsFromString("--expose-gc");
const collect: () => void = runInNewContext("gc");

const { read, watch, propose } = NODE_HOST_SERVICE;
const MIB = 1024 * 1024;
const ANSWER = new Uint8Array(4 * MIB);
const LONG_TIMEOUT = { timeoutMs: HANG_MS };
/** 256 MiB of answers, more than a host keeps for all clients. */
const CONNECTIONS = 8;
const READS = 8;
const RESOURCE_EXHAUSTED = "8";
/** CONSISTENCY_STALE */
const STALE = 2;

const MACHINE: StateMachine = {
  update: () => ({ value: 0, data: ANSWER }),
  lookup: (query) => (query instanceof Uint8Array && query.length > 0 ? query : ANSWER),
  saveSnapshot: async () => {},
  recoverFromSnapshot: async () => {},
  close: () => {},
};
const LARGE = { name: "large", kind: "memory", create: () => MACHINE } satisfies App;

/** Resolves to the status if the host refuses the call, and to undefined if it sends an answer, which is not read. */
function readNothing(
  session: ClientHttp2Session,
  path = read.path,
  message = read.requestSerialize({ shardId: 1, consistency: STALE }),
): Promise<string | undefined> {
  const head = Buffer.alloc(5);
  head.writeUInt32BE(message.length, 1);
  const headers = { ":method": "POST", ":path": path, "content-type": "application/grpc", te: "trailers" };
  const stream = session.request(headers);
  stream.on("error", () => {});
  stream.end(Buffer.concat([head, message]));
  return new Promise((resolve) => {
    stream.once("response", (answer) => resolve(answer["grpc-status"]?.toString()));
  });
}

test("clients that do not read are refused, and others are served", async (t) => {
  const host = await NodeHost.open({
    dataDir: await tempDir(),
    raftAddress: "127.0.0.1:0",
    apiAddress: "127.0.0.1:0",
    apps: [LARGE],
  });
  t.after(() => host.close());
  const initial = new Map([[1, host.raftAddress]]);
  await host.startReplica(initial, false, LARGE.create, { shardId: 1, replicaId: 1 });
  const sessions = Array.from({ length: CONNECTIONS }, () => connect(`http://${host.apiAddress}`));
  // The host closes the connections in the end.
  for (const session of sessions) session.on("error", () => {});
  t.after(() => {
    for (const session of sessions) session.destroy();
  });
  const calls = sessions.flatMap((session) => Array.from({ length: READS }, () => readNothing(session)));
  const statuses = await Promise.all(calls);
  assert.ok(statuses.includes(RESOURCE_EXHAUSTED), "all answers are in memory");
  const client = new HostClient(host.apiAddress);
  t.after(() => client.close());
  const query = new Uint8Array([1]);
  assert.deepEqual(new Uint8Array((await client.read(1, query, { stale: true })) ?? []), query);
});

async function hostOf(t: TestContext, app: App): Promise<NodeHost> {
  const addresses = { raftAddress: "127.0.0.1:0", apiAddress: "127.0.0.1:0" };
  const host = await NodeHost.open({ ...addresses, dataDir: await tempDir(), env: createSteadyEnv(), rttMs: 10 });
  t.after(() => host.close());
  await host.startApp(new Map([[1, host.raftAddress]]), false, app, { shardId: 1, replicaId: 1 });
  await host.waitReady(1, LONG_TIMEOUT);
  return host;
}

/** A host without a replica, which forwards the calls of shard 1 to `target`. */
async function outsiderOf(t: TestContext, { hostId, raftAddress, apiAddress }: NodeHost): Promise<NodeHost> {
  const replicas = [{ replicaId: 1, hostId, role: "voter" as const }];
  const shard = { shardId: 1, name: "", app: "", configChangeIndex: 1, leaderReplicaId: 1, leaderTerm: 1, replicas };
  const page = { revision: 1, removedHostIds: [], nextShardId: 0, afterShardId: 0, throughShardId: 0 };
  const client: IMasterClient = {
    name: "test",
    stop: async () => {},
    getDeploymentId: async () => 1,
    sendNodeHostInfo: async () => {},
    handleMasterRequests: async () => {},
    readRegistry: async () => ({
      ...page,
      hosts: [{ hostId, raftAddress, apiAddress, incarnation: 1 }],
      shards: [shard],
    }),
  };
  const env = createSteadyEnv();
  const master = { nats: new SimBroker({ env }).createBus("host"), client: () => client };
  const addresses = { raftAddress: "127.0.0.1:0", apiAddress: "127.0.0.1:0" };
  const host = await NodeHost.open({ ...addresses, dataDir: await tempDir(), env, master });
  t.after(() => host.close());
  return host;
}

/** Makes `count` calls on one connection, reads none of the answers, and resolves to the number of refusals. */
async function refusedOf(t: TestContext, host: NodeHost, call: [path: string, Buffer], count: number): Promise<number> {
  const session = connect(`http://${host.apiAddress}`).on("error", () => {});
  t.after(() => session.destroy());
  const statuses = await Promise.all(Array.from({ length: count }, () => readNothing(session, ...call)));
  return statuses.filter((status) => status === RESOURCE_EXHAUSTED).length;
}

function bufferMib(): number {
  collect();
  return process.memoryUsage().arrayBuffers / MIB;
}

test("the query of a watch does not run while there is no memory for its value", async (t) => {
  let lookups = 0;
  const lookup = (): Uint8Array => {
    lookups += 1;
    return ANSWER;
  };
  const host = await hostOf(t, { ...LARGE, create: () => ({ ...MACHINE, lookup }) });
  assert.ok((await refusedOf(t, host, [watch.path, watch.requestSerialize({ shardId: 1 })], 64)) >= 40);
  assert.ok(lookups <= 24, `${lookups} values of 4 MiB`);
});

test("an idle watch keeps no copy of a value that was read", async (t) => {
  const host = await hostOf(t, LARGE);
  const message = watch.requestSerialize({ shardId: 1 });
  const frame = Buffer.concat([Buffer.of(0, 0, 0, 0, message.length), message]);
  const headers = { ":method": "POST", ":path": watch.path, "content-type": "application/grpc", te: "trailers" };
  const watches = 6;
  // grpc-js keeps the last message that a stream has received, so a forwarded watch costs one copy.
  for (const [through, copies] of [
    [host, 0],
    [await outsiderOf(t, host), watches],
  ] as const) {
    const before = bufferMib();
    const session = connect(`http://${through.apiAddress}`).on("error", () => {});
    t.after(() => session.destroy());
    for (let i = 0; i < watches; i++) {
      const stream = session.request(headers).on("error", () => {});
      let received = 0;
      await new Promise<void>((resolve) => {
        stream.end(frame).on("data", ({ length }: Buffer) => {
          received += length;
          if (received > ANSWER.length) resolve();
        });
      });
    }
    await eventually("the values are freed", () => bufferMib() - before < 4 * (copies + 2) || undefined);
  }
});

test("answers of writes are dropped for a client that does not read them", async (t) => {
  const host = await hostOf(t, LARGE);
  const message = propose.requestSerialize({ shardId: 1, command: Buffer.of(1), ...LONG_TIMEOUT });
  assert.ok((await refusedOf(t, host, [propose.path, message], 64)) >= 40);
  const client = new HostClient(host.apiAddress);
  t.after(() => client.close());
  assert.equal((await client.propose(1, "x", LONG_TIMEOUT)).data.length, ANSWER.length);
});

test("queries and watches of objects do not run while there is no memory for their answers", async (t) => {
  let queries = 0;
  const large = (): Uint8Array => {
    queries += 1;
    return Uint8Array.of(1);
  };
  const Blob = defineObject("blob", { initial: () => ({}), commands: {}, queries: { large } });
  const host = await hostOf(t, objectApp("blobs", [Blob]));
  const objects = objectCalls(host);
  const call = { shardId: 1, type: "blob", key: "a", name: "large", args: encodeValue([], "args") };
  const options = { ...LONG_TIMEOUT, lookUp: () => Promise.reject(new OpError("DL_ERR_SYSTEM_BUSY")) };
  const busy = { code: "DL_ERR_SYSTEM_BUSY" };
  await assert.rejects(objects.call(call, options), busy);
  await assert.rejects(objects.list({ shardId: 1, type: "blob", limit: 1 }, options), busy);
  await assert.rejects(objects.watch(1, encodeWatchQuery(call), options)[Symbol.asyncIterator]().next(), busy);
  assert.equal(queries, 0);
});
