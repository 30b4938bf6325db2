/** Calls of an embedded host outlast leader transfers. Real engine, virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type NodeHost, noOpSession, type RequestState } from "../../../nodehost/index.js";
import { pause } from "../../../shared/env/env.js";
import { LIMITS } from "../../../shared/limits.js";
import { seedsOf } from "../../kit/volume.js";
import { JOURNAL, linesOf } from "./journal.js";
import { SHARD, SimCluster } from "./sim-cluster.js";

const RTT_MS = 20;
const ELECTION_MS = 10 * RTT_MS;
const NO_SESSION = noOpSession(SHARD);

/** Three voters, and a non-voting member on host 3. */
async function started(seed: number): Promise<SimCluster> {
  const cluster = await SimCluster.open({ seed, rttMs: RTT_MS, hosts: 4, knobs: { delayMinMs: 0.5, delayMaxMs: 4 } });
  const { world } = cluster;
  await cluster.startKv(3, {}, SHARD, JOURNAL);
  const leader = cluster.host(await cluster.leader());
  await world.until(leader.barrier(SHARD));
  await world.until(leader.syncRequestAddNonVoting(SHARD, 4, cluster.machine(3).address, 0));
  await world.until(cluster.host(3).startApp(new Map(), true, JOURNAL, { shardId: SHARD, replicaId: 4 }));
  await world.until(cluster.host(3).waitReady(SHARD));
  return cluster;
}

async function commandsOf(cluster: SimCluster, number: number): Promise<string[]> {
  return linesOf(await cluster.world.until(cluster.host(number).syncRead(SHARD, ""))).map(({ command }) => command);
}

/** Cuts off a follower, and begins a transfer to it, which the leader abandons after an election timeout. */
async function hopelessTransfer(cluster: SimCluster): Promise<{ leader: number; follower: number }> {
  const leader = await cluster.leader();
  const target = (leader + 1) % 3;
  const others = cluster.machines.filter(({ number }) => number !== target).map(({ address }) => address);
  cluster.network.partition([cluster.machine(target).address], others);
  cluster.host(leader).requestLeaderTransfer(SHARD, target + 1);
  await cluster.world.run(1);
  return { leader, follower: (leader + 2) % 3 };
}

/** Callers on one host, none of which retries. Each names its commands "CALLER N", and counts them in `sent`. */
function callers(cluster: SimCluster, number: number, run: { done: boolean; sent: Map<string, number> }) {
  const host: NodeHost = cluster.host(number);
  const next = (caller: string): string => {
    const name = `${caller}@${number}`;
    const n = run.sent.get(name) ?? 0;
    run.sent.set(name, n + 1);
    return `${name} ${n}`;
  };
  const repeat = async (call: () => Promise<unknown>): Promise<void> => {
    while (!run.done) await call();
  };
  const withSession = async (): Promise<void> => {
    const session = await host.syncGetSession(SHARD);
    await host.syncPropose(session, next("session"));
    session.proposalCompleted();
    await host.syncCloseSession(session);
  };
  const withoutWaiting = async (): Promise<void> => {
    const requests: RequestState[] = [];
    for (let i = 0; i < 3; i++) {
      requests.push(host.propose(NO_SESSION, next("pipeline")));
      requests.push(host.getNodeUser(SHARD).proposeBatch([next("pipeline"), next("pipeline")]));
      await pause(cluster.env.timers, 3);
    }
    await host.barrier(SHARD);
    for (const { outcome } of requests) assert.equal(outcome?.code, "completed", outcome?.error?.message);
  };
  const readOwnWrite = async (): Promise<void> => {
    const { value } = await host.syncPropose(NO_SESSION, next("plain"));
    assert.ok(linesOf(await host.syncRead(SHARD, "")).length >= value);
  };
  return [withSession, withoutWaiting, readOwnWrite].map(repeat);
}

