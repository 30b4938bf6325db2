/**
 * Collects one page of the change feed, from two sources:
 * - The change log. Its items only say what has changed, so the page looks up the current values for each item.
 * - Then the initial listing, which gives a new reader all existing objects over a series of pages. A release
 *   may start another listing, of the types whose format has changed (feed-formats.ts).
 *
 * Invariants:
 * - A page is built in one synchronous step, so all its values belong to one log index.
 * - Each page makes progress.
 * - A change is delivered even if the listing has not reached its object yet. The reader may have that object already:
 *   it may have listed further, and then gone back to an older cursor.
 */

import { hashKeyToSlot } from "../../../shared/codec/slots.js";
import { OpError } from "../../../shared/errors.js";
import type { ChangesRequest } from "../../../shared/objects/changes.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import {
  type BacklogPart,
  FEED_PAGE_BYTES,
  type FeedBacklogAnswerFields,
} from "../../../shared/objects/feed-backlog.js";
import {
  type EncodedChange,
  type EncodedRow,
  type EncodedTimer,
  maxEncodedRowBytes,
  maxEncodedTimerBytes,
} from "../../../shared/objects/operations.js";
import { decodeRowKey, successorKey } from "../../../shared/objects/order.js";
import { EXACT_ENCODING, encodeWith, type PlainObjectOrArray } from "../../../shared/objects/value.js";
import { shardSupports } from "../../../shared/types/features.js";
import type { AppInvoker } from "../commands/app-invoker.js";
import { hasCollectionMigration } from "../releases/row-migration.js";
import type { RunnerElection } from "../releases/runner-election.js";
import { DELETED_FIELDS_KEY, exportedStateOf } from "../state/formats/shapes.js";
import {
  bytesOfRow,
  collectionMetadataOf,
  fallbackTypeVersionOf,
  type StoredObject,
  valueOfRow,
  versionOfRow,
} from "../state/formats/stored-object.js";
import { EXPIRY_TIMER_LABEL } from "../state/formats/task.js";
import type { BaseObjectMachine } from "../state/machine.js";
import { type ChangeLog, type ChangeLogItem, ChangeLogItemKind } from "../state/stores/change-log.js";
import { type Fingerprint, fingerprintOf } from "../state/stores/feed-fingerprints.js";
import { objectIdOf } from "../state/stores/task-store.js";
import {
  exportedDueTimeOf,
  readTimerPage,
  timerOfTask,
  toEncodedTimer,
  toExportedAlarmFields,
} from "../transfers/timer-transfer.js";
import type { FeedFormat, FeedProgress, InitialListingPosition } from "./feed-position.js";

/** A page ends when it reaches any of these limits, so that it blocks the event loop for only a few milliseconds. */
export const FEED_PAGE_LIMITS = { objects: 500, keys: 2_000, bytes: FEED_PAGE_BYTES, logBytes: 256 * 1024 } as const;
/**
 * An object's data is delivered in "parts": one for each collection, named after that collection, and one for the
 * timers. This is the name of the timers' part. No collection can have this name.
 */
const TIMERS = "";
const SCANNED_KEYS = 256;

type ObjectName = Pick<StoredObject, "type" | "key">;
type Item = Omit<ChangeLogItem, "end">;

/**
 * The changes that the page has collected for one existing object. An undefined value stands for a deleted row or
 * timer.
 */
interface Draft {
  readonly stored: StoredObject;
  /** The definition that converts the object's state and rows. Undefined if they are delivered as stored. */
  readonly definition: ObjectDefinition | undefined;
  readonly state: Uint8Array;
  reset: boolean;
  readonly collections: Map<string, { readonly cleared: boolean; readonly rows: Map<string, EncodedRow | undefined> }>;
  readonly timers: Map<string, EncodedTimer | undefined>;
}

/** The parts of a replica that `FeedPageBuilder` uses. */
interface FeedPageDeps {
  readonly application: Pick<AppInvoker, "feedStateOf" | "migratedRow">;
  readonly election: Pick<RunnerElection, "isRunner">;
}

