/**
 * Recovery after a loss of quorum: writes the log entry that makes one surviving replica the only voter of its shard.
 * Invariant: when a master requests the recovery, the entry is written only if the log still ends where the master saw
 * it end. If the log has grown, the shard has had a quorum again since the master checked.
 */

import type { Env } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import { buildSingleEntryBlockBody, EntryType, sealBlock } from "../../../shared/raft/block.js";
import { encodeConfigChange } from "../../../shared/raft/membership-codec.js";
import type { ReplicaId, Target } from "../../../shared/types/ids.js";
import {
  type ConfigChangeKind,
  firstTermOfLineage,
  type Membership,
  roleOf,
} from "../../../shared/types/membership.js";
import type { LogEnd } from "../../../shared/types/replica-report.js";
import type { LogDb, LogUpdate, RecoveredReplica, ReplicaKey } from "../../logdb/port.js";
import { applyConfigChange } from "../../rsm/index.js";
import type { ReplicaDeps } from "../ports/ports.js";
import { appendDurably } from "./start.js";
import { buildLogWithoutOwnRemoval, readStoppedMembership, type StoppedMembership } from "./stopped-membership.js";

/**
 * The state in which a master saw the replica's log when it requested the recovery. The request is valid only if the
 * log is still in this state.
 */
export interface ExpectedLog {
  /** The highest lineage that the shard may have had. The replica continues in the next one. */
  readonly lineage: number;
  readonly logEnd: LogEnd;
  /** The address under which the shard has added the replica. It is needed if the log ends before that change. */
  readonly target?: Target;
}

/** The log update that makes a replica the only member of its shard, with the membership before and after it. */
export interface SoleMemberUpdate {
  readonly before: Membership;
  readonly after: Membership;
  /** The caller must append this to the log of the replica. */
  readonly update: LogUpdate;
}

/** How a replica continues alone. */
export interface SoleMemberOptions {
  /** The new address of the replica, or "" to keep its address. */
  readonly target: Target;
  /** The new lineage is above this one, and above the replica's own. */
  readonly aboveLineage?: number;
  /** The address of a new member whose log ends before the entry that adds it. Without it, such a member is refused. */
  readonly targetIfJoining?: Target | undefined;
}

/**
 * Creates the log entries that make a stopped replica the only voter of its shard. Everything in its log counts as
 * committed, except for its own removal (stopped-membership.ts). The last entry is a membership change that removes all
 * other members permanently and raises the lineage. Rejects with DL_ERR_REJECTED if the replica cannot continue alone.
 */
export async function buildSoleMemberUpdate(
  logDb: LogDb,
  crc32: Env["crc32"],
  replica: RecoveredReplica,
  { target, aboveLineage = 0, targetIfJoining }: SoleMemberOptions,
): Promise<SoleMemberUpdate> {
  const { shardId, replicaId, hardState, last } = replica;
  const stopped = await readStoppedMembership(logDb, replica);
  const before = stopped.membership;
  if (before.removed.has(replicaId)) {
    throw new OpError("DL_ERR_REJECTED", `replica ${replicaId} was removed from its shard: it must not come back`);
  }
  if (before.lineage >= aboveLineage) checkNotAlone(stopped, replicaId, target);
  const lineage = Math.max(before.lineage, aboveLineage) + 1;
  const term = firstTermOfLineage(lineage, hardState.term);
  const blocks = await buildLogWithoutOwnRemoval(logDb, replica, stopped, crc32);
  let [after, index] = [before, last];
  const append = (kind: ConfigChangeKind, at: Target, bootstrap: boolean): void => {
    index += 1;
    const change = { kind, replicaId, target: at, expectedConfigChangeIndex: after.configChangeIndex, bootstrap };
    const { membership, refusal } = applyConfigChange(after, change, index);
    if (refusal !== undefined) throw new OpError("DL_ERR_REJECTED", refusal);
    after = membership;
    const key = { replicaId: 0, incarnation: 0, sequence: index - last };
    const body = buildSingleEntryBlockBody(EntryType.ConfigChange, key, encodeConfigChange(change));
    blocks.push(sealBlock(body, { shardId, firstIndex: index, term }, crc32));
  };
  const isJoining = roleOf(before, replicaId) === undefined && replica.bootstrap.kind !== "witness";
  // `bootstrap` skips the check of the address, which an earlier member in this outdated membership may have.
  if (isJoining && targetIfJoining !== undefined) append("addNonVoting", targetIfJoining, true);
  // A shrink raises the lineage by one.
  while (after.lineage < lineage) append("shrink", target, false);
  return { before, after, update: { shardId, replicaId, blocks, hardState: { term, vote: 0, commit: index } } };
}

function checkNotAlone({ membership, hasOpenChange }: StoppedMembership, replicaId: ReplicaId, target: Target): void {
  // The removal of the last other member takes effect only when it is committed, which needs that member.
  if (hasOpenChange) return;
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
  const options = { target: "", aboveLineage: expected.lineage, targetIfJoining: expected.target };
  const { before, after, update } = await buildSoleMemberUpdate(logDb, env.crc32, found, options);
  if (before.lineage > expected.lineage) {
    throw new OpError("DL_ERR_FENCED", `${name} is of lineage ${before.lineage}, expected ${expected.lineage}`);
  }
  await appendDurably(deps, update);
  return after;
}
