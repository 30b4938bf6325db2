/**
 * Tests the requests that move one replica or one leadership, in the small world. Each is carried out or refused
 * with its reason, keeps the quorum (M1), and is not reverted by balancing.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isOpError } from "../../../shared/errors.js";
import { apart, counts, LONG_MS, leaders, many, quiet, settled } from "../../../test/sim/planner/balance-kit.js";
import { CONFIG } from "../../../test/sim/planner/planner-data-plane.js";
import { TIMING, World } from "../../../test/sim/planner/planner-world.js";
import { prepareReplicaMove, validateLeaderTransfer } from "../index.js";
import { describeWaitReasons } from "../pass/wait-text.js";

function refuses(code: string, text: RegExp) {
  return (error: unknown) => isOpError(error) && error.code === code && text.test(error.message);
}

function voterHosts(world: World, shardId = 1): string[] {
  return [...(world.shards.get(shardId)?.membership.voters.values() ?? [])];
}

function leaderHost(world: World, shardId = 1): string {
  const shard = world.shards.get(shardId);
  return shard?.membership.voters.get(shard.leader) ?? "";
}

/** A host without a replica of the shard. */
function freeHost(world: World, shardId = 1): string {
  return [...world.hosts.keys()].find((hostId) => !hostIdsOf(world, shardId).includes(hostId)) ?? "";
}

function hostIdsOf(world: World, shardId: number): string[] {
  const m = world.shards.get(shardId)?.membership;
  return [...(m?.voters.values() ?? []), ...(m?.nonVotings.values() ?? []), ...(m?.witnesses.values() ?? [])];
}

function move(world: World, from: string, to: string, shardId = 1): string {
  const request = { shardId, from, to, why: "test (by ann)" };
  const { command, against } = prepareReplicaMove(world.view(), request);
  assert.ok(command !== undefined);
  assert.equal(world.commit(command).code, "ok");
  const again = prepareReplicaMove(world.view(), request);
  assert.deepEqual(
    [again.command, again.operationId],
    [undefined, world.state.nextOperationId - 1],
    "a repeated request",
  );
  return against;
}

test("a replica moves to the named host, the leadership moves first, and balancing does not bring it back", () => {
  const world = World.ready(5, many(10));
  settled(world);
  quiet(world);
  const from = leaderHost(world);
  const to = freeHost(world);
  assert.equal(move(world, from, to), "");
  settled(world);
  assert.ok(voterHosts(world).includes(to) && !voterHosts(world).includes(from));
  assert.deepEqual(world.removedLeaders, []);
  assert.equal(world.state.history.at(-1)?.state, "done");
  const done = prepareReplicaMove(world.view(), { shardId: 1, from, to, why: "" });
  assert.deepEqual([done.command, done.operationId], [undefined, 0]);
  const after = voterHosts(world).sort();
  world.run(CONFIG.coolMs - 5_000);
  assert.deepEqual(voterHosts(world).sort(), after, "balancing leaves the shard alone");
  quiet(world);
  assert.ok(!voterHosts(world).includes(from), "it never returns to its old host");
  assert.ok(apart(counts(world)) <= 2);
});

test("M1: a move is refused while the shard has no quorum to spare, and while the masters repair it", () => {
  const world = World.ready(5, [{}]);
  settled(world);
  quiet(world);
  const [from = "", lost = ""] = voterHosts(world);
  const to = freeHost(world);
  const request = () => prepareReplicaMove(world.view(), { shardId: 1, from, to, why: "" });
  world.kill(Number(lost.slice(1)));
  world.run(TIMING.suspectMs + 1_000);
  world.kill(Number(voterHosts(world)[2]?.slice(1)));
  world.run(TIMING.suspectMs + 1_000);
  assert.throws(request, refuses("DL_ERR_SHARD_NOT_READY", /no leader/));
  world.start(Number(voterHosts(world)[2]?.slice(1)));
  assert.ok(world.runUntil(() => world.state.operations.size > 0, LONG_MS));
  assert.throws(request, refuses("DL_ERR_OPERATION_OPEN", /\(replace\) of shard 1 is open/));
  settled(world);
});

