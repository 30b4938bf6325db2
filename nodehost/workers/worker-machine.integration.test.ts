/** A machine in a worker thread behaves as in the host's thread: results, failures, snapshots and hashes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isOpError, OpError } from "../../shared/errors.js";
import { BlockBuilder, EntryType, sealBlock } from "../../shared/raft/block.js";
import { fc } from "../../test/kit/fast-check.js";
import { block, drain, hasCode, key, NEVER, type Rig, rig, SHARD, settle } from "../../test/kit/rsm/rsm-kit.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually } from "../../test/kit/wait.js";
import { ListMachine } from "../../test/kit/workers/worker-machines.js";
import { encodeKvCommand, encodeKvText } from "../apps/index.js";
import { type App, MachineFailure, STATE_HASH_COMMAND, type StateMachineWithKind } from "../rsm/index.js";
import { kitDirectories } from "../testkit/kit-directories.js";
import { checkStateMachine } from "../testkit/machine-kit.js";
import { workerMachine } from "./index.js";

const MODULE = new URL("../../test/kit/workers/worker-machines.js", import.meta.url);

/** Applies the commands in blocks of `size` and returns everything observable: results, state, failure. */
async function play(machine: StateMachineWithKind, commands: readonly string[], size: number): Promise<unknown> {
  const { rsm, sink }: Rig = rig(machine);
  for (let at = 0; at < commands.length; at += size) {
    rsm.enqueue([
      block(
        at + 1,
        commands.slice(at, at + size).map((cmd) => ({ cmd })),
      ),
    ]);
  }
  let failure: unknown;
  try {
    await drain(rsm);
  } catch (error) {
    assert.ok(error instanceof MachineFailure);
    failure = [error.index, error.errorHash, error.message];
  }
  const { results, data } = sink;
  const bytes = data.map((some) => some && [...some]);
  await rsm.close();
  return { applied: rsm.applied, results, bytes, failure };
}

test("results and failures equal those of the same machine in the host's thread, entry by entry", async () => {
  const create = workerMachine(MODULE, { threads: 1 });
  // Keeps the thread alive between the runs.
  const first = await create(SHARD, 1);
  const command = fc.constantFrom("a", "b", "c", "data", "boom", "once", "nonsense");
  await fc.assert(
    fc.property(fc.array(command, { maxLength: 60 }), fc.integer({ min: 1, max: 20 }), async (commands, size) => {
      const here = await play({ kind: "memory", machine: new ListMachine() }, commands, size);
      const there = await play({ kind: "memory", machine: await create(SHARD, 1) }, commands, size);
      assert.deepEqual(there, here);
    }),
    { numRuns: 50 },
  );
  await first.close();
});

test("machines of all kinds pass the conformance check through their threads", async () => {
  const put = (name: string, value: string) =>
    encodeKvCommand({ op: "put", key: encodeKvText(name), value: encodeKvText(value) });
  const pairs = ["a", "b", "a", "c", "b", "d", "a"].map((name, i) => put(name, `${i}`));
  const words = ["a", "data", "b"].map((text) => new TextEncoder().encode(text));
  const kv = workerMachine(MODULE, { kind: "concurrent", exportName: "createKv", threads: 1 });
  const kvDisk = workerMachine(MODULE, { kind: "onDisk", exportName: "createKvDisk", threads: 1 });
  const apps: readonly (readonly [App, readonly Uint8Array[]])[] = [
    [{ name: "list", kind: "memory", create: workerMachine(MODULE) }, words],
    [{ name: "kv", kind: "concurrent", create: kv }, pairs],
    [{ name: "kv-disk", kind: "onDisk", create: kvDisk }, pairs],
  ];
  for (const [app, commands] of apps) {
    // Keeps the thread alive between the machines.
    const first = await app.create(SHARD, 1, { dataDir: "" });
    assert.deepEqual(await checkStateMachine(app, commands, kitDirectories(await tempDir())), [], app.name);
    await first.close();
  }
});

test("the results of a slow batch arrive in parts", async () => {
  const machine = await workerMachine(MODULE)(SHARD, 1);
  const { rsm, sink } = rig({ kind: "memory", machine });
  rsm.enqueue([block(1, new Array(12).fill({ cmd: "spin" }))]);
  await rsm.run(1);
  const { applied } = rsm;
  assert.ok(applied > 0 && applied < 12, `${applied} applied at first`);
  assert.equal(sink.results.length, applied);
  await drain(rsm);
  assert.deepEqual([rsm.applied, sink.results.length], [12, 12]);
  await rsm.close();
});

