/** The command that begins the move of a replica, for balancing and for admin requests. */
import type { HostRecord, MasterCommand } from "../../db/index.js";
import type { MemberFacts } from "../facts/member-facts.js";
import type { ShardFacts } from "../facts/shard-facts.js";
import { buildReplicaAdditionSteps } from "./repair.js";

interface Move {
  readonly oldMember: MemberFacts;
  readonly host: HostRecord;
  readonly why: string;
  readonly atMs: number;
}

/** Builds the shard 0 command that opens an operation to move `oldMember` to `host`. This function checks nothing. */
export function buildMoveCommand(
  { shard, membership, nonVotings }: ShardFacts,
  { oldMember, host, why, atMs }: Move,
): Extract<MasterCommand, { readonly kind: "openOperation" }> {
  const { shardId, dataSets } = shard;
  const { replicaId, hostId, role } = oldMember;
  // If the target host has a non-voting member, reuse that member, because it has the data already.
  const [member] = nonVotings.filter((one) => one.hostId === host.hostId);
  const place = { replicaId: member?.replicaId ?? 0, hostId: host.hostId, dataSetId: host.dataSetId };
  const kind = role === "voter" ? "move" : role === "nonVoting" ? "addNonVoting" : "addWitness";
  const steps = buildReplicaAdditionSteps(kind, place, { replicaId, hostId, dataSetId: dataSets.get(replicaId) ?? "" });
  const reason = `replica ${replicaId} on ${hostId}: ${why}`;
  const { lineage, configChangeIndex: cci } = membership;
  return { kind: "openOperation", operation: "move", shardId, reason, steps, lineage, cci, atMs };
}
