/**
 * A file that names the task (such as an alarm, a message or an effect) that ran last and is not committed yet. A task
 * can crash its process in ways that leave no time to write anything, such as an exhausted heap, so the marker is
 * written before each task. The next process finds the marker and reports the task (crash-guard.ts). The file is not
 * flushed, because a task cannot crash the operating system.
 *
 *   marker  u8 state, 3 bytes unused, u32 checksum of the code, f64 shard, f64 task id, u32 random id of the process
 */
import { closeSync, constants, openSync, readSync, writeSync } from "node:fs";
import type { ShardId } from "../../../shared/types/ids.js";

/** The first byte of the marker file. `Hung` is written by the watchdog thread. */
export const CrashMarkerState = { None: 0, Begun: 1, Hung: 2 } as const;
const MARKER_BYTES = 28;

/** The task that the marker file named when the previous process exited. */
export interface CrashRecord {
  readonly shardId: ShardId;
  readonly taskId: number;
  /** Checksum of the code that ran. */
  readonly code: number;
  readonly processId: number;
  /**
   * True if the watchdog killed the process because the task did not return. Otherwise the cause of the exit is
   * unknown.
   */
  readonly hasHung: boolean;
}

/** A file that names the running task, so that after a crash the next process knows which task may have caused it. */
export class CrashMarker {
  readonly fd: number;
  /** The record that the previous process left. */
  readonly found: CrashRecord | undefined;
  readonly #bytes = Buffer.alloc(MARKER_BYTES);
  /** The shard that the file names; undefined if it names no task of this process. */
  #shardId: ShardId | undefined;
  #isClosed = false;

  constructor(file: string, processId: number) {
    const bytes = this.#bytes;
    this.fd = openSync(file, constants.O_RDWR | constants.O_CREAT, 0o600);
    if (readSync(this.fd, bytes, 0, MARKER_BYTES, 0) === MARKER_BYTES && bytes[0] !== CrashMarkerState.None) {
      this.found = {
        shardId: bytes.readDoubleLE(8),
        taskId: bytes.readDoubleLE(16),
        code: bytes.readUInt32LE(4),
        processId: bytes.readUInt32LE(24),
        hasHung: bytes[0] === CrashMarkerState.Hung,
      };
    }
    bytes.writeUInt32LE(processId, 24);
  }

  begin(shardId: ShardId, taskId: number, code: number): void {
    this.#shardId = shardId;
    this.#bytes.writeUInt32LE(code, 4);
    this.#bytes.writeDoubleLE(shardId, 8);
    this.#bytes.writeDoubleLE(taskId, 16);
    this.#write(CrashMarkerState.Begun);
  }

  /** Clears the marker, if it names a task of this shard. */
  end(shardId: ShardId): void {
    if (this.#shardId !== shardId) return;
    this.#shardId = undefined;
    this.#write(CrashMarkerState.None);
  }

  close(): void {
    if (this.#shardId !== undefined) this.end(this.#shardId);
    this.#isClosed = true;
    closeSync(this.fd);
  }

  #write(state: number): void {
    if (this.#isClosed) return;
    this.#bytes[0] = state;
    try {
      writeSync(this.fd, this.#bytes, 0, MARKER_BYTES, 0);
    } catch {
      // A full disk must not stop tasks. If a task then crashes this process without a marker, the task also crashes
      // the next host that runs it, and that host reports the task.
    }
  }
}
