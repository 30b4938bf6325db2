/** The rules by which replicas accept outcomes, and the snapshots of object shards. */

import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import type { CallId } from "../../../shared/objects/port.js";
import { encodeValue, type PlainObjectOrArray, ValueTag, ValueWriter } from "../../../shared/objects/value.js";
import { runInserter } from "../../../test/kit/byte-runs.js";
import { fc } from "../../../test/kit/fast-check.js";
import { checkStateMachine } from "../../testing.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { objectApp } from "../app.js";
import { Draft } from "../drafts/draft.js";
import {
  EntryKind,
  encodeBackupHoldEntry,
  encodeFeatureLevelEntry,
  encodeIncomingMessagesEntry,
  encodeMessagesDeliveredEntry,
  encodeRewindReceivedNumberEntry,
  encodeTaskCrashEntry,
  encodeTaskRepairEntry,
  encodeVersionAnnouncementEntry,
} from "./formats/entry.js";
import { BackupHoldState } from "./formats/holds.js";
import { AnswerKind, encodeOutcomesEntry, type Outcome, StateChangeKind } from "./formats/outcome.js";
import { TaskKind } from "./formats/task.js";
import { ObjectMachine } from "./machine.js";

const LATEST_MS = 10_000;
/** Entries of each kind, and a snapshot. What is stored must stay readable: change these only with a new version. */
const GOLDEN = [
  "0100010101740161000101016301904e000000020501000000020a2d0d06016e0601016604000000000000e03f01730702c3bc016c0c" +
    "050103020005ac0201620901ff01690b023130",
  "0100020101740161010101016302904e010000020502000000010a050100050700",
  "0100010101740161020101016364904e0000000205640002017401620163040c010501017401620163040c01050134000a00",
  "01010701d00f017401620163040c010501",
  "010201d00f",
  "01030201017403",
  "0100010101740161020101016365904e00000002056501013c01650000000a00",
  "1900000001070203d10f0107d00f010174010102060101740301010201340000000174016102010a0d06016e05070166040000000000" +
    "00e03f01730702c3bc016c0c050103020005ac0201620901ff01690b02313021000000016301904e0302904e02000002050264904e03" +
    "000002056465904e0700000205650f000000017401620163040c010501020200000b000000017401610000033c0101650d000000d10f" +
    "017401620163040c010501",
];

const GOLDEN_3 = [
  "010403",
  "01050101017401610101010163017500ac02c801904e00000000000000000a00",
  "0105010101740161010101016b017501ac0201904e00000000000000000a00",
  "010707e80704",
  "010601684600",
  "01080209",
  "010901035001660101740162",
  "21000000020d0104e9070107040101740101020501017403030101684600010209010302010d0000000174016101010a0d01016e05" +
    "012200000001630000904e0301904e01000002050164904e02000002056465904e0600000205651400000001630101750000904e01" +
    "c801904eac020800000016000000016b0101750374206100904e0101904eac02090000000f000000017401620163040c0105010201" +
    "00000b00000001740161000004500201660d000000e907017401620163040c010501",
];

const PLAIN = { stateChange: StateChangeKind.None, version: 1, tasks: [], sent: [], alarmMs: undefined };
const MESSAGE = { kind: TaskKind.Message, type: "t", key: "b", name: "c", args: encodeValue([1], "arguments") };

const id = (number: number, confirmed = 0): CallId => ({ client: "c", number, latestMs: LATEST_MS, confirmed });

/** Applies outcomes one by one, as a log would. */
class Replica {
  readonly machine = new ObjectMachine(1, new Map());
  readonly commands: Uint8Array[] = [];

  /** Returns whether the outcome was accepted. */
  apply(call: CallId, stateChange: Partial<Outcome>, timeMs = 1): boolean {
    const answer = { kind: AnswerKind.Returned, code: "", value: encodeValue(call.number, "answer") };
    const revision = this.revision();
    const outcome = {
      type: "t",
      key: "a",
      revision,
      calls: [{ id: call, answer }],
      size: 10,
      bytes: [],
      ...stateChange,
    };
    const cmd = encodeOutcomesEntry(timeMs, [{ ...PLAIN, ...outcome }]);
    return this.entry(cmd);
  }

