/**
 * The timers that are not due yet, in the shard's table of rows. So they cost no work until their time, and on disk no
 * memory. A timer that is due leaves the table and becomes a task (apply-tasks.ts).
 *
 *   timers  incarnation of the object, name → varint time, message (entry.ts), possibly provenance (provenance.ts)
 *   due     time, incarnation, name → nothing
 */
import { type Message, readMessage, writeMessage } from "../../../shared/objects/message.js";
import { decodeNumber, encodeNumber, justAfter, NUMBER_CHARS, under } from "../../../shared/objects/order.js";
import { ValueReader, ValueWriter } from "../../../shared/objects/value.js";
import type { Table } from "../table/port.js";
import { type Provenance, readProvenance, writeProvenance } from "./provenance.js";
import { bytesOfRow, latin1Of } from "./stored-object.js";

export const TIMERS = "timers";

/** A command that runs later. The timer of `expireAt` has the label `EXPIRY_LABEL`. */
export interface Timer extends Message {
  readonly incarnation: number;
  /** The name that `schedule` has given it. */
  readonly label: string;
  readonly dueMs: number;
  readonly provenance?: Provenance | undefined;
}

export class TimerRows {
  readonly #rows: Table<string>;
  readonly #writer = new ValueWriter();
  /** No timer is due before this time. If it is exact, one is due at it. */
  #earliestMs = 0;
  #isExact = false;

  constructor(rows: Table<string>) {
    this.#rows = rows;
  }

  /** With those of removed objects that are not freed yet. */
  get count(): number {
    return this.#rows.counts().get(TIMERS) ?? 0;
  }

  /** Time of the next timer; infinite if there is none. */
  get firstDueMs(): number {
    if (this.#isExact) return this.#earliestMs;
    const [first] = this.#rows.keys("due", {}, 1);
    this.#earliestMs = first === undefined ? Number.POSITIVE_INFINITY : decodeNumber(first, 0);
    this.#isExact = true;
    return this.#earliestMs;
  }

  /** Reads the table only when the time of the first timer has come, and that timer is gone. */
  hasDue(now: number): boolean {
    return this.#earliestMs <= now && this.firstDueMs <= now;
  }

  get(incarnation: number, label: string): Timer | undefined {
    return this.#read(encodeNumber(incarnation) + label);
  }

  /** False only if there is no timer. It does not read the table. */
  get mayHaveAny(): boolean {
    return this.#earliestMs !== Number.POSITIVE_INFINITY;
  }

  /** The timers of one object in the order of their names, after the one named `after`. */
  *of(incarnation: number, limit: number, after?: string): Iterable<Timer> {
    const range = under(encodeNumber(incarnation), { from: after === undefined ? "" : justAfter(after) });
    for (const key of this.#rows.keys(TIMERS, range, limit)) yield readTimer(key, this.#rows.get(TIMERS, key) ?? "");
  }

  set(timer: Timer): void {
    const key = encodeNumber(timer.incarnation) + timer.label;
    this.deleteRow(key);
    const w = writeMessage(this.#writer.begin("a timer").varint(timer.dueMs), timer);
    if (timer.provenance !== undefined) writeProvenance(w, timer.provenance);
    this.#rows.set(TIMERS, key, latin1Of(w.since(0)));
    this.#rows.set("due", encodeNumber(timer.dueMs) + key, "");
    this.#earliestMs = Math.min(this.#earliestMs, timer.dueMs);
  }

  delete(incarnation: number, label: string): void {
    this.deleteRow(encodeNumber(incarnation) + label);
  }

  /** Takes a key under the prefix `timers`, and returns the timer that it had. */
  deleteRow(key: string): Timer | undefined {
    const timer = this.#read(key);
    if (timer === undefined) return undefined;
    if (timer.dueMs <= this.#earliestMs) this.#isExact = false;
    this.#rows.delete(TIMERS, key);
    this.#rows.delete("due", encodeNumber(timer.dueMs) + key);
    return timer;
  }

  /** Yields up to `limit` timers that are due, the earliest first, and removes each as it is yielded. */
  *takeDue(timeMs: number, limit: number): Iterable<Timer> {
    for (const key of this.#rows.keys("due", { to: encodeNumber(timeMs + 1) }, limit)) {
      const timer = this.deleteRow(key.slice(NUMBER_CHARS));
      if (timer !== undefined) yield timer;
    }
  }

  #read(key: string): Timer | undefined {
    const row = this.#rows.get(TIMERS, key);
    return row === undefined ? undefined : readTimer(key, row);
  }
}

/** Decodes a row under the prefix `timers`. Throws MalformedError. */
export function readTimer(rowKey: string, row: string): Timer {
  const r = new ValueReader(bytesOfRow(row));
  const dueMs = r.varint();
  const { type, key, name, args } = readMessage(r);
  const provenance = r.isAtEnd ? undefined : readProvenance(r);
  return {
    type,
    key,
    name,
    args,
    provenance,
    incarnation: decodeNumber(rowKey, 0),
    label: rowKey.slice(NUMBER_CHARS),
    dueMs,
  };
}
