/**
 * Encodes the records in frames. In a data frame, a record holds the changes of one replica. In a checkpoint frame, it
 * holds the replica's whole state without entries. docs/internals/storage.md has the tables.
 */

import { ByteReader, ByteWriter, MalformedError } from "../../shared/codec/bytes.js";
import { BLOCK_HEADER_BYTES, type EntryBlock } from "../../shared/raft/block.js";
import {
  readMembership,
  readSnapshotMeta,
  writeMembership,
  writeSnapshotMeta,
} from "../../shared/raft/membership-codec.js";
import type { HardState, SnapshotMeta } from "../../shared/raft/message.js";
import type { Index, Term } from "../../shared/types/ids.js";
import type { BootstrapRecord, FenceReason, LogUpdate, MachineKind } from "./port.js";
import type { FrameBuilder } from "./wal-format.js";

const Flag = {
  Bootstrap: 1,
  Snapshot: 2,
  Reset: 4,
  HardState: 8,
  Compact: 16,
  Remove: 32,
  Damage: 64,
  Relocated: 128,
  FencedRemoved: 256,
  FencedSuperseded: 512,
} as const;
const UPDATE_FLAGS = 1 | 2 | 4 | 8 | 16 | 32 | 128 | 256 | 512;
const KINDS: readonly MachineKind[] = ["memory", "concurrent", "onDisk", "witness"];
const RECORD_FIXED_BYTES = 32;
const RECORD_BLOCK_BYTES = 24;
const EMPTY = new Uint8Array(0);

/** An update with its optional parts encoded, and its total size. */
export interface EncodedUpdate {
  readonly update: LogUpdate;
  readonly bootstrap: Uint8Array;
  readonly snapshot: Uint8Array;
  /** The term of the entry at `compactTo`. It is stored so that replay does not need the entry, which may be gone. */
  readonly compactTerm: Term;
  readonly bytes: number;
}

/** Prepares an update for `writeUpdate`: encodes its bootstrap record and snapshot record, and computes its size. */
export function encodeUpdate(update: LogUpdate, compactTerm: Term): EncodedUpdate {
  const bootstrap = update.bootstrap === undefined ? EMPTY : encodeBootstrap(update.bootstrap);
  const snapshot = update.snapshot === undefined ? EMPTY : encodeSnapshotMeta(update.snapshot.meta);
  let bytes = RECORD_FIXED_BYTES;
  if (update.compactTo !== undefined) bytes += 16;
  if (bootstrap.length > 0) bytes += 4 + bootstrap.length;
  if (snapshot.length > 0) bytes += 4 + snapshot.length;
  if (update.blocks !== undefined) {
    for (const block of update.blocks) bytes += RECORD_BLOCK_BYTES + block.bytes.length;
  }
  return { update, bootstrap, snapshot, compactTerm, bytes };
}

/** Writes exactly `encoded.bytes` bytes into the frame. Calls `placed` with the position of each block's bytes. */
export function writeUpdate(
  frame: FrameBuilder,
  encoded: EncodedUpdate,
  placed: (block: EntryBlock, offset: number) => void,
): void {
  const { update, bootstrap, snapshot } = encoded;
  const { hardState, blocks } = update;
  let flags = 0;
  if (bootstrap.length > 0) flags |= Flag.Bootstrap;
  if (snapshot.length > 0) flags |= Flag.Snapshot;
  if (update.snapshot?.reset === true) flags |= Flag.Reset;
  if (hardState !== undefined) flags |= Flag.HardState;
  if (update.compactTo !== undefined) flags |= Flag.Compact;
  if (update.remove === true) flags |= Flag.Remove;
  flags |= fenceFlag(update.fence);
  frame.u32(flags);
  frame.u32(blocks === undefined ? 0 : blocks.length);
  frame.u64(hardState === undefined ? 0 : hardState.term);
  frame.u64(hardState === undefined ? 0 : hardState.vote);
  frame.u64(hardState === undefined ? 0 : hardState.commit);
  if (update.compactTo !== undefined) {
    frame.u64(update.compactTo);
    frame.u64(encoded.compactTerm);
  }
  if (bootstrap.length > 0) writeBlob(frame, bootstrap);
  if (snapshot.length > 0) writeBlob(frame, snapshot);
  if (blocks === undefined) return;
  for (const block of blocks) writeBlock(frame, block, placed);
}

type Placed<B> = (block: B, offset: number) => void;