/** True if the reader wants states and rows as they are stored, as an archive does. */
export function isRawFeed({ asRecords, migrates }: ChangesRequest): boolean {
  return asRecords && migrates !== true;
}

/** Collects one page of a shard's change feed: changed objects, and then objects of the initial listing. */
export class FeedPageBuilder {
  /** By type, the fingerprints of the page's migrated values that the shard lacks. They must be stored before delivery. */
  readonly fingerprints = new Map<string, Fingerprint[]>();
  readonly #machine: BaseObjectMachine;
  readonly #request: ChangesRequest;
  readonly #deps: FeedPageDeps;
  readonly #drafts = new Map<string, Draft>();
  readonly #removed = new Map<string, ObjectName>();
  #bytesMax: number;
  #stateBytes = 0;
  /** The size of the rows and timers in the page. */
  #rowBytes = 0;
  #keys = 0;

  constructor(machine: BaseObjectMachine, request: ChangesRequest, deps: FeedPageDeps) {
    this.#deps = deps;
    this.#machine = machine;
    this.#request = request;
    this.#bytesMax = FEED_PAGE_LIMITS.bytes * (request.scale ?? 1);
  }

  /**
   * Adds the current values for as many items of the reader's backlog as fit. The backlog consists of the items that a
   * lagging reader has collected, without their values, by scanning ahead in the change log.
   *
   * Returns undefined if the backlog is now delivered completely. Otherwise it returns how far the delivery got:
   * `count` is the number of completely delivered items, and `afterKey` is the position within the next item.
   */
  addBacklog({ items, restOffset, end }: BacklogPart): FeedBacklogAnswerFields["delivered"] {
    for (const [count, item] of items.entries()) {
      if (!this.wants(item)) continue;
      if (!this.#hasSpaceFor(item)) return { count, afterKey: item.afterKey };
      const afterKey = this.#addItem(item, item.afterKey);
      if (afterKey !== undefined) return { count, afterKey };
    }
    return restOffset === end ? undefined : { count: items.length, afterKey: undefined };
  }

  /**
   * Fills the page from the change log, and then from the initial listing of all objects. The log comes first.
   * Otherwise the reader would fall behind during a long listing, and the log would drop items that the reader still
   * needs.
   */
  fill(log: Pick<ChangeLog, "itemsFrom">, from: FeedProgress): FeedProgress {
    const { listing } = from;
    let { offset, afterKey } = from;
    for (const item of log.itemsFrom(offset)) {
      if (offset - from.offset >= FEED_PAGE_LIMITS.logBytes) return { offset, afterKey, listing };
      if (this.wants(item)) {
        if (!this.#hasSpaceFor(item)) return { offset, afterKey, listing };
        afterKey = this.#addItem(item, afterKey);
        if (afterKey !== undefined) return { offset, afterKey, listing };
      }
      [offset, afterKey] = [item.end, undefined];
    }
    // Reset the byte counts, so that the listing has a budget of its own. Otherwise objects that change constantly
    // could fill every page, and the listing would never advance.
    [this.#bytesMax, this.#stateBytes, this.#rowBytes] = [FEED_PAGE_LIMITS.bytes, 0, 0];
    return { offset, afterKey, listing: listing && this.#list(listing, from.formats) };
  }

  wants({ kind, type, key }: Item): boolean {
    const { firstSlot, lastSlot, asRecords } = this.#request;
    if (!this.#wantsType(type) || (kind === ChangeLogItemKind.Timers && !asRecords)) return false;
    const slot = hashKeyToSlot(key);
    return firstSlot <= slot && slot <= lastSlot;
  }

  changes(): EncodedChange[] {
    const revision = this.#machine.index;
    const removed = Array.from(this.#removed.values(), ({ type, key }) => ({
      type,
      key,
      revision,
      removed: true as const,
    }));
    return [...removed, ...Array.from(this.#drafts.values(), (draft) => this.#changeOf(draft))];
  }

  get #isFull(): boolean {
    const objects = this.#drafts.size + this.#removed.size;
    return (
      objects >= FEED_PAGE_LIMITS.objects || this.#isFullOfRows || this.#stateBytes + this.#rowBytes >= this.#bytesMax
    );
  }

  /**
   * True if the page has no space for more collection rows or timers. A page can be `#isFull` before that. It then
   * takes no new objects, but still takes rows and timers of the objects that it already has. Leaving those to another
   * page would make that page repeat the objects' states.
   */
  get #isFullOfRows(): boolean {
    return this.#keys >= FEED_PAGE_LIMITS.keys || this.#rowBytes >= this.#bytesMax;
  }

  #hasSpaceFor(item: Item): boolean {
    if (!this.#isFull) return true;
    return this.#drafts.has(objectIdOf(item)) && (item.kind === ChangeLogItemKind.State || !this.#isFullOfRows);
  }

  #wantsType(type: string): boolean {
    return this.#request.types?.includes(type) ?? true;
  }

  /**
   * Adds the current values for one item of the change log. Returns the last added key if only part of the item fits.
   */
  #addItem(item: Item, afterKey: string | undefined): string | undefined {
    const { kind, name, keys } = item;
    const draft = this.#draftOf(item);
    if (draft === undefined) {
      if (kind !== ChangeLogItemKind.Timers) this.#removed.set(objectIdOf(item), item);
    } else if (kind === ChangeLogItemKind.Reset) this.#reset(draft, keys);
    else if (kind === ChangeLogItemKind.Cleared) this.#clear(draft, name);
    else if (kind === ChangeLogItemKind.Staged) return this.#addPart(draft, name, afterKey);
    else if (kind !== ChangeLogItemKind.State)
      return this.#addKeys(draft, name, afterKey === undefined ? keys : keys.slice(keys.indexOf(afterKey) + 1));
    return undefined;
  }

  /** Adds the next objects of the initial listing. Returns where the listing continues, or undefined at its end. */
  #list(from: InitialListingPosition, formats: readonly FeedFormat[] | undefined): InitialListingPosition | undefined {
    if (this.#isFull) return from;
    let last = from.part === undefined ? from : this.#addObject(from);
    const listed = formats?.flatMap(({ type, isListed }) => (isListed ? type : [])) ?? this.#machine.counts().keys();
    const types = [...listed].filter((type) => type >= from.type && this.#wantsType(type));
    for (const type of types.sort()) {
      // Ask for one more key than a page can hold. If the type has more objects than fit, the loop then returns early.
      // So a loop that runs to its end has seen all objects of the type.
      for (const key of this.#machine.keys(
        type,
        type === from.type ? from.key : undefined,
        FEED_PAGE_LIMITS.objects + 1,
      )) {
        if (this.#isFull) return last;
        last = this.#addObject({ type, key });
      }
    }
    return last.part === undefined ? undefined : last;
  }

  #addObject({ type, key, part: first, afterKey: firstKey }: InitialListingPosition): InitialListingPosition {
    const draft = this.#wantsType(type) ? this.#draftOf({ type, key }) : undefined;
    if (draft === undefined) return { type, key };
    if (first === undefined) draft.reset = true;
    const names = draft.stored.refs?.collections.map(({ name }) => name).sort() ?? [];
    const parts = (this.#request.asRecords ? [TIMERS, ...names] : names).filter((part) => part >= (first ?? ""));
    for (const part of parts) {
      if (this.#isFullOfRows && part !== parts[0]) return { type, key, part };
      const afterKey = this.#addPart(draft, part, part === first ? firstKey : undefined);
      if (afterKey !== undefined) return { type, key, part, afterKey };
    }
    return { type, key };
  }

  #draftOf(object: ObjectName): Draft | undefined {
    const known = this.#drafts.get(objectIdOf(object));
    const stored = known === undefined ? this.#machine.find(object.type, object.key) : undefined;
    if (stored === undefined) return known;
    const definition = this.#definitionFor(stored);
    const state = encodeWith(this.#stateOf(stored, definition), "state", EXACT_ENCODING);
    if (definition?.migrate !== undefined && stored.version < definition.version) {
      const input = { version: stored.version, bytes: encodeWith(stored.state, "state", EXACT_ENCODING) };
      this.#addFingerprint(stored, fingerprintOf({ key: stored.key, collection: "", row: "" }, input, state));
    }
    this.#stateBytes += state.length + stored.key.length;
    const draft = { stored, definition, state, reset: false, collections: new Map(), timers: new Map() };
    this.#drafts.set(objectIdOf(object), draft);
    return draft;
  }

  #addFingerprint({ type }: StoredObject, fingerprint: Fingerprint): void {
    const { level, data } = this.#machine;
    if (shardSupports(level, "feedFingerprints") && !data.fingerprints.has(type, fingerprint))
      this.fingerprints.getOrInsert(type, []).push(fingerprint);
  }

  #stateOf(stored: StoredObject, definition: ObjectDefinition | undefined): PlainObjectOrArray {
    const { shapes } = this.#machine;
    if (definition !== undefined) return this.#deps.application.feedStateOf(definition, stored, shapes);
    if (isRawFeed(this.#request)) return exportedStateOf(stored, shapes);
    // Only an archive needs the list of deleted fields.
    if (Array.isArray(stored.state)) return stored.state;
    const { [DELETED_FIELDS_KEY]: _, ...state } = stored.state;
    return state;
  }

  /**
   * Returns the definition that converts an object. An object that is too new is left to another replica. If it is too
   * new for the runner, as after a rollback, the reader gets it as stored, with its higher version.
   */
  #definitionFor(stored: StoredObject): ObjectDefinition | undefined {
    const definition = isRawFeed(this.#request) ? undefined : this.#machine.definitions.get(stored.type);
    if (definition === undefined || stored.version <= definition.version) return definition;
    if (this.#machine.highestVersion(stored.type) >= stored.version && !this.#deps.election.isRunner) {
      // The client keeps asking after this error, so the reader also outlasts a moment in which the shard has no runner.
      throw new OpError(
        "DL_ERR_SHARD_NOT_READY",
        `this host's code cannot read version ${stored.version} of ${stored.type}`,
      );
    }
    return undefined;
  }

  /**
   * Marks the object as reset: it was removed or replaced, and has lost its timers and the collections `names`. The
   * rows and timers that are already in the page hold current values, so they stay valid.
   */
  #reset(draft: Draft, names: readonly string[]): void {
    draft.reset = true;
    for (const name of names) this.#clear(draft, name);
  }

  #clear({ collections }: Draft, name: string): void {
    if (!collections.has(name)) this.#keys += 1;
    collections.set(name, { cleared: true, rows: collections.get(name)?.rows ?? new Map() });
  }

  /** Adds all rows of a collection, or all timers. */
  #addPart(draft: Draft, part: string, afterKey: string | undefined): string | undefined {
    if (afterKey === undefined && part !== TIMERS) this.#clear(draft, part);
    return this.#addKeys(draft, part, this.#keysOf(draft.stored, part, afterKey));
  }

