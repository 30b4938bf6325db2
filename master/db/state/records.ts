/**
 * Encoding of the records in types.ts, for commands and snapshots. The `read…` functions enforce limits and throw only
 * MalformedError. The `write…` functions sort everything that has no defined order, so that equal states have equal
 * bytes.
 */
import { type ByteReader, type ByteWriter, MalformedError } from "../../../shared/codec/bytes.js";
import { readMembership, writeMembership } from "../../../shared/raft/membership-codec.js";
import type { ReplicaSettings } from "../../../shared/types/host-request.js";
import { applyLimitChanges, type LimitChanges, SHARD_ACCESS_MODES } from "../../../shared/types/shard-limits.js";
import type {
  EventRecord,
  EventSeverity,
  HostFacts,
  HostRecord,
  MasterLimits,
  Operation,
  OperationKind,
  OperationState,
  OperationStep,
  OperationStepKind,
  Quarantine,
  ReplicaLocation,
  SchedulerPauseState,
  ShardDefaults,
  ShardRecord,
  ShardSpec,
} from "./types.js";

/** Maximum length of every list in a record. */
export const LIST_ITEMS_MAX = 4096;

/** Version of a shard spec in a command. Version 2 appends witnesses, limits and placement rules. Snapshots use version 2. */
export type ShardSpecEncodingVersion = 1 | 2;

// In the following lists, a value's index is its number on disk, so new values must be appended.
const OPERATION_KINDS: readonly OperationKind[] = [
  "create",
  "makeUp",
  "replace",
  "addNonVoting",
  "remove",
  "addWitness",
  "move",
  "promote",
  "recover",
  "split",
];
const STEP_KINDS: readonly OperationStepKind[] = [
  "create",
  "addNonVoting",
  "join",
  "catchUp",
  "promote",
  "remove",
  "addWitness",
  "goOnAlone",
  "freeze",
  "createChildren",
  "handOver",
];
const STATES: readonly OperationState[] = ["open", "done", "canceled", "failed"];
const SEVERITIES: readonly EventSeverity[] = ["info", "warning", "alert"];

/** Reads one byte, and returns the value at that index of `words`. */
export function readEnumValue<T>(r: ByteReader, words: readonly T[]): T {
  const at = r.u8();
  const word = words[at];
  if (word === undefined) throw new MalformedError(`word ${at} of ${words.length}`);
  return word;
}

export function writeList<T>(w: ByteWriter, items: readonly T[], write: (w: ByteWriter, item: T) => void): void {
  w.u32(items.length);
  for (const item of items) write(w, item);
}

export function readList<T>(r: ByteReader, read: (r: ByteReader) => T, max = LIST_ITEMS_MAX): T[] {
  return readItems(r, r.u32(), read, max);
}

function readItems<T>(r: ByteReader, count: number, read: (r: ByteReader) => T, max: number): T[] {
  if (count > max) throw new MalformedError(`list of ${count} items, at most ${max}`);
  const items: T[] = [];
  for (let i = 0; i < count; i++) items.push(read(r));
  return items;
}

const writeText = (w: ByteWriter, value: string): void => void w.text(value);
const readText = (r: ByteReader): string => r.text();

export function writeHostFacts(w: ByteWriter, h: HostFacts): void {
  w.text(h.hostId).text(h.raftAddress).text(h.apiAddress).text(h.region);
  writeList(w, Object.keys(h.labels).sort(), (to, key) => to.text(key).text(h.labels[key] ?? ""));
  writeList(w, h.apps, writeText);
  w.u64(h.incarnation.counter).text(h.incarnation.nonce).text(h.dataSetId);
}

