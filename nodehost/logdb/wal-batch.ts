/**
 * One append in three steps: `prepareAppend` checks and encodes the updates, `write` puts them into a frame, `apply`
 * changes the replicas in memory after the frame is durable. This module also writes checkpoint frames.
 */
import { assert } from "../../shared/assert.js";
import type { EntryBlock } from "../../shared/raft/block.js";
import type { LogUpdate, ReplicaKey } from "./port.js";
import { assertAndProjectRaftState, type ProjectedRaftState } from "./raft-invariants.js";
import { checkAndProjectLogUpdate } from "./update-check.js";
import { type FrameBuilder, frameLayout } from "./wal-format.js";
import {
  type EncodedUpdate,
  encodeUpdate,
  type ReplicaCheckpoint,
  replicaCheckpointBytes,
  writeReplicaCheckpoint,
  writeUpdate,
} from "./wal-record.js";
import {
  type RemovedReplicaSet,
  replicaMapKey,
  type WalBlockLocation,
  WalReplica,
  type WalReplicaTable,
  type WalSegment,
} from "./wal-replica.js";

/** Updates that the log writes as one frame, which is the unit of a durable write. */
export interface PreparedAppend {
  readonly recordCount: number;
  readonly bodyBytes: number;
  /** True if the append adds entries; false if it only frees space or changes small state. */
  readonly hasBlocks: boolean;
  /** Writes all records and returns where the blocks are, in order. The replicas' logs do not change yet. */
  write(frame: FrameBuilder, place: FramePosition): WalBlockLocation[];
  /** Applies the updates to the replicas in memory. Call it when the frame is durable. Returns the removed replicas. */
  apply(ranges: readonly WalBlockLocation[]): readonly ReplicaKey[];
}

/** The replicas that the log knows: those that have data in it, and those that were removed. */
export interface WalReplicaRegistry {
  readonly table: WalReplicaTable;
  readonly removed: RemovedReplicaSet;
}

/**
 * Validates and encodes the updates of one append. Throws an OpError if an update is refused; nothing has changed then.
 * Each call must pass a different `serial`, by which `planOf` recognizes validation state from an earlier append.
 */
export function prepareAppend(
  updates: readonly LogUpdate[],
  replicas: WalReplicaRegistry,
  serial: number,
): PreparedAppend {
  const parts: Parts = { replicas: [], encoded: [] };
  let bodyBytes = 0;
  let hasBlocks = false;
  let created: Map<string, WalReplica> | undefined;
  for (const update of updates) {
    let replica = replicas.table.get(update);
    if (replica === undefined) {
      created ??= new Map();
      const key = replicaMapKey(update);
      replica = created.get(key) ?? new WalReplica(update);
      created.set(key, replica);
    }
    const plan = planOf(replica, replicas, serial);
    const compactTerm = checkAndProjectLogUpdate(plan, update, replica.log);
    if (!plan.removed) assertAndProjectRaftState(plan, update);
    const encoded = encodeUpdate(update, compactTerm);
    parts.replicas.push(replica);
    parts.encoded.push(encoded);
    bodyBytes += encoded.bytes;
    hasBlocks ||= update.blocks !== undefined && update.blocks.length > 0;
  }
  return new Batch(parts, replicas, { bodyBytes, hasBlocks });
}

/**
 * Returns the replica's `ProjectedRaftState`, the scratch state against which its updates are validated. The object is
 * reset once per append and reused, which saves an allocation for each update.
 */
function planOf(replica: WalReplica, replicas: WalReplicaRegistry, serial: number): ProjectedRaftState {
  const { plan } = replica;
  if (replica.planSerial === serial) return plan;
  replica.planSerial = serial;
  // A replica that exists cannot have been removed, so skip the lookup in the set of removed replicas for it.
  plan.exists = replica.lastSequence > 0;
  plan.removed = !plan.exists && replicas.removed.has(replica);
  plan.damage = replica.damage;
  plan.first = replica.log.first;
  plan.last = replica.log.last;
  plan.hardState = replica.hardState;
  plan.snapshotIndex = replica.snapshot?.index ?? 0;
  return plan;
}

/** Where a frame (one write of the log) is placed: its sequence number, its segment file and its offset. */
export interface FramePosition {
  readonly sequence: number;
  readonly segment: WalSegment;
  /** Offset of the frame in the segment. */
  readonly offset: number;
}

/** `encoded[i]` belongs to `replicas[i]`. Two lists avoid an object per record. */
interface Parts {
  readonly replicas: WalReplica[];
  readonly encoded: EncodedUpdate[];
}

/** The updates of one `append`. */
class Batch implements PreparedAppend {
  readonly bodyBytes: number;
  readonly hasBlocks: boolean;
  readonly #parts: Parts;
  readonly #replicas: WalReplicaRegistry;

