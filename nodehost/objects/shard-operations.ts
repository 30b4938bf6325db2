/**
 * Operations on a whole object shard: delivery of messages, status, export and import. They travel as calls without a
 * type, and every replica serves them. They bypass `authorize`, so the gRPC service demands role admin for them.
 */
import { OpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import type { CallOptions, ShardId } from "../index.js";
import { checkKey, checkState, invalid } from "./define.js";
import { EntryKind, readKind } from "./entry.js";
import { type ObjectMachine, OUTCOMES_MAX } from "./machine.js";
import { EffectKind, encodeEntry, type Outcome } from "./outcome.js";
import type { ObjectAnswer, ObjectCall } from "./port.js";
import { commit, type ReplicaPort } from "./replica-port.js";
import { alarmOf } from "./run.js";
import { decodeValue, encodeValue, isPlain, ValueReader } from "./value.js";

/** One object, as it is exported and imported. */
export interface ObjectRecord {
  readonly type: string;
  readonly key: string;
  /** Version of the definition that wrote the state. An import without one takes the version of the hosts. */
  readonly version?: number;
  readonly state: unknown;
  /** Time of its alarm, in milliseconds since 1970. */
  readonly wakeAt?: number;
}

/** A record on its way to or from a shard. */
export type EncodedRecord = ObjectRecord & { readonly state: Uint8Array };

/** An alarm or message whose command has thrown, and runs again. */
export interface FailingTask {
  readonly type: string;
  readonly key: string;
  /** Name of the command, or "alarm". */
  readonly name: string;
  readonly failures: number;
  readonly error: string;
  /** Time of the next run, in milliseconds since 1970. */
  readonly dueMs: number;
}

/** The objects of one shard, and their open work. */
export interface ObjectShardStatus {
  readonly shardId: ShardId;
  /** Number of objects, by type. */
  readonly objects: Readonly<Record<string, number>>;
  readonly alarms: number;
  /** Messages that wait to be delivered or to run. */
  readonly messages: number;
  /** The highest version that has written a state, by type. */
  readonly written: Readonly<Record<string, number>>;
  /** The versions that the code of each replica has, by replica id and type. */
  readonly versions: Readonly<Record<string, Readonly<Record<string, number>>>>;
  readonly failingCount: number;
  /** The first 100 failing tasks. */
  readonly failing: readonly FailingTask[];
}

/** The argument and the result of each operation. */
export interface Operations {
  readonly deliver: readonly [Uint8Array, undefined];
  readonly status: readonly [undefined, ObjectShardStatus];
  /** An empty page is the last. */
  readonly export: readonly [{ readonly type: string; readonly after: string | undefined }, readonly EncodedRecord[]];
  /** Resolves to the number of objects that were written. */
  readonly import: readonly [{ readonly records: readonly EncodedRecord[]; readonly replace: boolean }, number];
}

/** A page of an export or import ends when it reaches one of these. */
export const PAGE = { bytes: 256 * 1024, records: OUTCOMES_MAX } as const;
const FAILING_MAX = 100;

export function operationCall<Name extends keyof Operations>(
  shardId: ShardId,
  name: Name,
  argument: Operations[Name][0],
): ObjectCall {
  return { shardId, type: "", key: "", name, args: encodeValue(argument, name) };
}

export async function runOperation(
  replica: ReplicaPort,
  call: ObjectCall,
  options: CallOptions,
): Promise<ObjectAnswer> {
  const result = await resultOf(replica, call.name, decodeValue(call.args), options);
  return { value: encodeValue(result, call.name), index: replica.machine.index };
}

async function resultOf(replica: ReplicaPort, name: string, argument: unknown, options: CallOptions): Promise<unknown> {
  if (name === "deliver" && argument instanceof Uint8Array) return await deliver(replica, argument);
  await replica.readPoint(options);
  replica.checkReadable();
  const { machine } = replica;
  const { type, after, records, replace } = isPlain(argument) ? argument : {};
  if (name === "status") return statusOf(replica);
  if (name === "export") return pageOf(machine, String(type), typeof after === "string" ? after : undefined);
  if (name !== "import" || !Array.isArray(records) || records.length > PAGE.records) {
    throw invalid('the type of the object is "", expected the name given to defineObject');
  }
  const outcomes = records.map((record) => outcomeOf(machine, record, replace === true));
  return records.length - (await commit(replica, encodeEntry(0, outcomes), options.timeoutMs)).value;
}

/** Stores messages of another shard, or of this one. Idempotent. */
export async function deliver(replica: ReplicaPort, entry: Uint8Array): Promise<void> {
  if (readKind(new ValueReader(entry)) !== EntryKind.Messages) throw invalid("the delivery holds no messages");
  if (replica.machine.tasks.messageBytes > LIMITS.objectMessagesBytesMax) {
    throw new OpError("DL_ERR_SYSTEM_BUSY", `too many messages wait to run in shard ${replica.shardId}`);
  }
  await commit(replica, entry);
}

export function statusOf({ shardId, machine }: Pick<ReplicaPort, "shardId" | "machine">): ObjectShardStatus {
  const { tasks, outbox, announced, written } = machine;
  const failing = [...tasks.all.values()].filter(({ failures }) => failures > 0);
  return {
    shardId,
    objects: Object.fromEntries(machine.counts()),
    alarms: tasks.alarms,
    messages: tasks.all.size - tasks.alarms + outbox.all.size,
    written: Object.fromEntries(written),
    versions: Object.fromEntries([...announced].map(([id, { versions }]) => [id, Object.fromEntries(versions)])),
    failingCount: failing.length,
    failing: failing.slice(0, FAILING_MAX).map(({ type, key, name, failures, error, dueMs }) => {
      return { type, key, name: name || "alarm", failures, error, dueMs };
    }),
  };
}

function pageOf(machine: ObjectMachine, type: string, after: string | undefined): EncodedRecord[] {
  const records: EncodedRecord[] = [];
  let bytes = 0;
  for (const key of machine.keys(type, after, PAGE.records)) {
    const stored = machine.find(type, key);
    if (stored === undefined || bytes >= PAGE.bytes) break;
    const alarm = machine.tasks.alarmOf(type, key);
    const state = encodeValue(stored.state, "state");
    records.push({ type, key, version: stored.version, state, ...(alarm && { wakeAt: alarm.dueMs }) });
    bytes += state.length + key.length;
  }
  return records;
}

/** With revision 0 the outcome fits only if the object does not exist. */
function outcomeOf(machine: ObjectMachine, record: unknown, replace: boolean): Outcome {
  const { type, key, state, wakeAt, ...rest } = isPlain(record) ? record : {};
  checkKey(key);
  const definition = machine.definitions.get(String(type));
  const what = `${String(type)} ${JSON.stringify(key)}`;
  if (definition === undefined) throw invalid(`${what}: expected type ${[...machine.definitions.keys()].join(" or ")}`);
  const { version = definition.version } = rest;
  if (typeof version !== "number" || !Number.isInteger(version) || version < 1 || version > definition.version) {
    throw invalid(`${what} has version ${String(version)}, expected 1 to ${definition.version}, which the hosts have`);
  }
  const bytes = encodeValue(
    checkState(state instanceof Uint8Array && decodeValue(state), `the state of ${what}`),
    "state",
  );
  if (bytes.length > LIMITS.objectStateBytesMax) {
    throw new OpError(
      "DL_ERR_PAYLOAD_TOO_BIG",
      `${what} has ${bytes.length} bytes, at most ${LIMITS.objectStateBytesMax}`,
    );
  }
  const revision = replace ? (machine.find(definition.name, key)?.revision ?? 0) : 0;
  const effect = { alarmMs: alarmOf(wakeAt, definition), effect: EffectKind.Whole, size: bytes.length, bytes: [bytes] };
  return { type: definition.name, key, revision, version, calls: [], tasks: [], sent: [], ...effect };
}
