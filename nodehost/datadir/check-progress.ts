/**
 * Stores how far the background check of the data has come, so that restarts neither repeat nor postpone it. A missing or
 * damaged file only makes a round begin.
 */
import * as path from "node:path";
import { type Files, readWhole } from "../../shared/files/port.js";
import { isSafeUint, type ShardId } from "../../shared/types/ids.js";
import { writeDurably } from "./host-dir.js";

const FILE = "data-check.json";

/** Times are those of the wall clock; 0 = never. */
export interface CheckProgress {
  /** When the last round began, and when the last round ended that read everything. */
  readonly begunAtMs: number;
  readonly completedAtMs: number;
  /** The round goes on with this shard. Null between rounds. */
  readonly nextShardId: ShardId | null;
  /** Shards whose replicas here were found damaged, or could not be read. */
  readonly suspects: readonly ShardId[];
}

export const NEVER_CHECKED: CheckProgress = { begunAtMs: 0, completedAtMs: 0, nextShardId: null, suspects: [] };

export async function readCheckProgress(files: Files, dataDir: string): Promise<CheckProgress> {
  try {
    const text = Buffer.from(await readWhole(files, path.join(dataDir, FILE))).toString("utf8");
    const { begunAtMs, completedAtMs, nextShardId, suspects }: CheckProgress = JSON.parse(text);
    const isValid = [begunAtMs, completedAtMs, nextShardId ?? 0].every(isSafeUint) && suspects.every(isSafeUint);
    return isValid ? { begunAtMs, completedAtMs, nextShardId: nextShardId ?? null, suspects } : NEVER_CHECKED;
  } catch {
    return NEVER_CHECKED;
  }
}

/** Rejects with DL_ERR_DISK_FULL or DL_ERR_STORAGE_FAILED. */
export function writeCheckProgress(files: Files, dataDir: string, progress: CheckProgress): Promise<void> {
  return writeDurably(files, dataDir, FILE, Buffer.from(`${JSON.stringify(progress)}\n`));
}
