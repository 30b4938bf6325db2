/**
 * The entry `inherit`, which gives a split's child what has changed in its parent between the entry `prepare` and the seal.
 * The changes come in numbered parts (splits/child-changes.ts).
 *
 *   inherit  varint split id, varint part from 1, u8 1 in the last part, bytes of the child's snapshot head, items
 *   item     u8 kind, then for an object or row: text prefix, text key, u8 1 and the bytes of its value, or u8 0 if it is gone;
 *            for a task that is gone: varint id; for the other kinds: the bytes of a snapshot frame
 */
import { MalformedError } from "../../../shared/codec/bytes.js";
import { ValueReader, type ValueWriter } from "../../../shared/objects/value.js";
import type { Table, TableEntry, ValueCodec } from "../table/port.js";
import { createObjectCodec, ROW_CODEC } from "./formats/stored-object.js";
import type { GivenUpEffects } from "./stores/given-up-effects.js";
import type { ShardTables } from "./stores/shard-data.js";
import type { StoredAnswers } from "./stores/stored-answers.js";
import type { TaskStore } from "./stores/task-store.js";

/** These numbers are stored in the log, so they must not change. */
export const InheritedKind = { Object: 0, Row: 1, TaskGone: 2, Task: 3, Client: 4, GivenUp: 5 } as const;
/** The snapshot format in which the stored answers of a client are written. */
export const INHERITED_CLIENT_VERSION = 2;

/** An object or row as a child must have it. The value is undefined if the child must not have it. */
export type InheritedEntry = TableEntry<Uint8Array | undefined>;

interface Heir extends ShardTables {
  readonly tasks: TaskStore;
  readonly answers: StoredAnswers;
  readonly givenUp: GivenUpEffects;
}

export function writeInheritedEntry(w: ValueWriter, kind: number, { prefix, key, value }: InheritedEntry): void {
  w.u8(kind).text(prefix).text(key);
  if (value === undefined) w.u8(0);
  else w.u8(1).blob(value);
}

/** Applies the items of one part, which are the rest of the input. */
export function applyInheritedItems(r: ValueReader, { objects, rows, tasks, answers, givenUp }: Heir): void {
  const objectCodec = createObjectCodec();
  while (!r.isAtEnd) {
    const kind = r.u8();
    if (kind === InheritedKind.Object) applyEntry(r, objects, objectCodec);
    else if (kind === InheritedKind.Row) applyEntry(r, rows, ROW_CODEC);
    else if (kind === InheritedKind.TaskGone) tasks.remove(r.varint());
    else if (kind === InheritedKind.Task) tasks.restore(frameOf(r));
    else if (kind === InheritedKind.Client) answers.restore(frameOf(r), INHERITED_CLIENT_VERSION);
    else if (kind === InheritedKind.GivenUp) givenUp.restore(frameOf(r));
    else throw new MalformedError(`unknown kind ${kind} of an inherited item`);
  }
}

function applyEntry<Value>(r: ValueReader, table: Table<Value>, codec: ValueCodec<Value>): void {
  const [prefix, key] = [r.text(), r.text()];
  if (r.u8() === 0) table.delete(prefix, key);
  else table.set(prefix, key, codec.decode(prefix, key, r.blob()));
}

/** Copies the frame, so that what is read from it does not keep the whole entry alive. */
function frameOf(r: ValueReader): ValueReader {
  return new ValueReader(new Uint8Array(r.blob()));
}
