/** What `status` says about heaps: those that are nearly full, repairs without room, and the loss of a machine. */
import type { HostId } from "../../shared/types/ids.js";
import type { HostRecord } from "../db/index.js";
import { PlanContext } from "./context.js";
import { heapShare, heapWarning } from "./placement/heap-room.js";
import { NO_HEAP, whyNot } from "./placement/placement.js";
import type { Plan, PlanView } from "./types.js";

const NAMED_MAX = 5;
/** The loss of this many machines is tried: of those with the most data. */
const TRIED_MAX = 8;
const REMEDY = "add a host, or raise --max-old-space-size";

export function heapNotes(view: PlanView, plan: Plan): string[] {
  const ctx = new PlanContext(view, view.detector.effectiveMs, 0);
  const shareOf = ({ hostId }: HostRecord): number => heapShare(view.image.report(hostId)?.load);
  const hosts = ctx.hosts.filter(({ hostId }) => ctx.current.has(hostId)).sort((a, b) => shareOf(a) - shareOf(b));
  const warned = hosts.toReversed().flatMap(({ hostId }) => {
    const warning = heapWarning(view.image.report(hostId)?.load);
    return warning === "" ? [] : `host ${hostId}: ${warning}`;
  });
  const notes = warned.slice(0, NAMED_MAX);
  if (warned.length > NAMED_MAX) notes.push(`and ${warned.length - NAMED_MAX} more; see drumline host list`);
  const waiting = plan.shards.filter(({ lacksHeap }) => lacksHeap === true).length;
  const shards = waiting === 1 ? "1 shard" : `${waiting} shards`;
  if (waiting > 0) return [...notes, `no host has room in its heap for the replicas that ${shards} lack: ${REMEDY}`];
  const needed = fullestMachines(view, hosts).find((lost) => !canTakeOver(view, lost, hosts));
  if (needed === undefined) return notes;
  const what = `if the machine of host ${needed[0]} is lost, the others have no room in their heaps for its replicas`;
  return [...notes, `${what}: ${REMEDY}`];
}

/** The hosts of each machine. A host without the label `machine` is a machine of its own. */
function fullestMachines({ image }: PlanView, hosts: readonly HostRecord[]): (readonly HostId[])[] {
  const machines = new Map<string, { readonly hostIds: HostId[]; bytes: number }>();
  for (const { hostId, labels } of hosts) {
    const name = labels["machine"] || hostId;
    const machine = machines.get(name) ?? { hostIds: [], bytes: 0 };
    machine.hostIds.push(hostId);
    machine.bytes += image.report(hostId)?.load.heapDataBytes ?? 0;
    machines.set(name, machine);
  }
  const fullest = [...machines.values()].filter(({ bytes }) => bytes > 0).sort((a, b) => b.bytes - a.bytes);
  return fullest.slice(0, TRIED_MAX).map(({ hostIds }) => hostIds);
}

/** False if only heaps keep a replica of the lost hosts from finding a place. `hosts`: the emptiest first. */
function canTakeOver(view: PlanView, lost: readonly HostId[], hosts: readonly HostRecord[]): boolean {
  const ctx = new PlanContext(view, view.detector.effectiveMs, 0);
  const others = hosts.filter(({ hostId }) => !lost.includes(hostId));
  for (const { shardId, role } of lost.flatMap((hostId) => [...view.image.replicasOn(hostId)])) {
    const shard = view.db.shards.get(shardId);
    if (shard === undefined || role === "witness" || ctx.heapBytesOf(shardId) === 0) continue;
    const taken = new Set(view.image.replicasOf(shardId).map(({ hostId }) => hostId));
    const staying = [...taken].filter((hostId) => !lost.includes(hostId));
    const request = { role, shardId, spec: shard.spec, taken, staying, avoid: "", limited: false };
    const to = others.find((host) => whyNot(ctx, host, request) === undefined);
    if (to !== undefined) ctx.noteHeap(shardId, to.hostId);
    else if (others.some((host) => whyNot(ctx, host, request) === NO_HEAP)) return false;
  }
  return true;
}
