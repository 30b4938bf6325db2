/**
 * Tells whether the heap of a host can hold another replica. The leader of a shard reports what a replica takes. Copies
 * that are planned or under way count as done. A host that reports no heap has room, and so has every host for a shard
 * of unknown size: the host itself gives up a copy that does not fit.
 */
import type { HostLoad } from "../../../shared/types/control.js";
import { HEAP_SHARES, heapText } from "../../../shared/types/heap.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import type { PlanContext } from "../context.js";

/** With the replica, at most `share` of the heap is live. */
export function hasHeapFor(
  ctx: PlanContext,
  hostId: HostId,
  shardId: ShardId,
  share: number = HEAP_SHARES.planned,
): boolean {
  const { heapLiveBytes = 0, heapLimitBytes = 0, heapDataBytes } = ctx.view.image.report(hostId)?.load ?? {};
  const shardBytes = heapLimitBytes === 0 ? 0 : ctx.heapBytesOf(shardId);
  if (shardBytes === 0) return true;
  const added = ctx.incomingHeap(hostId) + shardBytes;
  // A host whose heap is mostly its application's refuses no writes, so only the end of its process is to be feared.
  const isMinor = (heapDataBytes ?? heapLiveBytes) + added < HEAP_SHARES.data * heapLimitBytes;
  return heapLiveBytes + added <= (isMinor ? HEAP_SHARES.exhausted : share) * heapLimitBytes;
}

/** The live share of the heap, 0 … 1; 0 if it is unknown. */
export function heapShare(load: HostLoad | undefined): number {
  return load?.heapLimitBytes ? (load.heapLiveBytes ?? 0) / load.heapLimitBytes : 0;
}

/** A warning for operators; empty = none. */
export function heapWarning(load: HostLoad | undefined): string {
  const used = heapText(load?.heapLiveBytes ?? 0, load?.heapLimitBytes ?? 0);
  if (load?.heapFull === true) return `heap full (${used}): its shards in memory take only deletions`;
  return heapShare(load) >= HEAP_SHARES.nearlyFull ? `heap nearly full (${used})` : "";
}
