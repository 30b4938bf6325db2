/**
 * Operator commands that put hosts into maintenance, drain them, remove them, or declare them lost.
 *
 * The effects of each command are first evaluated, using the rules by which the masters plan repairs and moves. A
 * command that would cost a shard its quorum, or that could never finish, is refused unless it is forced. A dry run
 * only returns the result of this evaluation.
 */

import type { Env } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import type { SteppedComputation } from "../../shared/scheduling/sliced.js";
import { pluralize } from "../../shared/text/count.js";
import { riskLines } from "../../shared/text/refusal.js";
import type { HostId } from "../../shared/types/ids.js";
import type { Received } from "../../shared/wire/index.js";
import type { HostRecord, MasterCommand } from "../db/index.js";
import type { Master } from "../loop/index.js";
import { type DrainForecast, forecastDrain, forecastQuorumLoss, mayLackReports, type PlanView } from "../plan/index.js";
import { toHostMessages } from "../views/views.js";
import { formatAuditReason, formatCountWithReasons } from "./audit.js";

const HOSTS_MAX = 1_000;
const MAINTENANCE_MAX_MS = 7 * 24 * 3_600_000;
const LINES_MAX = 50;
const REPORTS_MISSING =
  "warning: the leading master is new and still waits for reports, so this forecast may count running replicas as down";

/** What the handler of an admin request gets: the leading master, and its view of the deployment. */
export interface AdminContext {
  readonly env: Env;
  readonly master: Master;
  readonly view: PlanView;
}

interface HostChange {
  readonly commands: readonly MasterCommand[];
  readonly plan: readonly string[];
  /** Describes the risk that causes the request to be refused unless it is forced. Empty if the request is safe. */
  readonly against: string;
}

type Chosen = readonly HostRecord[];

/**
 * Puts hosts into maintenance, drains them, removes them, or returns them to normal use. Rejects with
 * DL_ERR_INVALID_ARGUMENT, DL_ERR_HOST_NOT_FOUND, DL_ERR_HOST_REMOVED, DL_ERR_UNSAFE or DL_ERR_WARMING_UP.
 */
export async function setHostState(context: AdminContext, request: Received.SetHostStateRequest) {
  const given = request.hostId === "" ? request.hostIds : [request.hostId, ...request.hostIds];
  const hosts = resolveHostRecords(context.view, given);
  if (Object.keys(request.labels).length > 0)
    throw invalidArgument("labels cannot be set by this request: set them in the host's configuration");
  const { commands, plan, against } = await context.master.slicer.run(changeOf(context, request, hosts), "urgent");
  // A drain directly after `master replace` must not fail only because reports are missing, so the error is one that
  // clients retry. A removal is refused because members are placed on the host, which no report can change.
  const isUncertain = against !== "" && mayLackReports(context.view) && request.wanted !== "removed";
  if (against !== "" && !request.force && !request.dryRun) {
    if (isUncertain) throw new OpError("DL_ERR_WARMING_UP", `based on the reports so far, ${against}`);
    throw new OpError("DL_ERR_UNSAFE", against);
  }
  if (!request.dryRun) await give(context, commands);
  const lines = isUncertain ? [REPORTS_MISSING, ...plan] : [...plan];
  lines.push(...riskLines(against, request.force));
  const view = context.master.loop.view() ?? context.view;
  const shown = toHostMessages(view, hosts);
  return { host: shown[0] ?? {}, hosts: shown, plan: lines };
}

async function give({ master }: AdminContext, commands: readonly MasterCommand[]): Promise<void> {
  for (const command of commands) await master.store.commit(command);
  master.loop.poke();
}

/**
 * Looks up the masters' records of these hosts. Throws if a host is unknown or removed, or if `hostIds` is empty or
 * names too many hosts.
 */
