/**
 * Stores the timers that are not due yet in the shard's table of rows. There they cost no work until their time, and no
 * memory if the table is on disk. A timer that is due leaves the table and becomes a task (apply-tasks.ts).
 *
 * Each line below shows a prefix, and then the key → value of its rows. `incarnation` identifies the timer's object.
 *
 *   timers  incarnation, name → varint time, message (entry.ts), possibly provenance (provenance.ts)
 *   due     time, incarnation, name → nothing
 *   held    incarnation, time, name → nothing
 *
 * A timer that an import holds back has a row under `held` instead of its row under `due`.
 */
import { type Message, readObjectMessage, writeObjectMessage } from "../../../../shared/objects/message.js";
import {
  decodeSortableNumber,
  encodeSortableNumber,
  prependPrefixToRange,
  SORTABLE_NUMBER_CHARS,
  successorKey,
} from "../../../../shared/objects/order.js";
import { ValueReader, ValueWriter } from "../../../../shared/objects/value.js";
import type { Table } from "../../table/port.js";
import { readProvenance, type TaskProvenance, writeProvenance } from "../formats/provenance.js";
import { bytesOfRow, latin1Of } from "../formats/stored-object.js";

/** The prefix of the timers in the table of rows. The top of this file describes the rows of each prefix. */
export const TIMER_ROW_PREFIX = "timers";
/**
 * The prefix of the rows for timers that an import has suspended ("held"). A held timer has a row under this prefix
 * instead of its row under `due`, so it does not fire.
 */
export const IMPORT_HELD_TIMER_ROW_PREFIX = "held";

/** A command that runs later. The timer of `expireAt` has the label `EXPIRY_TIMER_LABEL`. */
export interface Timer extends Message {
  readonly incarnation: number;
  /** The timer's name, as passed to `schedule`. */
  readonly label: string;
  readonly dueMs: number;
  readonly provenance?: TaskProvenance | undefined;
}

/** Stores the timers of a shard's objects as rows of a table. The top of this file describes those rows. */
export class TimerRows {
  readonly #rows: Table<string>;
  readonly #writer = new ValueWriter();
  /** A lower bound for the time of the first timer. If `#isExact` is true, a timer is due at exactly this time. */
  #earliestMs = 0;
  #isExact = false;
  #heldCount: number;

  constructor(rows: Table<string>) {
    this.#rows = rows;
    this.#heldCount = rows.counts().get(IMPORT_HELD_TIMER_ROW_PREFIX) ?? 0;
  }

  get hasHeld(): boolean {
    return this.#heldCount > 0;
  }

  /** The number of timers, including those of removed objects that are not freed yet. */
  get count(): number {
    return this.#rows.counts().get(TIMER_ROW_PREFIX) ?? 0;
  }

