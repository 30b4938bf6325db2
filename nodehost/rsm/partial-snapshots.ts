/**
 * Remembers the partial file of a broken snapshot transfer, one per replica, so that the next transfer can continue it.
 * A partial file does not survive a restart, because a starting host removes unfinished files.
 *
 * Invariant: a directory is either kept here or used by one transfer. A partial file that cannot be continued is
 * removed.
 */
import { isOpError } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import type { SnapshotMeta } from "../../shared/raft/message.js";

/** The part of a snapshot that had been received when its transfer was interrupted. */
export interface PartialSnapshot {
  /** The snapshot as its sender announced it. */
  readonly meta: SnapshotMeta;
  /** Directory that contains the first `bytes` bytes of the stream. */
  readonly path: string;
  readonly bytes: number;
}

/**
 * Keeps the partial file of an interrupted snapshot transfer for each replica, so that the next transfer can resume.
 */
export class PartialSnapshots {
  readonly #files: Files;
  readonly #kept = new Map<string, PartialSnapshot>();

  constructor(files: Files) {
    this.#files = files;
  }

  /**
   * Hands the partial file over to the caller, if it belongs to the file that `meta` announces and the sender can
   * resume the transfer. Otherwise the partial file is removed.
   */
  async take(replica: string, meta: SnapshotMeta, canResume: boolean): Promise<PartialSnapshot | undefined> {
    const kept = this.#kept.get(replica);
    if (kept === undefined) return undefined;
    this.#kept.delete(replica);
    if (canResume && isSame(kept.meta, meta)) return kept;
    await this.#files.remove(kept.path);
    return undefined;
  }

  /**
   * Decides whether a failed transfer can be resumed. If so, keeps its partial file and returns true. The error must be
   * a lost connection, and the sender must be able to send the same file again. That rules out a streamed snapshot
   * (`meta.sizeBytes` is 0), for which the sender has no file.
   */
  keep(replica: string, broken: PartialSnapshot, error: unknown): boolean {
    const isBroken = isOpError(error) && error.code === "DL_ERR_UNREACHABLE";
    if (!isBroken || broken.bytes === 0 || broken.meta.sizeBytes === 0 || this.#kept.has(replica)) return false;
    this.#kept.set(replica, broken);
    return true;
  }

  /** Removes the kept partial file if its snapshot index is at most `index`. */
  async drop(replica: string, index = Number.POSITIVE_INFINITY): Promise<void> {
    const kept = this.#kept.get(replica);
    if (kept === undefined || kept.meta.index > index) return;
    this.#kept.delete(replica);
    await this.#files.remove(kept.path);
  }
}

/**
 * True if `a` and `b` describe the same file from the same sender. Checksums verify later that the bytes are the same.
 */
function isSame(a: SnapshotMeta, b: SnapshotMeta): boolean {
  return a.replicaId === b.replicaId && a.index === b.index && a.term === b.term && a.sizeBytes === b.sizeBytes;
}
