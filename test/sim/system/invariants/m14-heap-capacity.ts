/**
 * M14: no step of the masters with a shard of known size takes a host above its heap. When a host is told to join a
 * shard, its heap has capacity for that shard and for all others that it is still copying. A host that would abort the
 * transfer by itself does not excuse the masters.
 */
import { stepTargetOf } from "../../../../master/db/index.js";
import { HEAP_USE_THRESHOLDS } from "../../../../shared/types/heap.js";
import type { ShardId } from "../../../../shared/types/ids.js";
import { textOfRequest } from "../tap.js";
import type { Invariant, Sight } from "./invariant.js";

export function m14({ system, fail }: Sight): Invariant {
  const sizeOf = (shardId: ShardId): number =>
    Math.max(0, ...[...system.heaps.values()].map((heap) => heap.bytesOf(shardId)));
  return {
    onRequest: ({ master, request }) => {
      const { hostId } = request.fence;
      const heap = system.heaps.get(system.numberOf(hostId));
      if (request.action.kind !== "join" || heap === undefined) return;
      const operations = [...(system.masters.get(master)?.store.view().operations.values() ?? [])];
      // A witness joins too, but it has no state machine.
      const copied = operations.filter(
        (operation) => stepTargetOf(operation, "join")?.hostId === hostId && !stepTargetOf(operation, "addWitness"),
      );
      const bytes = copied.reduce((sum, { shardId }) => sum + sizeOf(shardId) - heap.bytesOf(shardId), heap.liveBytes);
      if (bytes <= HEAP_USE_THRESHOLDS.exhausted * heap.limitBytes()) return;
      fail(`M14: after ${textOfRequest(request)}, the host holds ${bytes} bytes in a heap of ${heap.limitBytes()}`);
    },
    sample: () => {
      for (const [number, heap] of system.heaps) {
        if (heap.liveBytes > heap.limitBytes()) fail(`M14: host ${number} has exhausted its heap`);
      }
    },
  };
}