  /** Time of the next timer; infinite if there is none. */
  get firstDueMs(): number {
    if (this.#isExact) return this.#earliestMs;
    const [first] = this.#rows.keys("due", {}, 1);
    this.#earliestMs = first === undefined ? Number.POSITIVE_INFINITY : decodeSortableNumber(first, 0);
    this.#isExact = true;
    return this.#earliestMs;
  }

  /**
   * True if a timer is due. This usually needs no table read, because `#earliestMs` caches a lower bound for the first
   * due time. The table is read only if that time has passed and may be inexact, for example because the earliest timer
   * was removed.
   */
  hasDue(now: number): boolean {
    return this.#earliestMs <= now && this.firstDueMs <= now;
  }

  get(incarnation: number, label: string): Timer | undefined {
    return this.#read(encodeSortableNumber(incarnation) + label);
  }

  /** True if a timer may exist: the result is false only if there is no timer. This getter does not read the table. */
  get mayHaveAny(): boolean {
    return this.#earliestMs !== Number.POSITIVE_INFINITY || this.hasHeld;
  }

  /** The timers of one object in the order of their names, after the one named `after`. */
  *of(incarnation: number, limit: number, after?: string): Iterable<Timer> {
    const range = prependPrefixToRange(encodeSortableNumber(incarnation), {
      from: after === undefined ? "" : successorKey(after),
    });
    for (const key of this.#rows.keys(TIMER_ROW_PREFIX, range, limit))
      yield readTimer(key, this.#rows.get(TIMER_ROW_PREFIX, key) ?? "");
  }

  labelsOf(incarnation: number): string[] {
    const keys = this.#rows.keys(
      TIMER_ROW_PREFIX,
      prependPrefixToRange(encodeSortableNumber(incarnation), {}),
      Number.POSITIVE_INFINITY,
    );
    return keys.map((key) => key.slice(SORTABLE_NUMBER_CHARS));
  }

  /** Keeps the timer from becoming due, until it is released or set again. */
  hold(incarnation: number, label: string): void {
    const timer = this.get(incarnation, label);
    if (timer === undefined) return;
    this.#rows.delete("due", encodeSortableNumber(timer.dueMs) + encodeSortableNumber(incarnation) + label);
    this.#isExact = false;
    if (this.#rows.set(IMPORT_HELD_TIMER_ROW_PREFIX, heldKeyOf(timer), "")) this.#heldCount += 1;
  }

  /** Lets up to `limit` of an object's held timers become due again, earliest first, and returns their due times. */
  release(incarnation: number, limit: number): number[] {
    const start = encodeSortableNumber(incarnation);
    return this.#rows.keys(IMPORT_HELD_TIMER_ROW_PREFIX, prependPrefixToRange(start, {}), limit).map((key) => {
      const dueMs = decodeSortableNumber(key, SORTABLE_NUMBER_CHARS);
      this.#rows.delete(IMPORT_HELD_TIMER_ROW_PREFIX, key);
      this.#heldCount -= 1;
      this.#rows.set("due", encodeSortableNumber(dueMs) + start + key.slice(2 * SORTABLE_NUMBER_CHARS), "");
      this.#earliestMs = Math.min(this.#earliestMs, dueMs);
      return dueMs;
    });
  }

  set(timer: Timer): void {
    const key = encodeSortableNumber(timer.incarnation) + timer.label;
    this.deleteRow(key);
    const w = writeObjectMessage(this.#writer.begin("a timer").varint(timer.dueMs), timer);
    if (timer.provenance !== undefined) writeProvenance(w, timer.provenance);
    this.#rows.set(TIMER_ROW_PREFIX, key, latin1Of(w.since(0)));
    this.#rows.set("due", encodeSortableNumber(timer.dueMs) + key, "");
    this.#earliestMs = Math.min(this.#earliestMs, timer.dueMs);
  }

  delete(incarnation: number, label: string): void {
    this.deleteRow(encodeSortableNumber(incarnation) + label);
  }

  /** Deletes the timer with this key under the prefix `timers`, and returns it. */
  deleteRow(key: string): Timer | undefined {
    const timer = this.#read(key);
    if (timer === undefined) return undefined;
    if (timer.dueMs <= this.#earliestMs) this.#isExact = false;
    this.#rows.delete(TIMER_ROW_PREFIX, key);
    this.#rows.delete("due", encodeSortableNumber(timer.dueMs) + key);
    if (this.hasHeld && this.#rows.delete(IMPORT_HELD_TIMER_ROW_PREFIX, heldKeyOf(timer))) this.#heldCount -= 1;
    return timer;
  }

  /** Yields up to `limit` timers that are due, the earliest first, and removes each as it is yielded. */
  *takeDue(timeMs: number, limit: number): Iterable<Timer> {
    for (const key of this.#rows.keys("due", { to: encodeSortableNumber(timeMs + 1) }, limit)) {
      const timer = this.deleteRow(key.slice(SORTABLE_NUMBER_CHARS));
      if (timer !== undefined) yield timer;
    }
  }

  #read(key: string): Timer | undefined {
    const row = this.#rows.get(TIMER_ROW_PREFIX, key);
    return row === undefined ? undefined : readTimer(key, row);
  }
}

function heldKeyOf({ incarnation, dueMs, label }: Timer): string {
  return encodeSortableNumber(incarnation) + encodeSortableNumber(dueMs) + label;
}

/** Decodes a row under the prefix `timers`. Throws MalformedError. */
export function readTimer(rowKey: string, row: string): Timer {
  const r = new ValueReader(bytesOfRow(row));
  const dueMs = r.varint();
  const { type, key, name, args } = readObjectMessage(r);
  const provenance = r.isAtEnd ? undefined : readProvenance(r);
  return {
    type,
    key,
    name,
    args,
    provenance,
    incarnation: decodeSortableNumber(rowKey, 0),
    label: rowKey.slice(SORTABLE_NUMBER_CHARS),
    dueMs,
  };
}
