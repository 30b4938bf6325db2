/** Effects that fail permanently and have no `failed` handler. */
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { LIMITS } from "../../../shared/limits.js";
import { defineObject, Refusal } from "../../../shared/objects/define.js";
import { GiveUp } from "../../../shared/objects/retry.js";
import { decodeValue, encodeValue } from "../../../shared/objects/value.js";
import { fc } from "../../../test/kit/fast-check.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { tempDir } from "../../../test/kit/temp.js";
import { TestObjects } from "../../testkit/test-objects.js";
import { DiskObjectMachine } from "../state/disk-machine.js";
import { encodeFeatureLevelEntry } from "../state/formats/entry.js";
import { TaskKind } from "../state/formats/task.js";
import { encodeEffectAttemptsEntry } from "../state/formats/task-changes.js";
import { ObjectMachine } from "../state/machine.js";
import { encodeForgetGivenUpEffectsEntry, GivenUpEffects } from "../state/stores/given-up-effects.js";
import { TableCache } from "../table/table-cache.js";
import { readSnapshotInventory, rewriteSnapshotForRestore } from "../transfers/backup.js";

const ENDS: Readonly<Record<string, () => unknown>> = {
  attempts: () => Promise.reject(new Error("x".repeat(900), { cause: { message: "root", code: "EROOT" } })),
  refused: () => Promise.reject(new Refusal("declined")),
  result: () => Readable.from([]),
  "gave-up": () => Promise.reject(new GiveUp("no use")),
  hangs: () => new Promise(() => {}),
};

const Job = defineObject("job", {
  initial: () => ({}),
  commands: {
    go({ start }, name: string, end: string) {
      start(name as "work", end);
    },
    stop({ cancel }) {
      cancel("work");
    },
    end({ remove }) {
      remove();
    },
  },
  effects: {
    work: { attempts: 2, run: (_, end: string) => ENDS[end]?.(), done() {} },
    handled: { attempts: 1, run: (_, end: string) => ENDS[end]?.(), failed() {} },
    endless: { run: (_, end: string) => ENDS[end]?.() },
  },
});

async function shardsWith(...starts: [key: string, name: string, end: string][]) {
  const shards = new ObjectShards([Job]);
  for (const [key, ...args] of starts) await shards.call(key, "go", args);
  await shards.world.run(5_000);
  return shards;
}

const keysOf = async (shards: ObjectShards) => (await shards.operate(1, "failing", {})).givenUp?.map(({ key }) => key);

test("each kind of permanent failure is listed for a week, unless `failed` handles it or a command cancels it", async () => {
  const objects = new TestObjects([Job]);
  for (const end of Object.keys(ENDS)) {
    for (const name of ["work", "handled"]) await objects.object(Job, end).go(name, end);
  }
  await objects.object(Job, "hangs").stop();
  await objects.object(Job, "refused").end();
  await objects.advance(1_000);
  const listed = () => objects.failing.map(({ key, name, failures, givenUp }) => [key, name, failures, givenUp]);
  assert.deepEqual(listed(), [
    ["attempts", "work.run", 2, "attempts"],
    ["gave-up", "work.run", 1, "gave-up"],
    ["result", "work.run", 1, "result"],
    ["refused", "work.run", 1, "refused"],
  ]);
  assert.match(objects.failing[2]?.error ?? "", /the result of job\.work\.run is a stream/);
  await objects.advance(LIMITS.objectGivenUpMs - 1_001);
  assert.equal(listed().length, 4);
  await objects.advance(1);
  assert.equal(listed().length, 1);
});

test("it outlasts a restart with its arguments and causes, apart from the failing tasks", async () => {
  const shards = await shardsWith(["a", "work", "attempts"]);
  const hash = await shards.machine().getHash();
  await shards.restart();
  assert.equal(await shards.machine().getHash(), hash);
  const { count, failing, givenUp: [effect] = [] } = await shards.operate(1, "failing", { name: "work" });
  assert.deepEqual([count, failing, effect?.args && decodeValue(effect.args)], [0, [], ["attempts"]]);
  assert.match(effect?.text ?? "", /^Error: x+…; caused by root \(code EROOT\)$/);
  const object = { type: "job", key: "a" };
  assert.deepEqual((await shards.operate(1, "inspect", object)).givenUp, [effect]);
  const status = await shards.operate(1, "status", undefined);
  assert.deepEqual([status.failingCount, status.effects, status.givenUpCount], [0, undefined, 1]);
  assert.deepEqual(shards.replica().figures()?.givenUp, [{ type: "job", method: "work.run", count: 1 }]);
  const copy = rewriteSnapshotForRestore(Readable.from(await shards.snapshot()), new Map());
  assert.equal((await readSnapshotInventory(copy)).effects, 0);
  shards.aheadMs = LIMITS.objectGivenUpMs;
  await shards.call("b", "stop");
  assert.deepEqual(shards.machine().givenUp.stored, []);
});

