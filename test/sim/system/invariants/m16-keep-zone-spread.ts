/**
 * M16: no repair or drain gives up the spread over zones for a host that is only busy. A drain waits for that host. A
 * repair may take another one when the snapshot transfers to the busy host have stalled for `downAfter`, or for a
 * minute if that is longer.
 */

import { stepTargetOf } from "../../../../master/db/index.js";
import { PlanContext } from "../../../../master/plan/pass/plan-context.js";
import type { LeadingMasterState } from "../../../../master/views/leader-state.js";
import type { HostId } from "../../../../shared/types/ids.js";
import { membersOf } from "../../../../shared/types/membership.js";
import type { Invariant, Sight } from "./invariant.js";
import { openCopies, type PlannedCopy, plannedCopies } from "./replica-additions.js";

/** A host that reports less than this share of its disk and heap has capacity for every shard of a run. */
const AMPLE_SHARE = 0.5;

export function m16({ system, fail }: Sight): Invariant {
  if (system.options.zones === 0) return {};
  const waitMs = Math.max(60_000, system.timing.downMs);
  const zoneOf = (hostId: HostId): string => system.zoneOf(system.numberOf(hostId));
  const copiesTo = new Map<HostId, { readonly ids: string; readonly sinceMs: number }>();

  /** True if nothing but its copies could keep the masters from choosing the host. */
  const isWilling = ({ view }: LeadingMasterState, hostId: HostId, { shardId }: PlannedCopy): boolean => {
    const confirmed = view.db.shards.get(shardId)?.confirmed;
    // A member that has lost its data still takes the place on its host.
    if (confirmed === undefined || [...membersOf(confirmed)].some(([, at]) => at === hostId)) return false;
    const {
      diskFreeBytes = 0,
      diskSizeBytes = 0,
      heapLiveBytes = 0,
      heapLimitBytes = 1,
    } = view.reports.of(hostId)?.load ?? {};
    const hasCapacity = diskFreeBytes > AMPLE_SHARE * diskSizeBytes && heapLiveBytes < AMPLE_SHARE * heapLimitBytes;
    const isUp = view.detector.hosts.get(hostId)?.state === "Up" && view.db.hosts.get(hostId)?.draining === false;
    const hasFailed =
      view.db.shards.get(shardId)?.failure?.hostId === hostId ||
      view.detector.hosts.get(hostId)?.isUnsteady === true ||
      view.db.history.some((past) => past.state === "failed" && stepTargetOf(past, "join")?.hostId === hostId);
    const hadUnhealthyReplica = new PlanContext(view, view.detector.effectiveMs, 0).hadUnhealthyReplica(hostId);
    return (
      hasCapacity &&
      isUp &&
      !hasFailed &&
      !hadUnhealthyReplica &&
      !view.reports.replicasOf(shardId).some((r) => r.hostId === hostId)
    );
  };

  const check = (planned: LeadingMasterState, copy: PlannedCopy): void => {
    const { shardId, to, steps, reason } = copy;
    const { db } = planned.view;
    const old = steps.find(({ kind }) => kind === "remove")?.targets[0];
    const voters = [...(db.shards.get(shardId)?.confirmed?.voters ?? [])];
    const zones = voters.filter(([id]) => id !== old?.replicaId).map(([, hostId]) => zoneOf(hostId));
    // With two voters to replace, the zone of the other one may be taken.
    const runs = ([id, hostId]: [number, HostId]): boolean =>
      id === old?.replicaId || planned.view.reports.replicaOn(hostId, shardId, id)?.fault === "";
    if (!zones.includes(zoneOf(to)) || !voters.every(runs)) return;
    if (voters.some(([id, at]) => id !== old?.replicaId && planned.view.detector.hosts.get(at)?.state !== "Up")) return;
    for (const { hostId } of db.hosts.values()) {
      if (zones.includes(zoneOf(hostId)) || !isWilling(planned, hostId, copy)) continue;
      const { ids = "", sinceMs = 0 } = copiesTo.get(hostId) ?? {};
      if (ids !== "" && system.world.nowMs - sinceMs >= waitMs && !reason.includes("draining")) continue;
      const where = `host ${system.numberOf(to)} in ${zoneOf(to)}, not on host ${system.numberOf(hostId)}`;
      fail(`M16: shard ${shardId} with voters in ${zones.join(" and ")} gets one on ${where} (${reason})`);
    }
  };

  return {
    onPlan: (planned) => {
      const open = openCopies(planned);
      for (const { hostId } of planned.view.db.hosts.values()) {
        const ids = open.flatMap(({ to, operationId }) => (to === hostId ? operationId : [])).join();
        if (copiesTo.get(hostId)?.ids !== ids) copiesTo.set(hostId, { ids, sinceMs: system.world.nowMs });
      }
      for (const copy of plannedCopies(planned)) {
        if (copy.kind === "replace" || copy.kind === "makeUp") check(planned, copy);
      }
    },
  };
}