  *#keysOf(stored: StoredObject, part: string, afterKey: string | undefined): Iterable<string> {
    const head = collectionMetadataOf(stored, part);
    const next = (after: string | undefined): string[] => {
      if (part === TIMERS) return readTimerPage(this.#machine, stored, { after }).timers.map(({ name }) => name);
      const range = { from: after === undefined ? "" : successorKey(after) };
      return head === undefined ? [] : this.#machine.data.rowKeys(head.id, range, SCANNED_KEYS);
    };
    for (let keys = next(afterKey); keys.length > 0; keys = next(keys.at(-1))) yield* keys;
  }

  /**
   * Adds the rows or timers with these keys. The first key is added even to a full page. If the page fills up before
   * the keys end, returns the last added key. Returns undefined if all keys fit.
   */
  #addKeys(draft: Draft, part: string, keys: Iterable<string>): string | undefined {
    const { stored, collections, timers } = draft;
    if (part !== TIMERS && !collections.has(part)) collections.set(part, { cleared: false, rows: new Map() });
    const rows = collections.get(part)?.rows;
    let last: string | undefined;
    for (const key of keys) {
      if (last !== undefined && this.#isFullOfRows) return last;
      last = key;
      if ((rows ?? timers).has(key)) continue;
      this.#keys += 1;
      this.#rowBytes += 3 * key.length;
      if (rows !== undefined) rows.set(key, this.#readRow(draft, part, key));
      else if (key !== EXPIRY_TIMER_LABEL) timers.set(key, this.#readTimer(stored, key));
    }
    return undefined;
  }

  #readRow({ stored, definition }: Draft, name: string, key: string): EncodedRow | undefined {
    const head = collectionMetadataOf(stored, name);
    const text = head && this.#machine.data.row(head.id, key);
    if (text === undefined) return undefined;
    const [rowKey, bytes] = [decodeRowKey(key), bytesOfRow(valueOfRow(text))];
    const from = versionOfRow(text, fallbackTypeVersionOf(stored));
    let row: EncodedRow = [rowKey, bytes, from];
    if (definition !== undefined && from < definition.version && hasCollectionMigration(definition, name)) {
      const owner = { type: stored.type, key: stored.key, collection: name };
      const migrated = this.#deps.application.migratedRow(definition, owner, { key: rowKey, bytes, from });
      this.#addFingerprint(stored, fingerprintOf({ ...owner, row: key }, { version: from, bytes }, migrated));
      row = [rowKey, migrated, definition.version];
    }
    this.#rowBytes += maxEncodedRowBytes(row);
    return row;
  }

  #readTimer(stored: StoredObject, label: string): EncodedTimer | undefined {
    const incarnation = stored.refs?.incarnation ?? 0;
    if (incarnation === 0) return undefined;
    const task = this.#machine.tasks.timerOf(incarnation, label);
    const found = task === undefined ? this.#machine.data.timers.get(incarnation, label) : timerOfTask(task);
    const timer = found && toEncodedTimer(found, stored);
    if (timer !== undefined) this.#rowBytes += maxEncodedTimerBytes(timer);
    return timer;
  }

