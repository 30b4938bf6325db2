/**
 * The set of quiesced shards that two hosts share, one record (`QuiescentShardRow`) per shard, with a digest that is
 * cheap to maintain. The shards are hashed into groups, and the digest has two sums per group. The hashes of a record
 * are added when its shard quiesces and subtracted when it wakes. If two sets have equal sums, the sets are equal,
 * except with a probability of 2^-64 per group. The hashes are part of the wire protocol (docs/internals/formats.md).
 */
import { mix32 } from "../../../shared/codec/mix.js";
import { QUIESCENT_DIGEST_GROUP_COUNT, type QuiescentShardRow } from "../../../shared/raft/pulse.js";
import type { ShardId } from "../../../shared/types/ids.js";

const FIRST_SEED = 0x9e3779b1;
const SECOND_SEED = 0x7feb352d;

/** Folds a safe integer into 32 bits. */
function fold(value: number): number {
  return (value ^ (value / 0x100000000)) | 0;
}

/** Returns the group of a shard in the digest of quiesced shards, from 0 to `QUIESCENT_DIGEST_GROUP_COUNT` − 1. */
export function quiescentDigestGroupOf(shardId: ShardId): number {
  return mix32(fold(shardId)) & (QUIESCENT_DIGEST_GROUP_COUNT - 1);
}

function hashOf(row: QuiescentShardRow, seed: number): number {
  let h = mix32(seed ^ fold(row.shardId));
  h = mix32(h + fold(row.term));
  h = mix32(h + fold(row.leaderId));
  return mix32(h + fold(row.memberId));
}

function sameRow(a: QuiescentShardRow, b: QuiescentShardRow): boolean {
  return a.term === b.term && a.leaderId === b.leaderId && a.memberId === b.memberId;
}

/**
 * The record (`row`) of a quiesced shard, with its replica (`owner`). `since` is the sequence number of the first
 * digest that covers the shard.
 */
interface Held<T> {
  readonly row: QuiescentShardRow;
  readonly owner: T;
  readonly since: number;
}

/** The quiesced (idle) shards that two hosts share, with a digest by which the hosts compare their sets. */
export class QuiescedShards<T> {
  /** The digest of this set: two sums of hashes for each group of shards. */
  readonly sums = new Uint32Array(2 * QUIESCENT_DIGEST_GROUP_COUNT);
  readonly #held = new Map<ShardId, Held<T>>();

  get count(): number {
    return this.#held.size;
  }

  /**
   * Adds the record of a quiesced (idle) shard, with its replica as `owner`. `since` is the sequence number of the
   * first digest that covers the shard. A digest is the summary of this set that the two hosts compare.
   */
  add(row: QuiescentShardRow, owner: T, since: number): void {
    this.delete(row.shardId);
    this.#held.set(row.shardId, { row, owner, since });
    this.#sum(row, 1);
  }

  delete(shardId: ShardId): void {
    const held = this.#held.get(shardId);
    if (held === undefined) return;
    this.#held.delete(shardId);
    this.#sum(held.row, -1);
  }

  #sum(row: QuiescentShardRow, sign: 1 | -1): void {
    const { sums } = this;
    const group = quiescentDigestGroupOf(row.shardId);
    sums[group] = ((sums[group] ?? 0) + sign * hashOf(row, FIRST_SEED)) | 0;
    const second = group + QUIESCENT_DIGEST_GROUP_COUNT;
    sums[second] = ((sums[second] ?? 0) + sign * hashOf(row, SECOND_SEED)) | 0;
  }

  owners(): T[] {
    return [...this.#held.values()].map((held) => held.owner);
  }

  /** Compares this set with another host's digest. Bit n of the result is set if the shards of group n differ. */
  differs(sums: Uint32Array): number {
    let groups = 0;
    for (let group = 0; group < QUIESCENT_DIGEST_GROUP_COUNT; group++) {
      const second = group + QUIESCENT_DIGEST_GROUP_COUNT;
      if (this.sums[group] !== sums[group] || this.sums[second] !== sums[second]) groups |= 1 << group;
    }
    return groups;
  }

  rowsIn(groups: number): QuiescentShardRow[] {
    const rows: QuiescentShardRow[] = [];
    for (const { row } of this.#held.values())
      if ((groups & (1 << quiescentDigestGroupOf(row.shardId))) !== 0) rows.push(row);
    return rows;
  }

  /** Returns the owner of the record with exactly this shard, term, leader and member; undefined if there is none. */
  ownerOf(row: QuiescentShardRow): T | undefined {
    const held = this.#held.get(row.shardId);
    return held !== undefined && sameRow(held.row, row) ? held.owner : undefined;
  }

  /**
   * Returns the replicas (owners) in this set that the other host does not list as quiesced: their record is missing
   * from `rows`, or has another term, leader or member there. The caller wakes these replicas.
   *
   * `rows` is the other host's reply to the digest numbered `sequence`. The reply covers only the groups of shards in
   * the bit mask `groups`. So shards in other groups are ignored, and so are shards that quiesced after that digest.
   */
  missingFrom(rows: readonly QuiescentShardRow[], groups: number, sequence: number): T[] {
    const theirs = new Map(rows.map((row) => [row.shardId, row]));
    const missing: T[] = [];
    for (const { row, owner, since } of this.#held.values()) {
      if (since > sequence || (groups & (1 << quiescentDigestGroupOf(row.shardId))) === 0) continue;
      const other = theirs.get(row.shardId);
      if (other === undefined || !sameRow(row, other)) missing.push(owner);
    }
    return missing;
  }
}
