/**
 * Plans a new membership from the tokens of the surviving replicas. A token describes the end of one replica's log, and
 * an operator carries the token to the other hosts. Invariant: a plan depends only on the tokens and the members, not
 * on their order or on the host, so every host computes the same plan or the same refusal.
 */

import type { Crc32 } from "../../shared/codec/crc32.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import type { Index, ReplicaId, ShardId, Target, Term } from "../../shared/types/ids.js";
import { NO_MEMBERS, normalizedTarget } from "../../shared/types/membership.js";
import { isQuorum } from "../../shared/types/quorum.js";
import { checkMembers, checkMemberTarget } from "../api/index.js";

/** A replica that still has its data: where its log ends, and the shard's membership at that point. */
export interface SurvivingReplicaLogState {
  readonly replicaId: ReplicaId;
  readonly lineage: number;
  readonly lastTerm: Term;
  readonly lastIndex: Index;
  /** The highest replica id that the shard has used. */
  readonly highestId: ReplicaId;
  /** Voters and witnesses. */
  readonly votingIds: readonly ReplicaId[];
}

/** The shard and deployment for which a survivor's token is valid. The token's checksum covers both. */
export interface SurvivorTokenScope {
  readonly deploymentId: number;
  readonly shardId: ShardId;
  readonly crc32: Crc32;
}

/**
 * The new membership of a shard that is recovered from its surviving replicas, as `planRecoveryMembership` computes it.
 */
export interface RecoveryMembershipPlan {
  /** The survivor with the most complete log. It has every acknowledged write that any survivor has. */
  readonly source: SurvivingReplicaLogState;
  /**
   * Maps each survivor's current replica id to its new id. Only the source keeps its id. The other survivors start
   * again with an empty log and no record of their votes, so under their old ids they could vote twice in a term.
   */
  readonly newIds: ReadonlyMap<ReplicaId, ReplicaId>;
  /** All members, under their new ids. */
  readonly members: ReadonlyMap<ReplicaId, Target>;
  readonly hasQuorum: boolean;
}

/** Encodes a survivor as a token: a string with a checksum, which the operator copies to the other hosts. */
export function encodeSurvivorToken(
  survivor: SurvivingReplicaLogState,
  { deploymentId, shardId, crc32 }: SurvivorTokenScope,
): string {
  const { replicaId, lineage, lastTerm, lastIndex, highestId, votingIds } = survivor;
  const text = [replicaId, lineage, lastTerm, lastIndex, highestId, ...votingIds].join(".");
  const checksum = crc32(new TextEncoder().encode(`${deploymentId}.${shardId}.${text}`));
  return `${text}-${checksum.toString(16)}`;
}

/**
 * The inverse of `encodeSurvivorToken`. Throws DL_ERR_INVALID_ARGUMENT if the token is damaged, or is not valid in
 * `scope`.
 */
export function parseSurvivorToken(token: string, scope: SurvivorTokenScope): SurvivingReplicaLogState {
  const numbers = (String(token).match(/\d+(?=[.-])/g) ?? []).map(Number);
  const [replicaId = 0, lineage = 0, lastTerm = 0, lastIndex = 0, highestId = 0, ...votingIds] = numbers;
  const survivor = { replicaId, lineage, lastTerm, lastIndex, highestId, votingIds };
  if (encodeSurvivorToken(survivor, scope) === token) return survivor;
  const expected = `a token of shard ${scope.shardId} of this deployment: copy it again from its host`;
  throw invalidArgument(`survivors has ${JSON.stringify(token)}, expected ${expected}`);
}

/**
 * Chooses the survivor with the most complete log, and assigns new ids to the others. `wanted` lists the future
 * members, with the survivors under their current ids.
 */
export function planRecoveryMembership(
  survivors: readonly SurvivingReplicaLogState[],
  wanted: ReadonlyMap<ReplicaId, Target>,
): RecoveryMembershipPlan {
  const [source, ...others] = [...survivors].sort(
    (a, b) =>
      b.lineage - a.lineage || b.lastTerm - a.lastTerm || b.lastIndex - a.lastIndex || a.replicaId - b.replicaId,
  );
  if (source === undefined) throw invalidArgument("survivors is empty, expected the token of each surviving replica");
  const outdated = others.find(({ lineage }) => lineage !== source.lineage);
  if (outdated !== undefined) {
    const what = `replica ${outdated.replicaId} missed a recovery of the shard, so its log cannot be compared`;
    throw invalidArgument(`${what}: leave it out, or repeat that recovery with its tokens`);
  }
  const ids = survivors.map(({ replicaId }) => replicaId).sort((a, b) => a - b);
  const highestId = Math.max(...survivors.map((survivor) => survivor.highestId));
  checkWanted(wanted, ids, highestId);
  let lastId = Math.max(highestId, ...wanted.keys());
  const newIds = new Map(ids.map((id) => [id, id === source.replicaId ? id : ++lastId]));
  const members = new Map([...wanted].map(([id, target]) => [newIds.get(id) ?? id, target]));
  checkMembers("members", members);
  // A token has no joint pair, because only masters begin one, and their shards are recovered in another way.
  const voting = { voters: new Map(source.votingIds.map((id) => [id, ""])), witnesses: NO_MEMBERS };
  return { source, newIds, members, hasQuorum: isQuorum(voting, (id) => newIds.has(id)) };
}

function checkWanted(wanted: ReadonlyMap<ReplicaId, Target>, ids: readonly ReplicaId[], highestId: ReplicaId): void {
  checkMembers("members", wanted);
  for (const [i, id] of ids.entries()) {
    if (ids.indexOf(id) !== i) throw invalidArgument(`survivors has replica ${id} twice, expected one token of each`);
    if (!wanted.has(id))
      throw invalidArgument(`members lacks the survivor ${id}: add it, and remove it when the shard runs`);
  }
  const targets = new Set<Target>();
  for (const [id, target] of wanted) {
    checkMemberTarget(target);
    if (targets.has(normalizedTarget(target)))
      throw invalidArgument(`members has ${target} twice, expected one replica per host`);
    targets.add(normalizedTarget(target));
    if (id > highestId || ids.includes(id)) continue;
    throw invalidArgument(
      `survivors lacks replica ${id}: add its token, or if its data is lost, use an id above ${highestId}`,
    );
  }
}
