/** Tests operator commands through the gRPC admin API, with real masters and hosts. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { codeIs, Deployment } from "../../test/kit/deployment.js";
import { eventually } from "../../test/kit/wait.js";

const WHO = { by: "ann@ops", reason: "test" };
const KV = { app: "kv", voters: 3 };

describe("commands for shards and hosts", () => {
  it("draining two of five hosts: refused if it could never finish, previewed, executed, then removal", async (t) => {
    const d = await Deployment.open(t, 5);
    await d.call(MASTER_SERVICE.createShard, { ...KV, key: "k", count: 6 });
    await d.allHealthy();
    for (let shardId = 1; shardId <= 6; shardId++) await d.put(shardId, "key", `value ${shardId}`);
    const ids = [0, 1, 2, 3, 4].map((i) => d.hosts.get(i)?.hostId ?? "");
    const drain = (hostIds: string[], more: object = {}) =>
      d.call(MASTER_SERVICE.setHostState, { hostIds, wanted: "draining", ...WHO, ...more });
    await assert.rejects(() => drain(ids.slice(0, 3)), codeIs("DL_ERR_UNSAFE", /could not leave/));
    await assert.rejects(() => drain([...ids.slice(0, 1), "nobody"]), codeIs("DL_ERR_HOST_NOT_FOUND"));
    await assert.rejects(() => drain([]), codeIs("DL_ERR_INVALID_ARGUMENT", /0 hosts/));
    const leaving = ids.slice(0, 2);
    // On a busy machine a shard may have no leader for a moment, so the request is repeated.
    const forecast = await eventually("all of it could leave", async () => {
      const reply = await drain(leaving, { dryRun: true });
      return / members leave, 0 of them cannot/.test(reply.plan[0] ?? "") ? reply : undefined;
    });
    assert.ok(
      forecast.hosts.every((h) => h.wanted === "none"),
      "a dry run changes nothing",
    );
    const begun = await eventually("the drain is begun", () => drain(leaving));
    assert.ok(begun.hosts.every((h) => h.wanted === "draining" && (h.drainedFrom ?? 0) > 0));
    await assert.rejects(
      () => d.call(MASTER_SERVICE.setHostState, { hostIds: leaving, wanted: "removed", ...WHO }),
      codeIs("DL_ERR_UNSAFE", /which is running: drain it first/),
    );
    await eventually("both hosts are empty", async () => (await d.membersOn(leaving)) === 0);
    await d.allHealthy();
    for (let shardId = 1; shardId <= 6; shardId++) assert.equal(await d.get(shardId, "key"), `value ${shardId}`);
    const { operations } = await d.call(MASTER_SERVICE.listOperations, { includeFinished: true });
    const moved = operations.find((o) => o.kind === "replace" && o.state === "done");
    assert.ok(moved?.history?.some((note) => note.text?.startsWith("done")));
    const gone = await d.call(MASTER_SERVICE.setHostState, { hostIds: leaving, wanted: "removed", ...WHO });
    assert.ok(gone.hosts.every((h) => h.wanted === "removed"));
    await eventually("both hosts know that they were removed", async () => {
      const faults = [0, 1].map((i) => d.hosts.get(i)?.getNodeHostInfo().directoryFault ?? "");
      return faults.every((fault) => fault.startsWith("DL_ERR_HOST_REMOVED: "));
    });
    const { events } = await d.call(MASTER_SERVICE.listEvents, {});
    const reported = events.filter((e) => e.text?.includes("test (by ann@ops)")).map((e) => e.kind);
    assert.deepEqual(reported, ["host.draining", "host.removed", "host.removed"]);
  });

  it("maintenance: leaders leave the host; refused if a shard would lose its quorum; ended again", async (t) => {
    const d = await Deployment.open(t, 3);
    await d.call(MASTER_SERVICE.createShard, { ...KV, key: "k", count: 4 });
    await d.allHealthy();
    const ids = [0, 1, 2].map((i) => d.hosts.get(i)?.hostId ?? "");
    const setTo = (hostIds: string[], wanted: string, more: object = {}) =>
      d.call(MASTER_SERVICE.setHostState, { hostIds, wanted, ...WHO, ...more });
    await assert.rejects(() => setTo(ids.slice(0, 2), "maintenance", { durationMs: 60_000 }), codeIs("DL_ERR_UNSAFE"));
    await assert.rejects(() => setTo(ids.slice(0, 1), "maintenance"), codeIs("DL_ERR_INVALID_ARGUMENT", /duration_ms/));
    await assert.rejects(() => setTo(ids.slice(0, 1), "asleep"), codeIs("DL_ERR_INVALID_ARGUMENT", /"asleep"/));
    const led = async (): Promise<number> => {
      const { shards } = await d.call(MASTER_SERVICE.listShards, {});
      const leaders = shards.map((s) => s.replicas?.find((r) => r.isLeader)?.hostId);
      return leaders.every((h) => h !== undefined) ? leaders.filter((h) => h === ids[0]).length : -1;
    };
    await setTo(ids.slice(0, 1), "maintenance", { durationMs: 3_600_000 });
    await eventually("nothing is led there", async () => (await led()) === 0);
    await assert.rejects(
      () => setTo(ids.slice(1, 2), "maintenance", { durationMs: 60_000 }),
      codeIs("DL_ERR_UNSAFE", /without these hosts \d+ shards? \(.*\) would have no quorum/),
      "the one that is in maintenance counts",
    );
    const { hosts } = await d.call(MASTER_SERVICE.listHosts, {});
    assert.ok((hosts.find((h) => h.hostId === ids[0])?.maintenanceUntilMs ?? 0) > Date.now());
    const ended = await setTo(ids.slice(0, 1), "none");
    assert.equal(ended.hosts[0]?.wanted, "none");
    await assert.rejects(
      () => d.call(MASTER_SERVICE.acknowledgeLoss, { hostIds: ids.slice(0, 1), ...WHO }),
      codeIs("DL_ERR_REJECTED", /expected a host that has been silent for a long time/),
    );
  });

  it("a shard with two voters and a witness is held, changed and deleted with its data", async (t) => {
    const d = await Deployment.open(t, 4);
    await d.call(MASTER_SERVICE.createShard, { app: "kv", key: "k", name: "w", voters: 2, witnesses: 1 });
    // The plan comes from the masters' decisions, before any host has reported a replica.
    const early = await d.call(MASTER_SERVICE.deleteShard, { shardId: 1, dryRun: true, ...WHO });
    assert.ok(early.plan.length >= 2 && new Set(early.plan).size === early.plan.length, early.plan.join("\n"));
    await eventually("the witness is there", async () => {
      const shard = await d.call(MASTER_SERVICE.getShard, { shardId: 1 });
      return shard.state === "healthy" && shard.replicas.filter((r) => r.role === 3).length === 1;
    });
    await d.put(1, "key", "value");
    const change = (fields: string[], values: object) =>
      d.call(MASTER_SERVICE.updateShard, { shardId: 1, fields, ...values, ...WHO });
    await assert.rejects(() => change([], {}), codeIs("DL_ERR_INVALID_ARGUMENT", /no fields/));
    await assert.rejects(() => change(["colour"], {}), codeIs("DL_ERR_INVALID_ARGUMENT", /"colour"/));
    await assert.rejects(() => change(["voters"], { voters: 5 }), codeIs("DL_ERR_UNSAFE", /cannot be placed/));
    const forecast = await change(["voters", "witnesses"], { voters: 3, witnesses: 0, dryRun: true });
    assert.equal(forecast.plan.length, 3);
    assert.match(forecast.plan[2] ?? "", /^warning: votes are added and removed one at a time/);
    assert.equal(forecast.shard?.voters, 2);
    const drain = { hostIds: [d.hosts.get(0)?.hostId ?? ""], wanted: "draining", dryRun: true, force: true, ...WHO };
    const drainPlan = async () => (await d.call(MASTER_SERVICE.setHostState, drain)).plan.join("\n");
    assert.doesNotMatch(await drainPlan(), /paused/);
    await d.call(MASTER_SERVICE.setScheduler, { paused: true, ...WHO });
    assert.match(await drainPlan(), /warning: the scheduler is paused/);
    const status = await d.status();
    assert.deepEqual([status.mode, status.reason], ["paused", "paused: test (by ann@ops)"]);
    await change(["voters", "witnesses"], { voters: 3, witnesses: 0 });
    const paused = await d.call(MASTER_SERVICE.getPlan, { shardId: 1 });
    assert.deepEqual(paused.actions, []);
    // A dry run plans from the current reports, which arrive in the background.
    const dry = await eventually("the dry run has an action", async () => {
      const plan = await d.call(MASTER_SERVICE.getPlan, { shardId: 1, dryRun: true });
      return plan.actions.length > 0 ? plan : undefined;
    });
    assert.deepEqual(
      dry.actions.map((a) => a.kind),
      ["openOperation"],
    );
    await d.call(MASTER_SERVICE.setScheduler, { paused: false, ...WHO });
    await eventually("three voters", async () => {
      const shard = await d.call(MASTER_SERVICE.getShard, { shardId: 1 });
      return shard.state === "healthy" && shard.replicas.length === 3 && shard.replicas.every((r) => r.role === 1);
    });
    assert.equal(await d.get(1, "key"), "value");
    const held = await d.call(MASTER_SERVICE.holdShard, { shardId: 1, durationMs: 3_600_000, ...WHO });
    assert.ok(held.holdUntilMs > Date.now());
    await change(["voters"], { voters: 1 });
    const why = await eventually("the hold is told", async () => {
      const { reason } = await d.call(MASTER_SERVICE.getShard, { shardId: 1 });
      return reason.includes("held by an operator") ? reason : undefined;
    });
    assert.match(why, /3 voters, wanted 1; held by an operator: test \(by ann@ops\)/);
    assert.equal((await d.call(MASTER_SERVICE.holdShard, { shardId: 1, ...WHO })).holdUntilMs, 0);
    await eventually("one voter", async () => {
      const shard = await d.call(MASTER_SERVICE.getShard, { shardId: 1 });
      return shard.state === "healthy" && shard.replicas.length === 1;
    });
    assert.equal(await d.get(1, "key"), "value");
    await assert.rejects(
      () => d.call(MASTER_SERVICE.cancelOperation, { operationId: 999, ...WHO }),
      codeIs("DL_ERR_OPERATION_NOT_FOUND"),
    );
    const ended = await d.call(MASTER_SERVICE.cancelOperation, { operationId: 1, ...WHO });
    assert.deepEqual([ended.canceled, ended.reason.startsWith("it has already ended: done")], [false, true]);

    assert.equal((await d.call(MASTER_SERVICE.deleteShard, { shardId: 1, dryRun: true, ...WHO })).deleted, false);
    assert.equal((await d.call(MASTER_SERVICE.deleteShard, { shardId: 1, ...WHO })).deleted, true);
    assert.equal((await d.call(MASTER_SERVICE.deleteShard, { shardId: 1, ...WHO })).deleted, false);
    await eventually("its data is gone everywhere", () => {
      return [...d.hosts.values()].every((host) => host.getNodeHostInfo().logInfo.length === 0);
    });
    const again = d.call(MASTER_SERVICE.createShard, { app: "kv", key: "k", name: "w", voters: 2, witnesses: 1 });
    await assert.rejects(() => again, codeIs("DL_ERR_SHARD_EXISTS", /which is deleted/));
  });
});
