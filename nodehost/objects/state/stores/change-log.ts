/**
 * The change log of a shard: which objects, rows and timers have changed, without their values
 * (docs/internals/change-log.md). It is a stream of items, and a position in it is a byte offset.
 *
 * The stream is stored in two places:
 * - The newest items (the "tail") stay in memory, so most Raft entries touch no table. A snapshot has them in its
 *   header, as part of the `ChangeLogHead`.
 * - Older items are in segments, each of which is a row in the table of rows.
 *
 * In the formats below, "entry" is the Raft entry that turns the change log on, "head" is the `ChangeLogHead`, and
 * "bound" is the change log's size limit. An arrow separates a row's key from its value.
 *
 *   entry    varint bound in bytes (0 turns the log off), varint time, text nonce that differs each time
 *   head     varints: id, Raft index of the entry, bound, first offset, time of that offset, offset of the tail,
 *            checksum; then the bytes of the tail
 *   segment  under the prefix `changes`: "c", Raft index of the entry, offset of the segment's end, time → items
 *   item     u8 kind; for `Checksum` a u32; otherwise text type and text key, and for all kinds but `State` also a text
 *            name, a varint count and texts of keys
 *
 * Invariants:
 * - No item spans two segments.
 * - The items that a Raft entry adds begin with a checksum of all earlier Raft entries that have added items. So two
 *   change logs with the same checksum at an offset have the same history up to that offset.
 * - A segment is trimmed only if the log has grown by more than the bound since the end of that segment.
 */
import { crc32 } from "node:zlib";
import { defined } from "../../../../shared/assert.js";
import { EMPTY_LIST } from "../../../../shared/collections/lazy-list.js";
import {
  decodeSortableNumber,
  encodeSortableNumber,
  prependPrefixToRange,
  SORTABLE_NUMBER_CHARS,
} from "../../../../shared/objects/order.js";
import { ValueReader, ValueWriter } from "../../../../shared/objects/value.js";
import type { Table } from "../../table/port.js";
import { blob, type Infer, record, texts, varint } from "../formats/codecs.js";
import { beginEntry, EntryKind } from "../formats/entry.js";
import { type DecodedOutcome, StateChangeKind } from "../formats/outcome.js";
import { bytesOfRow, latin1Of, type StoredObject } from "../formats/stored-object.js";
import { TaskKind } from "../formats/task.js";
import type { Task } from "./task-store.js";

/** The prefix in the table of rows under which the segments of the change log are stored. */
export const CHANGE_LOG_PREFIX = "changes";

/** Segment size and trimming limits. All replicas must apply an entry alike, so these must never change. */
const SEGMENT = { bytesMax: 4096, shareOfBound: 1 / 16, trimmedPerStep: 2048 };
const ITEM_KEYS_MAX = 64;

/** The kinds of items in the change log. These numbers are stored, so they must not change. */
export const ChangeLogItemKind = {
  Checksum: 0,
  /** The object was written or removed. */
  State: 1,
  /** The object was removed or replaced: it has lost its timers, and the collections that `keys` names. */
  Reset: 2,
  /** All rows of the collection `name` were removed. */
  Cleared: 3,
  /**
   * An import has replaced the collection's rows with rows that it uploaded in earlier entries. The new rows are too
   * many to list in the change log.
   */
  Staged: 4,
  /** The rows that `keys` names were set or deleted in the collection. */
  Rows: 5,
  /** The alarm, or the timers that `keys` names, were set or have ended. */
  Timers: 6,
} as const;

type ObjectName = Pick<StoredObject, "type" | "key">;

/** One decoded item of the change log. `kind` is a `ChangeLogItemKind`. */
export interface ChangeLogItem extends ObjectName {
  readonly kind: number;
  readonly name: string;
  /** Each key occurs once. */
  readonly keys: readonly string[];
  /** The offset after the item. */
  readonly end: number;
}

/** The part of a change log that is stored in the snapshot header: its settings, offsets and newest items. */
export const ChangeLogHead = record({
  /**
   * Identifies the change log. It differs between the logs of different shards, and changes each time that a log is
   * turned on. The children of a split inherit the id of their parent's log.
   */
  id: varint,
  bornIndex: varint,
  bytesMax: varint,
  /** The byte offset from which the log is complete. Older changes may be trimmed. */
  start: varint,
  /** The time from which the log is complete. */
  sinceMs: varint,
  tailStart: varint,
  checksum: varint,
  tail: blob,
});
export type ChangeLogHead = Infer<typeof ChangeLogHead>;

/** The change log of one shard: a record of which objects, rows and timers have changed, for the change feed. */
export class ChangeLog {
  readonly id: number;
  /** The common prefix of the row keys of this log's segments. */
  readonly keyStart: string;
  bytesMax: number;
  start: number;
  sinceMs: number;
  checksum: number;
  readonly #bornIndex: number;
  readonly #rows: Table<string>;
  readonly #time: () => number;
  readonly #tail = new ValueWriter();
  #tailStart: number;
  /** True once the Raft entry that is being applied has added an item. */
  #isInEntry = false;