function writeBlock<B extends BlockToWrite>(frame: FrameBuilder, block: B, placed: Placed<B>): void {
  frame.u64(block.first);
  frame.u64(block.last);
  frame.u32(block.bytes.length);
  frame.u32(0);
  placed(block, frame.at);
  frame.raw(block.bytes);
}

/** Entries [first, last] of an encoded block. */
export interface BlockToWrite {
  readonly first: Index;
  readonly last: Index;
  readonly bytes: Uint8Array;
}

/** Returns the size of the record that `writeRelocationRecord` writes for these blocks. */
export function relocationRecordBytes(blocks: readonly BlockToWrite[]): number {
  let bytes = RECORD_FIXED_BYTES;
  for (const block of blocks) bytes += RECORD_BLOCK_BYTES + block.bytes.length;
  return bytes;
}

/**
 * Writes a record that moves blocks into this frame. The blocks are already in the log. `relocationRecordBytes` returns
 * the record's size.
 */
export function writeRelocationRecord<B extends BlockToWrite>(
  frame: FrameBuilder,
  blocks: readonly B[],
  placed: Placed<B>,
): void {
  frame.u32(Flag.Relocated);
  frame.u32(blocks.length);
  for (let i = 0; i < 3; i++) frame.u64(0);
  for (const block of blocks) writeBlock(frame, block, placed);
}

function writeBlob(frame: FrameBuilder, bytes: Uint8Array): void {
  frame.u32(bytes.length);
  frame.raw(bytes);
}

/** The range of a block's entries, and the block's position in a record. */
export interface DecodedBlockRef {
  readonly first: Index;
  readonly last: Index;
  readonly term: Term;
  /** Relative to the start of the bytes given to `decodeUpdate`. */
  readonly offset: number;
  readonly length: number;
}

/** The changes of one replica, as recovery reads them from a record of the log. */
export interface DecodedUpdate {
  readonly bootstrap: Uint8Array | undefined;
  readonly snapshot: Uint8Array | undefined;
  readonly reset: boolean;
  readonly hardState: HardState | undefined;
  readonly compactTo: Index | undefined;
  readonly compactTerm: Term;
  readonly remove: boolean;
  readonly fence: FenceReason | undefined;
  /** True if the blocks have only moved to a new position on disk. The log's content stays the same. */
  readonly relocated: boolean;
  readonly blocks: readonly DecodedBlockRef[];
}

/** Decodes one record of a data frame, whose checksum must already be verified. Throws MalformedError. */
export function decodeUpdate(bytes: Uint8Array, offset: number, length: number): DecodedUpdate {
  const r = new ByteReader(bytes, offset, offset + length);
  const flags = r.u32();
  if ((flags & ~UPDATE_FLAGS) !== 0) throw new MalformedError(`record flags ${flags}`);
  const count = r.u32();
  const hardState = { term: r.u64(), vote: r.u64(), commit: r.u64() };
  const compact = (flags & Flag.Compact) !== 0;
  const compactTo = compact ? r.u64() : undefined;
  const compactTerm = compact ? r.u64() : 0;
  const bootstrap = (flags & Flag.Bootstrap) !== 0 ? r.blob() : undefined;
  const snapshot = (flags & Flag.Snapshot) !== 0 ? r.blob() : undefined;
  const blocks: DecodedBlockRef[] = [];
  for (let i = 0; i < count; i++) blocks.push(decodeBlock(r));
  r.end();
  return {
    bootstrap: bootstrap === undefined ? undefined : new Uint8Array(bootstrap),
    snapshot: snapshot === undefined ? undefined : new Uint8Array(snapshot),
    reset: (flags & Flag.Reset) !== 0,
    hardState: (flags & Flag.HardState) !== 0 ? hardState : undefined,
    compactTo,
    compactTerm,
    remove: (flags & Flag.Remove) !== 0,
    fence: fenceOf(flags),
    relocated: (flags & Flag.Relocated) !== 0,
    blocks,
  };
}

function decodeBlock(r: ByteReader): DecodedBlockRef {
  const first = r.u64();
  const last = r.u64();
  const length = r.u32();
  r.u32();
  const offset = r.offset;
  if (length < BLOCK_HEADER_BYTES || last < first) throw new MalformedError(`stored block [${first}, ${last}]`);
  const block = new ByteReader(r.bytes(length), 32);
  return { first, last, term: block.u64(), offset, length };
}

