/**
 * Mirrors the in-memory parts of a state machine to a table on disk: the snapshot header, stored answers, tasks and
 * sent messages. Each item is stored as its snapshot frame (snapshot.ts), and only items that have changed are written.
 */
import { encodeSortableNumber } from "../../../shared/objects/order.js";
import { ValueWriter } from "../../../shared/objects/value.js";
import type { Table } from "../table/port.js";
import { writeSentMessage } from "./formats/sent-message.js";
import { bytesOfRow, latin1Of } from "./formats/stored-object.js";
import { type ShardStateWithoutTables, snapshotFormatVersionOf, writeSnapshotHead } from "./snapshot.js";
import { writeGivenUpEffect } from "./stores/given-up-effects.js";
import { type ClientAnswersSnapshot, writeClientAnswers } from "./stores/stored-answers.js";
import { writeTask } from "./stores/task-store.js";

/** The table's prefixes, in the order in which their frames appear in a snapshot. */
const PREFIXES = ["head", "clients", "tasks", "sent", "givenUp"];
/** What LMDB and the table add to the key and the value of a record. */
const RECORD_BYTES = 27;
const NONE = { objects: { length: 0 }, rows: { length: 0 } };

/** Keeps a copy of the in-memory parts of a state machine, such as its tasks and stored answers, in a table on disk. */
export class DiskMirror {
  readonly #table: Table<string>;
  readonly #writer = new ValueWriter();
  /** The in-memory parts of the state, as they were last written to the table or loaded from the table. */
  #copied: ShardStateWithoutTables | undefined;
  /** The size of the table's records, once `snapshot` has read them. */
  recordBytes = 0;

  constructor(table: Table<string>) {
    this.#table = table;
  }

  /**
   * Yields the contents of the mirror in the format of a snapshot that has no objects and no rows. If the table is
   * empty, the snapshot header is made from `initial`.
   */
  async *snapshot(initial: ShardStateWithoutTables): AsyncGenerator<Uint8Array> {
    if (this.#table.get("head", "") === undefined)
      yield bytesOfRow(this.#frame(writeSnapshotHead, { ...initial, ...NONE }));
    for (const prefix of PREFIXES) {
      for (const key of this.#table.keys(prefix, {}, Number.POSITIVE_INFINITY)) {
        const frame = this.#table.get(prefix, key) ?? "";
        this.recordBytes += recordBytesOf(key, frame);
        yield bytesOfRow(frame);
      }
    }
  }

  /** Records that the state machine has loaded these parts from the mirror, so that only later changes are written. */
  adopt(parts: ShardStateWithoutTables): void {
    this.#copied = parts;
  }

  update(parts: ShardStateWithoutTables): void {
    const { tasks = [], sent = [], givenUp = [] } = this.#copied ?? {};
    this.#set("head", "", this.#frame(writeSnapshotHead, { ...parts, ...NONE }));
    this.#updateClients(parts);
    this.#updateList("tasks", [tasks, parts.tasks], ({ id }) => id, writeTask);
    this.#updateList("sent", [sent, parts.sent], ({ number }) => number, writeSentMessage);
    this.#updateList("givenUp", [givenUp, parts.givenUp], ({ number }) => number, writeGivenUpEffect);
    this.#copied = parts;
  }

  #updateClients(parts: ShardStateWithoutTables): void {
    const version = snapshotFormatVersionOf({ ...parts, ...NONE });
    const hasSameForm = this.#copied?.level === parts.level;
    const gone = new Map(this.#copied?.answers.map((client) => [keyOf(client), client]));
    for (const client of parts.answers) {
      const key = keyOf(client);
      const old = gone.get(key);
      gone.delete(key);
      if (hasSameForm && old !== undefined && isSame(old, client)) continue;
      this.#set(
        "clients",
        key,
        this.#frame((w) => writeClientAnswers(w, client, version), client),
      );
    }
    for (const key of gone.keys()) this.#set("clients", key, undefined);
  }

  /**
   * Writes the differences between two lists, which are both sorted by number. This relies on two facts: items are
   * never changed in place, so a changed item is a different JavaScript object; and a new item has a higher number than
   * all earlier ones.
   */
  #updateList<Item>(
    prefix: string,
    [before, after]: readonly [readonly Item[], readonly Item[]],
    numberOf: (item: Item) => number,
    write: (w: ValueWriter, item: Item) => unknown,
  ): void {
    let kept = 0;
    for (const item of before) {
      const now = after[kept];
      if (now === item) kept += 1;
      else if (now === undefined || numberOf(now) !== numberOf(item))
        this.#set(prefix, encodeSortableNumber(numberOf(item)), undefined);
      else {
        this.#set(prefix, encodeSortableNumber(numberOf(now)), this.#frame(write, now));
        kept += 1;
      }
    }
    for (const item of after.slice(kept))
      this.#set(prefix, encodeSortableNumber(numberOf(item)), this.#frame(write, item));
  }

  /** Writes a frame, or deletes it if `frame` is undefined. */
  #set(prefix: string, key: string, frame: string | undefined): void {
    this.recordBytes += recordBytesOf(key, frame) - recordBytesOf(key, this.#table.get(prefix, key));
    if (frame === undefined) this.#table.delete(prefix, key);
    else this.#table.set(prefix, key, frame);
  }

  #frame<Item>(write: (w: ValueWriter, item: Item) => unknown, item: Item): string {
    const w = this.#writer.begin("a frame");
    const start = w.beginFrame();
    write(w, item);
    w.endFrame(start);
    return latin1Of(w.since(0));
  }
}

function recordBytesOf(key: string, frame: string | undefined): number {
  return frame === undefined ? 0 : RECORD_BYTES + key.length + frame.length;
}

function keyOf({ caller, name }: ClientAnswersSnapshot): string {
  return `${caller?.length ?? "-"} ${caller ?? ""}${name}`;
}

function isSame(a: ClientAnswersSnapshot, b: ClientAnswersSnapshot): boolean {
  const hasSameAnswers = a.answers.length === b.answers.length && a.answers.every((one, at) => one === b.answers[at]);
  return hasSameAnswers && a.confirmed === b.confirmed && a.latestMs === b.latestMs && a.object === b.object;
}
