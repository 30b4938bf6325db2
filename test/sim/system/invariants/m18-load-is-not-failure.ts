/**
 * M18: load is not failure. While a host is overloaded in a run in which no machine has had a fault, the masters call no
 * host failing or down, and replace no replica of a shard that the overloaded host leads or holds. A state machine that
 * is only slow is no fault here, because under overload some replica is always the slowest.
 */
import type { Invariant, Sight } from "./invariant.js";

export function m18({ system, ledger, fail }: Sight): Invariant {
  let hasHadFault = system.options.faults.length > 0 || system.options.isLasting === true;
  const isOverloaded = (number: number | undefined): boolean =>
    system.hostMachines[number ?? -1]?.host?.slicer.calls.meter.overload() !== undefined;
  return {
    onCrash: () => {
      hasHadFault = true;
    },
    onPlan: ({ view, plan }) => {
      hasHadFault ||= system.deadSince.size + system.isolatedSince.size + system.unlinkedSince.size > 0;
      if (hasHadFault || !system.hostMachines.some(({ number }) => isOverloaded(number))) return;
      for (const { hostId, state, reason } of view.detector.hosts.values()) {
        if (state === "Failing" || state === "Down")
          fail(`M18: host ${system.numberOf(hostId)} is ${state} under load: ${reason}`);
      }
      for (const action of plan.actions) {
        if (action.kind !== "commit" || action.command.kind !== "openOperation") continue;
        const { operation, shardId, steps, reason } = action.command;
        const old = steps.find(({ kind }) => kind === "remove")?.targets[0];
        if (operation !== "replace" || old === undefined || view.db.hosts.get(old.hostId)?.draining) continue;
        if (isOverloaded(system.numberOf(old.hostId)) || isOverloaded(ledger.leaderOf(shardId)))
          fail(`M18: a replica of shard ${shardId} is replaced under load: ${reason}`);
      }
    },
  };
}
