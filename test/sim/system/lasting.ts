/**
 * V11, the promise of docs/reference/guarantees.md: a shard that has a quorum of healthy members becomes fully
 * replicated on healthy hosts, in bounded time and with no command, whatever the other hosts keep doing. Progress does
 * not extend the deadline.
 *
 * The manual also says which hosts may keep their replicas. `mustLeave` has those limits, and nothing else is excused.
 */
import { type ShardRecord, stepTargetOf } from "../../../master/db/index.js";
import { describeWaitReasons } from "../../../master/plan/index.js";
import type { HostId, ReplicaId, ShardId } from "../../../shared/types/ids.js";
import { membersOf } from "../../../shared/types/membership.js";
import type { LogEnd } from "../../../shared/types/replica-report.js";
import { survives } from "../../kit/survival.js";
import { type CalmSight, records } from "./calm.js";
import { affectsOnlyBus, type Lasting, type LastingByMachine } from "./lasting-faults.js";
import { textOf } from "./ledger.js";
import type { SimSystem } from "./system.js";

/** Length of the phase before the faults that stay. */
export const LASTING_EVENTS = 5_000;

/** The times of the promise, as multiples of `downAfter`. In the simulator a healthy copy takes less than one. */
const BEGINS_WITHIN = 10;
const PER_FAULTY_TARGET = 4;
const BEHIND_MAX = 2;

export function deadlineMs(sight: CalmSight, faults: LastingByMachine): number {
  const { system } = sight;
  const targets = [...faults].filter(([number, { kind }]) => !system.isMaster(number) && kind !== "dead").length;
  return (BEGINS_WITHIN + PER_FAULTY_TARGET * targets + (records(sight)?.length ?? 0)) * system.timing.downMs;
}

/** Why the time of the promise has not begun: the core is still starting, or a maintenance lasts. "" if it has. */
export function whyNotBegun({ system }: CalmSight, faults: LastingByMachine): string {
  const away = system.cluster.machines.find(({ number }) => !faults.has(number) && system.deadSince.has(number));
  if (away !== undefined) return `V11: machine ${away.number} does not come back`;
  const hosts = [...(system.leader()?.master.store.view().hosts.values() ?? [])];
  if (hosts.length === 0) return "V11: no master leads";
  return hosts.some(({ maintenanceUntilMs }) => maintenanceUntilMs > system.world.nowMs)
    ? "V11: a maintenance lasts"
    : "";
}

/** False if the host serves so much of the time that the masters may leave its replicas there, while they keep up. */
function mustLeave(system: SimSystem, hostId: HostId, fault: Lasting): boolean {
  const { timing, options } = system;
  switch (fault.kind) {
    case "dead":
    case "deaf":
    case "mute":
    case "noPeers":
    case "stalled":
      return true;
    case "crashLoop":
    case "freezes":
    case "flappingLink": {
      const periodMs = fault.wellMs + fault.illMs;
      // The masters learn of a crash from the next report.
      const ageMs = system.leader()?.master.loop.view()?.detector.hosts.get(hostId)?.ageMs ?? 0;
      if (fault.kind === "crashLoop" && periodMs < 1.8 * timing.downMs && ageMs < 2 * timing.downMs) return true;
      const electionTimeoutMs = 6 * options.rttMs;
      return fault.illMs > electionTimeoutMs + 2 * timing.reportIntervalMs && fault.illMs > periodMs / 2;
    }
    default:
      return false;
  }
}

/**
 * True if the shard has a healthy quorum, and there are healthy hosts for all members that it should have. Members
 * whose hosts lack only NATS count towards that quorum, provided that a voter on a healthy host can lead.
 */
export function isPromised(sight: CalmSight, faults: LastingByMachine, shardId: ShardId): boolean {
  const { system, ledger } = sight;
  const db = system.leader()?.master.store.view();
  const shard = db?.shards.get(shardId);
  if (db === undefined || shard === undefined || shard.tombstone) return false;
  const isHealthy = (hostId: HostId): boolean => !faults.has(system.numberOf(hostId));
  const usable = [...db.hosts.values()].filter(({ hostId, draining }) => isHealthy(hostId) && !draining);
  if (usable.length < shard.spec.voters + shard.spec.nonVotings + shard.spec.witnesses) return false;
  if (seemsToCrashHosts(sight, faults, shardId)) return false;
  const m = ledger.newest(shardId);
  if (m === undefined) {
    const able = shard.bootstrap.filter(
      (p) => isHealthy(p.hostId) && db.hosts.get(p.hostId)?.dataSetId === p.dataSetId,
    );
    return 2 * able.length > shard.bootstrap.length;
  }
  const works = (id: ReplicaId, hostId: HostId): boolean =>
    affectsOnlyBus(faults.get(system.numberOf(hostId)))
      ? ledger.stats(hostId, shardId, id) !== undefined
      : isHealthy(hostId) && shard.dataSets.get(id) === system.host(hostId)?.identity.dataSetId;
  const gone = [...membersOf(m)].filter(([id, hostId]) => !works(id, hostId)).map(([id]) => id);
  if (![...m.voters].some(([id, hostId]) => isHealthy(hostId) && !gone.includes(id))) return false;
  return survives(m, gone) && !missedPromotion(sight, shardId, gone) && !isBehindWitness(sight, shardId, gone);
}

/**
 * The documented limit of witnesses: only faulty voters have the newest entries. The shard then has no leader, because
 * a healthy witness knows of those entries, and votes for no healthy voter.
 */
