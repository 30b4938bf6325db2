/** Estimates how long a split pauses its shard. `npm run bench -- split` measures the real pause. */
import { byteSizeText } from "../../../shared/text/size-text.js";
import type { ClusterInfo, ShardLoad } from "../../../shared/types/replica-report.js";
import { type ObjectStorage, storageOfApp } from "../../../shared/types/storage.js";
import { isFeatureEnabled, type KeyspaceRecord, keyspaceGrowthOf, type MasterStateView } from "../../db/index.js";

/** The kind of data that a split copies. Objects are divided, whereas each child of another state machine gets all of it. */
export type SplitStorage = ObjectStorage | "machineInMemory" | "machineOnDisk";

/** `replica` is the report of any replica of the shard. */
export function splitStorageOf(app: string, replica: ClusterInfo | undefined): SplitStorage {
  const machine = replica?.split?.machine;
  if (machine === undefined) return storageOfApp(app);
  return machine === "memory" ? "machineInMemory" : "machineOnDisk";
}

/** A split that is expected to pause its shard for longer than this needs the consent of an operator. */
export const SPLIT_PAUSE_WITHOUT_CONSENT_MS_MAX = 5_000;

/**
 * The part of the pause that does not depend on the size: the masters' steps, and the elections in the two new shards.
 */
const FIXED_MS = 1_000;
/** How fast a host writes and loads the two new shards, in bytes of the old shard's reported size per millisecond. */
const BYTES_PER_MS: Readonly<Record<SplitStorage, number>> = {
  memory: 28 * 1_024,
  disk: 32 * 1_024,
  machineInMemory: 16 * 1_024,
  machineOnDisk: 16 * 1_024,
};
/** The same two figures for the pause of a prepared split, whose changes go through the logs of the children. */
const PREPARED = { fixedMs: 300, bytesPerMs: 16 * 1_024 };
const LIMIT = { slackMs: 10_000, factor: 4 };
/** However small an object, row, task or pair is, splitting it takes at least as long as splitting this many bytes. */
const ITEM_BYTES: Readonly<Record<SplitStorage, number>> = {
  memory: 200,
  disk: 500,
  machineInMemory: 500,
  machineOnDisk: 1_000,
};

/**
 * How much slower a split is on a busy host. Such a host gives the split only half of the CPU time, and other shards
 * use the same disk.
 */
const BUSY_FACTOR = 2.5;

/**
 * Returns the weight of a shard: its size in bytes for the purpose of splitting. A shard with many small items weighs
 * more than its size, because it takes as long to split as a larger shard.
 */
export function effectiveSplitBytes(load: ShardLoad | undefined, storage: SplitStorage): number {
  return Math.max(load?.sizeBytes ?? 0, (load?.items ?? 0) * ITEM_BYTES[storage]);
}

/** True if the children are made while the shard still serves. They then get only its latest changes in the pause. */
export function isSplitPrepared(db: MasterStateView, storage: SplitStorage): boolean {
  return (storage === "memory" || storage === "disk") && isFeatureEnabled(db, "commandsOf12");
}

/** Estimates for how long a split pauses the shard on hosts that are not busy. */
export function estimateSplitPauseMs(db: MasterStateView, load: ShardLoad | undefined, storage: SplitStorage): number {
  const copyMs = estimateSplitCopyMs(load, storage);
  if (!isSplitPrepared(db, storage)) return copyMs;
  const { writesPerSecond = 0, bytesPerSecond = 0, items = 0, workBytes = 0, copiedBytes = 0 } = load ?? {};
  const bytes = effectiveSplitBytes(load, storage);
  // However little a write changes, the children get its whole object.
  const changedBytes = (copyMs / 1_000) * (bytesPerSecond + (writesPerSecond * bytes) / Math.max(1, items));
  return PREPARED.fixedMs + Math.ceil((Math.min(bytes, changedBytes) + workBytes + copiedBytes) / PREPARED.bytesPerMs);
}

/** Returns the time after which a step that is expected to take `expectedMs` is aborted. It doubles after an abort. */
export function splitTimeLimitMs(keyspace: KeyspaceRecord | undefined, expectedMs: number): number {
  const hasFailed = keyspace !== undefined && keyspaceGrowthOf(keyspace).failures > 0;
  return (LIMIT.slackMs + LIMIT.factor * expectedMs) * (hasFailed ? 2 : 1);
}

/** Estimates how long the hosts take to make the children. */
export function estimateSplitCopyMs(load: ShardLoad | undefined, storage: SplitStorage): number {
  const { workBytes = 0, copiedBytes = 0 } = load ?? {};
  return FIXED_MS + Math.ceil((effectiveSplitBytes(load, storage) + workBytes + copiedBytes) / BYTES_PER_MS[storage]);
}

/**
 * Describes the expected pause, for example "about 3 s, or 6 s on busy hosts". The figure for busy hosts appears only
 * if it exceeds `SPLIT_PAUSE_WITHOUT_CONSENT_MS_MAX`, and is only for information. Whether an operator must consent to
 * the split depends on `expectedMs` alone.
 */
export function describeSplitPause(expectedMs: number): string {
  const busyMs = FIXED_MS + BUSY_FACTOR * (expectedMs - FIXED_MS);
  return `about ${secondsText(expectedMs)}${busyMs > SPLIT_PAUSE_WITHOUT_CONSENT_MS_MAX ? `, or ${secondsText(busyMs)} on busy hosts` : ""}`;
}

/**
 * Returns a phrase that says how large a shard is, for a message about its split. The phrase gives the number of items
 * if that number determines how long the split takes (see `effectiveSplitBytes`), and otherwise the size in bytes.
 */
export function describeSplitSize(load: ShardLoad | undefined, storage: SplitStorage): string {
  const { sizeBytes = 0, items = 0 } = load ?? {};
  const what = storage === "memory" || storage === "disk" ? "objects, rows and tasks" : "pairs";
  return effectiveSplitBytes(load, storage) > sizeBytes ? `${items} ${what}` : byteSizeText(sizeBytes);
}

/** Formats a duration in seconds, rounded up to one decimal. For example, 1,420 ms becomes "1.5 s". */
export function secondsText(ms: number): string {
  return `${Math.ceil(ms / 100) / 10} s`;
}
