/**
 * Stores the progress of the background data check, so that restarts neither repeat nor postpone the check. If the file
 * is missing or damaged, the only effect is that a new pass over all replicas begins.
 */
import * as path from "node:path";
import { type Files, readWholeFile } from "../../shared/files/port.js";
import { isSafeUint, type ShardId } from "../../shared/types/ids.js";
import { replaceFileDurably } from "./host-dir.js";

const FILE = "data-check.json";

/**
 * The progress of the background data check. A round is one pass over all replicas. Times are wall-clock times, and 0
 * means never.
 */
export interface DataCheckProgress {
  /** When the latest round began. */
  readonly begunAtMs: number;
  /** When the latest complete round ended. A round is complete if it has read all data. */
  readonly completedAtMs: number;
  /** The shard with which the current round continues. Null between rounds. */
  readonly nextShardId: ShardId | null;
  /** Shards whose replicas on this host were found damaged, or could not be read. */
  readonly suspects: readonly ShardId[];
}

/** The progress of a host whose data has never been checked. */
export const INITIAL_DATA_CHECK_PROGRESS: DataCheckProgress = {
  begunAtMs: 0,
  completedAtMs: 0,
  nextShardId: null,
  suspects: [],
};

/**
 * Reads the stored progress of the background data check. A missing or damaged file gives
 * `INITIAL_DATA_CHECK_PROGRESS`.
 */
export async function readDataCheckProgress(files: Files, dataDir: string): Promise<DataCheckProgress> {
  try {
    const text = Buffer.from(await readWholeFile(files, path.join(dataDir, FILE))).toString("utf8");
    const { begunAtMs, completedAtMs, nextShardId, suspects }: DataCheckProgress = JSON.parse(text);
    const isValid = [begunAtMs, completedAtMs, nextShardId ?? 0].every(isSafeUint) && suspects.every(isSafeUint);
    return isValid
      ? { begunAtMs, completedAtMs, nextShardId: nextShardId ?? null, suspects }
      : INITIAL_DATA_CHECK_PROGRESS;
  } catch {
    return INITIAL_DATA_CHECK_PROGRESS;
  }
}

/** Stores the progress of the background data check durably. Rejects with DL_ERR_DISK_FULL or DL_ERR_STORAGE_FAILED. */
export function writeDataCheckProgress(files: Files, dataDir: string, progress: DataCheckProgress): Promise<void> {
  return replaceFileDurably(files, dataDir, FILE, Buffer.from(`${JSON.stringify(progress)}\n`));
}
