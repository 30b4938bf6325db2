/**
 * Combines the changes in an archive into the lines of an export. Neither the keyspace nor one collection needs to fit
 * into memory: each change is split into entries, which are lines of text (not Raft log entries). An external sort
 * brings the entries of an object together, with the latest entry of each row first.
 *
 * An entry is a line with the tab-separated fields `object, kind, collection, item, age, value`. JSON never contains a
 * tab. `age` is a counter that decreases with each change, so later changes sort first. Values stay in their JSON form,
 * including the tags for non-JSON types.
 */
import { crc32 } from "node:zlib";
import type { FullRecordChange } from "../../../../shared/client/objects/feed-reader.js";
import { escapeJsonForDisplay } from "../../../../shared/codec/json-text.js";
import { isObject } from "../../../../shared/kinds.js";
import { EXPORT_PAGE_LIMITS } from "../../../../shared/objects/operations.js";
import { encodeSortableNumber, type RowKey } from "../../../../shared/objects/order.js";
import type { LineSorter } from "./line-sorter.js";

/** The kinds of entries. Their values sort in the order in which `FoldedObject` must receive them. */
const KIND = { history: "0", head: "1", timer: "2", row: "3" } as const;
/**
 * The `age` of the first change. Ages count down from this value, and each line to be sorted contains the age of its
 * change. So a later change has a lower age, and sorts earlier. All ages have the same number of base-36 digits, so
 * that they sort as text.
 */
const FIRST_AGE = 36 ** 9 - 1;

/** Identifies an object by its type and key. */
export interface ObjectName {
  readonly type: string;
  readonly key: string;
}

/** How recent a change in the archive is. */
export interface ChangeRecency {
  /** True if the change comes after the mark that `--changed-after` selects. */
  readonly isLater: boolean;
  /** True if the change is in the last base directory (format.ts) that has a mark. */
  readonly isInLastBase: boolean;
}

/** Callbacks for each object while an export is built from an archive. */
export interface ArchiveExportListener {
  onExported(): void;
  /** Called for an object that has changed after `--changed-after`, but did not exist at the exported mark. */
  onAbsent(object: ObjectName): void;
}

type Present = Extract<FullRecordChange, { readonly removed: false }>;
type Head = [version: number, reset: boolean, collections: [name: string, last: number, cleared: boolean][]];

/** Combines the changes in an archive into the lines of an export. The lines hold each object's state at one mark. */
export class ArchiveExportBuilder {
  readonly #sorter: LineSorter;
  #age = FIRST_AGE;

  constructor(sorter: LineSorter) {
    this.#sorter = sorter;
  }

  /** Adds one change. Call it for all changes up to the exported mark, in order. */
  addChange(change: FullRecordChange): void {
    const add = this.#entriesOf(change);
    if (change.removed) {
      add(KIND.head, "", "", "");
      return;
    }
    const collections = Object.entries(change.collections);
    const head: Head = [
      change.version,
      change.reset,
      collections.map(([name, { last, cleared }]) => [name, last, cleared]),
    ];
    add(KIND.head, "", "", `${JSON.stringify(head)}\t${ownFields(change)}`);
    for (const name of change.timers?.deleted ?? []) add(KIND.timer, "", sortable(name), "");
    for (const timer of change.timers?.set ?? []) add(KIND.timer, "", sortable(timer.name), jsonOf(timer));
    for (const [name, { set, deleted }] of collections) {
      for (const key of deleted) add(KIND.row, name, sortable(key), "");
      for (const { key, value, version } of set)
        add(KIND.row, name, sortable(key), `${jsonOf({ key, value })}\t${version}`);
    }
  }

  /**
   * Adds one change to the history that decides which objects have changed after `--changed-after`. Call it for the
   * changes in order. Start with the base directory (format.ts) that contains the `--changed-after` time, and end at
   * the last mark.
   *
   * A `change` does not prove that its object has changed, because each base begins with a listing of all objects,
   * including unchanged ones. So the history stores a "stamp" for each `change`, and the stamps are compared later. A
   * stamp has two parts:
   * - The object's revision, which a listing does not change.
   * - A checksum of the object's state, because revisions can repeat after a restore.
   */
  addHistory(change: FullRecordChange, { isLater, isInLastBase }: ChangeRecency): void {
    const stamp = change.removed ? "" : `${change.revision} ${crc32(ownFields(change))}`;
    // Record the deletion of a timer separately, because a timer can fire without changing the object's revision.
    const endsTimer = !change.removed && (change.timers?.deleted.length ?? 0) > 0;
    this.#entriesOf(change)(KIND.history, "", "", `${stamp}\t${JSON.stringify([isLater, isInLastBase, endsTimer])}`);
  }

