/** Blocks of calls between a real client and real objects. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type TestContext, test } from "node:test";
import { Client, credentials } from "@grpc/grpc-js";
import { HostClient } from "../../shared/client/index.js";
import { isOpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import { CallPacker, PACKABLE_PAYLOAD_BYTES_MAX } from "../../shared/objects/call-block.js";
import { unwrapAnswer } from "../../shared/objects/handle.js";
import { encodeShardOperationCall } from "../../shared/objects/operations.js";
import type { CallBatch, ObjectCall } from "../../shared/objects/port.js";
import { CallMemoryBudget } from "../../shared/wire/call-memory.js";
import { CALLS_STREAM_METHOD } from "../../shared/wire/calls.js";
import { errorToWire } from "../../shared/wire/grpc-status.js";
import type { Sent } from "../../shared/wire/index.js";
import { Hosts } from "../../test/kit/hosts.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { defineObject, encodeValue, isRefusal, objectApp, objectCalls, Refusal } from "../objects.js";
import { BlockAnswers, type CallBlockStream } from "./block-answers.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };

const List = defineObject("list", {
  initial: () => ({ items: [] as string[] }),
  authorize: (_, key) => key !== "secret",
  commands: {
    add: ({ state }, item: string) => state.items.push(item.slice(0, 4)),
    large: () => "x".repeat(2 * PACKABLE_PAYLOAD_BYTES_MAX),
    refuse() {
      throw new Refusal("no");
    },
    fail() {
      throw new Error("a bug");
    },
  },
  queries: { items: ({ state }) => state.items, text: (_, length: number) => "x".repeat(length) },
});

async function open(t: TestContext, storage: "memory" | "disk" = "memory") {
  const hosts = await Hosts.open(t, 1, { apiAddress: "127.0.0.1:0" });
  const host = hosts.host(0);
  objectCalls(host, { commandLimitMs: 0 });
  await host.startApp(hosts.members(1), false, objectApp("lists", [List], { storage }), { shardId: 1, replicaId: 1 });
  const objects = host.objects ?? assert.fail();
  const batches: CallBatch[] = [];
  const callAll = objects.callAll.bind(objects);
  objects.callAll = (batch) => {
    batches.push(batch);
    callAll(batch);
  };
  const client = new HostClient(host.apiAddress);
  t.after(() => client.close());
  let number = 0;
  const callOf = (key: string, name: string, ...args: unknown[]): ObjectCall => {
    const id = { client: "c", number: ++number, latestMs: Date.now() + 250_000, confirmed: 0 };
    return { shardId: 1, type: "list", key, name, args: encodeValue(args, name), id };
  };
  const send = async (call: ObjectCall) => unwrapAnswer(await client.callObject(call, LONG_TIMEOUT));
  await eventually("a leader", () => send(callOf("first", "add", "")));
  batches.length = 0;
  return { host, client, batches, callOf, send };
}

const endOf = (call: Promise<unknown>): Promise<unknown> =>
  call.catch((error: unknown) => (isOpError(error) || isRefusal(error) ? error.code : error));

for (const storage of ["memory", "disk"] as const) {
  test(`each call of a block gets its own end, in ${storage}`, async (t) => {
    const { batches, callOf, send } = await open(t, storage);
    const repeated = callOf("a", "add", "one");
    const expected = new Map<ObjectCall, unknown>([
      [repeated, 1],
      [callOf("a", "refuse"), "no"],
      [callOf("a", "fail"), "DL_ERR_COMMAND_FAILED"],
      [{ ...repeated }, 1],
      [callOf("a", "add", "two"), 2],
      [callOf("b", "large"), "x".repeat(2 * PACKABLE_PAYLOAD_BYTES_MAX)],
      [callOf("b", "text", 3), "xxx"],
      [callOf("b", "text", 500_000), "x".repeat(500_000)],
      [callOf("secret", "items"), "DL_ERR_NOT_AUTHORIZED"],
      [callOf("b", "unknown"), "DL_ERR_INVALID_ARGUMENT"],
      [callOf("k".repeat(2_000), "items"), "DL_ERR_INVALID_ARGUMENT"],
    ]);
    assert.deepEqual(await Promise.all([...expected.keys()].map((call) => endOf(send(call)))), [...expected.values()]);
    assert.ok(batches.length < expected.size, "calls have shared blocks");
    assert.deepEqual(await send(callOf("a", "items")), ["one", "two"]);
  });
}

test("calls keep their order over full blocks and calls that travel alone", async (t) => {
  const { batches, callOf, send } = await open(t);
  const items = Array.from({ length: 2 * LIMITS.blockCallsMax }, (_, i) => String(i).padEnd(4));
  const calls = items.map((item, i) =>
    callOf("a", "add", i === 3 ? item.padEnd(2 * PACKABLE_PAYLOAD_BYTES_MAX) : item),
  );
  await Promise.all(calls.map(send));
  assert.ok(batches.every((batch) => batch.calls.length <= LIMITS.blockCallsMax));
  assert.deepEqual(await send(callOf("a", "items")), items);
});

test("the answers of one object arrive in the order of its commands, small or large", async (t) => {
  const { callOf, send } = await open(t);
  const ended: number[] = [];
  const calls = Array.from({ length: 300 }, (_, i) => (i % 7 === 3 ? callOf("a", "large") : callOf("a", "add", "")));
  await Promise.all(calls.map((call, i) => send(call).then(() => ended.push(i))));
  assert.deepEqual(ended, [...calls.keys()]);
});

test("a block for a shard that is not here is refused as a whole, and leaves the window free", async (t) => {
  const { callOf, send } = await open(t);
  for (let round = 0; round < 12; round++) {
    const calls = Array.from({ length: LIMITS.blockCallsMax }, () => ({ ...callOf("a", "items"), shardId: 2 }));
    const ends = await Promise.all(calls.map((call) => endOf(send(call))));
    assert.deepEqual(new Set(ends), new Set(["DL_ERR_SHARD_NOT_FOUND"]));
  }
  assert.deepEqual(await send(callOf("a", "items")), []);
});

test("a replica that does not lead refuses a block of commands with one answer, and leaves the window free", async (t) => {
  const { host, batches, callOf, send } = await open(t);
  // On a slow machine, `authorize` can need two slices for one block, and the calls of each part are refused one by one.
  const { begin } = host.slicer.calls;
  t.mock.method(host.slicer.calls, "begin", () => begin.call(host.slicer.calls, Number.POSITIVE_INFINITY));
  const leaderless = t.mock.method(host, "getLeaderId", () => undefined);
  const errors = new Set<unknown>();
  for (let round = 0; round < 12; round++) {
    const calls = Array.from({ length: LIMITS.blockCallsMax }, () => send(callOf("a", "add", "x")));
    await Promise.all(
      calls.map((call) =>
        call.then(
          () => assert.fail("it has run"),
          (error) => errors.add(error),
        ),
      ),
    );
  }
  assert.deepEqual(new Set([...errors].map((error) => Object(error).code)), new Set(["DL_ERR_NOT_LEADER"]));
  assert.equal(errors.size, batches.length);
  leaderless.mock.restore();
  assert.equal(await send(callOf("a", "add", "x")), 1);
});

test("calls with other deadlines, clients or signals do not depend on each other", async (t) => {
  const { client, batches, callOf } = await open(t);
  const leaving = new AbortController();
  const other = callOf("a", "add", "x");
  const ends = Promise.all(
    [
      client.callObject(callOf("a", "items"), { ...LONG_TIMEOUT, signal: leaving.signal }),
      client.callObject(callOf("a", "items"), LONG_TIMEOUT),
      client.callObject(callOf("a", "items"), { timeoutMs: 2 * HANG_MS }),
      client.callObject({ ...other, id: { ...(other.id ?? assert.fail()), client: "d" } }, { timeoutMs: 2 * HANG_MS }),
    ].map((call) => endOf(call.then(() => "answered"))),
  );
  leaving.abort();
  assert.deepEqual(await ends, ["DL_ERR_CANCELED", "answered", "answered", "answered"]);
  const seen = batches.slice(-3).map(({ calls, timeoutMs = 0 }) => [calls[0]?.id?.client, timeoutMs > HANG_MS]);
  assert.deepEqual(seen, [
    ["c", false],
    ["c", true],
    ["d", true],
  ]);
});

test("a block reaches no operation and no page's type, and a malformed one starts nothing", async (t) => {
  const { host, callOf, send } = await open(t);
  const raw = new Client(host.apiAddress, credentials.createInsecure());
  const stream = raw.makeBidiStreamRequest(
    CALLS_STREAM_METHOD.path,
    CALLS_STREAM_METHOD.requestSerialize,
    CALLS_STREAM_METHOD.responseDeserialize,
  );
  stream.on("error", () => {});
  t.after(() => {
    stream.cancel();
    raw.close();
  });
  assert.equal((await once(stream, "data"))[0].takesBlocks, true);
  let id = 0;
  const errorOf = async (call: ObjectCall, change: Sent.ObjectBlockRequest = {}) => {
    const packer = new CallPacker();
    packer.add(call);
    const objectBlock = { shardId: 1, client: "c", caller: "ann", count: 1, calls: packer.finish(), ...change };
    stream.write({ calls: [{ id: ++id, objectBlock }] });
    const [{ answers }] = (await once(stream, "data")) as [Sent.CallsReply];
    return [answers?.[0]?.error?.code, answers?.[0]?.position];
  };
  assert.deepEqual(await errorOf(encodeShardOperationCall(1, "status", undefined)), ["DL_ERR_INVALID_ARGUMENT", 1]);
  assert.deepEqual(await errorOf({ ...callOf("a", "add", "x"), type: "@list" }), ["DL_ERR_INVALID_ARGUMENT", 1]);
  assert.deepEqual(await errorOf(callOf("a", "add", "x"), { count: 2 }), ["DL_ERR_MALFORMED", 0]);
  assert.deepEqual(await errorOf(callOf("a", "add", "x"), { count: 2 ** 31 }), ["DL_ERR_MALFORMED", 0]);
  assert.deepEqual(await send(callOf("a", "items")), []);
});

test("the queries of a block stop while their answers are unread, and all memory comes back", async () => {
  const memory = new CallMemoryBudget(undefined, 4 * LIMITS.connectionCallBytesMin);
  const connection = {};
  const queued: { answer: Sent.Answer; end: () => void }[] = [];
  const stream: CallBlockStream = {
    queue: (answer, bytes) => void queued.push({ answer, end: () => bytes.end() }),
    onPacked() {},
    onAnswered() {},
    errorOf: errorToWire,
  };
  const calls = new Array(100).fill({});
  const leader = () => ({ leaderReplicaId: 0, leaderTerm: 0 });
  const arrived = { stream, id: 1, sinceMs: 0, memory: memory.begin(connection) };
  const block = new BlockAnswers(arrived, { shardId: 1, calls, timeoutMs: undefined, leader });
  const large = new Uint8Array(LIMITS.connectionCallBytesMin / 2);
  let runs = 0;
  await block.lookUp(
    calls.map((_, position) => ({ position })),
    () => ({ value: runs++ === 0 ? Uint8Array.of(1) : large, index: 1 }),
  );
  block.flush();
  const refused = queued.filter(({ answer }) => answer.error?.code === "DL_ERR_SYSTEM_BUSY");
  assert.ok(runs < 10 && refused.length > 90, `${runs} runs, ${refused.length} refused`);
  assert.equal(queued.length, calls.length);
  for (const { end } of queued) end();
  assert.equal(memory.answersOf(connection), 0);
});
