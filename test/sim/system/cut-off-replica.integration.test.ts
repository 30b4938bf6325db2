/** What callers see when a host is cut off from its peers, but not from them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KvClient } from "../../../nodehost/kv.js";
import { defined } from "../../../shared/assert.js";
import { ShardClient, ShardRegistry } from "../../../shared/client/index.js";
import { connectWithAccess } from "../../../shared/client/objects/connect.js";
import { kvAppend } from "../../kit/kv-keyspace.js";
import { seedsOf } from "../../kit/volume.js";
import { type defineJournal, tagOf } from "./load-apps.js";
import { LoadRun } from "./load-run.js";

/** Above the size up to which a proposal travels on the call stream. */
const LARGE = "x".repeat(300_000);

async function open(seed: number, kind: "propose" | "command" = "propose") {
  const run = await LoadRun.open(seed, { hosts: 3 });
  const { world, cluster, hostMachines, apiAddresses } = run.system;
  // The masters even out the leaders first, so that no transfer precedes the fault.
  await world.run(3_000);
  const shardId = run.shardOf(kind);
  const leader = defined(run.ledger.leaderOf(shardId), "a leader");
  const registry = await world.until(ShardRegistry.open(apiAddresses, run.system.clientAccess()));
  const cutOff = (number: number): void => {
    const peers = hostMachines.flatMap((other) => (other.number === number ? [] : other.address));
    cluster.network.partition([cluster.machine(number).address], peers);
  };
  return { run, world, shardId, leader, registry, cutOff };
}

test("large writes, first writes and writes after a slow flush leave a leader that is cut off", async () => {
  for (const seed of seedsOf(1, 20)) {
    const { run, world, shardId, leader, registry, cutOff } = await open(seed);
    const [kv, fresh] = [1, 2].map(() => new KvClient(new ShardClient(registry), shardId)) as [KvClient, KvClient];
    await world.until(Promise.all([kv.append("small", "x"), kv.append("large", LARGE), fresh.get("first")]));
    for (const { disk } of run.system.hostMachines) disk.durableWriteMs = () => 600;
    let startMs = 0;
    const lengths = kv.append("small", "x").then(() => {
      for (const { disk } of run.system.hostMachines) disk.durableWriteMs = () => 1;
      cutOff(leader);
      startMs = world.nowMs;
      return Promise.all([kv.append("small", "x"), kv.append("large", LARGE), fresh.append("first", "x")]);
    });
    assert.deepEqual(await world.until(lengths), [3, 2 * LARGE.length, 1], `seed ${seed}`);
    assert.ok(world.nowMs - startMs < 1_900, `seed ${seed}: ${world.nowMs - startMs} ms`);
  }
});

test("an object call leaves a leader that is cut off", async () => {
  const { run, world, leader, cutOff } = await open(1, "command");
  const client = await world.until(connectWithAccess(run.system.clientAccess(), run.system.apiAddresses, {}));
  const journal = client.object<ReturnType<typeof defineJournal>>("journal", "key");
  await world.until(journal.append(tagOf(1, 0)));
  cutOff(leader);
  const startMs = world.nowMs;
  await world.until(journal.append(tagOf(2, 0)));
  assert.ok(world.nowMs - startMs < 2_500, `${world.nowMs - startMs} ms`);
});

test("a follower ends a proposal that it has forwarded over a connection that then broke", async () => {
  const { run, world, shardId, leader, registry, cutOff } = await open(1);
  const { cluster, apiAddresses } = run.system;
  const follower = (leader + 1) % 3;
  const host = new ShardClient(registry).host(defined(apiAddresses[follower], "an address"));
  const session = await world.until(host.openSession(shardId));
  cutOff(follower);
  const proposal = host.propose(shardId, kvAppend("key", "x"), { session });
  const ended = assert.rejects(proposal, { code: "DL_ERR_SHARD_NOT_READY", outcome: "unknown" });
  await world.run(100);
  cluster.network.reportEnd(cluster.machine(follower).address, run.system.hostIdOf(leader));
  await world.run(10);
  cluster.network.heal();
  await world.until(ended);
  assert.equal(run.ledger.leaderOf(shardId), leader);
});

for (const role of ["leader", "follower"] as const) {
  test(`a ${role} that is cut off ends a proposal in a session, and keeps one that cannot be repeated`, async () => {
    const { run, world, shardId, leader, registry, cutOff } = await open(1);
    const number = role === "leader" ? leader : (leader + 1) % 3;
    const host = new ShardClient(registry).host(defined(run.system.apiAddresses[number], "an address"));
    const session = await world.until(host.openSession(shardId));
    cutOff(number);
    const command = kvAppend("key", "x");
    let hasEnded = false;
    const end = (): void => {
      hasEnded = true;
    };
    host.propose(shardId, command).then(end, end);
    const expected = { code: "DL_ERR_SHARD_NOT_READY", outcome: "unknown" };
    await assert.rejects(world.until(host.propose(shardId, command, { session })), expected);
    await assert.rejects(world.until(host.propose(shardId, command, { session })), { outcome: "rejected" });
    assert.equal(hasEnded, false);
  });
}
