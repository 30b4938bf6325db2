/** Estimates how long a split pauses its shard. `npm run bench -- split` measures the real pause. */
import type { ObjectStorage } from "../../../shared/types/storage.js";

/** A split that is expected to pause its shard for longer needs the consent of an operator. */
export const PAUSE_MS_MAX = 5_000;

/** The steps of the masters and the elections of the two new shards, whatever their size. */
const FIXED_MS = 1_000;
/** How fast a host writes and loads the two new shards, in bytes of the size that the old one reports. */
const BYTES_PER_MS: Readonly<Record<ObjectStorage, number>> = { memory: 28 * 1_024, disk: 32 * 1_024 };

export function expectedPauseMs(sizeBytes: number, storage: ObjectStorage): number {
  return FIXED_MS + Math.ceil(sizeBytes / BYTES_PER_MS[storage]);
}
