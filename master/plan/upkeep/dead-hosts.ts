/**
 * Removes hosts that are down and have no replicas, if the setting `removeDownAfter` asks for that.
 *
 * A removal cannot be undone. So this master must have seen the host down and empty for the whole period, without any
 * reason to doubt its view, such as an outage or a maintenance. Any such doubt restarts the period, and so does a
 * change of the leading master. The simulator checks this invariant as M20
 * (test/sim/system/invariants/m20-automatic-removal.ts).
 */
import { exactDurationText } from "../../../shared/text/duration.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { HostRecord } from "../../db/index.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction, PlanView } from "../pass/types.js";
import { buildMasterCommandAction } from "../repair/host-requests.js";

/**
 * Plans the removal of the hosts that have been down and empty for long enough. It must run after all rules that place
 * replicas: a new shard may assign a voter to a silent host, which is then no longer empty.
 */
export function planDeadHostRemovals(ctx: PlanContext): PlannedAction[] {
  const { config, wallClockMs: atMs } = ctx.view;
  const { removeDownMs } = config;
  if (removeDownMs === 0) return [];
  const dead = ctx.hosts.filter((host) => isDeadAndEmpty(ctx, host));
  if (dead.length === 0 || !isOrdinaryTime(ctx)) return [];
  const inOperations = hostsInOperations(ctx.view);
  const liveZones = new Set(ctx.hosts.filter(({ hostId }) => ctx.current.has(hostId)).map(zoneOf));
  const reason = `down without replicas for ${exactDurationText(removeDownMs)} (removeDownAfter)`;
  // Keep a host while its whole zone is silent. During a long zone outage, repairs move all replicas to other zones.
  // The zone's hosts are then down and empty, but they will still return when the outage ends.
  return dead
    .filter((host) => !inOperations.has(host.hostId) && (zoneOf(host) === "" || liveZones.has(zoneOf(host))))
    .filter(({ hostId }) => ctx.memory.host(hostId).hasLasted("removable", removeDownMs))
    .map(({ hostId }) =>
      buildMasterCommandAction(0, { kind: "removeHost", hostId, reason, atMs }, `removing host ${hostId}: ${reason}`),
    );
}

/** The time until the host is removed if nothing changes; undefined if its removal is not pending. */
export function msUntilHostRemoval({ memory, detector, config }: PlanView, hostId: HostId): number | undefined {
  const sinceMs = memory.hosts.get(hostId)?.removable?.atMs;
  return sinceMs === undefined ? undefined : Math.max(0, sinceMs + config.removeDownMs - detector.effectiveMs);
}

function isDeadAndEmpty(ctx: PlanContext, { hostId, removed }: HostRecord): boolean {
  const host = ctx.host(hostId);
  if (removed || host?.state !== "Down" || ctx.replicaCount(hostId) > 0) return false;
  // A host stays Down until it reports, so it may be running again without a connection to NATS. The probe of its API
  // port shows whether the host is running.
  return host.apiProbe === undefined || host.apiProbe.kind === "unanswered";
}

/**
 * True if nothing unusual is going on that could explain a host's silence: no warm-up, outage, scheduler pause or
 * recovery of the masters, and no host in maintenance.
 */
function isOrdinaryTime({ view, restraints, hosts }: PlanContext): boolean {
  if (restraints.length > 0 || view.masterLineage > view.db.confirmedLineage) return false;
  // The maintenance of any host blocks the removal of all hosts. An operator who switches off several machines may have
  // forgotten to put one of them into maintenance, and that host would look dead.
  return !hosts.some(({ removed, maintenanceUntilMs }) => !removed && maintenanceUntilMs > view.wallClockMs);
}

/**
 * Returns the hosts that open operations refer to. Such a host is kept even if it is empty, because an operation may
 * still be open after it has removed the host's last member.
 */
function hostsInOperations({ db }: PlanView): ReadonlySet<HostId> {
  const targets = [...db.operations.values()].flatMap(({ steps }) => steps.flatMap((step) => step.targets));
  return new Set(targets.map(({ hostId }) => hostId));
}

function zoneOf({ labels }: HostRecord): string {
  return labels["zone"] ?? "";
}