  entry(cmd: Uint8Array): boolean {
    this.commands.push(cmd);
    const [result] = this.machine.update([{ index: this.commands.length, cmd }]);
    return result?.value === 0;
  }

  revision(key = "a"): number {
    return this.machine.find("t", key)?.revision ?? 0;
  }
}

const whole = (state: PlainObjectOrArray): Partial<Outcome> => ({
  stateChange: StateChangeKind.Whole,
  bytes: [encodeValue(state, "state")],
});
const removed: Partial<Outcome> = { stateChange: StateChangeKind.Removed };

/** Changes that set `n` of a state. */
function setting(state: PlainObjectOrArray, n: number): Partial<Outcome> {
  const draft = new Draft(state, true);
  Object.assign(draft.state, { n });
  const changes = draft.changes(new ValueWriter());
  return { stateChange: StateChangeKind.Changed, bytes: changes === undefined ? [] : [changes] };
}

test("an outcome for an older state is refused, also after the object was removed and made again", () => {
  const replica = new Replica();
  assert.ok(replica.apply(id(1), whole({ n: 1 })));
  const revision = replica.revision();
  assert.ok(replica.apply(id(2), removed));
  assert.ok(replica.apply(id(3), whole({ n: 5 })));
  assert.equal(replica.apply(id(4), { ...setting({ n: 1 }, 2), revision }), false);
  assert.deepEqual(replica.machine.find("t", "a")?.state, { n: 5 });
  assert.ok(replica.apply(id(4), setting({ n: 5 }, 6)));
  assert.deepEqual(replica.machine.find("t", "a")?.state, { n: 6 });
});

test("a whole state is stored in its canonical form, however its entry encodes it", async () => {
  const w = new ValueWriter().u8(ValueTag.Object).varint(2).text("n").value(1).text("7").value(2);
  const [odd, canonical] = [new Replica(), new Replica()];
  assert.ok(odd.apply(id(1), { ...whole({}), bytes: [w.finish()] }));
  assert.ok(canonical.apply(id(1), whole({ 7: 2, n: 1 })));
  assert.equal(await odd.machine.getHash(), await canonical.machine.getHash());
});

test("a call has one outcome until it cannot arrive any more", () => {
  const replica = new Replica();
  assert.ok(replica.apply(id(1), {}), "an answer without a change, such as a refusal");
  assert.equal(replica.apply(id(1), whole({ n: 1 })), false, "a second attempt, run by a leader that did not know it");
  assert.ok(replica.apply(id(3, 1), whole({ n: 1 })));
  assert.equal(replica.apply(id(1), setting({ n: 1 }, 2)), false, "its answer was confirmed and is gone");
  assert.ok(replica.apply(id(2), setting({ n: 1 }, 2)), "calls may arrive in any order");
  assert.equal(replica.apply(id(4), setting({ n: 2 }, 3), LATEST_MS + 1), false, "after its latest time");
  assert.equal(replica.apply(id(5), setting({ n: 2 }, 3), 1), false, "time does not go back");
  assert.deepEqual(replica.machine.find("t", "a")?.state, { n: 2 });
});

/** Adds entries of all kinds, with alarms and messages. */
function addTasks(replica: Replica): void {
  assert.ok(replica.apply(id(100), { alarmMs: 50, sent: [MESSAGE, MESSAGE] }));
  const sent = [...replica.machine.outbox.all.values()].slice(0, 1);
  assert.ok(replica.entry(encodeIncomingMessagesEntry(7, sent)));
  assert.ok(replica.entry(encodeMessagesDeliveredEntry(sent)));
  assert.ok(replica.entry(encodeVersionAnnouncementEntry(2, new Map([["t", 3]]))));
  assert.ok(replica.apply(id(101), { tasks: [{ id: 1, retryMs: 60, error: "e" }] }));
}

