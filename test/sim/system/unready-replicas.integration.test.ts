/** What clients and masters see of a restarted host whose replicas are not ready, in the whole system on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { findConcernBarringMemberAsLeader } from "../../../master/plan/facts/eligibility.js";
import { deriveShardFacts } from "../../../master/plan/facts/shard-facts.js";
import { PlanContext } from "../../../master/plan/pass/plan-context.js";
import { toDetailedShardMessage } from "../../../master/views/shard-views.js";
import { encodeKvQuery, encodeKvText } from "../../../nodehost/apps/index.js";
import type { NodeHost } from "../../../nodehost/index.js";
import { objectCalls } from "../../../nodehost/objects/host-objects.js";
import { DiskObjectMachine } from "../../../nodehost/objects/state/disk-machine.js";
import { defined } from "../../../shared/assert.js";
import { HostClient, ShardRegistry } from "../../../shared/client/index.js";
import type { ObjectCalls } from "../../../shared/objects/port.js";
import { encodeValue } from "../../../shared/objects/value.js";
import { appliedText } from "../../../shared/text/applied.js";
import { type CallKind, LoadRun } from "./load-run.js";

const CALL = { costMs: 0, timeoutMs: 10_000 };

/** Crashes a follower of the shard that serves this kind of call. */
async function crashed(kind: CallKind) {
  const run = await LoadRun.open(1, { hosts: 3, downAfterMs: 15_000 }, { shards: 1, storage: "disk" });
  const { system } = run;
  const shardId = run.shardOf(kind);
  const number = (defined(run.ledger.leaderOf(shardId), "a leader") + 1) % 3;
  const hostId = system.hostIdOf(number);
  const { replicaId } = system.cluster.host(number).getShardInfo(shardId);
  run.kill(number);
  const loop = () => system.leader()?.master.loop ?? assert.fail();
  const view = () => loop().view() ?? assert.fail();
  const shown = () =>
    toDetailedShardMessage(view(), loop().lastPlan ?? assert.fail(), shardId).replicas.find((r) => r.hostId === hostId);
  return { run, system, world: system.world, shardId, number, hostId, replicaId, view, shown };
}

test("reads do not wait for the backlog of a restarted host, and the masters know that it is catching up", async () => {
  const { run, system, world, shardId, number, hostId, view, shown } = await crashed("read");
  await run.offer(16, 10_000, () => ({ ...CALL, kind: "session", costMs: 50, isAsync: true }));
  await run.settle();
  system.start(number);
  await world.when("the masters see it", () => shown()?.unready === "catching up", 5_000);
  assert.match(appliedText({ applied: 1, unready: shown()?.unready ?? "" }), /^1 \(catching up\)$/);
  await world.run(system.timing.reportIntervalMs);
  const ctx = new PlanContext(view(), view().detector.effectiveMs, 0);
  const shard = defined(ctx.view.db.shards.get(shardId), "the shard");
  const facts = deriveShardFacts(ctx, shard, defined(shard.confirmed, "its members"));
  const member = defined(
    facts.voters.find((voter) => voter.hostId === hostId),
    "the restarted voter",
  );
  assert.equal(findConcernBarringMemberAsLeader(ctx, facts, member, "balance"), "unready");

  const direct = new HostClient(defined(system.apiAddresses[number], "an address"), system.clientAccess());
  await world.until(direct.read(shardId, encodeKvQuery({ op: "get", key: encodeKvText("a") })), 500);
  const reads = await run.offer(30, 1_000, () => ({ ...CALL, kind: "read" }));
  await run.settle();
  assert.equal(shown()?.unready, "catching up");
  assert.deepEqual(
    reads.filter(({ error, latencyMs }) => error !== undefined || latencyMs > 250),
    [],
  );
  await world.when("it has caught up", () => shown()?.unready === undefined, 15_000);
  await run.verify();
});

test("an unchecked replica answers no queries of objects until its check has passed", async (t) => {
  const { run, system, world, shardId, number, replicaId, shown } = await crashed("query");
  const unchecked = t.mock.getter(DiskObjectMachine.prototype, "awaitsDataCheck", function (this: DiskObjectMachine) {
    return this.replicaId === replicaId;
  });
  let calls: ObjectCalls | undefined;
  const serve = (host: NodeHost): void => {
    calls = objectCalls(host, { commandLimitMs: 0 });
  };
  system.objects = { ...defined(system.objects, "objects"), serve };
  system.start(number);
  await world.when("the masters see it", () => shown()?.unready === "being checked after a crash", 10_000);
  const query = { shardId, type: "journal", key: "a", name: "content", args: encodeValue([""], "arguments") };
  const ask = () => world.until(defined(calls, "the restarted host").call(query));
  await assert.rejects(ask(), { code: "DL_ERR_SHARD_NOT_READY", message: /being checked/ });
  const served = await run.offer(30, 1_000, () => ({ ...CALL, kind: world.random.int(2) === 0 ? "query" : "command" }));
  await run.settle();
  assert.deepEqual(
    served.filter(({ error, hosts }) => error !== undefined || hosts.has(number)),
    [],
  );
  unchecked.mock.restore();
  await world.when("it is ready", () => shown()?.unready === undefined, 5_000);
  await ask();
  await run.verify();
});

test("a client that has long waited for its first host connects as soon as one is back", async () => {
  const { system, world, number } = await crashed("read");
  const address = defined(system.apiAddresses[number], "an address");
  const open = () => ShardRegistry.open([address], system.clientAccess(), { timeoutMs: 60_000 });
  // The clients begin at different times, so that some have just searched in vain when the host returns.
  const waiting = [];
  for (let n = 0; n < 5; n++, await world.run(1_000)) waiting.push(open());
  await world.run(8_000);
  system.start(number);
  const registries = [await world.until(open()), ...(await world.until(Promise.all(waiting), 1_000))];
  for (const registry of registries) registry.close();
});
