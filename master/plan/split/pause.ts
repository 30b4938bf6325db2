/** Estimates how long a split pauses its shard. `npm run bench -- split` measures the real pause. */
import { bytesText } from "../../../shared/text/size-text.js";
import type { ShardLoad } from "../../../shared/types/control.js";
import type { ObjectStorage } from "../../../shared/types/storage.js";

/** A split that is expected to pause its shard for longer needs the consent of an operator. */
export const PAUSE_MS_MAX = 5_000;

/**
 * The part of the pause that does not depend on the size: the masters' steps, and the elections in the two new shards.
 */
const FIXED_MS = 1_000;
/** How fast a host writes and loads the two new shards, in bytes of the size that the old one reports. */
const BYTES_PER_MS: Readonly<Record<ObjectStorage, number>> = { memory: 28 * 1_024, disk: 32 * 1_024 };
/** However small an object, a row or a task is, it takes as long as this many bytes. */
const ITEM_BYTES: Readonly<Record<ObjectStorage, number>> = { memory: 200, disk: 500 };

/** A busy host gives a split only half of its CPU time, and its disk also serves the other shards. */
const BUSY_FACTOR = 2.5;

/** The size of a shard for the purpose of splitting. Many small items take as long to split as a larger shard would. */
export function weightOf(load: ShardLoad | undefined, storage: ObjectStorage): number {
  return Math.max(load?.sizeBytes ?? 0, (load?.items ?? 0) * ITEM_BYTES[storage]);
}

export function expectedPauseMs(load: ShardLoad | undefined, storage: ObjectStorage): number {
  const { workBytes = 0, copiedBytes = 0 } = load ?? {};
  return FIXED_MS + Math.ceil((weightOf(load, storage) + workBytes + copiedBytes) / BYTES_PER_MS[storage]);
}

/**
 * Describes the pause, and mentions the pause on busy hosts if that is long. Consent depends on the expected pause
 * alone.
 */
export function pauseText(expectedMs: number): string {
  const busyMs = FIXED_MS + BUSY_FACTOR * (expectedMs - FIXED_MS);
  return `about ${secondsText(expectedMs)}${busyMs > PAUSE_MS_MAX ? `, or ${secondsText(busyMs)} on busy hosts` : ""}`;
}

/** Describes a shard by its size or by its number of items, whichever determines its weight. */
export function weightText(load: ShardLoad | undefined, storage: ObjectStorage): string {
  const { sizeBytes = 0, items = 0 } = load ?? {};
  return weightOf(load, storage) > sizeBytes ? `${items} objects, rows and tasks` : bytesText(sizeBytes);
}

export function secondsText(ms: number): string {
  return `${Math.ceil(ms / 100) / 10} s`;
}
