/**
 * Encodes and decodes the snapshot of shard 0. A snapshot consists of these parts:
 * - a magic number and the snapshot version
 * - records of the form `u8 section, u32 length, body`, where `section` is the kind of record (`SECTION`)
 * - a final record that holds the number of records
 *
 * The encoder writes chunks of at most 64 KiB, and the decoder accepts chunks of any size. The encoder reads an
 * immutable view, so commands can be applied meanwhile. Equal states must be encoded as equal bytes, because
 * `hashMasterState` hashes those bytes. The engine protects the bytes with block CRCs.
 *
 * In every snapshot version, the first record (`SECTION.head`) begins with the revision, the deployment id and the
 * feature level. So even if a snapshot is too new for a master to read, the feature level tells that master which
 * Drumline version is needed. For this to work, a new snapshot version requires a new feature level.
 */
import { ByteReader, ByteWriter, MalformedError } from "../../../shared/codec/bytes.js";
import { hex32 } from "../../../shared/codec/mix.js";
import { OpError } from "../../../shared/errors.js";
import { FEATURE_LEVEL_MAX, newerVersionNeededMessage } from "../../../shared/types/features.js";
import { NO_BACKUPS, readBackupHistory, writeBackupHistory } from "./backups.js";
import { type KeyspaceRecord, keyspaceGrowthOf, readKeyspaceRecord, writeKeyspaceRecord } from "./keyspaces.js";
import { readMasterReplacement, writeMasterReplacement } from "./master-replacement.js";
import { readOutageEvent, writeOutageEvent } from "./outages.js";
import {
  readEvent,
  readHostRecord,
  readMasterLimits,
  readOperation,
  readQuarantine,
  readSchedulerPauseState,
  readShardDefaults,
  readShardRecord,
  writeEvent,
  writeHostRecord,
  writeMasterLimits,
  writeOperation,
  writeQuarantine,
  writeSchedulerPauseState,
  writeShardDefaults,
  writeShardRecord,
} from "./records.js";
import { copyShardIdOf, readReplacement, writeReplacement } from "./replacements.js";
import { readKeyspaceGrowth, readSplitRecord, writeKeyspaceGrowth, writeSplitRecord } from "./splits.js";
import { MasterState, type MasterStateView } from "./state.js";
import type { Operation } from "./types.js";

export const MASTER_SNAPSHOT_VERSION = 2;
export const MASTER_SNAPSHOT_CHUNK_BYTES_MAX = 64 * 1024;
const MAGIC = 0x30534c44; // "DLS0", little-endian
const RECORD_BYTES_MAX = 64 * 1024 * 1024;
const HEADER_BYTES = 5;

const SECTION = {
  head: 1,
  host: 2,
  operation: 3,
  shard: 4,
  ended: 5,
  event: 6,
  end: 7,
  quarantine: 8,
  spentKey: 9,
  keyspace: 10,
  shardDefaults: 11,
  snapshotRate: 12,
  copy: 13,
  masterReplacement: 14,
  backups: 15,
  lastOnlyKeyspace: 16,
  growth: 17,
  split: 18,
  formerSlots: 19,
  requestedReplacement: 20,
  reservation: 30,
  outageEvent: 31,
  replacement: 40,
} as const;

/** Encodes the state as snapshot chunks. The chunks' memory is not reused, so the caller may keep the chunks. */
export function* encodeMasterSnapshot(view: MasterStateView): Generator<Uint8Array, void, undefined> {
  const out = new ByteWriter(MASTER_SNAPSHOT_CHUNK_BYTES_MAX + 4096);
  const record = new ByteWriter(4096);
  let records = 0;
  const put = (section: number): void => {
    out.u8(section).blob(record.view());
    record.reset();
    records += 1;
  };
  out.u32(MAGIC).u8(MASTER_SNAPSHOT_VERSION);
  writeHead(record, view);
  put(SECTION.head);
  for (const [section, write] of sectionsOf(view)) {
    for (const writeOne of write) {
      writeOne(record);
      put(section);
      if (out.length >= MASTER_SNAPSHOT_CHUNK_BYTES_MAX) yield* cut(out, false);
    }
  }
  record.u64(records);
  put(SECTION.end);
  yield* cut(out, true);
}

type WriteOne = (w: ByteWriter) => void;