test("an alarm counts once, also if it changes nothing but sends a message", () => {
  const replica = new Replica();
  replica.apply(id(1), { ...whole({ n: 1 }), alarmMs: 5 });
  const rung = { calls: [], tasks: [{ id: 1, retryMs: 0, error: "" }], sent: [MESSAGE] };
  assert.deepEqual([replica.apply(id(2), rung), replica.apply(id(2), rung)], [true, false]);
  assert.equal(replica.machine.outbox.all.size, 1);
});

test("a message is accepted once, and a sender that was restored from a backup uses new numbers", () => {
  const target = new Replica();
  for (const timeMs of [5, 5, 6]) {
    const sender = new Replica();
    sender.apply(id(1), { sent: [MESSAGE, MESSAGE] }, timeMs);
    target.entry(encodeIncomingMessagesEntry(7, [...sender.machine.outbox.all.values()]));
  }
  assert.equal(target.machine.tasks.all.size, 4);
});

test("damaged entries never stop a replica, and leave a state that snapshots hold", async () => {
  const good = new Replica();
  good.apply(id(1), whole({ n: 1 }));
  good.apply(id(2), setting({ n: 1 }, 2));
  addTasks(good);
  addLevel3(good);
  const random = seededRandom(1);
  for (let round = 0; round < 100; round++) {
    // A level that is too high stops a replica on purpose.
    const damaged = good.commands.map((cmd) =>
      cmd[1] === EntryKind.Level
        ? cmd
        : Uint8Array.from(cmd, (byte) => (random.int(40) === 0 ? random.int(256) : byte)),
    );
    assert.deepEqual(await checkStateMachine(objectApp("t", []), damaged), [], `round ${round}`);
  }
  for (const [round, insert] of (await fc.sample(runInserter, { seed: 1, numRuns: 100 })).entries()) {
    const damaged = good.commands.map((cmd) => (cmd[1] === EntryKind.Level || random.int(3) > 0 ? cmd : insert(cmd)));
    assert.deepEqual(await checkStateMachine(objectApp("t", []), damaged), [], `run ${round}`);
  }
});

test("bytes that are no entry change nothing", () => {
  const replica = new Replica();
  replica.apply(id(1), whole({ n: 1 }));
  const [good = new Uint8Array(0)] = replica.commands;
  for (let length = 0; length < good.length; length++) {
    const [result] = replica.machine.update([{ index: 2 + length, cmd: good.subarray(0, length) }]);
    assert.ok((result?.value ?? 0) > 0, `${length} bytes`);
  }
  assert.deepEqual(replica.machine.find("t", "a")?.state, { n: 1 });
});

test("replicas agree, and snapshots hold objects, answers and time", async () => {
  const replica = new Replica();
  replica.apply(id(1), whole({ n: 1 }));
  for (let n = 2; n < 20; n++) replica.apply(id(n), setting({ n: n - 1 }, n), n);
  addTasks(replica);
  replica.apply(id(20), removed);
  replica.apply(id(21, 5), whole({ n: 1, list: [1, { a: new Map([["x", 1n]]) }], bytes: new Uint8Array(3) }));
  replica.apply(id(7), whole({ n: 0 }));
  replica.apply(id(22), { key: "b", revision: 0, ...whole({ text: "\ud800 ü" }) }, 25_000);
  assert.deepEqual(await checkStateMachine(objectApp("t", []), replica.commands), []);
});

test("a snapshot whose head is behind its tasks or messages is refused as damaged", async () => {
  const replica = new Replica();
  replica.apply(id(1), { ...whole({ n: 1 }), alarmMs: 5, sent: [MESSAGE] });
  const { signal } = new AbortController();
  for (const damage of [{ lastTaskId: 0 }, { lastNumber: 0 }]) {
    const chunks: Uint8Array[] = [];
    const sink = { write: async (bytes: Uint8Array) => void chunks.push(new Uint8Array(bytes)) };
    await replica.machine.saveSnapshot({ ...replica.machine.prepareSnapshot(), ...damage }, sink, signal);
    const recovered = new ObjectMachine(1, new Map()).recoverFromSnapshot(Readable.from(chunks), signal);
    await assert.rejects(recovered, { name: "MalformedError", message: /higher number than its head/ });
  }
});

