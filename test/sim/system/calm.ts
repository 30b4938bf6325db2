/**
 * Conditions that must hold some time after all faults have ended: V1 every shard is as specified; V2 then nothing more
 * is done; V3 this also holds when a host is gone permanently; V4 no leftover replicas; V5 no more replicas moved than
 * necessary; V6 no acknowledged write is lost; V7 every operation has ended; V10 every shard takes writes, and no host
 * with a member has a full disk. V9, that every slot has a shard that serves again, is in keyspace.ts. V8, for shards
 * that lost their quorum of data, is in scenarios.long.test.ts.
 */

import type { ShardRecord, ShardSpec } from "../../../master/db/index.js";
import { usesPlannerModule } from "../../../master/plan/index.js";
import type { HostId, ReplicaId, ShardId } from "../../../shared/types/ids.js";
import { membersOf } from "../../../shared/types/membership.js";
import { type Ledger, textOf } from "./ledger.js";
import type { SimSystem } from "./system.js";

export interface CalmSight {
  readonly system: SimSystem;
  readonly ledger: Ledger;
}

/** Shards as recorded by the leading master; undefined if no master leads. */
export function records({ system }: CalmSight): readonly ShardRecord[] | undefined {
  const leader = system.leader();
  return leader === undefined ? undefined : [...leader.master.store.view().shards.values()];
}

/** V1, V3: why the system is not yet as specified; "" if it is. */
export function whyNotWhole(sight: CalmSight): string {
  const shards = records(sight);
  if (shards === undefined) return "V1: no master leads";
  for (const shard of shards) {
    const why = shard.tombstone ? "" : whyShardNotWhole(sight, shard);
    if (why !== "") return `V1: shard ${shard.shardId}: ${why}`;
  }
  return "";
}

function whyShardNotWhole(
  { system, ledger }: CalmSight,
  { shardId, spec, operationId, confirmed }: ShardRecord,
): string {
  const m = ledger.newest(shardId);
  if (m === undefined) return "it does not exist";
  if (operationId !== 0) return `operation ${operationId} goes on`;
  if (confirmed?.configChangeIndex !== m.configChangeIndex) return "its membership is not confirmed";
  if (m.voters.size !== spec.voters) return `${m.voters.size} voters, wanted ${spec.voters}: ${textOf(m)}`;
  if (m.nonVotings.size !== spec.nonVotings) return `${m.nonVotings.size} non-voting members: ${textOf(m)}`;
  if (m.witnesses.size !== spec.witnesses) return `${m.witnesses.size} witnesses: ${textOf(m)}`;
  let leaders = 0;
  for (const [replicaId, hostId] of membersOf(m)) {
    const stats = ledger.stats(hostId, shardId, replicaId);
    if (stats === undefined) return `replica ${replicaId} does not run on ${hostId}`;
    if (stats.lastIndex < ledger.commitBefore(shardId, 0)) return `replica ${replicaId} lags`;
    if (stats.waiting !== "") return `replica ${replicaId} is ${stats.waiting}`;
    if (system.host(hostId)?.getShardInfo(shardId, { skipStateHash: true }).catchingUp === true)
      return `replica ${replicaId} is catching up`;
    if (stats.state === "leader") leaders += 1;
  }
  if (leaders !== 1) return `${leaders} leaders`;
  return badlySpread(system, spec, [...m.voters.values(), ...m.witnesses.values()]);
}

/** Reports voters and witnesses that share a zone although another zone has none, and a running, undrained host. */
function badlySpread(system: SimSystem, spec: ShardSpec, hosts: readonly HostId[]): string {
  // Only balancing moves replicas to a better zone; without it the initial placement may remain.
  if (usesPlannerModule(spec) || system.options.zones === 0 || !system.options.balance) return "";
  const known = system.leader()?.master.store.view().hosts;
  const up = system.hostMachines
    .filter(({ host, number }) => host !== undefined && known?.get(system.hostIdOf(number))?.draining !== true)
    .map(({ number }) => system.zoneOf(number));
  const used = hosts.map((hostId) => system.zoneOf(system.numberOf(hostId)));
  const possible = Math.min(hosts.length, new Set(up).size);
  return new Set(used).size < possible ? `zones ${used.join(" ")}, living hosts in ${up.join(" ")}` : "";
}

/** Why the shard refuses writes for lack of free space; "" if it does not, or has no leader. */
export function whyRefusesWrites({ system, ledger }: CalmSight, shardId: ShardId): string {
  const m = ledger.newest(shardId);
  const leader = ledger.leaderOf(shardId);
  if (m === undefined || leader === undefined) return "";
  for (const hostId of [...m.voters.values(), ...m.nonVotings.values()]) {
    const [host, number] = [system.host(hostId), system.numberOf(hostId)];
    if (host?.capacity.heap.use().heapFull === true) return `the heap of host ${number} is full`;
    const info = number === leader ? host?.getNodeHostInfo({ skipLogInfo: true, skipStateHash: true }) : undefined;
    // The shards of this simulator write on the reserve of a disk, until its log is full.
    if (info?.clusterInfo.find((row) => row.shardId === shardId)?.refusal?.cause === "disk")
      return `the disk of its leader's host ${number} is full`;
  }
  return "";
}

