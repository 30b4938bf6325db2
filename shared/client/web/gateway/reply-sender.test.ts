/** Tests the pacing of replies on a simulated link, on a mock clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../../test/kit/fast-check.js";
import { createRealEnv } from "../../../env/real-env.js";
import { decodeValue } from "../../../objects/value.js";
import type { Reply } from "../browser/protocol.js";
import { encodeReplyFrame, framePayloadOf } from "./frame-writer.js";
import { LinkMonitor } from "./link-monitor.js";
import { ReplySender } from "./reply-sender.js";

const [STEP_MS, HEARTBEAT_MS, MIB] = [10, 15_000, 1024 * 1024];

const replyOf = (id: number, bytes: number): Reply => ({
  kind: "answer",
  id,
  value: new Uint8Array(bytes).fill(id),
  refusal: undefined,
});

/** A link with unlimited buffers, and a client at its end that answers each beat. */
function linkOf(bytesPerSecond: number, roundTripMs: number) {
  let nowMs = 0;
  let freeMs = 0;
  const onTheWay: { atMs: number; reply: Reply }[] = [];
  const write = (frame: Uint8Array): void => {
    freeMs = Math.max(freeMs, nowMs) + (1000 * frame.length) / bytesPerSecond;
    onTheWay.push({ atMs: freeMs + roundTripMs, reply: decodeValue(framePayloadOf(frame)) as Reply });
  };
  const env = { now: () => nowMs, random: createRealEnv().random };
  const link = new LinkMonitor(env, (token) => write(encodeReplyFrame({ kind: "beat", token, timeMs: 0 })));
  const sender = new ReplySender(link, { write }, { writableNeedDrain: false });
  const parts: Uint8Array[][] = [[], []];
  const arrived: Reply[] = [];
  const receive = (reply: Reply): void => {
    if (reply.kind === "beat") {
      assert.ok(link.onAnswer(reply.token));
      sender.flush();
    } else if (reply.kind === "part") {
      const lane = parts[reply.lane] ?? assert.fail();
      lane.push(reply.value);
      if (reply.at + reply.value.length === reply.bytes) receive(decodeValue(Buffer.concat(lane.splice(0))) as Reply);
    } else arrived.push(reply);
  };
  /** Returns the time that it took. */
  const runUntil = (isDone: () => boolean): number => {
    const beganMs = nowMs;
    while (!isDone()) {
      assert.ok(onTheWay.length > 0, "the sender has stalled");
      nowMs += STEP_MS;
      while ((onTheWay[0]?.atMs ?? Infinity) <= nowMs) receive(onTheWay.shift()?.reply ?? assert.fail());
      if (nowMs % HEARTBEAT_MS > 0) continue;
      assert.ok(link.countHeartbeat(), "the page counts as silent");
      link.beat();
    }
    return nowMs - beganMs;
  };
  return { sender, arrived, runUntil, now: env.now };
}

for (const [kbits, roundTripMs, overtakesMs] of [
  [32, 500, 16_000],
  [160, 300, 4_000],
  [400, 100, 2_500],
  [20_000, 600, 2_000],
] as const) {
  test(`at ${kbits} kbit/s, rows fill the link, an answer overtakes them, and the client is never silent`, () => {
    const bytesPerSecond = kbits * 125;
    const { sender, arrived, runUntil, now } = linkOf(bytesPerSecond, roundTripMs);
    const count = Math.max(2, Math.ceil((20 * bytesPerSecond) / MIB));
    for (let i = 0; i < count; i++) sender.sendUpdate(encodeReplyFrame(replyOf(2, MIB)));
    assert.ok(sender.isCongested);
    runUntil(() => now() === 10_000);
    sender.sendAnswer(encodeReplyFrame(replyOf(1, 10)), () => {});
    const tookMs = runUntil(() => arrived.some((reply) => "id" in reply && reply.id === 1));
    assert.ok(tookMs < overtakesMs, `${tookMs} ms`);
    runUntil(() => arrived.length === count + 1);
    assert.ok(now() < (1_050 * count * MIB) / bytesPerSecond + 8 * roundTripMs, `${now()} ms`);
    assert.ok(!sender.isCongested);
  });
}

test("replies of any size arrive whole, and in the order of their lane", async () => {
  const size = fc.oneof(fc.nat(200), fc.integer({ min: 16_300, max: 16_400 }), fc.nat(100_000));
  const property = fc.property(fc.array(fc.tuple(fc.boolean(), size), { maxLength: 12 }), (replies) => {
    const { sender, arrived, runUntil } = linkOf(1e6, 20);
    const all = replies.map(([isAnswer, bytes], i) => replyOf(2 * i + Number(isAnswer), bytes));
    const laneOf = (list: Reply[], lane: number) => list.filter((reply) => "id" in reply && reply.id % 2 === lane);
    for (const reply of all) {
      if (laneOf([reply], 1).length > 0) sender.sendAnswer(encodeReplyFrame(reply), () => {});
      else sender.sendUpdate(encodeReplyFrame(reply));
    }
    runUntil(() => arrived.length === all.length);
    for (const lane of [0, 1]) assert.deepEqual(laneOf(arrived, lane), laneOf(all, lane));
    assert.equal(sender.answerBytes, 0);
  });
  await fc.assert(property, { seed: 1, numRuns: 100 });
});

test("a client that sends a large call is not silent, unless it never reads", () => {
  const link = new LinkMonitor(createRealEnv(), () => {});
  let heartbeats = 0;
  for (; link.countHeartbeat(); heartbeats++) {
    link.beat();
    link.onReceived(5_000);
  }
  assert.equal(heartbeats, 1_024);
});
