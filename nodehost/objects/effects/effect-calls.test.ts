/** The calls that effects make: their options, and that they end with the life of their own object. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isOpError } from "../../../shared/errors.js";
import { defineObject } from "../../../shared/objects/define.js";
import type { EffectContext } from "../../../shared/objects/definition.js";
import { readObjectMessage } from "../../../shared/objects/message.js";
import { encodeShardOperationCall, SHARD_OPERATIONS } from "../../../shared/objects/operations.js";
import { encodeValue, ValueReader } from "../../../shared/objects/value.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { TestObjects } from "../../testkit/test-objects.js";

/** The effect returns immediately, and leaves its context to the test. So its signal never aborts. */
function chatOf(run: (context: EffectContext) => unknown) {
  return defineObject("chat", {
    initial: () => ({ words: [] as string[] }),
    commands: {
      go({ start }) {
        start("stream");
      },
      add: ({ state }, word: string) => state.words.push(word),
      end({ remove }) {
        remove();
      },
    },
    queries: { words: ({ state }) => state.words },
    effects: { stream: { run } },
  });
}

async function started() {
  const contexts: EffectContext[] = [];
  const Chat = chatOf((context) => void contexts.push(context));
  const objects = new TestObjects([Chat]);
  const chat = objects.object(Chat, "a");
  await chat.go();
  return { Chat, objects, chat, contexts, context: contexts[0] ?? assert.fail() };
}

const REMOVED = { code: "DL_ERR_REJECTED", outcome: "rejected", message: /chat "a" was removed or has expired/ };

test("the calls of an effect do not create its removed object again, also in the entry of the removal", async () => {
  const { Chat, objects, chat, context } = await started();
  const own = context.object(Chat, "a");
  assert.equal(await own.add("before"), 1);
  await Promise.all([chat.end(), assert.rejects(own.add("same entry"), REMOVED)]);
  await assert.rejects(own.add("later"), REMOVED);
  await assert.rejects(own.words(), REMOVED);
  await context.object(Chat, "b").add("other objects work");
  assert.deepEqual(objects.keys(Chat), ["b"]);
});

test("the calls of an effect neither reach a later object of the same key, nor use up its idempotency keys", async () => {
  const { Chat, chat, context, contexts } = await started();
  const old = context.object(Chat, "a", { idempotencyKey: "k" });
  await Promise.all([chat.end(), chat.go(), assert.rejects(old.add("old"), REMOVED)]);
  await assert.rejects(old.add("old"), REMOVED);
  await assert.rejects(old.words(), REMOVED);
  await contexts[1]?.object(Chat, "a", { idempotencyKey: "k" }).add("new");
  assert.deepEqual(await chat.words(), ["new"]);
});

test("a call from another host keeps its origin, and its retry gets the answer from before the removal", async () => {
  const shards = new ObjectShards([chatOf(() => {})]);
  await shards.call("a", "go");
  const origin = { incarnation: shards.machine().find("chat", "a")?.refs?.incarnation ?? 0, taskId: 1 };
  const message = { type: "chat", key: "a", name: "add", args: encodeValue(["x"], "arguments"), origin };
  const latestMs = shards.now + 40_000;
  const send = (number: number) =>
    shards.operate(1, "inside", message, { id: { client: "host", number, latestMs, confirmed: 0 } });
  assert.equal(await send(1), 1);
  await shards.call("a", "end");
  await shards.restart();
  assert.equal(await send(1), 1);
  for (const _ of ["first", "retry"]) await assert.rejects(send(2), REMOVED);
  assert.equal(shards.machine().find("chat", "a"), undefined);
});

