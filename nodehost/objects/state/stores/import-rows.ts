/**
 * What a shard stores for imports, from feature level 8 on (docs/internals/imports.md). The rows are in the table of
 * rows, under three prefixes. The numbers that these rows store are written in decimal digits.
 * - `heldObjects` has the objects whose timers are suspended ("held"). The key is "TYPE KEY". The value is the task id
 *   of the held alarm (0: none) and the number of missing pages of timers, separated by a space.
 * - `imports` has the progress that an import's client has recorded. The key is "CHECKSUM KEY", made of the checksum
 *   and the key of the import's first object.
 * - `asks` has the number of an object's asks (messages that expect a reply) whose replies have not arrived. The key is
 *   the object's incarnation id (stored-object.ts).
 */
import { encodeSortableNumber, successorKey } from "../../../../shared/objects/order.js";
import type { Table } from "../../table/port.js";
import type { StoredObject } from "../formats/stored-object.js";
import { objectIdOf } from "./task-store.js";

/** The prefix, in the table of rows, for held objects. The top of this file describes the rows under each prefix. */
export const IMPORT_HELD_OBJECT_ROW_PREFIX = "heldObjects";
/** The prefix, in the table of rows, for the progress of imports. */
export const IMPORT_PROGRESS_ROW_PREFIX = "imports";
/** The prefix, in the table of rows, for the counts of asks whose replies have not arrived. */
export const OPEN_ASK_COUNT_ROW_PREFIX = "asks";

type ObjectName = Pick<StoredObject, "type" | "key">;

/** An object whose imported timers, alarm and expiry are suspended ("held") until they are released. */
export interface ImportTimerHold {
  /** The task id of the suspended alarm. An alarm that a command sets later has another id, and runs normally. */
  readonly alarmId: number;
  /** Pages of timers that the import has still to send. */
  readonly missingPages: number;
}

/** Reads and writes the rows that a shard stores for imports. The top of this file describes them. */
export class ImportRows {
  readonly #rows: Table<string>;
  /** The number of rows under `heldObjects`, cached so that a shard without such rows needs no table lookup. */
  #heldCount: number;
  /** The number of rows under `asks`, cached like `#heldCount`. */
  #askerCount: number;

  constructor(rows: Table<string>) {
    this.#rows = rows;
    this.#heldCount = rows.counts().get(IMPORT_HELD_OBJECT_ROW_PREFIX) ?? 0;
    this.#askerCount = rows.counts().get(OPEN_ASK_COUNT_ROW_PREFIX) ?? 0;
  }

  get heldCount(): number {
    return this.#heldCount;
  }

  get askerCount(): number {
    return this.#askerCount;
  }

  held(object: ObjectName): ImportTimerHold | undefined {
    const row = this.#heldCount === 0 ? undefined : this.#rows.get(IMPORT_HELD_OBJECT_ROW_PREFIX, objectIdOf(object));
    if (row === undefined) return undefined;
    const [alarmId = 0, missingPages = 0] = row.split(" ").map(Number);
    return { alarmId, missingPages };
  }

  listHeld(after: ObjectName | undefined, limit: number): ObjectName[] {
    const from = after === undefined ? "" : successorKey(objectIdOf(after));
    return this.#rows.keys(IMPORT_HELD_OBJECT_ROW_PREFIX, { from }, limit).map((rowKey) => {
      return { type: rowKey.slice(0, rowKey.indexOf(" ")), key: objectKeyOfRowKey(rowKey) };
    });
  }

  setHeld(object: ObjectName, { alarmId, missingPages }: ImportTimerHold): void {
    if (this.#rows.set(IMPORT_HELD_OBJECT_ROW_PREFIX, objectIdOf(object), `${alarmId} ${missingPages}`))
      this.#heldCount += 1;
  }

  deleteHeld(object: ObjectName): void {
    if (this.#heldCount > 0 && this.#rows.delete(IMPORT_HELD_OBJECT_ROW_PREFIX, objectIdOf(object)))
      this.#heldCount -= 1;
  }

  /** Returns the progress that an import has recorded, or "" if it has recorded none. */
  progress(id: string): string {
    return this.#rows.get(IMPORT_PROGRESS_ROW_PREFIX, id) ?? "";
  }

  setProgress(id: string, progress: string): void {
    if (progress === "") this.#rows.delete(IMPORT_PROGRESS_ROW_PREFIX, id);
    else this.#rows.set(IMPORT_PROGRESS_ROW_PREFIX, id, progress);
  }

  openAsks(incarnation: number): number {
    return this.#askerCount === 0
      ? 0
      : Number(this.#rows.get(OPEN_ASK_COUNT_ROW_PREFIX, encodeSortableNumber(incarnation)) ?? 0);
  }

  /**
   * Adjusts an object's count of unanswered asks (messages that expect a reply). The count never goes below 0: asks
   * that were sent below feature level 8 were not counted, but their replies may still arrive.
   */
  countAsks(incarnation: number, change: number): void {
    const count = this.openAsks(incarnation) + change;
    if (count <= 0) this.deleteAsks(incarnation);
    else if (this.#rows.set(OPEN_ASK_COUNT_ROW_PREFIX, encodeSortableNumber(incarnation), String(count)))
      this.#askerCount += 1;
  }

  deleteAsks(incarnation: number): void {
    if (this.#askerCount > 0 && this.#rows.delete(OPEN_ASK_COUNT_ROW_PREFIX, encodeSortableNumber(incarnation)))
      this.#askerCount -= 1;
  }
}

/** Extracts the object's key from a row key under `heldObjects` or `imports`. */
export function objectKeyOfRowKey(rowKey: string): string {
  return rowKey.slice(rowKey.indexOf(" ") + 1);
}
