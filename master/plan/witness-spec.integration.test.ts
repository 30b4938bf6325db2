/**
 * Tests witnesses that the spec asks for: they are added, replaced, moved and removed without ever costing the quorum.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { specOf, TIMING, World } from "../../test/sim/planner/planner-world.js";
import { explainShard } from "./index.js";

const LONG_MS = 120_000;

function settled(world: World): void {
  const whole = world.runUntil(() => world.whole, LONG_MS);
  assert.deepEqual(world.violations, []);
  assert.ok(whole, explainShard(world.view(), 0, 1).join("\n"));
}

function quiet(world: World): void {
  world.run(TIMING.zombieHoldMs + 20_000);
  for (let i = 0; i < 10; i++) assert.deepEqual(world.step().actions, []);
}

/** A shard with two voters and a witness, the smallest one that survives the loss of any host. */
function pair(hosts = 5): World {
  const world = World.ready(hosts, [{ voters: 2, witnesses: 1 }]);
  settled(world);
  quiet(world);
  assert.equal(world.shards.get(1)?.membership.witnesses.size, 1);
  return world;
}

function hostOf(world: World, role: "voters" | "witnesses"): number {
  return Number([...(world.shards.get(1)?.membership[role].values() ?? [])][0]?.slice(1));
}

test("a new shard gets its voters first, then its witness, on a host of its own", () => {
  const world = pair(3);
  const m = world.shards.get(1)?.membership;
  assert.equal(new Set([...(m?.voters.values() ?? []), ...(m?.witnesses.values() ?? [])]).size, 3);
  const kinds = world.requests.map((r) => r.action.kind);
  assert.ok(kinds.includes("addWitness") && kinds.includes("joinWitness") && !kinds.includes("join"));
  assert.ok(kinds.indexOf("joinWitness") < kinds.indexOf("addWitness"), "it runs before a quorum can need its vote");
});

test("a surplus non-voting member leaves the only host that can take a missing witness", () => {
  const world = World.ready(3, [{ voters: 2, nonVotings: 1 }]);
  settled(world);
  world.commit({ kind: "updateSpec", shardId: 1, spec: specOf({ voters: 2, witnesses: 1 }), atMs: 0 });
  settled(world);
  const m = world.shards.get(1)?.membership;
  assert.deepEqual([m?.voters.size, m?.witnesses.size, m?.nonVotings.size], [2, 1, 0]);
});

test("a lost witness is removed before the new one is added: two live voters are a quorum of two, not of four", () => {
  const world = pair();
  const from = world.requests.length;
  world.kill(hostOf(world, "witnesses"));
  assert.ok(world.runUntil(() => !world.whole, 60_000));
  settled(world);
  const kinds = world.requests.slice(from).map((r) => r.action.kind);
  assert.ok(kinds.indexOf("remove") >= 0 && kinds.indexOf("remove") < kinds.indexOf("addWitness"), kinds.join(" "));
  quiet(world);
});

test("a lost voter is replaced beside the witness", () => {
  const world = pair();
  world.kill(hostOf(world, "voters"));
  assert.ok(world.runUntil(() => !world.whole, 60_000));
  settled(world);
  quiet(world);
});

test("the witness of a drained host leaves after the new one has caught up", () => {
  const world = pair();
  const from = world.requests.length;
  const hostId = `h${hostOf(world, "witnesses")}`;
  world.commit({ kind: "drainHosts", hostIds: [hostId], draining: true, reason: "", atMs: 1 });
  const left = (): boolean => !world.host(Number(hostId.slice(1))).replicas.has(1);
  assert.ok(world.runUntil(left, LONG_MS));
  settled(world);
  const kinds = world.requests.slice(from).map((r) => r.action.kind);
  assert.ok(kinds.indexOf("addWitness") >= 0 && kinds.indexOf("addWitness") < kinds.indexOf("remove"), kinds.join(" "));
  quiet(world);
});

test("role changes: 2 and a witness, to 3 voters, to 5 with 2 non-voting, to 3, to 2 and a witness", () => {
  const world = pair(7);
  const steps = [
    { voters: 3 },
    { voters: 5, nonVotings: 2 },
    { voters: 3, nonVotings: 2 },
    { voters: 5 },
    { voters: 2, witnesses: 1 },
  ];
  for (const spec of steps) {
    world.commit({ kind: "updateSpec", shardId: 1, spec: specOf(spec), atMs: 0 });
    settled(world);
    quiet(world);
  }
  const m = world.shards.get(1)?.membership;
  assert.deepEqual([m?.voters.size, m?.witnesses.size, m?.nonVotings.size], [2, 1, 0]);
});

test("from 3 and 2 non-voting to 5 voters without a snapshot transfer: the non-voting members are promoted", () => {
  const world = World.ready(5, [{ nonVotings: 2 }]);
  settled(world);
  quiet(world);
  const before = [...(world.shards.get(1)?.membership.nonVotings.keys() ?? [])];
  const from = world.requests.length;
  world.commit({ kind: "updateSpec", shardId: 1, spec: specOf({ voters: 5 }), atMs: 0 });
  settled(world);
  const m = world.shards.get(1)?.membership;
  assert.ok(before.every((id) => m?.voters.has(id)));
  assert.ok(!world.requests.slice(from).some((r) => r.action.kind === "join"));
});
