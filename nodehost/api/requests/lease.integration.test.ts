/** Reads with the leader's lease: three hosts in one process, with real clocks and sockets. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hosts, SHARD } from "../../../test/kit/hosts.js";
import { eventually } from "../../../test/kit/wait.js";

const LONG = { timeoutMs: 60_000 };
const CONFIG = { electionTicks: 50, leaseRead: true, clockDriftRatio: 0.05 };

test("reads through every host return acknowledged writes, under the lease and after the leader's death", async (t) => {
  const cluster = await Hosts.open(t, 3);
  await cluster.startKv(3, CONFIG);
  const first = await cluster.leader();
  const remaining = (i: number): number => cluster.host(i).stats(SHARD).leaseRemainingMs;
  await eventually("a lease", () => remaining(first) > 0 || undefined);
  assert.ok(remaining(first) <= (500 * 0.95) / 1.05);
  for (const i of [0, 1, 2]) if (i !== first) assert.equal(remaining(i), 0, "of the leader only");
  for (let n = 0; n < 20; n++) {
    await cluster.put(n % 3, "key", `${n}`);
    for (const i of [0, 1, 2]) assert.equal(await cluster.get(i, "key"), `${n}`);
  }
  assert.equal(await cluster.host(first).verifyLeader(SHARD, LONG), cluster.host(first).stats(SHARD).term);
  await cluster.host(first).close();
  cluster.hosts[first] = undefined;
  const next = await cluster.leader();
  await cluster.put(next, "key", "after");
  for (const i of [0, 1, 2]) if (i !== first) assert.equal(await cluster.get(i, "key"), "after");
  await eventually("a lease of the next leader", () => remaining(next) > 0 || undefined);
});

test("a single voter's lease never ends; its reported length does not exceed an election timeout", async (t) => {
  const cluster = await Hosts.open(t, 1);
  await cluster.startKv(1, CONFIG);
  await cluster.leader();
  assert.equal(cluster.host(0).stats(SHARD).leaseRemainingMs, 500);
});
