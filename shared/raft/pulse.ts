/**
 * Messages between hosts about quiescent shards. Instead of a heartbeat per shard, a host sends each other host one
 * pulse: a digest of the quiescent shards that it leads and that have a member there. A receiver whose digest differs
 * answers with its rows (`held`), and the sender replies with the outdated ones (`stale`).
 */
import type { ReplicaId, ShardId, Term } from "../types/ids.js";

/** Shards are compared in this many groups, so that a difference concerns only few shards. */
export const PULSE_GROUPS = 16;

/** A quiescent shard, as known to the leader's host and to the host of one member. */
export interface RestRow {
  readonly shardId: ShardId;
  readonly term: Term;
  readonly leaderId: ReplicaId;
  readonly memberId: ReplicaId;
}

/** Not about quiescent shards: the heap of the sender is full, or has free space again. */
export interface HeapPulse {
  readonly kind: "heap";
  readonly isFull: boolean;
  readonly liveBytes: number;
  readonly limitBytes: number;
}

export type HostPulse =
  | HeapPulse
  /** Sums of two hashes per group, over the shards that the sender leads and the receiver should have as quiescent. */
  | { readonly kind: "digest"; readonly sequence: number; readonly count: number; readonly sums: Uint32Array }
  /** Answer to digest `sequence`: all rows of the sender in the groups that differ (bit n of `groups` = group n). */
  | {
      readonly kind: "held";
      readonly sequence: number;
      readonly groups: number;
      readonly rows: readonly RestRow[];
    }
  /**
   * Answer to `held`: the rows of shards that the sender does not lead as quiescent. Without rows, it answers a digest
   * instead. It then means that the sender is alive, but sends no digests to the receiver, because it knows of no
   * quiescent shard that they share.
   */
  | { readonly kind: "stale"; readonly rows: readonly RestRow[] };
