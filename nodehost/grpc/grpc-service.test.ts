/**
 * The gRPC API, called by a generic client: this test only uses the .proto files, loaded by @grpc/proto-loader. It
 * calls every method, and checks the code, outcome and gRPC status of errors.
 */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import * as path from "node:path";
import { after, before, test } from "node:test";
import * as grpc from "@grpc/grpc-js";
import * as loader from "@grpc/proto-loader";
import { createRealEnv } from "../../shared/env/real-env.js";
import { encodeKvCommand, encodeKvQuery, encodeKvText, kvApp } from "../apps/index.js";
import { SnapshotReader } from "../backups.js";
import { type App, NodeHost } from "../index.js";
import { bindServer } from "./grpc-service.js";

const PROTO = path.join(path.dirname(createRequire(import.meta.url).resolve("drumline/package.json")), "proto");
const loaded = loader.loadSync("nodehost.proto", {
  includeDirs: [PROTO],
  longs: Number,
  defaults: true,
  enums: String,
});

type Fields = Record<string, unknown>;
interface Failure {
  readonly status: number;
  readonly code: string;
  readonly outcome: string;
  readonly retryable: boolean;
  readonly detail: string;
  readonly hint: string;
}

/** Returns -1 for every command. Its lookup returns a value that cannot be converted to bytes. */
const ODD: App = {
  name: "odd",
  kind: "memory",
  create: () => ({
    update: ({ cmd }) => ({ value: cmd.length === 0 ? -1 : cmd.length }),
    lookup: (query) => (query instanceof Uint8Array && query.length > 0 ? { not: "bytes" } : undefined),
    saveSnapshot: async () => {},
    recoverFromSnapshot: async () => {},
    close: () => {},
  }),
};

let directory = "";
let host: NodeHost;
let client: grpc.Client;

function service(): grpc.ServiceDefinition {
  const found = loaded["drumline.v1.NodeHost"];
  assert.ok(found !== undefined && !("format" in found));
  return found;
}

function method(name: string): grpc.MethodDefinition<object, object> {
  const found = service()[name];
  assert.ok(found !== undefined, name);
  return found;
}

function call(name: string, request: Fields, deadlineMs = 20_000): Promise<Fields> {
  const { path: at, requestSerialize, responseDeserialize } = method(name);
  return new Promise((resolve, reject) => {
    const options = { deadline: Date.now() + deadlineMs };
    const metadata = new grpc.Metadata();
    client.makeUnaryRequest(at, requestSerialize, responseDeserialize, request, metadata, options, (error, reply) => {
      if (error !== null) reject(error);
      else resolve({ ...reply });
    });
  });
}

async function failure(name: string, request: Fields): Promise<Failure> {
  try {
    await call(name, request);
  } catch (error) {
    assert.ok(error instanceof Error && "metadata" in error && error.metadata instanceof grpc.Metadata, String(error));
    assert.ok("code" in error && typeof error.code === "number");
    const [trailer] = error.metadata.get("drumline-error-bin");
    assert.ok(Buffer.isBuffer(trailer), `no trailer: ${error.message}`);
    return { ...detailOf(trailer), status: error.code };
  }
  return assert.fail(`${name} was expected to fail`);
}

function detailOf(bytes: Buffer): Omit<Failure, "status"> {
  const fields: string[] = [];
  let retryable = false;
  // Decodes ErrorDetail manually: strings in fields 1, 2, 4 and 5, and the boolean in field 3.
  for (let at = 0; at < bytes.length;) {
    const tag = bytes[at] ?? 0;
    if (tag === 0x18) {
      retryable = bytes[at + 1] === 1;
      at += 2;
      continue;
    }
    let length = bytes[at + 1] ?? 0;
    let begin = at + 2;
    if (length >= 128) {
      length = (length & 127) | ((bytes[at + 2] ?? 0) << 7);
      begin += 1;
    }
    fields[tag >> 3] = bytes.toString("utf8", begin, begin + length);
    at = begin + length;
  }
  return { code: fields[1] ?? "", outcome: fields[2] ?? "", retryable, detail: fields[4] ?? "", hint: fields[5] ?? "" };
}

const put = (key: string, value: string) =>
  encodeKvCommand({ op: "put", key: encodeKvText(key), value: encodeKvText(value) });
const get = (key: string) => encodeKvQuery({ op: "get", key: encodeKvText(key) });

