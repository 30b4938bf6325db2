/** A host holds a parent and its children at once. This tells whether it has the disk and the heap for that. */

import { bytesText } from "../../../shared/codec/size-text.js";
import type { ShardLoad } from "../../../shared/types/control.js";
import { HEAP_SHARES } from "../../../shared/types/heap.js";
import type { HostId } from "../../../shared/types/ids.js";
import { type ObjectStorage, storageOf } from "../../../shared/types/storage.js";
import { openSplits } from "../../db/index.js";
import type { PlanContext } from "../context.js";
import { diskOf } from "../placement/disk-load.js";

/** On disk the children's snapshots are written first, and then their tables. */
const DISK_FACTOR: Readonly<Record<ObjectStorage, number>> = { memory: 1, disk: 2 };
/** Many small values take twenty times their size of the heap, and long texts no more than their size. */
const HEAP_FACTOR_MAX = 32;
/** The objects of this shard may take more of the heap for their size than the host's other objects. */
const UNEVEN_FACTOR = 2;
/** A child on disk holds its work twice, until it has written it to its file. */
const MIRROR_FACTOR = 2;
/**
 * The part of the free heap for answers that each split doubles. It is half of the host's budget for stored answers,
 * above which its shards refuse commands.
 */
const COPIED_SHARE = 1 / 8;

/** Continues "the host has …". Undefined if there is room, or if the host does not report it. */
export function whyNoRoom(
  ctx: PlanContext,
  hostId: HostId,
  parent: ShardLoad | undefined,
  storage: ObjectStorage,
): string | undefined {
  // Two splits would count on the same room, and each would make the pause of the other longer.
  const other = openSplits(ctx.view.db).find(
    ({ stage, children }) => stage === "preparing" && children[0]?.places.some((place) => place.hostId === hostId),
  );
  if (other !== undefined) return `the split of shard ${other.shardId} in progress`;
  const load = ctx.view.image.report(hostId)?.load;
  if (load === undefined) return undefined;
  const lack = (what: string, free: number, needed: number): string =>
    `${bytesText(Math.max(0, free))} of free ${what}, and the new shards may need ${bytesText(needed)}`;
  if (load.diskFull) return "a full disk";
  const { freeBytes = Number.POSITIVE_INFINITY } = diskOf(load) ?? {};
  const { sizeBytes = 0, heapBytes = 0, workBytes = 0, copiedBytes = 0 } = parent ?? {};
  // The size of a file includes the work.
  const diskBytes = DISK_FACTOR[storage] * (sizeBytes + copiedBytes + (storage === "memory" ? workBytes : 0));
  if (freeBytes < diskBytes) return lack("disk space", freeBytes, diskBytes);
  const { heapLiveBytes = 0, heapLimitBytes = 0 } = load;
  if (heapLimitBytes === 0) return undefined;
  const held = heldBy(ctx, hostId);
  const share = Math.min(1, (UNEVEN_FACTOR * sizeBytes) / Math.max(1, held.memoryBytes));
  const inMemory = Math.max(heapBytes, Math.min(share * heapLiveBytes, HEAP_FACTOR_MAX * sizeBytes));
  const needed = storage === "memory" ? inMemory + copiedBytes : MIRROR_FACTOR * (workBytes + copiedBytes);
  const freeHeap = Math.max(0, HEAP_SHARES.full * heapLimitBytes - heapLiveBytes - ctx.incomingHeap(hostId));
  if (freeHeap < needed) return `${lack("heap", freeHeap, needed)}: raise its --max-old-space-size`;
  if (copiedBytes === 0 || held.copiedBytes + copiedBytes <= COPIED_SHARE * (freeHeap + held.copiedBytes))
    return undefined;
  const what = `no room in its heap for another copy of ${bytesText(copiedBytes)} of stored answers`;
  return `${what}: wait some minutes until they expire, or raise its --max-old-space-size`;
}

/** Sums over the host's shards of objects, as their leaders report them. `memoryBytes` is the size of those in memory. */
function heldBy({ view: { image }, current }: PlanContext, hostId: HostId) {
  const held = { memoryBytes: 0, copiedBytes: 0 };
  for (const shardId of image.shardsOn(hostId)) {
    const info = current.leaderOf(shardId)?.info;
    // The load of a shard that has just retired is still that from before.
    if (info?.split === undefined || info.split.phase === "retired") continue;
    if (storageOf(info.app) === "memory") held.memoryBytes += info.load?.sizeBytes ?? 0;
    held.copiedBytes += info.load?.copiedBytes ?? 0;
  }
  return held;
}
