/**
 * Encodes and decodes the snapshot of shard 0. A snapshot consists of these parts:
 * - a magic number and the snapshot version
 * - records of the form `u8 section, u32 length, body`, where `section` is the kind of record (`SECTIONS`)
 * - a final record that holds the number of records
 *
 * The encoder writes chunks of at most 64 KiB, and the decoder accepts chunks of any size. The encoder reads an
 * immutable view, so commands can be applied meanwhile. Equal states must be encoded as equal bytes, because
 * `hashMasterState` hashes those bytes. The engine protects the bytes with block CRCs.
 *
 * In every snapshot version, the first record (`SECTIONS.head`) begins with the revision, the deployment id and the
 * feature level. So even if a snapshot is too new for a master to read, the feature level tells that master which
 * Drumline version is needed. For this to work, a new snapshot version requires a new feature level.
 */
import { ByteReader, ByteWriter, MalformedError } from "../../../shared/codec/bytes.js";
import { hex32 } from "../../../shared/codec/mix.js";
import { type Codec, pair, record, text, u64 } from "../../../shared/codec/record.js";
import { OpError } from "../../../shared/errors.js";
import { FEATURE_LEVEL_MAX, newerVersionNeededMessage } from "../../../shared/types/features.js";
import { AncestryRecord, NO_ANCESTRY } from "./ancestry.js";
import { BackupHistory, NO_BACKUPS } from "./backups.js";
import { KeyspaceRecord } from "./keyspaces.js";
import { MasterReplacement } from "./master-replacement.js";
import { copyShardIdOf, Replacement } from "./replacements.js";
import { KeyspaceGrowth, SlotBounds, SplitRecord } from "./splits.js";
import { MasterState, type MasterStateView } from "./state.js";
import {
  EventOutages,
  EventRecord,
  HostRecord,
  MasterLimits,
  Operation,
  Quarantine,
  SchedulerPauseState,
  ShardDefaults,
  ShardRecord,
} from "./types.js";

export const MASTER_SNAPSHOT_VERSION = 2;
export const MASTER_SNAPSHOT_CHUNK_BYTES_MAX = 64 * 1024;
const MAGIC = 0x30534c44; // "DLS0", little-endian
const RECORD_BYTES_MAX = 64 * 1024 * 1024;
const HEADER_BYTES = 5;

/** A kind of record in a snapshot. */
interface Section<T> {
  /** The section's number on disk. */
  readonly id: number;
  readonly codec: Codec<T>;
  /** Adds a decoded record to the state. `operations` holds the open operations whose shard has not been read yet. */
  restore(state: MasterState, value: T, operations: Map<number, Operation>): void;
}

function section<T>(id: number, codec: Codec<T>, restore: Section<T>["restore"]): Section<T> {
  return { id, codec, restore };
}

/** A section whose record is the value of one field of the state. */
function field<K extends keyof MasterState>(id: number, key: K, codec: Codec<MasterState[K]>): Section<MasterState[K]> {
  return section(id, codec, (state, value) => {
    state[key] = value;
  });
}

const Head = record({
  revision: u64,
  deploymentId: u64,
  featureLevel: u64,
  nextShardId: u64,
  nextReplicaId: u64,
  nextOperationId: u64,
  nextEventSequence: u64,
  limits: MasterLimits,
  scheduler: SchedulerPauseState,
  confirmedLineage: u64,
});

/** The number of the final record, which is not part of the state. */
const END_SECTION = 7;

const SECTIONS = {
  head: section(1, Head, (state, head) => Object.assign(state, head)),
  host: section(2, HostRecord, (state, host) => state.hosts.set(host.hostId, host)),
  operation: section(3, Operation, (_, operation, operations) => operations.set(operation.operationId, operation)),
  shard: section(4, ShardRecord, restoreShard),
  ended: section(5, Operation, (state, operation) => {
    state.history = [...state.history, operation];
  }),
  event: section(6, EventRecord, restoreEvent),
  quarantine: section(8, Quarantine, (state, quarantine) => state.quarantines.set(quarantine.shardId, quarantine)),
  spentKey: section(9, pair(u64, text), (state, [shardId, key]) => state.spendKey(shardId, key)),
  keyspace: section(10, KeyspaceRecord, (state, keyspace) => state.keyspaces.set(keyspace.name, keyspace)),
  shardDefaults: field(11, "shardDefaults", ShardDefaults),
  snapshotRate: field(12, "snapshotRate", u64),
  copy: section(13, text, (state, name) => addToKeyspace(state, name, { isCopy: true })),
  masterReplacement: field(14, "masterReplacement", MasterReplacement),
  backups: field(15, "backups", BackupHistory),
  ancestry: field(50, "ancestry", AncestryRecord),
  lastOnlyKeyspace: field(16, "lastOnlyKeyspace", text),
  growth: section(17, pair(text, KeyspaceGrowth), (state, [name, growth]) => addToKeyspace(state, name, { growth })),
  split: section(18, SplitRecord, (state, split) => state.splits.set(split.shardId, split)),
  formerSlots: section(19, pair(u64, SlotBounds), (state, [shardId, slots]) => state.formerSlots.set(shardId, slots)),
  requestedReplacement: field(20, "requestedReplacement", MasterReplacement),
  reservation: section(30, pair(text, text), restoreReservation),
  outageEvent: section<EventRecord>(31, record({ ...EventRecord.fields, outages: EventOutages }), restoreEvent),
  replacement: section(40, Replacement, (state, one) => state.replacements.set(copyShardIdOf(one), one)),
};
const SECTIONS_BY_ID: ReadonlyMap<number, Section<unknown>> = new Map(
  Object.values(SECTIONS).map((one) => [one.id, one]),
);