before(async () => {
  directory = await mkdtemp(path.join(tmpdir(), "drumline-"));
  host = await NodeHost.open({
    raftAddress: "127.0.0.1:0",
    apiAddress: "127.0.0.1:0",
    dataDir: directory,
    rttMs: 5,
    apps: [kvApp(), ODD],
    region: "north",
    labels: { zone: "a" },
  });
  client = new grpc.Client(host.apiAddress, grpc.credentials.createInsecure());
  for (const [shardId, app] of [
    [1, "kv"],
    [2, "odd"],
  ] as const) {
    const initial = [{ replicaId: 1, target: host.raftAddress, role: "ROLE_VOTER" }];
    await call("StartReplica", { shardId, replicaId: 1, app, initial });
  }
});

after(async () => {
  client?.close();
  await host?.close();
  await rm(directory, { recursive: true, force: true });
});

/** The first leader may not be elected yet. */
async function ready(shardId: number): Promise<void> {
  for await (const { leaderId } of host.leaderUpdates(shardId)) if (leaderId !== 0) return;
}

test("Propose, ProposeBatch and Read, linearizable and stale", async () => {
  await ready(1);
  const first = await call("Propose", { shardId: 1, command: put("a", "1") });
  assert.equal(first["value"], 0);
  assert.ok(typeof first["index"] === "number" && first["index"] > 0);
  const batch = await call("ProposeBatch", { shardId: 1, commands: [put("b", "2"), put("c", "3"), put("d", "4")] });
  assert.ok(Array.isArray(batch["results"]));
  assert.equal(batch["results"].length, 3);
  assert.deepEqual(
    batch["results"].map((result: Fields) => result["index"] !== 0),
    [false, false, true],
  );
  const one = await call("ProposeBatch", { shardId: 1, commands: [put("e", "5")] });
  assert.ok(Array.isArray(one["results"]) && one["results"].length === 1);
  for (const consistency of ["CONSISTENCY_UNSPECIFIED", "CONSISTENCY_LINEARIZABLE", "CONSISTENCY_STALE"]) {
    const read = await call("Read", { shardId: 1, query: get("c"), consistency });
    assert.ok(Buffer.isBuffer(read["data"]));
    assert.equal(read["data"].subarray(1).toString("utf8"), "3");
    assert.equal(read["found"], true);
    assert.ok(typeof read["applied"] === "number" && read["applied"] >= Number(first["index"]));
  }
});

