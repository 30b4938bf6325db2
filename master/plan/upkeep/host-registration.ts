/**
 * Updates the host registry in shard 0 from the hosts' reports: new hosts, addresses, labels, apps, restarts, data
 * sets.
 */
import type { HostId } from "../../../shared/types/ids.js";
import type { HostFacts, HostRecord } from "../../db/index.js";
import type { HostLevelReport } from "../../detect/index.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction } from "../pass/types.js";
import { buildMasterCommandAction } from "../repair/host-requests.js";

export function planHostRegistrations(ctx: PlanContext): PlannedAction[] {
  const { db, reports, wallClockMs } = ctx.view;
  if (db.deploymentId === 0) return [];
  const actions: PlannedAction[] = [...maintenanceEnds(ctx), ...returns(ctx)];
  for (const report of reports.all()) {
    const record = db.hosts.get(report.hostId);
    if (ctx.host(report.hostId)?.fresh !== true || record?.removed === true) continue;
    if (report.deploymentId !== db.deploymentId) continue;
    const host = factsOf(report);
    if (record !== undefined && isSame(record, host)) continue;
    const reason = record === undefined ? `new host ${host.hostId}` : `host ${host.hostId} changed`;
    actions.push(buildMasterCommandAction(0, { kind: "registerHost", host, atMs: wallClockMs }, reason));
  }
  return actions;
}

/**
 * Plans the commands that clear expired maintenances from the host records, so that their end is visible everywhere.
 */
function maintenanceEnds(ctx: PlanContext): PlannedAction[] {
  const { db, wallClockMs: atMs } = ctx.view;
  const actions: PlannedAction[] = [];
  for (const { hostId, maintenanceUntilMs, removed } of db.hosts.values()) {
    if (removed || maintenanceUntilMs === 0 || maintenanceUntilMs > atMs) continue;
    actions.push(
      buildMasterCommandAction(
        0,
        { kind: "setMaintenance", hostId, untilMs: 0, reason: "", atMs },
        `maintenance of ${hostId} ended`,
      ),
    );
  }
  return actions;
}

/**
 * Plans the command that clears the "lost" flag (`acknowledgedAtMs`) of hosts that report again. Outage detection
 * ignores a silent host that has been declared lost. So if the flag stayed set and the host fell silent again, that
 * silence would not count towards an outage.
 */
function returns(ctx: PlanContext): PlannedAction[] {
  const { db, wallClockMs: atMs } = ctx.view;
  const hostIds: HostId[] = [];
  for (const { hostId, acknowledgedAtMs, removed } of db.hosts.values()) {
    if (acknowledgedAtMs > 0 && !removed && ctx.host(hostId)?.fresh === true) hostIds.push(hostId);
  }
  if (hostIds.length === 0) return [];
  const reason = "reporting again";
  return [buildMasterCommandAction(0, { kind: "acknowledgeLoss", hostIds, acknowledged: false, reason, atMs }, reason)];
}

function factsOf(report: HostLevelReport): HostFacts {
  const { hostId, raftAddress, apiAddress, region, labels, reserved, apps, incarnation, dataSetId } = report;
  const facts = { hostId, raftAddress, apiAddress, region, labels, apps, incarnation, dataSetId };
  return reserved !== undefined ? { ...facts, reserved } : facts;
}

function isSame(known: HostRecord, now: HostFacts): boolean {
  return (
    known.dataSetId === now.dataSetId &&
    known.incarnation.counter === now.incarnation.counter &&
    known.incarnation.nonce === now.incarnation.nonce &&
    known.raftAddress === now.raftAddress &&
    known.apiAddress === now.apiAddress &&
    known.region === now.region &&
    known.reserved === now.reserved &&
    sameList(known.apps, now.apps) &&
    sameLabels(known.labels, now.labels)
  );
}

type Labels = Readonly<Record<string, string>>;

function sameLabels(a: Labels, b: Labels): boolean {
  const keys = Object.keys(a);
  return keys.length === Object.keys(b).length && keys.every((key) => Object.hasOwn(b, key) && a[key] === b[key]);
}

function sameList(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((item, i) => item === b[i]);
}
