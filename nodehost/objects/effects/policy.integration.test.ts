/** What a definition and a command decide about attempts: pauses, giving up, concurrency and `cancel`. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { LIMITS } from "../../../shared/limits.js";
import type { EffectContext, EffectOptions } from "../../../shared/objects/definition.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { HeldJobs } from "../../../test/sim/hosts/held-jobs.js";
import { defineObject, GiveUp, RetryAfter } from "../../objects.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { TestObjects } from "../../testkit/test-objects.js";
import { effectBackoffOf, jitteredRetryDelayMs, retryAfterDueMs } from "../tasks/retry-delays.js";
import { EffectLimiter } from "./effect-limiter.js";

const never = (): Promise<never> => new Promise(() => {});
const down = (): Promise<never> => Promise.reject(new Error("down"));

function jobOf(run: (context: EffectContext) => unknown, options: EffectOptions = {}) {
  return defineObject("job", {
    initial: () => ({ log: [] as string[] }),
    commands: {
      /** Does each step: starts the work with this label, cancels it, and so on. */
      do({ start, cancel, remove, expireAt, schedule, now }, ...steps: string[]) {
        for (const step of steps) {
          if (step === "cancel") cancel("work");
          else if (step === "cancel wrongly") cancel("wrok" as never);
          else if (step === "throw") throw new Error("a bug");
          else if (step === "remove") remove();
          else if (step === "other") start("other");
          else if (step === "expire") expireAt(now + 10);
          else if (step === "timer") schedule("t", now, "do", "throw");
          else start("work", step);
        }
      },
    },
    queries: { log: ({ state }) => state.log },
    effects: {
      work: {
        ...options,
        run: (context, _label: string) => run(context),
        done({ state }, _, label) {
          state.log.push(`${label} done`);
        },
        failed({ state }, { outcome, code, message }, label) {
          state.log.push(`${label} ${outcome} ${code}${code === "canceled" ? "" : `: ${message}`}`);
        },
      },
      other: { run },
    },
  });
}

/** Runs one effect for a day, and returns the pauses between its attempts and how it ended. */
async function history(run: (context: EffectContext) => unknown, options: EffectOptions) {
  const times: number[] = [];
  const Job = jobOf((context) => times.push(objects.now) && run(context), options);
  const objects: TestObjects = new TestObjects([Job]);
  await objects.object(Job, "a").do("x");
  await objects.advance(86_400_000);
  return [times.slice(1).map((ms, at) => ms - (times[at] ?? 0)), ...(await objects.object(Job, "a").log())];
}

test("retry bounds the pauses, a default gives way to the other bound, and TestObjects has no jitter", async () => {
  const pauses = async (retry: EffectOptions["retry"]) => (await history(down, { attempts: 5, retry }))[0];
  assert.deepEqual(await pauses(undefined), [1_000, 2_000, 4_000, 8_000]);
  assert.deepEqual(await pauses({ minMs: 10, maxMs: 50 }), [10, 20, 40, 50]);
  assert.deepEqual(await pauses({ maxMs: 100 }), [100, 100, 100, 100]);
  assert.deepEqual(await pauses({ minMs: 600_000 }), [600_000, 600_000, 600_000, 600_000]);
});

test("jitter spreads every step of the backoff within its bounds, and never shortens a named pause", () => {
  const random = seededRandom(1);
  const range = (draw: () => number): number[] => {
    const all = Array.from({ length: 2_000 }, draw);
    return [Math.min(...all), Math.max(...all)];
  };
  const backoff = effectBackoffOf({ retry: { minMs: 10, maxMs: 48 } });
  const steps = [0, 1, 2, 3, 5_000].map((failures) =>
    range(() => jitteredRetryDelayMs(backoff, failures, random)).join("-"),
  );
  assert.deepEqual(steps, ["10-15", "20-30", "32-48", "32-48", "32-48"]);
  assert.equal(range(() => retryAfterDueMs(0, 99.5, random)).join("-"), "100-109");
  assert.ok(retryAfterDueMs(1, Number.MAX_VALUE, random) < 8.64e15);
});

test("effects and timers that have failed together do not run again together", async () => {
  const shards = new ObjectShards([jobOf(down)]);
  for (let i = 0; i < 30; i++) await shards.call(`k${i}`, "do", ["x", "timer"]);
  await shards.world.run(100);
  for (const name of ["work.run", "do"]) {
    const times = [...shards.machine().tasks.all.values()].filter((task) => task.name === name).map((t) => t.dueMs);
    assert.ok(Math.max(...times) - Math.min(...times) > 300, `${name}: ${times}`);
  }
});

test("RetryAfter names the pause and uses an attempt, GiveUp ends the effect, also from another copy", async () => {
  const copy = await import(`${new URL("../../../shared/objects/retry.js", import.meta.url)}?copy`);
  assert.notEqual(copy.GiveUp, GiveUp);
  assert.ok(new copy.GiveUp("x") instanceof GiveUp && new copy.RetryAfter(1) instanceof RetryAfter);
  assert.ok(!(new GiveUp("x") instanceof class extends GiveUp {}));
  for (const from of [{ RetryAfter, GiveUp }, copy]) {
    const errors = [new from.RetryAfter(7_000), new from.RetryAfter(0), new from.GiveUp("no key")];
    const options = { retry: { minMs: 10, maxMs: 50 } };
    const run = ({ attempt }: EffectContext) => Promise.reject(errors[attempt - 1]);
    assert.deepEqual(await history(run, options), [[7_000, 20], "x unknown gave-up: no key"]);
    assert.match(
      String(await history(run, { attempts: 1 })),
      /attempt 1 of 1 has failed: RetryAfter: retry after 7000/,
    );
  }
  const unnamed = () => Promise.reject(new RetryAfter(Number("Wed, 21 Oct")));
  assert.match(String(await history(unnamed, { attempts: 2 })), /^1000,.*the pause of RetryAfter is .*NaN, expected/);
  const alike = () => Promise.reject(Object.assign(new Error("x"), { name: "GiveUp", ms: 5 }));
  assert.deepEqual((await history(alike, { attempts: 2 }))[0], [1_000]);
});