test("an app whose lookup returns nothing, and one that returns neither bytes nor text", async () => {
  await ready(2);
  const nothing = await call("Read", { shardId: 2, query: new Uint8Array(0) });
  assert.equal(nothing["found"], false);
  const odd = await failure("Read", { shardId: 2, query: new Uint8Array(1) });
  assert.equal(odd.code, "DL_ERR_INVALID_OPERATION");
  assert.match(JSON.stringify(odd), /the app's lookup returned a value of type/);
  assert.doesNotMatch(JSON.stringify(odd), /replica/, "every replica would answer alike");
  const negative = await call("Propose", { shardId: 2, command: new Uint8Array(0) });
  assert.equal(negative["value"], -1);
});

test("GetNodeHostInfo returns the identity of the host and its replicas", async () => {
  const info = await call("GetNodeHostInfo", {});
  assert.equal(info["hostId"], host.hostId);
  assert.equal(info["apiAddress"], host.apiAddress);
  assert.equal(info["raftAddress"], host.raftAddress);
  assert.equal(info["region"], "north");
  assert.deepEqual(info["labels"], { zone: "a" });
  assert.deepEqual(info["apps"], ["kv", "odd"]);
  assert.ok(Array.isArray(info["clusterInfo"]) && info["clusterInfo"].length === 2);
  assert.ok(Array.isArray(info["logInfo"]) && info["logInfo"].length === 2);
  const short = await call("GetNodeHostInfo", { skipLogInfo: true });
  assert.deepEqual(short["logInfo"], []);
});

test("membership: read, add, remove; a wrong config change index is refused", async () => {
  await ready(1);
  const before = await call("GetShardMembership", { shardId: 1 });
  const configChangeIndex = Number(before["configChangeIndex"]);
  const target = "00000000-0000-4000-8000-00000000000c";
  const stale = await failure("RequestAddNonVoting", {
    shardId: 1,
    replicaId: 2,
    target,
    configChangeIndex: configChangeIndex + 9,
  });
  assert.deepEqual([stale.code, stale.outcome], ["DL_ERR_REJECTED", "rejected"]);
  assert.equal(stale.status, grpc.status.FAILED_PRECONDITION);
  const added = await call("RequestAddNonVoting", { shardId: 1, replicaId: 2, target, configChangeIndex });
  assert.ok(Number(added["configChangeIndex"]) > configChangeIndex);
  const removed = await call("RequestDeleteReplica", { shardId: 1, replicaId: 2 });
  assert.ok(Number(removed["configChangeIndex"]) > Number(added["configChangeIndex"]));
  const bad = await failure("RequestAddReplica", { shardId: 1, replicaId: 3, target: "nowhere" });
  assert.deepEqual([bad.code, bad.status], ["DL_ERR_INVALID_TARGET", grpc.status.INVALID_ARGUMENT]);
});

test("RequestSnapshot returns the index; without a write in between the second one is refused", async () => {
  await ready(1);
  await call("Propose", { shardId: 1, command: put("s", "1") });
  const snapshot = await call("RequestSnapshot", { shardId: 1 });
  assert.ok(Number(snapshot["index"]) > 0);
  const again = await failure("RequestSnapshot", { shardId: 1 });
  assert.equal(again.code, "DL_ERR_NO_SNAPSHOT");
});

test("StopReplica and StartReplica without members: a restart", async () => {
  await ready(1);
  await call("Propose", { shardId: 1, command: put("kept", "yes") });
  await call("StopReplica", { shardId: 1, replicaId: 1 });
  const stopped = await failure("Read", { shardId: 1, query: get("kept") });
  assert.deepEqual([stopped.code, stopped.status], ["DL_ERR_SHARD_NOT_FOUND", grpc.status.NOT_FOUND]);
  await call("StartReplica", { shardId: 1, replicaId: 1, app: "kv" });
  await ready(1);
  const read = await call("Read", { shardId: 1, query: get("kept") });
  assert.ok(Buffer.isBuffer(read["data"]) && read["data"].subarray(1).toString("utf8") === "yes");
});

test("LeaderUpdates: the current state first; canceling ends the call", async () => {
  await ready(1);
  const { path: at, requestSerialize, responseDeserialize } = method("LeaderUpdates");
  const stream = client.makeServerStreamRequest(at, requestSerialize, responseDeserialize, { shardId: 1 });
  stream.on("error", () => {});
  for await (const update of stream) {
    assert.deepEqual({ ...update, term: 0 }, { shardId: 1, replicaId: 1, leaderId: 1, term: 0 });
    break;
  }
  stream.cancel();
});

test("Watch: the present answer first, then the next one", async () => {
  await ready(1);
  await call("Propose", { shardId: 1, command: put("watched", "1") });
  const { path: at, requestSerialize, responseDeserialize } = method("Watch");
  const request = { shardId: 1, query: get("watched") };
  const stream = client.makeServerStreamRequest(at, requestSerialize, responseDeserialize, request);
  stream.on("error", () => {});
  const seen: string[] = [];
  for await (const { data, found, index } of stream) {
    assert.ok(Buffer.isBuffer(data) && found === true && index > 0);
    seen.push(data.subarray(1).toString("utf8"));
    if (seen.length === 2) break;
    await call("Propose", { shardId: 1, command: put("watched", "2") });
  }
  stream.cancel();
  assert.deepEqual(seen, ["1", "2"]);
});

test("PinState refuses a shard that holds no objects", async () => {
  await ready(1);
  const { path: at, requestSerialize, responseDeserialize } = method("PinState");
  const stream = client.makeServerStreamRequest(at, requestSerialize, responseDeserialize, { shardId: 1 });
  await assert.rejects(stream.toArray(), /shard 1 holds no objects/);
});

test("an export is streamed and uploaded; only the chosen data set imports it, and never a second time", async () => {
  await ready(1);
  const { path: at, requestSerialize, responseDeserialize } = method("StreamExport");
  const stream = client.makeServerStreamRequest(at, requestSerialize, responseDeserialize, { shardId: 1 });
  const [first, ...parts] = await stream.toArray();
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (const { data } of parts) yield data;
  }
  const pieces: Buffer[] = [];
  const reader = new SnapshotReader(chunks(), createRealEnv().crc32, "the export");
  const change = { header: { shardId: 70 }, payload: (same: AsyncIterable<Uint8Array>) => same };
  await reader.copyTo(async (bytes) => void pieces.push(Buffer.from(bytes)), change);
  const data = Buffer.concat(pieces);
  const description = JSON.stringify({
    ...JSON.parse(first.description),
    version: 1,
    shardId: 70,
    sizeBytes: data.length,
  });
  const order = { shardId: 70, replicaId: 9, dataSetId: host.identity.dataSetId, app: "kv" };
  const restore = async (other: object = {}): Promise<unknown> => {
    await call("UploadExport", { shardId: 70, data, description });
    return await call("ImportUpload", { ...order, ...other });
  };
  await assert.rejects(call("UploadExport", { shardId: 70, offset: 5, data }), /does not end at byte 5/);
  await assert.rejects(restore({ dataSetId: "other" }), /does not belong on this host/);
  await assert.rejects(restore({ holdsObjects: true }), /holds objects, but app kv has none/);
  await restore();
  await restore();
  await ready(70);
  await host.stopReplica(70, 9);
  await host.removeData(70, 9);
  await assert.rejects(restore(), /does not belong on this host/);
});

