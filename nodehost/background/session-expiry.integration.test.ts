/** Expiry of client sessions, with whole hosts on virtual time. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { KV, SHARD, SimCluster } from "../../test/sim/hosts/sim-cluster.js";
import { encodeKvCommand, encodeKvText } from "../apps/index.js";
import { type App, Session } from "../index.js";

const TIMEOUT_MS = 8_000;
const APPEND = encodeKvCommand({ op: "append", key: encodeKvText("k"), value: encodeKvText("x") });
const GONE = "DL_ERR_SESSION_NOT_FOUND rejected";

async function opened(t: TestContext, sessionTimeoutMs = TIMEOUT_MS, app: App = KV) {
  const cluster = await SimCluster.open({ hostOptions: () => ({ sessionTimeoutMs, apps: [app] }) });
  t.after(() => cluster.close());
  await cluster.startKv(3, { compactionOverhead: 0 }, SHARD, app);
  const { world } = cluster;
  const at = await cluster.leader();
  const open = (): Promise<Session> => world.until(cluster.host(at).syncGetSession(SHARD));
  const use = async (session: Session): Promise<string> => {
    const { error } = await world.until(cluster.host(await cluster.leader()).propose(session, APPEND).completed);
    session.proposalCompleted();
    return error === undefined ? "ok" : `${error.code} ${error.outcome}`;
  };
  return { cluster, world, at, others: [(at + 1) % 3, (at + 2) % 3] as const, open, use };
}

test("an unused session expires; one that is used just in time stays", async (t) => {
  const { world, open, use } = await opened(t);
  const [living, abandoned] = [await open(), await open()];
  for (let i = 0; i < 4; i++) {
    await world.run(TIMEOUT_MS - 100);
    assert.equal(await use(living), "ok");
  }
  assert.equal(await use(abandoned), GONE);
});

test("without a timeout, sessions stay", async (t) => {
  const { world, open, use } = await opened(t, 0);
  const session = await open();
  await world.run(5 * TIMEOUT_MS);
  assert.equal(await use(session), "ok");
});

test("a quiesced shard wakes only to close its sessions, with one entry for each", async (t) => {
  const { cluster, world, at } = await opened(t);
  const host = cluster.host(at);
  await world.until(Promise.all(Array.from({ length: 200 }, () => host.syncGetSession(SHARD))));
  await world.run(1_000);
  const [{ lastIndex }, { steps }] = [host.stats(SHARD), host.engineStats()];
  await world.run(TIMEOUT_MS - 1_100);
  assert.equal(host.engineStats().steps, steps);
  await world.run(1_500);
  assert.match(host.writeHealthMetrics(), /^drumline_sessions_expired_total\S* 200$/m);
  await world.run(TIMEOUT_MS);
  assert.deepEqual([host.stats(SHARD).lastIndex, host.stats(SHARD).resting], [lastIndex + 200, true]);
});

test("a new leader knows the ages", async (t) => {
  const { cluster, world, at, open, use } = await opened(t);
  const [living, abandoned] = [await open(), await open()];
  await world.run(0.75 * TIMEOUT_MS);
  await use(living);
  cluster.crash(at);
  await world.run(0.75 * TIMEOUT_MS);
  assert.deepEqual([await use(living), await use(abandoned)], ["ok", GONE]);
});

test("time without a leader does not count", async (t) => {
  const { cluster, world, at, others, open, use } = await opened(t);
  const session = await open();
  for (const i of others) cluster.crash(i);
  await world.run(2 * TIMEOUT_MS);
  for (const i of others) await world.until(cluster.openHost(i));
  await world.run(TIMEOUT_MS / 4);
  const leader = await cluster.leader();
  if (leader !== at) await world.until(cluster.host(leader).syncRequestLeaderTransfer(SHARD, at + 1));
  await world.run(TIMEOUT_MS / 4);
  assert.equal(await use(session), "ok");
});

test("time in which a use waits for the state machine does not count", async (t) => {
  let release = (): void => {};
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  const create = () => ({
    update: () => released.then(() => ({ value: 0 })),
    lookup: () => 0,
    saveSnapshot: async () => {},
    recoverFromSnapshot: async () => {},
    close: () => {},
  });
  const { cluster, world, at, open, use } = await opened(t, TIMEOUT_MS, { name: "slow", kind: "memory", create });
  const session = await open();
  const waiting = cluster.host(at).syncPropose(session, APPEND, { timeoutMs: 3 * TIMEOUT_MS });
  await world.run(2 * TIMEOUT_MS);
  release();
  await world.until(waiting);
  session.proposalCompleted();
  assert.equal(await use(session), "ok");
});

test("sessions from a snapshot get a whole timeout, and then expire", async (t) => {
  const { cluster, world, at, others, open, use } = await opened(t);
  const [living, abandoned] = [await open(), await open()];
  const [leader, late] = [cluster.machine(at).address, cluster.machine(others[0]).address];
  for (let i = 0; i < 3; i++) {
    await world.run(TIMEOUT_MS / 2);
    if (i === 2) cluster.network.block(leader, late);
    for (const session of [living, abandoned]) await use(session);
  }
  await world.until(cluster.host(at).syncRequestSnapshot(SHARD));
  cluster.network.unblock(leader, late);
  await cluster.get(others[0], "k");
  await world.until(cluster.host(at).syncRequestLeaderTransfer(SHARD, others[0] + 1));
  await world.run(0.75 * TIMEOUT_MS);
  assert.equal(await use(living), "ok");
  await world.run(0.75 * TIMEOUT_MS);
  assert.equal(await use(abandoned), GONE);
});

test("a use behind the closing entry is refused, and a late retry does not apply twice", async (t) => {
  const { cluster, world, at, open, use } = await opened(t);
  const session = await open();
  const retry = Session.resume(session);
  await use(session);
  const stats = () => cluster.host(at).stats(SHARD);
  const { lastIndex } = stats();
  await world.when("the closing entry is appended", () => stats().lastIndex > lastIndex, 2 * TIMEOUT_MS);
  assert.equal(stats().appliedIndex, lastIndex);
  assert.deepEqual([await use(session), await use(retry)], [GONE, GONE]);
  assert.equal(await cluster.get(at, "k"), "x");
});