function hasFullDisk(system: SimSystem, hostId: HostId): boolean {
  return system.host(hostId)?.getNodeHostInfo({ skipLogInfo: true, skipStateHash: true }).diskFull === true;
}

/** V10: a shard that refuses writes, or has a member on a full disk; "" if there is none. */
export function whyLacksSpace(sight: CalmSight): string {
  if (sight.system.sizes === undefined) return "";
  for (const { shardId, tombstone, confirmed } of records(sight) ?? []) {
    if (tombstone || confirmed === undefined) continue;
    const isOnFull = [...membersOf(confirmed)].some(([, hostId]) => hasFullDisk(sight.system, hostId));
    const why = whyRefusesWrites(sight, shardId) || (isOnFull ? "the disk of a member is full" : "");
    if (why !== "") return `V10: shard ${shardId}: ${why}`;
  }
  return "";
}

/** True if the other hosts can take all replicas of this one, in the same zones and without an operator. */
export function canBeRelieved(sight: CalmSight, number: number, gone: number | undefined): boolean {
  const { system } = sight;
  const others = system.hostMachines.filter((other) => other.number !== number && other.number !== gone);
  const fits = ({ spec }: ShardRecord): boolean =>
    !usesPlannerModule(spec) && spec.voters + spec.nonVotings + spec.witnesses <= Math.min(3, others.length);
  const hasMate = others.some((other) => system.zoneOf(other.number) === system.zoneOf(number));
  return hasMate && records(sight)?.every(fits) === true;
}

/** V4: a replica that runs or has data but is not a member; "" if there is none. */
export function leftovers({ system, ledger }: CalmSight, deleted: ReadonlySet<ShardId>): string {
  for (const { number, host } of system.hostMachines) {
    const hostId = system.hostIdOf(number);
    for (const { shardId, replicaId } of host?.getNodeHostInfo().logInfo ?? []) {
      const m = ledger.newest(shardId);
      const member = m !== undefined && [...membersOf(m)].some(([id, at]) => id === replicaId && at === hostId);
      if (!member || deleted.has(shardId)) return `V4: host ${number} holds replica ${replicaId} of shard ${shardId}`;
    }
  }
  return "";
}

/** V7: an operation that is still open; "" if there is none. */
export function openOperations({ system }: CalmSight): string {
  const open = [...(system.leader()?.master.store.view().operations.values() ?? [])];
  const [first] = open;
  return first === undefined ? "" : `V7: operation ${first.operationId} (${first.reason}) is open: ${first.note}`;
}

/**
 * Number of voters of each shard that need a replacement from now on: lost or missing ones, ones being added, and ones
 * on a host that was draining or unhealthy (`leaving`), because masters may act before they learn that this has ended.
 */
export function needed(sight: CalmSight, leaving: ReadonlySet<number | undefined>): ReadonlyMap<ShardId, Need> {
  const { ledger, system } = sight;
  const hosts = system.leader()?.master.store.view().hosts;
  const nextOperationId = system.leader()?.master.store.view().nextOperationId ?? 0;
  const needs = new Map<ShardId, Need>();
  for (const { shardId, operationId, tombstone } of records(sight) ?? []) {
    const m = ledger.newest(shardId);
    if (m === undefined || tombstone) continue;
    const troubled = [...m.voters].filter(([id, hostId]) => {
      const number = system.numberOf(hostId);
      if (leaving.has(number) || hosts?.get(hostId)?.draining === true || system.deadSince.has(number)) return true;
      return ledger.stats(hostId, shardId, id) === undefined;
    });
    const others = [...m.voters.values()].filter((hostId) => troubled.every(([, troubledId]) => troubledId !== hostId));
    const count = troubled.length + (operationId === 0 ? 0 : 1);
    needs.set(shardId, { before: new Set(m.voters.keys()), count, others, nextOperationId });
  }
  return needs;
}

export interface Need {
  readonly before: ReadonlySet<ReplicaId>;
  readonly count: number;
  /** The hosts of the voters that `count` leaves out. */
  readonly others: readonly HostId[];
  readonly nextOperationId: number;
}

/**
 * V5: a shard that got more new voters than it needed for its specified size; "" if there is none. `failing`: the hosts
 * that were failing after the faults had ended. M7 checks that they have earned it.
 */
export function movedTooMuch(
  sight: CalmSight,
  needs: ReadonlyMap<ShardId, Need>,
  failing: ReadonlySet<HostId>,
): string {
  for (const { shardId, spec } of records(sight) ?? []) {
    const need = needs.get(shardId);
    // The last answer of the planner module may outlive the faults.
    if (need === undefined || usesPlannerModule(spec)) continue;
    const onFailing = need.others.filter((hostId) => failing.has(hostId)).length;
    // An admin request that was in flight when the faults ended.
    const requested = (sight.system.leader()?.master.store.view().history ?? []).filter(
      (one) => one.shardId === shardId && one.operationId >= need.nextOperationId && one.reason.includes("requested"),
    );
    const count = need.count + onFailing + requested.length + Math.max(0, spec.voters - need.before.size);
    const fresh = [...(sight.ledger.newest(shardId)?.voters.keys() ?? [])].filter((id) => !need.before.has(id));
    if (fresh.length > count) return `V5: shard ${shardId} got ${fresh.length} new voters, ${count} would do`;
  }
  return "";
}