test("Ping names the deployment; WatchRegistry begins with the host's own knowledge, which is empty without masters", async () => {
  assert.deepEqual(await call("Ping", {}), { deploymentId: 1, ancestry: { ancestors: [], foundingId: 0 } });
  const { path: at, requestSerialize, responseDeserialize } = method("WatchRegistry");
  const stream = client.makeServerStreamRequest(at, requestSerialize, responseDeserialize, {});
  stream.on("error", () => {});
  for await (const { shards, current, complete } of stream) {
    assert.deepEqual([shards, current, complete], [[], true, false]);
    break;
  }
  stream.cancel();
});

test("Calls: the first reply grants a window; replies carry the id of their call", async () => {
  await ready(1);
  const { path: at, requestSerialize, responseDeserialize } = method("Calls");
  const stream = client.makeBidiStreamRequest(at, requestSerialize, responseDeserialize);
  const found = new Map<unknown, Fields>();
  for await (const reply of stream) {
    const { answers, windowCalls, windowBytes } = reply as {
      answers: Fields[];
      windowCalls: number;
      windowBytes: number;
    };
    assert.ok(windowCalls >= 16 && windowBytes >= 4 * 1024 * 1024);
    if (answers.length === 0) {
      const propose = { shardId: 1, command: put("called", "yes") };
      stream.write({ calls: [{ id: 3, propose }, { id: 5, read: { shardId: 9 } }, { id: 8 }] });
    }
    for (const answer of answers) found.set(Number(answer["id"]), answer);
    if (found.size === 3) break;
  }
  stream.cancel();
  assert.ok(found.get(3)?.["propose"]);
  const errors = [5, 8].map((id) => found.get(id)?.["error"] as Fields | undefined);
  assert.deepEqual(
    errors.map((error) => error?.["code"]),
    ["DL_ERR_SHARD_NOT_FOUND", "DL_ERR_NOT_IMPLEMENTED"],
  );
});