export function resolveHostRecords(view: PlanView, hostIds: readonly string[]): Chosen {
  const unique = [...new Set(hostIds)];
  if (unique.length === 0 || unique.length > HOSTS_MAX) {
    throw invalidArgument(`${unique.length} hosts are named, expected 1 to ${HOSTS_MAX}`);
  }
  return unique.map((hostId) => {
    const host = view.db.hosts.get(hostId);
    if (host === undefined) throw new OpError("DL_ERR_HOST_NOT_FOUND", hostId);
    if (host.removed) throw new OpError("DL_ERR_HOST_REMOVED", hostId);
    return host;
  });
}

function* changeOf(
  context: AdminContext,
  request: Received.SetHostStateRequest,
  hosts: Chosen,
): SteppedComputation<HostChange> {
  switch (request.wanted) {
    case "none":
      return backInUse(context, request, hosts);
    case "maintenance":
      return yield* maintenance(context, request, hosts);
    case "draining":
      return yield* drain(context, request, hosts);
    case "removed":
      return yield* removal(context, request, hosts);
    default:
      throw invalidArgument(
        `wanted is ${JSON.stringify(request.wanted)}, expected none, maintenance, draining or removed`,
      );
  }
}

function backInUse({ env }: AdminContext, request: Received.SetHostStateRequest, hosts: Chosen): HostChange {
  const reason = formatAuditReason(request);
  const atMs = env.wallClockMs();
  const drained = hosts.filter((h) => h.draining).map((h) => h.hostId);
  const kept = hosts.filter((h) => h.maintenanceUntilMs > 0);
  const commands: MasterCommand[] = kept.map(({ hostId }) => {
    return { kind: "setMaintenance", hostId, untilMs: 0, reason, atMs };
  });
  if (drained.length > 0) commands.push({ kind: "drainHosts", hostIds: drained, draining: false, reason, atMs });
  const plan = [
    ...drained.map((hostId) => `${hostId} is no longer draining; moved replicas do not return`),
    ...kept.map(({ hostId }) => `maintenance of ${hostId} ends`),
  ];
  return { commands, plan, against: "" };
}

function* maintenance(
  { env, view }: AdminContext,
  request: Received.SetHostStateRequest,
  hosts: Chosen,
): SteppedComputation<HostChange> {
  const { durationMs } = request;
  if (durationMs < 1 || durationMs > MAINTENANCE_MAX_MS) {
    throw invalidArgument(`duration_ms is ${durationMs}, expected 1 to ${MAINTENANCE_MAX_MS}`);
  }
  const reason = formatAuditReason(request);
  const atMs = env.wallClockMs();
  const untilMs = Math.round(atMs + durationMs);
  const away = [...hosts.map((h) => h.hostId), ...inMaintenance(view)];
  const lost = yield* forecastQuorumLoss(view, view.detector.effectiveMs, away);
  const time = `${Math.round(durationMs / 1_000)} s`;
  const commands = hosts.map(({ hostId }): MasterCommand => {
    return { kind: "setMaintenance", hostId, untilMs, reason, atMs };
  });
  const plan = hosts.map(({ hostId }) => `${hostId}: leaders move away; its replicas are not replaced for ${time}`);
  const against =
    lost.length === 0 ? "" : `without these hosts ${formatCountWithReasons(lost, "shard")} would have no quorum`;
  return { commands, plan, against };
}

function inMaintenance(view: PlanView): HostId[] {
  const now = [...view.db.hosts.values()].filter((h) => !h.removed && h.maintenanceUntilMs > view.wallClockMs);
  return now.map((h) => h.hostId);
}

function* drain(
  { env, view }: AdminContext,
  request: Received.SetHostStateRequest,
  hosts: Chosen,
): SteppedComputation<HostChange> {
  const hostIds = hosts.map((h) => h.hostId);
  const reason = formatAuditReason(request);
  const all = [...new Set([...hostIds, ...[...view.db.hosts.values()].filter(isDraining).map((h) => h.hostId)])];
  const forecast = yield* forecastDrain(view, view.detector.effectiveMs, all);
  const commands: MasterCommand[] = [{ kind: "drainHosts", hostIds, draining: true, reason, atMs: env.wallClockMs() }];
  const plan = drainLines(forecast);
  if (view.db.scheduler.paused) plan.push("warning: the scheduler is paused, so no member leaves until it is resumed");
  return { commands, plan, against: againstDrain(forecast) };
}

