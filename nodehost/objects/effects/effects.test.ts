/**
 * Effects on one replica: their incarnation, failures, bounds and limits. For hosts that come and go, see
 * effect-hosts.long.test.ts.
 */
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { LIMITS } from "../../../shared/limits.js";
import { defineObject, isRefusal, Refusal } from "../../../shared/objects/define.js";
import type { EffectContext, EffectOptions } from "../../../shared/objects/definition.js";
import { encodeValue } from "../../../shared/objects/value.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { TestObjects } from "../../testkit/test-objects.js";
import { encodeEffectAttemptsEntry } from "../state/formats/task-changes.js";
import { EffectBudget } from "../state/stores/effect-budget.js";
import { rewriteSnapshotForRestore } from "../transfers/backup.js";
import { EffectLimiter } from "./effect-limiter.js";

type Run = (context: EffectContext, value: unknown) => unknown;
const never = (): Promise<never> => new Promise(() => {});

function jobOf(run: Run, options: EffectOptions = {}, fault = { inDone: false }) {
  return defineObject("job", {
    initial: () => ({ log: [] as unknown[] }),
    internal: ["note"],
    commands: {
      go({ start }, value?: unknown, count = 1) {
        for (let i = 0; i < Number(count); i++) start("work", value);
      },
      other({ start }) {
        start("other");
      },
      refuse({ start }) {
        start("work", 1);
        throw new Refusal("no");
      },
      any({ start, remove }, name: string, removes = false) {
        start(name as "other");
        if (removes) remove();
      },
      note({ state }, text: string) {
        if (text === "") throw new Refusal("empty");
        state.log.push(text);
      },
      end({ remove }) {
        remove();
      },
    },
    queries: { log: ({ state }) => state.log },
    effects: {
      work: {
        ...options,
        run,
        done({ state }, result, value) {
          if (fault.inDone) throw new Error("a bug");
          state.log.push(["done", result, value]);
        },
        failed({ state }, error) {
          state.log.push([error.outcome, error.code, isRefusal(error) ? error.data : error.message]);
        },
      },
      other: {
        run: () => new Blob([]),
      },
    },
  });
}

/** Keeps the context of each attempt. */
function recorded(run: Run): { readonly run: Run; readonly runs: EffectContext[] } {
  const runs: EffectContext[] = [];
  return {
    runs,
    run(context, value) {
      runs.push(context);
      return run(context, value);
    },
  };
}

test("an effect runs after its command is committed, with backoff and one id, and its done runs once", async () => {
  const { run, runs } = recorded(({ attempt }, value) => (attempt < 3 ? Promise.reject(new Error("down")) : [value]));
  const Job = jobOf(run);
  const objects = new TestObjects([Job]);
  const job = objects.object(Job, "a");
  await assert.rejects(job.refuse(), /refused: no/);
  assert.equal(runs.length, 0);
  await job.go(7);
  assert.match(objects.failing[0]?.error ?? "", /job\.work\.run.*down/);
  await objects.advance(2_999);
  assert.equal(runs.length, 2);
  await objects.advance(1);
  await objects.advance(3_600_000);
  assert.deepEqual(await job.log(), [["done", [7], 7]]);
  assert.deepEqual(
    runs.map(({ id, key, attempt }) => [id, key, attempt]),
    [1, 2, 3].map((n) => [runs[0]?.id, "a", n]),
  );
  await job.go(8);
  assert.notEqual(runs[3]?.id, runs[0]?.id);
});

test("a done that throws runs again without its effect, and no caller can run it", async () => {
  const fault = { inDone: true };
  const { run, runs } = recorded(() => "paid");
  const shards = new ObjectShards([jobOf(run, {}, fault)]);
  await shards.call("a", "go", [1]);
  await shards.world.run(5_000);
  await shards.restart();
  assert.equal((await shards.operate(1, "status", undefined)).failing[0]?.name, "work.done");
  for (const name of ["work.done", "work.failed", "work.run", "done"]) {
    await assert.rejects(
      shards.call("a", name, ["x"]),
      /has no command or query .*, expected one of go, other, refuse, any, end, log$/,
    );
  }
  await assert.rejects(shards.call("a", "note", ["x"]), {
    code: "DL_ERR_NOT_AUTHORIZED",
    message: /job\.note is internal/,
  });
  assert.equal(shards.replica().methodNames().get("job")?.has("note"), false);
  fault.inDone = false;
  await shards.world.run(60_000);
  assert.deepEqual([await shards.call("a", "log"), runs.length], [[["done", "paid", 1]], 1]);
});

