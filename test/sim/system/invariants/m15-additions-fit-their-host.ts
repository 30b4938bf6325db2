/**
 * M15: no replica addition that the masters start by themselves makes a host refuse writes. When they plan one, the
 * disk and the heap of the target host can hold it at its peak, together with the other additions to that host. It is
 * no excuse that the host would abort the transfer by itself. There are only two exceptions: a size that no report
 * contains yet, and a replica that the host's last report shows as stopped, whose heap the masters do not count.
 */
import { LIMITS } from "../../../../shared/limits.js";
import { HEAP_USE_THRESHOLDS } from "../../../../shared/types/heap.js";
import type { ShardId } from "../../../../shared/types/ids.js";
import type { Invariant, Sight } from "./invariant.js";
import { openCopies, plannedCopies } from "./replica-additions.js";

export function m15({ system, fail }: Sight): Invariant {
  const { sizes, heaps, cluster } = system;
  if (sizes === undefined) return {};
  const heapBytesOf = (shardId: ShardId): number => Math.max(0, ...[...heaps.values()].map((h) => h.bytesOf(shardId)));

  const whyRefuses = (number: number, shardIds: readonly ShardId[], stopped: readonly ShardId[]): string => {
    const sum = (bytesOf: (shardId: ShardId) => number): number => shardIds.reduce((all, id) => all + bytesOf(id), 0);
    const { freeBytes } = sizes.spaceOf(cluster.machine(number));
    // A replica that has its data needs no more.
    const toCome = sum((id) => (sizes.storedOn(number, id) > 0 ? 0 : 2 * sizes.bytesOf(id)));
    if (toCome > freeBytes - LIMITS.diskReserveFreeBytesMax) return `${toCome} bytes for a disk with ${freeBytes} free`;
    const heap = heaps.get(number);
    if (heap === undefined) return "";
    const stoppedBytes = stopped.reduce((all, id) => all + heap.bytesOf(id), 0);
    const liveBytes = heap.liveBytes - stoppedBytes + sum((id) => heapBytesOf(id) - heap.bytesOf(id));
    const isMinor = liveBytes - heap.otherBytes < 1.1 * HEAP_USE_THRESHOLDS.data * heap.limitBytes();
    const limitBytes = (isMinor ? HEAP_USE_THRESHOLDS.exhausted : HEAP_USE_THRESHOLDS.full) * heap.limitBytes();
    return liveBytes > limitBytes ? `${Math.round(liveBytes)} bytes in a heap of ${heap.limitBytes()}` : "";
  };

  return {
    onPlan: (planned) => {
      const isKnown = ({ shardId }: { shardId: ShardId }): boolean =>
        (planned.view.reports.leaderOf(shardId, () => true)?.info.load?.sizeBytes ?? 0) > 0;
      const copies = plannedCopies(planned).filter(isKnown);
      for (const { shardId, to, reason } of copies) {
        const all = [...openCopies(planned).filter(isKnown), ...copies].filter((copy) => copy.to === to);
        const { reports } = planned.view;
        const known = new Set([...reports.replicasOn(to), ...all].map((one) => one.shardId));
        const stopped = [...reports.shardsOn(to)].filter((id) => !known.has(id));
        const why = whyRefuses(
          system.numberOf(to),
          all.map((copy) => copy.shardId),
          stopped,
        );
        if (why !== "") fail(`M15: a copy of shard ${shardId} to host ${system.numberOf(to)} (${reason}) means ${why}`);
      }
    },
  };
}
