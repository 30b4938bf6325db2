/** The rules of replicas for effects, and timers and effects as operators see and move them. */

import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { inspectObject } from "../../../shared/client/objects/inspect.js";
import { importRecords } from "../../../shared/client/objects/transfer.js";
import { defineObject } from "../../../shared/objects/define.js";
import type { CallShardOperation, ObjectRecord } from "../../../shared/objects/operations.js";
import { encodeValue } from "../../../shared/objects/value.js";
import { all } from "../../../test/kit/data-model.js";
import { importTargetOf } from "../../../test/kit/import-target.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { checkStateMachine } from "../../testing.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { TestObjects } from "../../testkit/test-objects.js";
import { objectApp } from "../app.js";
import { MemoryRowTable } from "../table/memory-row-table.js";
import { readSnapshotInventory, readSnapshotObjects } from "../transfers/backup.js";
import { DiskMirror } from "./disk-mirror.js";
import {
  EntryKind,
  encodeFeatureLevelEntry,
  encodeIncomingMessagesEntry,
  encodeTaskRepairEntry,
} from "./formats/entry.js";
import { encodeOutcomesEntry, StateChangeKind } from "./formats/outcome.js";
import { ROW_CODEC } from "./formats/stored-object.js";
import { EffectOrAskResultKind, TaskKind } from "./formats/task.js";
import { type EffectAttemptBatch, encodeEffectAttemptsEntry, encodeFireTimersEntry } from "./formats/task-changes.js";
import { ObjectMachine } from "./machine.js";

const args = encodeValue([], "arguments");
const OBJECT = { type: "t", key: "a" };
const ASK = { ...OBJECT, name: "c", args, kind: TaskKind.Ask, incarnation: 1, label: "r", asker: OBJECT };
const STARTED = encodeOutcomesEntry(5, [
  {
    ...{ ...OBJECT, revision: 0, version: 1, calls: [], tasks: [], alarmMs: undefined, sent: [ASK] },
    ...{ stateChange: StateChangeKind.Whole, size: 2, bytes: [args] },
    taskChanges: [
      { kind: TaskKind.Effect, label: "id", dueMs: 5, name: "e.run", args },
      { kind: TaskKind.Timer, label: "t", dueMs: 9, name: "c", args },
      { kind: TaskKind.Expiry, label: "", dueMs: 99, name: "expireAt", args },
    ],
  },
]);
const claim = (replicaId: number, attempt: number) =>
  encodeEffectAttemptsEntry({ replicaId, claims: [{ id: 1, attempt }], reports: [] });
const report = (attempt: number, more: Partial<EffectAttemptBatch["reports"][number]>) =>
  encodeEffectAttemptsEntry({ replicaId: 1, claims: [], reports: [{ id: 1, attempt, ...more }] });
const retry = { retry: { dueMs: 7, error: "e" } };
const completion = (kind: number) => ({ completion: { kind, code: "c", value: args } });

function tasksAfter(...commands: Uint8Array[]): string[] {
  const machine = new ObjectMachine(1, new Map());
  machine.update(commands.map((cmd, at) => ({ index: at + 1, cmd })));
  return [...machine.tasks.all.values()].map((task) =>
    [task.name, task.failures, ...(task.kind === TaskKind.Effect ? [task.attempts, task.runner] : [])].join(" "),
  );
}

test("one replica gets an attempt, repeats change nothing, and only the success of an earlier attempt counts", () => {
  const begun = [encodeFeatureLevelEntry(3), STARTED, claim(1, 1)];
  assert.deepEqual(tasksAfter(STARTED, claim(1, 1)), []);
  assert.deepEqual(tasksAfter(...begun, claim(2, 1), claim(2, 2), claim(1, 1)), ["e.run 0 1 1"]);
  const second = [...begun, report(1, retry), report(1, retry), claim(1, 1), claim(2, 2)];
  assert.deepEqual(tasksAfter(...second, report(1, retry), report(1, completion(EffectOrAskResultKind.Refused))), [
    "e.run 1 2 2",
  ]);
  const [returned, refused] = [
    report(1, completion(EffectOrAskResultKind.Returned)),
    report(2, completion(EffectOrAskResultKind.Refused)),
  ];
  assert.deepEqual(tasksAfter(...second, returned, returned, refused), ["e.done 0"]);
  assert.deepEqual(tasksAfter(...second, refused, returned), ["e.failed 0"]);
});

test("the copy on disk follows an effect that changes under its id", async () => {
  const options = {};
  const [machine, reopened] = [new ObjectMachine(1, new Map(), options), new ObjectMachine(1, new Map(), options)];
  const copy = new DiskMirror(new MemoryRowTable(ROW_CODEC));
  for (const [at, cmd] of [
    encodeFeatureLevelEntry(3),
    STARTED,
    encodeFireTimersEntry(10),
    claim(1, 1),
    report(1, retry),
  ].entries()) {
    machine.update([{ index: at + 1, cmd }]);
    copy.update(machine.prepareSnapshot());
  }
  await reopened.recoverFromSnapshot(copy.snapshot(machine.prepareSnapshot()), new AbortController().signal);
  assert.deepEqual([...reopened.tasks.all.values()], [...machine.tasks.all.values()]);
});

