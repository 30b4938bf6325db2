/**
 * Threads are limited in number and end with their last machine. If a thread dies, only the machine that caused it
 * fails permanently.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Worker } from "node:worker_threads";
import { LIMITS } from "../../shared/limits.js";
import { block, drain, hasCode, rig, SHARD } from "../../test/kit/rsm/rsm-kit.js";
import { eventually } from "../../test/kit/wait.js";
import { MachineFailure, MachineLost, type StateMachine } from "../rsm/index.js";
import { MachineProxy } from "./machine-proxy.js";
import { StateMachineThreadPool } from "./threads.js";

const MODULE = new URL("../../test/kit/workers/worker-machines.js", import.meta.url).href;
const COMMAND = new TextEncoder();

function threadsOf(threadsMax: number, heapMiB?: number): StateMachineThreadPool {
  return new StateMachineThreadPool({ module: MODULE, exportName: "create", threadsMax, heapMiB });
}

async function make(threads: StateMachineThreadPool): Promise<StateMachine> {
  const replica = { kind: "memory", shardId: SHARD, replicaId: 1, place: { dataDir: "" } } as const;
  return (await MachineProxy.create(threads, replica)).memory();
}

test("machines are spread over the allowed threads, each of which ends with its last machine", async () => {
  const threads = threadsOf(2);
  const machines = await Promise.all([make(threads), make(threads), make(threads), make(threads)]);
  const used = await Promise.all(machines.map((machine) => machine.lookup("thread")));
  const counts = [...new Set(used)].map((id) => used.filter((other) => other === id).length);
  assert.deepEqual([counts, threads.size], [[2, 2], 2]);
  const [first] = used;
  for (const [i, machine] of machines.entries()) if (used[i] === first) await machine.close();
  assert.equal(threads.size, 1);
  const late = await make(threads);
  assert.ok(!used.includes(await late.lookup("thread")), "a thread of its own");
  for (const [i, machine] of machines.entries()) if (used[i] !== first) await machine.close();
  await late.close();
  assert.equal(threads.size, 0);
});

test("a lookup in progress is rejected when the thread ends", async () => {
  const machine = await make(threadsOf(1));
  const asked = Promise.resolve(machine.lookup("never"));
  const refused = assert.rejects(asked, hasCode("DL_ERR_SHARD_CLOSED"));
  await machine.close();
  await refused;
});

test("the number of lookups that wait for a busy thread is bounded", async () => {
  const machine = await make(threadsOf(1));
  const gate = new Int32Array(new SharedArrayBuffer(4));
  await machine.lookup(gate);
  const updating = machine.updateBatch?.([{ index: 1, cmd: COMMAND.encode("wait") }]);
  const waiting = Array.from({ length: LIMITS.workerLookupsMax }, () => machine.lookup(""));
  await assert.rejects(async () => machine.lookup(""), hasCode("DL_ERR_SYSTEM_BUSY"));
  Atomics.store(gate, 0, 1);
  Atomics.notify(gate, 0);
  await updating;
  assert.deepEqual(new Set(await Promise.all(waiting)), new Set(["wait"]));
  await machine.close();
});

test("a module without a factory leaves no thread", async () => {
  const threads = new StateMachineThreadPool({ module: MODULE, exportName: "no", threadsMax: 1, heapMiB: undefined });
  await assert.rejects(make(threads), hasCode("DL_ERR_APP_INVALID"));
  assert.equal(threads.size, 0);
});

for (const [cmd, message] of [
  ["exit", /^Error: the machine's thread ended with code 3$/],
  ["hoard", /memory/],
] as const) {
  test(`a machine that ends its thread (${cmd}) fails at that entry; others there are lost`, async () => {
    const threads = threadsOf(1, 32);
    const [guilty, other] = [rig({ kind: "memory", machine: await make(threads) }), await make(threads)];
    let lost = 0;
    void other.lost?.then(() => {
      lost += 1;
    });
    guilty.rsm.enqueue([block(1, [{ cmd: "a" }, { cmd: "b" }])]);
    await drain(guilty.rsm);
    guilty.rsm.enqueue([block(3, [{ cmd: "c" }, { cmd }, { cmd: "d" }])]);
    // The thread runs the failing machine when the other one's request arrives.
    const running = drain(guilty.rsm);
    const waiting = other.updateBatch?.([{ index: 1, cmd: COMMAND.encode("a") }]);
    await assert.rejects(running, (error) => {
      assert.ok(error instanceof MachineFailure);
      assert.deepEqual([error.index, message.test(error.message)], [4, true], error.message);
      return true;
    });
    await assert.rejects(async () => waiting, MachineLost);
    assert.deepEqual([lost, threads.size], [1, 0]);
    await assert.rejects(async () => other.lookup(""), hasCode("DL_ERR_SHARD_NOT_READY"));
    const next = await make(threads);
    assert.equal(await next.lookup(""), "");
    await Promise.all([guilty.rsm.close(), other.close(), next.close()]);
    assert.equal(threads.size, 0);
  });
}

test("a lookup that ends the thread rejects for its caller; all machines are lost, and none has failed", async () => {
  const threads = threadsOf(1);
  const [asked, other] = [await make(threads), await make(threads)];
  await assert.rejects(async () => asked.lookup("exit"), /thread ended with code 4/);
  await Promise.all([asked.lost, other.lost]);
  await assert.rejects(async () => asked.updateBatch?.([{ index: 1, cmd: COMMAND.encode("a") }]), MachineLost);
  await Promise.all([asked.close(), other.close()]);
});

test("an uncaught error ends the thread; if no call was open, all machines have failed", async () => {
  const threads = threadsOf(1);
  const [one, other] = [await make(threads), await make(threads)];
  const gate = new Int32Array(new SharedArrayBuffer(4));
  await one.lookup(gate);
  // The command is answered before it throws, because messages that a thread sends right before its end may be lost.
  await one.updateBatch?.([{ index: 1, cmd: COMMAND.encode("stray") }]);
  Atomics.store(gate, 0, 1);
  await eventually("the thread ends", () => threads.size === 0);
  for (const machine of [one, other]) {
    await assert.rejects(async () => machine.lookup(""), SyntaxError);
    await machine.close();
  }
});

test("updateBatch returns one result per entry, although the thread answers a slow batch in parts", async (t) => {
  const machine = await make(threadsOf(1));
  t.after(() => machine.close());
  const indexes = Array.from({ length: LIMITS.workerAnswerMs }, (_, n) => n + 1);
  const results = await machine.updateBatch?.(indexes.map((index) => ({ index, cmd: COMMAND.encode("spin") })));
  assert.deepEqual(
    results?.map(({ value }) => value),
    indexes,
  );
  const failing = ["a", "boom", "b"].map((text, n) => ({ index: 1_000 + n, cmd: COMMAND.encode(text) }));
  await assert.rejects(async () => machine.updateBatch?.(failing), { index: 1_001, message: "RangeError: boom" });
});

test("the lookups of one turn share a message, and keep their order, their bytes and their own errors", async (t) => {
  const machine = await make(threadsOf(1));
  const post = t.mock.method(Worker.prototype, "postMessage");
  const emit = t.mock.method(Worker.prototype, "emit");
  const query = new Uint8Array(1);
  const echoes = Array.from({ length: 100 }, (_, number) => machine.lookup(query.fill(number)));
  assert.deepEqual(
    await Promise.all(echoes),
    echoes.map((_, number) => Uint8Array.of(number)),
  );
  // The first lookup finds the thread idle, and goes alone.
  assert.equal(post.mock.callCount(), 2);
  // The thread begins a new message whenever it has been busy or descheduled for `workerAnswerMs`.
  assert.ok(emit.mock.callCount() < 50);
  assert.deepEqual(
    await Promise.all([1, 2, 3].map((byte) => machine.lookup(byte))),
    [1, 2, 3].map((byte) => new Uint8Array(4).fill(byte)),
  );

  const outcomes = await Promise.allSettled([
    ...["", "throw", "function", () => 0, Symbol(), ""].map((each) => machine.lookup(each)),
    Promise.resolve(machine.updateBatch?.([{ index: 1, cmd: COMMAND.encode("a") }])).then(() => "updated"),
    machine.lookup(""),
  ]);
  assert.deepEqual(
    outcomes.map((outcome) => outcome.status === "fulfilled" && outcome.value),
    ["", false, false, false, false, "", "updated", "a"],
  );
  await machine.close();
});

test("the answers of slow lookups do not wait for the rest of their message", async () => {
  const machine = await make(threadsOf(1));
  const gate = new Int32Array(new SharedArrayBuffer(4));
  await machine.lookup(gate);
  const slow = Array.from({ length: LIMITS.workerAnswerMs }, () => machine.lookup("spin"));
  const blocked = machine.lookup("wait");
  await slow[1];
  Atomics.store(gate, 0, 1);
  Atomics.notify(gate, 0);
  await Promise.all([...slow, blocked]);
  await machine.close();
});
