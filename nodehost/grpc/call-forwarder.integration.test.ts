/**
 * A host without a replica of a shard serves clients that know nothing of shards: these tests use the .proto files
 * only, and call one host that has the shard in its registry.
 */
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import * as path from "node:path";
import { after, type TestContext, test } from "node:test";
import * as grpc from "@grpc/grpc-js";
import * as loader from "@grpc/proto-loader";
import { HostClient } from "../../shared/client/index.js";
import { OpError } from "../../shared/errors.js";
import type { RegistryHost, RegistryView } from "../../shared/types/registry.js";
import { TestCa } from "../../test/kit/certificates.js";
import { Hosts, kvPut, SHARD } from "../../test/kit/hosts.js";
import { createSteadyEnv } from "../../test/kit/steady.js";
import { tempDir } from "../../test/kit/temp.js";
import { HANG_MS, insist } from "../../test/kit/wait.js";
import { decodeKvAnswer, encodeKvQuery, encodeKvText, kvApp } from "../apps/index.js";
import { type IMasterClient, NodeHost, type NodeHostOptions } from "../index.js";
import { SimBroker } from "../testkit/bus/sim-broker.js";
import { CallForwarder } from "./call-forwarder.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const OFFERS = { apiAddress: "127.0.0.1:0", apps: [kvApp()] };
const QUERY = encodeKvQuery({ op: "get", key: encodeKvText("a") });
const ca = new TestCa();
after(() => ca.remove());

const PROTO = path.join(path.dirname(createRequire(import.meta.url).resolve("drumline/package.json")), "proto");
const loaded = loader.loadSync("nodehost.proto", { includeDirs: [PROTO], longs: Number, defaults: true });
const NodeHostStub = (grpc.loadPackageDefinition(loaded) as unknown as Stubs).drumline.v1.NodeHost;

type Fields = Record<string, unknown>;
type Call = (request: Fields, done: (error: grpc.ServiceError | null, reply: Fields) => void) => void;
interface Stubs {
  readonly drumline: {
    readonly v1: {
      readonly NodeHost: new (
        address: string,
        credentials: grpc.ChannelCredentials,
      ) => Record<string, Call> & {
        close(): void;
        Calls(): grpc.ClientDuplexStream<Fields, Fields>;
        Watch(request: Fields): grpc.ClientReadableStream<Fields>;
      };
    };
  };
}

function stubOf(t: TestContext, host: NodeHost) {
  const stub = new NodeHostStub(host.apiAddress, grpc.credentials.createInsecure());
  t.after(() => stub.close());
  const call = (name: string, request: Fields): Promise<Fields> =>
    new Promise((resolve, reject) => {
      stub[name]?.(request, (error, reply) => (error === null ? resolve(reply) : reject(error)));
    });
  return { stub, call };
}

/** The registry of the masters: hosts, and the replicas of a shard. */
function viewOf(shardId: number, hosts: readonly NodeHost[]): RegistryView {
  const rows: RegistryHost[] = hosts.map(({ hostId, raftAddress, apiAddress }) => {
    return { hostId, raftAddress, apiAddress, incarnation: 1 };
  });
  const replicas = rows.map(({ hostId }, i) => ({ replicaId: i + 1, hostId, role: "voter" as const }));
  const shard = { shardId, name: "", app: "kv", configChangeIndex: 1, leaderReplicaId: 1, leaderTerm: 1, replicas };
  const rest = { removedHostIds: [], nextShardId: 0, afterShardId: 0, throughShardId: 0 };
  return { revision: 1, hosts: rows, shards: [shard], ...rest };
}

/** Opens a host without replicas, whose masters answer with `registry`. */
async function openOutsider(
  t: TestContext,
  registry: () => RegistryView,
  extra: Partial<NodeHostOptions> = {},
): Promise<NodeHost> {
  const env = createSteadyEnv();
  const client: IMasterClient = {
    name: "test",
    stop: async () => {},
    getDeploymentId: async () => 1,
    sendNodeHostInfo: async () => {},
    handleMasterRequests: async () => {},
    readRegistry: async () => registry(),
  };
  const host = await NodeHost.open({
    raftAddress: "127.0.0.1:0",
    dataDir: path.join(await tempDir(), "outsider"),
    deploymentId: 1,
    env,
    master: { nats: new SimBroker({ env }).createBus("host"), client: () => client },
    ...OFFERS,
    ...extra,
  });
  t.after(() => host.close());
  return host;
}