  constructor(parts: Parts, replicas: WalReplicaRegistry, size: Pick<PreparedAppend, "bodyBytes" | "hasBlocks">) {
    this.#parts = parts;
    this.#replicas = replicas;
    this.bodyBytes = size.bodyBytes;
    this.hasBlocks = size.hasBlocks;
  }

  get recordCount(): number {
    return this.#parts.encoded.length;
  }

  write(frame: FrameBuilder, place: FramePosition): WalBlockLocation[] {
    return writeParts(frame, this.#parts, place);
  }

  apply(ranges: readonly WalBlockLocation[]): readonly ReplicaKey[] {
    return applyParts(this.#parts, ranges, this.#replicas);
  }
}

function writeParts(frame: FrameBuilder, { replicas, encoded }: Parts, place: FramePosition): WalBlockLocation[] {
  const { sequence, segment, offset } = place;
  const ranges: WalBlockLocation[] = [];
  const placed = ({ first, last, term, bytes }: EntryBlock, at: number): void => {
    ranges.push({ first, last, term, segment, offset: offset + at, length: bytes.length });
  };
  for (let i = 0; i < encoded.length; i++) {
    const part = encoded[i] as EncodedUpdate;
    const replica = replicas[i] as WalReplica;
    frame.record(replica, replica.lastSequence, part.bytes);
    writeUpdate(frame, part, placed);
    // Each record stores the sequence number of the frame that holds the replica's previous record, so that recovery
    // can detect a lost record. Update `lastSequence` now, and not when the frame is durable: this same frame may hold
    // another record of the replica, and that record must already store this frame's number.
    replica.lastSequence = sequence;
  }
  return ranges;
}

function applyParts(
  parts: Parts,
  ranges: readonly WalBlockLocation[],
  replicas: WalReplicaRegistry,
): readonly ReplicaKey[] {
  let removed: ReplicaKey[] | undefined;
  let next = 0;
  for (let i = 0; i < parts.encoded.length; i++) {
    const encoded = parts.encoded[i] as EncodedUpdate;
    const replica = parts.replicas[i] as WalReplica;
    const { update } = encoded;
    if (update.remove === true) {
      replicas.table.remove(replica);
      replicas.removed.add(replica);
      removed ??= [];
      removed.push({ shardId: replica.shardId, replicaId: replica.replicaId });
      continue;
    }
    if (update.bootstrap !== undefined) {
      if (replicas.table.get(replica) === undefined) replicas.table.add(replica);
      replica.bootstrapBytes = encoded.bootstrap;
    }
    if (update.snapshot !== undefined) {
      const { meta, reset } = update.snapshot;
      replica.snapshot = meta;
      replica.snapshotBytes = encoded.snapshot;
      if (reset) replica.log.reset(meta.index, meta.term);
    }
    const count = update.blocks === undefined ? 0 : update.blocks.length;
    for (const end = next + count; next < end; next++) replica.addRange(ranges[next] as WalBlockLocation);
    if (update.hardState !== undefined) replica.hardState = update.hardState;
    if (update.compactTo !== undefined) replica.log.compact(update.compactTo, encoded.compactTerm);
    if (update.fence !== undefined) replica.fence = update.fence;
  }
  // The bounds in memory go into the next checkpoint, so compare them with the bounds that the validation has computed.
  for (const { plan, log } of parts.replicas) {
    assert(
      plan.removed || (log.first === plan.first && log.last === plan.last),
      "the log in memory matches its frames",
    );
  }
  return removed ?? [];
}

/** Current state of all replicas, and the size of a checkpoint frame that holds this state. */
export interface PreparedCheckpoint {
  readonly rows: readonly { readonly replica: WalReplica; readonly row: ReplicaCheckpoint; readonly bytes: number }[];
  readonly bodyBytes: number;
  readonly totalBytes: number;
}

/** Collects the current state of all replicas for a checkpoint frame, and computes that frame's size. */
export function prepareCheckpoint(table: WalReplicaTable): PreparedCheckpoint {
  const rows: { replica: WalReplica; row: ReplicaCheckpoint; bytes: number }[] = [];
  let bodyBytes = 0;
  for (const replica of table.values()) {
    const row = replica.row();
    const bytes = replicaCheckpointBytes(row);
    rows.push({ replica, row, bytes });
    bodyBytes += bytes;
  }
  return { rows, bodyBytes, totalBytes: frameLayout(rows.length, bodyBytes).totalBytes };
}

/** Begins a frame in the builder, and fills it with the checkpoint's record of each replica. */
export function writeCheckpoint(frame: FrameBuilder, checkpoint: PreparedCheckpoint): void {
  frame.begin(checkpoint.rows.length, checkpoint.bodyBytes);
  for (const { replica, row, bytes } of checkpoint.rows) {
    frame.record(replica, replica.lastSequence, bytes);
    writeReplicaCheckpoint(frame, row);
  }
}
