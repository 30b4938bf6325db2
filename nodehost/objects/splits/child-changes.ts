/**
 * Builds the entries that complete a prepared child, once its parent is sealed (state/apply-inheritance.ts). They have the
 * objects, rows and tasks that have changed since the entry `prepare`, and all stored answers and effects that were given up.
 *
 * Invariant: every replica of the parent builds parts with the same items, so one can continue where another has stopped.
 */
import { hashKeyToSlot } from "../../../shared/codec/slots.js";
import { ValueReader, ValueWriter } from "../../../shared/objects/value.js";
import { INHERITED_CLIENT_VERSION, InheritedKind, writeInheritedEntry } from "../state/apply-inheritance.js";
import { beginEntry, EntryKind } from "../state/formats/entry.js";
import { bytesOfRow, createObjectCodec } from "../state/formats/stored-object.js";
import type { BaseObjectMachine } from "../state/machine.js";
import { type ShardStateWithoutTables, writeSnapshotHead } from "../state/snapshot.js";
import type { SplitPreparation } from "../state/split-preparation.js";
import { writeGivenUpEffect } from "../state/stores/given-up-effects.js";
import { type ClientAnswersSnapshot, writeClientAnswers } from "../state/stores/stored-answers.js";
import { writeTask } from "../state/stores/task-store.js";
import type { ChildRows } from "./child-rows.js";
import { childHeadOf, inheritedTaskOf, keepsClient } from "./split.js";

/** A part ends with the item that reaches this size. It then takes a few milliseconds to build or to apply. */
const PART_BYTES = 128 * 1024;

/** Yields the entries in order. `rows` has made the child's snapshot, and can be used for only one call. */
export function* childChanges(
  parent: BaseObjectMachine,
  preparation: SplitPreparation,
  rows: ChildRows,
): Generator<Uint8Array> {
  const state = parent.smallParts();
  const head = writeSnapshotHead(new ValueWriter(), childHeadOf(state, 0)).finish();
  const w = new ValueWriter();
  let part = 0;
  const entry = (isLast: boolean): Uint8Array => {
    const start = beginEntry(EntryKind.Inherit).varint(state.split.splitId).varint(++part);
    const bytes = start.u8(Number(isLast)).blob(head).raw(w.since(0)).finish();
    w.cut(0);
    return bytes;
  };
  for (const items of [writeTables(w, parent, preparation, rows), writeWork(w, state, preparation, rows)])
    for (const _item of items) if (w.length >= PART_BYTES) yield entry(false);
  // The order of these differs between replicas, so they are all in one part.
  for (const total of rows.totals()) writeInheritedEntry(w, InheritedKind.Row, total);
  yield entry(true);
}

/** The objects come first, because they tell which rows belong to the sibling. */
function* writeTables(w: ValueWriter, { data }: BaseObjectMachine, earlier: SplitPreparation, rows: ChildRows) {
  const codec = createObjectCodec();
  for (const [prefix, keys] of earlier.objects) {
    for (const [key, version] of keys) {
      const stored = data.tables.objects.get(prefix, key);
      if (rows.changeObject(prefix, key, version, stored))
        yield writeInheritedEntry(w, InheritedKind.Object, { prefix, key, value: stored && codec.encode(stored) });
    }
  }
  for (const [prefix, keys] of earlier.rows) {
    for (const [key, before] of keys) {
      const [old, value] = [before, data.tables.rows.get(prefix, key)].map((row) =>
        row === undefined ? undefined : bytesOfRow(row),
      );
      for (const change of rows.changeRow({ prefix, key, value }, old))
        yield writeInheritedEntry(w, InheritedKind.Row, change);
    }
  }
}

function* writeWork(w: ValueWriter, state: ShardStateWithoutTables, earlier: SplitPreparation, { has }: ChildRows) {
  const frame = new ValueWriter();
  const clientFrame = (client: ClientAnswersSnapshot): Uint8Array => {
    writeClientAnswers(frame.begin("a client"), client, INHERITED_CLIENT_VERSION);
    return frame.since(0);
  };
  // Both lists are in the order of the ids, and each new task has a higher id than all earlier ones. The tasks that are gone
  // come first, because a new alarm or timer may take the place of one of them.
  const replaced = [];
  let at = 0;
  for (const old of earlier.tasks) {
    const task = state.tasks[at];
    if (task?.id !== old.id) yield w.u8(InheritedKind.TaskGone).varint(old.id);
    else if (task !== old) replaced.push(task);
    if (task?.id === old.id) at += 1;
  }
  for (const changed of [...replaced, ...state.tasks.slice(at)]) {
    const task = inheritedTaskOf(changed, has);
    if (task !== undefined) yield w.u8(InheritedKind.Task).blob(writeTask(frame.begin("a task"), task).since(0));
  }
  for (const client of state.answers.toSorted(byCallerAndName)) {
    const whole = clientFrame(client);
    if (!keepsClient(new ValueReader(whole), has)) continue;
    // The answers of one client can exceed the size of an entry.
    if (whole.length <= PART_BYTES) yield w.u8(InheritedKind.Client).blob(whole);
    else
      for (const answer of client.answers)
        yield w.u8(InheritedKind.Client).blob(clientFrame({ ...client, answers: [answer] }));
  }
  for (const effect of state.givenUp) {
    if (has(hashKeyToSlot(effect.key)))
      yield w.u8(InheritedKind.GivenUp).blob(writeGivenUpEffect(frame.begin("an effect"), effect).since(0));
  }
}

function byCallerAndName(a: ClientAnswersSnapshot, b: ClientAnswersSnapshot): number {
  if (a.caller === b.caller) return a.name < b.name ? -1 : 1;
  return b.caller !== undefined && (a.caller === undefined || a.caller < b.caller) ? -1 : 1;
}
