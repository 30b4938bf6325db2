/**
 * Makes the log return disk space to the file system. The log returns more space as its disk fills up, and also returns
 * space on request. The log of a busy host takes hundreds of MiB, and that space must not be the reason why a disk is
 * full.
 */
import type { Env } from "../../../shared/env/env.js";
import { errorText, hasErrorCode } from "../../../shared/errors.js";
import type { DiskSpaceState } from "../../../shared/types/disk-state.js";
import type { LogDb, ReplicaKey } from "../../logdb/port.js";
import type { LogDiskUsageReporter, ShrinkableLog } from "../../logdb/types.js";
import type { CapacityGuardReplica } from "./ports.js";

const MIB = 1024 * 1024;
/** A segment, one file of the log, takes at most this share of the disk space that is available to the log. */
const SEGMENT_SHARE = 1 / 16;
const SEGMENT_BYTES_MIN = MIB;
/** The segment size to which the log shrinks after a call of `request`. */
const REQUESTED_BYTES = 8 * MIB;
/**
 * A log of this many short segments cannot shrink further: one is being written, one is preallocated, and one has just
 * been closed.
 */
const SEGMENTS_MIN = 3;
/**
 * After shrinking the log, wait this many times as long as the shrinking took, so that the snapshots taken for
 * shrinking do not keep the host busy.
 */
const PAUSE_FACTOR = 2;
const RETRY_MS = 3_000;

export interface LogShrinkerDeps {
  readonly env: Pick<Env, "now" | "logger">;
  readonly logDb: Pick<LogDb, "metrics" | "durableSequence"> & LogDiskUsageReporter & ShrinkableLog;
  running(key: ReplicaKey): CapacityGuardReplica | undefined;
  /** Removes the entries that replicas retain for absent members. */
  trimAll(): Promise<void>;
}

/** Makes a host's log return disk space to the file system, when the disk fills up or on request. */
export class LogShrinker {
  readonly #deps: LogShrinkerDeps;
  #isRequested = false;
  #isRunning = false;
  #isOnReserve = false;
  #nextMs = 0;
  /**
   * The log's durable sequence number and available disk space when shrinking last began. If neither has changed,
   * another attempt would have the same result.
   */
  #last = { sequence: -1, roomBytes: 0 };
  #lastError = "";

  constructor(deps: LogShrinkerDeps) {
    this.#deps = deps;
  }

  /** Makes the next `check` shrink a long log, even if the disk has free space. */
  request(): void {
    this.#isRequested = true;
  }

  /** Called after each poll of the disk. */
  check({ reserve, logRoomBytes }: DiskSpaceState): void {
    const { env, logDb } = this.#deps;
    this.#isOnReserve = reserve !== "whole";
    const { diskBytes } = logDb.metrics();
    const share = 2 ** Math.floor(Math.log2((logRoomBytes + diskBytes) * SEGMENT_SHARE));
    const segmentBytes = Math.max(SEGMENT_BYTES_MIN, share);
    logDb.limitSegments?.(segmentBytes);
    if (logDb.shrink === undefined || this.#isRunning || env.now() < this.#nextMs) return;
    const isRequested = this.#isRequested && diskBytes > SEGMENTS_MIN * REQUESTED_BYTES;
    this.#isRequested = false;
    const isTight = diskBytes > logRoomBytes && diskBytes > SEGMENTS_MIN * segmentBytes;
    // While the host is using its disk reserve (space set aside for a full disk), shrink even a log that is already
    // small. Shrinking takes snapshots, and data that was deleted from an in-memory state machine frees disk space only
    // with the next snapshot.
    const isShort = isTight || this.#isOnReserve;
    const sequence = logDb.durableSequence();
    const hasChanged = sequence !== this.#last.sequence || logRoomBytes > this.#last.roomBytes + SEGMENT_BYTES_MIN;
    if (!isRequested && !(isShort && hasChanged)) return;
    this.#last = { sequence, roomBytes: logRoomBytes };
    // A log that is merely tight has shrunk enough once it is smaller than the free space.
    const enoughBytes = isRequested || this.#isOnReserve ? 0 : (logRoomBytes + diskBytes) / 2;
    void this.#run(isRequested ? Math.min(segmentBytes, REQUESTED_BYTES) : segmentBytes, enoughBytes);
  }

  async #run(segmentBytes: number, enoughBytes: number): Promise<void> {
    const { env, logDb } = this.#deps;
    const startMs = env.now();
    const errors: unknown[] = [];
    const note = (error: unknown): void => void errors.push(error);
    this.#isRunning = true;
    // The entries for absent members go first, because that may spare all shards a snapshot.
    if (enoughBytes > 0) await this.#deps.trimAll();
    // If the current segment file is too long, `shrink` switches the log to a new, short one. Switch before taking the
    // snapshots, so that the log records them in a segment file that is kept. The second `shrink` then removes the
    // files that the snapshots have made unnecessary.
    await logDb.shrink?.(segmentBytes).catch(note);
    if (logDb.metrics().diskBytes > enoughBytes) {
      for (const holder of [...(logDb.use?.().holders() ?? [])])
        if (holder.liveBytes > 0) await this.#relieve(holder)?.catch(note);
      await logDb.shrink?.(segmentBytes).catch(note);
    }
    this.#isRunning = false;
    const pauseMs = PAUSE_FACTOR * (env.now() - startMs);
    this.#nextMs = env.now() + (errors.length === 0 ? pauseMs : Math.max(pauseMs, RETRY_MS));
    const error = errors.length === 0 ? "" : errorText(errors[0]);
    if (error !== "" && this.#lastError === "") env.logger.warn({ error }, "the log cannot give its space back yet");
    this.#lastError = error;
  }

  /** Takes a snapshot of the replica and drops its log entries. Returns undefined if the replica is not running. */
  #relieve(key: ReplicaKey): Promise<void> | undefined {
    const snapshotter = this.#deps.running(key)?.snapshotter;
    snapshotter?.unpin("this host needs the disk space");
    return snapshotter?.relieve(Number.POSITIVE_INFINITY, { dropsOlder: this.#isOnReserve }).catch((error: unknown) => {
      // Another snapshot is being saved, or nothing was applied yet. The next attempt to shrink the log handles this
      // replica.
      if (!hasErrorCode(error, "DL_ERR_SYSTEM_BUSY", "DL_ERR_NO_SNAPSHOT")) throw error;
    });
  }
}
