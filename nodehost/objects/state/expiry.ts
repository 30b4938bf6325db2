/**
 * Finds the objects whose expiry is due, and fires their timers ahead of the shard's backlog of other due timers. The
 * `fireNamed` log entry does that: it turns the named timers into tasks if they are due at the entry's time.
 *
 *   fireNamed  varint time; varint count, each a varint incarnation id (stored-object.ts) and the text name of a timer
 */

import type { Message } from "../../../shared/objects/message.js";
import type { ValueReader } from "../../../shared/objects/value.js";
import type { TaskApplyContext } from "./apply-tasks.js";
import { list, record, text, varint } from "./formats/codecs.js";
import { EntryKind, encodeEntry } from "./formats/entry.js";
import type { StoredObject } from "./formats/stored-object.js";
import { EXPIRY_TIMER_LABEL, TaskKind } from "./formats/task.js";
import { isPausedAfterRestore } from "./shard-state.js";
import type { ShardData } from "./stores/shard-data.js";
import type { TaskStore } from "./stores/task-store.js";
import type { Timer } from "./stores/timer-rows.js";

/** Identifies an object by its type and key. */
export type ObjectName = Pick<Message, "type" | "key">;
/** Identifies a timer by the incarnation id of its object (stored-object.ts) and its label. */
export type TimerRef = Pick<Timer, "incarnation" | "label">;

/** The parts of the state machine that tell whether an object has expired. */
interface Expiries {
  readonly data: Pick<ShardData, "timers">;
  readonly tasks: Pick<TaskStore, "timers" | "timerOf">;
  readonly received: ReadonlyMap<number, number>;
}

/** The timer that removes an object. The timer has an `id` once it has fired and become a task. */
export type ExpiryTimer = Timer & { readonly id?: number };

/** Returns the timer that will remove the object with this incarnation, or undefined if the object has no expiry. */
export function expiryOf({ data, tasks }: Expiries, incarnation: number): ExpiryTimer | undefined {
  const task = tasks.timerOf(incarnation, EXPIRY_TIMER_LABEL);
  return task?.kind === TaskKind.Expiry ? task : data.timers.get(incarnation, EXPIRY_TIMER_LABEL);
}

/**
 * A quick check before looking up an expiry: false means that no timer is due, so no object can have expired. It
 * allocates nothing while no timer is due.
 */
export function mayHaveDueTimers({ data, tasks }: Expiries, now: number): boolean {
  return tasks.timers > 0 || data.timers.hasHeld || data.timers.hasDue(now);
}

/**
 * Returns the object's expiry if it is due, otherwise undefined. No expiry is due while the keyspace is paused:
 * `restore --as` creates a keyspace to be read, and keeps it paused until an operator resumes it.
 */
export function dueExpiryOf(machine: Expiries, stored: StoredObject | undefined, now: number): ExpiryTimer | undefined {
  const incarnation = stored?.refs?.incarnation ?? 0;
  if (incarnation === 0 || !mayHaveDueTimers(machine, now)) return undefined;
  const expiry = expiryOf(machine, incarnation);
  return expiry === undefined || expiry.dueMs > now || isPausedAfterRestore(machine) ? undefined : expiry;
}

const FireNamed = record({ timeMs: varint, timers: list(record({ incarnation: varint, label: text })) });

/** Builds the log entry that turns these timers into tasks, if they are due at `timeMs`. */
export function encodeFireNamedTimersEntry(timeMs: number, timers: readonly TimerRef[]): Uint8Array {
  return encodeEntry(EntryKind.FireNamed, FireNamed, { timeMs, timers });
}

/**
 * Applies a `fireNamed` entry, which turns the named timers into tasks if they are due. If the entry is
 * malformed, it throws MalformedError before it changes anything.
 */
export function applyFireNamedTimers({ data, tasks }: TaskApplyContext, r: ValueReader): void {
  const { timeMs, timers } = FireNamed.read(r);
  r.end();
  for (const { incarnation, label } of timers) {
    const timer = data.timers.get(incarnation, label);
    if (timer === undefined || timer.dueMs > timeMs) continue;
    const { type, key, name, args, provenance, dueMs } = timer;
    if (data.tables.objects.get(type, key)?.refs?.incarnation !== incarnation) continue;
    data.timers.delete(incarnation, label);
    const kind = label === EXPIRY_TIMER_LABEL ? TaskKind.Expiry : TaskKind.Timer;
    tasks.add({ kind, type, key, name, args, provenance, incarnation, label }, dueMs);
  }
}
