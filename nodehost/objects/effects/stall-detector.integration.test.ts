/** Effects that block the event loop of their host. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../shared/env/env.js";
import { defineObject } from "../../../shared/objects/define.js";
import { encodeValue } from "../../../shared/objects/value.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { HeldJobs } from "../../../test/sim/hosts/held-jobs.js";
import { AppInvoker } from "../commands/app-invoker.js";
import type { ReplicaPort } from "../ports/replica-port.js";
import { type EffectTask, qualifiedMethodName } from "../state/stores/task-store.js";
import { EffectLease, EffectLimiter } from "./effect-limiter.js";
import { RunningAttempt } from "./running-attempt.js";
import { EffectStallDetector } from "./stall-detector.js";

for (const blockMs of [4_000, 9_000]) {
  test(`an effect that stops each of its hosts for ${blockMs} ms ends, and so do the effects beside it`, async () => {
    const jobs = await HeldJobs.open({});
    const { world, cluster } = jobs;
    const keys = ["0", "4", "5"];
    for (const key of keys) await jobs.go(key);
    let seen = 0;
    const hasEnded = () => jobs.objects.machines().every(({ tasks }) => tasks.effects === 0);
    while (!hasEnded() && world.nowMs < 120_000) {
      for (const { key, finish } of jobs.runs.slice(seen)) {
        if (key === "0") cluster.machine(jobs.hostOf(key)).stall(blockMs);
        cluster.env.timers.after(key === "0" ? blockMs + 2_000 : 15_000, finish);
      }
      seen = jobs.runs.length;
      await world.run(50);
    }
    assert.ok(hasEnded(), `attempts: ${keys.map((key) => jobs.numbers(key).length)}`);
    for (const key of keys) assert.deepEqual([await jobs.end(key), jobs.numbers(key).length <= 4], ["done", true]);
  });
}

test("one pause of a process does not delay the takeover after its death", async () => {
  const jobs = await HeldJobs.open({});
  await jobs.go("a");
  jobs.cluster.machine(jobs.hostOf("a")).stall(10_000);
  await jobs.world.run(15_000);
  jobs.cluster.crash(jobs.hostOf("a"));
  await jobs.begun(3, 8_000);
});

test("the lease is extended by the longest stall that is still remembered", () => {
  const lease = new EffectLease();
  lease.grow(9_000, 100, 0);
  lease.grow(4_000, 500, 0);
  lease.grow(60_000, -1, 0);
  assert.deepEqual(
    [0, 100, 500].map((nowMs) => lease.extraMs(nowMs)),
    [18_000, 8_000, 0],
  );
});

test("an attempt that blocks is named in the log and for object errors, before an await and after one", async () => {
  for (const isAfterAwait of [false, true]) {
    let nowMs = 0;
    const lines: string[] = [];
    const effect = {
      run() {
        if (!isAfterAwait) nowMs += 4_000;
      },
    };
    const shards = new ObjectShards([defineObject("job", { initial: () => ({}), commands: {} })]);
    const logger = { ...silentLogger, warn: (_: object, text: string) => void lines.push(text) };
    const env = { ...shards.world.hostEnv(logger).env, now: () => nowMs };
    const application = new AppInvoker(env, {});
    const limiter = new EffectLimiter({});
    const replica = { env, shardId: 1, machine: shards.machine(), time: () => nowMs } as unknown as ReplicaPort;
    const running = new Set<RunningAttempt>();
    const watch = new EffectStallDetector(replica, { application, limiter }, running, () => {});
    const parts = {
      ...replica,
      ...env,
      application,
      limiter,
      mark() {},
      onEnded() {},
      onBlocks: watch.blame.bind(watch),
    };
    const [blocker, bystander] = ["render.run", "chat.run"].map((name) => {
      const task = { type: "job", key: "a", name, args: encodeValue([], ""), attempts: 0, dueMs: 0 } as EffectTask;
      return new RunningAttempt(task, effect, 0, parts as never);
    }) as [RunningAttempt, RunningAttempt];
    running.add(blocker).add(bystander);
    watch.start();
    blocker.begin();
    if (isAfterAwait) {
      nowMs += 4_000;
      // As the watchdog does.
      blocker.mark();
    }
    watch.check();
    assert.match(lines.join(), /^job\.render\.run blocked the event loop, which stood still for 4000 ms: [^,]*$/);
    assert.deepEqual(application.failures.recent([1]).map(qualifiedMethodName), ["job.render.run"]);
    assert.equal(limiter.lease.extraMs(nowMs), 8_000);
  }
});