export function readHostFacts(r: ByteReader): HostFacts {
  const hostId = r.text();
  const raftAddress = r.text();
  const apiAddress = r.text();
  const region = r.text();
  const pairs = readList(r, (from) => [from.text(), from.text()] as const);
  // Use Object.fromEntries, because assigning a key such as "__proto__" would not create a label.
  const labels: Readonly<Record<string, string>> = Object.fromEntries(pairs);
  const apps = readList(r, readText);
  const incarnation = { counter: r.u64(), nonce: r.text() };
  return { hostId, raftAddress, apiAddress, region, labels, apps, incarnation, dataSetId: r.text() };
}

export function writeHostRecord(w: ByteWriter, h: HostRecord): void {
  writeHostFacts(w, h);
  writeList(w, h.pastDataSets, writeText);
  w.u64(h.maintenanceUntilMs).text(h.maintenanceReason);
  w.u8(h.draining ? 1 : 0)
    .u8(h.removed ? 1 : 0)
    .u8(h.admitted ? 1 : 0)
    .u64(h.registeredAtMs);
  w.u64(h.drainingAtMs).u64(h.drainingFrom).u64(h.acknowledgedAtMs);
}

export function readHostRecord(r: ByteReader): HostRecord {
  return {
    ...readHostFacts(r),
    pastDataSets: readList(r, readText),
    maintenanceUntilMs: r.u64(),
    maintenanceReason: r.text(),
    draining: r.bool(),
    removed: r.bool(),
    admitted: r.bool(),
    registeredAtMs: r.u64(),
    drainingAtMs: r.u64(),
    drainingFrom: r.u64(),
    acknowledgedAtMs: r.u64(),
  };
}

function writeSettings(w: ByteWriter, s: ReplicaSettings): void {
  w.u64(s.electionTicks).u64(s.heartbeatTicks).u64(s.snapshotEntries).u64(s.compactionOverhead);
}

function readSettings(r: ByteReader): ReplicaSettings {
  return { electionTicks: r.u64(), heartbeatTicks: r.u64(), snapshotEntries: r.u64(), compactionOverhead: r.u64() };
}

/**
 * Precedes the limits of a spec, where a spec without limits has the number of its placement rules. Versions before
 * 0.11 refuse such a number, so they cannot read a spec and drop its limits.
 */
const LIMITS_MARK = 0xffffffff;

/** Writes for each limit whether it is present, and if so its value. */
export function writeLimitChanges(w: ByteWriter, { maxBytes, maxCallsPerSecond, access }: LimitChanges): void {
  for (const value of [maxBytes, maxCallsPerSecond]) {
    w.u8(value === undefined ? 0 : 1);
    if (value !== undefined) w.u64(value);
  }
  w.u8(access === undefined ? 0 : 1);
  if (access !== undefined) w.u8(SHARD_ACCESS_MODES.indexOf(access));
}

export function readLimitChanges(r: ByteReader): LimitChanges {
  return {
    ...(r.bool() && { maxBytes: r.u64() }),
    ...(r.bool() && { maxCallsPerSecond: r.u64() }),
    ...(r.bool() && { access: readEnumValue(r, SHARD_ACCESS_MODES) }),
  };
}

/** Returns the lowest encoding version that can represent the spec. */
export function minShardSpecEncodingVersion(s: ShardSpec): ShardSpecEncodingVersion {
  return s.witnesses === 0 && s.placement.length === 0 && s.limits === undefined ? 1 : 2;
}

export function writeShardSpec(w: ByteWriter, s: ShardSpec, version: ShardSpecEncodingVersion): void {
  w.text(s.name).text(s.app).u64(s.voters).u64(s.nonVotings).text(s.region);
  writeSettings(w, s.settings);
  if (version === 1) return;
  w.u64(s.witnesses);
  if (s.limits !== undefined) writeLimitChanges(w.u32(LIMITS_MARK), s.limits);
  writeList(w, s.placement, writeText);
}

/**
 * Reads a shard spec. The result is built as a single object literal. Spreading one object into a larger object would
 * give each result its own V8 hidden class, and each such class takes 300 bytes.
 */
