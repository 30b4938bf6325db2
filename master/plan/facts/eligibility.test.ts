/** Tests the table that says which member may become the leader. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { World } from "../../../test/sim/planner/planner-world.js";
import { validateLeaderTransfer } from "../admin/leader-move.js";
import { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction } from "../pass/types.js";
import { planTransferFromCutOffLeader } from "../repair/cut-off-leaders.js";
import {
  findConcernBarringHostAsLeader,
  findConcernBarringMemberAsLeader,
  LEADER_ELIGIBILITY,
  leaderCandidatePenalty,
} from "./eligibility.js";
import { deriveShardFacts } from "./shard-facts.js";

test("the eligibility table equals the documented one, row by row", () => {
  const page = readFileSync("docs/internals/masters.md", "utf8");
  const [table = ""] = page.slice(page.indexOf("| concern |")).split("\n\n");
  const [head = [], , ...rows] = table.split("\n").map((line) => line.split(/ ?\| ?/).slice(1, -1));
  const documented = rows.map(([name = "", , ...cells]) => [
    name.replaceAll("`", ""),
    Object.fromEntries(cells.map((cell, at) => [head[at + 2], cell])),
  ]);
  assert.deepEqual(Object.entries(LEADER_ELIGIBILITY), documented);
});

test("the first concern that forbids a transfer is reported, and lesser concerns only rank the member", () => {
  const world = World.ready(3, [{}]);
  world.run(10_000);
  const view = world.view();
  const ctx = new PlanContext(view, view.detector.effectiveMs, 0);
  const shard = view.db.shards.get(1);
  const facts = deriveShardFacts(ctx, shard ?? assert.fail(), shard?.confirmed ?? assert.fail());
  const [healthy = assert.fail()] = facts.voters;
  assert.equal(findConcernBarringMemberAsLeader(ctx, facts, healthy, "evacuate"), undefined);

  const unchecked = { ...healthy, unready: "being checked after a crash" };
  assert.equal(findConcernBarringMemberAsLeader(ctx, facts, unchecked, "balance"), "unready");
  assert.equal(findConcernBarringMemberAsLeader(ctx, facts, unchecked, "evacuate"), undefined);
  assert.equal(
    leaderCandidatePenalty(ctx, facts, unchecked, "evacuate"),
    leaderCandidatePenalty(ctx, facts, healthy, "evacuate") + 2,
  );

  const unconfirmed = { ...unchecked, live: false, condition: "unconfirmed" } as const;
  assert.equal(findConcernBarringMemberAsLeader(ctx, facts, unconfirmed, "balance"), "notLive");
  assert.equal(findConcernBarringMemberAsLeader(ctx, facts, unconfirmed, "cutOff"), "notLive");
  assert.equal(findConcernBarringMemberAsLeader(ctx, { leader: undefined }, unconfirmed, "cutOff"), undefined);

  assert.equal(findConcernBarringHostAsLeader(ctx, healthy.hostId, "admin"), undefined);
  assert.equal(findConcernBarringHostAsLeader(ctx, "unknown host", "admin"), "hostNotUp");
});

test("an operator may choose an unchecked replica as the leader, and is warned", () => {
  const world = World.ready(3, [{}]);
  const { membership, leader } = world.shards.get(1) ?? assert.fail();
  const [replicaId, hostId] = [...membership.voters].find(([id]) => id !== leader) ?? assert.fail();
  assert.doesNotMatch(validateLeaderTransfer(world.view(), 1, hostId).lines.join(), /warning/);
  Object.assign(world.hosts.get(hostId)?.replica(1, replicaId) ?? assert.fail(), { unchecked: true });
  world.step();
  assert.match(validateLeaderTransfer(world.view(), 1, hostId).lines.join(), /warning: replica \d+ is being checked/);
});

test("a leader without NATS never hands over to a full disk, and rarely to an unchecked replica", () => {
  const world = World.ready(4, [{}]);
  const { membership, leader } = world.shards.get(1) ?? assert.fail();
  const [replicaId, hostId] = [...membership.voters].find(([id]) => id !== leader) ?? assert.fail();
  const host = world.hosts.get(hostId) ?? assert.fail();
  const timesChosen = (): number => {
    world.step();
    const view = world.view();
    const shard = view.db.shards.get(1) ?? assert.fail();
    const steps = [{ kind: "addNonVoting", targets: [], expectedLineage: 0, expectedCci: 0 }] as const;
    const unanswered = { ...(view.db.history[0] ?? assert.fail()), steps, step: 0, attempt: 3 };
    const asked = { kind: "request", hostId: membership.voters.get(leader ?? 0) } as PlannedAction;
    return Array.from({ length: 200 }, (_, seed) => {
      const ctx = new PlanContext({ ...view, config: { ...view.config, retryMs: 0 } }, view.detector.effectiveMs, seed);
      const facts = { ...deriveShardFacts(ctx, shard, membership), operation: unanswered };
      return planTransferFromCutOffLeader(ctx, facts, [asked]);
    }).filter((transfer) => transfer?.replicaId === replicaId).length;
  };
  assert.ok(timesChosen() > 70);
  Object.assign(host.replica(1, replicaId) ?? assert.fail(), { unchecked: true });
  const rarely = timesChosen();
  assert.ok(rarely > 0 && rarely < 50, `${rarely}`);
  host.disk = { ...host.disk, diskFull: true };
  assert.equal(timesChosen(), 0);
});

test("balancing gives no leader to a host that its peers have lost since its last report", () => {
  const world = World.ready(3, [{}]);
  const concern = () => findConcernBarringHostAsLeader(new PlanContext(world.view(), 0, 0), "h3", "balance");
  world.host(3).isolatedMs = world.nowMs;
  world.step();
  assert.equal(concern(), undefined, "it still reports, so only its links are broken");
  world.host(3).isolatedMs = undefined;
  world.kill(3);
  world.step();
  assert.equal(concern(), "hostMissed");
});