function isBehindWitness({ system, ledger }: CalmSight, shardId: ShardId, gone: readonly ReplicaId[]): boolean {
  const m = ledger.newest(shardId);
  if (m === undefined || ledger.leaderOf(shardId) !== undefined) return false;
  const logEndsOf = (group: ReadonlyMap<ReplicaId, HostId>): LogEnd[] =>
    [...group]
      .filter(([id, hostId]) => !gone.includes(id) && ledger.stats(hostId, shardId, id) !== undefined)
      .map(([, hostId]) => system.host(hostId)?.getShardInfo(shardId).logEnd ?? { term: 0, index: 0 });
  const voters = logEndsOf(m.voters);
  const isAhead = ({ term, index }: LogEnd): boolean =>
    voters.every((end) => (term - end.term || index - end.index) > 0);
  return voters.length > 0 && logEndsOf(m.witnesses).some(isAhead);
}

/**
 * The documented limit of a repair: a voter failed while the shard was one voter short and needed it, and no healthy
 * member has learned that the promotion of the replacement is committed.
 */
function missedPromotion({ ledger }: CalmSight, shardId: ShardId, gone: readonly ReplicaId[]): boolean {
  const [before, now] = [ledger.previous(shardId), ledger.newest(shardId)];
  if (before === undefined || now === undefined) return false;
  if (before.voters.size >= now.voters.size || survives(before, gone)) return false;
  return [...membersOf(now)].every(
    ([id, hostId]) =>
      gone.includes(id) || (ledger.stats(hostId, shardId, id)?.commitIndex ?? 0) < now.configChangeIndex,
  );
}

/** The masters cannot tell a shard that crashes its hosts from one whose hosts have really failed one after the other. */
function seemsToCrashHosts({ system }: CalmSight, faults: LastingByMachine, shardId: ShardId): boolean {
  const status = system.leader()?.master.loop.lastPlan?.shards.find((one) => one.shardId === shardId);
  const blamed = status?.waits.flatMap((wait) => (wait.kind === "crashesFollow" ? wait.hostIds : [])) ?? [];
  const kinds = blamed.map((hostId) => faults.get(system.numberOf(hostId))?.kind);
  return kinds.filter((kind) => kind === "crashLoop" || kind === "crashesInCopies" || kind === "dead").length > 1;
}

/** Why a promised shard is under-replicated; "" if none is. */
export function whyUnderReplicated(sight: CalmSight, faults: LastingByMachine, excused: ReadonlySet<ShardId>): string {
  const shards = records(sight);
  if (shards === undefined) return "V11: no master leads";
  for (const shard of shards.filter(({ shardId }) => !excused.has(shardId))) {
    const why = isPromised(sight, faults, shard.shardId) ? whyShardIsWeak(sight, faults, shard) : "";
    if (why === "") continue;
    const status = sight.system.leader()?.master.loop.lastPlan?.shards.find(({ shardId }) => shardId === shard.shardId);
    return `V11: shard ${shard.shardId}: ${why}; the masters say: ${status?.doing}; ${describeWaitReasons(status?.waits ?? [])}`;
  }
  return "";
}

function whyShardIsWeak({ system, ledger }: CalmSight, faults: LastingByMachine, shard: ShardRecord): string {
  const { shardId, spec, operationId } = shard;
  const m = ledger.newest(shardId);
  if (m === undefined) return "it does not exist";
  // A move behind a slow link may crawl on, because the shard has all its members meanwhile.
  const operation = system.leader()?.master.store.view().operations.get(operationId);
  const target = operation?.kind === "move" ? stepTargetOf(operation, "join") : undefined;
  const ends = target === undefined ? [] : [system.numberOf(target.hostId), ledger.leaderOf(shardId) ?? -1];
  const hasSlowLink = ends.some((number) => faults.get(number)?.kind === "thinLine");
  const crawling = hasSlowLink && m.nonVotings.has(target?.replicaId ?? 0) ? target?.replicaId : undefined;
  if (operationId !== 0 && crawling === undefined) return `operation ${operationId} goes on: ${textOf(m)}`;
  const nonVotings = m.nonVotings.size - Number(crawling !== undefined);
  if (m.voters.size !== spec.voters || nonVotings !== spec.nonVotings || m.witnesses.size !== spec.witnesses)
    return `its members are ${textOf(m)}`;
  for (const [replicaId, hostId] of membersOf(m)) {
    if (replicaId === crawling) continue;
    const fault = faults.get(system.numberOf(hostId));
    // A witness has no state machine that could stall.
    const isImmune = fault?.kind === "stalled" && m.witnesses.has(replicaId);
    if (fault !== undefined && !isImmune && mustLeave(system, hostId, fault))
      return `replica ${replicaId} is on a host with ${fault.kind}`;
    const { appFaults } = system.cluster.machine(system.numberOf(hostId));
    if (appFaults.damagedReplica(shardId) === replicaId) return `replica ${replicaId} is damaged`;
    const stats = ledger.stats(hostId, shardId, replicaId);
    if (stats === undefined) return `replica ${replicaId} does not run on ${hostId}`;
    const floor =
      fault === undefined
        ? ledger.commitBefore(shardId, system.timing.reportIntervalMs)
        : ledger.commitBefore(shardId, BEHIND_MAX * system.timing.downMs) - system.options.catchUpEntries;
    if (stats.durableIndex < floor) return `replica ${replicaId} lags`;
  }
  return ledger.leaderOf(shardId) === undefined ? "it has no leader" : "";
}
