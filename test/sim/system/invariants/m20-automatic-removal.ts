/**
 * M20: `removeDownAfter` removes only a host that has really been silent for that long, that is a member of no shard, and
 * that this very master has watched for that long. In that time the broker was up, the scheduler was not paused, and no
 * host was in maintenance. Another host of its zone is running. Without the setting, the masters remove no host.
 */
import type { HostId } from "../../../../shared/types/ids.js";
import type { Invariant, Sight } from "./invariant.js";

export function m20({ system, ledger, blindMs, fail }: Sight): Invariant {
  const { removeDownMs = Number.POSITIVE_INFINITY } = system.options;
  /** The last time at which a removal was forbidden, and why. */
  let doubt = { atMs: 0, why: "the start" };
  let term = 0;
  /** Like `system.silentSince`, but a return counts only after the masters can have heard of it. */
  const silentSince = new Map<number, number>();
  const lastSilentMs = new Map<number, number>();

  const whyNot = (hostId: HostId): string | undefined => {
    const { nowMs } = system.world;
    const number = system.numberOf(hostId);
    const silentMs = silentSince.get(number);
    if (silentMs === undefined || nowMs - silentMs < removeDownMs) return "it has not been silent for long enough";
    if (nowMs - doubt.atMs < removeDownMs)
      return `only ${Math.round(nowMs - doubt.atMs)} ms have passed since ${doubt.why}`;
    for (const shardId of ledger.shards) {
      const { voters = [], nonVotings = [], witnesses = [] } = ledger.newest(shardId) ?? {};
      if ([...voters, ...nonVotings, ...witnesses].some(([, at]) => at === hostId))
        return `it is a member of shard ${shardId}`;
    }
    const zone = system.hostMachines.filter((other) => system.zoneOf(other.number) === system.zoneOf(number));
    const isZoneOut = zone.every((other) => nowMs - (system.silentSince(other.number) ?? nowMs) > blindMs);
    return isZoneOut ? "its whole zone is silent" : undefined;
  };

  return {
    sample: () => {
      const { nowMs } = system.world;
      for (const { number } of system.hostMachines) {
        const sinceMs = system.silentSince(number);
        if (sinceMs !== undefined) lastSilentMs.set(number, nowMs);
        if (sinceMs !== undefined && !silentSince.has(number)) silentSince.set(number, sinceMs);
        if (nowMs - (lastSilentMs.get(number) ?? 0) > blindMs) silentSince.delete(number);
      }
      if (nowMs - (system.brokerDownSince ?? nowMs) > blindMs) doubt = { atMs: nowMs, why: "the broker was down" };
    },
    onPlan: ({ view, plan }) => {
      const atMs = system.world.nowMs;
      if (view.masterTerm > term) doubt = { atMs: atMs - blindMs, why: "this master took over" };
      term = Math.max(term, view.masterTerm);
      const inMaintenance = [...view.db.hosts.values()].some((host) => host.maintenanceUntilMs > view.wallClockMs);
      if (view.db.scheduler.paused || inMaintenance) doubt = { atMs: atMs - blindMs, why: "a pause or a maintenance" };
      for (const action of plan.actions) {
        if (action.kind !== "commit" || action.command.kind !== "removeHost") continue;
        const why = whyNot(action.command.hostId);
        if (why !== undefined) fail(`M20: host ${system.numberOf(action.command.hostId)} is removed, but ${why}`);
      }
    },
  };
}
