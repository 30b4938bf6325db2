/**
 * M10: the masters change their own membership only to replace a voter that is lost, and never while the scheduler is
 * paused. Each change survives every set of further failures that shard 0 survived before it. A master is lost if its
 * disk was wiped after it became a member, or if its machine has been dead for longer than `blindMs`. The two masters
 * that an operator has named in `master replace` may be added and removed at any time, and M21 checks those steps.
 */
import type { ReplicaId } from "../../../../shared/types/ids.js";
import { type Membership, membersOf } from "../../../../shared/types/membership.js";
import { newlyFatal } from "../../../kit/survival.js";
import { textOf } from "../ledger.js";
import type { Invariant, Sight } from "./invariant.js";

export function m10({ system, blindMs, fail }: Sight): Invariant {
  const memberSinceMs = new Map<ReplicaId, number>();
  let known: Membership | undefined;
  let pausedSinceMs = Number.POSITIVE_INFINITY;
  const isLost = (replicaId: ReplicaId, address: string): boolean => {
    const number = system.masterMachines.find((machine) => machine.address === address)?.number ?? -1;
    if ((system.wipedMs.get(number) ?? -1) >= (memberSinceMs.get(replicaId) ?? Infinity)) return true;
    return system.world.nowMs - (system.deadSince.get(number) ?? Infinity) > blindMs;
  };
  const check = (before: Membership, now: Membership): void => {
    const change = `from ${textOf(before)} to ${textOf(now)}`;
    const lost = [...before.voters].filter(([id, address]) => isLost(id, address)).map(([id]) => id);
    const isNamed = (address: string): boolean => system.replacedMasters.has(address);
    const removed = [...before.voters].filter(([id, at]) => !now.voters.has(id) && !isNamed(at)).map(([id]) => id);
    if (removed.some((id) => !lost.includes(id))) fail(`M10: a master that has its data is removed, ${change}`);
    const fatal = removed.length === 0 ? undefined : newlyFatal(before, now, lost);
    if (fatal !== undefined) fail(`M10: a failure of ${fatal} costs the quorum of the masters, ${change}`);
    const isAdded = [...membersOf(now)].some(([id, at]) => !memberSinceMs.has(id) && !isNamed(at));
    const isPaused = system.world.nowMs - pausedSinceMs > blindMs;
    if (isPaused && (isAdded || removed.length > 0)) fail(`M10: the scheduler is paused, ${change}`);
  };
  return {
    sample: () => {
      const store = system.leader()?.master.store;
      const now = store?.membership();
      if (store === undefined || now === undefined) return;
      pausedSinceMs = store.view().scheduler.paused ? Math.min(pausedSinceMs, system.world.nowMs) : Infinity;
      if (known !== undefined && now.configChangeIndex <= known.configChangeIndex) return;
      if (known !== undefined) check(known, now);
      known = now;
      for (const [id] of membersOf(now)) if (!memberSinceMs.has(id)) memberSinceMs.set(id, system.world.nowMs);
    },
  };
}
