/** Tests the commands of operators. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { confirm, facts, membership, open, withShard } from "../../test/kit/db/db-fixtures.js";
import { applyMasterCommand, type MasterState } from "./index.js";

const code = (state: MasterState, command: Parameters<typeof applyMasterCommand>[1]): string =>
  applyMasterCommand(state, command).code;
const lastEvent = (state: MasterState): string => {
  const event = state.events.at(-1);
  return `${event?.kind} ${event?.subject}: ${event?.text}`;
};

test("a set of hosts is drained as one: all or none; a second command keeps the start time; the end resets it", () => {
  const state = withShard();
  const drain = (hostIds: string[], draining: boolean, atMs: number) =>
    code(state, { kind: "drainHosts", hostIds, draining, reason: "old racks (by ann)", atMs });
  assert.equal(drain(["h1", "nobody"], true, 10), "DL_ERR_HOST_NOT_FOUND");
  assert.equal(state.hosts.get("h1")?.draining, false, "none of them");
  assert.equal(drain(["h1", "h2"], true, 11), "ok");
  assert.match(lastEvent(state), /^host\.draining h1 h2: its replicas are to leave: old racks \(by ann\)$/);
  assert.equal(drain(["h2", "h3"], true, 12), "ok");
  const begun = ["h1", "h2", "h3"].map((id) => [state.hosts.get(id)?.drainingAtMs, state.hosts.get(id)?.drainingFrom]);
  assert.deepEqual(begun, [
    [11, 1],
    [11, 1],
    [12, 1],
  ]);
  assert.equal(drain(["h1"], false, 13), "ok");
  const { draining, drainingAtMs, drainingFrom } = state.hosts.get("h1") ?? {};
  assert.deepEqual([draining, drainingAtMs, drainingFrom], [false, 0, 0]);
  assert.equal(code(state, { kind: "removeHost", hostId: "h4", reason: "", atMs: 14 }), "ok");
  assert.equal(drain(["h4"], true, 15), "DL_ERR_HOST_REMOVED");
});

test("an acknowledged loss stays with the host until it is withdrawn", () => {
  const state = withShard();
  const acknowledge = (acknowledged: boolean) =>
    code(state, { kind: "acknowledgeLoss", hostIds: ["h1"], acknowledged, reason: "fire", atMs: 20 });
  assert.equal(acknowledge(true), "ok");
  assert.equal(state.hosts.get("h1")?.acknowledgedAtMs, 20);
  applyMasterCommand(state, { kind: "registerHost", host: facts(1, { raftAddress: "elsewhere:1" }), atMs: 21 });
  assert.equal(state.hosts.get("h1")?.acknowledgedAtMs, 20, "a registration keeps what operators said");
  assert.equal(acknowledge(false), "ok");
  assert.equal(state.hosts.get("h1")?.acknowledgedAtMs, 0);
});

test("cancel: recorded with reason and author; refused for a new shard and a half-finished replacement", () => {
  const state = withShard();
  const cancel = (operationId: number, holdUntilMs = 900) =>
    code(state, { kind: "cancelOperation", operationId, holdUntilMs, reason: "wrong host (by bob)", atMs: 30 });
  assert.equal(cancel(1), "DL_ERR_OPERATION_NOT_FOUND");
  const { id } = applyMasterCommand(state, open());
  assert.equal(cancel(id), "ok");
  const ended = state.history.at(-1);
  assert.deepEqual([ended?.operationId, ended?.state, ended?.note], [id, "canceled", "wrong host (by bob)"]);
  assert.match(lastEvent(state), /^operation\.canceled shard:1: operation 2 replace canceled: wrong host \(by bob\)$/);
  const shard = state.shards.get(1);
  assert.deepEqual([shard?.operationId, shard?.holdUntilMs, shard?.holdReason], [0, 900, "wrong host (by bob)"]);
  assert.equal(code(state, { kind: "holdShard", shardId: 1, untilMs: 0, reason: "go on", atMs: 31 }), "ok");
  assert.deepEqual([state.shards.get(1)?.holdUntilMs, state.shards.get(1)?.holdReason], [0, ""]);
  assert.equal(
    code(state, { kind: "holdShard", shardId: 9, untilMs: 1, reason: "", atMs: 31 }),
    "DL_ERR_SHARD_NOT_FOUND",
  );

  const second = applyMasterCommand(state, open());
  const newMember = state.operations.get(second.id)?.steps[0]?.targets[0]?.replicaId ?? 0;
  const four = [
    [1, "h1"],
    [2, "h2"],
    [3, "h3"],
    [newMember, "h4"],
  ] as const;
  applyMasterCommand(state, confirm(membership(9, four)));
  assert.equal(cancel(second.id), "DL_ERR_REJECTED", "the new member votes already");
  assert.ok(state.operations.has(second.id));
});

test("a pause is recorded with its reason", () => {
  const state = withShard();
  assert.equal(code(state, { kind: "setScheduler", paused: true, reason: "upgrade (by ann)", atMs: 40 }), "ok");
  assert.deepEqual(state.scheduler, { paused: true, reason: "upgrade (by ann)", changedAtMs: 40 });
  assert.match(lastEvent(state), /^scheduler : paused: upgrade/);
});
