/**
 * M9: while a lost voter is replaced, each step survives every set of further failures, the new member's included, that
 * the shard survived before the step. So the shard is never weaker than without the repair. A member is lost if its
 * data is gone, or its machine has been dead for longer than `blindMs`; it counts as never returning.
 */
import { stepTargetOf } from "../../../../master/db/index.js";
import type { HostId, ReplicaId, ShardId } from "../../../../shared/types/ids.js";
import { newlyFatal } from "../../../kit/survival.js";
import { textOf } from "../ledger.js";
import { textOfRequest } from "../tap.js";
import { applied } from "./change.js";
import type { Invariant, Sight } from "./invariant.js";

export function m9({ system, ledger, blindMs, fail }: Sight): Invariant {
  const isLost = (shardId: ShardId, replicaId: ReplicaId, hostId: HostId): boolean => {
    const number = system.numberOf(hostId);
    const isOld = (sinceMs: number | undefined): boolean => system.world.nowMs - (sinceMs ?? Infinity) > blindMs;
    if (isOld(system.deadSince.get(number))) return true;
    return isOld(system.wipedMs.get(number)) && system.host(hostId)?.hasNodeInfo(shardId, replicaId) === false;
  };
  return {
    onRequest: ({ master, request }) => {
      const { shardId, action, operationId } = request;
      const now = ledger.newest(shardId);
      const next = now === undefined ? undefined : applied(now, action);
      const operation = system.masters.get(master)?.store.view().operations.get(operationId);
      const old = operation === undefined ? undefined : stepTargetOf(operation, "remove");
      if (now === undefined || next === undefined || old === undefined) return;
      const lost = [...now.voters].filter(([id, hostId]) => isLost(shardId, id, hostId)).map(([id]) => id);
      const fatal = lost.includes(old.replicaId) ? newlyFatal(now, next, lost) : undefined;
      if (fatal === undefined) return;
      fail(
        `M9: after ${textOfRequest(request)}, a failure of ${fatal} costs the quorum of ${textOf(now)}; lost: ${lost}`,
      );
    },
  };
}
