/**
 * Checks shared/codec/older-peers.ts against the released builds: the code of 0.3 that reads messages treats current
 * hosts like its own. The errors of current hosts and of the previous release have the same fields.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { pathToFileURL } from "node:url";
import * as library from "../../nodehost/index.js";
import { RolloutDetector, UnknownMethod } from "../../nodehost/objects/calls/rollout-detector.js";
import * as objects from "../../nodehost/objects.js";
import { ShardClient } from "../../shared/client/index.js";
import { importRecords } from "../../shared/client/objects/transfer.js";
import { STABLE_ERROR_PHRASES } from "../../shared/codec/older-peers.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { isOpError, type OpError } from "../../shared/errors.js";
import { shardTimeMsFromDeadlineError } from "../../shared/objects/deadline.js";
import { createShardOperationCaller, encodeShardOperationCall } from "../../shared/objects/operations.js";
import type { ObjectCall } from "../../shared/objects/port.js";
import { encodeValue } from "../../shared/objects/value.js";
import { encodeWatchQuery } from "../../shared/objects/watch-codec.js";
import { errorFromWire, errorToWire } from "../../shared/wire/grpc-status.js";
import { tempDir } from "../kit/temp.js";
import { HANG_MS } from "../kit/wait.js";
import { oldBuild, PEERS } from "./old-build.js";

const [V02, V03] = ["d0943532", "ef507d80"];
const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const MINUTE = 60_000;

/** Starts a host of a release, or of the present build, and resolves to its address. */
async function startHost(t: TestContext, release?: string): Promise<string> {
  const old = release === undefined ? undefined : await oldBuild(release);
  const [{ NodeHost }, own] = old === undefined ? [library, objects] : [await old.library(), await old.objects()];
  const slow = { "~standard": { validate: async (value: unknown) => ({ value }) } };
  const Room = own.defineObject("room", {
    initial: () => ({}),
    args: { add: [Number], slow: [slow] },
    commands: { add: (_, n: number) => n, slow: (_, value: unknown) => value },
    queries: { count: () => 0 },
  });
  const addresses = { raftAddress: "127.0.0.1:0", apiAddress: "127.0.0.1:0" };
  const host = await NodeHost.open({ ...addresses, dataDir: await tempDir(), rttMs: 10 });
  t.after(() => host.close());
  own.objectCalls(host, { commandLimitMs: 0 });
  const app = own.objectApp("rooms", [Room]);
  await host.startApp(new Map([[1, host.raftAddress]]), false, app, { shardId: 1, replicaId: 1 });
  return host.apiAddress;
}

function clientOf(t: TestContext, address: string, Client = ShardClient): ShardClient {
  const shards = new Client(async () => [address]);
  t.after(() => shards.close());
  return shards;
}

/** A module of 0.3 that its package does not export. */
async function moduleOf03(path: string) {
  return await import(pathToFileURL(join((await oldBuild(V03)).home, "dist", path)).href);
}

interface Case {
  readonly call: ObjectCall;
  readonly reason: OpError["reason"];
  readonly isWatch?: true;
}

function cases(): Case[] {
  const command = (name: string, args: unknown[], aheadMs = 4 * MINUTE): ObjectCall => {
    const id = { client: crypto.randomUUID(), number: 1, latestMs: Date.now() + aheadMs, confirmed: 0 };
    return { shardId: 1, type: "room", key: "a", name, args: encodeValue(args, name), id };
  };
  const find = { type: "room", index: "none", limit: 1, query: undefined, reverse: false };
  const records = [{ type: "hall", key: "a", state: encodeValue({}, "state") }];
  return [
    { call: { ...command("add", [1]), type: "hall" }, reason: "unknownHere" },
    { call: command("none", []), reason: "unknownHere" },
    { call: encodeShardOperationCall(1, "find", find), reason: "unknownEverywhere" },
    { call: { ...encodeShardOperationCall(1, "status", undefined), name: "none" }, reason: "unknownOperation" },
    { call: encodeShardOperationCall(1, "import", { records, replace: false }), reason: "unknownRecordType" },
    { call: { ...command("add", [1]), id: undefined }, reason: "isCommand" },
    { call: command("add", [1]), isWatch: true, reason: "isCommand" },
    { call: command("add", ["one"]), reason: "schemaMismatch" },
    { call: command("add", [1, 2]), reason: "schemaMismatch" },
    { call: command("slow", [1]), reason: undefined },
    { call: command("add", [1], -60 * MINUTE), reason: "deadline" },
    { call: command("add", [1], 60 * MINUTE), reason: "deadline" },
  ];
}

/** Calls travel on the call stream, and the error of a watch in a trailer. */
async function errorOf(shards: ShardClient, { call, isWatch }: Case): Promise<OpError> {
  const watch = () => shards.watch(1, encodeWatchQuery(call), LONG_TIMEOUT)[Symbol.asyncIterator]().next();
  const error = await (isWatch ? watch() : shards.callObject(call, LONG_TIMEOUT)).catch((thrown: unknown) => thrown);
  assert.ok(isOpError(error), `${call.name} does not fail`);
  return error;
}