function* sectionsOf(view: MasterStateView): Generator<readonly [number, Iterable<WriteOne>]> {
  function* each<T>(items: Iterable<T>, write: (w: ByteWriter, item: T) => void): Generator<WriteOne> {
    for (const item of items) yield (w) => write(w, item);
  }
  yield [SECTION.host, each(view.hosts.values(), writeHostRecord)];
  const reserved = [...view.hosts.values()].filter((host) => host.reserved !== undefined);
  yield [SECTION.reservation, each(reserved, (w, host) => void w.text(host.hostId).text(host.reserved ?? ""))];
  yield [SECTION.operation, each(view.operations.values(), writeOperation)];
  yield [SECTION.shard, each(view.shards.values(), writeShardRecord)];
  yield [SECTION.ended, each(view.history, writeOperation)];
  for (const event of view.events)
    yield event.outages === undefined
      ? [SECTION.event, each([event], writeEvent)]
      : [SECTION.outageEvent, each([event], writeOutageEvent)];
  yield [SECTION.quarantine, each(view.quarantines.values(), writeQuarantine)];
  yield [SECTION.keyspace, each(view.keyspaces.values(), writeKeyspaceRecord)];
  const copies = [...view.keyspaces.values()].filter(({ isCopy }) => isCopy === true);
  yield [SECTION.copy, each(copies, (w, { name }) => void w.text(name))];
  yield [SECTION.spentKey, each(view.spentKeys.entries(), (w, [shardId, key]) => void w.u64(shardId).text(key))];
  // The following sections are written only when their values are set, because masters below feature level 2 refuse
  // these sections.
  if (view.shardDefaults !== undefined) yield [SECTION.shardDefaults, each([view.shardDefaults], writeShardDefaults)];
  if (view.snapshotRate !== 0) yield [SECTION.snapshotRate, [(w) => void w.u64(view.snapshotRate)]];
  const { masterReplacement, requestedReplacement } = view;
  if (masterReplacement !== undefined)
    yield [SECTION.masterReplacement, each([masterReplacement], writeMasterReplacement)];
  if (requestedReplacement !== undefined)
    yield [SECTION.requestedReplacement, each([requestedReplacement], writeMasterReplacement)];
  if (view.backups !== NO_BACKUPS) yield [SECTION.backups, each([view.backups], writeBackupHistory)];
  if (view.lastOnlyKeyspace !== "") yield [SECTION.lastOnlyKeyspace, [(w) => void w.text(view.lastOnlyKeyspace)]];
  const growing = [...view.keyspaces.values()].filter(({ growth }) => growth !== undefined);
  yield [
    SECTION.growth,
    each(growing, (w, keyspace) => writeKeyspaceGrowth(w.text(keyspace.name), keyspaceGrowthOf(keyspace))),
  ];
  yield [SECTION.split, each(view.splits.values(), writeSplitRecord)];
  yield [SECTION.replacement, each(view.replacements.values(), writeReplacement)];
  const former = view.formerSlots.entries();
  yield [
    SECTION.formerSlots,
    each(former, (w, [id, { firstSlot, lastSlot }]) => void w.u64(id).u32(firstSlot).u32(lastSlot)),
  ];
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

function writeHead(w: ByteWriter, v: MasterStateView): void {
  w.u64(v.revision).u64(v.deploymentId).u64(v.featureLevel);
  w.u64(v.nextShardId).u64(v.nextReplicaId).u64(v.nextOperationId).u64(v.nextEventSequence);
  writeMasterLimits(w, v.limits);
  writeSchedulerPauseState(w, v.scheduler);
  w.u64(v.confirmedLineage);
}

/** Decodes a state from chunks of any size. Throws MalformedError if the input is not a complete snapshot. */
export class MasterSnapshotDecoder {
  readonly #state = new MasterState();
  readonly #operations = new Map<number, Operation>();
  #rest = new Uint8Array(0);
  /** Version of the snapshot, if it is newer than this build supports; otherwise 0. */
  #laterVersion = 0;
  #started = false;
  #headed = false;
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
      const section = peek.u8();
      const length = peek.u32();
      if (length > RECORD_BYTES_MAX) throw new MalformedError(`snapshot record of ${length} bytes`);
      if (peek.remaining < length) break;
      r.bytes(HEADER_BYTES);
      this.#record(section, new ByteReader(r.bytes(length).slice()));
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

  #record(section: number, r: ByteReader): void {
    if (this.#ended) throw new MalformedError("snapshot goes on after its end");
    if (this.#laterVersion > 0) throw whyUnreadable(this.#laterVersion, r);
    if (this.#headed === (section === SECTION.head)) throw new MalformedError("snapshot head is not first, or twice");
    this.#section(section, r);
    r.end();
    this.#records += 1;
  }

  #section(section: number, r: ByteReader): void {
    const state = this.#state;
    switch (section) {
      case SECTION.head:
        this.#head(r);
        break;
      case SECTION.host: {
        const host = readHostRecord(r);
        state.hosts.set(host.hostId, host);
        break;
      }
      case SECTION.reservation:
        this.#reservation(r);
        break;
      case SECTION.operation: {
        const operation = readOperation(r);
        this.#operations.set(operation.operationId, operation);
        break;
      }
      case SECTION.shard:
        this.#shard(r);
        break;
      case SECTION.ended:
        state.history = [...state.history, readOperation(r)];
        break;
      case SECTION.event:
      case SECTION.outageEvent:
        state.events = [...state.events, section === SECTION.event ? readEvent(r) : readOutageEvent(r)];
        break;
      case SECTION.quarantine: {
        const quarantine = readQuarantine(r);
        state.quarantines.set(quarantine.shardId, quarantine);
        break;
      }
      case SECTION.spentKey:
        state.spendKey(r.u64(), r.text());
        break;
      case SECTION.shardDefaults:
        state.shardDefaults = readShardDefaults(r);
        break;
      case SECTION.snapshotRate:
        state.snapshotRate = r.u64();
        break;
      case SECTION.masterReplacement:
        state.masterReplacement = readMasterReplacement(r);
        break;
      case SECTION.requestedReplacement:
        state.requestedReplacement = readMasterReplacement(r);
        break;
      case SECTION.backups:
        state.backups = readBackupHistory(r);
        break;
      case SECTION.lastOnlyKeyspace:
        state.lastOnlyKeyspace = r.text();
        break;
      case SECTION.end:
        if (r.u64() !== this.#records) throw new MalformedError("snapshot misses records");
        this.#ended = true;
        break;
      default:
        this.#keyspaceSection(section, r);
    }
  }

  #keyspaceSection(section: number, r: ByteReader): void {
    const state = this.#state;
    switch (section) {
      case SECTION.keyspace: {
        const keyspace = readKeyspaceRecord(r);
        state.keyspaces.set(keyspace.name, keyspace);
        break;
      }
      case SECTION.copy:
        this.#addToKeyspace(r.text(), { isCopy: true });
        break;
      case SECTION.growth:
        this.#addToKeyspace(r.text(), { growth: readKeyspaceGrowth(r) });
        break;
      case SECTION.split: {
        const split = readSplitRecord(r);
        state.splits.set(split.shardId, split);
        break;
      }
      case SECTION.replacement: {
        const replacement = readReplacement(r);
        state.replacements.set(copyShardIdOf(replacement), replacement);
        break;
      }
      case SECTION.formerSlots:
        state.formerSlots.set(r.u64(), { firstSlot: r.u32(), lastSlot: r.u32() });
        break;
      default:
        throw new MalformedError(`snapshot section ${section}`);
    }
  }

  #reservation(r: ByteReader): void {
    const host = this.#state.hosts.get(r.text());
    if (host === undefined) throw new MalformedError("snapshot has a reservation without its host");
    this.#state.hosts.set(host.hostId, { ...host, reserved: r.text() });
  }

  #shard(r: ByteReader): void {
    const shard = readShardRecord(r);
    const operation = this.#operations.get(shard.operationId);
    if (shard.operationId !== 0 && operation === undefined) throw new MalformedError("shard without its operation");
    this.#operations.delete(shard.operationId);
    this.#state.restoreShard(shard, operation);
  }

  #addToKeyspace(name: string, part: Pick<KeyspaceRecord, "isCopy" | "growth">): void {
    const keyspace = this.#state.keyspaces.get(name);
    if (keyspace === undefined) throw new MalformedError(`snapshot has a part of keyspace ${name} without the rest`);
    this.#state.keyspaces.set(name, { ...keyspace, ...part });
  }

  #head(r: ByteReader): void {
    const state = this.#state;
    this.#headed = true;
    state.revision = r.u64();
    state.deploymentId = r.u64();
    state.featureLevel = r.u64();
    state.nextShardId = r.u64();
    state.nextReplicaId = r.u64();
    state.nextOperationId = r.u64();
    state.nextEventSequence = r.u64();
    state.limits = readMasterLimits(r);
    state.scheduler = readSchedulerPauseState(r);
    state.confirmedLineage = r.u64();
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
