/** Tests how long the masters wait for a new replica that gets its data. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CONFIG, TIMING } from "../../../test/sim/planner/planner-data-plane.js";
import { World } from "../../../test/sim/planner/planner-world.js";
import { explainShard } from "../index.js";

test("a transfer that takes long is not given up as long as it makes progress", () => {
  const world = World.ready(4, [{}]);
  world.run(10_000);
  const members = new Set(world.shards.get(1)?.membership.voters.values());
  const newMember = world.host([1, 2, 3, 4].find((i) => !members.has(`h${i}`)) ?? 0);
  world.kill([1, 2, 3, 4].find((i) => members.has(`h${i}`)) ?? 0);
  const replica = () => [...(newMember.replicas.get(1)?.values() ?? [])][0];
  assert.ok(world.runUntil(() => replica() !== undefined, 60_000));
  const added = replica();
  assert.ok(added !== undefined);
  added.copiedBytes = 0;
  added.match = 0;
  const failed = (): number => world.state.history.filter(({ state }) => state === "failed").length;
  for (let passedMs = 0; passedMs < 3 * CONFIG.catchUpStallMs; passedMs += 10_000) {
    added.copiedBytes += 1e7;
    world.run(10_000);
    assert.equal(failed(), 0, `after ${passedMs} ms`);
  }
  const why = explainShard(world.view(), 0, 1).join("\n");
  assert.match(why, /copying to h\d: \d+ MB of 9\.0 GB, about \d+ h left/);
  assert.doesNotMatch(why, /lags at index|confirmed its log/, "the transfer already explains the lag");
  world.run(CONFIG.catchUpStallMs + 10_000);
  assert.equal(failed(), 1, "without progress it is given up");
});

test("a short gap in the leader's reports does not restart the timeout of a stalled transfer", () => {
  const world = World.ready(5, [{}]);
  world.run(10_000);
  const { membership, leader } = world.shards.get(1) ?? assert.fail();
  const hostOf = (replicaId: number): number => Number(membership.voters.get(replicaId)?.slice(1));
  world.kill(hostOf([...membership.voters.keys()].find((id) => id !== leader) ?? 0));
  const findNewcomer = () =>
    [1, 2, 3, 4, 5]
      .flatMap((i) => [...(world.host(i).replicas.get(1) ?? [])])
      .find(([replicaId]) => !membership.voters.has(replicaId))?.[1];
  assert.ok(world.runUntil(() => findNewcomer() !== undefined, 60_000));
  Object.assign(findNewcomer() ?? {}, { copiedBytes: 0, match: 0 });
  world.run(CONFIG.progressMs / 2);
  world.host(hostOf(leader)).linked = false;
  world.run(TIMING.suspectMs + TIMING.reportIntervalMs);
  world.host(hostOf(leader)).linked = true;
  const hasFailed = (): boolean => world.state.history.some(({ state }) => state === "failed");
  assert.ok(!hasFailed());
  assert.ok(world.runUntil(hasFailed, 0.75 * CONFIG.progressMs));
});

test("a voter that falls behind during a long restore is not replaced, unless the restore never ends", () => {
  const replacesAfter = (restoreMs: number): boolean => {
    const world = World.ready(4, [{}]);
    world.run(10_000);
    const { membership, leader } = world.shards.get(1) ?? assert.fail();
    const [replicaId, hostId] = [...membership.voters].find(([id]) => id !== leader) ?? assert.fail();
    const voter = world.host(Number(hostId.slice(1))).replica(1, replicaId) ?? assert.fail();
    Object.assign(voter, { behindMs: 60_000, catchUp: { restoring: true, afterCopy: true } });
    world.run(restoreMs);
    voter.catchUp = { afterCopy: true };
    world.run(CONFIG.progressMs / 2);
    return [...world.state.history, ...world.state.operations.values()].some(({ kind }) => kind !== "create");
  };
  assert.ok(CONFIG.progressMs < 120_000);
  assert.deepEqual([replacesAfter(120_000), replacesAfter(700_000)], [false, true]);
});