function isDraining(host: HostRecord): boolean {
  return host.draining && !host.removed;
}

function drainLines({ members, arrivals, crowded, blocked, delayed }: DrainForecast): string[] {
  const lines = [`${pluralize(members, "member leaves", "members leave")}, ${blocked.length} of them cannot`];
  for (const [hostId, { replicas, bytes }] of [...arrivals].sort((a, b) => b[1].replicas - a[1].replicas)) {
    lines.push(`${hostId} takes ${replicas}, about ${Math.ceil(bytes / 1_000_000)} MB`);
  }
  if (crowded.length > 0)
    lines.push(`${pluralize(crowded.length, "shard is", "shards are")} spread worse afterwards: ${short(crowded)}`);
  for (const { shardId, text } of blocked.slice(0, LINES_MAX)) lines.push(`shard ${shardId} stays: ${text}`);
  for (const { shardId, text } of delayed.slice(0, LINES_MAX)) lines.push(`shard ${shardId} leaves later: ${text}`);
  return lines;
}

function short(ids: readonly number[]): string {
  return ids.length > 10 ? `${ids.slice(0, 10).join(", ")}, …` : ids.join(", ");
}

function againstDrain({ blocked, short: full }: DrainForecast): string {
  const texts: string[] = [];
  if (blocked.length > 0) texts.push(`${formatCountWithReasons(blocked, "member")} could not leave`);
  if (full.size > 0) texts.push(`the disk of ${[...full].join(", ")} would not have enough free space`);
  return texts.join("; ");
}

function* removal(
  { env, view }: AdminContext,
  request: Received.SetHostStateRequest,
  hosts: Chosen,
): SteppedComputation<HostChange> {
  const reason = formatAuditReason(request);
  const atMs = env.wallClockMs();
  const commands = hosts.map(({ hostId }): MasterCommand => ({ kind: "removeHost", hostId, reason, atMs }));
  const plan: string[] = [];
  const against: string[] = [];
  for (const { hostId } of hosts) {
    const members = view.db.placedCounts.get(hostId) ?? 0;
    const seen = view.detector.hosts.get(hostId);
    const heard = seen?.fresh === true || seen?.apiProbe?.kind === "answered";
    plan.push(
      `${hostId} is removed permanently${members === 0 ? "" : `; ${pluralize(members, "member on it counts", "members on it count")} as lost`}`,
    );
    if (members === 0) continue;
    against.push(
      `${pluralize(members, "member is", "members are")} on ${hostId}${heard ? ", which is running: drain it first" : ""}`,
    );
  }
  const lost = yield* forecastQuorumLoss(
    view,
    view.detector.effectiveMs,
    hosts.map((h) => h.hostId),
  );
  if (lost.length > 0) against.push(`${formatCountWithReasons(lost, "shard")} would have no quorum`);
  return { commands, plan, against: against.join("; ") };
}

/**
 * Declares hosts as lost, or undoes that declaration. Hosts can be declared lost only if each of them is disconnected
 * or down. Otherwise the call rejects with DL_ERR_REJECTED.
 */
export async function acknowledgeLoss(context: AdminContext, request: Received.AcknowledgeLossRequest) {
  const { env, view, master } = context;
  const hosts = resolveHostRecords(view, request.hostIds);
  for (const { hostId } of request.undo ? [] : hosts) {
    const host = view.detector.hosts.get(hostId);
    if (host?.liveness === "disconnected" || host?.liveness === "down") continue;
    throw new OpError(
      "DL_ERR_REJECTED",
      `${hostId} is ${host?.state ?? "Unknown"}, expected a host that has been silent for a long time`,
    );
  }
  const hostIds = hosts.map((h) => h.hostId);
  const [reason, atMs] = [formatAuditReason(request), env.wallClockMs()];
  await give(context, [{ kind: "acknowledgeLoss", hostIds, acknowledged: !request.undo, reason, atMs }]);
  return { hosts: toHostMessages(master.loop.view() ?? view, hosts) };
}
