/** A browser client's calls under overload, against a model of a web server that runs each object's calls in order. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { BrowserCallQueue } from "./call-queue.js";
import type { GatewayLink } from "./gateway-link.js";
import type { CallRequest } from "./protocol.js";
import { decodeBrowserValue } from "./values.js";

const TIMEOUT_MS = 30_000;
const NOTHING = new Uint8Array(0);

/** In each step of `stepMs`, every object answers one call, but at most `objectsPerStep` objects do. */
function open(t: TestContext, stepMs: number, objectsPerStep = Number.POSITIVE_INFINITY) {
  let nowMs = 0;
  t.mock.timers.enable({ apis: ["setTimeout"] });
  t.mock.method(performance, "now", () => nowMs);
  const queues = new Map<string, number[]>();
  const made: { key: string; startMs: number; tookMs: number; result: string; hasRun: boolean }[] = [];
  const flush = (): void => {
    for (let bytes = calls.next(); bytes !== undefined; bytes = calls.next()) {
      const { key, id } = decodeBrowserValue(bytes) as CallRequest;
      assert.ok(id > (queues.get(key)?.at(-1) ?? -1), "the calls to one object keep their order");
      queues.set(key, [...(queues.get(key) ?? []), id]);
    }
    assert.ok([...queues.values()].flat().length <= 64);
  };
  const welcome = { openCalls: 64, messageBytes: 100_000 };
  const calls = new BrowserCallQueue({ welcome, timeMs: 0, reason: "", flush } as unknown as GatewayLink);
  const call = (key: string, args = NOTHING, name = "say"): void => {
    const one = { key, startMs: nowMs, tookMs: 0, result: "open", hasRun: false };
    const end = (result: string) => Object.assign(one, { result, tookMs: nowMs - one.startMs });
    calls.call(made.push(one) - 1, { type: "room", key, name, args }, TIMEOUT_MS, undefined).then(
      () => end("ok"),
      ({ code, outcome }) => end(`${code} ${outcome}`),
    );
  };
  const run = async (forMs: number, keysPerStep: readonly (string | undefined)[] = []): Promise<void> => {
    for (const endMs = nowMs + forMs; nowMs < endMs; await Promise.resolve()) {
      for (const key of keysPerStep) call(key ?? `key${made.length}`);
      nowMs += stepMs;
      t.mock.timers.tick(stepMs);
      for (const id of [...queues.values()]
        .filter(({ length }) => length > 0)
        .slice(0, objectsPerStep)
        .flatMap((queue) => queue.shift() ?? [])) {
        Object.assign(made[id] ?? {}, { hasRun: true });
        calls.onReply({ kind: "answer", id, value: NOTHING, refusal: undefined });
      }
      for (const [key, { length }] of queues) if (length === 0) queues.delete(key);
      flush();
    }
  };
  return { made, call, run };
}

test("a burst to one object that needs nearly its whole timeout succeeds", async (t) => {
  const { made, call, run } = open(t, 100);
  for (let i = 0; i < 295; i++) call("hot");
  await run(TIMEOUT_MS);
  assert.deepEqual(new Set(made.map(({ result }) => result)), new Set(["ok"]));
});

for (const stepMs of [100, 400, 1_000]) {
  test(`an overload of ${stepMs} ms calls is rejected early, and spares other objects`, async (t) => {
    const { made, run } = open(t, stepMs);
    await run(4 * TIMEOUT_MS, ["hot", "hot", "hot", "quiet"]);
    await run(TIMEOUT_MS);
    for (const { result, tookMs } of made.filter(({ key }) => key === "quiet"))
      assert.deepEqual([result, tookMs], ["ok", stepMs]);
    const hot = made.filter(({ key }) => key === "hot");
    assert.ok(hot.filter(({ result }) => result === "ok").length >= (0.9 * hot.length) / 3, "goodput");
    for (const { result, hasRun } of hot) assert.equal(hasRun, result === "ok", result);
    for (const { result, tookMs } of hot.filter(({ startMs }) => startMs > TIMEOUT_MS)) {
      assert.match(result, /^ok$|^DL_ERR_SYSTEM_BUSY rejected$/);
      assert.ok(tookMs <= 0.15 * TIMEOUT_MS, `${result} after ${tookMs} ms`);
    }
  });
}

test("an overload that is spread over many objects is rejected early, and wastes no work once it has lasted", async (t) => {
  const { made, run } = open(t, 200, 6);
  await run(3 * TIMEOUT_MS, new Array(18).fill(undefined));
  await run(TIMEOUT_MS / 4);
  const lasting = made.filter(({ startMs }) => startMs > 2 * TIMEOUT_MS);
  assert.ok(lasting.filter(({ result }) => result === "ok").length >= (0.9 * lasting.length) / 3, "goodput");
  for (const { result, tookMs } of lasting.filter(({ result }) => result !== "ok")) {
    assert.equal(result, "DL_ERR_SYSTEM_BUSY rejected");
    assert.ok(tookMs <= 0.15 * TIMEOUT_MS, `rejected after ${tookMs} ms`);
  }
});

test("a burst of another method is not judged by the pace of the calls before it", async (t) => {
  const { made, call, run } = open(t, 100);
  for (let i = 0; i < 200; i++) call("hot");
  await run(10_000);
  for (let i = 0; i < 1_000; i++) call("hot", NOTHING, "cheap");
  await run(1_000);
  assert.deepEqual(new Set(made.map(({ result }) => result)), new Set(["ok", "open"]));
});

test("small calls pass an upload, except those to an object that has a waiting large call", async (t) => {
  const { made, call, run } = open(t, 100, 8);
  for (let i = 0; i < 400; i++) call(`file${i}`, new Uint8Array(40_000));
  for (const key of ["file399", "other"]) call(key);
  await run(6_000);
  assert.deepEqual(new Set(made.map(({ result }) => result)), new Set(["ok"]));
  const [upload = 0, after = 0, other = 0] = made.slice(-3).map(({ tookMs }) => tookMs);
  assert.ok(after > upload && other < upload / 4, `${[upload, after, other]}`);
});