function restoreShard(state: MasterState, shard: ShardRecord, operations: Map<number, Operation>): void {
  const operation = operations.get(shard.operationId);
  if (shard.operationId !== 0 && operation === undefined) throw new MalformedError("shard without its operation");
  operations.delete(shard.operationId);
  state.restoreShard(shard, operation);
}

function restoreEvent(state: MasterState, event: EventRecord): void {
  state.events = [...state.events, event];
}

function restoreReservation(state: MasterState, [hostId, reserved]: readonly [string, string]): void {
  const host = state.hosts.get(hostId);
  if (host === undefined) throw new MalformedError("snapshot has a reservation without its host");
  state.hosts.set(hostId, { ...host, reserved });
}

function addToKeyspace(state: MasterState, name: string, part: Pick<KeyspaceRecord, "isCopy" | "growth">): void {
  const keyspace = state.keyspaces.get(name);
  if (keyspace === undefined) throw new MalformedError(`snapshot has a part of keyspace ${name} without the rest`);
  state.keyspaces.set(name, { ...keyspace, ...part });
}

/** Consecutive records of one section. */
type Run = readonly [Section<unknown>, Iterable<unknown>];

function run<T>(of: Section<T>, values: Iterable<NoInfer<T>>): Run {
  return [of, values];
}

/** Yields the records of the state in their order in a snapshot. */
function* runsOf(view: MasterStateView): Generator<Run> {
  yield run(SECTIONS.head, [view]);
  yield run(SECTIONS.host, view.hosts.values());
  for (const { hostId, reserved } of view.hosts.values())
    if (reserved !== undefined) yield run(SECTIONS.reservation, [[hostId, reserved]]);
  yield run(SECTIONS.operation, view.operations.values());
  yield run(SECTIONS.shard, view.shards.values());
  yield run(SECTIONS.ended, view.history);
  for (const event of view.events)
    yield run(event.outages === undefined ? SECTIONS.event : SECTIONS.outageEvent, [event]);
  yield run(SECTIONS.quarantine, view.quarantines.values());
  yield run(SECTIONS.keyspace, view.keyspaces.values());
  for (const { name, isCopy } of view.keyspaces.values()) if (isCopy === true) yield run(SECTIONS.copy, [name]);
  yield run(SECTIONS.spentKey, view.spentKeys.entries());
  // The following sections are written only when their values are set, because masters below feature level 2 refuse
  // these sections.
  if (view.shardDefaults !== undefined) yield run(SECTIONS.shardDefaults, [view.shardDefaults]);
  if (view.snapshotRate !== 0) yield run(SECTIONS.snapshotRate, [view.snapshotRate]);
  if (view.masterReplacement !== undefined) yield run(SECTIONS.masterReplacement, [view.masterReplacement]);
  if (view.requestedReplacement !== undefined) yield run(SECTIONS.requestedReplacement, [view.requestedReplacement]);
  if (view.backups !== NO_BACKUPS) yield run(SECTIONS.backups, [view.backups]);
  if (view.ancestry !== NO_ANCESTRY) yield run(SECTIONS.ancestry, [view.ancestry]);
  if (view.lastOnlyKeyspace !== "") yield run(SECTIONS.lastOnlyKeyspace, [view.lastOnlyKeyspace]);
  for (const { name, growth } of view.keyspaces.values())
    if (growth !== undefined) yield run(SECTIONS.growth, [[name, growth]]);
  yield run(SECTIONS.split, view.splits.values());
  yield run(SECTIONS.replacement, view.replacements.values());
  yield run(SECTIONS.formerSlots, view.formerSlots.entries());
}

/** Encodes the state as snapshot chunks. The chunks' memory is not reused, so the caller may keep the chunks. */
export function* encodeMasterSnapshot(view: MasterStateView): Generator<Uint8Array, void, undefined> {
  const out = new ByteWriter(MASTER_SNAPSHOT_CHUNK_BYTES_MAX + 4096);
  const body = new ByteWriter(4096);
  let records = 0;
  out.u32(MAGIC).u8(MASTER_SNAPSHOT_VERSION);
  for (const [{ id, codec }, values] of runsOf(view)) {
    for (const value of values) {
      codec.write(body, value, MASTER_SNAPSHOT_VERSION);
      out.u8(id).blob(body.view());
      body.reset();
      records += 1;
      if (out.length >= MASTER_SNAPSHOT_CHUNK_BYTES_MAX) yield* cut(out, false);
    }
  }
  out.u8(END_SECTION).blob(body.u64(records).view());
  yield* cut(out, true);
}

