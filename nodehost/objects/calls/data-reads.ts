/**
 * Reads one shard's part of the results of three client methods: a page of object keys for `keys`, a page of an index
 * for `find`, and a page of a collection's rows for `follow`.
 */

import { takeFirstKeys } from "../../../shared/collections/sorted-keys.js";
import { errorDetailOf, invalidArgumentWithReason, isOpError, OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { FOLLOW_LAST_ROWS_MAX } from "../../../shared/objects/cursor.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import type { FindRequest, FoundIndexEntry, FoundPage } from "../../../shared/objects/find.js";
import type {
  CollectionTail,
  FollowedCollection,
  FollowedPage,
  FollowPageRequest,
} from "../../../shared/objects/follow.js";
import { EXPORT_PAGE_LIMITS } from "../../../shared/objects/operations.js";
import { decodeIndexValue, decodeRowKey, encodeRowKey, successorKey } from "../../../shared/objects/order.js";
import type { ObjectAnswer } from "../../../shared/objects/port.js";
import { checkObjectNotTooNew } from "../admission/gate.js";
import type { IndexComparer } from "../background-jobs/index-comparer.js";
import type { AppInvoker } from "../commands/app-invoker.js";
import { isIndexDefinedByAnyReplica } from "../releases/declarations.js";
import { hasCollectionMigration } from "../releases/row-migration.js";
import {
  bytesOfRow,
  collectionMetadataOf,
  fallbackTypeVersionOf,
  valueOfRow,
  versionOfRow,
} from "../state/formats/stored-object.js";
import type { BaseObjectMachine } from "../state/machine.js";
import type { StoredIndex } from "../state/stores/index-sets.js";
import type { ShardData } from "../state/stores/shard-data.js";

const PAGE_ROWS = 1_000;
/**
 * How many objects a single read scans if some objects may be filtered out. This number must be at least as large as
 * the largest page of `find`.
 */
const SCANNED = 1_000;
/**
 * When a type's version has changed, `find` waits until the scan has compared this many objects of the shard. That
 * takes a fraction of a second. Waiting for all objects of a larger shard could make `find` time out after every
 * release, even if no value changes.
 */
const AWAITED_OBJECTS = 25_000;

/** Throws DL_ERR_INVALID_ARGUMENT unless clients may follow this collection. */
export function checkFollowable({ name: type, collections = {} }: ObjectDefinition, name: string): void {
  if (!Object.hasOwn(collections, name)) throw unknownDefinitionMemberError(type, "collection", name, collections);
  if (collections[name]?.follow === true) return;
  throw invalidArgument(`${type}.${name} cannot be followed: define it with collection({ follow: true })`);
}

/**
 * Returns the error for an unknown query, collection or index. The error lists the valid names, which are the keys of
 * `known`.
 */
export function unknownDefinitionMemberError(
  type: string,
  kind: "query" | "collection" | "index",
  name: string,
  known: object,
): OpError {
  const names = Object.keys(known);
  const choice = names.length === 0 ? "" : `, expected one of ${names.join(", ")}`;
  return invalidArgumentWithReason("unknownEverywhere", `"${type}" has no ${kind} "${name}"${choice}`);
}

/**
 * Describes the end of a collection for `follow`: whether its object exists, the log index of the collection's first
 * change (`born`), and the collection's last integer key.
 */
export function collectionTailOf(
  machine: BaseObjectMachine,
  { type, key, collection }: FollowedCollection,
): CollectionTail {
  const stored = machine.find(type, key);
  const { born = 0, last = 0 } = collectionMetadataOf(stored, collection) ?? {};
  return { exists: stored !== undefined, born, last };
}

/**
 * Returns a function that gives the value of a stored row. The value is converted to this host's version of the
 * object's type.
 */
function rowReader(
  machine: BaseObjectMachine,
  followed: FollowedCollection,
  application: AppInvoker,
): (key: number, row: string) => Uint8Array {
  const stored = machine.find(followed.type, followed.key);
  const definition = machine.definitions.get(followed.type);
  return (key, row) => {
    const bytes = bytesOfRow(valueOfRow(row));
    if (stored === undefined || definition === undefined) return bytes;
    const from = versionOfRow(row, fallbackTypeVersionOf(stored));
    if (from > definition.version) checkObjectNotTooNew("follow", stored, definition);
    if (from === definition.version || !hasCollectionMigration(definition, followed.collection)) return bytes;
    return application.migratedRow(definition, followed, { key, bytes, from });
  };
}

/**
 * Returns the key after which `follow` must start in order to deliver the last `count` rows. For example, with the keys
 * 1 to 10 and a `count` of 3, it returns 7. Only rows with integer keys count, because `follow` delivers only those.
 *
 * The search skips at most `FOLLOW_LAST_ROWS_MAX` rows with fractional keys, such as 1.5. If a collection has more of
 * them at its end, `follow` gets fewer than `count` rows.
 */
function keyBeforeLast(
  data: Pick<ShardData, "rowKeys">,
  { id, last }: { id: number; last: number },
  count: number,
): number {
  const range = { from: encodeRowKey(1, "first"), to: encodeRowKey(last + 1, "last"), reverse: true };
  const integers = (keys: readonly string[]) => keys.map(decodeRowKey).filter(Number.isInteger);
  const read = count === 0 ? [] : data.rowKeys(id, range, count);
  let keys = integers(read);
  if (keys.length < read.length) keys = integers(data.rowKeys(id, range, count + FOLLOW_LAST_ROWS_MAX)).slice(0, count);
  return Number(keys.at(-1) ?? last + 1) - 1;
}

/** Reads the next page of a collection's rows for `follow`. */
export function readFollowPage(
  machine: BaseObjectMachine,
  followed: FollowPageRequest,
  application: AppInvoker,
  isTimeUp: () => boolean,
): FollowedPage {
  const definition = machine.definitions.get(followed.type);
  const migrates = definition !== undefined && hasCollectionMigration(definition, followed.collection);
  const read = rowReader(machine, followed, application);
  const { data } = machine;
  const tail = collectionTailOf(machine, followed);
  const id = collectionMetadataOf(machine.find(followed.type, followed.key), followed.collection)?.id ?? 0;
  const after = followed.last === undefined ? followed.after : keyBeforeLast(data, { ...tail, id }, followed.last);
  const range = { from: encodeRowKey(after + 1, "after"), to: encodeRowKey(tail.last + 1, "last") };
  const rows: [number, Uint8Array][] = [];
  let bytes = 0;
  let seen = 0;
  for (const encoded of data.rowKeys(id, range, PAGE_ROWS)) {
    const key = Number(decodeRowKey(encoded));
    const row = Number.isInteger(key) ? data.row(id, encoded) : undefined;
    const value = row === undefined ? undefined : read(key, row);
    if (value !== undefined) rows.push([key, value]);
    bytes += Math.max(row?.length ?? 0, value?.length ?? 0);
    seen += 1;
    const isFull = bytes >= EXPORT_PAGE_LIMITS.bytes || seen === PAGE_ROWS || (migrates && isTimeUp());
    if (isFull) return { ...tail, rows, after, upTo: Math.floor(key) };
  }
  return { ...tail, rows, after, upTo: tail.last };
}

/**
 * A function that takes an object's key, and returns true if a listing omits that object. Undefined if the listing
 * omits no objects.
 */
export type OmitKeyPredicate = ((key: string) => boolean) | undefined;

/**
 * Returns up to `limit` keys after `after`, without those that `isLeftOut` filters out. `next` is set if the scan
 * reached its limit before the page was full. The caller must then fill the page with the keys after `next`.
 */
export function readKeyPage(
  machine: BaseObjectMachine,
  { type, after, limit }: { readonly type: string; readonly after: string | undefined; readonly limit: number },
  isLeftOut: OmitKeyPredicate,
): { readonly keys: readonly string[]; readonly next?: string | undefined } {
  if (isLeftOut === undefined || limit <= 0) return { keys: machine.keys(type, after, limit) };
  const stored = machine.keys(type, after, Math.max(limit, SCANNED));
  const keys = takeFirstKeys(stored, limit, (key) => !isLeftOut(key));
  return { keys, next: keys.length < limit && stored.length >= SCANNED ? stored.at(-1) : undefined };
}

interface PageSource {
  readonly comparer: IndexComparer;
  /** Runs the query of the request on one object. */
  readonly answerOf: ((key: string) => ObjectAnswer) | undefined;
  readonly isLeftOut: OmitKeyPredicate;
  readonly isTimeUp: () => boolean;
}

/**
 * Returns one page of `find`. If `isLeftOut` has filtered out all scanned objects, it returns a request that continues
 * the scan instead, because clients treat an empty page as the last one.
 */
export function readFindPage(
  machine: BaseObjectMachine,
  definition: ObjectDefinition,
  request: FindRequest,
  { comparer, answerOf, isLeftOut, isTimeUp }: PageSource,
): FoundPage | { readonly next: FindRequest } {
  const state = filledIndex(machine, definition, request.index);
  if (state !== undefined) checkIndexValues(machine, definition, state, comparer);
  const version = state && {
    version: `version ${state.version} of ${state.isPlain ? definition.name : "the index"}`,
    correctedIn: state.correctedIn ?? 0,
  };
  const scan = (count: number) => {
    const stored = state === undefined ? [] : machine.data.places(state, request, count);
    const isLive = (place: string): boolean => isLeftOut?.(decodeIndexValue(place).rest) !== true;
    return {
      places: takeFirstKeys(stored, request.limit, isLive),
      last: stored.at(-1),
      hasMore: stored.length === count,
    };
  };
  const first = scan(request.limit);
  const { places, last, hasMore } = first.places.length === 0 && first.last !== undefined ? scan(SCANNED) : first;
  if (places.length === 0 && last !== undefined && hasMore) {
    return { next: request.reverse === true ? { ...request, to: last } : { ...request, from: successorKey(last) } };
  }
  if (state !== undefined && last === undefined && request.limit > 0) {
    const sides = [{ from: request.from }, { to: request.to, reverse: true }];
    return {
      found: [],
      isLast: true,
      near: sides.flatMap((side) => machine.data.places(state, side, 1)),
      ...version,
    };
  }
  const found: FoundIndexEntry[] = [];
  let bytes = 0;
  for (const place of places) {
    const hit = answerOf === undefined ? { place } : answered(place, answerOf);
    bytes += place.length + (hit.value?.length ?? 0);
    if (found.length > 0 && bytes > EXPORT_PAGE_LIMITS.bytes) break;
    found.push(hit);
    if (hit.error !== undefined || (answerOf !== undefined && isTimeUp())) break;
  }
  return { found, isLast: found.length === places.length && places.length < request.limit && !hasMore, ...version };
}

function answered(place: string, answerOf: (key: string) => ObjectAnswer): FoundIndexEntry {
  try {
    const { value, refusal } = answerOf(decodeIndexValue(place).rest);
    return refusal === undefined ? { place, value } : { place, value, refusal };
  } catch (error) {
    // Fail the whole page on DL_ERR_VERSION, so that the client asks another replica for it.
    if (!isOpError(error) || error.code === "DL_ERR_VERSION") throw error;
    return { place, error: { code: error.code, detail: errorDetailOf(error) } };
  }
}

/**
 * Returns the index for `find`, or undefined if the shard has no objects of the type. Throws if the index is not built
 * yet.
 *
 * During an upgrade, the indexes that the shard has stored may differ from those that this host's code declares. This
 * function uses the stored indexes, because those are the ones that commands keep up to date.
 */
function filledIndex(machine: BaseObjectMachine, definition: ObjectDefinition, name: string): StoredIndex | undefined {
  const { name: type, indexes = {} } = definition;
  const stored = machine.data.indexesOf(type).find((index) => index.name === name);
  // Ignore a stored index that no replica's code defines in this version. That happens right after a restart with
  // different code, until the runner has dropped the index's old values.
  const isStale = stored !== undefined && !isIndexDefinedByAnyReplica(machine, type, stored);
  const index = isStale ? undefined : stored;
  if (index === undefined && !Object.hasOwn(indexes, name))
    throw unknownDefinitionMemberError(type, "index", name, indexes);
  const count = machine.counts().get(type) ?? 0;
  if (count === 0) return undefined;
  if (index?.isReady === true) return index;
  const progress =
    index === undefined
      ? "it is filled when all hosts have the code with this index"
      : `a shard has filled it for ${Math.min(index.filled, count)} of its ${count} objects`;
  throw new OpError("DL_ERR_INDEX_NOT_READY", `${type}.${name}: ${progress}`);
}

/** Throws if a filled index is known to have wrong values for this code, or to lack an object. */
function checkIndexValues(
  machine: BaseObjectMachine,
  definition: ObjectDefinition,
  index: StoredIndex,
  comparer: IndexComparer,
): void {
  const { name: type, version } = definition;
  const set = machine.data.indexSets.all.get(type);
  if (set === undefined) return;
  const differs = comparer.differing(definition).includes(index.name);
  const isScanning = index.next !== undefined;
  if (differs && !(isScanning && set.code === comparer.code)) {
    // The client then asks the other replicas. The runner answers, and so do those that agree with its values.
    throw new OpError("DL_ERR_SHARD_NOT_READY", `${type}.${index.name} has the values of other code than this host's`);
  }
  const awaitsVersion =
    (index.reason === "version" && index.filled < AWAITED_OBJECTS) ||
    (set.version !== version && !machine.versionsOfOthers().some((versions) => versions.get(type) === set.version));
  const blocker = machine.data.indexSets.firstBlocker(index);
  if (differs || awaitsVersion || (isScanning && blocker !== "")) {
    throw new OpError(
      "DL_ERR_INDEX_NOT_READY",
      `${type}.${index.name}: a shard is comparing its values with the new code`,
    );
  }
  if (blocker === "") return;
  const remedy = "release an index function or a migrate that handles this state, or change or remove the object";
  throw new OpError("DL_ERR_COMMAND_FAILED", `find in ${type}.${index.name} would miss ${type} ${blocker}; ${remedy}`);
}
