/** Call streams between a real client and a real server. The test defines the state machine. */

import assert from "node:assert/strict";
import { connect } from "node:http2";
import { PassThrough } from "node:stream";
import { type TestContext, test } from "node:test";
import { Client, credentials, Metadata, Server } from "@grpc/grpc-js";
import { CallLimits } from "../../shared/access/index.js";
import { QUEUED_CALLS_PER_HOST_MAX } from "../../shared/client/hosts/call-queue.js";
import { HostClient, ShardClient } from "../../shared/client/index.js";
import { isOpError, OpError } from "../../shared/errors.js";
import { OverloadMeter } from "../../shared/scheduling/overload-meter.js";
import { CallMemoryBudget } from "../../shared/wire/call-memory.js";
import { CALLS_STREAM_METHOD, messages, type Sent } from "../../shared/wire/index.js";
import { createSteadyEnv } from "../../test/kit/steady.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { CALL_START_BUDGET_MS, CONSECUTIVE_CALLS_PER_STREAM } from "./call-start-scheduler.js";
import { CallStreams, type CallStreamsOptions } from "./call-streams.js";
import { CallWindow } from "./call-window.js";
import { bindServer } from "./grpc-service.js";

/** For calls that must not end by their timeout. */
const LONG_TIMEOUT = { timeoutMs: HANG_MS };
type Calls = CallStreamsOptions["calls"];
const WRITTEN = { value: 1, data: Buffer.from("done"), index: 7, leaderReplicaId: 0, leaderTerm: 0 };

/** The clock of the streams is frozen by default, so windows and turns do not depend on the machine. */
async function serve(t: TestContext, calls: Partial<Calls>, now = () => 0, memory?: CallMemoryBudget) {
  const env = createSteadyEnv();
  const limits = new CallLimits(env, memory);
  const server = new Server(limits.serverOptions());
  const streams = new CallStreams({
    calls: {
      propose: async () => WRITTEN,
      proposeBatch: async ({ commands }) => ({ results: (commands ?? []).map(() => WRITTEN) }),
      read: () => assert.fail("no read expected"),
      ...calls,
    },
    env: { ...env, now },
    limits,
  });
  server.addService(
    { calls: CALLS_STREAM_METHOD },
    { calls: (duplex: Parameters<CallStreams["serve"]>[0]) => streams.serve(duplex) },
  );
  const address = await bindServer(server, "127.0.0.1:0", undefined);
  const client = new HostClient(address);
  t.after(() => {
    client.close();
    server.forceShutdown();
  });
  return { server, streams, address, client };
}

/** Resolves when the test calls `open`. */
function gate() {
  let open = (): void => {};
  const opened = new Promise<void>((resolve) => {
    open = resolve;
  });
  return { open, opened };
}

const endOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => "answered",
    (error: unknown) => (isOpError(error) ? `${error.code} ${error.outcome}` : String(error)),
  );

test("each caller gets its own reply or error, in any order", async (t) => {
  const { client } = await serve(t, {
    propose: async ({ command }) => {
      const text = Buffer.from(command ?? []).toString();
      if (text === "no") throw new OpError("DL_ERR_INVALID_OPERATION", "because");
      if (text === "bug") throw new TypeError("secret");
      await new Promise((resolve) => setImmediate(resolve));
      return { ...WRITTEN, data: Buffer.from(text.toUpperCase()) };
    },
  });
  const words = Array.from({ length: 300 }, (_, i) => `word ${i}`);
  const wrong = [client.propose(1, "no"), client.propose(1, "bug")].map(endOf);
  const answers = await Promise.all(words.map((word, i) => client.propose(i % 7, word, LONG_TIMEOUT)));
  assert.deepEqual(
    answers.map(({ data }) => Buffer.from(data).toString()),
    words.map((word) => word.toUpperCase()),
  );
  assert.deepEqual(await Promise.all(wrong), ["DL_ERR_INVALID_OPERATION rejected", "DL_ERR_INTERNAL unknown"]);
});

test("a shard that never replies leaves a part of the window to the others", async (t) => {
  const stuck = gate();
  t.after(stuck.open);
  let open = 0;
  const { client } = await serve(t, {
    propose: async ({ shardId }) => {
      if (shardId !== 1) return WRITTEN;
      open += 1;
      await stuck.opened;
      return WRITTEN;
    },
  });
  const waiting = Array.from({ length: 2_000 }, () => client.propose(1, "x", LONG_TIMEOUT));
  const others = Array.from({ length: 2_000 }, () => client.propose(2, "x", LONG_TIMEOUT));
  await Promise.all(others);
  assert.equal(open, 512, "half of the first window");
  stuck.open();
  await Promise.all(waiting);
});