test("hosts of 0.3 read a call with an origin, theirs have none, and damaged ones are refused", () => {
  const message = { type: "chat", key: "a", name: "add", args: Uint8Array.of(1, 2) };
  const origin = { incarnation: 2 ** 40, taskId: 300 };
  const { args } = encodeShardOperationCall(1, "inside", { ...message, origin });
  assert.deepEqual(readObjectMessage(new ValueReader(args)), message);
  assert.deepEqual(SHARD_OPERATIONS.inside.parse(args), { ...message, origin });
  assert.equal(SHARD_OPERATIONS.inside.parse(encodeShardOperationCall(1, "inside", message).args).origin, undefined);
  assert.throws(() => SHARD_OPERATIONS.inside.parse(args.subarray(0, -1)), { code: "DL_ERR_INVALID_ARGUMENT" });
  const random = seededRandom(1);
  for (let i = 0; i < 2_000; i++) {
    const damaged = args.slice(0, 1 + random.int(args.length));
    damaged[random.int(damaged.length)] = random.int(256);
    try {
      SHARD_OPERATIONS.inside.parse(damaged);
    } catch (error) {
      assert.ok(isOpError(error) && error.code === "DL_ERR_INVALID_ARGUMENT", String(error));
    }
  }
});

test("an idempotency key makes the call of all attempts count once, in any shard", async () => {
  const Chat: ReturnType<typeof chatOf> = chatOf(async ({ id, attempt, object }) => {
    for (const key of ["a", "2b"]) await object(Chat, key, { idempotencyKey: id }).add("once");
    if (attempt < 6) throw new Error("down");
  });
  const shards = new ObjectShards([Chat]);
  await shards.call("a", "go");
  await shards.world.run(120_000);
  assert.equal(shards.machine().tasks.effects, 0);
  assert.deepEqual([await shards.call("a", "words"), await shards.call("2b", "words")], [["once"], ["once"]]);
  const objects = new TestObjects([Chat], 0);
  await objects.object(Chat, "a").go();
  await objects.advance(120_000);
  assert.deepEqual(await objects.object(Chat, "a").words(), ["once"]);
});

test("signal and timeoutMs end the call of an effect", async () => {
  const contexts: EffectContext[] = [];
  const Chat = chatOf((context) => void contexts.push(context));
  const shards = new ObjectShards([Chat]);
  await shards.call("a", "go");
  await shards.world.run(100);
  const { object } = contexts[0] ?? assert.fail();
  await assert.rejects(object(Chat, "a", { signal: AbortSignal.abort() }).add("x"), { code: "DL_ERR_ABORTED" });
  const controller = new AbortController();
  const canceled = object(Chat, "a", { signal: controller.signal }).add("x");
  controller.abort();
  await assert.rejects(shards.world.until(canceled), { code: "DL_ERR_CANCELED", outcome: "rejected" });
  assert.deepEqual(await shards.call("a", "words"), []);
  shards.commitMs = 1_000;
  await assert.rejects(shards.world.until(object(Chat, "a", { timeoutMs: 300 }).add("x")), { code: "DL_ERR_TIMEOUT" });
  shards.commitMs = 12_000;
  await shards.world.until(object(Chat, "a", { timeoutMs: 30_000 }).add("y"));
});

test("options that a client refuses are refused in an effect too, and so is a caller", async () => {
  const { Chat, context } = await started();
  for (const given of [{ idempotencyKey: 17 }, { timeout: 5 }, { timeoutMs: -1 }, { caller: undefined }, 7])
    assert.throws(() => context.object(Chat, "a", given as never), { code: "DL_ERR_INVALID_ARGUMENT" });
});

for (const [end, forMs, afterMs] of [
  ["its release", 30_000, 100],
  ["its expiry", 2_000, 1_100],
  ["the timeout of the call", 30_000, 9_100],
] as const) {
  test(`an effect that has called another shard during the hold of a backup stays open until ${end}`, async () => {
    const Chat: ReturnType<typeof chatOf> = chatOf(({ object }) => object(Chat, "2b").add("once"));
    const shards = new ObjectShards([Chat]);
    await shards.call("a", "add", ["first"]);
    await shards.operate(1, "hold", { id: "backup", forMs });
    await shards.call("a", "go");
    await shards.world.run(1_000);
    assert.deepEqual([shards.machine().tasks.effects, await shards.call("2b", "words")], [1, ["once"]]);
    if (end === "its release") await shards.operate(1, "release", { id: "backup" });
    await shards.world.run(afterMs);
    assert.deepEqual([shards.machine().tasks.effects, await shards.call("2b", "words")], [0, ["once"]]);
  });
}
