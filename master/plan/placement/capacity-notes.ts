/**
 * Produces the notes in `status` about disk space and heap: which hosts are nearly full, which repairs lack free space,
 * and whether the other machines could take over the replicas of a lost machine.
 */

import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import { pluralize } from "../../../shared/text/count.js";
import { byteSizeText } from "../../../shared/text/size-text.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import type { HostRecord } from "../../db/index.js";
import type { ReportView } from "../../detect/index.js";
import {
  capacityWarning,
  DISK_RESOURCE,
  HEAP_RESOURCE,
  type HostResource,
  type HostResourceName,
} from "../costs/resources.js";
import { PlanContext } from "../pass/plan-context.js";
import type { Plan, PlanView } from "../pass/types.js";
import { forecastDiskGrowthDuringBackup } from "./backup-growth.js";
import { isLackOfCapacity, whyHostCannotTakeReplica } from "./placement.js";

const NAMED_MAX = 5;
/**
 * The capacity forecast simulates the loss of one machine at a time. It tries this many machines, starting with those
 * that hold the most data.
 */
const TRIED_MAX = 8;
const TEXTS = {
  disk: { one: "on its disk", many: "on their disks", remedy: "add a host, or enlarge the disks" },
  heap: { one: "in its heap", many: "in their heaps", remedy: "add a host, or raise --max-old-space-size" },
};

/** What `status` says about one resource (disk or heap) of all hosts. */
export interface ResourceCapacityStatus {
  readonly lines: string[];
  /** The number of hosts with a warning that the resource is full or nearly full. */
  readonly nearlyFull: number;
  /** True if a repair lacks free space now, or would lack it after the loss of one machine. */
  readonly isShort: boolean;
}

/** What `status` says about the hosts' disk space and about their heap. */
export interface CapacityStatus extends Readonly<Record<HostResourceName, ResourceCapacityStatus>> {
  /** Says whether the data fits on the other machines after the loss of one. Empty if no host has a replica. */
  readonly machineLoss: string;
}

/** The result of simulating the loss of each of the fullest machines. */
interface LossForecast {
  /** For each resource that the other machines would lack, a host of the first such lost machine. */
  readonly short: Map<HostResourceName, HostId>;
  /** The shards whose lost replica no other host could take, even with enough space. */
  readonly unplaceable: Set<ShardId>;
  readonly machines: number;
}

export function* buildCapacityStatus(view: PlanView, plan: Plan): SteppedComputation<CapacityStatus> {
  const ctx = new PlanContext(view);
  const machines = new Set(ctx.hosts.filter(({ hostId }) => view.db.placedCounts.has(hostId)).map(machineOf)).size;
  const loss: LossForecast = { short: new Map(), unplaceable: new Set(), machines };
  const disk = yield* notesOf(ctx, plan, DISK_RESOURCE, loss);
  const heap = yield* notesOf(ctx, plan, HEAP_RESOURCE, loss);
  return { disk, heap, machineLoss: machines === 0 ? "" : lossText(ctx, loss, disk.isShort || heap.isShort) };
}

function lossText({ hosts, current, view }: PlanContext, loss: LossForecast, isShort: boolean): string {
  const { short, unplaceable, machines } = loss;
  const [lost] = short.values();
  const lacking = [...short.keys()].map((name) => (name === "disk" ? "disk space" : "heap")).join(" and ");
  if (lost !== undefined)
    return `the data does not fit after the loss of the machine of host ${lost}: the others lack ${lacking}`;
  if (isShort) return "the data does not fit even now: repairs wait for free space";
  const isUnknown = ({ hostId }: HostRecord): boolean =>
    view.db.placedCounts.has(hostId) && !current.of(hostId)?.load.diskSizeBytes;
  if (hosts.some(isUnknown)) return "not known, because a host with replicas does not report its free space";
  const which = machines > TRIED_MAX ? `any of the ${TRIED_MAX} fullest machines` : "any one machine";
  if (unplaceable.size === 0) return `the data fits on the other machines after the loss of ${which}`;
  const shards = pluralize(unplaceable.size, "shard has", "shards have");
  return `${shards} no spare host for the replica on a lost machine: add a machine that fits the placement rules`;
}

/** A host without the label `machine` counts as its own machine. */
function machineOf({ hostId, labels }: HostRecord): string {
  return labels["machine"] || hostId;
}

/** Returns the warnings for the reply to an admin request that puts new shards on these hosts. */
export function hostCapacityWarnings(reports: ReportView, hostIds: Iterable<HostId>): string[] {
  const lines = [...hostIds].flatMap((hostId) =>
    [DISK_RESOURCE, HEAP_RESOURCE].flatMap(({ name }) =>
      warningLine(reports, hostId, name).map((line) => `warning: ${line}`),
    ),
  );
  return lines.slice(0, NAMED_MAX);
}

function warningLine(reports: ReportView, hostId: HostId, name: HostResourceName): string[] {
  const warning = capacityWarning(name, reports.of(hostId)?.load);
  return warning === "" ? [] : [`host ${hostId}: ${warning}`];
}