async function shardOn(t: TestContext, count: number, extra: Partial<NodeHostOptions> = {}): Promise<Hosts> {
  const cluster = await Hosts.open(t, count, { ...OFFERS, ...extra });
  await cluster.startKv(count);
  await cluster.put(0, "a", "0");
  return cluster;
}

const textOf = (reply: Fields): string => Buffer.from(decodeKvAnswer(reply["data"] as Buffer).bytes).toString();

test("proposals, batches, reads and sessions through a host without a replica, as separate calls", async (t) => {
  const cluster = await shardOn(t, 2);
  const outsider = await openOutsider(t, () => viewOf(SHARD, [cluster.host(0), cluster.host(1)]));
  const { call } = stubOf(t, outsider);
  const shard = { shardId: SHARD, timeoutMs: HANG_MS };
  const written = await call("Propose", { ...shard, command: kvPut("a", "1") });
  assert.ok(Number(written["index"]) > 0);
  assert.equal(textOf(await call("Read", { ...shard, query: QUERY })), "1");
  const { results } = await call("ProposeBatch", { ...shard, commands: [kvPut("a", "2"), kvPut("a", "3")] });
  assert.equal((results as Fields[]).length, 2);
  assert.equal(textOf(await call("Read", { ...shard, query: QUERY })), "3");
  const session = await call("OpenSession", shard);
  for (const value of ["4", "5"]) await call("Propose", { ...shard, command: kvPut("a", value), session });
  // The second command had the series of the first one, so only the first one applied.
  assert.equal(textOf(await call("Read", { ...shard, query: QUERY })), "4");
  await call("CloseSession", { session: { ...session, seriesId: 2, respondedTo: 1 }, timeoutMs: HANG_MS });
  await assert.rejects(call("Propose", { ...shard, command: kvPut("a", "6"), session }), /session/);
});

test("the same on a call stream", async (t) => {
  const cluster = await shardOn(t, 1);
  const outsider = await openOutsider(t, () => viewOf(SHARD, [cluster.host(0)]));
  const stream = stubOf(t, outsider).stub.Calls();
  const shard = { shardId: SHARD, timeoutMs: HANG_MS };
  const answers: Fields[] = [];
  for await (const reply of stream) {
    if (answers.length === 0) stream.write({ calls: [{ id: 1, propose: { ...shard, command: kvPut("a", "1") } }] });
    answers.push(...(reply["answers"] as Fields[]));
    if (answers.length === 1) stream.write({ calls: [{ id: 2, read: { ...shard, query: QUERY } }] });
    if (answers.length === 2) break;
  }
  stream.on("error", () => {});
  stream.cancel();
  assert.equal(textOf(answers[1]?.["read"] as Fields), "1");
});

test("a watched query continues through a host without a replica", async (t) => {
  const cluster = await shardOn(t, 1);
  const outsider = await openOutsider(t, () => viewOf(SHARD, [cluster.host(0)]));
  const stream = stubOf(t, outsider).stub.Watch({ shardId: SHARD, query: QUERY, timeoutMs: HANG_MS });
  const seen: string[] = [];
  for await (const reply of stream) {
    seen.push(textOf(reply));
    if (seen.length === 3) break;
    await cluster.put(0, "a", `${seen.length}`);
  }
  stream.on("error", () => {});
  stream.cancel();
  assert.deepEqual(seen, ["0", "1", "2"]);
});

test("a call is forwarded once: two hosts that point at each other refuse it", async (t) => {
  const pair: NodeHost[] = [];
  for (let i = 0; i < 2; i++) pair.push(await openOutsider(t, () => viewOf(SHARD, [...pair].reverse())));
  for (const host of pair) {
    const client = new HostClient(host.apiAddress);
    t.after(() => client.close());
    await assert.rejects(client.propose(SHARD, "x", LONG_TIMEOUT), {
      code: "DL_ERR_SHARD_NOT_FOUND",
      outcome: "rejected",
    });
  }
});

