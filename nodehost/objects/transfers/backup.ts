/**
 * Processes the snapshot of an object shard as a stream, without a host: prepares it for a restored keyspace, and reads
 * its objects.
 */

import { splitIntoPages } from "../../../shared/client/objects/record-kinds.js";
import { decodeTimerFields } from "../../../shared/client/objects/timer-transfer.js";
import { MalformedError } from "../../../shared/codec/bytes.js";
import { producerToIterable } from "../../../shared/collections/pulled.js";
import type { Row } from "../../../shared/objects/collection.js";
import {
  type EncodedTimer,
  EXPORT_PAGE_LIMITS,
  maxEncodedTimerBytes,
  type ObjectRecord,
} from "../../../shared/objects/operations.js";
import { decodeRowKey, encodeSortableNumber, SORTABLE_NUMBER_CHARS } from "../../../shared/objects/order.js";
import { decodeValue, EXACT_ENCODING, encodeWith, ValueReader, ValueWriter } from "../../../shared/objects/value.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { TaskProvenance } from "../state/formats/provenance.js";
import { readSentMessageFrame } from "../state/formats/sent-message.js";
import { exportedDeletionsOf, exportedStateOf, type ShardShapes } from "../state/formats/shapes.js";
import { NEVER_SPLIT } from "../state/formats/split.js";
import {
  bytesOfRow,
  fallbackTypeVersionOf,
  readObject,
  StoredObject,
  valueOfRow,
  versionOfRow,
} from "../state/formats/stored-object.js";
import { RESTORE_PAUSE_MARKER } from "../state/shard-state.js";
import {
  readRow,
  readSnapshot,
  readSnapshotHead,
  type SnapshotFrameReaders,
  type SnapshotHead,
  writeSnapshotHead,
} from "../state/snapshot.js";
import { GivenUpEffects } from "../state/stores/given-up-effects.js";
import { StoredAnswers } from "../state/stores/stored-answers.js";
import { objectIdOf, TaskStore } from "../state/stores/task-store.js";
import { readTimer, TIMER_ROW_PREFIX, type Timer } from "../state/stores/timer-rows.js";
import { RowSpool, type SpooledRow } from "./row-spool.js";
import {
  type ExportedAlarmFields,
  exportedDueTimeOf,
  timerOfTask,
  toEncodedTimer,
  toExportedAlarmFields,
} from "./timer-transfer.js";

type Chunks = AsyncIterable<Uint8Array>;

const LENGTH_BYTES = 4;
const HEAD_BYTES_MAX = 16 * 1024 * 1024;

/**
 * True if this payload begins like the snapshot of an object shard. The content has to be inspected: a backup records
 * only the name of a shard's app, and the name does not tell whether that app holds objects.
 */
export async function isObjectSnapshot(payload: Chunks): Promise<boolean> {
  try {
    for await (const _ of rewriteSnapshotForRestore(payload, new Map())) return true;
  } catch (error) {
    if (!(error instanceof MalformedError)) throw error;
  }
  return false;
}

/** Returns the index of the last log entry that this snapshot reflects. Throws MalformedError. */
export async function readSnapshotLogIndex(payload: Chunks): Promise<number> {
  for await (const head of rewriteSnapshotForRestore(payload, new Map())) {
    return readSnapshotHead(new ValueReader(head.subarray(LENGTH_BYTES))).index;
  }
  return 0;
}

/**
 * Rewrites a shard's snapshot for a restored keyspace, in which the shard starts paused. `shardIds` maps each original
 * shard to its restored counterpart. Throws MalformedError if the payload is not a snapshot of objects.
 *
 * A message may have been delivered and still be in its sender's outbox. The restored sender sends every such message
 * again. To detect these duplicates, the receiver keeps the last message number of each sending shard. So these numbers
 * are moved to the senders' new shard ids.
 */
export async function* rewriteSnapshotForRestore(payload: Chunks, shardIds: ReadonlyMap<ShardId, ShardId>): Chunks {
  let start: Buffer | undefined = Buffer.alloc(0);
  for await (const chunk of payload) {
    if (start === undefined) {
      yield chunk;
      continue;
    }
    start = Buffer.concat([start, chunk]);
    const end = LENGTH_BYTES + (start.length < LENGTH_BYTES ? 0 : start.readUInt32LE(0));
    if (end > HEAD_BYTES_MAX) break;
    if (start.length < end) continue;
    yield copiedHead(new ValueReader(start.subarray(LENGTH_BYTES, end)), shardIds);
    yield start.subarray(end);
    start = undefined;
  }
  if (start !== undefined) throw new MalformedError("this is not a snapshot of objects");
}

/**
 * Rewrites the snapshot header for a restored shard. It drops what belongs only to the original: the type versions that
 * its replicas have announced, the backup's hold (state/formats/holds.ts), and the split state.
 */
