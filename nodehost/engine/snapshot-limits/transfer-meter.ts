/** Measures a catch-up for operators: how far it is, how fast it runs, and what limits it. */
import type { Env } from "../../../shared/env/env.js";
import type { TimeMs } from "../../../shared/types/ids.js";
import { type SnapshotTransferProgress, TRANSFER_LIMITS } from "../../../shared/types/replica-report.js";
import type { PeerStatus } from "../../raft/types.js";
import type { SnapshotRateLimiter } from "./rate-limiter.js";

/** A long catch-up is logged this often. */
export const CATCH_UP_LOG_INTERVAL_MS = 10_000;

/** A shorter catch-up from the log is not shown, because a member of a busy shard often has one. */
const SHOWN_AFTER_MS = 1_000;

/** The progress of a peer that gets old entries from its leader's disk. Such entries are not throttled. */
export function logProgressOf({ fromDisk, fetching }: PeerStatus, nowMs: TimeMs): SnapshotTransferProgress | undefined {
  if (fromDisk === undefined || nowMs - fromDisk.sinceMs < SHOWN_AFTER_MS) return undefined;
  const { sentBytes, sinceMs } = fromDisk;
  const bytesPerSecond = Math.round((1_000 * sentBytes) / (nowMs - sinceMs));
  return { sentBytes, totalBytes: 0, bytesPerSecond, limit: fetching === true ? "source" : "target" };
}

/** Passes the chunks of one snapshot through a rate limiter, and measures them. */
export class SnapshotTransferMeter {
  /** Called now and then during a long transfer. */
  onProgress: (() => void) | undefined;
  readonly #now: Env["now"];
  readonly #limiter: Pick<SnapshotRateLimiter, "paced">;
  readonly #waitedMs = { bandwidth: 0, clients: 0, source: 0, target: 0 };
  #sentBytes = 0;
  /** The offset in the snapshot at which this transfer began. It is above 0 if an interrupted transfer was resumed. */
  #firstByte = 0;
  #beganMs: TimeMs;
  /** When the last chunk has passed. From then on, the transfer waits for the receiver to store the snapshot. */
  #endedMs = Number.POSITIVE_INFINITY;

  constructor(now: Env["now"], limiter: Pick<SnapshotRateLimiter, "paced">) {
    this.#now = now;
    this.#limiter = limiter;
    this.#beganMs = now();
  }

  /** Yields `chunks` and counts their bytes. `position` is the offset of the first chunk in the snapshot. */
  async *count(chunks: AsyncIterable<Uint8Array>, position = 0): AsyncGenerator<Uint8Array> {
    this.#firstByte = position;
    this.#sentBytes = position;
    this.#beganMs = this.#now();
    this.#endedMs = Number.POSITIVE_INFINITY;
    let toldMs = this.#beganMs;
    for await (const chunk of this.#limiter.paced(chunks, this.#waitedMs)) {
      yield chunk;
      this.#sentBytes += chunk.length;
      if (this.#now() - toldMs < CATCH_UP_LOG_INTERVAL_MS) continue;
      toldMs = this.#now();
      this.onProgress?.();
    }
    this.#endedMs = this.#now();
  }

  /** `totalBytes`: size of the snapshot, 0 if unknown. */
  progress(totalBytes: number): SnapshotTransferProgress {
    const seconds = Math.max(1, this.#now() - this.#beganMs) / 1_000;
    const bytesPerSecond = Math.round((this.#sentBytes - this.#firstByte) / seconds);
    const waitedMs = { ...this.#waitedMs, target: this.#waitedMs.target + Math.max(0, this.#now() - this.#endedMs) };
    const longestMs = Math.max(...Object.values(waitedMs));
    const limit = longestMs > 0 && TRANSFER_LIMITS.find((cause) => waitedMs[cause] === longestMs);
    return { sentBytes: this.#sentBytes, totalBytes, bytesPerSecond, ...(limit && { limit }) };
  }
}