  #changeOf({ stored, definition, state, reset, timers, collections: changed }: Draft): EncodedChange {
    const { type, key, revision } = stored;
    const { version } = definition?.migrate === undefined ? stored : definition;
    const { asRecords } = this.#request;
    const collections = [...changed].flatMap(([name, { cleared, rows }]) => {
      const { set, deleted } = setAndDeleted(rows);
      const change = { name, cleared, set, deleted: deleted.map(decodeRowKey) };
      const last = collectionMetadataOf(stored, name)?.last;
      // With `asRecords`, omit a collection that no longer exists. The reader removes that collection anyway when it
      // gets a change of this object with `reset` set.
      return asRecords ? (last === undefined ? [] : { ...change, last }) : change;
    });
    const change = { type, key, revision, removed: false, version, state, collections } as const;
    if (!asRecords) return change;
    const [alarm, expiry] = [this.#machine.tasks.alarmOf(type, key), this.#readTimer(stored, EXPIRY_TIMER_LABEL)];
    return {
      ...change,
      reset,
      ...toExportedAlarmFields(alarm && exportedDueTimeOf(alarm), alarm?.provenance),
      ...(expiry && { expireAt: expiry.time }),
      ...(timers.size > 0 && { timers: setAndDeleted(timers) }),
    };
  }
}

function setAndDeleted<Value>(values: ReadonlyMap<string, Value | undefined>): { set: Value[]; deleted: string[] } {
  const set = [...values.values()].filter((value) => value !== undefined);
  return { set, deleted: [...values.keys()].filter((key) => values.get(key) === undefined) };
}
