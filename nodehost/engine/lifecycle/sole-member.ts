/**
 * Recovery after a loss of quorum: writes the log entry that makes one surviving replica the only voter of its shard.
 * Invariant: when a master requests the recovery, the entry is written only if the log still ends where the master saw
 * it end. If the log has grown, the shard has had a quorum again since the master checked.
 */

import type { Env } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import { BlockBuilder, EntryType, sealBlock } from "../../../shared/raft/block.js";
import { encodeConfigChange } from "../../../shared/raft/membership-codec.js";
import type { LogEnd } from "../../../shared/types/control.js";
import type { Target } from "../../../shared/types/ids.js";
import { firstTermOfLineage, type Membership, roleOf } from "../../../shared/types/membership.js";
import type { LogDb, LogUpdate, RecoveredReplica, ReplicaKey } from "../../logdb/port.js";
import { applyConfigChange } from "../../rsm/index.js";
import type { ReplicaDeps } from "../ports/ports.js";
import { appendDurably } from "./start.js";
import { readMembershipAtLogEnd } from "./stopped-membership.js";

/**
 * The state in which a master saw the replica's log when it requested the recovery. The request is valid only if the
 * log is still in this state.
 */
export interface ExpectedLog {
  readonly lineage: number;
  readonly logEnd: LogEnd;
}

/** The log update that makes a replica the only member of its shard, with the membership before and after it. */
export interface SoleMemberUpdate {
  readonly before: Membership;
  readonly after: Membership;
  /** The caller must append this to the log of the replica. */
  readonly update: LogUpdate;
}

/**
 * Creates the log entry that makes a stopped replica the only voter of its shard. Everything in its log counts as
 * committed. The entry is a membership change that removes all other members permanently and raises the lineage by one.
 * `target` is the new address of the replica, or "" to keep its address. Rejects with DL_ERR_REJECTED if the replica
 * cannot continue alone.
 */
export async function buildSoleMemberUpdate(
  logDb: LogDb,
  crc32: Env["crc32"],
  replica: RecoveredReplica,
  target: Target,
): Promise<SoleMemberUpdate> {
  const { shardId, replicaId, hardState, last } = replica;
  const before = await readMembershipAtLogEnd(logDb, replica);
  checkSurvivor(before, replicaId, target);
  const expectedConfigChangeIndex = before.configChangeIndex;
  const change = { kind: "shrink", replicaId, target, expectedConfigChangeIndex, bootstrap: false } as const;
  const index = last + 1;
  const { membership: after, refusal } = applyConfigChange(before, change, index);
  if (refusal !== undefined) throw new OpError("DL_ERR_REJECTED", refusal);
  const term = firstTermOfLineage(after.lineage, hardState.term);
  const builder = new BlockBuilder();
  builder.add(EntryType.ConfigChange, { replicaId: 0, incarnation: 0, sequence: 1 }, encodeConfigChange(change));
  const block = sealBlock(builder.finish(), { shardId, firstIndex: index, term }, crc32);
  const update = { shardId, replicaId, blocks: [block], hardState: { term, vote: 0, commit: index } };
  return { before, after, update };
}

function checkSurvivor(membership: Membership, replicaId: number, target: Target): void {
  if (membership.removed.has(replicaId)) {
    throw new OpError("DL_ERR_REJECTED", `replica ${replicaId} was removed from its shard: it must not come back`);
  }
  const alone = membership.voters.size === 1 && membership.witnesses.size === 0 && membership.nonVotings.size === 0;
  const moves = target !== "" && target !== membership.voters.get(replicaId);
  if (alone && !moves && roleOf(membership, replicaId) === "voter") {
    throw new OpError("DL_ERR_REJECTED", `replica ${replicaId} is the only member already`);
  }
}

/**
 * Makes a stopped replica the only voter of its shard, and resolves to the new membership when it is durable. Rejects
 * with DL_ERR_FENCED if the log is not as expected.
 */
export async function forceSoleMember(deps: ReplicaDeps, key: ReplicaKey, expected: ExpectedLog): Promise<Membership> {
  const { logDb, env } = deps;
  const name = `shard ${key.shardId} replica ${key.replicaId}`;
  const found = logDb.state(key);
  if (found === undefined) throw new OpError("DL_ERR_SHARD_NOT_FOUND", name);
  if (found.damage !== undefined) throw new OpError("DL_ERR_LOGDB_CORRUPT", `${name}: ${found.damage}`);
  if (found.fence !== undefined) throw new OpError("DL_ERR_FENCED", `${name} was told that it is ${found.fence}`);
  const lastTerm = logDb.term(key, found.last) ?? 0;
  const { index, term } = expected.logEnd;
  if (found.last !== index || lastTerm !== term) {
    const wanted = `index ${index}, term ${term}`;
    throw new OpError("DL_ERR_FENCED", `${name} ends at index ${found.last}, term ${lastTerm}, expected ${wanted}`);
  }
  const { before, after, update } = await buildSoleMemberUpdate(logDb, env.crc32, found, "");
  if (before.lineage !== expected.lineage) {
    throw new OpError("DL_ERR_FENCED", `${name} is of lineage ${before.lineage}, expected ${expected.lineage}`);
  }
  await appendDurably(deps, update);
  return after;
}