/** The whole state of a replica without its entries, as in a checkpoint frame. */
export interface ReplicaCheckpoint {
  readonly hardState: HardState;
  readonly first: Index;
  readonly last: Index;
  readonly precedingTerm: Term;
  readonly bootstrap: Uint8Array;
  /** Empty if there is no snapshot. */
  readonly snapshot: Uint8Array;
  readonly damage: string | undefined;
  readonly fence: FenceReason | undefined;
}

/** Returns the number of bytes that `writeReplicaCheckpoint` writes for this row. */
export function replicaCheckpointBytes(row: ReplicaCheckpoint): number {
  return 56 + row.bootstrap.length + row.snapshot.length + 8 + damageBytes(row).length;
}

/** Writes the state of one replica into a checkpoint frame. */
export function writeReplicaCheckpoint(frame: FrameBuilder, row: ReplicaCheckpoint): void {
  const damage = damageBytes(row);
  frame.u32((row.damage === undefined ? 0 : Flag.Damage) | fenceFlag(row.fence));
  frame.u32(damage.length);
  frame.u64(row.hardState.term);
  frame.u64(row.hardState.vote);
  frame.u64(row.hardState.commit);
  frame.u64(row.first);
  frame.u64(row.last);
  frame.u64(row.precedingTerm);
  writeBlob(frame, row.bootstrap);
  writeBlob(frame, row.snapshot);
  frame.raw(damage);
}

/** Decodes one row of a checkpoint. Throws MalformedError. */
export function readReplicaCheckpoint(bytes: Uint8Array, offset: number, length: number): ReplicaCheckpoint {
  const r = new ByteReader(bytes, offset, offset + length);
  const flags = r.u32();
  const damageLength = r.u32();
  const hardState = { term: r.u64(), vote: r.u64(), commit: r.u64() };
  const first = r.u64();
  const last = r.u64();
  const precedingTerm = r.u64();
  const bootstrap = copyOf(r.blob());
  const snapshot = copyOf(r.blob());
  const text = new TextDecoder().decode(r.bytes(damageLength));
  r.end();
  const damage = (flags & Flag.Damage) !== 0 ? text : undefined;
  return { hardState, first, last, precedingTerm, bootstrap, snapshot, damage, fence: fenceOf(flags) };
}

function copyOf(bytes: Uint8Array): Uint8Array {
  return bytes.length === 0 ? EMPTY : bytes.slice();
}

function fenceFlag(fence: FenceReason | undefined): number {
  if (fence === undefined) return 0;
  return fence === "removed" ? Flag.FencedRemoved : Flag.FencedSuperseded;
}

function fenceOf(flags: number): FenceReason | undefined {
  if ((flags & Flag.FencedSuperseded) !== 0) return "superseded";
  return (flags & Flag.FencedRemoved) !== 0 ? "removed" : undefined;
}

function damageBytes(row: ReplicaCheckpoint): Uint8Array {
  return row.damage === undefined ? EMPTY : new TextEncoder().encode(row.damage);
}

function encodeBootstrap(record: BootstrapRecord): Uint8Array {
  const w = new ByteWriter(256).u8(record.join ? 1 : 0).u8(KINDS.indexOf(record.kind));
  writeMembership(w, record.initial);
  return w.text(record.app).blob(new TextEncoder().encode(record.config)).finish();
}

/** Decodes a replica's bootstrap record, which says how to start the replica. Throws MalformedError. */
export function decodeBootstrap(bytes: Uint8Array): BootstrapRecord {
  const r = new ByteReader(bytes);
  const join = r.bool();
  const kind = KINDS[r.u8()];
  if (kind === undefined) throw new MalformedError("unknown machine kind");
  const initial = readMembership(r);
  const app = r.text();
  const config = new TextDecoder().decode(r.blob());
  r.end();
  return { join, kind, app, initial, config };
}

/** Encodes the description of a snapshot, not its data, for a record of the log. */
export function encodeSnapshotMeta(meta: SnapshotMeta): Uint8Array {
  const w = new ByteWriter(256);
  writeSnapshotMeta(w, meta);
  return w.finish();
}

/** Decodes the metadata of a snapshot, as the log stores it. Throws MalformedError. */
export function decodeSnapshotMeta(bytes: Uint8Array): SnapshotMeta {
  const r = new ByteReader(bytes);
  const meta = readSnapshotMeta(r);
  r.end();
  return meta;
}