function copiedHead(r: ValueReader, shardIds: ReadonlyMap<ShardId, ShardId>): Uint8Array {
  const head = readSnapshotHead(r);
  r.end();
  const received = new Map<number, number>([RESTORE_PAUSE_MARKER]);
  for (const [from, last] of head.received) {
    const copy = shardIds.get(from);
    if (copy !== undefined) received.set(copy, last);
  }
  const w = new ValueWriter();
  const frame = w.beginFrame();
  writeSnapshotHead(w, { ...head, received, announced: new Map(), holds: [], split: NEVER_SPLIT }).endFrame(frame);
  return w.finish();
}

/** The tasks and collections that a shard's snapshot contains, without the states of its objects. */
export interface SnapshotInventory {
  readonly types: ReadonlySet<string>;
  readonly shapes: ShardShapes;
  /** Messages that wait to be delivered or to run. */
  readonly messages: number;
  /** Effects that have not finished. */
  readonly effects: number;
  /** The timers that are due or have failed. */
  readonly dueTimers: readonly Timer[];
  /** True if the shard has timers that have not fired, apart from those in `dueTimers`. */
  readonly hasTimers: boolean;
  /** Times of the alarms, by type and key. */
  readonly alarms: ReadonlyMap<string, number>;
  /**
   * The provenance of each alarm, by type and key: the type version that set the alarm, and the seed for the ids of the
   * tasks that the alarm creates.
   */
  readonly alarmProvenance?: ReadonlyMap<string, TaskProvenance | undefined>;
  /** The collections that have rows, by the prefix of their row keys. */
  readonly collections: ReadonlyMap<string, Pick<ObjectRecord, "type" | "key" | "collection">>;
}

/** Reads a shard's tasks and the list of its collections from its snapshot. Throws MalformedError. */
export async function readSnapshotInventory(payload: Chunks): Promise<SnapshotInventory> {
  const types = new Set<string>();
  const tasks = new TaskStore();
  const collections = new Map<string, Pick<ObjectRecord, "type" | "key" | "collection">>();
  let sent = 0;
  let hasTimers = false;
  const { shapes } = await readSnapshotSections(payload, {
    object: (r) => {
      const { type, key, refs } = readObject(r, String);
      types.add(type);
      for (const { id, name, size } of refs?.collections ?? []) {
        if (size > 0) collections.set(encodeSortableNumber(id), { type, key, collection: name });
      }
    },
    row: (r) => {
      if (readRow(r).prefix === TIMER_ROW_PREFIX) hasTimers = true;
    },
    task: (r) => tasks.restore(r),
    sent: (r) => {
      readSentMessageFrame(r);
      sent += 1;
    },
  });
  const alarms = [...tasks.all.values()].filter((task) => tasks.alarmOf(task.type, task.key) === task);
  const times = new Map(alarms.map((task) => [objectIdOf(task), exportedDueTimeOf(task)]));
  const dueTimers = [...tasks.all.values()].flatMap((task) => timerOfTask(task) ?? []);
  return {
    types,
    shapes,
    messages: tasks.messages + sent,
    effects: tasks.effects,
    dueTimers,
    hasTimers,
    alarms: times,
    alarmProvenance: new Map(alarms.map((task) => [objectIdOf(task), task.provenance])),
    collections,
  };
}

/**
 * Yields the export records of a snapshot's objects in batches. Each object's rows come just before the object.
 *
 * In the snapshot, however, alarms and rows come after all objects, so they must be read in advance. The caller reads
 * the alarms with `readSnapshotInventory`, and passes the result as `work`. This function reads the rows in a separate
 * pass. Rows beyond 64 MiB are spooled to a temporary file, which is in `spareDirectory` if the system's temporary
 * directory cannot be written.
 */
export function readSnapshotObjects(
  payload: () => Chunks,
  work: SnapshotInventory,
  spareDirectory?: string,
): AsyncIterable<readonly ObjectRecord[]> {
  return readSnapshotObjectsWithSpool(payload, work, new RowSpool(undefined, spareDirectory));
}

/** Like `readSnapshotObjects`, but keeps the rows in the given spool until their objects are yielded. */
export async function* readSnapshotObjectsWithSpool(
  payload: () => Chunks,
  work: SnapshotInventory,
  spool: RowSpool,
): AsyncIterable<readonly ObjectRecord[]> {
  const timers = await readTimers(payload, work);
  const row = (r: ValueReader): void => {
    const { prefix, key, value } = readRow(r);
    const id = key.slice(0, SORTABLE_NUMBER_CHARS);
    if (prefix === "rows" && work.collections.has(id)) spool.add(id, [key.slice(SORTABLE_NUMBER_CHARS), value]);
  };
  try {
    if (work.collections.size > 0) await readSnapshotSections(payload(), { row });
    for await (const stored of objectsOf(payload())) {
      for (const object of stored) {
        const alarm = toExportedAlarmFields(
          work.alarms.get(objectIdOf(object)),
          work.alarmProvenance?.get(objectIdOf(object)),
        );
        const own = (timers.get(object.refs?.incarnation ?? 0) ?? []).map((timer) => toEncodedTimer(timer, object));
        const exported = new StoredObject(object, exportedStateOf(object, work.shapes), object.refs);
        const fields = { ...exportedDeletionsOf(object, exported.state, work.shapes), ...alarm };
        for (const record of recordsOf(exported, fields, own, spool)) {
          yield [record];
        }
      }
    }
  } finally {
    spool.close();
  }
}