function* notesOf(
  ctx: PlanContext,
  plan: Plan,
  resource: HostResource,
  loss: LossForecast,
): SteppedComputation<ResourceCapacityStatus> {
  const { name } = resource;
  const free = new Map(ctx.current.all().map(({ hostId }) => [hostId, ctx.capacity.freeBytes(hostId, resource)]));
  const hosts = ctx.hosts.filter(({ hostId }) => free.has(hostId));
  hosts.sort((a, b) => (free.get(b.hostId) ?? 0) - (free.get(a.hostId) ?? 0) || 0);
  const warned = hosts.toReversed().flatMap(({ hostId }) => {
    const why = plan.unrelieved?.get(hostId);
    return warningLine(ctx.view.reports, hostId, name).map((line) =>
      why ? `${line}; its replicas stay: ${why}` : line,
    );
  });
  const lines = warned.slice(0, NAMED_MAX);
  if (warned.length > NAMED_MAX) lines.push(`and ${warned.length - NAMED_MAX} more; see drumline host list`);
  const shortage = currentShortage(plan, resource) ?? (yield* shortageAfterLoss(ctx, resource, hosts, loss));
  if (shortage !== undefined) lines.push(`${shortage}: ${TEXTS[name].remedy}`);
  if (resource === DISK_RESOURCE) lines.push(...(yield* backupLines(ctx.view, free)));
  return { lines, nearlyFull: warned.length, isShort: shortage !== undefined };
}

function* backupLines(view: PlanView, free: ReadonlyMap<HostId, number>): SteppedComputation<string[]> {
  const lines = [...(yield* forecastDiskGrowthDuringBackup(view))].flatMap(([hostId, bytes]) => {
    const freeBytes = Math.max(0, free.get(hostId) ?? Number.POSITIVE_INFINITY);
    if (bytes <= freeBytes) return [];
    const what = `during a backup, its files may grow by ${byteSizeText(Math.round(bytes))}, but ${byteSizeText(freeBytes)} are free`;
    return `host ${hostId}: ${what}: enlarge the disk, or make backups at a time with fewer writes`;
  });
  return lines.slice(0, NAMED_MAX);
}

/** Describes the repairs that wait for the resource. Returns undefined if there are none. */
function currentShortage(plan: Plan, { name }: HostResource): string | undefined {
  const waiting = plan.shards.filter(({ lacks }) => lacks?.includes(name)).length;
  const shards = waiting === 1 ? "1 shard lacks" : `${waiting} shards lack`;
  return waiting === 0 ? undefined : `no host has free space ${TEXTS[name].one} for the replicas that ${shards}`;
}

/**
 * Describes a shortage of the resource after the loss of one machine, and adds its findings to `loss`. Returns undefined
 * if there is none. `hosts` must be sorted with the emptiest host first.
 */
function* shortageAfterLoss(
  ctx: PlanContext,
  resource: HostResource,
  hosts: readonly HostRecord[],
  loss: LossForecast,
) {
  const { name } = resource;
  for (const lost of fullestMachines(ctx, resource, hosts)) {
    yield;
    const { isShort, unplaceable } = simulateLoss(ctx, resource, lost, hosts);
    for (const shardId of unplaceable) loss.unplaceable.add(shardId);
    if (!isShort) continue;
    loss.short.set(name, lost[0] ?? "");
    return `if the machine of host ${lost[0]} is lost, the others have no free space ${TEXTS[name].many} for its replicas`;
  }
  return undefined;
}

/** Returns the host ids of each of the fullest machines. */
function fullestMachines({ view }: PlanContext, resource: HostResource, hosts: readonly HostRecord[]): HostId[][] {
  const machines = new Map<string, { readonly hostIds: HostId[]; bytes: number }>();
  for (const host of hosts) {
    const { hostId } = host;
    const name = machineOf(host);
    const machine = machines.getOrInsert(name, { hostIds: [], bytes: 0 });
    const load = view.reports.of(hostId)?.load;
    machine.hostIds.push(hostId);
    machine.bytes += (load && resource.gaugeOf(load)?.dataBytes) ?? 0;
  }
  const fullest = [...machines.values()].filter(({ bytes }) => bytes > 0).sort((a, b) => b.bytes - a.bytes);
  return fullest.slice(0, TRIED_MAX).map(({ hostIds }) => hostIds);
}

/**
 * Simulates the loss of the `lost` hosts. `isShort` is true if one of their replicas would find no new host for lack of
 * this resource. `unplaceable` has the shards that would find none for another reason.
 */
function simulateLoss(ctx: PlanContext, { name }: HostResource, lost: readonly HostId[], hosts: readonly HostRecord[]) {
  const { db, reports } = ctx.view;
  const others = hosts.filter(({ hostId }) => !lost.includes(hostId));
  const unplaceable: ShardId[] = [];
  ctx.capacity.forgetAssumed();
  for (const { shardId, replicaId, role } of lost.flatMap((hostId) => [...reports.replicasOn(hostId)])) {
    const shard = db.shards.get(shardId);
    // Skip a replica that has already moved away. Its host still reports it, because its data is kept for a while.
    if (shard?.confirmed?.removed.has(replicaId) === true) continue;
    if (shard === undefined || shard.tombstone || role === "witness") continue;
    const hasData = reports.lastLeaderOf(shardId)?.info.load !== undefined;
    const taken = new Set(reports.replicasOf(shardId).map(({ hostId }) => hostId));
    const voters = [...(shard.confirmed?.voters.values() ?? [])].filter((hostId) => !lost.includes(hostId));
    const staying = voters.map((hostId) => ({ hostId, role: "voter" as const }));
    const request = { role, shardId, spec: shard.spec, taken, staying, avoid: "", limited: false };
    const to = others.find((host) => whyHostCannotTakeReplica(ctx, host, request) === undefined);
    if (to !== undefined) ctx.capacity.assume(to.hostId, shardId);
    else if (hasData && others.some((host) => isLackOfCapacity(whyHostCannotTakeReplica(ctx, host, request), name)))
      return { isShort: true, unplaceable };
    else unplaceable.push(shardId);
  }
  return { isShort: false, unplaceable };
}
