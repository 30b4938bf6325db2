/**
 * Validates the answer of a planner module, the operator's own code that chooses the hosts for shards. One invalid
 * placement means a bug, so the whole answer is refused.
 */
import type { ManagedShard, PlannerInput } from "../../../shared/client/masters/index.js";
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { ShardPlacement } from "../../../shared/types/placement.js";

const REASON = /^[^\p{Cc}\p{Cf}\p{Cs}]{0,200}$/u;

/**
 * Validates the placements that the operator's planner module has returned, and returns those that differ from the
 * current state. Throws an Error that names the first invalid value.
 */
export function* checkPlannerAnswer(answer: unknown, input: PlannerInput): SteppedComputation<ShardPlacement[]> {
  if (!Array.isArray(answer)) return wrong("the answer", answer, "an array of placements");
  const hostIds = new Set(input.hosts.map(({ hostId }) => hostId));
  const unnamed = new Map<unknown, ManagedShard>(input.shards.map((shard) => [shard.shardId, shard]));
  const open: ShardPlacement[] = [];
  for (const [i, item] of answer.entries()) {
    yield;
    if (typeof item !== "object" || item === null) return wrong(`placement ${i}`, item, "an object");
    const { shardId, ...fields }: Record<string, unknown> = item;
    const shard = unnamed.get(shardId) ?? wrong("shardId", shardId, "a shard of the input, and each one once");
    unnamed.delete(shardId);
    const placement = placementOf(shard.shardId, fields, hostIds);
    if (!isReached(shard, placement)) open.push(placement);
  }
  return open;
}

function placementOf(shardId: number, fields: Record<string, unknown>, hostIds: ReadonlySet<string>): ShardPlacement {
  const { voters, nonVoters, witnesses, leader, reason = "", ...others } = fields;
  const of = `of shard ${shardId}`;
  const [other] = Object.keys(others);
  if (other !== undefined) wrong(`a field ${of}`, other, "voters, nonVoters, witnesses, leader or reason");
  if (typeof reason !== "string" || !REASON.test(reason)) {
    wrong(`reason ${of}`, reason, "at most 200 printable characters");
  }
  const host = (value: unknown): string =>
    typeof value === "string" && hostIds.has(value) ? value : wrong(`a host ${of}`, value, "a hostId of the input");
  const hosts = (name: string, value: unknown): string[] | undefined => {
    if (value === undefined) return undefined;
    return Array.isArray(value) ? Array.from(value, host) : wrong(`${name} ${of}`, value, "an array of host ids");
  };
  const lists = {
    voters: hosts("voters", voters),
    nonVoters: hosts("nonVoters", nonVoters),
    witnesses: hosts("witnesses", witnesses),
  };
  const twice = Object.values(lists)
    .flatMap((list) => list ?? [])
    .find((hostId, i, all) => all.indexOf(hostId) < i);
  if (twice !== undefined) wrong(`the host of two members ${of}`, twice, "a different host for each");
  return { shardId, ...lists, leader: leader === undefined ? undefined : host(leader), reason };
}

function isReached({ replicas }: ManagedShard, { voters, nonVoters, witnesses, leader }: ShardPlacement): boolean {
  const areOn = (role: string, hostIds: readonly string[] | undefined): boolean => {
    if (hostIds === undefined) return true;
    const members = replicas.filter((replica) => replica.role === role);
    return members.length === hostIds.length && members.every(({ hostId }) => hostIds.includes(hostId));
  };
  const leads = leader === undefined || replicas.some(({ hostId, isLeader }) => isLeader && hostId === leader);
  return leads && areOn("voter", voters) && areOn("nonVoting", nonVoters) && areOn("witness", witnesses);
}

function wrong(name: string, value: unknown, expected: string): never {
  throw new Error(`${name} is ${String(JSON.stringify(value)).slice(0, 60)}, expected ${expected}`);
}
