/**
 * Converts the state of masters, hosts and operations into the messages of proto/master.proto. Every state
 * comes with its reason.
 */

import { roundedDurationText } from "../../shared/text/duration.js";
import type { ShownState } from "../../shared/text/state-levels.js";
import type { HostLoad } from "../../shared/types/host-report.js";
import type { HostId } from "../../shared/types/ids.js";
import type { HostRecord, Operation } from "../db/index.js";
import {
  CurrentReports,
  type DetectorHostView,
  type DetectorMode,
  findLoggedHostSilences,
  type HostState,
} from "../detect/index.js";
import {
  capacityWarning,
  countRetiredShardsByHost,
  describeWaitReasons,
  explainFailedTargetHosts,
  explainSlowHosts,
  findReplacementHosts,
  hostFeatureLevelNote,
  msUntilHostRemoval,
  type Plan,
  type PlanView,
} from "../plan/index.js";
import type { LeadingMasterState } from "./leader-state.js";
import { describeOverload } from "./overload-notes.js";
import { NO_BUS_REASON } from "./shard-views.js";

const MODES: Readonly<Record<DetectorMode, ShownState>> = {
  standby: "following",
  warming: "warmingUp",
  normal: "running",
  braked: "running",
  observer: "observeOnly",
};

/** The mode of the masters in one word, with the reason if it is not "running". */
export function masterModeWithReason(
  leading: LeadingMasterState | undefined,
  why: string,
): { readonly mode: string; readonly reason: string } {
  if (leading === undefined) return { mode: MODES.standby, reason: why };
  const { detector, db, observeOnly } = leading.view;
  const { paused, reason } = db.scheduler;
  const reasons = [describeWaitReasons(detector.reasons), observeOnly, paused ? `paused: ${reason}` : ""].filter(
    (r) => r !== "",
  );
  const usual = paused && detector.mayPlan ? "paused" : MODES[detector.mode];
  return { mode: observeOnly !== "" && usual === MODES.normal ? MODES.observer : usual, reason: reasons.join("; ") };
}

/** Returns the number of hosts in each state, keyed by the state's name in lower case. */
export function countHostsByState(view: PlanView): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const record of view.db.hosts.values()) {
    const state = stateOf(view, record);
    counts[state] = (counts[state] ?? 0) + 1;
  }
  return counts;
}

function stateOf({ detector }: PlanView, record: HostRecord): ShownState {
  const state = detector.hosts.get(record.hostId)?.state ?? "Unknown";
  // Without NATS, the detector keeps the last state of each host. Only what an operator has set is still certain.
  const isKnown = detector.connected || state === "Removed" || state === "Maintenance";
  return isKnown ? (state.toLowerCase() as Lowercase<HostState>) : "unknown";
}

/** Returns the admin API's messages for all hosts, sorted by Raft address. */
export function buildHostListReply(view: PlanView) {
  const hosts = toHostMessages(view, [...view.db.hosts.values()]);
  hosts.sort((a, b) => (a.raftAddress < b.raftAddress ? -1 : 1));
  return { hosts, revision: view.db.revision };
}

/**
 * Converts host records for a reply. If `view` has a record of a host, that record is used, because the record in
 * `hosts` may be older.
 */
export function toHostMessages(view: PlanView, hosts: readonly HostRecord[]) {
  const slow = explainSlowHosts(view);
  const successors = findReplacementHosts(view);
  const badTargets = explainFailedTargetHosts(view);
  const noteOf = ({ hostId }: HostRecord): string => {
    const [why, successor] = [slow.get(hostId), successors.get(hostId)];
    if (successor !== undefined) return `host ${successor} has taken its place, so it does not count as missing`;
    if (why !== undefined) return `slow, so its leaders are moved away: ${why}`;
    return badTargets.has(hostId) ? `avoided, because a copy to it has failed: ${badTargets.get(hostId)}` : "";
  };
  const retired = countRetiredShardsByHost(view.db, new CurrentReports(view)).leaders;
  const silences = findLoggedHostSilences(view.db.events);
  return hosts.map((host) =>
    hostOf(view, view.db.hosts.get(host.hostId) ?? host, {
      note: noteOf(host),
      retiredLeaders: retired.get(host.hostId) ?? 0,
      announcedAtMs: silences.get(host.hostId)?.sinceMs,
    }),
  );
}

