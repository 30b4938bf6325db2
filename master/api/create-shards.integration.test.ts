/** Tests requests for new shards, on the planner's model of a deployment. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { createRealEnv } from "../../shared/env/real-env.js";
import { TimeSlicer } from "../../shared/scheduling/time-slicer.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { messages } from "../../shared/wire/index.js";
import { TIMING, World } from "../../test/sim/planner/planner-world.js";
import type { MasterCommand } from "../db/index.js";
import type { Master } from "../loop/index.js";
import type { LeadingMasterState } from "../views/leader-state.js";
import { createShards } from "./create-shards.js";
import type { AdminContext } from "./host-admin.js";
import { restoreAsNewKeyspaceOrShard } from "./restore-keyspace.js";

const WISH = { key: "", app: "kv", name: "", voters: 3, nonVotings: 0, witnesses: 0, count: 1, shardId: 0 };
const SETTINGS = { electionTicks: 10, heartbeatTicks: 1, snapshotEntries: 10, compactionOverhead: 10 };

function create(
  world: World,
  request: Partial<typeof WISH & { placement: string[]; dryRun: boolean }> = {},
  commits = { open: 0, most: 0 },
) {
  const commit = async (command: MasterCommand) => {
    commits.most = Math.max(commits.most, ++commits.open);
    await Promise.resolve();
    commits.open--;
    world.commit(command);
    return world.view().db.nextShardId - 1;
  };
  const store = { view: () => world.view().db, commit };
  const master = {
    loop: { view: () => world.view(), poke() {} },
    store,
    reports: world.view().reports,
  } as unknown as Master;
  const context = { env: createRealEnv(), master, settings: SETTINGS, signal: new AbortController().signal };
  return createShards(context, messages.CreateShardRequest.fromObject({ ...WISH, dryRun: true, ...request }));
}

test("a master that has just become leader says so, instead of reporting that there are no hosts", async () => {
  const world = new World(3);
  await assert.rejects(create(world), { code: "DL_ERR_WARMING_UP", retryable: true });
  world.run(120_000);
  assert.equal((await create(world)).plan.length, 1);
  await assert.rejects(create(world, { voters: 5 }), { code: "DL_ERR_NOT_PLACEABLE" });
});

test("many shards are committed in batches, in the order of their names, and spread evenly", async () => {
  const world = World.ready(5);
  const commits = { open: 0, most: 0 };
  const { shardIds } = await create(world, { name: "a", count: 250, dryRun: false }, commits);
  const { shards, placedCounts } = world.view().db;
  assert.equal(commits.most, 100);
  assert.deepEqual(
    shardIds.map((shardId) => shards.get(shardId)?.spec.name),
    Array.from({ length: 250 }, (_, i) => `a-${i + 1}`),
  );
  assert.deepEqual([...placedCounts.values()], [150, 150, 150, 150, 150]);
});

test("if one of the names is taken, no shard is created", async () => {
  const world = World.ready(3);
  await create(world, { name: "a-3", dryRun: false });
  for (const dryRun of [true, false])
    await assert.rejects(create(world, { name: "a", count: 5, dryRun }), { code: "DL_ERR_SHARD_EXISTS" });
  assert.equal(world.view().db.shards.size, 1);
});

test("an even number of voters is accepted, with a note that one voter less tolerates as many failures", async () => {
  const world = World.ready(5);
  const advice = async (voters: number, witnesses = 0) => (await create(world, { voters, witnesses })).plan.slice(1);
  assert.deepEqual(await advice(2), ["2 members vote: when either fails the shard stops; with 3, 1 may fail"]);
  assert.deepEqual(await advice(4), ["4 members vote: 1 may fail, as with 3; with 5, 2 may fail"]);
  for (const [voters, witnesses] of [[1], [2, 1], [3], [5]] as const)
    assert.deepEqual(await advice(voters, witnesses), []);
});

test("a rule that matches no host is accepted, with a warning", async () => {
  const { plan } = await create(World.ready(3), { placement: ["leader=zone=x"] });
  assert.match(plan.at(-1) ?? "", /^warning: the rule leader=zone=x matches no host/);
});

test("a name made of digits is refused, because it looks like an id", async () => {
  const world = new World(3);
  world.run(120_000);
  await assert.rejects(create(world, { name: "1" }), { code: "DL_ERR_INVALID_ARGUMENT", message: /digits alone/ });
  assert.equal((await create(world, { name: "1a" })).plan.length, 1);
});

test("three hosts of which one is dead accept a new shard, but no restore from a backup", async () => {
  const world = World.ready(3);
  world.commit({ kind: "setFeatureLevel", level: FEATURE_LEVEL_MAX });
  world.kill(1);
  world.run(TIMING.disconnectedMs);
  assert.match((await create(world)).plan.join(), /voters on h[23], h[23], h1$/);
  const env = createRealEnv();
  const context = { env, master: { slicer: new TimeSlicer(env, 100) }, view: world.view() } as AdminContext;
  const copy = { ...WISH, name: "copy", source: "backup", region: "", placement: [], shards: 1, firstSlots: [] };
  const request = messages.RestoreCopyRequest.fromObject({ ...copy, dryRun: true });
  await assert.rejects(
    restoreAsNewKeyspaceOrShard(context, {} as LeadingMasterState, SETTINGS, request),
    /2 of 3 voters placed/,
  );
});
