/**
 * Prevents a backup and a split from overlapping, for two reasons:
 * - The backup's export of shard 0 records which shard serves which range of hash slots. If a split changed the ranges
 *   while the other shards are exported, their exports would not match that record.
 * - The export of shard 0 could contain an unfinished split. Masters that are rebuilt from it would abort that split,
 *   although the split may have published its new ranges after the backup.
 */
import { type Env, pause } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import { MASTER_SHARD_ID, type ShardId } from "../../shared/types/ids.js";
import { isSplitOpen, listOpenSplits, type MasterStateView, type SplitRecord } from "../db/index.js";
import type { BackupEntry, ParsedBackupManifest } from "./backup-runs.js";

const POLL_MS = 50;

type Splits = Pick<MasterStateView, "splits">;

/** Resolves when no split is in progress, or at `untilMs`. The masters start no new split while a backup runs. */
export async function waitForOpenSplits(
  { env, signal }: { readonly env: Pick<Env, "now" | "timers">; readonly signal: AbortSignal },
  db: () => Splits,
  untilMs: number,
): Promise<void> {
  while (listOpenSplits(db()).length > 0 && env.now() < untilMs) {
    await pause(env.timers, POLL_MS, signal);
    signal.throwIfAborted();
  }
}

/** Returns the splits that were in progress at any time between two states of shard 0. */
export function splitsInProgressBetween(before: Splits, after: Splits): SplitRecord[] {
  const hasBegun = ({ shardId, splitId }: SplitRecord): boolean => before.splits.get(shardId)?.splitId !== splitId;
  return [...[...before.splits.values()].filter(isSplitOpen), ...[...after.splits.values()].filter(hasBegun)];
}

/**
 * Returns the entry, marked as failed if one of these splits makes its export unusable. A split affects the exports of
 * shard 0, of the shard that was being split, and of that shard's children.
 */
export function markFailedIfSplitOverlapped(splits: readonly SplitRecord[], entry: BackupEntry): BackupEntry {
  const isPart = ({ shardId, children }: SplitRecord): boolean =>
    [MASTER_SHARD_ID, shardId, ...children.map((child) => child.shardId)].includes(entry.shardId);
  const split = entry.error === "" ? splits.find(isPart) : undefined;
  if (split === undefined) return entry;
  const advice = `repeat the backup when operation ${split.splitId} has ended`;
  return { ...entry, error: `exported while shard ${split.shardId} was being split; ${advice}` };
}

/**
 * Checks that a shard can be restored from a backup. Throws DL_ERR_REJECTED if the shard is the parent or a child of a
 * split that happened after the backup. A parent that is restored with its objects would accept commands for the same
 * keys as its children.
 *
 * `childrenOf` maps each shard that is now retired by a split to its children. `retired` lists the shards that were
 * already retired in the backup.
 */
export function checkNotSplitSinceBackup(
  shardId: ShardId,
  childrenOf: ReadonlyMap<ShardId, readonly ShardId[]>,
  { retired = [] }: Partial<Pick<ParsedBackupManifest, "retired">> = {},
): void {
  for (const [parent, children] of childrenOf) {
    if (retired.includes(parent) || (parent !== shardId && !children.includes(shardId))) continue;
    const what = `the backup is from before the split of shard ${parent}, so shard ${shardId} cannot return to it`;
    const advice = "take a later backup, or restore the whole keyspace with --keyspace <name> --as <new name>";
    throw new OpError("DL_ERR_REJECTED", `${what}: ${advice}`);
  }
}
