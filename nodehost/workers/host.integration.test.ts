/**
 * Machines in worker threads on a real host: no failure of a machine stops the host, and lost machines recover their
 * state.
 */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Hosts } from "../../test/kit/hosts.js";
import { eventually } from "../../test/kit/wait.js";
import { decodeKvAnswer, encodeKvCommand, encodeKvQuery, encodeKvText } from "../apps/index.js";
import { type HostListeners, type NodeHost, noOpSession, workerMachine } from "../index.js";

const MODULE = new URL("../../test/kit/workers/worker-machines.js", import.meta.url);
const LONG_TIMEOUT = { timeoutMs: 60_000 };

async function openHost(
  t: TestContext,
  listeners: HostListeners = {},
): Promise<{ readonly hosts: Hosts; readonly host: NodeHost }> {
  const hosts = await Hosts.open(t, 1, { listeners });
  return { hosts, host: hosts.host(0) };
}

function membersOf(host: NodeHost): Map<number, string> {
  return new Map([[1, host.raftAddress]]);
}

async function write(host: NodeHost, shardId: number, text: string): Promise<void> {
  await host.waitReady(shardId, LONG_TIMEOUT);
  await host.syncPropose(noOpSession(shardId), new TextEncoder().encode(text), LONG_TIMEOUT);
}

/** True if an entry is committed but not applied, so the machine is working on it. Otherwise undefined. */
function isApplying(host: NodeHost, shardId: number): boolean | undefined {
  const { commitIndex, appliedIndex } = host.stats(shardId);
  return commitIndex > appliedIndex || undefined;
}

function open(gate: Int32Array): void {
  Atomics.store(gate, 0, 1);
  Atomics.notify(gate, 0);
}

test("other shards continue while a machine computes, also in other threads", async (t) => {
  const { hosts, host } = await openHost(t);
  await hosts.startKv(1);
  for (const shardId of [2, 3]) {
    await host.startReplica(membersOf(host), false, workerMachine(MODULE), { shardId, replicaId: 1 });
    await write(host, shardId, "a");
  }
  const gate = new Int32Array(new SharedArrayBuffer(4));
  await host.staleRead(2, gate);
  const slow = host.propose(noOpSession(2), new TextEncoder().encode("wait"), LONG_TIMEOUT);
  for (let i = 0; i < 20; i++) {
    await hosts.put(0, "a", `${i}`);
    await write(host, 3, `${i}`);
  }
  assert.equal(await hosts.get(0, "a"), "19");
  assert.match(`${await host.syncRead(3, "all", LONG_TIMEOUT)}`, / 19$/);
  assert.equal(slow.settled, false);
  open(gate);
  assert.equal((await slow.completed).code, "completed");
  assert.equal(await host.syncRead(2, "all", LONG_TIMEOUT), "a wait");
});

test("a machine that ends its thread is fenced; its neighbour recovers from snapshot and log", async (t) => {
  const faulted: number[] = [];
  const { hosts, host } = await openHost(t, { replicaFaulted: ({ shardId }) => faulted.push(shardId) });
  await hosts.startKv(1);
  const create = workerMachine(MODULE, { threads: 1 });
  for (const shardId of [2, 3]) {
    await host.startReplica(membersOf(host), false, create, { shardId, replicaId: 1 });
    await write(host, shardId, "a");
  }
  await host.syncRequestSnapshot(3);
  await write(host, 3, "b");
  const gate = new Int32Array(new SharedArrayBuffer(4));
  await host.staleRead(2, gate);
  const last = host.propose(noOpSession(2), new TextEncoder().encode("wait-exit"), LONG_TIMEOUT);
  await eventually("the thread is held up", () => isApplying(host, 2));
  const waiting = host.propose(noOpSession(3), new TextEncoder().encode("c"), LONG_TIMEOUT);
  await eventually("the neighbour's update waits behind it", () => isApplying(host, 3));
  open(gate);
  assert.equal((await last.completed).error?.code, "DL_ERR_REPLICA_FENCED");
  assert.match(host.getShardInfo(2).fault, /the machine's thread ended with code 3/);
  assert.equal((await waiting.completed).error?.outcome, "unknown");
  const state = await eventually("the neighbour is back", async () => host.syncRead(3, "all", LONG_TIMEOUT));
  assert.equal(state, "a b c", "what was committed is applied");
  await write(host, 3, "d");
  assert.equal(await host.syncRead(3, "all", LONG_TIMEOUT), "a b c d");
  assert.deepEqual(faulted, [2]);
  await hosts.put(0, "a", "1");
});

test("an on-disk machine in a thread has its state after a restart of the host", async (t) => {
  const { hosts, host } = await openHost(t);
  const create = workerMachine(MODULE, { kind: "onDisk", exportName: "createKvDisk" });
  const config = { shardId: 2, replicaId: 1 };
  await host.startOnDiskReplica(membersOf(host), false, create, config);
  await host.waitReady(2, LONG_TIMEOUT);
  const put = encodeKvCommand({ op: "put", key: encodeKvText("a"), value: encodeKvText("1") });
  await host.syncPropose(noOpSession(2), put, LONG_TIMEOUT);
  await host.close();
  const again = await hosts.openHost(0);
  await again.startOnDiskReplica(new Map(), false, create, config);
  await again.waitReady(2, LONG_TIMEOUT);
  const answer = await again.syncRead(2, encodeKvQuery({ op: "get", key: encodeKvText("a") }), LONG_TIMEOUT);
  assert.ok(answer instanceof Uint8Array);
  assert.deepEqual(decodeKvAnswer(answer).bytes, new Uint8Array(encodeKvText("1")));
});

test("a replica whose module has no factory does not start and leaves no data", async (t) => {
  const { host } = await openHost(t);
  const create = workerMachine(MODULE, { exportName: "missing" });
  await assert.rejects(host.startReplica(membersOf(host), false, create, { shardId: 2, replicaId: 1 }), {
    code: "DL_ERR_APP_INVALID",
  });
  assert.equal(host.hasNodeInfo(2, 1), false);
});

test("a watch of a machine in a thread sleeps through the writes of other keys", async (t) => {
  const { hosts, host } = await openHost(t);
  const create = workerMachine(MODULE, { kind: "concurrent", exportName: "createKv" });
  await host.startConcurrentReplica(membersOf(host), false, create, { shardId: 1, replicaId: 1 });
  await hosts.put(0, "a", "0");
  const lookUp = t.mock.fn(async <T>(find: () => T) => find());
  const get = encodeKvQuery({ op: "get", key: encodeKvText("a") });
  const values = host.watch(1, get, { ...LONG_TIMEOUT, lookUp } as object)[Symbol.asyncIterator]();
  await values.next();
  const next = values.next();
  for (const key of ["b", "c", "d", "a"]) await hosts.put(0, key, "1");
  assert.equal(Buffer.from(decodeKvAnswer((await next).value?.value).bytes).toString(), "1");
  assert.equal(lookUp.mock.callCount(), 2);
  await values.return?.();
});
