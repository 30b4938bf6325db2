/** A call stream whose replies get lost while its host answers pings. The test moves the clock and the timers. */

import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { type TestContext, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { REAL_CLIENT_ENV } from "../../env/plain-env.js";
import { OpError } from "../../errors.js";
import { messages, type Sent } from "../../wire/index.js";
import { SHARD_SEND_WINDOW_BYTES } from "./call-queue.js";
import { HostCallSender } from "./call-sender.js";
import { NEVER_TIMESTAMP_MS } from "./fate.js";
import { HostLivenessMonitor } from "./liveness-monitor.js";
import type { MonitoredHostConnection } from "./monitored-connection.js";
import { innerRequestOf, type RepeatableCall, type StreamCallRequest } from "./open-calls.js";

const reply = messages.CallsReply.fromObject;
const GREETING = reply({ windowCalls: 100, windowBytes: 1_000, takesBlocks: true });

function parentOf({ propose }: StreamCallRequest, endMs: number, remainingMs: number): RepeatableCall {
  return {
    endMs,
    remainingMs,
    holdUntilMs: propose ? NEVER_TIMESTAMP_MS : endMs - 1_000,
    onHeld() {},
    onAbandoned() {},
    onLateAnswer() {},
  };
}

function openLink(t: TestContext, { greets = true, answersPings = true, accepts = false } = {}) {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  t.mock.timers.enable({ apis: ["setInterval", "setTimeout"] });
  const streams: PassThrough[] = [];
  const written: Sent.CallsRequest[] = [];
  const openCalls = () => {
    const stream = new PassThrough({ objectMode: true });
    if (streams.push(stream) > 1 || greets) stream.push(GREETING);
    const cancel = () => stream.destroy(Object.assign(new Error(), { code: 1, details: "" }));
    return Object.assign(stream, { write: (message: Sent.CallsRequest) => written.push(message), cancel });
  };
  const env = REAL_CLIENT_ENV;
  const liveness = new HostLivenessMonitor(env, {
    ping: async () => answersPings,
    hadTraffic: () => false,
    acceptsConnection: async () => accepts,
  });
  const connection = { address: "host", env, liveness, channel: { openCalls }, ready: async () => {}, silence() {} };
  const link = new HostCallSender(connection as unknown as MonitoredHostConnection);
  return {
    link,
    streams,
    written,
    propose: (timeoutMs: number) => link.ask(1, { propose: { shardId: 1 } }, { timeoutMs }).catch((error) => error),
    /** One attempt of 2 s of a call that has `callMs`. Resolves to the time at which it ended, and how. */
    attempt: (question: StreamCallRequest, callMs: number) =>
      link.ask(1, question, { timeoutMs: 2_000, parent: parentOf(question, nowMs + callMs, callMs) }).then(
        () => `answer at ${nowMs}`,
        () => `timeout at ${nowMs}`,
      ),
    async pass(ms: number): Promise<void> {
      for (const endMs = nowMs + ms; nowMs < endMs;) {
        await nextTurn();
        nowMs += 50;
        t.mock.timers.tick(50);
      }
      await nextTurn();
    },
  };
}

test("a mute stream gets no more calls, and is closed when its open calls have ended", async (t) => {
  const { streams, propose, pass } = openLink(t);
  const [early, longCall] = [propose(1_000), propose(60_000)];
  await pass(4_200);
  assert.equal((await early).code, "DL_ERR_TIMEOUT");
  void propose(60_000);
  await pass(50);
  assert.deepEqual(
    streams.map(({ destroyed }) => destroyed),
    [false, false],
  );
  streams[0]?.push(reply({ ...GREETING, answers: [{ id: 2, propose: { value: 7 } }] }));
  assert.equal((await longCall).propose.value, 7);
  await pass(100);
  assert.equal(streams[0]?.destroyed, true);
});

test("a stream whose greeting is lost is given up, and the next call opens another", async (t) => {
  const { streams, propose, pass } = openLink(t, { greets: false });
  const first = propose(60_000);
  await pass(3_200);
  const error = await first;
  assert.ok(error instanceof OpError && error.outcome === "rejected" && error.code === "DL_ERR_UNREACHABLE");
  void propose(60_000);
  await pass(50);
  assert.equal(streams.length, 2);
});

test("the stream of a silent host is kept, because a late answer shows that the host was only slow", async (t) => {
  const { streams, propose, pass } = openLink(t, { answersPings: false });
  const first = propose(1_000);
  await pass(20_000);
  streams[0]?.push(reply({ ...GREETING, answers: [{ id: 1, propose: {} }] }));
  await pass(50);
  assert.equal((await first).isAnswered, true);
});

test("a blocked host keeps a read, but no proposal, and no call that came after the block", async (t) => {
  const { streams, attempt, pass } = openLink(t, { answersPings: false, accepts: true });
  const ends = [attempt({ read: {} }, 10_000), attempt({ objectCall: {} }, 10_000), attempt({ propose: {} }, 10_000)];
  await pass(1_500);
  ends.push(attempt({ read: {} }, 60_000));
  await pass(6_500);
  streams[0]?.push(reply({ ...GREETING, answers: [{ id: 1, read: {} }] }));
  await pass(2_000);
  assert.deepEqual(await Promise.all(ends), [
    "answer at 8000",
    "timeout at 9950",
    "timeout at 2000",
    "timeout at 3500",
  ]);
});

for (const [what, accepts, expected] of [
  ["a frozen process", true, "timeout at 12000"],
  ["a machine that is gone", false, "timeout at 2000"],
] as const) {
  test(`a read with a long timeout on ${what} ends with a ${expected} ms`, async (t) => {
    const { attempt, pass } = openLink(t, { answersPings: false, accepts });
    const end = attempt({ read: {} }, 60_000);
    await pass(13_000);
    assert.equal(await end, expected);
  });
}

test("large commands wait for the window of their shard, and one that ends while it waits was not sent", async (t) => {
  const { link, pass } = openLink(t);
  const sent: { shardId: number; timeoutMs: number; answer: (reply: object) => void }[] = [];
  t.mock.method(link, "call", (_: unknown, { shardId, timeoutMs }: { shardId: number; timeoutMs: number }) => {
    return new Promise((answer) => sent.push({ shardId, timeoutMs, answer }));
  });
  const command = new Uint8Array(SHARD_SEND_WINDOW_BYTES / 2);
  const propose = (shardId: number, timeoutMs: number, signal = new AbortController().signal) =>
    link.ask(shardId, { propose: { shardId, command } }, { timeoutMs, signal }).catch((error) => error);
  const cancel = new AbortController();
  for (const shardId of [1, 1]) void propose(shardId, 9_000);
  const [late, canceled] = [propose(1, 500), propose(1, 9_000, cancel.signal)];
  for (const shardId of [1, 1, 2]) void propose(shardId, 9_000);
  await pass(1_000);
  cancel.abort();
  assert.deepEqual([(await late).code, (await late).outcome], ["DL_ERR_SYSTEM_BUSY", "rejected"]);
  assert.equal((await canceled).code, "DL_ERR_ABORTED");
  sent[0]?.answer({});
  await pass(50);
  assert.deepEqual(
    sent.map(({ shardId, timeoutMs }) => `${shardId}: ${timeoutMs}`),
    ["1: 9000", "1: 9000", "2: 9000", "1: 8000"],
  );
});

test("the next message tells the host how many calls the queue has rejected", async (t) => {
  const { link, written, propose, pass } = openLink(t);
  for (let count = 0; count < 53; count++) void propose(500);
  for (const shardId of [2, 3]) {
    await pass(600);
    void link.ask(shardId, { propose: { shardId } }, { timeoutMs: 60_000 });
  }
  await pass(50);
  assert.deepEqual(
    written.filter(({ calls }) => calls).map(({ shed }) => shed),
    [null, [{ shardId: 1, calls: 3 }], null],
  );
});

test("a queued attempt keeps its place while the host serves its shard, and moves when that stops", async (t) => {
  const { streams, attempt, pass } = openLink(t);
  const last = Array.from({ length: 60 }, () => attempt({ read: {} }, 10_000)).at(-1);
  for (const id of [1, 2, 3]) {
    await pass(1_000);
    streams[0]?.push(reply({ ...GREETING, answers: [{ id, read: {} }] }));
  }
  await pass(3_000);
  assert.equal(await last, "timeout at 5050");
});

test("a host gets the remaining time of the call, and a forwarder only that of the attempt", async (t) => {
  const { written, attempt, pass } = openLink(t);
  for (const question of [{ read: {} }, { forward: { objectCall: {} } }]) void attempt(question, 10_000);
  await pass(50);
  const timeouts = written.flatMap(({ calls }) => calls ?? []).map((call) => innerRequestOf(call).timeoutMs);
  assert.deepEqual(timeouts, [9_950, 1_950]);
});

test("a sent attempt stays for as long as its host reports that calls wait, and then for its limit", async (t) => {
  const { streams, written, attempt, pass } = openLink(t);
  const end = attempt({ read: {} }, 10_000);
  for (let second = 0; second < 8; second++) {
    await pass(1_000);
    assert.deepEqual(written.at(-1), { slowShardIds: [1] });
    streams[0]?.push(reply({ ...GREETING, waits: [{ shardId: 1, waitMs: 3_000 }] }));
  }
  assert.equal(await end, "timeout at 5000");
});

test("a host that responds while its replica is stuck does not count as silent, until its stream ends", async (t) => {
  const { link, streams, pass } = openLink(t);
  const limit = { timeoutMs: 2_000, parent: parentOf({}, 10_000, 10_000) };
  const ended = link.ask(1, { read: {} }, limit).catch((error) => error);
  await pass(3_000);
  const error = await ended;
  assert.deepEqual([error.isAnswered, error.isHostResponsive], [false, true]);
  streams[0]?.push(null);
  await pass(50);
  assert.equal(error.isHostResponsive, false);
});