test("batches count as their number of commands: under overload they wait in the client", async (t) => {
  const stuck = gate();
  t.after(stuck.open);
  let open = 0;
  const { client } = await serve(t, {
    proposeBatch: async ({ commands }) => {
      open += commands?.length ?? 0;
      await stuck.opened;
      return { results: (commands ?? []).map((data) => ({ value: 1, data, index: 0 })) };
    },
  });
  const batches = Array.from({ length: 100 }, (_, i) => Array.from({ length: 64 }, (_, k) => `${i}.${k}`));
  const answers = batches.map((batch) => client.proposeBatch(1, batch, LONG_TIMEOUT));
  // This call follows the batches on one stream, so after its answer the host has every batch that the window allows.
  await client.propose(2, "x", LONG_TIMEOUT);
  assert.equal(open, 512, "half of the first window");
  stuck.open();
  for (const [i, answer] of (await Promise.all(answers)).entries()) {
    assert.deepEqual(
      answer.map(({ data }) => Buffer.from(data).toString()),
      batches[i],
    );
  }
});

test("a large reply is sent in parts, between which other replies are sent", async (t) => {
  const large = Buffer.alloc(8 * 1024 * 1024, "0123456789");
  const ended: string[] = [];
  const { client } = await serve(t, { read: async () => ({ data: large, applied: 1, found: true }) });
  await client.propose(1, "x", LONG_TIMEOUT);
  const reading = client.read(1, "q", LONG_TIMEOUT).then((data) => {
    ended.push("read");
    return data;
  });
  await client.propose(1, "x", LONG_TIMEOUT).then(() => ended.push("write"));
  assert.ok(large.equals((await reading) ?? Buffer.alloc(0)));
  assert.deepEqual(ended, ["write", "read"]);
});

test("a client that does not read replies is refused before its reads fill the memory", async (t) => {
  let made = 0;
  const data = Buffer.alloc(1024 * 1024);
  const { address, client } = await serve(t, {
    read: async (_request, { bytes }) => {
      const find = (): Buffer => {
        made += 1;
        return data;
      };
      return { data: (await bytes.lookUp(find)) as Buffer, applied: 1, found: true };
    },
  });
  const raw = new Client(address, credentials.createInsecure());
  t.after(() => raw.close());
  const { path, requestSerialize, responseDeserialize } = CALLS_STREAM_METHOD;
  const stream = raw.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, new Metadata());
  stream.on("error", () => {});
  await new Promise<Sent.CallsReply>((resolve) => stream.once("data", resolve));
  stream.pause();
  const calls = Array.from({ length: 1_000 }, (_, i) => ({ id: 1 + i, read: { shardId: 1 } }));
  stream.write({ calls });
  await client.propose(1, "x", LONG_TIMEOUT);
  const ended = new Map<number, Sent.Answer>();
  stream.on("data", ({ answers }: Sent.CallsReply) => {
    for (const answer of answers ?? []) if (answer.more !== true) ended.set(answer.id ?? 0, answer);
  });
  await eventually("lookups end", async () => {
    const before = made;
    for (let i = 0; i < 20; i++) await client.propose(1, "x", LONG_TIMEOUT);
    return made > 0 && made === before;
  });
  assert.ok(made < 100, `${made} answers of 1 MiB in memory`);
  stream.resume();
  await eventually("all are answered", () => ended.size === calls.length);
  const refused = [...ended.values()].filter(({ error }) => error);
  assert.ok(refused.length >= calls.length - made);
  const kinds = new Set(refused.map(({ error }) => `${error?.code} ${error?.outcome}`));
  assert.deepEqual([...kinds], ["DL_ERR_SYSTEM_BUSY rejected"]);
});

test("replies count as memory until they have left the process, and no longer", async (t) => {
  const memory = new CallMemoryBudget();
  const begin = t.mock.method(memory, "begin");
  const data = Buffer.alloc(300_000);
  const propose = async () => ({ ...WRITTEN, data });
  const { address } = await serve(t, { propose }, undefined, memory);
  const session = connect(`http://${address}`).on("error", () => {});
  t.after(() => session.destroy());
  const stream = session.request({
    ":method": "POST",
    ":path": CALLS_STREAM_METHOD.path,
    "content-type": "application/grpc",
  });
  const message = CALLS_STREAM_METHOD.requestSerialize({
    calls: [1, 2, 3].map((id) => ({ id, propose: { shardId: 1 } })),
  });
  stream.on("error", () => {}).write(Buffer.concat([Buffer.of(0, 0, 0, 0, message.length), message]));
  await eventually("the first reply begins", () => stream.readableLength > 1_000);
  const unread = () => memory.answersOf(begin.mock.calls[0]?.arguments[0] ?? {});
  assert.equal(unread(), 3 * data.length);
  stream.resume();
  await eventually("the memory is free", () => unread() === 0);
});

