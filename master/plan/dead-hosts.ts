/**
 * Removes hosts that are down and hold nothing, if the setting `removeDownAfter` asks for that.
 *
 * Invariant (M20): a removal cannot be undone, so it needs an unbroken time in which this master has seen the host down and
 * empty, and has had no reason to doubt what it sees. Any doubt starts that time again, and so does a new leading master.
 */
import { durationText } from "../../shared/text/duration.js";
import type { HostId } from "../../shared/types/ids.js";
import type { HostRecord } from "../db/index.js";
import type { PlanContext } from "./context.js";
import { commit } from "./repair/host-requests.js";
import type { PlannedAction, PlanView } from "./types.js";

/** Must run after all rules that place replicas, because a new shard may reserve a voter on a silent host. */
export function removeDeadHosts(ctx: PlanContext): PlannedAction[] {
  const { config, wallClockMs: atMs } = ctx.view;
  const { removeDownMs } = config;
  if (removeDownMs === 0) return [];
  const dead = ctx.hosts.filter((host) => isDeadAndEmpty(ctx, host));
  if (dead.length === 0 || !isOrdinaryTime(ctx)) return [];
  const inOperations = hostsInOperations(ctx.view);
  const liveZones = new Set(ctx.hosts.filter(({ hostId }) => ctx.current.has(hostId)).map(zoneOf));
  const reason = `down without replicas for ${durationText(removeDownMs)} (removeDownAfter)`;
  // A zone outage can outlast the repair of its replicas, and its hosts still return with the zone.
  return dead
    .filter((host) => !inOperations.has(host.hostId) && (zoneOf(host) === "" || liveZones.has(zoneOf(host))))
    .filter(({ hostId }) => ctx.memory.host(hostId).hasLasted("removable", removeDownMs))
    .map(({ hostId }) => commit(0, { kind: "removeHost", hostId, reason, atMs }, `removing host ${hostId}: ${reason}`));
}

/** The time until the host is removed if nothing changes; undefined if its removal is not pending. */
export function removalInMs({ memory, detector, config }: PlanView, hostId: HostId): number | undefined {
  const sinceMs = memory.hosts.get(hostId)?.removable?.atMs;
  return sinceMs === undefined ? undefined : Math.max(0, sinceMs + config.removeDownMs - detector.effectiveMs);
}

function isDeadAndEmpty(ctx: PlanContext, { hostId, removed }: HostRecord): boolean {
  const host = ctx.host(hostId);
  if (removed || host?.state !== "Down" || ctx.replicaCount(hostId) > 0) return false;
  // A host stays Down until it reports, so it may be running again without a connection to NATS.
  return host.apiProbe === undefined || host.apiProbe.kind === "unanswered";
}

/** False during a warm-up, an outage, a pause, a recovery of the masters, or the maintenance of any host. */
function isOrdinaryTime({ view, restraints, hosts }: PlanContext): boolean {
  if (restraints.length > 0 || view.masterLineage > view.db.confirmedLineage) return false;
  // An operator who switches off several machines may have forgotten to name one of them.
  return !hosts.some(({ removed, maintenanceUntilMs }) => !removed && maintenanceUntilMs > view.wallClockMs);
}

/** An operation may still run after it has removed the host's last member. */
function hostsInOperations({ db }: PlanView): ReadonlySet<HostId> {
  const targets = [...db.operations.values()].flatMap(({ steps }) => steps.flatMap((step) => step.targets));
  return new Set(targets.map(({ hostId }) => hostId));
}

function zoneOf({ labels }: HostRecord): string {
  return labels["zone"] ?? "";
}