test("a move is refused if the host, a placement rule, a hold or a pause forbids it, with the reason", () => {
  const zone = (i: number) => ({ zone: `z${i % 3}`, ...(i === 6 ? { disk: "hdd" } : { disk: "ssd" }) });
  const world = World.ready(6, [{ placement: ["vary=zone!", "member=3;disk=ssd"] }, {}], zone);
  settled(world);
  quiet(world);
  const [from = ""] = voterHosts(world);
  const request =
    (to: string, shardId = 1) =>
    () =>
      prepareReplicaMove(world.view(), { shardId, from, to, why: "" });
  const zoneOf = (hostId: string) => world.hosts.get(hostId)?.labels["zone"];
  const free = [...world.hosts.keys()].filter((hostId) => !voterHosts(world).includes(hostId));
  const crowded = free.find((hostId) => zoneOf(hostId) !== zoneOf(from) && hostId !== "h6") ?? "";
  assert.throws(request(crowded), refuses("DL_ERR_UNSAFE", /with a label zone that another voter has/));
  assert.throws(request(voterHosts(world)[1] ?? ""), refuses("DL_ERR_UNSAFE", /holds a replica of the shard/));
  assert.throws(request("h6"), refuses("DL_ERR_UNSAFE", /h6 is (without disk=ssd|with a label)/));
  assert.throws(request("h9"), refuses("DL_ERR_HOST_NOT_FOUND", /h9/));
  assert.throws(request(crowded, 9), refuses("DL_ERR_SHARD_NOT_FOUND", /shard 9/));
  const away = () => prepareReplicaMove(world.view(), { shardId: 1, from: crowded, to: "h6", why: "" });
  assert.throws(away, refuses("DL_ERR_INVALID_ARGUMENT", /has no replica on/));
  world.commit({ kind: "holdShard", shardId: 1, untilMs: world.nowMs + 1e9, reason: "mine", atMs: 0 });
  assert.throws(request(crowded), refuses("DL_ERR_REJECTED", /held by an operator: mine/));
  world.commit({ kind: "setScheduler", paused: true, reason: "night", atMs: 0 });
  assert.throws(request(crowded), refuses("DL_ERR_REJECTED", /paused: night/));
});

test("a non-voting member moves only where a rule wants it", () => {
  const labels = (i: number) => ({ class: i > 4 ? "read" : "write" });
  const world = World.ready(6, [{ placement: ["member=3;class=write", "replica:read=1;class=read"] }], labels);
  settled(world);
  quiet(world);
  const readers = (): string[] => [...(world.shards.get(1)?.membership.nonVotings.values() ?? [])];
  const [reader = ""] = readers();
  const other = reader === "h5" ? "h6" : "h5";
  const request = (to: string) => () => prepareReplicaMove(world.view(), { shardId: 1, from: reader, to, why: "" });
  const plain = ["h1", "h2", "h3", "h4"].find((hostId) => !voterHosts(world).includes(hostId)) ?? "";
  assert.throws(request(plain), refuses("DL_ERR_UNSAFE", /no placement rule allows it/));
  assert.equal(move(world, reader, other), "");
  settled(world);
  assert.deepEqual(readers(), [other]);
  quiet(world);
  assert.deepEqual(readers(), [other]);
});

test("a move that worsens the spread of a shard gets a warning, and balancing reverts it only after a while", () => {
  const world = World.ready(6, [{}], (i) => ({ zone: `z${i % 3}` }));
  settled(world);
  quiet(world);
  const zoneOf = (hostId: string) => world.hosts.get(hostId)?.labels["zone"];
  const zones = () => new Set(voterHosts(world).map(zoneOf)).size;
  const [from = "", other = ""] = voterHosts(world);
  const to = [...world.hosts.keys()].find((h) => h !== other && zoneOf(h) === zoneOf(other)) ?? "";
  assert.match(move(world, from, to), /shares a label, machine, zone or region with more members than on/);
  settled(world);
  assert.equal(zones(), 2);
  world.run(CONFIG.coolMs - 5_000);
  assert.equal(zones(), 2);
  assert.ok(world.runUntil(() => zones() === 3, LONG_MS));
  quiet(world);
});

