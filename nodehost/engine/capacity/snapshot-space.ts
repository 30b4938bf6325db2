/**
 * Ensures that the disk does not fill up when a new replica, created by the masters, receives its snapshot. The masters
 * plan with estimates, and hosts may share a disk, so the receiver checks again with every chunk.
 *
 * Invariant: a replica whose snapshot does not fit is abandoned only if it has acknowledged nothing. Such a replica
 * cannot have been promoted, so no quorum needs it.
 */

import { OpError } from "../../../shared/errors.js";
import { byteSizeText } from "../../../shared/text/size-text.js";
import type { CapacityGuardReplica } from "./ports.js";

/**
 * Free disk space that a snapshot transfer must leave for the log and for clients. For a snapshot smaller than this,
 * the margin is the size of the snapshot.
 */
const MARGIN_BYTES = 4 * 1024 * 1024;

/** Aborts an incoming snapshot for a new replica as soon as the rest of it will not fit on the disk. */
export class SnapshotSpace {
  readonly #giveUp: (replica: CapacityGuardReplica, error: OpError) => void;
  /**
   * Bytes that each transfer has yet to write to disk. For an on-disk state machine this includes the size of the
   * snapshot a second time, because restoring the snapshot writes the state to disk again.
   */
  readonly #owedBytes = new Map<CapacityGuardReplica, number>();
  /** Free space above the disk reserve at the last poll of the disk, minus the bytes received since. */
  #roomBytes = Number.POSITIVE_INFINITY;

  /** `giveUp` stops a replica, and reports the given error as its fault. */
  constructor(giveUp: (replica: CapacityGuardReplica, error: OpError) => void) {
    this.#giveUp = giveUp;
  }

  setFreeBytes(roomBytes: number): void {
    this.#roomBytes = roomBytes;
    for (const replica of this.#owedBytes.keys()) {
      if (!replica.working || replica.rsm.applied > 0) this.#owedBytes.delete(replica);
    }
  }

  /**
   * Passes on the chunks of an incoming snapshot. If the masters manage the replica and its log is empty, throws
   * DL_ERR_DISK_FULL as soon as the rest of the snapshot will not fit on the disk. `sizeBytes` is the size of the
   * snapshot, or 0 if unknown.
   */
  async *checked(
    replica: CapacityGuardReplica,
    sizeBytes: number,
    chunks: AsyncIterable<Uint8Array>,
  ): AsyncGenerator<Uint8Array> {
    let receivedBytes = 0;
    for await (const chunk of chunks) {
      receivedBytes += chunk.length;
      this.#roomBytes -= chunk.length;
      if (replica.config.managed && replica.status().last === 0)
        this.#check(replica, Math.max(sizeBytes, receivedBytes), receivedBytes);
      yield chunk;
    }
  }

  #check(replica: CapacityGuardReplica, sizeBytes: number, receivedBytes: number): void {
    this.#owedBytes.set(replica, sizeBytes - receivedBytes + (replica.rsm.onDisk ? sizeBytes : 0));
    let neededBytes = Math.min(MARGIN_BYTES, sizeBytes);
    for (const bytes of this.#owedBytes.values()) neededBytes += bytes;
    if (neededBytes <= this.#roomBytes) return;
    this.#owedBytes.delete(replica);
    const what = `a copy of shard ${replica.shardId}, of ${byteSizeText(sizeBytes)} or more, does not fit`;
    const error = new OpError("DL_ERR_DISK_FULL", `${what}: enlarge the disk, or add a host`);
    this.#giveUp(replica, error);
    throw error;
  }
}