test("damaged entries of timers, effects and replies never stop a replica, and leave a state that snapshots hold", async () => {
  const reply = { ...OBJECT, name: "r", args, kind: TaskKind.Reply, incarnation: 1, label: "a", ...completion(0) };
  const envelopes = encodeIncomingMessagesEntry(7, [
    { ...ASK, number: 1 },
    { ...reply, number: 2 },
  ]);
  const drop = encodeTaskRepairEntry([{ id: 2, retryMs: 0, error: "" }], []);
  const good = [
    encodeFeatureLevelEntry(3),
    STARTED,
    envelopes,
    claim(1, 1),
    report(1, retry),
    encodeFireTimersEntry(10),
    drop,
    report(1, completion(0)),
  ];
  assert.deepEqual(tasksAfter(...good), ["r 0", "c 0", "e.done 0"]);
  const random = seededRandom(1);
  for (let round = 0; round < 200; round++) {
    const damage = (byte: number): number => (random.int(50) === 0 ? random.int(round % 2 ? 256 : 8) : byte);
    const damaged = good.map((cmd) => (cmd[1] === EntryKind.Level ? cmd : Uint8Array.from(cmd, damage)));
    assert.deepEqual(await checkStateMachine(objectApp("t", []), damaged), [], `round ${round}`);
  }
});

const Box = defineObject("box", {
  initial: () => ({ runs: 0 }),
  commands: {
    many({ schedule, expireAt, now }, from: number, count: number) {
      for (let i = from; i < from + count; i++) schedule(`t${i}`, now + 60_000, "run", i);
      expireAt(now + 120_000);
    },
    trouble({ start, schedule }) {
      start("charge", 5);
      schedule("bad", 0, "run", -1);
    },
    run({ state }, n: number) {
      if (n < 0) throw new Error("a bug");
      state.runs += 1;
    },
  },
  queries: { runs: ({ state }) => state.runs },
  effects: { charge: { run: (_, cents: number) => Promise.reject(new Error(`no ${cents}`)) } },
});

test("an operator sees the timers and effects of an object, and why they fail", async () => {
  const shards = new ObjectShards([Box]);
  const operate: CallShardOperation = (...given) => shards.operate(...given);
  await shards.call("a", "many", [0, 200]);
  await shards.call("a", "trouble");
  await shards.world.run(100);
  const { timers, hasMoreTimers, expireAt, effects, failing, waitingCount } = await inspectObject(operate, 1, {
    type: "box",
    key: "a",
  });
  assert.deepEqual(
    [timers?.[0]?.name, timers?.[1]?.args, hasMoreTimers, typeof expireAt, waitingCount],
    ["bad", [0], true, "number", 0],
  );
  const id = effects?.[0]?.id;
  assert.deepEqual(effects, [{ name: "charge", id, args: [5], state: "waiting", attempts: 1 }]);
  assert.deepEqual(
    failing.map((one) => [one.kind, one.name, one.id, one.text]),
    [
      ["effect", "charge.run", id, "Error: no 5"],
      ["timer", "run", "bad", "Error: a bug"],
    ],
  );
  assert.equal((await operate(1, "failing", { name: "charge" })).count, 1);
  const { timers: timerCount, effects: effectCount, messages, failing: methods } = shards.replica().figures() ?? {};
  assert.deepEqual([timerCount, effectCount, messages, methods?.length], [202, 1, 0, 2]);
  await operate(1, "amend", { action: "remove", type: "box", key: "a", dryRun: false });
  await shards.world.run(100);
  assert.deepEqual([shards.machine().tasks.all.size, shards.machine().data.timers.count], [0, 0]);
});

test("exports of a shard and of its backup have all timers, which run after an import; a skipped object gets none", async () => {
  const shards = new ObjectShards([Box]);
  for (let i = 0; i < 6; i++) await shards.call("a", "many", [1_000 * i, 1_000]);
  await shards.call("b", "trouble");
  await shards.world.run(100);
  const chunks = await shards.snapshot();
  const taskChanges = await readSnapshotInventory(Readable.from(chunks));
  const stored = (await all(readSnapshotObjects(() => Readable.from(chunks), taskChanges))).flat();
  const first = new TestObjects([Box]);
  await first.import(stored);
  const exported = await all(first.export(undefined, { force: true }));
  const second = new TestObjects([Box]);
  await second.import(exported);
  await second.advance(119_000);
  assert.deepEqual([taskChanges.effects, await second.object(Box, "a").runs(), second.failing.length], [1, 6_000, 1]);
  await second.advance(2_000);
  assert.deepEqual(second.keys(Box), ["b"]);

  const target = new ObjectShards([Box]);
  const operate: CallShardOperation = (...given) => target.operate(...given);
  const load = (records: ObjectRecord[]) => importRecords(records, importTargetOf(operate));
  await target.call("a", "many", [0, 1]);
  assert.deepEqual(
    [await load(exported.filter(({ key }) => key === "a")), target.machine().data.timers.count],
    [{ imported: 0, skipped: 1 }, 2],
  );
  const timer = { name: "t", time: 0, command: "run", args: [] };
  const record = { type: "box", key: "c", state: {} };
  await assert.rejects(
    load([{ ...record, timers: [{ ...timer, command: "rnu" }] }]),
    /record 1: .*"rnu", expected one of/,
  );
  await assert.rejects(load([{ ...record, timers: [timer, timer] }]), /occurs twice/);
  await assert.rejects(load([{ type: "box", key: "c", timers: [timer] }]), /no record with its state/);
});