/**
 * Estimates the remaining time of a drain from its speed so far. `left` is the number of replicas still on the host.
 */
function drainRemainingMs(view: PlanView, { drainingAtMs, drainingFrom }: HostRecord, left: number): number {
  const gone = drainingFrom - left;
  if (gone <= 0 || left === 0) return 0;
  return Math.round(((view.wallClockMs - drainingAtMs) * left) / gone);
}

const NOT_HEARD = { load: undefined, version: "", featureLevel: 0, uptimeMs: 0 };

/**
 * Corrects the last reported load of a silent host. That load is outdated: other hosts lead the host's shards now, and
 * its replicas are being replaced.
 */
function silentLoad({ overload: _, ...load }: HostLoad, members: number): HostLoad {
  return { ...load, replicas: members, leaders: 0, writesPerSecond: 0 };
}

/**
 * Removes the leaders of retired shards from a host's leader count. A shard is retired once it has been split, and then
 * only forwards calls. Balancing does not count these leaders, so the host list would look uneven if its counts
 * included them.
 */
function withoutRetired(load: HostLoad, retiredLeaders: number): HostLoad {
  return { ...load, leaders: Math.max(0, load.leaders - retiredLeaders) };
}

/** Removes the replicas that have left their shards from a host's count. The host keeps them for `zombieHoldMs`. */
function withoutFormerMembers({ db, reports }: PlanView, hostId: HostId, load: HostLoad): HostLoad {
  if (load.replicas <= (db.placedCounts.get(hostId) ?? 0)) return load;
  const former = [...reports.replicasOn(hostId)].filter(({ shardId, replicaId }) =>
    db.shards.get(shardId)?.confirmed?.removed.has(replicaId),
  );
  return { ...load, replicas: Math.max(0, load.replicas - former.length) };
}

/** A host reports the size of its log as used. Operators need to know how full the disk is, whatever has filled it. */
function withWholeDisk(load: HostLoad): HostLoad {
  return { ...load, diskUsedBytes: Math.max(0, load.diskSizeBytes - load.diskFreeBytes) };
}

interface HostExtras {
  readonly note: string;
  readonly retiredLeaders: number;
  /**
   * The wall-clock time at which the event log first announced the host as silent. Undefined if the log has no such
   * event, or if the host has returned since.
   */
  readonly announcedAtMs: number | undefined;
}

/**
 * Returns for how long the host has been silent, using the event log if that shows a longer time. A master measures a
 * silence only from its own start or reconnect, so a host that died last week would otherwise appear to have reported
 * recently.
 */
function silentMsOf(
  { config, wallClockMs }: PlanView,
  seen: DetectorHostView | undefined,
  announcedAtMs: number | undefined,
): number {
  const observedMs = seen?.ageMs ?? 0;
  if (announcedAtMs === undefined || seen?.liveness === "up" || seen?.liveness === "suspect") return observedMs;
  return Math.max(observedMs, wallClockMs - announcedAtMs + config.timing.disconnectedMs);
}