test("a closing host replies to accepted calls, and reports which calls it did not accept", async (t) => {
  const slow = gate();
  const { client, streams } = await serve(t, {
    propose: async () => {
      await slow.opened;
      return WRITTEN;
    },
  });
  const calls = Array.from({ length: 600 }, () => endOf(client.propose(1, "x", LONG_TIMEOUT)));
  // Sent on the same stream, so when it is answered, the host has received the calls above.
  await eventually("the host has them", async () => endOf(client.read(2, "q")));
  const closing = streams.close();
  slow.open();
  await closing;
  const ends = await Promise.all(calls);
  const count = (end: string): number => ends.filter((other) => other === end).length;
  assert.deepEqual([count("answered"), count("DL_ERR_UNREACHABLE rejected")], [512, 88]);
});

test("when the connection breaks, sent calls are unknown, and waiting ones had no effect", async (t) => {
  const never = gate();
  t.after(never.open);
  let taken = 0;
  const { client, server } = await serve(t, {
    propose: async () => {
      taken += 1;
      await never.opened;
      return WRITTEN;
    },
  });
  const calls = Array.from({ length: 600 }, () => endOf(client.propose(1, "x", LONG_TIMEOUT)));
  await eventually("the host has its part", () => taken === 512);
  server.forceShutdown();
  const ends = await Promise.all(calls);
  const count = (outcome: string): number => ends.filter((end) => end.endsWith(outcome)).length;
  assert.deepEqual([count("unknown"), count("rejected")], [512, 88], ends.join());
});

test("a call ends at its timeout or with its signal, and says whether it was sent", async (t) => {
  const never = gate();
  t.after(never.open);
  let taken = 0;
  const { client } = await serve(t, {
    propose: async () => {
      taken += 1;
      await never.opened;
      return WRITTEN;
    },
  });
  const stop = new AbortController();
  const sent = endOf(client.propose(1, "x", { ...LONG_TIMEOUT, signal: stop.signal }));
  await eventually("the host has it", () => taken === 1);
  const late = Array.from({ length: 520 }, () => endOf(client.propose(1, "x", { timeoutMs: 20 })));
  const waiting = endOf(client.propose(1, "x", { ...LONG_TIMEOUT, signal: stop.signal }));
  const ends = new Set(await Promise.all(late));
  assert.deepEqual([...ends].sort(), ["DL_ERR_SYSTEM_BUSY rejected", "DL_ERR_TIMEOUT unknown"]);
  stop.abort();
  assert.deepEqual([await sent, await waiting], ["DL_ERR_CANCELED unknown", "DL_ERR_ABORTED rejected"]);
  assert.match(await endOf(client.propose(1, "x", { signal: AbortSignal.abort() })), /^DL_ERR_ABORTED rejected$/);
});

test("an unused stream ends, so that the program can exit; the next call opens another", async (t) => {
  const { client, streams } = await serve(t, {});
  await client.propose(1, "x", LONG_TIMEOUT);
  assert.equal(streams.count, 1);
  await eventually("it ends", () => streams.count === 0);
  await client.propose(1, "x", LONG_TIMEOUT);
  assert.equal(streams.count, 1);
});

test("the event loop gets a turn between the calls of a burst, and all of them are answered", async (t) => {
  let inTurn = 0;
  let most = 0;
  let nowMs = 0;
  const { address } = await serve(
    t,
    {
      proposeBatch: async () => {
        nowMs += CALL_START_BUDGET_MS / 2;
        inTurn += 1;
        most = Math.max(most, inTurn);
        if (inTurn === 1)
          setImmediate(() => {
            inTurn = 0;
          });
        return {};
      },
    },
    () => nowMs,
  );
  const raw = new Client(address, credentials.createInsecure());
  t.after(() => raw.close());
  const stream = raw.makeBidiStreamRequest(
    CALLS_STREAM_METHOD.path,
    CALLS_STREAM_METHOD.requestSerialize,
    CALLS_STREAM_METHOD.responseDeserialize,
  );
  stream.on("error", () => {});
  const answered: unknown[] = [];
  stream.on("data", ({ answers }: Sent.CallsReply) => answered.push(...(answers ?? []).map(({ id }) => id)));
  const commands = new Array<Uint8Array>(CONSECUTIVE_CALLS_PER_STREAM).fill(new Uint8Array(0));
  const ids = Array.from({ length: 14 }, (_, i) => 1 + i);
  for (const part of [ids.slice(0, 7), ids.slice(7)])
    stream.write({ calls: part.map((id) => ({ id, proposeBatch: { commands } })) });
  await eventually("all are answered", () => answered.length === ids.length);
  assert.equal(most, 2);
  assert.deepEqual(answered, ids, "they start in the order of their ids, on which `lastId` relies");
});