/** Checks one good record, then one of an unknown type, and resolves to the second error. Nothing may be written. */
async function dryRun(shards: ShardClient, run: typeof importRecords): Promise<unknown> {
  const operate = createShardOperationCaller((call) => shards.callObject(call, LONG_TIMEOUT));
  const target: Parameters<typeof run>[1] = {
    operate,
    shardOf: async () => 1,
    write: (shardId, records) => operate(shardId, "import", { records, replace: false }),
  };
  const check = (type: string) => run([{ type, key: "dry", state: {} }], target, { dryRun: true });
  assert.deepEqual(await check("room"), { imported: 0, skipped: 0 });
  assert.deepEqual(await shards.listObjects({ shardId: 1, type: "room", limit: 9 }, LONG_TIMEOUT), []);
  return await check("hall").catch((error: unknown) => error);
}

for (const release of [...PEERS.map((peer) => peer.release), undefined]) {
  test(`the errors of a host of ${release ?? "this version"} arrive with their fields`, async (t) => {
    const shards = clientOf(t, await startHost(t, release));
    for (const one of cases()) {
      const error = await errorOf(shards, one);
      assert.equal(error.reason, one.reason, error.message);
      const timeMs = one.call.id && shardTimeMsFromDeadlineError(error, one.call.id);
      assert.equal(Math.abs((timeMs ?? 0) - Date.now()) < 10 * MINUTE, one.reason === "deadline", error.message);
    }
    const refused = await dryRun(shards, importRecords);
    assert.equal(isOpError(refused) && refused.reason, "unknownRecordType");
  });
}

test("released clients treat the errors of this version like those of a host of 0.3", async (t) => {
  const http = await moduleOf03("nodehost/objects/http/failure.js");
  const browsers = await moduleOf03("shared/client/pages/failures.js");
  const { UnknownName } = await moduleOf03("shared/client/unknown-name.js");
  const transfer = await moduleOf03("shared/client/objects/transfer.js");
  const monitor = { stats: { failures: {} }, warn() {} };
  const decisionsOn = async (address: string) => {
    const of02 = clientOf(t, address, (await (await oldBuild(V02)).client()).ShardClient);
    const of03 = clientOf(t, address, (await (await oldBuild(V03)).client()).ShardClient);
    const decisions: unknown[] = [];
    for (const one of cases()) {
      const [error, { code, outcome }] = [await errorOf(of03, one), await errorOf(of02, one)];
      const request = { ...one.call, ...one.call.id, kind: "call" };
      const { detail, timeMs } = browsers.failureOf(error, request, "ann", monitor);
      decisions.push({
        ...{ code, outcome, status: http.failureOf(error, one.call).status, isShown: detail !== undefined },
        minutesOff: timeMs === undefined ? undefined : Math.floor(Math.abs(timeMs - Date.now()) / (10 * MINUTE)),
        asksOthers: new UnknownName().doubts(error),
        isUnknownOperation: error.message.includes('object is ""'),
      });
    }
    assert.match(String(await dryRun(of03, transfer.importRecords)), /: expected type /);
    return decisions;
  };
  assert.deepEqual(await decisionsOn(await startHost(t)), await decisionsOn(await startHost(t, V03)));
});

test("a client of 0.3 understands what a host has learned from others about an unknown method", async () => {
  const wire = await moduleOf03("shared/wire/grpc-status.js");
  const { UnknownName } = await moduleOf03("shared/client/unknown-name.js");
  const toOld = async (known: string) => {
    const ask = async () => new Map([["room", new Set([known])]]);
    const unknown = new UnknownMethod(
      STABLE_ERROR_PHRASES.unknownMember("room", "command or query", "add"),
      "room",
      "add",
    );
    const rollout = new RolloutDetector({ env: createRealEnv(), others: () => ["other:1"], ask });
    return wire.errorFromWire(errorToWire(await rollout.explain("rooms", unknown)));
  };
  const name = new UnknownName();
  assert.equal(name.doubts(await toOld("other")), false);
  const deploying = await toOld("add");
  name.note("host:1", deploying);
  assert.equal(name.explain(wire.errorFromWire({ code: "DL_ERR_NOT_LEADER" })), deploying);
});

test("the text of an error on the wire decides nothing", () => {
  const sent = { code: "DL_ERR_INVALID_ARGUMENT", detail: STABLE_ERROR_PHRASES.unknownType("hall") };
  for (const reason of ["", "other", "of a later version"])
    assert.equal(errorFromWire({ ...sent, reason }).reason, undefined);
  assert.equal(errorFromWire({ ...sent, reason: "deadline", lateMs: Number.NaN }).lateMs, undefined);
});
