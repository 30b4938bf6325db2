/**
 * During a split, a host stores the parent shard and its two children at the same time. This file detects when a host
 * certainly lacks the disk space or heap for all three shards. In that case even an admin request for the split is
 * refused. Automatic splits must also pass the stricter check in costs/capacity-tracker.ts.
 */

import { byteSizeText } from "../../../shared/text/size-text.js";
import { HEAP_USE_THRESHOLDS } from "../../../shared/types/heap.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { ShardLoad } from "../../../shared/types/replica-report.js";
import { listOpenSplits, type SplitRecord } from "../../db/index.js";
import { DISK_RESOURCE, HEAP_RESOURCE } from "../costs/resources.js";
import { type SplitStorage, splitStorageOf } from "../costs/split-pause.js";
import type { PlanContext } from "../pass/plan-context.js";

/**
 * The disk space that the children need, as a multiple of the parent's size. On-disk children need twice the parent's
 * size, because their snapshots are written first, and then their tables. Unless the parent has objects, both
 * children first hold everything, and one more copy is the parent's snapshot or what `retain` writes.
 */
const DISK_FACTOR: Readonly<Record<SplitStorage, number>> = {
  memory: 1,
  disk: 2,
  machineInMemory: 3,
  machineOnDisk: 5,
};
/**
 * An upper bound of heap bytes per encoded byte. The real ratio depends on the data. A state that consists of many
 * small values uses twenty times its encoded size on the heap, whereas long strings use no more than their size.
 */
const HEAP_FACTOR_MAX = 32;
/** A safety factor, because this shard's objects may use more heap per encoded byte than the host's other objects. */
const UNEVEN_FACTOR = 2;
/**
 * The heap that a split of an on-disk shard needs, as a multiple of the size of the shard's tasks, messages and stored
 * answers. A child shard keeps this data in memory twice, until the child has written the data to its file.
 */
const MIRROR_FACTOR = 2;
/**
 * A split copies some stored answers to both children (`copiedBytes`). Those answers may use this fraction of the free
 * heap. A host's budget for stored answers is a quarter of its available heap, and its shards refuse commands above
 * that budget. To leave a margin, splits may use only half of the budget.
 */
const COPIED_SHARE = 1 / 8;

/**
 * Returns what the host lacks for splitting the shard, as a phrase that completes the sentence "the host has …".
 * Undefined if the host has enough capacity, or does not report its capacity.
 */
export function whyNoCapacityForSplit(
  ctx: PlanContext,
  hostId: HostId,
  parent: ShardLoad | undefined,
  storage: SplitStorage,
): string | undefined {
  const load = ctx.view.reports.of(hostId)?.load;
  if (load === undefined) return undefined;
  const lack = (what: string, free: number, needed: number): string =>
    `${byteSizeText(Math.max(0, free))} of free ${what}, and the new shards may need ${byteSizeText(needed)}`;
  if (load.diskFull) return "a full disk";
  const reported =
    DISK_RESOURCE.gaugeOf(load) === undefined ? Number.POSITIVE_INFINITY : (load.dataFreeBytes ?? load.diskFreeBytes);
  // Two splits must not count on the same free space.
  const freeBytes =
    reported - (findSplitOnHost(ctx, hostId) === undefined ? 0 : ctx.capacity.comingBytes(hostId, DISK_RESOURCE));
  const { sizeBytes = 0, heapBytes = 0, workBytes = 0, copiedBytes = 0 } = parent ?? {};
  // For an on-disk shard, `sizeBytes` already includes `workBytes`.
  const diskBytes = DISK_FACTOR[storage] * (sizeBytes + copiedBytes + (storage === "memory" ? workBytes : 0));
  if (freeBytes < diskBytes) return lack("disk space", freeBytes, diskBytes);
  const { heapLiveBytes = 0, heapLimitBytes = 0, heapDataBytes = heapLiveBytes } = load;
  if (heapLimitBytes === 0) return undefined;
  const held = heldBy(ctx, hostId);
  const share = Math.min(1, (UNEVEN_FACTOR * sizeBytes) / Math.max(1, held.memoryBytes));
  const inMemory = Math.max(heapBytes, Math.min(share * heapDataBytes, HEAP_FACTOR_MAX * sizeBytes));
  const mirrored = MIRROR_FACTOR * (workBytes + copiedBytes);
  const needed = { memory: inMemory + copiedBytes, disk: mirrored, machineInMemory: 2 * inMemory, machineOnDisk: 0 }[
    storage
  ];
  const freeHeap = Math.max(
    0,
    HEAP_USE_THRESHOLDS.full * heapLimitBytes - heapLiveBytes - ctx.capacity.comingBytes(hostId, HEAP_RESOURCE),
  );
  if (freeHeap < needed) return `${lack("heap", freeHeap, needed)}: raise its --max-old-space-size`;
  if (copiedBytes === 0 || held.copiedBytes + copiedBytes <= COPIED_SHARE * (freeHeap + held.copiedBytes))
    return undefined;
  const what = `no room in its heap for another copy of ${byteSizeText(copiedBytes)} of stored answers`;
  return `${what}: wait some minutes until they expire, or raise its --max-old-space-size`;
}

/** Returns the split whose children the host is creating. That of an aborted split goes on until its shard is thawed. */
export function findSplitOnHost({ view }: PlanContext, hostId: HostId): SplitRecord | undefined {
  return listOpenSplits(view.db).find(
    ({ stage, children }) => stage !== "published" && children[0]?.places.some((place) => place.hostId === hostId),
  );
}

/**
 * Adds up the sizes of the host's shards that can be split, using the reports of their leaders. `memoryBytes` is the size of the
 * in-memory shards, and `copiedBytes` is the size of the stored answers that splits duplicate.
 */
function heldBy({ view: { reports }, current }: PlanContext, hostId: HostId) {
  const held = { memoryBytes: 0, copiedBytes: 0 };
  for (const shardId of reports.shardsOn(hostId)) {
    const info = current.leaderOf(shardId)?.info;
    // Skip a shard that a split has just retired, because it still reports its earlier load.
    if (info?.split === undefined || info.split.phase === "retired") continue;
    const storage = splitStorageOf(info.app, info);
    if (storage === "memory" || storage === "machineInMemory") held.memoryBytes += info.load?.sizeBytes ?? 0;
    held.copiedBytes += info.load?.copiedBytes ?? 0;
  }
  return held;
}