test("a write without a quorum ends unknown here, too", async (t) => {
  const cluster = await Hosts.open(t, 2, OFFERS);
  await cluster.startKv(2, { checkQuorum: false });
  await cluster.put(0, "a", "0");
  const leader = await cluster.leader();
  const outsider = await openOutsider(t, () => viewOf(SHARD, [cluster.host(leader)]));
  const client = new HostClient(outsider.apiAddress);
  t.after(() => client.close());
  await insist(() => client.propose(SHARD, kvPut("a", "1"), LONG_TIMEOUT));
  await cluster.host(1 - leader).close();
  const lonely = client.propose(SHARD, kvPut("a", "2"), { timeoutMs: 100 });
  await assert.rejects(lonely, { code: "DL_ERR_TIMEOUT", outcome: "unknown" });
});

test("only a write that certainly had no effect is sent to the next host", async () => {
  const hosts = ["a", "b", "c"].map((hostId) => ({ hostId, raftAddress: "", apiAddress: hostId, incarnation: 1 }));
  const options = { hostId: "c", registry: { hostsOf: async () => hosts }, tls: undefined, now: () => 0 };
  const refusal = new OpError("DL_ERR_SHARD_NOT_FOUND");
  const endOf = async (first: OpError, local = refusal): Promise<string> => {
    const asked: string[] = [];
    const call = async ({ address }: { readonly address: string }): Promise<string> => {
      asked.push(address);
      if (asked.length === 1) throw first;
      return "done";
    };
    const refused = { shardId: 1, refusal: local, metadata: new grpc.Metadata() };
    const end = await new CallForwarder(options)
      .forward(refused, call)
      .catch((error: OpError) => `${error.code} ${error.outcome}`);
    return `${asked.join()} ${end}`;
  };
  assert.equal(await endOf(new OpError("DL_ERR_SHARD_NOT_FOUND")), "a,b done");
  assert.equal(await endOf(new OpError("DL_ERR_UNREACHABLE", "", { outcome: "rejected" })), "a,b done");
  assert.equal(await endOf(new OpError("DL_ERR_TIMEOUT")), "a DL_ERR_TIMEOUT unknown");
  assert.equal(await endOf(new OpError("DL_ERR_UNREACHABLE")), "a DL_ERR_SHARD_NOT_READY unknown");
  assert.equal(await endOf(new OpError("DL_ERR_REJECTED")), "a DL_ERR_REJECTED rejected");
  // A replica here that is only busy will soon serve the call itself.
  const busy = new OpError("DL_ERR_SYSTEM_BUSY");
  assert.equal(await endOf(refusal, busy), " DL_ERR_SYSTEM_BUSY rejected");
});

test("with roles: the first host checks the caller, and only calls for data are forwarded", async (t) => {
  const mutualTls = ca.issue("host");
  const cluster = await shardOn(t, 1, { mutualTls });
  const outsider = await openOutsider(t, () => viewOf(SHARD, [cluster.host(0)]), { mutualTls });
  const clientOf = (subject: string): HostClient => {
    const client = new HostClient(outsider.apiAddress, { tls: ca.issue("c", { usage: "clientAuth", subject }) });
    t.after(() => client.close());
    return client;
  };
  const reader = clientOf("/OU=drumline-read/CN=eve");
  await assert.rejects(reader.read(SHARD, QUERY, LONG_TIMEOUT), { code: "DL_ERR_PERMISSION_DENIED" });
  const app = clientOf("/CN=shop");
  await insist(() => app.propose(SHARD, kvPut("a", "1"), LONG_TIMEOUT));
  await assert.rejects(app.requestDeleteReplica(SHARD, 1, 0), { code: "DL_ERR_PERMISSION_DENIED" });
  const admin = clientOf("/OU=drumline-admin/CN=ann");
  await assert.rejects(admin.requestDeleteReplica(SHARD, 1, 0), { code: "DL_ERR_SHARD_NOT_FOUND" });
});