const REFUSALS: readonly (readonly [string, Fields, string, grpc.status])[] = [
  ["Propose", { shardId: 9, command: "" }, "DL_ERR_SHARD_NOT_FOUND", grpc.status.NOT_FOUND],
  ["ProposeBatch", { shardId: 1, commands: [] }, "DL_ERR_INVALID_ARGUMENT", grpc.status.INVALID_ARGUMENT],
  [
    "Propose",
    { shardId: 1, session: { shardId: 1, clientId: "0000000000000001", seriesId: 1 } },
    "DL_ERR_SESSION_NOT_FOUND",
    grpc.status.NOT_FOUND,
  ],
  ["OpenSession", { shardId: 9 }, "DL_ERR_SHARD_NOT_FOUND", grpc.status.NOT_FOUND],
  ["CloseSession", {}, "DL_ERR_INVALID_SESSION", grpc.status.INVALID_ARGUMENT],
  [
    "RequestAddWitness",
    { shardId: 1, replicaId: 1, target: "h:1" },
    "DL_ERR_REJECTED",
    grpc.status.FAILED_PRECONDITION,
  ],
  ["RequestLeaderTransfer", { shardId: 1, targetReplicaId: 9 }, "DL_ERR_INVALID_TARGET", grpc.status.INVALID_ARGUMENT],
  ["RequestSnapshot", { shardId: 1, exportPath: "x" }, "DL_ERR_INVALID_ARGUMENT", grpc.status.INVALID_ARGUMENT],
  [
    "QueryRaftLog",
    { shardId: 1, firstIndex: 0, lastIndex: 5 },
    "DL_ERR_INVALID_ARGUMENT",
    grpc.status.INVALID_ARGUMENT,
  ],
  ["AskHost", { hostId: "127.0.0.1:1" }, "DL_ERR_HOST_NOT_FOUND", grpc.status.FAILED_PRECONDITION],
  ["SealShard", { shardId: 9 }, "DL_ERR_SHARD_NOT_FOUND", grpc.status.NOT_FOUND],
  ["ActivateShard", { shardId: 9 }, "DL_ERR_SHARD_NOT_FOUND", grpc.status.NOT_FOUND],
  ["MarkState", { shardId: 9 }, "DL_ERR_SHARD_NOT_FOUND", grpc.status.NOT_FOUND],
  ["ExportPinned", { shardId: 1, index: 1, exportPath: "x" }, "DL_ERR_REJECTED", grpc.status.FAILED_PRECONDITION],
  ["GetStateHash", { shardId: 9, index: 1 }, "DL_ERR_SHARD_NOT_FOUND", grpc.status.NOT_FOUND],
  ["GetShardMembership", { shardId: 9 }, "DL_ERR_SHARD_NOT_FOUND", grpc.status.NOT_FOUND],
  ["RequestDeleteReplica", { shardId: 1, replicaId: 0 }, "DL_ERR_INVALID_ARGUMENT", grpc.status.INVALID_ARGUMENT],
  ["StartReplica", { shardId: 5, replicaId: 1, app: "nothing" }, "DL_ERR_APP_UNKNOWN", grpc.status.NOT_FOUND],
  ["StartReplica", { shardId: 2, replicaId: 1, app: "odd" }, "DL_ERR_SHARD_ALREADY_EXISTS", grpc.status.ALREADY_EXISTS],
  [
    "StartReplica",
    { shardId: 5, replicaId: 1, app: "kv" },
    "DL_ERR_SHARD_NOT_BOOTSTRAPPED",
    grpc.status.FAILED_PRECONDITION,
  ],
  ["StopReplica", { shardId: 5, replicaId: 1 }, "DL_ERR_SHARD_NOT_FOUND", grpc.status.NOT_FOUND],
];

test("every refusal carries code, outcome and hint, and the closest gRPC status", async () => {
  await ready(1);
  for (const [name, request, code, status] of REFUSALS) {
    const found = await failure(name, request);
    assert.deepEqual([found.code, found.status, found.outcome], [code, status, "rejected"], name);
    assert.notEqual(found.hint, "", name);
  }
});

test("a call that times out ends as unknown, and says so", async () => {
  const initial = [
    { replicaId: 1, target: host.raftAddress, role: "ROLE_VOTER" },
    { replicaId: 2, target: "127.0.0.1:1", role: "ROLE_VOTER" },
  ];
  const settings = { electionTicks: 1_000, heartbeatTicks: 1 };
  await call("StartReplica", { shardId: 7, replicaId: 1, app: "kv", initial, settings });
  const found = await failure("Propose", { shardId: 7, command: put("a", "1"), timeoutMs: 50 });
  assert.ok(["DL_ERR_TIMEOUT", "DL_ERR_SHARD_NOT_READY"].includes(found.code), found.code);
  assert.equal(found.retryable, true);
});

test("GetPresence has no answer without masters, and refuses an empty query", async () => {
  assert.equal(Object(await call("GetPresence", { name: "acme" })).presence, "PRESENCE_UNSPECIFIED");
  assert.equal((await failure("GetPresence", {})).code, "DL_ERR_MALFORMED");
});

test("every method of the service was called in this file", () => {
  const called = new Set([...REFUSALS.map(([name]) => name), "Propose", "Read", "GetNodeHostInfo", "LeaderUpdates"]);
  for (const name of [
    "RequestAddReplica",
    "RequestAddNonVoting",
    "Ping",
    "WatchRegistry",
    "GetPresence",
    "Watch",
    "Calls",
    "PinState",
    "StreamExport",
    "UploadExport",
    "ImportUpload",
  ])
    called.add(name);
  assert.deepEqual([...called].sort(), Object.keys(service()).sort());
});

test("an address that this machine does not have is not reported as in use", async () => {
  const server = new grpc.Server();
  await assert.rejects(bindServer(server, "[2001:db8::1]:0"), { code: "DL_ERR_INVALID_ADDRESS" });
  server.forceShutdown();
});