test("the state is hashed at a mark, and for reports when the thread has replied", async () => {
  const { rsm } = rig({ kind: "memory", machine: await workerMachine(MODULE)(SHARD, 1) });
  const builder = new BlockBuilder();
  builder.add(EntryType.Noop, key(9), STATE_HASH_COMMAND);
  rsm.enqueue([
    block(1, [{ cmd: "a" }, { cmd: "b" }]),
    sealBlock(builder.finish(), { shardId: SHARD, firstIndex: 3, term: 1 }),
  ]);
  rsm.enqueue([block(4, [{ cmd: "c" }])]);
  await drain(rsm);
  assert.deepEqual(rsm.stateAt(3), { state: "hashed", hash: "a b" });
  assert.equal(await eventually("a hash", () => rsm.hash()), "a b c");
  rsm.enqueue([block(5, [{ cmd: "d" }])]);
  await drain(rsm);
  assert.equal(rsm.hash(), undefined, "that of an earlier state is not told");
  await rsm.close();
});

test("queries and results are cloned; errors keep their codes", async () => {
  const machine = await workerMachine(MODULE)(SHARD, 1);
  // Small Buffers share a pool. The rest of the pool must not be cloned.
  const answer = await machine.lookup(Buffer.from("query"));
  assert.ok(answer instanceof Uint8Array && Buffer.from(answer).toString() === "query");
  assert.equal(answer.buffer.byteLength, 5);
  await assert.rejects(async () => machine.lookup("throw"), { name: "TypeError", message: "no such query" });
  await assert.rejects(async () => machine.lookup("function"), /could not be cloned/);
  await assert.rejects(async () => machine.lookup(() => 0), /could not be cloned/);
  const refusal = new OpError("DL_ERR_PAYLOAD_TOO_BIG", "a query of 6 letters");
  await assert.rejects(
    async () => machine.lookup("refuse"),
    (error) => isOpError(error) && error.code === refusal.code && error.message === refusal.message,
  );
  await machine.close();
});

test("a snapshot is written as fast as it is read, and ends with the sink or the signal", async () => {
  const machine = await workerMachine(MODULE, { kind: "concurrent", exportName: "createBulk" })(SHARD, 1);
  const sizeBytes = 4 * 1024 * 1024;
  await machine.update([{ index: 1, cmd: new TextEncoder().encode(`${sizeBytes}`) }]);
  let taken = 0;
  let open = (): void => {};
  const gate = new Promise<void>((resolve) => {
    open = resolve;
  });
  const files = { addFile: async () => {} };
  const write = async (bytes: Uint8Array): Promise<void> => {
    taken += bytes.length;
    await gate;
  };
  const saving = machine.saveSnapshot(machine.prepareSnapshot(), { write }, NEVER, files);
  await eventually("the first piece", () => taken > 0);
  // These round trips give the machine time to write all that the backpressure allows.
  for (let i = 0; i < 20; i++) await machine.lookup(undefined);
  assert.deepEqual([taken, await machine.lookup(undefined)], [256 * 1024, 3 * 65_536]);
  open();
  await saving;
  assert.equal(taken, sizeBytes);

  const full = new Error("disk full");
  const failing = { write: () => Promise.reject(full) };
  await assert.rejects(
    machine.saveSnapshot(machine.prepareSnapshot(), failing, NEVER, files),
    (error) => error === full,
  );
  const controller = new AbortController();
  const aborting = {
    write: async () => {
      controller.abort(new RangeError("enough"));
      await settle();
    },
  };
  const aborted = machine.saveSnapshot(machine.prepareSnapshot(), aborting, controller.signal, files);
  await assert.rejects(aborted, { name: "RangeError", message: "enough" });
  await assert.rejects(machine.saveSnapshot({}, { write }, NEVER, files), /not prepared/);
  await machine.close();
});

test("an invalid module is refused when a machine is created, and invalid options immediately", async () => {
  const missing = new URL("./testing/missing.js", import.meta.url);
  const refused = (message: RegExp) => (error: unknown) =>
    hasCode("DL_ERR_APP_INVALID")(error) && message.test(`${error}`);
  const make = (module: URL, exportName?: string) => async () =>
    workerMachine(module, exportName === undefined ? {} : { exportName })(1, 1);
  await assert.rejects(make(missing), refused(/missing\.js: cannot be loaded: /));
  await assert.rejects(make(MODULE, "other"), refused(/export "other" is missing, expected a function/));
  await assert.rejects(make(MODULE, "notAFactory"), refused(/export "notAFactory" is a string/));
  await assert.rejects(
    make(MODULE, "createNothing"),
    refused(/has no lookup, saveSnapshot, recoverFromSnapshot, close/),
  );
  await assert.rejects(make(MODULE, "createNever"), { name: "Error", message: "no licence" });
  for (const options of [{ threads: 0 }, { threads: 1.5 }, { heapMiB: -1 }]) {
    assert.throws(() => workerMachine(MODULE, options), hasCode("DL_ERR_INVALID_CONFIG"));
  }
});

test("heapMiB causes a warning if a flag of the process overrides it", (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  process.execArgv.push("--max-old-space-size=512");
  t.after(() => process.execArgv.pop());
  workerMachine(MODULE);
  assert.equal(warn.mock.callCount(), 0);
  workerMachine(MODULE, { heapMiB: 64 });
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /ignores heapMiB/);
});