test("ShardClient does not repeat a call that waited too long in the client", async (t) => {
  const stuck = gate();
  t.after(stuck.open);
  let taken = 0;
  const { address } = await serve(t, {
    propose: async () => {
      taken += 1;
      await stuck.opened;
      return WRITTEN;
    },
  });
  const client = new ShardClient(async () => [address]);
  t.after(() => client.close());
  const longCalls = Array.from({ length: 512 }, () => client.propose(1, "x", LONG_TIMEOUT));
  await eventually("the window is full", () => taken === 512);
  const attempts = t.mock.method(client.host(address), "sendProposal");
  assert.equal(await endOf(client.propose(1, "x", { timeoutMs: 500 })), "DL_ERR_SYSTEM_BUSY rejected");
  assert.equal(attempts.mock.callCount(), 1);
  stuck.open();
  await Promise.all([...longCalls, client.propose(1, "x", LONG_TIMEOUT)]);
  assert.equal(taken, 513, "the refused call is never sent");
});

test("a full queue refuses a write of a ShardClient without an attempt, at the end of the turn", async (t) => {
  const stuck = gate();
  t.after(stuck.open);
  const { address } = await serve(t, {
    propose: async ({ shardId }) => (shardId === 1 ? stuck.opened.then(() => WRITTEN) : WRITTEN),
  });
  const client = new ShardClient(async () => [address]);
  t.after(() => client.close());
  const host = client.host(address);
  // The client learns the address of each shard with its first call.
  client.propose(1, "x", LONG_TIMEOUT).catch(() => {});
  await client.propose(2, "x", LONG_TIMEOUT);
  for (let i = 0; i < 512 + QUEUED_CALLS_PER_HOST_MAX; i++) host.propose(1, "x", LONG_TIMEOUT).catch(() => {});
  const { message, retryable }: OpError = await host.propose(1, "x", LONG_TIMEOUT).catch((error) => error);
  const attempts = t.mock.method(host, "propose");
  let hasTurned = false;
  setImmediate(() => {
    hasTurned = true;
  });
  const refusal = { code: "DL_ERR_SYSTEM_BUSY", outcome: "rejected", message, retryable };
  await assert.rejects(client.propose(1, "x", LONG_TIMEOUT), refusal);
  assert.deepEqual([hasTurned, attempts.mock.callCount()], [true, 0]);
  assert.equal(await endOf(client.propose(1, "x", { signal: AbortSignal.abort() })), "DL_ERR_ABORTED rejected");
  assert.equal(await endOf(client.propose(2, "x", LONG_TIMEOUT)), "answered", "other shards continue");
});

test("calls that stay open while the window shrinks do not make the host refuse others", async (t) => {
  const stuck = gate();
  t.after(stuck.open);
  const { client } = await serve(t, {
    propose: async ({ shardId }) => (shardId === 1 ? stuck.opened.then(() => WRITTEN) : WRITTEN),
  });
  const waiting = Array.from({ length: 512 }, () => client.propose(1, "x", LONG_TIMEOUT));
  await client.propose(2, "x", LONG_TIMEOUT);
  t.mock.method(CallWindow.prototype, "share", () => 16);
  for (let i = 0; i < 2; i++) await client.propose(2, "x", LONG_TIMEOUT);
  stuck.open();
  await Promise.all(waiting);
});

test("the calls that a client has shed are counted, and invalid counts are ignored", () => {
  const env = createSteadyEnv();
  const meter = new OverloadMeter(env.now);
  const unused = () => assert.fail("no call expected");
  const streams = new CallStreams({ calls: { propose: unused, proposeBatch: unused, read: unused }, env, meter });
  const duplex = Object.assign(new PassThrough({ objectMode: true }), { metadata: new Metadata(), write: () => true });
  streams.serve(duplex);
  const shed = [{ shardId: 4, calls: 30 }, { shardId: 4, calls: 2 ** 60 }, { calls: 1 }, {}];
  duplex.emit("data", messages.CallsRequest.fromObject({ shed }));
  assert.deepEqual(meter.rejected, { host: 0, client: 30 });
});