  *lines(onlyChanged: boolean, listener: ArchiveExportListener): Generator<string> {
    let object: FoldedObject | undefined;
    for (const line of this.#sorter.sorted()) {
      const [name = "", ...entry] = line.split("\t");
      if (object?.name !== name) {
        yield* object?.finish(listener) ?? [];
        object = new FoldedObject(name, onlyChanged);
      }
      yield* object.add(entry);
    }
    yield* object?.finish(listener) ?? [];
  }

  #entriesOf({ type, key }: ObjectName) {
    const [name, age] = [JSON.stringify([type, key]), (this.#age--).toString(36)];
    return (kind: string, collection: string, item: string, value: string): void =>
      this.#sorter.add([name, kind, collection, item, age, value].join("\t"));
  }
}

/** The rows of one collection, or the timers. */
interface Part {
  readonly last: number;
  /**
   * The `age` (a counter that is lower for later changes) of the latest change that cleared the collection. Older
   * entries are ignored.
   */
  cleared?: string;
  readonly items: string[];
  /** Number of rows or timers that were written in separate lines of the export, before the object's main line. */
  separate: number;
}

/**
 * Builds the export lines of one object from its sorted entries. If several entries describe the same thing, for
 * example the same row or timer, the newest entry arrives first.
 */
class FoldedObject {
  readonly name: string;
  #isWanted: boolean;
  /** The object's revision and state checksum at the archive's last mark, or "" if it did not exist then. */
  #lastStamp: string | undefined;
  #hasEarlierStamp = false;
  /** The object's version and JSON fields at the exported mark. Undefined if it does not exist at that mark. */
  #own: { readonly version: number; readonly fields: string } | undefined;
  /**
   * The `age` (a counter that is lower for later changes) of the latest change that removed or reset the object. Older
   * entries are ignored.
   */
  #reset: string | undefined;
  readonly #timers: Part = { last: 0, items: [], separate: 0 };
  readonly #collections = new Map<string, Part>();
  #lastItem = "";
  #heldChars = 0;

  constructor(name: string, onlyIfChanged: boolean) {
    this.name = name;
    this.#isWanted = !onlyIfChanged;
  }