test("a refusal fails immediately; exhausted attempts and results that cannot be stored are an unknown outcome", async () => {
  const largest = LIMITS.objectResultBytesMax - (encodeValue("x".repeat(100_000), "").length - 100_000);
  const results: Record<string, Run> = {
    refused: () => Promise.reject(new Refusal("declined", { why: "funds" })),
    throws: () => Promise.reject(new Error("down")),
    hangs: never,
    stream: () => new Blob([]).stream(),
    large: () => "x".repeat(largest + 1),
    foreign: ({ object, key }) => object(Job, key).note(""),
  };
  const { run, runs } = recorded((context) => results[context.key]?.(context, 0));
  const Job: ReturnType<typeof jobOf> = jobOf(run, { attempts: 2, timeoutMs: 500 });
  const objects = new TestObjects([Job]);
  for (const key of Object.keys(results)) await objects.object(Job, key).go();
  await objects.advance(60_000);
  const seen = async (key: string) =>
    JSON.stringify([runs.filter((one) => one.key === key).length, await objects.object(Job, key).log()]);
  assert.equal(await seen("refused"), '[1,[["rejected","declined",{"why":"funds"}]]]');
  assert.equal(await seen("throws"), '[2,[["unknown","attempts","attempt 2 of 2 has failed: Error: down"]]]');
  assert.match(await seen("hangs"), /^\[2,\[\["unknown","attempts",".*has not ended within 500 ms"\]\]\]$/);
  assert.match(await seen("stream"), /^\[1,\[\["unknown","result",".*the result of job\.work\.run is a stream/);
  assert.match(await seen("large"), /^\[1,\[\["unknown","result",".*has 1048577 bytes, at most 1048576/);
  assert.match(await seen("foreign"), /^\[2,\[\["unknown","attempts",".*did not catch the refusal/);
  assert.equal(runs.find(({ key }) => key === "hangs")?.signal.reason.name, "TimeoutError");
  // The largest result reaches done, whose state it does not fit.
  objects.replaceEffect(Job, "work", () => "x".repeat(largest));
  await objects.object(Job, "largest").go();
  assert.deepEqual(
    objects.failing.map(({ name }) => name),
    ["work.done"],
  );
  await objects.object(Job, "without done").other();
  assert.equal(objects.failing.length, 1);
});

test("removal aborts an effect and delivers nothing, also to an object that is made again in the same entry", async () => {
  const ends: (() => void)[] = [];
  const { run, runs } = recorded((_, value) => new Promise((resolve) => ends.push(() => resolve(value))));
  const Job = jobOf(run);
  const objects = new TestObjects([Job]);
  const job = objects.object(Job, "a");
  await job.go("old");
  await Promise.all([job.end(), job.go("new")]);
  assert.deepEqual(
    runs.map(({ signal }) => signal.aborted),
    [true, false],
  );
  for (const end of ends) end();
  await objects.finishEffects();
  assert.deepEqual(await job.log(), [["done", "new", "new"]]);
  await assert.rejects(runs[0]?.object(Job, "a").note("late") ?? Promise.resolve(), /aborted/);
});

test("an effect calls internal commands of objects in other shards", async () => {
  const Job: ReturnType<typeof jobOf> = jobOf(async ({ object, key }) => {
    await Promise.all([object(Job, key).note("own"), object(Job, "2b").note("other")]);
    return await object(Job, "2b").log();
  });
  const shards = new ObjectShards([Job]);
  await shards.call("a", "go", [0]);
  await shards.world.run(1_000);
  assert.deepEqual(await shards.call("a", "log"), ["own", ["done", ["other"], 0]]);
});

test("a wrong start changes nothing, and says why", async () => {
  const { run, runs } = recorded(() => 1);
  const shards = new ObjectShards([jobOf(run)]);
  await assert.rejects(shards.call("a", "any", ["wrok"]), /has no effect "wrok", expected one of work, other/);
  await assert.rejects(shards.call("a", "any", ["other", true]), /calls start and remove\(\)/);
  await assert.rejects(
    shards.call("a", "go", ["x".repeat(LIMITS.objectCallBytesMax)]),
    /arguments of effect job\.work/,
  );
  await assert.rejects(shards.call("a", "go", [1, 100_000]), /sends more than 524288 bytes/);
  const typed = new ObjectShards([jobOf(run, { args: [Number] })]);
  await assert.rejects(
    typed.call("a", "go", ["5"]),
    /start of job\.work, argument 1: expected number, received string/,
  );
  assert.deepEqual([shards.machine().counts().size, runs.length], [0, 0]);
});

test("an object with 100,000 hanging effects takes its share of the slots and memory, and no more", async () => {
  const { run, runs } = recorded(({ key }) => (key === "flood" ? never() : "ok"));
  const shards = new ObjectShards([jobOf(run)]);
  for (let i = 0; i < 100; i++) await shards.call("flood", "go", [0, 1_000]);
  await shards.call("a", "go", [0]);
  await shards.world.run(100);
  assert.deepEqual([await shards.call("a", "log"), runs.length], [[["done", "ok", 0]], 32 + 1]);
  const { effectBudget } = shards.machine().tasks;
  const fill = async (key: string, value: unknown, count: number): Promise<void> => {
    const endless = async (): Promise<void> => {
      for (;;) await shards.call(key, "go", [value, count]);
    };
    await assert.rejects(endless(), /too many effects of this object are unfinished/);
  };
  await fill("flood", "x".repeat(60_000), 8);
  await fill("flood", 0, 1);
  const left = LIMITS.objectEffectsBytesMax - effectBudget.bytes;
  assert.ok(left >= 0 && left < 500, `${left} bytes are left`);
  await shards.call("flood", "end");
  await shards.world.run(100);
  assert.deepEqual([effectBudget.bytes, shards.machine().tasks.all.size], [0, 0]);
  assert.ok(runs.every(({ key, signal }) => signal.aborted === (key === "flood")));
});

test("above the budget of a shard, large objects are refused first, then large effects, then all", () => {
  const budget = new EffectBudget();
  const MIB = 1024 * 1024;
  const caps = { bytesMax: LIMITS.shardEffectsBytesMax, proposedBytes: 0, isTask: false };
  const refusals = () =>
    [budget.blockReason(1, "a", 1, caps), budget.blockReason(9, "a", 1, caps), budget.blockReason(9, "b", 1, caps)].map(
      (text) => /this (\w+)/.exec(text ?? "")?.[1],
    );
  budget.charge(1, "a", 2 * MIB, 0);
  budget.charge(2, "a", LIMITS.shardEffectsBytesMax - 2 * MIB - 1, 0);
  assert.deepEqual(refusals(), [undefined, undefined, undefined]);
  budget.charge(2, "a", 1, 0);
  assert.deepEqual(refusals(), ["object", undefined, undefined]);
  budget.charge(2, "a", LIMITS.shardEffectsBytesMax / 2, 0);
  assert.deepEqual(refusals(), ["object", "name", undefined]);
  budget.charge(2, "a", LIMITS.shardEffectsBytesMax / 2, 0);
  assert.deepEqual(refusals(), ["object", "shard", "shard"]);
});

test("an effect that keeps failing writes few lines to the log, and says how many it left out", () => {
  const host = new EffectLimiter({});
  const lines = Array.from({ length: 100 }, () => host.takeLogLine("a", 0)).filter((line) => line !== undefined);
  assert.deepEqual([lines.length, host.takeLogLine("b", 0), host.takeLogLine("a", 10_000)], [20, 0, 80]);
});

test("a host has a bound over all effects, and wakes the shard that has waited longest first", () => {
  const host = new EffectLimiter({ max: 2 });
  const woken: string[] = [];
  const [a, b] = [{ wake: () => void woken.push("a") }, { wake: () => void woken.push("b") }];
  for (const shard of [a, b]) host.setWaiting(shard, true);
  host.take("x", a);
  assert.equal(host.hasSlot("z"), true);
  host.take("y", a);
  host.setWaiting(a, true);
  assert.equal(host.hasSlot("z"), false);
  host.release("x");
  assert.deepEqual([host.hasSlot("z"), woken], [true, ["b", "a"]]);
});

test("an effect has a bound of its own, and objects take turns", async () => {
  const ends: (() => void)[] = [];
  const { run, runs } = recorded(() => new Promise<void>((resolve) => ends.push(resolve)));
  const Job = jobOf(run);
  const objects = new TestObjects([Job]);
  for (let i = 0; i < 8; i++) await objects.object(Job, `busy ${i}`).go(0, 100);
  await objects.object(Job, "late").go();
  assert.equal(runs.length, LIMITS.objectRunningEffectsEach);
  for (const end of ends.slice(0, 9)) end();
  await objects.advance(0);
  assert.deepEqual([runs.length, runs.some(({ key }) => key === "late")], [256 + 9, true]);
});

test("results that done does not take hold the further effects of their object back", async () => {
  const fault = { inDone: true };
  const { run, runs } = recorded(() => "x".repeat(500_000));
  const Job = jobOf(run, {}, fault);
  const objects = new TestObjects([Job]);
  await objects.object(Job, "a").go(0, 500);
  assert.ok(runs.length <= 3 * 32, `${runs.length} runs`);
});

test("an attempt whose process has ended counts, and a paused copy runs nothing until it is resumed", async () => {
  const { run, runs } = recorded(never);
  const shards = new ObjectShards([jobOf(run, { attempts: 2 })]);
  await shards.call("a", "go");
  await shards.world.run(100);
  const chunks = await shards.snapshot();
  const snapshot: Uint8Array[] = [];
  for await (const chunk of rewriteSnapshotForRestore(Readable.from(chunks), new Map())) snapshot.push(chunk);
  await shards.restart(1, { snapshot });
  await shards.world.run(60_000);
  assert.deepEqual(
    runs.map(({ signal }) => signal.aborted),
    [true],
  );
  await shards.operate(1, "resume", undefined);
  await shards.world.run(5_000);
  await shards.restart();
  await shards.world.run(5_000);
  assert.deepEqual(
    runs.map(({ id, attempt }) => [id, attempt]),
    [
      [runs[0]?.id, 1],
      [runs[0]?.id, 2],
    ],
  );
  assert.match(
    JSON.stringify(await shards.call("a", "log")),
    /^\[\["unknown","attempts",".*has stopped or lost contact"\]\]$/,
  );
});

test("an attempt that another replica takes over is aborted, and the new one is waited for while it sends heartbeats", async () => {
  const { run, runs } = recorded(never);
  const shards = new ObjectShards([jobOf(run)]);
  await shards.call("a", "go");
  await shards.world.run(100);
  const machine = shards.machine();
  const reports = [{ id: 1, attempt: 1, retry: { dueMs: 1, error: "silent" } }];
  const cmd = encodeEffectAttemptsEntry({ replicaId: 2, claims: [{ id: 1, attempt: 2 }], reports });
  for (let beats = 0; beats < 10; beats++) {
    machine.update([{ index: machine.index + 1, cmd }]);
    await shards.world.run(2_000);
  }
  assert.deepEqual(
    runs.map(({ signal }) => signal.reason?.message),
    ["another host has taken the effect over"],
  );
  await shards.world.run(5_000);
  assert.deepEqual(
    runs.map(({ attempt }) => attempt),
    [1, 3],
  );
});

test("an effect that the module has lost fails visibly and uses no attempt; a drop reaches failed", async () => {
  const { run, runs } = recorded(never);
  const Job = jobOf(run, { attempts: 2 });
  const shards = new ObjectShards([Job]);
  await shards.call("a", "go");
  await shards.world.run(100);
  shards.definitions = [defineObject("job", { initial: Job.initial, commands: {} })];
  await shards.restart();
  await shards.world.run(60_000);
  assert.equal((await shards.operate(1, "status", undefined)).failing[0]?.error, "the module has no effect job.work");
  shards.definitions = [Job];
  await shards.restart();
  await shards.operate(1, "amend", { action: "retry", name: "work", dryRun: false });
  await shards.world.run(100);
  assert.equal(runs[1]?.attempt, 2);
  await shards.operate(1, "amend", { action: "dropAll", type: "job", dryRun: false });
  await shards.world.run(100);
  assert.deepEqual(await shards.call("a", "log"), [["unknown", "dropped", "an operator has dropped the effect"]]);
  assert.equal(runs[1]?.signal.aborted, true);
});
