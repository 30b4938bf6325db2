/**
 * M4: a new voter was a non-voting member that has caught up. A voter is removed only if the remaining voters are as
 * many as specified, if its data is damaged or lost permanently (its own host may be the only place for its
 * replacement), or if it does not work and its replacement is live and caught up (M9).
 */
import { type Operation, stepTargetOf } from "../../../../master/db/index.js";
import type { ReplicaId, ShardId, TimeMs } from "../../../../shared/types/ids.js";
import { membersOf, roleOf } from "../../../../shared/types/membership.js";
import { textOf } from "../ledger.js";
import { textOfRequest } from "../tap.js";
import { applied } from "./change.js";
import type { Invariant, Sight } from "./invariant.js";

export function m4({ system, ledger, blindMs, fail }: Sight): Invariant {
  /** By shard: each specified number of voters, and the last time it was specified. */
  const requests = new Map<ShardId, Map<number, number>>();
  /** Time at which each replica became a member. Ids are never reused. */
  const memberSinceMs = new Map<ReplicaId, TimeMs>();
  const hasData = (shardId: ShardId, replicaId: ReplicaId, number: number): boolean => {
    if ((system.wipedMs.get(number) ?? 0) > (memberSinceMs.get(replicaId) ?? 0)) return false;
    if (system.cluster.machine(number).appFaults.damagedReplica(shardId) === replicaId) return false;
    return (
      system.deadSince.has(number) || system.cluster.machine(number).host?.hasNodeInfo(shardId, replicaId) === true
    );
  };
  /** Last time at which each voter was seen dead, cut off or not running. */
  const failedMs = new Map<ReplicaId, TimeMs>();
  const isReplaced = (shardId: ShardId, replicaId: ReplicaId, operation: Operation | undefined): boolean => {
    const successor = operation === undefined ? undefined : stepTargetOf(operation, "promote");
    const now = ledger.newest(shardId);
    if (successor === undefined || now === undefined || roleOf(now, successor.replicaId) === undefined) return false;
    if (system.world.nowMs - (failedMs.get(replicaId) ?? -Infinity) > blindMs) return false;
    const alone = { ...now, voters: new Map([[successor.replicaId, successor.hostId]]), witnesses: new Map() };
    return ledger.liveOf(shardId, alone, blindMs).length === 1;
  };
  const note = (): void => {
    for (const shardId of ledger.shards) {
      for (const [id, hostId] of ledger.newest(shardId)?.voters ?? [])
        if (ledger.isFailing(shardId, id, hostId)) failedMs.set(id, system.world.nowMs);
    }
    for (const master of system.masters.values()) {
      for (const { shardId, spec } of master.store.view().shards.values()) {
        const asked = requests.get(shardId) ?? new Map<number, number>();
        requests.set(shardId, asked.set(spec.voters, system.world.nowMs));
      }
    }
  };
  /**
   * The smallest number of voters specified since the operation began, because the shard may have been enlarged
   * meanwhile.
   */
  const wanted = (shardId: ShardId, operation: Operation | undefined): number => {
    const sinceMs = (operation?.createdAtMs ?? system.world.nowMs) - system.timing.downMs;
    const recent = [...(requests.get(shardId) ?? [])].filter(([, untilMs]) => untilMs >= sinceMs);
    return Math.min(...recent.map(([voters]) => voters));
  };
  return {
    sample: note,
    onRequest: ({ master, request }) => {
      const { shardId, action } = request;
      const now = ledger.newest(shardId);
      const next = now === undefined ? undefined : applied(now, action);
      if (now === undefined || next === undefined) return;
      if (action.kind === "promote") {
        const { replicaId, target } = action;
        const last = ledger.stats(target, shardId, replicaId)?.lastIndex ?? 0;
        const floor = ledger.commitBefore(shardId, blindMs) - system.options.catchUpEntries;
        const number = system.numberOf(target);
        const wasJustWiped = system.world.nowMs - (system.wipedMs.get(number) ?? -Infinity) < blindMs;
        if (last < floor && system.awaySince(number) === undefined && !wasJustWiped) {
          fail(`M4: ${textOfRequest(request)}, which is at ${last}, ${floor} is the least`);
        }
      }
      if (action.kind !== "remove" || !now.voters.has(action.replicaId)) return;
      // The specification may have changed since the last sample.
      note();
      const operation = system.masters.get(master)?.store.view().operations.get(request.operationId);
      const least = wanted(shardId, operation);
      if (next.voters.size < least && !isReplaced(shardId, action.replicaId, operation)) {
        const number = system.numberOf(now.voters.get(action.replicaId) ?? "");
        if (hasData(shardId, action.replicaId, number)) {
          fail(`M4: ${textOfRequest(request)} leaves ${next.voters.size} voters, wanted ${least}`);
        }
      }
    },
    onMembership: ({ shardId, before, now }) => {
      for (const [id] of membersOf(now)) if (!memberSinceMs.has(id)) memberSinceMs.set(id, system.world.nowMs);
      if (before === undefined) return;
      for (const id of now.voters.keys()) {
        if (!before.voters.has(id) && !before.nonVotings.has(id)) {
          fail(`M4: replica ${id} of shard ${shardId} became a voter at once: ${textOf(before)} to ${textOf(now)}`);
        }
      }
    },
  };
}
