/** A host holds a parent and its children at once. This tells whether it has the disk and the heap for that. */

import { bytesText } from "../../../shared/codec/size-text.js";
import { HEAP_SHARES } from "../../../shared/types/heap.js";
import type { HostId } from "../../../shared/types/ids.js";
import { type ObjectStorage, storageOf } from "../../../shared/types/storage.js";
import type { PlanContext } from "../context.js";
import { diskOf } from "../placement/disk-load.js";

/** On disk the children's snapshots are written first, and then their tables. */
const DISK_FACTOR: Readonly<Record<ObjectStorage, number>> = { memory: 1, disk: 2 };
/** Many small values take twenty times their size of the heap, and long texts no more than their size. */
const HEAP_FACTOR_MAX = 32;
/** The objects of this shard may take more of the heap for their size than the host's other objects. */
const UNEVEN_FACTOR = 2;

/** Continues "the host has …". Undefined if there is room, or if the host does not report it. */
export function whyNoRoom(
  ctx: PlanContext,
  hostId: HostId,
  sizeBytes: number,
  storage: ObjectStorage,
): string | undefined {
  const load = ctx.view.image.report(hostId)?.load;
  if (load === undefined) return undefined;
  const lack = (what: string, free: number, needed: number): string =>
    `${bytesText(Math.max(0, free))} of free ${what}, and the new shards may need ${bytesText(needed)}`;
  if (load.diskFull) return "a full disk";
  const { freeBytes = Number.POSITIVE_INFINITY } = diskOf(load) ?? {};
  const diskBytes = DISK_FACTOR[storage] * sizeBytes;
  if (freeBytes < diskBytes) return lack("disk space", freeBytes, diskBytes);
  const { heapLiveBytes = 0, heapLimitBytes = 0 } = load;
  if (storage === "disk" || heapLimitBytes === 0) return undefined;
  const share = Math.min(1, (UNEVEN_FACTOR * sizeBytes) / Math.max(1, bytesInMemory(ctx, hostId)));
  const heapBytes = Math.min(share * heapLiveBytes, HEAP_FACTOR_MAX * sizeBytes);
  const freeHeap = HEAP_SHARES.full * heapLimitBytes - heapLiveBytes - ctx.incomingHeap(hostId);
  return freeHeap < heapBytes ? `${lack("heap", freeHeap, heapBytes)}: raise its --max-old-space-size` : undefined;
}

/** The sizes of the host's shards of objects in memory, as their leaders report them. */
function bytesInMemory({ view: { image }, fresh }: PlanContext, hostId: HostId): number {
  let bytes = 0;
  for (const shardId of image.shardsOn(hostId)) {
    const info = image.leaderOf(shardId, fresh)?.info;
    if (info?.split !== undefined && storageOf(info.app) === "memory") bytes += info.load?.sizeBytes ?? 0;
  }
  return bytes;
}