test("wrong options of an effect are refused with their name", () => {
  const max = LIMITS.objectEffectPauseMsMax;
  jobOf(never, { retry: { minMs: max, maxMs: max }, concurrency: 1 });
  jobOf(never, { retry: { minMs: undefined }, concurrency: undefined });
  const wrong: [object, RegExp][] = [
    [{ retry: 5 }, /work\.retry: the options are 5, expected an object: \{ minMs, maxMs \}/],
    [{ retry: { min: 5 } }, /job: effects\.work\.retry: "min" is not an option/],
    [{ retry: { minMs: 0 } }, /retry\.minMs is .*0, expected a whole number from 1 to/],
    [{ retry: { maxMs: max + 1 } }, /retry\.maxMs is/],
    [{ retry: { minMs: 6, maxMs: 5 } }, /retry\.minMs is 6, expected at most maxMs, which is 5/],
    [{ concurrency: 1.5 }, /work\.concurrency is .*1\.5, expected a whole number from 1/],
    [{ concurrency: null }, /work\.concurrency is null/],
  ];
  for (const [options, message] of wrong) assert.throws(() => jobOf(never, options), message);
});

test("concurrency bounds the attempts of a host over all its shards, and the others begin in turn", async () => {
  const jobs = await HeldJobs.open({ concurrency: 2 });
  await jobs.world.until(Promise.all([1, 2].map((number) => jobs.cluster.host(number).drain())));
  await jobs.world.run(2_000);
  assert.deepEqual([jobs.cluster.leaderNow(1), jobs.cluster.leaderNow(2)], [0, 0]);
  const keys = ["0", "1", "2", "3", "4", "5", "6", "7"];
  assert.equal(new Set(keys.map(jobs.shardOf)).size, 2);
  for (const key of keys) await jobs.world.until(jobs.objects.call(key, "go"));
  for (let ended = 0; ended < keys.length; ended++) {
    await jobs.world.run(200);
    assert.equal(jobs.runs.length, Math.min(ended + 2, keys.length));
    jobs.runs[ended]?.finish();
  }
  assert.equal(await jobs.end("7"), "done");
});

test("a shard that is busy with other effects still gets its turn of one with a concurrency", () => {
  const host = new EffectLimiter({});
  const woken: string[] = [];
  const [busy, calm] = [{ wake: () => void woken.push("busy") }, { wake: () => void woken.push("calm") }];
  host.take("scarce", calm, 1);
  host.setWaiting(calm, true);
  host.take("other", busy);
  host.setWaiting(busy, true);
  host.release("scarce");
  assert.deepEqual(woken, ["busy", "calm"]);
});

test("cancel ends the effects of its name and object that were started before it, each once", async () => {
  const runs: EffectContext[] = [];
  const Job = jobOf((context) => runs.push(context) && once(context.signal, "abort"));
  const objects = new TestObjects([Job]);
  const job = objects.object(Job, "a");
  await job.do("running", "other");
  await objects.object(Job, "b").do("foreign");
  await assert.rejects(job.do("cancel", "throw"), /a bug/);
  await assert.rejects(job.do("cancel wrongly"), /cancel: "job" has no effect "wrok", expected one of work, other/);
  assert.deepEqual([await job.log(), runs.some(({ signal }) => signal.aborted)], [[], false]);
  await Promise.all([job.do("batch"), job.do("command", "cancel", "cancel", "after"), job.do("later")]);
  await objects.advance(60_000);
  assert.deepEqual(
    await job.log(),
    ["running", "batch", "command"].map((label) => `${label} unknown canceled`),
  );
  assert.deepEqual(
    runs.map(({ signal }) => signal.aborted),
    [true, false, false, false, false],
  );
});

test("cancel ends a pause, makes no object, leaves the expiry alone, and yields to remove", async () => {
  const Job = jobOf(down);
  const objects = new TestObjects([Job]);
  await objects.object(Job, "none").do("cancel");
  await objects.object(Job, "removed").do("x");
  await objects.object(Job, "removed").do("cancel", "remove");
  const job = objects.object(Job, "a");
  await job.do("x", "expire");
  await job.do("cancel");
  assert.deepEqual([await job.log(), objects.keys(Job), objects.failing], [["x unknown canceled"], ["a"], []]);
  await objects.advance(10);
  assert.deepEqual(objects.keys(Job), []);
});

test("cancel aborts an attempt on a former leader, whose late result counts for nothing", async () => {
  const jobs = await HeldJobs.open({}, "disk");
  await jobs.go("a");
  await jobs.world.until(jobs.cluster.host(jobs.hostOf("a")).drain());
  await jobs.world.until(jobs.objects.call("a", "stop"));
  await jobs.world.when("the signal aborts", () => jobs.runs[0]?.signal.aborted === true, 500);
  jobs.runs[0]?.finish();
  assert.equal(await jobs.end("a"), "unknown canceled: a command has canceled the effect");
  assert.deepEqual(jobs.numbers("a"), [1]);
});