export function readShardSpec(r: ByteReader, version: ShardSpecEncodingVersion): ShardSpec {
  const [name, app, voters, nonVotings, region, settings] = [
    r.text(),
    r.text(),
    r.u64(),
    r.u64(),
    r.text(),
    readSettings(r),
  ];
  if (version === 1) return { name, app, voters, nonVotings, region, settings, witnesses: 0, placement: [] };
  const [witnesses, mark] = [r.u64(), r.u32()];
  const limits = mark === LIMITS_MARK ? applyLimitChanges(undefined, readLimitChanges(r)) : undefined;
  const placement = readItems(r, mark === LIMITS_MARK ? r.u32() : mark, readText, LIST_ITEMS_MAX);
  return limits === undefined
    ? { name, app, voters, nonVotings, region, settings, witnesses, placement }
    : { name, app, voters, nonVotings, region, settings, witnesses, placement, limits };
}

/** Encodes the default member counts and placement rules for new shards. */
export function writeShardDefaults(w: ByteWriter, d: ShardDefaults): void {
  w.u64(d.voters).u64(d.nonVotings).u64(d.witnesses);
  writeList(w, d.placement, writeText);
}

export function readShardDefaults(r: ByteReader): ShardDefaults {
  return { voters: r.u64(), nonVotings: r.u64(), witnesses: r.u64(), placement: readList(r, readText) };
}

export function writeReplicaLocation(w: ByteWriter, p: ReplicaLocation): void {
  w.u64(p.replicaId).text(p.hostId).text(p.dataSetId);
}

export function readReplicaLocation(r: ByteReader): ReplicaLocation {
  return { replicaId: r.u64(), hostId: r.text(), dataSetId: r.text() };
}

export function writeShardRecord(w: ByteWriter, s: ShardRecord): void {
  w.u64(s.shardId).text(s.clientKey);
  writeShardSpec(w, s.spec, 2);
  writeList(w, s.bootstrap, writeReplicaLocation);
  w.u8(s.confirmed === undefined ? 0 : 1);
  if (s.confirmed !== undefined) writeMembership(w, s.confirmed);
  const dataSets = [...s.dataSets].sort((a, b) => a[0] - b[0]);
  writeList(w, dataSets, (to, [replicaId, dataSetId]) => to.u64(replicaId).text(dataSetId));
  w.u8(s.tombstone ? 1 : 0).u8(s.failure === undefined ? 0 : 1);
  if (s.failure !== undefined) {
    const f = s.failure;
    w.u64(f.count).u64(f.operationId).u64(f.replicaId).text(f.hostId).text(f.reason);
  }
  w.u64(s.operationId).u64(s.createdAtMs).u64(s.holdUntilMs).text(s.holdReason).u64(s.specRevision);
}

export function readShardRecord(r: ByteReader): ShardRecord {
  return {
    shardId: r.u64(),
    clientKey: r.text(),
    spec: readShardSpec(r, 2),
    bootstrap: readList(r, readReplicaLocation),
    confirmed: r.bool() ? readMembership(r) : undefined,
    dataSets: new Map(readList(r, (from) => [from.u64(), from.text()] as const)),
    tombstone: r.bool(),
    failure: r.bool()
      ? { count: r.u64(), operationId: r.u64(), replicaId: r.u64(), hostId: r.text(), reason: r.text() }
      : undefined,
    operationId: r.u64(),
    createdAtMs: r.u64(),
    holdUntilMs: r.u64(),
    holdReason: r.text(),
    specRevision: r.u64(),
  };
}

export function writeOperationKind(w: ByteWriter, kind: OperationKind): void {
  w.u8(OPERATION_KINDS.indexOf(kind));
}
export function readOperationKind(r: ByteReader): OperationKind {
  return readEnumValue(r, OPERATION_KINDS);
}
export function writeOperationState(w: ByteWriter, state: OperationState): void {
  w.u8(STATES.indexOf(state));
}
export function readOperationState(r: ByteReader): OperationState {
  return readEnumValue(r, STATES);
}

