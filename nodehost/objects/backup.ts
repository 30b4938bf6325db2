/** Works on the snapshot of an object shard as a stream, without a host: makes that of a copy, and reads its objects. */
import { MalformedError } from "../../shared/codec/bytes.js";
import type { ObjectRecord } from "../../shared/objects/operations.js";
import { decodeValue, EXACT, encodeWith, ValueReader, ValueWriter } from "../../shared/objects/value.js";
import { pulled } from "../../shared/pulled.js";
import type { ShardId } from "../../shared/types/ids.js";
import { Answers } from "./answers.js";
import { readSent } from "./outbox.js";
import { PAUSE_ROW } from "./pause.js";
import { readHead, readObject, readSnapshot, type SnapshotParts, writeHead } from "./snapshot.js";
import { objectOf, Tasks } from "./tasks.js";

type Chunks = AsyncIterable<Uint8Array>;

const LENGTH_BYTES = 4;
const HEAD_BYTES_MAX = 16 * 1024 * 1024;

/** True if this payload begins like that of an object shard. A backup names only the app of a shard. */
export async function isObjectPayload(payload: Chunks): Promise<boolean> {
  try {
    for await (const _ of copiedPayload(payload, new Map())) return true;
  } catch (error) {
    if (!(error instanceof MalformedError)) throw error;
  }
  return false;
}

/**
 * The payload for a paused copy of the shard. `shardIds` has the id of each shard's copy. A message that was delivered
 * and is still in its outbox comes again from the sender's copy, so the receiver must know its number under that id.
 * Throws MalformedError if the payload is not that of an object shard.
 */
export async function* copiedPayload(payload: Chunks, shardIds: ReadonlyMap<ShardId, ShardId>): Chunks {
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

/** The replicas that announced versions, and the backup that held the shard, belong to the original. */
function copiedHead(r: ValueReader, shardIds: ReadonlyMap<ShardId, ShardId>): Uint8Array {
  const head = readHead(r);
  const count = () => ({ length: r.varint() });
  const counts = { objects: count(), answers: count(), tasks: count(), sent: count() };
  r.end();
  const received = new Map<number, number>([PAUSE_ROW]);
  for (const [from, last] of head.received) {
    const copy = shardIds.get(from);
    if (copy !== undefined) received.set(copy, last);
  }
  const w = new ValueWriter();
  const frame = w.beginFrame();
  writeHead(w, { ...head, ...counts, received, announced: new Map(), holds: [] }).endFrame(frame);
  return w.finish();
}

/** What a shard has beside the states of its objects. */
export interface StoredWork {
  readonly types: ReadonlySet<string>;
  /** Messages that wait to be delivered or to run. */
  readonly messages: number;
  /** Times of the alarms, by type and key. */
  readonly alarms: ReadonlyMap<string, number>;
}

/** Throws MalformedError. */
export async function readStoredWork(payload: Chunks): Promise<StoredWork> {
  const types = new Set<string>();
  const tasks = new Tasks(() => {});
  let sent = 0;
  await readParts(payload, {
    object: (r) => types.add(readObject(r, String).type),
    task: (r) => tasks.restore(r),
    sent: (r) => {
      readSent(r);
      sent += 1;
    },
  });
  const alarms = [...tasks.all.values()].filter((task) => tasks.alarmOf(task.type, task.key) === task);
  const times = new Map(alarms.map((task) => [objectOf(task), task.dueMs]));
  return { types, messages: tasks.all.size - tasks.alarms + sent, alarms: times };
}

/** Yields the objects in batches. A snapshot has its alarms after its objects, so `readStoredWork` must come first. */
export function readStoredObjects(payload: Chunks, { alarms }: StoredWork): AsyncIterable<readonly ObjectRecord[]> {
  return pulled((send) => {
    const batch: ObjectRecord[] = [];
    async function* paced(): Chunks {
      for await (const chunk of payload) {
        yield chunk;
        await send(batch.splice(0));
      }
    }
    const object = (r: ValueReader): void => {
      const { type, key, version, state: tree } = readObject(r, String);
      const wakeAt = alarms.get(objectOf({ type, key }));
      const state = decodeValue(encodeWith(tree, "state", EXACT));
      batch.push({ type, key, version, state, ...(wakeAt !== undefined && { wakeAt }) });
    };
    return readParts(paced(), { object });
  });
}

function readParts(payload: Chunks, parts: Pick<SnapshotParts, "object"> & Partial<SnapshotParts>): Promise<unknown> {
  return readSnapshot(payload, new AbortController().signal, {
    client: (r, version) => new Answers().restore(r, version),
    task: (r) => new Tasks(() => {}).restore(r),
    sent: readSent,
    ...parts,
  });
}
