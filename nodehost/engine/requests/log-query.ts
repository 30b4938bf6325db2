/**
 * Reads a shard's log through one of its replicas, for audits and to feed other systems. All entries that are committed
 * and durable on this replica can be read, and they are returned unchanged.
 *
 * Compaction does not wait for readers. If the requested entries are already removed, the result says where the log now
 * begins.
 */

import { hasErrorCode, OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import type { Entry, EntryBlock } from "../../../shared/raft/block.js";
import { type Index, isSafeUint } from "../../../shared/types/ids.js";
import type { LogDb } from "../../logdb/port.js";
import type { RaftCore } from "../../raft/types.js";
import { decompressedEntriesOf } from "../../rsm/index.js";

/** The log entries that a query asks for. */
export interface LogRange {
  /** First index to read. */
  readonly firstIndex: Index;
  /** Index after the last one to read. */
  readonly lastIndex: Index;
  /** Limit for the size of the returned commands. At least one entry is returned, whatever its size. */
  readonly maxBytes: number;
}

/** Result of `queryRaftLog`. */
export interface LogQueryResult {
  /**
   * - "completed": `entries` begin at the first requested index. They end early only because of `maxBytes`.
   * - "outOfRange": the log does not contain the whole range (any more, or yet), and `entries` is empty.
   */
  readonly code: "completed" | "outOfRange";
  readonly entries: readonly Entry[];
  /** Range of the log that can be read: from `firstIndex` to before `lastIndex`. */
  readonly firstIndex: Index;
  readonly lastIndex: Index;
}

/** The parts of a replica that a query of its Raft log needs. */
export interface QueriedReplica {
  readonly shardId: number;
  readonly replicaId: number;
  readonly raft: Pick<RaftCore, "status">;
}

/** Throws DL_ERR_INVALID_ARGUMENT if the range is invalid. The error names the invalid value. */
export function checkLogQueryRange({ firstIndex, lastIndex, maxBytes }: LogRange): void {
  const bad = (what: string): never => {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", what);
  };
  if (!isSafeUint(firstIndex) || firstIndex < 1) bad(`firstIndex is ${String(firstIndex)}, expected 1 or more`);
  if (!isSafeUint(lastIndex) || lastIndex <= firstIndex) {
    bad(`lastIndex is ${String(lastIndex)}, expected more than firstIndex, ${firstIndex}`);
  }
  if (isSafeUint(maxBytes) && maxBytes >= 1 && maxBytes <= LIMITS.logQueryBytesMax) return;
  bad(`maxBytes is ${String(maxBytes)}, expected 1 to ${LIMITS.logQueryBytesMax}`);
}

/** Limits the number of simultaneous queries on one host. */
export class LogQueryLimiter {
  readonly #logDb: LogDb;
  #open = 0;

  constructor(logDb: LogDb) {
    this.#logDb = logDb;
  }

  /**
   * The range must have passed `checkLogQueryRange`. Rejects with DL_ERR_SYSTEM_BUSY, DL_ERR_SHARD_NOT_READY or
   * DL_ERR_LOGDB_CORRUPT.
   */
  async query(
    replica: QueriedReplica & { readonly snapshotter: { hasLogReader: boolean } },
    range: LogRange,
  ): Promise<LogQueryResult> {
    if (this.#open >= LIMITS.logQueriesMax) {
      throw new OpError("DL_ERR_SYSTEM_BUSY", `too many log queries are in flight: ${this.#open}`);
    }
    replica.snapshotter.hasLogReader = true;
    this.#open += 1;
    try {
      return await queryLog(this.#logDb, replica, range);
    } finally {
      this.#open -= 1;
    }
  }
}

async function queryLog(logDb: LogDb, replica: QueriedReplica, range: LogRange): Promise<LogQueryResult> {
  const entries: Entry[] = [];
  let bytes = 0;
  let next = range.firstIndex;
  while (next < range.lastIndex) {
    const held = readableLogRangeOf(replica);
    if (next < held.firstIndex || range.lastIndex > held.lastIndex) return { code: "outOfRange", entries: [], ...held };
    const blocks = await read(logDb, replica, { ...range, firstIndex: next });
    for (const entry of blocks.flatMap((block) => [...decompressedEntriesOf(block)])) {
      bytes += entry.cmd.length;
      if (bytes > range.maxBytes && entries.length > 0) return { code: "completed", entries, ...held };
      entries.push(entry);
      next = entry.index + 1;
    }
  }
  return { code: "completed", entries, ...readableLogRangeOf(replica) };
}

/** Range of the log that can be read: from `firstIndex` to before `lastIndex`. */
export function readableLogRangeOf({ raft }: QueriedReplica): Pick<LogQueryResult, "firstIndex" | "lastIndex"> {
  const { first: firstIndex, commit, durable } = raft.status();
  return { firstIndex, lastIndex: Math.max(firstIndex, Math.min(commit, durable) + 1) };
}

async function read(logDb: LogDb, replica: QueriedReplica, range: LogRange): Promise<readonly EntryBlock[]> {
  const { firstIndex, lastIndex, maxBytes } = range;
  try {
    return await logDb.read(replica, firstIndex, lastIndex - 1, maxBytes);
  } catch (error) {
    if (!hasErrorCode(error, "DL_ERR_INVALID_ARGUMENT")) throw error;
    throw new OpError("DL_ERR_SHARD_NOT_READY", "the log was compacted while it was read", { cause: error });
  }
}
