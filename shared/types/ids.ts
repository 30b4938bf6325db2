/**
 * Identifiers and counters. All numeric ones are safe integers (0 … 2^53−1) in the process, and `uint64` on the wire
 * and on disk. They are checked where input arrives, never on hot paths.
 */

/** A Raft group. Applications use ids from 1 on. */
export type ShardId = number;
/** The masters' own shard. */
export const MASTER_SHARD_ID: ShardId = 0;
/** A member of a shard. Unique within its shard, at least 1, never reused. */
export type ReplicaId = number;
/** Raft term. 0 means that there was no election yet. */
export type Term = number;
/** Position in a replicated log. The first entry has index 1. */
export type Index = number;
/** Milliseconds on the monotonic clock of `Env.now()`. */
export type TimeMs = number;
/** UUID of a NodeHost. It never changes. */
export type HostId = string;
/** UUID of a data directory. It changes when the directory is deleted and created again. */
export type DataSetId = string;
/** Address of a shard's member: a HostId (with masters) or `host:port` (without). */
export type Target = string;

/** Identifies one start of a host. The host stores `counter` durably before it sends its first message. */
export interface Incarnation {
  readonly counter: number;
  /**
   * 8 random bytes as 16 hexadecimal digits, chosen at each start. Hosts that start on two copies of one data directory
   * can have the same `counter`, and the nonce tells them apart.
   */
  readonly nonce: string;
}

/**
 * Identifies a request (a proposal or a read) by its replica, the incarnation of that replica's host, and a sequence
 * number. It is part of log entries and ReadIndex messages.
 */
export interface RequestKey {
  readonly replicaId: ReplicaId;
  readonly incarnation: number;
  readonly sequence: number;
}

const UUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

/** True for a UUID in lower case, of any version, as HostId and DataSetId require. */
export function isUuid(text: string): boolean {
  return UUID.test(text);
}

/** True for integers from 0 to 2^53−1. */
export function isSafeUint(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}

/** Returns a random id from 1 to 2^52 − 1, so that two deployments do not get the same one. */
export function newDeploymentId(random: { hex(bytes: number): string }): number {
  const id = Number.parseInt(random.hex(7).slice(0, 13), 16);
  return Math.max(1, id);
}