/** Yields the full-size chunks in `out`, and removes them from it. The remainder is yielded too if `all` is set. */
function* cut(out: ByteWriter, all: boolean): Generator<Uint8Array> {
  const bytes = out.finish();
  let at = 0;
  while (bytes.length - at >= MASTER_SNAPSHOT_CHUNK_BYTES_MAX) {
    yield bytes.subarray(at, at + MASTER_SNAPSHOT_CHUNK_BYTES_MAX);
    at += MASTER_SNAPSHOT_CHUNK_BYTES_MAX;
  }
  out.reset();
  if (!all) out.bytes(bytes.subarray(at));
  else if (at < bytes.length) yield bytes.subarray(at);
}

/** Decodes a state from chunks of any size. Throws MalformedError if the input is not a complete snapshot. */
export class MasterSnapshotDecoder {
  readonly #state = new MasterState();
  readonly #operations = new Map<number, Operation>();
  #rest = new Uint8Array(0);
  /** Version of the snapshot, if it is newer than this build supports; otherwise 0. */
  #laterVersion = 0;
  #started = false;
  #ended = false;
  #records = 0;

  push(chunk: Uint8Array): void {
    const bytes = new Uint8Array(this.#rest.length + chunk.length);
    bytes.set(this.#rest);
    bytes.set(chunk, this.#rest.length);
    const r = new ByteReader(bytes);
    if (!this.#started && r.remaining >= HEADER_BYTES) this.#start(r);
    while (this.#started && r.remaining >= HEADER_BYTES) {
      const peek = new ByteReader(bytes, r.offset);
      const id = peek.u8();
      const length = peek.u32();
      if (length > RECORD_BYTES_MAX) throw new MalformedError(`snapshot record of ${length} bytes`);
      if (peek.remaining < length) break;
      r.bytes(HEADER_BYTES);
      this.#record(id, new ByteReader(r.bytes(length)));
    }
    this.#rest = bytes.slice(r.offset);
  }

  finish(): MasterState {
    if (!this.#ended || this.#rest.length > 0) throw new MalformedError("snapshot is cut off or has bytes left over");
    if (this.#operations.size > 0) throw new MalformedError("snapshot has an operation without its shard");
    return this.#state;
  }

  #start(r: ByteReader): void {
    if (r.u32() !== MAGIC) throw new MalformedError("not a snapshot of shard 0");
    const version = r.u8();
    if (version > MASTER_SNAPSHOT_VERSION) this.#laterVersion = version;
    else if (version < MASTER_SNAPSHOT_VERSION) throw unknownVersion(version);
    this.#started = true;
  }

  #record(id: number, r: ByteReader): void {
    if (this.#ended) throw new MalformedError("snapshot goes on after its end");
    if (this.#laterVersion > 0) throw whyUnreadable(this.#laterVersion, r);
    if ((this.#records === 0) !== (id === SECTIONS.head.id))
      throw new MalformedError("snapshot head is not first, or twice");
    if (id === END_SECTION) {
      if (r.u64() !== this.#records) throw new MalformedError("snapshot misses records");
      this.#ended = true;
    } else {
      const known = SECTIONS_BY_ID.get(id);
      if (known === undefined) throw new MalformedError(`snapshot section ${id}`);
      known.restore(this.#state, known.codec.read(r, MASTER_SNAPSHOT_VERSION), this.#operations);
    }
    r.end();
    this.#records += 1;
  }
}

function unknownVersion(version: number): MalformedError {
  return new MalformedError(`snapshot version ${version}, expected ${MASTER_SNAPSHOT_VERSION}`);
}

/** Returns the error for a snapshot with a newer version, based on the feature level in its first record, `head`. */
function whyUnreadable(version: number, head: ByteReader): Error {
  head.u64();
  head.u64();
  const level = head.u64();
  return level > FEATURE_LEVEL_MAX
    ? new OpError("DL_ERR_VERSION", newerVersionNeededMessage(level))
    : unknownVersion(version);
}

/** Hashes the state to 16 hexadecimal digits. The hash is equal on all masters at the same applied index. */
export function hashMasterState(view: MasterStateView): string {
  let a = 0x811c9dc5;
  let b = 0x9e3779b9;
  for (const chunk of encodeMasterSnapshot(view)) {
    for (const byte of chunk) {
      a = Math.imul(a ^ byte, 0x01000193);
      b = Math.imul(b ^ byte, 0x85ebca6b) ^ (b >>> 15);
    }
  }
  return hex32(a) + hex32(b);
}