test("an operator clears the list without dropping effects that are still retried, and the other way round", async () => {
  const refused = ["a", "b", "c"].map((key): [string, string, string] => [key, "endless", "refused"]);
  const shards = await shardsWith(...refused, ["a", "endless", "attempts"]);
  const amend = async (action: "retry" | "drop" | "dropGivenUp" | "remove", key?: string, dryRun = false) =>
    (await shards.operate(1, "amend", { action, type: "job", key, dryRun })).tasks;
  assert.deepEqual([await amend("dropGivenUp", undefined, true), await amend("dropGivenUp", "a")], [3, 1]);
  assert.deepEqual([await amend("retry", undefined, true), await amend("drop")], [1, 1]);
  assert.deepEqual(await keysOf(shards), ["c", "b"]);
  await amend("remove", "b");
  assert.deepEqual(await keysOf(shards), ["c"]);
});

test("a flood of one effect stays within both limits, and pushes out no other", () => {
  const list = new GivenUpEffects();
  let id = 0;
  const add = (name: string, args = encodeValue([], "")): void => {
    const task = { kind: TaskKind.Effect, type: "job", key: "a", name, args, id: ++id, label: "", attempts: 1 };
    const progress = { incarnation: 1, runner: 0, dueMs: 0, failures: 0, error: "" };
    list.add({ ...task, ...progress }, { timeMs: 0, reason: "refused", error: "" });
  };
  add("rare.run");
  while (id < LIMITS.shardGivenUpMax) add("flood.run");
  assert.equal(list.stored[1]?.id, 2);
  add("flood.run");
  assert.deepEqual([list.stored.length, list.stored[0]?.id, list.stored[1]?.id], [LIMITS.shardGivenUpMax, 1, 3]);
  for (let i = 0; i < 100; i++) add("large.run", new Uint8Array(60_000));
  const bytes = list.stored.reduce((sum, { args }) => sum + args.length, 0);
  assert.ok(bytes <= LIMITS.shardGivenUpBytesMax && bytes > LIMITS.shardGivenUpBytesMax / 2, `${bytes} bytes`);
  assert.deepEqual([list.stored[0]?.id, list.stored.at(-1)?.id], [1, id]);
});

test("on disk the list is the same after each start, and a repeated report is listed once", async (t) => {
  const shards = await shardsWith(...["a", "b", "c"].map((key): [string, string, string] => [key, "work", "hangs"]));
  const options = { cache: new TableCache(1e6), directory: await tempDir() };
  const { signal } = new AbortController();
  const reopen = async (old?: DiskObjectMachine): Promise<DiskObjectMachine> => {
    await old?.close();
    const opened = new DiskObjectMachine(1, new Map(), options);
    await opened.open(signal);
    return opened;
  };
  let disk = await reopen();
  t.after(() => disk.close());
  await disk.recoverFromSnapshot(Readable.from(await shards.snapshot()), signal);
  const memory = shards.machine();
  const givenUp = { timeMs: shards.now, reason: "attempts", error: "down" };
  const [a, b, c] = [...memory.tasks.all.keys()].map((id) => () => {
    return encodeEffectAttemptsEntry({ replicaId: 1, claims: [], reports: [{ id, attempt: 1, givenUp }] });
  });
  const counts: number[] = [];
  for (const entryOf of [b, b, a, () => encodeForgetGivenUpEffectsEntry(memory.givenUp.stored.slice(1)), c]) {
    const entries = [{ index: memory.index + 1, cmd: entryOf?.() ?? new Uint8Array() }];
    memory.update(entries);
    await disk.update(entries);
    disk = await reopen(disk);
    assert.deepEqual([disk.givenUp.stored, await disk.getHash()], [memory.givenUp.stored, await memory.getHash()]);
    counts.push(disk.givenUp.stored.length);
  }
  assert.deepEqual(counts, [1, 1, 2, 1, 2]);
});

test("damaged entries do not make the machine throw", async () => {
  const machine = new ObjectMachine(1, new Map());
  machine.update([{ index: 1, cmd: encodeFeatureLevelEntry(4) }]);
  const report = { id: 1, attempt: 1, givenUp: { timeMs: 1, reason: "", error: "" } };
  const heads = [
    encodeForgetGivenUpEffectsEntry([]).subarray(0, 2),
    encodeEffectAttemptsEntry({ replicaId: 1, claims: [], reports: [report] }).subarray(0, 8),
  ];
  const applies = (head: Uint8Array, rest: Uint8Array) =>
    machine.update([{ index: machine.index + 1, cmd: Buffer.concat([head, rest]) }]).length === 1;
  await fc.assert(fc.property(fc.constantFrom(...heads), fc.uint8Array(), applies), { seed: 1, numRuns: 500 });
});