/**
 * Yields the export records of one object. As in the export of a running shard, the object's main record includes the
 * collections that together fit into one page. The rows of the other collections get records of their own.
 */
function* recordsOf(
  stored: StoredObject,
  fields: ExportedAlarmFields & Pick<ObjectRecord, "deleted">,
  timers: EncodedTimer[],
  spool: RowSpool,
): Iterable<ObjectRecord> {
  const { type, key, version, state, refs } = stored;
  const decodeRow = (row: SpooledRow) => rowOf(row, stored);
  timers.sort((a, b) => (a.name < b.name ? -1 : 1));
  const [first = [], ...others] = splitIntoPages(timers, maxEncodedTimerBytes);
  for (const page of others) yield { type, key, ...decodeTimerFields(page) };
  const collections: [string, { last: number; rows: Row[] }][] = [];
  const separateRows: [string, number][] = [];
  let bytes = 0;
  for (const { name, id: number, size, last } of refs?.collections ?? []) {
    const id = encodeSortableNumber(number);
    const isLarge = bytes + spool.bytesOf(id) > EXPORT_PAGE_LIMITS.bytes;
    collections.push([name, { last, rows: isLarge ? [] : [...spool.pages(id)].flat().map(decodeRow) }]);
    if (isLarge) {
      for (const page of spool.pages(id)) yield { type, key, collection: name, rows: page.map(decodeRow) };
      separateRows.push([name, size]);
    } else bytes += spool.bytesOf(id);
  }
  yield {
    type,
    key,
    version,
    state: decodeValue(encodeWith(state, "state", EXACT_ENCODING)),
    ...fields,
    ...decodeTimerFields(first),
    ...(collections.length > 0 && { collections: Object.fromEntries(collections) }),
    ...(separateRows.length > 0 && { separateRows: Object.fromEntries(separateRows) }),
    ...(others.length > 0 && { separateTimers: timers.length - first.length }),
  };
}

function rowOf([key, text]: SpooledRow, owner: StoredObject): Row {
  const row = { key: decodeRowKey(key), value: decodeValue(bytesOfRow(valueOfRow(text))) };
  const version = versionOfRow(text, fallbackTypeVersionOf(owner));
  return version === owner.version ? row : { ...row, version };
}

/** Reads all timers, keyed by their object's incarnation: an id that changes if the object is created again. */
async function readTimers(
  payload: () => Chunks,
  { dueTimers, hasTimers }: SnapshotInventory,
): Promise<Map<number, Timer[]>> {
  const timers = new Map<number, Timer[]>();
  const add = (timer: Timer): void => {
    timers.getOrInsert(timer.incarnation, []).push(timer);
  };
  for (const timer of dueTimers) add(timer);
  const row = (r: ValueReader): void => {
    const { prefix, key, value } = readRow(r);
    if (prefix === TIMER_ROW_PREFIX) add(readTimer(key, value));
  };
  if (hasTimers) await readSnapshotSections(payload(), { row });
  return timers;
}

/** Yields the objects of each chunk. */
function objectsOf(payload: Chunks): AsyncIterable<readonly StoredObject[]> {
  return producerToIterable((send) => {
    const batch: StoredObject[] = [];
    async function* paced(): Chunks {
      for await (const chunk of payload) {
        yield chunk;
        await send(batch.splice(0));
      }
    }
    return readSnapshotSections(paced(), { object: (r) => void batch.push(readObject(r, String)) });
  });
}

/**
 * Reads a snapshot, which has sections such as objects and rows, each made of frames. `parts` has a reader for each
 * section that the caller wants, and that reader gets the section's frames. The other sections are skipped.
 */
export function readSnapshotSections(payload: Chunks, parts: Partial<SnapshotFrameReaders>): Promise<SnapshotHead> {
  return readSnapshot(payload, new AbortController().signal, {
    object: (r) => readObject(r, String),
    row: readRow,
    client: (r, version) => new StoredAnswers().restore(r, version),
    task: (r) => new TaskStore().restore(r),
    sent: readSentMessageFrame,
    givenUp: (r) => new GivenUpEffects().restore(r),
    ...parts,
  });
}