  /** `time` is the committed time of the shard. */
  constructor(head: ChangeLogHead, rows: Table<string>, time: () => number) {
    this.id = head.id;
    this.keyStart = `c${encodeSortableNumber(head.bornIndex)}`;
    this.bytesMax = head.bytesMax;
    this.start = head.start;
    this.sinceMs = head.sinceMs;
    this.checksum = head.checksum;
    this.#bornIndex = head.bornIndex;
    this.#rows = rows;
    this.#time = time;
    this.#tail.raw(head.tail);
    this.#tailStart = head.tailStart;
  }

  get end(): number {
    return this.#tailStart + this.#tail.length;
  }

  head(): ChangeLogHead {
    const { id, bytesMax, start, sinceMs, checksum } = this;
    const tail = { tailStart: this.#tailStart, tail: this.#tail.take() };
    return { id, bornIndex: this.#bornIndex, bytesMax, start, sinceMs, checksum, ...tail };
  }

  /** Records an outcome that was applied. `before` is the object on which it ran. */
  addOutcome(outcome: DecodedOutcome, before: StoredObject | undefined): void {
    const { stateChange, data, alarmMs, taskChanges } = outcome;
    if (stateChange === StateChangeKind.Removed) {
      this.addRemoval(before);
      return;
    }
    if (stateChange !== StateChangeKind.None) {
      const collections = data?.collections ?? EMPTY_LIST;
      if (data?.isReset === true) this.addRemoval(before);
      if (collections.length === 0) this.#add(ChangeLogItemKind.State, outcome);
      for (const { name, isCleared, staged, rows } of collections) {
        if (staged !== undefined) this.#add(ChangeLogItemKind.Staged, outcome, name);
        else if (isCleared) this.#add(ChangeLogItemKind.Cleared, outcome, name);
        const keys = rows.map(([key]) => key);
        this.#addKeys(ChangeLogItemKind.Rows, outcome, name, keys);
      }
    }
    const labels = taskChanges?.flatMap(({ kind, label }) => (kind === TaskKind.Effect ? [] : label)) ?? EMPTY_LIST;
    if (labels.length > 0 || alarmMs !== undefined) this.#addKeys(ChangeLogItemKind.Timers, outcome, "", labels);
  }

  addRemoval(stored: StoredObject | undefined): void {
    const names = stored?.refs?.collections.map(({ name }) => name);
    if (stored !== undefined) this.#add(ChangeLogItemKind.Reset, stored, "", names);
  }

  /** Records a task that has ended or was rescheduled. Messages and effects are not logged. */
  addTask(task: Task | undefined): void {
    if (task?.kind === TaskKind.Timer) this.#add(ChangeLogItemKind.Timers, task, "", [task.label]);
    else if (task?.kind === TaskKind.Alarm || task?.kind === TaskKind.Expiry) this.#add(ChangeLogItemKind.Timers, task);
  }

  /** Must be called after each applied Raft entry. If the entry has logged a change, adds the entry to the checksum. */
  endEntry(entry: Uint8Array): void {
    if (this.#isInEntry) this.checksum = crc32(entry, this.checksum);
    this.#isInEntry = false;
  }

  resize(bytesMax: number): void {
    this.bytesMax = bytesMax;
    this.#trim();
  }

  /**
   * Returns the checksum that the log had when `offset` was its end. Returns undefined if `offset` was never the end of
   * the log. The offset must not have been trimmed.
   */
  checksumAt(offset: number): number | undefined {
    if (offset >= this.end) return offset === this.end ? this.checksum : undefined;
    const { r, start } = this.#segmentAt(offset);
    // A reader's offset may date from when the log had different items, for example from before a restore. It may then
    // point into the middle of an item. To detect that, walk item by item from the start of the segment.
    while (start + r.offset < offset) readItem(r, start);
    return start + r.offset === offset && r.u8() === ChangeLogItemKind.Checksum ? readChecksum(r) : undefined;
  }

  /**
   * Yields the items from the offset `first` on. That offset must not have been trimmed from the log. No Raft entry may
   * be applied during the iteration.
   */
  *itemsFrom(first: number): Iterable<ChangeLogItem> {
    for (let offset = first; offset < this.end;) {
      const { r, start } = this.#segmentAt(offset);
      for (r.seek(offset - start); !r.isAtEnd;) {
        const item = readItem(r, start);
        if (item !== undefined) yield item;
      }
      offset = start + r.offset;
    }
  }

  #segmentAt(offset: number): { readonly r: ValueReader; readonly start: number } {
    if (offset >= this.#tailStart) return { r: new ValueReader(this.#tail.since(0)), start: this.#tailStart };
    const [found] = this.#rows.keys(
      CHANGE_LOG_PREFIX,
      prependPrefixToRange(this.keyStart, { from: encodeSortableNumber(offset + 1) }),
      1,
    );
    const key = defined(found, "the key of a segment of the change log");
    const bytes = bytesOfRow(defined(this.#rows.get(CHANGE_LOG_PREFIX, key), "a segment of the change log"));
    return { r: new ValueReader(bytes), start: decodeSortableNumber(key, this.keyStart.length) - bytes.length };
  }

  /** Adds the keys in items of at most `ITEM_KEYS_MAX` keys each. If there are no keys, it still adds one item. */
  #addKeys(kind: number, object: ObjectName, name: string, given: readonly string[]): void {
    const keys = given.length > 1 ? [...new Set(given)] : given;
    for (let at = 0; at === 0 || at < keys.length; at += ITEM_KEYS_MAX) {
      this.#add(kind, object, name, keys.slice(at, at + ITEM_KEYS_MAX));
    }
  }

  #add(kind: number, { type, key }: ObjectName, name = "", keys: readonly string[] = EMPTY_LIST): void {
    const tail = this.#tail;
    if (!this.#isInEntry) writeChecksum(tail.u8(ChangeLogItemKind.Checksum), this.checksum);
    this.#isInEntry = true;
    tail.u8(kind).text(type).text(key);
    if (kind !== ChangeLogItemKind.State) texts.write(tail.text(name), keys);
    if (tail.length < Math.min(SEGMENT.bytesMax, SEGMENT.shareOfBound * this.bytesMax)) return;
    this.#rows.set(
      CHANGE_LOG_PREFIX,
      this.keyStart + encodeSortableNumber(this.end) + encodeSortableNumber(this.#time()),
      latin1Of(tail.since(0)),
    );
    this.#tailStart = this.end;
    tail.cut(0);
    this.#trim();
  }

  /**
   * Deletes the oldest segments, but only those that end more than `bytesMax` before the end of the change log. A
   * segment's key contains its end offset and its time, so `start` and `sinceMs` are updated without reading any
   * segment.
   */
  #trim(): void {
    const keptFrom = this.end - this.bytesMax;
    if (keptFrom <= this.start) return;
    const range = prependPrefixToRange(this.keyStart, {
      from: encodeSortableNumber(this.start + 1),
      to: encodeSortableNumber(keptFrom),
    });
    for (const key of this.#rows.keys(CHANGE_LOG_PREFIX, range, SEGMENT.trimmedPerStep)) {
      this.#rows.delete(CHANGE_LOG_PREFIX, key);
      this.start = decodeSortableNumber(key, this.keyStart.length);
      this.sinceMs = Math.max(this.sinceMs, decodeSortableNumber(key, this.keyStart.length + SORTABLE_NUMBER_CHARS));
    }
  }
}

/**
 * Writes a checksum as exactly four bytes. A varint's length varies with its value, so the offsets of later items would
 * depend on the checksum, and not only on what has changed.
 */
function writeChecksum(w: ValueWriter, checksum: number): void {
  for (let shift = 0; shift < 32; shift += 8) w.u8((checksum >>> shift) & 0xff);
}

function readChecksum(r: ValueReader): number {
  return (r.u8() | (r.u8() << 8) | (r.u8() << 16) | (r.u8() << 24)) >>> 0;
}

/** Reads one item, or skips a checksum and returns undefined. `start` is the log offset at which `r`'s input begins. */
function readItem(r: ValueReader, start: number): ChangeLogItem | undefined {
  const kind = r.u8();
  if (kind === ChangeLogItemKind.Checksum) return void readChecksum(r);
  const [type, key] = [r.text(), r.text()];
  const name = kind === ChangeLogItemKind.State ? "" : r.text();
  return {
    kind,
    type,
    key,
    name,
    keys: kind === ChangeLogItemKind.State ? EMPTY_LIST : texts.read(r),
    end: start + r.offset,
  };
}

/** Builds the log entry that turns the change log on, or sets its size limit. A `bytesMax` of 0 turns it off. */
export function encodeChangeLogSizeEntry(bytesMax: number, timeMs: number, nonce: string): Uint8Array {
  return beginEntry(EntryKind.ChangeLog).varint(bytesMax).varint(timeMs).text(nonce).finish();
}

/**
 * Decodes an entry that turns the change log on or off, or resizes it. Returns the head of the new, empty log that the
 * entry would create in a shard that has no change log.
 */
export function readChangeLogSizeEntry(r: ValueReader, bornIndex: number): ChangeLogHead {
  const [bytesMax, sinceMs, nonce] = [r.varint(), r.varint(), r.text()];
  r.end();
  const id = crc32(`${bornIndex} ${nonce}`);
  return { id, bornIndex, bytesMax, start: 0, sinceMs, tailStart: 0, checksum: id, tail: new Uint8Array(0) };
}