test("a witness moves, too, unless it was added by hand", () => {
  const world = World.ready(6, [{ voters: 2, witnesses: 1 }]);
  settled(world);
  quiet(world);
  const [witness = ""] = world.shards.get(1)?.membership.witnesses.values() ?? [];
  const to = freeHost(world);
  move(world, witness, to);
  settled(world);
  assert.deepEqual([...(world.shards.get(1)?.membership.witnesses.values() ?? [])], [to]);
  quiet(world);
});

test("the leadership goes to the named host, and balancing does not take it away soon", () => {
  const coolMs = 60_000;
  const world = World.ready(4, many(12), () => ({}), { ...CONFIG, coolMs });
  settled(world);
  quiet(world);
  // Each request makes the leaders more uneven, which balancing would correct immediately.
  const requests = new Map<number, number>();
  for (const shardId of world.shards.keys()) {
    if (!voterHosts(world, shardId).includes("h1")) continue;
    const { replicaId, leads } = validateLeaderTransfer(world.view(), shardId, "h1");
    if (!leads) requests.set(shardId, replicaId);
  }
  assert.ok(requests.size >= 4);
  world.requestedLeaders = requests;
  const all = (): boolean => [...requests.keys()].every((shardId) => leaderHost(world, shardId) === "h1");
  assert.ok(world.runUntil(all, 30_000));
  world.requestedLeaders = new Map();
  world.run(coolMs - 5_000);
  assert.ok(all(), "balancing leaves these shards alone");
  world.run(coolMs);
  quiet(world);
  assert.ok(apart(leaders(world)) <= 3);
});

test("a leadership is refused where the planner would take it away again", () => {
  const world = World.ready(5, [{ placement: ["leader=zone=a"] }, {}], (i) => ({ zone: i <= 3 ? "a" : "b" }));
  settled(world);
  quiet(world);
  const request =
    (hostId: string, shardId = 2) =>
    () =>
      validateLeaderTransfer(world.view(), shardId, hostId);
  const outside = voterHosts(world).find((hostId) => ["h4", "h5"].includes(hostId)) ?? "";
  assert.throws(request(outside, 1), refuses("DL_ERR_UNSAFE", /rule leader=zone=a/));
  assert.throws(request(freeHost(world, 2)), refuses("DL_ERR_INVALID_ARGUMENT", /no voter on/));
  const other = voterHosts(world, 2).find((hostId) => hostId !== leaderHost(world, 2)) ?? "";
  world.commit({ kind: "setMaintenance", hostId: other, untilMs: world.nowMs + 1e6, reason: "", atMs: 0 });
  assert.throws(request(other), refuses("DL_ERR_UNSAFE", /the host is in maintenance/));
  // A request that was accepted before is not carried out either.
  const m = world.shards.get(2)?.membership.voters ?? new Map();
  world.requestedLeaders = new Map([[2, [...m].find(([, hostId]) => hostId === other)?.[0] ?? 0]]);
  world.run(10_000);
  assert.notEqual(leaderHost(world, 2), other);
  assert.ok(
    world.lastPlan?.notDone.some(({ waits }) =>
      /as requested: the host is in maintenance/.test(describeWaitReasons(waits)),
    ),
  );
});

test("a leadership that is requested back and forth moves without a retry each time", () => {
  const world = World.ready(3, [{}]);
  settled(world);
  for (const hostId of ["h1", "h2", "h1", "h2", "h1"]) {
    world.requestedLeaders = new Map([[1, validateLeaderTransfer(world.view(), 1, hostId).replicaId]]);
    world.run(3 * CONFIG.retryMs);
    assert.equal(leaderHost(world), hostId);
  }
});