for (const seed of seedsOf(1, 20)) {
  test(`no call fails in 100 leader transfers, and commands are applied once and in order (seed ${seed})`, async () => {
    const cluster = await started(seed);
    const { world } = cluster;
    const run = { done: false, sent: new Map<string, number>() };
    const ended = Promise.allSettled([0, 1, 2, 3].flatMap((number) => callers(cluster, number, run)));
    for (let i = 0; i < 100; i++) {
      const leader = await cluster.leader();
      const target = (leader + 1 + Math.floor(world.random.next() * 2)) % 3;
      await world.until(cluster.host(leader).syncRequestLeaderTransfer(SHARD, target + 1));
      await world.run(world.random.next() * 25);
    }
    run.done = true;
    const failures = (await world.until(ended)).filter(({ status }) => status === "rejected");
    assert.deepEqual(failures, []);
    const applied = new Map<string, number>();
    for (const command of await commandsOf(cluster, 0)) {
      const [name = "", n] = command.split(" ");
      assert.equal(Number(n), applied.get(name) ?? 0, command);
      applied.set(name, Number(n) + 1);
    }
    assert.deepEqual(applied, run.sent);
    assert.ok(Math.min(...applied.values()) >= 10, "every caller has made progress");
    await cluster.close();
  });
}

test("a membership change during or right after a transfer succeeds on every host, in order with proposals", async () => {
  const cluster = await started(8);
  const { world } = cluster;
  for (let round = 0; round < 8; round++) {
    const leader = await cluster.leader();
    const host = cluster.host((leader + round) % 4);
    const transfer = cluster.host(leader).requestLeaderTransfer(SHARD, ((leader + 1) % 3) + 1);
    if (round < 4) await world.run(0.1);
    else
      await world.when("the new leader is known", () => host.getLeaderId(SHARD)?.leaderId === ((leader + 1) % 3) + 1);
    const change = host.requestAddNonVoting(SHARD, 10 + round, `absent-${round}.sim:7500`, 0);
    const requests = [change, host.propose(NO_SESSION, "after"), transfer];
    const [changed, proposed] = await world.until(Promise.all(requests.map(({ completed }) => completed)));
    assert.deepEqual([changed?.error, proposed?.error], [undefined, undefined], `round ${round}`);
    assert.ok(Number(changed?.index) < Number(proposed?.index), `round ${round}`);
    await world.run(ELECTION_MS / 2);
  }
  await cluster.close();
});

test("a change that needs every voter succeeds right after a transfer, and is unsafe only if a voter is down", async () => {
  for (let round = 0; round < 12; round++) {
    const cluster = await started(round + 1);
    const { world } = cluster;
    const leader = await cluster.leader();
    const [next, third] = [(leader + 1) % 3, (leader + 2) % 3];
    const isDown = round >= 10;
    if (isDown) cluster.crash(third);
    const host = cluster.host(round % 2 === 0 ? next : leader);
    cluster.host(leader).requestLeaderTransfer(SHARD, next + 1);
    await world.when("the new leader is known", () => host.getLeaderId(SHARD)?.leaderId === next + 1);
    const { error } = await world.until(host.requestAddWitness(SHARD, 10, "absent.sim:7500", 0).completed);
    assert.equal(error?.code, isDown ? "DL_ERR_UNSAFE" : undefined, `round ${round}`);
    await cluster.close();
  }
});

test("proposals outlast an abandoned transfer, also a batch of several blocks", async () => {
  const cluster = await started(2);
  const { leader, follower } = await hopelessTransfer(cluster);
  const batch = Array.from({ length: LIMITS.blockEntriesMax + 2 }, (_, i) => `${i}`);
  const requests = [
    cluster.host(leader).propose(NO_SESSION, "local"),
    cluster.host(follower).proposeBatch(NO_SESSION, batch),
    cluster.host(follower).propose(NO_SESSION, "after"),
  ];
  const outcomes = await cluster.world.until(Promise.all(requests.map(({ completed }) => completed)));
  assert.deepEqual(
    outcomes[1]?.results?.map(({ value }) => value),
    batch.map((_, i) => i + 2),
  );
  assert.deepEqual(await commandsOf(cluster, leader), ["local", ...batch, "after"]);
  await cluster.close();
});

