/**
 * Encodes pulses, the messages between hosts that concern no single shard. Frames of kind Pulse exist since wire
 * version 2. The body of such a frame is a u8 that selects one of these forms, followed by that form's fields:
 *
 *   1 digest   u64 sequence, u32 count, 2 × 16 u32 sums: first hash of groups 0 … 15, then their second hash
 *   2 held     u64 sequence, u16 groups, rows
 *   3 stale    rows
 *   4 heap     u8 1 if full, u64 live bytes, u64 limit
 *   5 calls    for each shard: u64 shardId, u64 calls
 *
 * `rows` is a u32 count, followed for each row by u64 shardId, u64 term, u64 leaderId and u64 memberId.
 *
 * A group here is not a Raft group, but one of the 16 buckets into which a digest divides the quiescent (idle) shards.
 * The field `groups` has one bit per bucket. See shared/raft/pulse.ts for the meaning of the forms and their fields.
 */
import { type ByteReader, type ByteWriter, MalformedError } from "../../shared/codec/bytes.js";
import { type HostPulse, QUIESCENT_DIGEST_GROUP_COUNT, type QuiescentShardRow } from "../../shared/raft/pulse.js";

const FORMS = ["digest", "held", "stale", "heap", "calls"] as const;
const ROW_BYTES = 32;

/** Encodes a pulse, a message between two hosts about their quiescent (idle) shards, heaps or calls. */
export function writePulse(w: ByteWriter, pulse: HostPulse): void {
  w.u8(FORMS.indexOf(pulse.kind) + 1);
  switch (pulse.kind) {
    case "digest":
      w.u64(pulse.sequence).u32(pulse.count);
      for (const sum of pulse.sums) w.u32(sum);
      return;
    case "held":
      w.u64(pulse.sequence).u16(pulse.groups);
      writeRows(w, pulse.rows);
      return;
    case "heap":
      w.u8(Number(pulse.isFull)).u64(pulse.liveBytes).u64(pulse.limitBytes);
      return;
    case "calls":
      for (const { shardId, calls } of pulse.counts) w.u64(shardId).u64(calls);
      return;
    default:
      writeRows(w, pulse.rows);
  }
}

function writeRows(w: ByteWriter, rows: readonly QuiescentShardRow[]): void {
  w.u32(rows.length);
  for (const { shardId, term, leaderId, memberId } of rows) w.u64(shardId).u64(term).u64(leaderId).u64(memberId);
}

/**
 * The inverse of `writePulse`. Throws MalformedError. A row count is checked against the size of the input, so a false
 * count cannot cause a large allocation.
 */
export function readPulse(r: ByteReader): HostPulse {
  const form = r.u8();
  const pulse = readForm(r, FORMS[form - 1], form);
  r.end();
  return pulse;
}

function readForm(r: ByteReader, kind: HostPulse["kind"] | undefined, form: number): HostPulse {
  switch (kind) {
    case "digest": {
      const sequence = r.u64();
      const count = r.u32();
      const sums = new Uint32Array(2 * QUIESCENT_DIGEST_GROUP_COUNT);
      for (let i = 0; i < sums.length; i++) sums[i] = r.u32();
      return { kind, sequence, count, sums };
    }
    case "held": {
      const sequence = r.u64();
      const groups = r.u16();
      return { kind, sequence, groups, rows: readRows(r) };
    }
    case "stale":
      return { kind, rows: readRows(r) };
    case "heap":
      return { kind, isFull: r.u8() === 1, liveBytes: r.u64(), limitBytes: r.u64() };
    case "calls": {
      const counts = [];
      while (r.remaining > 0) counts.push({ shardId: r.u64(), calls: r.u64() });
      return { kind, counts };
    }
    default:
      throw new MalformedError(`unknown form of pulse ${form}`);
  }
}

function readRows(r: ByteReader): QuiescentShardRow[] {
  const count = r.u32();
  if (count * ROW_BYTES !== r.remaining) throw new MalformedError(`${count} rows in ${r.remaining} bytes`);
  const rows: QuiescentShardRow[] = [];
  for (let i = 0; i < count; i++) {
    const row = { shardId: r.u64(), term: r.u64(), leaderId: r.u64(), memberId: r.u64() };
    if (row.leaderId === 0 || row.memberId === 0) throw new MalformedError("row without leader or member");
    rows.push(row);
  }
  return rows;
}