export function writeOperationStep(w: ByteWriter, s: OperationStep): void {
  w.u8(STEP_KINDS.indexOf(s.kind));
  writeList(w, s.targets, writeReplicaLocation);
  w.u64(s.expectedLineage).u64(s.expectedCci);
}

export function readOperationStep(r: ByteReader): OperationStep {
  const kind = readEnumValue(r, STEP_KINDS);
  const targets = readList(r, readReplicaLocation);
  return { kind, targets, expectedLineage: r.u64(), expectedCci: r.u64() };
}

export function writeOperation(w: ByteWriter, o: Operation): void {
  w.u64(o.operationId);
  writeOperationKind(w, o.kind);
  w.u64(o.shardId).text(o.reason);
  writeList(w, o.steps, writeOperationStep);
  w.u64(o.step).u64(o.attempt).u64(o.attempts);
  writeOperationState(w, o.state);
  w.text(o.note).u64(o.createdAtMs).u64(o.updatedAtMs);
  writeList(w, o.history, (to, note) => to.u64(note.atMs).text(note.text));
}

export function readOperation(r: ByteReader): Operation {
  const operationId = r.u64();
  const kind = readOperationKind(r);
  const shardId = r.u64();
  const reason = r.text();
  const steps = readList(r, readOperationStep);
  const step = r.u64();
  const attempt = r.u64();
  const attempts = r.u64();
  const state = readOperationState(r);
  const note = r.text();
  const createdAtMs = r.u64();
  const updatedAtMs = r.u64();
  const history = readList(r, (from) => ({ atMs: from.u64(), text: from.text() }));
  const plan = { operationId, kind, shardId, reason, steps };
  return { ...plan, step, attempt, attempts, state, note, createdAtMs, updatedAtMs, history };
}

export function writeSeverity(w: ByteWriter, severity: EventSeverity): void {
  w.u8(SEVERITIES.indexOf(severity));
}
export function readSeverity(r: ByteReader): EventSeverity {
  return readEnumValue(r, SEVERITIES);
}

export function writeEvent(w: ByteWriter, e: EventRecord): void {
  w.u64(e.sequence).u64(e.atMs);
  writeSeverity(w, e.severity);
  w.text(e.kind).text(e.subject).text(e.text);
}

export function readEvent(r: ByteReader): EventRecord {
  const sequence = r.u64();
  const atMs = r.u64();
  return { sequence, atMs, severity: readSeverity(r), kind: r.text(), subject: r.text(), text: r.text() };
}

export function writeMasterLimits(w: ByteWriter, l: MasterLimits): void {
  w.u64(l.repairsMax).u64(l.repairsPerHostMax).u64(l.restartsPerHostMax).u64(l.requestsPerHostMax);
}

/** Encodes whether the scheduler is paused, why, and when that last changed. */
export function writeSchedulerPauseState(w: ByteWriter, s: SchedulerPauseState): void {
  w.u8(s.paused ? 1 : 0)
    .text(s.reason)
    .u64(s.changedAtMs);
}

/** Decodes what `writeSchedulerPauseState` has written. */
export function readSchedulerPauseState(r: ByteReader): SchedulerPauseState {
  return { paused: r.bool(), reason: r.text(), changedAtMs: r.u64() };
}

export function readMasterLimits(r: ByteReader): MasterLimits {
  return {
    repairsMax: r.u64(),
    repairsPerHostMax: r.u64(),
    restartsPerHostMax: r.u64(),
    requestsPerHostMax: r.u64(),
  };
}

export function writeQuarantine(w: ByteWriter, q: Quarantine): void {
  w.u64(q.shardId);
  writeList(w, q.replicaIds, (to, replicaId) => to.u64(replicaId));
  w.u64(q.index).u64(q.atMs);
}

export function readQuarantine(r: ByteReader): Quarantine {
  return { shardId: r.u64(), replicaIds: readList(r, (from) => from.u64()), index: r.u64(), atMs: r.u64() };
}
