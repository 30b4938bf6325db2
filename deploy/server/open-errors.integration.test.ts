/** Where the errors of objects go with `open`, and in which async context their code runs. */
import assert from "node:assert/strict";
import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { defineObject, type ErrorSource, Refusal } from "../../nodehost/objects.js";
import { MasterClient } from "../../shared/client/index.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { type OpenDeploymentOptions, open } from "./index.js";

const BUG = Object.assign(new Error("a bug", { cause: new Error("the root") }), { code: "EBUG" });
const UNREADABLE = new Proxy({}, { get: fail, has: fail, getPrototypeOf: fail });
const request = new AsyncLocalStorage<string>();
const contexts = new Map<string, string | undefined>();
/** Stands for a connection that an effect has opened. */
let connection: AsyncResource | undefined;

function fail(): never {
  throw BUG;
}

function recordContext(where: string): true {
  contexts.set(where, contexts.get(where) ?? request.getStore());
  return true;
}

const Job = defineObject("job", {
  initial: () => ({}),
  authorize: () => recordContext("authorize"),
  commands: {
    fail,
    unreadable(): void {
      throw UNREADABLE;
    },
    refuse(): void {
      throw new Refusal("no");
    },
    later({ send, key }): void {
      send(Job, key, "fail");
    },
    go({ start }, name: string): void {
      start(name as "lost");
      recordContext("command");
    },
  },
  queries: { broken: fail, look: () => recordContext("query") },
  effects: {
    lost: { attempts: 1, run: fail },
    declined: { run: () => Promise.reject(new Refusal("no")), failed() {} },
    leaks: {
      async run() {
        connection = new AsyncResource("connection");
        void Promise.reject(BUG);
        await new Promise(setImmediate);
      },
    },
    looks: {
      run() {
        recordContext("effect");
        request.enterWith("an earlier effect");
      },
      done() {
        recordContext("done");
      },
    },
  },
});

async function opened(t: TestContext, more: Partial<OpenDeploymentOptions> = {}) {
  const print = t.mock.method(console, "error", () => {});
  const data = more.data ?? join(await tempDir(), "data");
  const drumline = await open({ objects: [Job], shards: 1, timeoutMs: HANG_MS, ...more, data });
  t.after(() => drumline.close());
  const printed = (): string[] => print.mock.calls.map((call) => String(call.arguments[1]));
  const idle = () => eventually("no effect is open", async () => (await drumline.status())[0]?.effects === undefined);
  return { drumline, data, job: drumline.object(Job, "a"), printed, idle };
}

test("onError gets the thrown errors of calls, tasks and effects, and may fail itself", async (t) => {
  const got: [unknown, ErrorSource][] = [];
  const onError = (error: unknown, source: ErrorSource) =>
    got.push([error, source]) % 2 === 0 ? fail() : Promise.reject(BUG);
  const { job, printed, idle } = await opened(t, { onError });
  for (const call of [job.refuse, job.fail, job.broken, job.unreadable]) await assert.rejects(call());
  for (const name of ["declined", "lost", "leaks"]) await job.go(name).then(idle);
  connection?.runInAsyncScope(() => void Promise.reject(BUG));
  await job.later();
  await eventually("the message has failed", () => got.length >= 7);
  const object = { type: "job", key: "a" };
  assert.deepEqual(
    got.slice(0, 7).map(([error, { id: _, ...source }]) => [error === BUG || error === UNREADABLE, source]),
    [
      { kind: "call", ...object, name: "fail" },
      { kind: "call", ...object, name: "broken" },
      { kind: "call", ...object, name: "unreadable" },
      { kind: "effect", ...object, name: "lost.run", attempt: 1, isFinal: true },
      { kind: "stray", ...object, name: "leaks.run", attempt: 1, contextOf: "job.leaks.run" },
      { kind: "stray", contextOf: "job.leaks.run" },
      { kind: "task", ...object, name: "fail", attempt: 1 },
    ].map((source) => [true, source]),
  );
  assert.ok(printed().filter((line) => line.includes("onError has failed")).length >= 7);
});

test("without a logger, an error that reaches no caller is printed with its cause", async (t) => {
  const { job, printed, idle } = await opened(t);
  await assert.rejects(job.fail(), /a bug \(code EBUG\); caused by Error: the root/);
  await job.go("declined").then(idle);
  assert.deepEqual(printed(), []);
  for (const name of ["lost", "leaks"]) await job.go(name).then(idle);
  connection?.runInAsyncScope(() => void Promise.reject(BUG));
  await job.later();
  await eventually("the message has failed", () => printed().length >= 4);
  const heads = [/is not retried.*job\.lost\.run/, /an effect left.*key="a"/, /earlier effect(?!.*key=)/, /job\.fail/];
  for (const [at, head] of heads.entries()) {
    assert.match(printed()[at] ?? "", head);
    assert.match(printed()[at] ?? "", /\n {2}Error: a bug \(code EBUG\); caused by Error: the root\n {4}at /);
  }
  const hiding = await opened(t, { showErrors: false });
  await assert.rejects(hiding.job.fail());
  assert.match(hiding.printed().join(), /job\.fail.*a bug/s);
});

test("an effect that was given up is listed after a restart, until it is cleared", async (t) => {
  const first = await opened(t);
  await first.job.go("lost").then(first.idle);
  await first.drumline.close();
  const { drumline } = await opened(t, { data: first.data });
  const { givenUp = [], failingCount } = await drumline.errors({ name: "lost" });
  assert.deepEqual([givenUp.map(({ args, givenUp }) => [args, givenUp]), failingCount], [[[[], "attempts"]], 0]);
  assert.deepEqual((await drumline.inspect("job", "a")).givenUp, givenUp);
  const admin = new MasterClient([drumline.addresses.admin], {}, { timeoutMs: HANG_MS });
  t.after(() => admin.close());
  const problem = "1 task was given up: job.lost.run (1)";
  await eventually("status has it", async () => JSON.stringify(await admin.detailed.status()).includes(problem));
  assert.equal(await drumline.drop({ type: "job" }, { givenUp: true }), 1);
  assert.equal((await drumline.errors({})).givenUp, undefined);
});

test("no code of objects runs in the context of the request that has opened the deployment, or of another", async (t) => {
  contexts.clear();
  const { job, idle } = await request.run("opener", () => opened(t, { onError: () => recordContext("onError") }));
  for (const name of ["looks", "looks", "lost"]) await request.run("caller", () => job.go(name)).then(idle);
  await request.run("caller", () => job.look());
  const places = ["authorize", "command", "effect", "done", "onError", "query"];
  assert.deepEqual(contexts, new Map(places.map((place) => [place, undefined])));
});
