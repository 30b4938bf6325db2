/** Commands, queries, refusals and failures of objects, as callers see them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type ErrorCode, isOpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import { defineObject, isRefusal, Refusal } from "../../shared/objects/define.js";
import { TestObjects } from "../testkit/test-objects.js";

const Job = defineObject("job", {
  initial: () => ({ state: "open", until: 0, notes: [] as string[], blob: new Uint8Array(2) }),
  commands: {
    take({ state, now }, forMs: number) {
      if (state.until > now) throw new Refusal("taken", { until: state.until });
      state.until = now + forMs;
      return state.until;
    },
    note({ state }, text: string) {
      state.notes.push(text);
      if (text === "") throw new TypeError("an empty note");
      return state.notes.length;
    },
    mark({ state }, at: number, value: number) {
      state.blob[at] = value;
    },
    store({ state }, value: unknown) {
      Object.assign(state, { value });
    },
    stored: ({ state }) => (state as { value?: unknown }).value,
    later({ state }) {
      const late = Promise.resolve().then(() => {
        state.state = "changed too late";
      });
      return late as unknown as undefined;
    },
    same({ state }) {
      return state.state;
    },
    finish({ remove, key, caller }) {
      remove();
      return { key, caller };
    },
  },
  queries: {
    read: ({ state }) => state,
    spoil: ({ state }) => state.notes.push("by a query"),
  },
});

const fails = (code: ErrorCode, text: RegExp) => (error: unknown) => {
  assert.ok(isOpError(error), String(error));
  assert.deepEqual([error.code, error.outcome], [code, "rejected"]);
  assert.match(error.message, text);
  return true;
};
const failed = (text: RegExp) => fails("DL_ERR_COMMAND_FAILED", text);

test("commands see the test's time, and a refusal leaves the state as it was", async () => {
  const objects = new TestObjects([Job]);
  const job = objects.object(Job, "a");
  const until = await job.take(1000);
  assert.equal(until, objects.now + 1000);
  await assert.rejects(job.take(1), (error) => isRefusal(error, "taken") && error.data["until"] === until);
  await objects.advance(1000);
  assert.equal(await job.take(5), until + 5);
});

test("what fails changes nothing, and says why", async () => {
  const objects = new TestObjects([Job]);
  const job = objects.object(Job, "a");
  assert.equal(await job.note("first"), 1);
  await assert.rejects(job.note(""), failed(/job\.note.*an empty note/));
  await assert.rejects(job.later(), failed(/job\.later returned a promise/));
  await assert.rejects(job.spoil(), failed(/a query cannot change the state/));
  await assert.rejects(job.store({ a: [1, /a/] }), fails("DL_ERR_INVALID_ARGUMENT", /\[0\]\.a\[1\] is a RegExp/));
  await assert.rejects(
    job.store("x".repeat(LIMITS.objectArgumentBytesMax)),
    fails("DL_ERR_PAYLOAD_TOO_BIG", /job\.store/),
  );
  await job.mark(1, 7);
  const { state, notes, blob } = await job.read();
  assert.deepEqual([state, notes, [...blob]], ["open", ["first"], [0, 7]]);
});

test("whatever an application throws fails its own call only", async () => {
  const thrown: readonly unknown[] = [undefined, null, Object.create(null), "x".repeat(100_000), Symbol("s")];
  const Odd = defineObject("odd", {
    initial: () => ({ n: 0 }),
    commands: {
      fail(_, index: number) {
        throw thrown[index];
      },
      // Without type checks, a JavaScript program can pass a code that is not a string.
      refuse: () => Promise.reject(new Refusal(5 as unknown as string)) as unknown as number,
      count: ({ state }) => ++state.n,
    },
  });
  const odd = new TestObjects([Odd]).object(Odd, "a");
  for (const index of thrown.keys()) await assert.rejects(odd.fail(index), failed(/odd\.fail/));
  await assert.rejects(odd.refuse(), failed(/odd\.refuse/));
  assert.equal(await odd.count(), 1);
});

test("a first state that cannot be made fails its calls only", async () => {
  let works = true;
  const initial = (): { n: number } => {
    if (works) return { n: 1 };
    throw new Error("no first state");
  };
  const Odd = defineObject("odd", { initial, commands: { c: ({ state }) => state.n }, queries: { q: () => 1 } });
  const odd = new TestObjects([Odd]).object(Odd, "a");
  works = false;
  await assert.rejects(odd.c(), failed(/no first state/));
  await assert.rejects(odd.q(), failed(/no first state/));
  works = true;
  assert.equal(await odd.c(), 1);
});

test("a state has at most 1 MiB", async () => {
  const job = new TestObjects([Job]).object(Job, "a");
  const text = "x".repeat(60_000);
  const fits = Math.floor(LIMITS.objectStateBytesMax / text.length);
  for (let i = 0; i < fits; i++) await job.note(text);
  await assert.rejects(job.note(text), failed(/the state would have 1\d+ bytes, at most 1048576/));
  assert.equal(await job.note("small"), fits + 1);
});

test("a shard with too many unconfirmed answers is busy until they expire", async () => {
  const objects = new TestObjects([Job]);
  const job = objects.object(Job, "a");
  await job.store("x".repeat(60_000));
  const busy = fails("DL_ERR_SYSTEM_BUSY", /have not confirmed/);
  const fill = async (): Promise<void> => {
    for (let stored = 0; stored <= LIMITS.objectAnswersBytesMax; stored += 60_000) await job.stored();
    await job.stored();
  };
  await assert.rejects(fill(), busy);
  await objects.advance(20_000);
  await assert.rejects(job.stored(), busy);
  await objects.advance(100_000);
  assert.equal(await job.same(), "open");
});

test("an object exists from its first change until a command removes it", async () => {
  const objects = new TestObjects([Job]);
  const job = objects.object(Job, "a");
  assert.equal(await job.same(), "open");
  assert.deepEqual(objects.keys(Job), []);
  await objects.object(Job, "b").note("x");
  await job.note("x");
  assert.deepEqual(objects.keys(Job), ["a", "b"]);
  assert.deepEqual(await job.finish(), { key: "a", caller: undefined });
  assert.deepEqual(objects.keys(Job), ["b"]);
  assert.equal(await job.note("again"), 1, "it begins again");
});

test("commands that arrive together run one after the other", async () => {
  const job = new TestObjects([Job]).object(Job, "a");
  const answers = await Promise.allSettled([job.note("a"), job.note(""), job.note("b"), job.finish(), job.note("c")]);
  const values = answers.map((answer) => (answer.status === "fulfilled" ? answer.value : "failed"));
  assert.deepEqual(values, [1, "failed", 2, { key: "a", caller: undefined }, 1]);
});