test("a waiting proposal that times out, is canceled or loses its replica has no effect, and says so", async () => {
  const cluster = await started(3);
  const { world } = cluster;
  const { leader, follower } = await hopelessTransfer(cluster);
  const controller = new AbortController();
  const requests = [leader, follower].flatMap((number) => [
    cluster.host(number).propose(NO_SESSION, "late", { timeoutMs: ELECTION_MS / 4 }),
    cluster.host(number).propose(NO_SESSION, "canceled", { signal: controller.signal }),
  ]);
  requests.push(cluster.host(3).propose(NO_SESSION, "stopped"));
  requests.push(cluster.host(leader).propose(NO_SESSION, "remote", { isRemote: true }));
  await world.run(ELECTION_MS / 2);
  controller.abort();
  await world.until(cluster.host(3).stopShard(SHARD));
  const [notReady, aborted] = ["DL_ERR_SHARD_NOT_READY rejected", "DL_ERR_ABORTED rejected"];
  assert.deepEqual(
    requests.map(({ outcome }) => `${outcome?.error?.code} ${outcome?.error?.outcome}`),
    [notReady, aborted, notReady, aborted, "DL_ERR_SHARD_CLOSED rejected", notReady],
  );
  await world.run(3 * ELECTION_MS);
  assert.deepEqual(await commandsOf(cluster, leader), []);
  await cluster.close();
});

test("a refused proposal is not submitted again after a later one was appended", async () => {
  const outcomes = new Set<string>();
  // The leader abandons the transfer at a tick, so the proposals are spread over the time around it.
  const cluster = await started(4);
  const { follower } = await hopelessTransfer(cluster);
  const leader = cluster.host(await cluster.leader());
  for (let round = 0; round < 10; round++) {
    await cluster.world.run(ELECTION_MS - 2 * round);
    const requests: RequestState[] = [];
    for (let i = 0; i < 20; i++) {
      requests.push(cluster.host(follower).propose(NO_SESSION, `${100 * round + i}`));
      await cluster.world.run(1);
    }
    for (const { completed } of requests) outcomes.add((await cluster.world.until(completed)).code);
    leader.requestLeaderTransfer(SHARD, ((follower + 2) % 3) + 1);
  }
  const applied = (await commandsOf(cluster, follower)).map(Number);
  assert.deepEqual(
    applied,
    applied.toSorted((a, b) => a - b),
  );
  assert.deepEqual([...outcomes].sort(), ["completed", "dropped"]);
  await cluster.close();
});

test("a proposal that a crashed leader never received goes to its successor", async () => {
  const cluster = await started(5);
  const leader = await cluster.leader();
  const follower = (leader + 1) % 3;
  cluster.crash(leader);
  await cluster.world.until(cluster.host(follower).syncPropose(NO_SESSION, "lost"));
  assert.deepEqual(await commandsOf(cluster, follower), ["lost"]);
  await cluster.close();
});

test("calls stop waiting if a transfer leaves the shard without a leader", async () => {
  const cluster = await started(6);
  const { world, env } = cluster;
  const leader = await cluster.leader();
  const host = cluster.host(leader);
  host.requestLeaderTransfer(SHARD, ((leader + 1) % 3) + 1);
  await world.when("the election begins", () => host.getLeaderId(SHARD) === undefined);
  for (const other of [1, 2]) cluster.crash((leader + other) % 3);
  const startMs = env.now();
  for (const { completed } of [host.propose(NO_SESSION, "x"), host.readIndex(SHARD)]) {
    const { code, error } = await world.until(completed);
    assert.deepEqual([code, error?.code], ["dropped", "DL_ERR_SHARD_NOT_READY"]);
  }
  assert.ok(env.now() - startMs < 4 * ELECTION_MS);
  await cluster.close();
});

test("a proposal that is bound to a term is appended only by the leader of that term", async () => {
  const cluster = await started(7);
  const { world } = cluster;
  const leader = await cluster.leader();
  const next = (leader + 1) % 3;
  const host = cluster.host(leader);
  const bound = { leaderTerm: host.stats(SHARD).term };
  const codeOf = async ({ completed }: RequestState) => (await world.until(completed)).error?.code;
  assert.equal(await codeOf(host.propose(NO_SESSION, "own", bound)), undefined);
  assert.equal(await codeOf(cluster.host(next).propose(NO_SESSION, "follower", bound)), "DL_ERR_NOT_LEADER");
  host.requestLeaderTransfer(SHARD, next + 1);
  await world.run(0.1);
  assert.equal(await codeOf(host.propose(NO_SESSION, "during", bound)), "DL_ERR_NOT_LEADER");
  await world.until(cluster.host(next).syncRequestLeaderTransfer(SHARD, leader + 1));
  assert.equal(await codeOf(host.propose(NO_SESSION, "later term", bound)), "DL_ERR_NOT_LEADER");
  assert.deepEqual(await commandsOf(cluster, leader), ["own"]);
  await cluster.close();
});