function hostOf(view: PlanView, record: HostRecord, { note, retiredLeaders, announcedAtMs }: HostExtras) {
  const { hostId, raftAddress, apiAddress, region, labels, apps, incarnation, dataSetId } = record;
  const seen = view.detector.hosts.get(hostId);
  const { load: reported, version, featureLevel, uptimeMs = 0 } = view.reports.of(hostId) ?? NOT_HEARD;
  const reserved = record.reserved ?? view.reports.of(hostId)?.reserved ?? "";
  const members = view.db.placedCounts.get(hostId) ?? 0;
  const isCurrent = view.detector.connected && new CurrentReports(view).has(hostId);
  const running = reported && withoutFormerMembers(view, hostId, reported);
  const load = running && (isCurrent ? withoutRetired(running, retiredLeaders) : silentLoad(running, members));
  const inMaintenance = record.maintenanceUntilMs > view.wallClockMs;
  const silentMs = silentMsOf(view, seen, announcedAtMs);
  const removalMs = msUntilHostRemoval(view, hostId);
  const reasons = [
    view.detector.connected ? (seen?.reason ?? "no report since this master began listening") : NO_BUS_REASON,
    silentMs > (seen?.ageMs ?? 0) + view.config.timing.disconnectedMs
      ? `last heard ${roundedDurationText(silentMs)} ago`
      : "",
    note,
    load?.overload === undefined ? "" : `overloaded: ${describeOverload(view, load.overload)}`,
    capacityWarning("disk", load),
    isCurrent ? capacityWarning("heap", load) : "",
    inMaintenance ? record.maintenanceReason : "",
    record.acknowledgedAtMs > 0 ? "counts as lost: a large outage does not wait for it" : "",
    removalMs === undefined ? "" : `will be removed in ${roundedDurationText(removalMs, Math.ceil)} (removeDownAfter)`,
    record.admitted || record.removed ? "" : "not admitted",
    reserved === "" || record.removed ? "" : `reserved for ${reserved}`,
    hostFeatureLevelNote(view, hostId),
  ];
  return {
    hostId,
    raftAddress,
    apiAddress,
    region,
    labels,
    reserved,
    apps,
    state: stateOf(view, record),
    wanted: record.removed ? "removed" : inMaintenance ? "maintenance" : record.draining ? "draining" : "none",
    reason: reasons.filter((r) => r !== "").join("; "),
    incarnation,
    dataSetId,
    silentMs: Math.round(silentMs),
    maintenanceUntilMs: inMaintenance ? record.maintenanceUntilMs : 0,
    members,
    drainedFrom: record.drainingFrom,
    drainRemainingMs: record.draining ? drainRemainingMs(view, record, members) : 0,
    acknowledged: record.acknowledgedAtMs > 0,
    version,
    featureLevel,
    startedAtMs: uptimeMs === 0 ? 0 : Math.round(view.wallClockMs - silentMs - uptimeMs),
    ...(load === undefined ? {} : { load: withWholeDisk(load) }),
  };
}

interface OperationFilter {
  readonly includeFinished: boolean;
  readonly shardId: number;
}

/** Returns the admin API's messages for the operations that match the filter, sorted by id. */
export function buildOperationListReply(view: PlanView, plan: Plan, filter: OperationFilter) {
  const open = [...view.db.operations.values()];
  const all = filter.includeFinished ? [...view.db.history, ...open] : open;
  const chosen = all.filter((op) => filter.shardId === 0 || op.shardId === filter.shardId);
  chosen.sort((a, b) => a.operationId - b.operationId);
  return { operations: chosen.map((op) => operationOf(view, plan, op)) };
}

function operationOf(view: PlanView, plan: Plan, operation: Operation) {
  const { operationId, shardId, kind, reason, state, step } = operation;
  const steps = operation.steps.map((s) => {
    return `${s.kind} ${s.targets.map((t) => `replica ${t.replicaId} on ${t.hostId}`).join(", ")}`.trimEnd();
  });
  const endMs = state === "open" ? view.wallClockMs : operation.updatedAtMs;
  const ageMs = Math.max(0, Math.round(endMs - operation.createdAtMs));
  const history = operation.history.map(({ atMs, text }) => ({ wallClockMs: atMs, text }));
  return {
    operationId,
    shardId,
    kind,
    reason,
    state,
    steps,
    step,
    detail: operationDetailText(plan, operation),
    ageMs,
    history,
  };
}

/** Returns the latest plan's reason why the operation's current step waits, or the reason why the operation ended. */
export function operationDetailText(plan: Plan, operation: Operation): string {
  if (operation.state !== "open") return operation.note;
  const status = plan.shards.find((s) => s.shardId === operation.shardId);
  return describeWaitReasons(status?.waits ?? []) || operation.note;
}
