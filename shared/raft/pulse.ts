/**
 * Messages between hosts about quiescent shards, which are idle and send no heartbeats. Instead of heartbeats, a host
 * sends one message, called a pulse, to every other host. The pulse is a digest of the quiescent shards that the sender
 * leads and that have a member on the receiver. If the receiver computes a different digest, it answers with its list
 * of these shards (`held`), and the sender replies with the outdated items of that list (`stale`).
 */
import type { ReplicaId, ShardId, Term } from "../types/ids.js";

/**
 * Two hosts compare their quiescent shards by a digest, which divides the shards into this many groups. After a
 * mismatch, only the shards of the groups that differ need to be listed.
 */
export const QUIESCENT_DIGEST_GROUP_COUNT = 16;

/**
 * A quiescent shard (one that is idle and sends no heartbeats), as known to the leader's host and to the host of one
 * member.
 */
export interface QuiescentShardRow {
  readonly shardId: ShardId;
  readonly term: Term;
  readonly leaderId: ReplicaId;
  readonly memberId: ReplicaId;
}

/** Tells other hosts that the sender's heap is full, or has free space again. It is unrelated to quiescent shards. */
export interface HeapPulse {
  readonly kind: "heap";
  readonly isFull: boolean;
  readonly liveBytes: number;
  readonly limitBytes: number;
}

/** How many calls the sender has accepted since its last such pulse, for shards with `maxCallsPerSecond`. */
export interface CallsPulse {
  readonly kind: "calls";
  readonly counts: readonly { readonly shardId: ShardId; readonly calls: number }[];
}

/** A message between two hosts that concerns no single shard: about quiescent shards, the sender's heap, or its calls. */
export type HostPulse =
  | HeapPulse
  | CallsPulse
  /**
   * A digest of the quiescent shards that the sender leads, and whose member on the receiver should be quiescent too.
   * The shards are divided into `QUIESCENT_DIGEST_GROUP_COUNT` groups, and `sums` has two sums of hashes for each
   * group.
   */
  | { readonly kind: "digest"; readonly sequence: number; readonly count: number; readonly sums: Uint32Array }
  /**
   * Host B's answer to a digest from host A that did not match. `sequence` is the number of that digest. Bit n of
   * `groups` is set if group n differs. For the groups that differ, `rows` lists all quiescent shards in which B
   * follows a leader on A.
   */
  | {
      readonly kind: "held";
      readonly sequence: number;
      readonly groups: number;
      readonly rows: readonly QuiescentShardRow[];
    }
  /**
   * Host A's answer to host B. It has two meanings:
   * - With `rows`, it answers B's `held` message, and lists the outdated rows of that message: B believes that A leads
   *   these shards and that they are quiescent, but that is not so.
   * - With empty `rows`, it answers B's digest. It then means that A is alive, but sends no digests to B, because A
   *   knows of no quiescent shard that the two hosts share.
   */
  | { readonly kind: "stale"; readonly rows: readonly QuiescentShardRow[] };
