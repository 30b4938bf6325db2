/**
 * Checksums with which the masters detect that a change in a host's reports was lost. A report has one row per replica,
 * and the rows are divided into 64 buckets by shard id. A bucket's checksum is the sum of its rows' hashes, so a
 * changed row costs one subtraction and one addition. The hashes are not cryptographic.
 */

import type { ShardId } from "./ids.js";
import type { ClusterInfo, LogInfo } from "./replica-report.js";

/** The number of buckets into which a report's rows are divided by shard id. Each bucket has its own checksum. */
export const REPORT_BUCKET_COUNT = 64;

/** Returns the bucket of a shard: which of the 64 groups it belongs to for the checksums of hosts' reports. */
export function reportBucketOf(shardId: ShardId): number {
  return Math.imul(shardId, 0x9e3779b1) >>> 26;
}

const TWO_32 = 2 ** 32;

/** Adds a number below 2^53 to a running hash. */
function mix(hash: number, value: number): number {
  const low = Math.imul(hash ^ value, 0x85ebca6b);
  const high = Math.imul((value / TWO_32) | 0, 0xc2b2ae35);
  const mixed = low ^ high ^ (low >>> 15);
  return (mixed << 13) | (mixed >>> 19);
}

/**
 * Returns a hash of the row, from 0 to 2^32 − 1. The codec may truncate the free-text fields `fault` and `waiting`, so
 * the hash covers only whether they are empty.
 */
function rowHash(row: ClusterInfo): number {
  const flags =
    (row.isLeader ? 1 : 0) |
    (row.pending ? 2 : 0) |
    (row.incomplete ? 4 : 0) |
    (row.fault === "" ? 0 : 8) |
    (row.waiting === "" ? 0 : 16) |
    (row.role === "voter" ? 32 : row.role === "witness" ? 64 : 0);
  let hash = mix(mix(flags, row.shardId), row.replicaId);
  hash = mix(mix(mix(hash, row.term), row.leaderId), row.configChangeIndex);
  hash = mix(mix(mix(hash, row.lineage), row.applied), row.commit);
  hash = mix(mix(hash, row.logEnd?.index ?? 0), row.logEnd?.term ?? 0);
  for (const member of row.progress) hash = mix(mix(hash, member.replicaId), member.match);
  return hash >>> 0;
}

/** The checksums of one host's report: one for each bucket, which is a group of shards. */
export class ReportChecksums {
  readonly #sums = new Uint32Array(REPORT_BUCKET_COUNT);

  add(row: ClusterInfo): void {
    const bucket = reportBucketOf(row.shardId);
    this.#sums[bucket] = (this.#sums[bucket] ?? 0) + rowHash(row);
  }

  remove(row: ClusterInfo): void {
    const bucket = reportBucketOf(row.shardId);
    this.#sums[bucket] = (this.#sums[bucket] ?? 0) - rowHash(row);
  }

  toArray(): number[] {
    return [...this.#sums];
  }

  /** Returns the numbers of the buckets whose checksums differ from `sums`. */
  differing(sums: readonly number[]): number[] {
    const found: number[] = [];
    for (let bucket = 0; bucket < REPORT_BUCKET_COUNT; bucket++) {
      if (this.#sums[bucket] !== sums[bucket]) found.push(bucket);
    }
    return found;
  }
}

/** Returns a checksum of the list of replicas with data on a host, from 0 to 2^32 − 1. Their order does not matter. */
export function storedReplicasChecksum(logInfo: readonly LogInfo[]): number {
  let sum = 0;
  for (const { shardId, replicaId } of logInfo) sum = (sum + (mix(mix(1, shardId), replicaId) >>> 0)) >>> 0;
  return sum;
}
