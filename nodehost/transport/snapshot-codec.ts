/**
 * Frames of the snapshot lane, after the handshake:
 *
 *   SnapshotHeader  u64 shardId, u64 from, u64 to, u64 term, u64 lineage, snapshot record      (sender, first)
 *   SnapshotChunk   u64 offset, bytes; contiguous from 0, or from the offset in SnapshotResume   (sender)
 *   SnapshotEnd     u64 total bytes, u32 crc of the chunks' bytes                              (sender, last)
 *   SnapshotResume  u64 offset of the first chunk, for snapshots with a known size
 *                                                                                              (receiver, first)
 *   Ack             nothing: still storing                                                     (receiver)
 *   SnapshotStatus  u8 stored; when 0: text code, text detail                                  (receiver, last)
 */
import { ByteReader, ByteWriter, MalformedError } from "../../shared/codec/bytes.js";
import type { Crc32 } from "../../shared/codec/crc32.js";
import type { OpError } from "../../shared/errors.js";
import { readSnapshotMeta, writeSnapshotMeta } from "../../shared/raft/membership-codec.js";
import { beginFrame, FRAME_HEADER_BYTES, FrameKind, sealFrame } from "./frame.js";
import { readErrorFromPeer, writeErrorForPeer } from "./hello.js";
import type { SnapshotHeader } from "./port.js";

export function encodeSnapshotHeaderFrame(header: SnapshotHeader, crc: Crc32): Uint8Array {
  const w = new ByteWriter(1024);
  const start = beginFrame(w, FrameKind.SnapshotHeader);
  w.u64(header.shardId).u64(header.from).u64(header.to).u64(header.term).u64(header.lineage);
  writeSnapshotMeta(w, header.snapshot);
  sealFrame(w, { start, end: w.length }, 0, crc);
  return w.finish();
}

export function decodeSnapshotHeaderFrame(frame: Uint8Array): SnapshotHeader {
  const r = new ByteReader(frame, FRAME_HEADER_BYTES);
  const shardId = r.u64();
  const from = r.u64();
  const to = r.u64();
  const term = r.u64();
  const lineage = r.u64();
  const snapshot = readSnapshotMeta(r);
  r.end();
  if (from === 0 || to === 0) throw new MalformedError("snapshot without sender or receiver");
  if (snapshot.shardId !== shardId)
    throw new MalformedError(`snapshot of shard ${snapshot.shardId}, expected ${shardId}`);
  return { shardId, from, to, term, lineage, snapshot };
}

export function encodeSnapshotChunkFrame(offset: number, bytes: Uint8Array, crc: Crc32): Uint8Array {
  const w = new ByteWriter(FRAME_HEADER_BYTES + 8 + bytes.length);
  const start = beginFrame(w, FrameKind.SnapshotChunk);
  w.u64(offset).bytes(bytes);
  sealFrame(w, { start, end: w.length }, 0, crc);
  // Return a view instead of a copy, because the writer is used for this chunk only.
  return w.view();
}

/** `bytes` is a view into the frame. */
export function decodeSnapshotChunkFrame(frame: Uint8Array): { readonly offset: number; readonly bytes: Uint8Array } {
  const r = new ByteReader(frame, FRAME_HEADER_BYTES);
  const offset = r.u64();
  return { offset, bytes: r.bytes(r.remaining) };
}

/**
 * Encodes the sender's last frame. `crcOfAll` is the CRC of the chunks' bytes, and `crc` computes the frame's own CRC.
 */
export function encodeSnapshotEndFrame(totalBytes: number, crcOfAll: number, crc: Crc32): Uint8Array {
  const w = new ByteWriter(32);
  const start = beginFrame(w, FrameKind.SnapshotEnd);
  w.u64(totalBytes).u32(crcOfAll);
  sealFrame(w, { start, end: w.length }, 0, crc);
  return w.finish();
}

export function decodeSnapshotEndFrame(frame: Uint8Array): { readonly totalBytes: number; readonly crcOfAll: number } {
  const r = new ByteReader(frame, FRAME_HEADER_BYTES);
  const end = { totalBytes: r.u64(), crcOfAll: r.u32() };
  r.end();
  return end;
}

/** Encodes the frame with which the receiver tells the sender the byte offset of the first chunk to send. */
export function encodeSnapshotResumeOffsetFrame(offset: number, crc: Crc32): Uint8Array {
  const w = new ByteWriter(32);
  const start = beginFrame(w, FrameKind.SnapshotResume);
  w.u64(offset);
  sealFrame(w, { start, end: w.length }, 0, crc);
  return w.finish();
}

/** Decodes the frame with which the receiver tells the sender the byte offset of the first chunk to send. */
export function decodeSnapshotResumeOffsetFrame(frame: Uint8Array): number {
  const r = new ByteReader(frame, FRAME_HEADER_BYTES);
  const offset = r.u64();
  r.end();
  return offset;
}

/** Encodes the receiver's final status. `error` is undefined if the snapshot was stored. */
export function encodeSnapshotStatusFrame(error: OpError | undefined, crc: Crc32): Uint8Array {
  const w = new ByteWriter();
  const start = beginFrame(w, FrameKind.SnapshotStatus);
  w.u8(error === undefined ? 1 : 0);
  if (error !== undefined) writeErrorForPeer(w, error);
  sealFrame(w, { start, end: w.length }, 0, crc);
  return w.finish();
}

/** Decodes the receiver's final status. Returns its error, or undefined if the snapshot was stored. */
export function decodeSnapshotStatusFrame(frame: Uint8Array): OpError | undefined {
  const r = new ByteReader(frame, FRAME_HEADER_BYTES);
  const error = r.bool() ? undefined : readErrorFromPeer(r);
  r.end();
  return error;
}
