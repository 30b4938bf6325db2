/**
 * Counts the work that a shard's full list of given-up work (given-up-effects.ts) has discarded. Part of the replicated
 * state, from feature level 11 on. The counts are in the table of rows:
 *
 *   overflow  "TYPE NAME" → varint slot, varint count
 *
 * The slot is the hash slot of the object whose work was discarded last. A split gives the count to the child with
 * that slot, so that the sum over a keyspace stays the same.
 */
import { hashKeyToSlot } from "../../../../shared/codec/slots.js";
import type { Message } from "../../../../shared/objects/message.js";
import { ValueReader, ValueWriter } from "../../../../shared/objects/value.js";
import type { Table } from "../../table/port.js";
import { bytesOfRow, latin1Of } from "../formats/stored-object.js";

/** The prefix of the counts in the table of rows. */
export const OVERFLOW_ROW_PREFIX = "overflow";

/** The number of discarded tasks with one type and name. */
export interface OverflowCount extends Pick<Message, "type" | "name"> {
  readonly count: number;
}

/** Reads and writes the counts of given-up work that was discarded. */
export class OverflowCounts {
  readonly #rows: Table<string>;
  /** A copy of the rows, so that metrics need not read the table. */
  readonly #counts = new Map<string, number>();

  constructor(rows: Table<string>) {
    this.#rows = rows;
    for (const id of rows.keys(OVERFLOW_ROW_PREFIX, {}, Number.POSITIVE_INFINITY)) {
      const r = new ValueReader(bytesOfRow(rows.get(OVERFLOW_ROW_PREFIX, id) ?? ""));
      r.varint();
      this.#counts.set(id, r.varint());
    }
  }

  get all(): OverflowCount[] {
    return Array.from(this.#counts, ([id, count]) => {
      return { type: id.slice(0, id.indexOf(" ")), name: id.slice(id.indexOf(" ") + 1), count };
    });
  }

  add({ type, key, name }: Message): void {
    const id = `${type} ${name}`;
    const count = (this.#counts.get(id) ?? 0) + 1;
    this.#counts.set(id, count);
    this.#rows.set(
      OVERFLOW_ROW_PREFIX,
      id,
      latin1Of(new ValueWriter().varint(hashKeyToSlot(key)).varint(count).take()),
    );
  }

  reset(type: string, name: string): void {
    if (this.#counts.delete(`${type} ${name}`)) this.#rows.delete(OVERFLOW_ROW_PREFIX, `${type} ${name}`);
  }
}