test("entries and snapshots of version 1 have these bytes", async () => {
  const replica = new Replica();
  const state = { n: -1, f: 0.5, s: "ü", l: [null, true, false, undefined, 300], b: new Uint8Array([255]), i: -16n };
  replica.apply(id(1), whole(state));
  replica.apply(id(2, 1), setting(state, 7), 2);
  addTasks(replica);
  assert.deepEqual(await hexOf(replica), GOLDEN);
});

test("the entries of feature level 3 and snapshots of version 2 have these bytes, and replicas agree on them", async () => {
  const replica = new Replica();
  replica.apply(id(1), whole({ n: 1 }));
  addTasks(replica);
  const before = replica.commands.length;
  addLevel3(replica);
  assert.deepEqual((await hexOf(replica)).slice(before), GOLDEN_3);
  assert.deepEqual(await checkStateMachine(objectApp("t", []), replica.commands), []);
});

test("a call that is proposed both bound and unbound while the level rises counts once, in either order", () => {
  const replica = new Replica();
  assert.ok(replica.apply(id(1), { sent: [MESSAGE] }));
  assert.equal(replica.apply(id(2), bound(id(2))), false, "version 0.2 skips a bound outcome, so all replicas must");
  replica.entry(encodeFeatureLevelEntry(3));
  assert.equal(replica.apply(id(1), { sent: [MESSAGE], ...bound(id(1)) }), false);
  assert.ok(replica.apply(id(2), { sent: [MESSAGE], ...bound(id(2)) }));
  assert.equal(replica.apply(id(2), { sent: [MESSAGE] }), false);
  assert.equal(replica.machine.outbox.all.size, 2);
});

test("a delivery that was proposed before a hold is refused when it is applied after it", () => {
  const replica = new Replica();
  replica.entry(encodeFeatureLevelEntry(3));
  replica.entry(encodeBackupHoldEntry({ id: "h", untilMs: 5, state: BackupHoldState.Active }));
  assert.equal(replica.entry(encodeIncomingMessagesEntry(7, [{ number: 1, ...MESSAGE }])), false);
  assert.deepEqual([replica.machine.tasks.all.size, replica.machine.received.size], [0, 0]);
});

test("a replica stops at a feature level that it does not know", () => {
  assert.throws(() => new Replica().entry(encodeFeatureLevelEntry(1002)), {
    code: "DL_ERR_VERSION",
    message: /install version 1\.2/,
  });
});

function bound(call: CallId, isKeyed = false): Partial<Outcome> {
  const answer = { kind: AnswerKind.Returned, code: "", value: new Uint8Array(0) };
  return { calls: [{ id: call, answer, binding: { caller: "u", fingerprint: 300, isKeyed } }] };
}

/** Adds the entries of feature level 3 to those of `addTasks`. */
function addLevel3(replica: Replica): void {
  assert.ok(replica.entry(encodeFeatureLevelEntry(3)));
  assert.ok(replica.apply(id(200), bound(id(200))));
  assert.ok(replica.apply(id(1), bound({ ...id(1), client: "k" }, true)));
  assert.ok(replica.entry(encodeRewindReceivedNumberEntry(7, replica.machine.received.get(7) ?? 0, 4)));
  assert.ok(replica.entry(encodeBackupHoldEntry({ id: "h", untilMs: 70, state: BackupHoldState.Active })));
  assert.ok(replica.entry(encodeTaskCrashEntry(2, 9)));
  assert.ok(replica.entry(encodeTaskRepairEntry([{ id: 3, retryMs: 80, error: "f" }], [{ type: "t", key: "b" }])));
}

/** The entries of a replica, then its snapshot. */
async function hexOf({ machine, commands }: Replica): Promise<string[]> {
  const chunks: Uint8Array[] = [];
  const sink = { write: async (bytes: Uint8Array) => void chunks.push(new Uint8Array(bytes)) };
  await machine.saveSnapshot(machine.prepareSnapshot(), sink, new AbortController().signal);
  return [...commands, Buffer.concat(chunks)].map((bytes) => Buffer.from(bytes).toString("hex"));
}