  /**
   * Adds the next entry. If too many rows or timers are buffered, returns them as separate lines, which precede the
   * object's main line.
   */
  add([kind, collection = "", item, age = "", value = "", extra = ""]: readonly string[]): string[] {
    if (kind === KIND.history) this.#addHistory(value, JSON.parse(extra));
    else if (!this.#isChosen() || age > (this.#reset ?? age)) return [];
    else if (kind === KIND.head) this.#addHead(age, value, extra);
    else if (this.#lastItem !== `${collection} ${item}`) {
      this.#lastItem = `${collection} ${item}`;
      const part = kind === KIND.timer ? this.#timers : this.#collections.get(collection);
      if (part === undefined || value === "" || age > (part.cleared ?? age)) return [];
      const hasOtherVersion = kind === KIND.row && Number(extra) !== this.#own?.version;
      part.items.push(hasOtherVersion ? `${value.slice(0, -1)},"version":${extra}}` : value);
      this.#heldChars += value.length;
    }
    return this.#heldChars < EXPORT_PAGE_LIMITS.bytes ? [] : this.#separateLines(() => true);
  }

  finish(listener: ArchiveExportListener): string[] {
    if (!this.#isChosen()) return [];
    if (this.#own === undefined) {
      if (this.#lastStamp !== undefined) listener.onAbsent(this.#objectName());
      return [];
    }
    listener.onExported();
    const before = this.#separateLines(({ separate }) => separate > 0);
    const { items: timers, separate: separateTimers } = this.#timers;
    const parts = [...this.#collections].sort(([a], [b]) => (a < b ? -1 : 1));
    const collections = parts.map(
      ([name, { last, items }]) => `${JSON.stringify(name)}:{"last":${last},"rows":[${items}]}`,
    );
    const counts = parts.flatMap(([name, { separate }]) => (separate > 0 ? `${JSON.stringify(name)}:${separate}` : []));
    const fields = [
      this.#own.fields,
      timers.length > 0 && `"timers":[${timers}]`,
      collections.length > 0 && `"collections":{${collections}}`,
      counts.length > 0 && `"separateRows":{${counts}}`,
      separateTimers > 0 && `"separateTimers":${separateTimers}`,
    ];
    return [...before, this.#line(fields.filter(Boolean).join())];
  }

  /**
   * True if the object belongs in the export.
   *
   * With `--changed-after`, an object that was created after that time counts as changed too. `#isWanted` can miss such
   * an object, because its history may have no two entries that differ. So the condition after `||` checks that the
   * object has no entry from before that time, and exists at the archive's last mark.
   */
  #isChosen(): boolean {
    return this.#isWanted || (!this.#hasEarlierStamp && Boolean(this.#lastStamp));
  }

  #addHistory(stamp: string, [isLater, isInLastBase, endsTimer]: readonly boolean[]): void {
    if (this.#hasEarlierStamp) return;
    // Entries arrive newest first. If the newest entry is not in the last base directory, the object no longer exists,
    // because each base begins with a listing of all objects. This is the only sign of a removal that happened between
    // two bases: neither base records such a removal.
    this.#lastStamp ??= isInLastBase ? stamp : "";
    this.#isWanted ||= stamp !== this.#lastStamp || Boolean(isLater && endsTimer);
    this.#hasEarlierStamp = !isLater;
  }

  #addHead(age: string, head: string, fields: string): void {
    if (head === "") {
      this.#reset = age;
      return;
    }
    const [version, reset, collections]: Head = JSON.parse(head);
    this.#own ??= { version, fields };
    if (reset) this.#reset = age;
    for (const [name, last, cleared] of collections) {
      const part = this.#collections.getOrInsert(name, { last, items: [], separate: 0 });
      if (cleared) part.cleared ??= age;
    }
  }

  #separateLines(isSeparate: (part: Part) => boolean): string[] {
    this.#heldChars = 0;
    return [["", this.#timers] as const, ...this.#collections].flatMap(([name, part]) => {
      if (part.items.length === 0 || !isSeparate(part)) return [];
      part.separate += part.items.length;
      const field = part === this.#timers ? '"timers"' : `"collection":${JSON.stringify(name)},"rows"`;
      return this.#line(`${field}:[${part.items.splice(0)}]`);
    });
  }

  #objectName(): ObjectName {
    const [type, key] = JSON.parse(this.name);
    return { type, key };
  }

  #line(fields: string): string {
    return escapeJsonForDisplay(`${JSON.stringify(this.#objectName()).slice(0, -1)},${fields}}\n`);
  }
}

/**
 * Returns the JSON of the object's state and of the other fields that every change repeats in full, unlike rows and
 * timers. The JSON lacks the enclosing braces.
 */
function ownFields({ version, state, wakeAt, wakeVersion, wakeSeed, expireAt }: Present): string {
  return jsonOf({ version, state, wakeAt, wakeVersion, wakeSeed, expireAt }).slice(1, -1);
}

/**
 * Encodes a row key as a string without tabs or line feeds. The strings sort in the same order as the keys do in their
 * collection.
 */
function sortable(key: RowKey): string {
  if (typeof key === "number") return `n${Buffer.from(encodeSortableNumber(key), "latin1").toString("hex")}`;
  return `s${key.replace(/[^!-\uffff]/g, (low) => ` ${low.charCodeAt(0).toString(36)}`)}`;
}

/** Like JSON.stringify, but preserves -0, which JSON.stringify would write as 0. */
function jsonOf(value: unknown): string {
  if (!hasMinusZero(value)) return JSON.stringify(value);
  if (typeof value === "number") return "-0";
  if (Array.isArray(value)) return `[${value.map(jsonOf)}]`;
  const entries = Object.entries(Object(value)).filter(([, item]) => item !== undefined);
  return `{${entries.map(([name, item]) => `${JSON.stringify(name)}:${jsonOf(item)}`)}}`;
}

function hasMinusZero(value: unknown): boolean {
  return isObject(value) ? Object.values(value).some(hasMinusZero) : Object.is(value, -0);
}
