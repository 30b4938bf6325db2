/** What becomes of a running attempt when its host or replica is stopped on purpose, on simulated hosts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { HeldJobs } from "../../../test/sim/hosts/held-jobs.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { parseInterruptedAttempts } from "./interrupted-attempts.js";

/** Less than a lease, and less than the first backoff. */
const IMMEDIATE_MS = 950;

test("stops of hosts use up no attempt, the number still rises, and a death counts", async () => {
  const jobs = await HeldJobs.open({ attempts: 2 }, "disk");
  await jobs.go("a");
  for (let stops = 1; stops <= 4; stops++) {
    const host = jobs.hostOf("a");
    await jobs.stop(host);
    assert.equal(jobs.runs[stops - 1]?.signal.reason.message, "the host or the replica stops");
    await jobs.begun(stops + 1, IMMEDIATE_MS);
    await jobs.reopen(host);
  }
  assert.deepEqual([jobs.effectOf("a").uncounted, jobs.effectOf("a").failures], [4, 0]);
  await jobs.crashAndReopen(jobs.hostOf("a"));
  await jobs.begun(6);
  await jobs.crashAndReopen(jobs.hostOf("a"));
  assert.match(await jobs.end("a"), /^unknown attempts: attempt 2 of 2 has failed: .* lost contact$/);
  assert.deepEqual(jobs.numbers("a"), [1, 2, 3, 4, 5, 6]);
});

test("with attempts: 1, an attempt that has begun fails at a stop, and does not begin again", async () => {
  const jobs = await HeldJobs.open({ attempts: 1 });
  await jobs.go("a");
  const host = jobs.hostOf("a");
  await jobs.stop(host);
  await jobs.reopen(host);
  assert.match(await jobs.end("a"), /^unknown attempts: attempt 1 of 1 has failed: the host .* was stopped/);
  assert.deepEqual(jobs.numbers("a"), [1]);
});

test("an attempt that is requeued without a quorum is reported after the next start", async () => {
  const jobs = await HeldJobs.open({ attempts: 2 });
  await jobs.go("a");
  for (let stops = 1; stops <= 2; stops++) {
    const host = jobs.hostOf("a");
    for (const other of [1, 2]) await jobs.stop((host + other) % 3);
    await jobs.stop(host);
    await jobs.world.until(Promise.all([0, 1, 2].map((number) => jobs.objects.reopen(number))));
    await jobs.begun(stops + 1);
    assert.deepEqual([jobs.effectOf("a").uncounted, jobs.effectOf("a").failures], [stops, 0]);
  }
});

for (const hasDone of [true, false]) {
  test(`a success that a stopping host cannot commit uses up no attempt, ${hasDone ? "with" : "without"} done`, async () => {
    const jobs = await HeldJobs.open({ attempts: 2, hasDone });
    await jobs.go("a");
    const host = jobs.hostOf("a");
    for (const other of [1, 2]) await jobs.stop((host + other) % 3);
    jobs.runs[0]?.finish();
    await jobs.world.run(10);
    await jobs.stop(host);
    await jobs.world.until(Promise.all([0, 1, 2].map((number) => jobs.objects.reopen(number))));
    await jobs.begun(2);
    assert.deepEqual([jobs.effectOf("a").uncounted, jobs.effectOf("a").failures], [1, 0]);
  });
}

test("a damaged file of attempts is refused, or read as attempts", () => {
  const random = seededRandom(1);
  const good = Buffer.from(JSON.stringify([[1, 2, 3, 4, "id"]]));
  assert.deepEqual(parseInterruptedAttempts(good), [[1, 2, 3, 4, "id"]]);
  for (let i = 0; i < 2_000; i++) {
    const bytes = Buffer.from(good);
    bytes[random.int(bytes.length)] = 32 + random.int(96);
    try {
      for (const item of parseInterruptedAttempts(bytes))
        assert.match(JSON.stringify(item), /^\[([1-9]\d*,){4}".*"\]$/);
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
    }
  }
});

test("a replica that is stopped requeues its attempt, and a stop of another replica id does nothing", async () => {
  const jobs = await HeldJobs.open({ attempts: 2 });
  await jobs.go("a");
  const { runner } = jobs.effectOf("a");
  const host = jobs.cluster.host(runner - 1);
  await assert.rejects(jobs.world.until(host.stopReplica(jobs.shardOf("a"), 9)), { code: "DL_ERR_SHARD_NOT_FOUND" });
  assert.equal(jobs.runs[0]?.signal.aborted, false);
  await jobs.world.until(host.stopShard(jobs.shardOf("a")));
  await jobs.begun(2);
  assert.deepEqual([jobs.effectOf("a").uncounted, jobs.effectOf("a").failures], [1, 0]);
});

test("the attempt of a replica that is removed from its shard is requeued by the next runner", async () => {
  const jobs = await HeldJobs.open({ attempts: 2 });
  await jobs.go("a");
  const { runner } = jobs.effectOf("a");
  await jobs.world.until(jobs.cluster.host(runner - 1).drain());
  await jobs.world.run(1_000);
  await jobs.world.until(jobs.cluster.host(runner % 3).syncRequestDeleteReplica(jobs.shardOf("a"), runner, 0));
  await jobs.begun(2, IMMEDIATE_MS);
  assert.deepEqual([jobs.effectOf("a").uncounted, jobs.effectOf("a").failures], [1, 0]);
});

test("an attempt that is claimed and has not begun is requeued, even the only one; a snapshot keeps that", async () => {
  const jobs = HeldJobs.define({ attempts: 1 });
  const shards = new ObjectShards([jobs.definition]);
  await shards.call("a", "go");
  await shards.world.run(0.5);
  assert.equal(jobs.runs.length, 0);
  await shards.world.until(shards.replica().requeueEffects(1_000) ?? assert.fail("no attempt is claimed"));
  await shards.world.run(10_000);
  assert.equal(jobs.runs.length, 0);
  await shards.restart();
  await shards.world.run(100);
  assert.deepEqual([jobs.runs.map(({ attempt }) => attempt), await shards.call("a", "log")], [[2], []]);
});
