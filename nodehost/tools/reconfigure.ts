/**
 * Installs a new membership in the directories of stopped hosts. A survivor is a replica that still has its data.
 *
 * The survivor with the most complete log is called the source. It becomes the only voter (as in shrink.ts), and the
 * other survivors become empty replicas. The source adds the other members without a vote, and promotes them when they
 * have caught up. If the empty replicas were voters from the start, they could elect an empty replica as leader.
 *
 * Each survivor has a token: a string that describes the end of its log (see survivors.ts).
 *
 * Invariants:
 * - All changes to a directory are made in one append, and only while the survivor's log still ends where its token
 *   says.
 * - A token is issued only for a readable log and snapshot. The other survivors delete their data because they trust
 *   the source's token, so the source's data must be usable.
 */
import { defined } from "../../shared/assert.js";
import { OpError } from "../../shared/errors.js";
import { BOOLEAN, DRY_RUN, NUMBER, OptionTable, STRINGS } from "../../shared/input/option-table.js";
import { BlockBuilder, EntryType, sealBlock } from "../../shared/raft/block.js";
import { encodeConfigChange } from "../../shared/raft/membership-codec.js";
import { isUuid, MASTER_SHARD_ID, type ReplicaId, type ShardId, type Target } from "../../shared/types/ids.js";
import {
  type ConfigChange,
  emptyMembership,
  firstTermOfLineage,
  membersOf,
  roleOf,
} from "../../shared/types/membership.js";
import { throwIfDirectoryRefused, usedReplicaIds } from "../api/index.js";
import { MEMBERS } from "../api/transfers/import-replica.js";
import { buildLogWithoutOwnRemoval, readStoppedMembership } from "../engine/index.js";
import type { LogUpdate, RecoveredReplica } from "../logdb/port.js";
import { describeSnapshotIntegrity } from "./inspect.js";
import {
  DATA_OPTIONS,
  type DataOptions,
  findStoredReplica,
  type OpenDataDirectory,
  withDiskErrorsAsOpErrors,
  withOpenDataDirectory,
} from "./open-data.js";
import {
  encodeSurvivorToken,
  parseSurvivorToken,
  planRecoveryMembership,
  type RecoveryMembershipPlan,
  type SurvivingReplicaLogState,
  type SurvivorTokenScope,
} from "./survivors.js";

const SURVIVOR_OPTIONS = new OptionTable<SurvivorOptions>({ ...DATA_OPTIONS.rules, shardId: NUMBER });
const RECONFIGURE_OPTIONS = new OptionTable<ReconfigureOptions>({
  ...SURVIVOR_OPTIONS.rules,
  survivors: STRINGS,
  members: MEMBERS,
  force: BOOLEAN,
  dryRun: DRY_RUN,
});

/** A shard in the data directory of a stopped host. */
export interface SurvivorOptions extends DataOptions {
  readonly shardId: ShardId;
}

/** A new membership. `survivors` and `members` must be the same on every host. */
export interface ReconfigureOptions extends SurvivorOptions {
  /** The results of `describeSurvivor` for all replicas that still have their data. */
  readonly survivors: readonly string[];
  /**
   * All future voters with their addresses or host ids. List the survivors under their current replica ids, and the
   * other voters under unused replica ids.
   */
  readonly members: ReadonlyMap<ReplicaId, Target>;
  /**
   * Continues even if the survivors are not a quorum of the former members. A write is then lost if none of the
   * survivors has it. Default false.
   */
  readonly force?: boolean;
  /** Reports the result without changing anything. Default false. */
  readonly dryRun?: boolean;
}

/** Result: the changes made, or with `dryRun` the changes that would be made. */
export interface ReconfigureReport {
  readonly shardId: ShardId;
  /** The replica to start on this host. Start it without initial members. */
  readonly replicaId: ReplicaId;
  readonly formerReplicaId: ReplicaId;
  /** The survivor that keeps its id and its data. The other members copy from it. */
  readonly sourceReplicaId: ReplicaId;
  /** All members, under their new ids. */
  readonly members: ReadonlyMap<ReplicaId, Target>;
  /** True if the survivors are a quorum of the former members. */
  readonly hasQuorum: boolean;
  readonly done: boolean;
}

/**
 * Returns the token of this host's replica for `reconfigureShard`. The token is a string that describes the end of the
 * replica's log, and begins with the replica id. Rejects like `shrinkToSurvivors`, and with DL_ERR_INVALID_OPERATION if
 * masters manage the shard.
 */
export async function describeSurvivor(options: SurvivorOptions): Promise<string> {
  SURVIVOR_OPTIONS.require("describeSurvivor", options);
  return await withReplica(options, async (data, replica, scope) =>
    encodeSurvivorToken(await survivorOf(data, replica), scope),
  );
}

/**
 * Installs a new membership on one surviving host; a repeated call changes nothing. Rejects like `describeSurvivor`,
 * and with DL_ERR_INVALID_ARGUMENT, DL_ERR_INVALID_TARGET, DL_ERR_HOST_MISMATCH, DL_ERR_UNSAFE (see `force`) or
 * DL_ERR_REJECTED (the replica does not match its token).
 */
export async function reconfigureShard(options: ReconfigureOptions): Promise<ReconfigureReport> {
  RECONFIGURE_OPTIONS.require("reconfigureShard", options);
  return await withReplica(options, async (data, replica, scope) => {
    const plan = planOf(options, scope);
    const { source, newIds, members, hasQuorum } = plan;
    const ids = [...newIds].find((pair) => pair.includes(replica.replicaId));
    if (ids === undefined) throw rejected(replica, "is not among the survivors: add its token on every host");
    const [formerReplicaId, replicaId] = ids;
    const target = defined(members.get(replicaId), "every survivor is a member");
    if (isUuid(target) && target !== data.hostId) {
      const what = `replica ${formerReplicaId} is to be on host ${target}, this is host ${data.hostId}`;
      throw new OpError("DL_ERR_HOST_MISMATCH", what);
    }
    const { shardId } = options;
    const report = { shardId, replicaId, formerReplicaId, sourceReplicaId: source.replicaId, members, hasQuorum };
    const isSource = replicaId === source.replicaId;
    const isDone = isSource
      ? await isInstalled(data, replica, plan)
      : data.logDb.isRemoved({ shardId, replicaId: formerReplicaId });
    if (isDone) return { ...report, done: true };
    if (!options.survivors.includes(encodeSurvivorToken(await survivorOf(data, replica), scope))) {
      throw rejected(replica, "has changed since its token was made: stop all hosts, and use new tokens on each");
    }
    if (options.dryRun === true) return { ...report, done: false };
    await data.logDb.append(isSource ? [await sourceUpdate(data, replica, plan)] : replacement(replica, replicaId));
    return { ...report, done: true };
  });
}

function withReplica<T>(
  options: SurvivorOptions,
  work: (data: OpenDataDirectory, replica: RecoveredReplica, scope: SurvivorTokenScope) => Promise<T>,
): Promise<T> {
  const { shardId, dataDir } = options;
  return withDiskErrorsAsOpErrors(`reconfiguring shard ${shardId}`, () =>
    withOpenDataDirectory(options, async (data) => {
      const { files, env, deploymentId } = data;
      await throwIfDirectoryRefused({ files, directory: dataDir, crc32: env.crc32 });
      return work(data, findStoredReplica(data, shardId), { deploymentId, shardId, crc32: env.crc32 });
    }),
  );
}

function planOf({ survivors, members, force }: ReconfigureOptions, scope: SurvivorTokenScope): RecoveryMembershipPlan {
  if (!Array.isArray(survivors)) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `survivors is ${String(survivors)}, expected an array of tokens`);
  }
  const parsed = survivors.map((token) => parseSurvivorToken(token, scope));
  const plan = planRecoveryMembership(parsed, members);
  if (plan.hasQuorum || force === true) return plan;
  const missing = plan.source.votingIds.filter((id) => !plan.newIds.has(id)).join(", ");
  const what = `the survivors of shard ${scope.shardId} are not a quorum: replica ${missing} may have newer writes`;
  throw new OpError("DL_ERR_UNSAFE", `${what}; add their tokens, or keep them switched off and force it`);
}

async function survivorOf(
  { logDb, snapshots }: OpenDataDirectory,
  replica: RecoveredReplica,
): Promise<SurvivingReplicaLogState> {
  const { shardId, replicaId, bootstrap, snapshot, last } = replica;
  if (shardId === MASTER_SHARD_ID || JSON.parse(bootstrap.config).managed === true) {
    const verb = shardId === MASTER_SHARD_ID ? "master recover" : "recover";
    throw new OpError(
      "DL_ERR_INVALID_OPERATION",
      `masters choose the members of shard ${shardId}: use drumline ${verb}`,
    );
  }
  if (bootstrap.kind === "witness") throw rejected(replica, "is a witness, which has no data: leave it out");
  const { membership } = await readStoppedMembership(logDb, replica);
  if (replica.fence !== undefined || roleOf(membership, replicaId) === undefined) {
    throw rejected(replica, "was removed, or has not finished joining: leave it out");
  }
  const problem = snapshot === undefined ? "ok" : await describeSnapshotIntegrity(snapshots, snapshot);
  if (problem !== "ok") throw new OpError("DL_ERR_LOGDB_CORRUPT", `shard ${shardId} replica ${replicaId}: ${problem}`);
  return {
    replicaId,
    lineage: membership.lineage,
    lastTerm: logDb.term(replica, last) ?? 0,
    lastIndex: last,
    highestId: Math.max(...usedReplicaIds(membership)),
    votingIds: [...membership.voters.keys(), ...membership.witnesses.keys()].sort((a, b) => a - b),
  };
}

async function isInstalled(
  { logDb }: OpenDataDirectory,
  replica: RecoveredReplica,
  plan: RecoveryMembershipPlan,
): Promise<boolean> {
  const { membership } = await readStoppedMembership(logDb, replica);
  const found = [...membersOf(membership)];
  const isSame = found.length === plan.members.size && found.every(([id, target]) => plan.members.get(id) === target);
  return isSame && membership.lineage === plan.source.lineage + 1;
}

/**
 * Builds the log entries that install the new membership on the source, the survivor from which the other members copy
 * their data.
 *
 * The entries are marked as committed from the start. This is safe because the first entry makes the source the only
 * voter, so no other member has to acknowledge them.
 */
async function sourceUpdate(
  { logDb, env: { crc32 } }: OpenDataDirectory,
  replica: RecoveredReplica,
  { members, source }: RecoveryMembershipPlan,
): Promise<LogUpdate> {
  const { shardId, replicaId, hardState, last } = replica;
  const changes: ConfigChange[] = [];
  for (const [id, target] of members) {
    const member = { replicaId: id, target, expectedConfigChangeIndex: 0 };
    if (id === replicaId) changes.unshift({ ...member, kind: "shrink", bootstrap: false });
    // On an "addNonVoting" change, `bootstrap` marks a future voter, which the leader promotes automatically.
    else changes.push({ ...member, kind: "addNonVoting", bootstrap: true });
  }
  const term = firstTermOfLineage(source.lineage + 1, hardState.term);
  const blocks = changes.map((change, i) => {
    const builder = new BlockBuilder();
    builder.add(EntryType.ConfigChange, { replicaId: 0, incarnation: 0, sequence: i }, encodeConfigChange(change));
    return sealBlock(builder.finish(), { shardId, firstIndex: last + 1 + i, term }, crc32);
  });
  const kept = await buildLogWithoutOwnRemoval(logDb, replica, await readStoppedMembership(logDb, replica), crc32);
  const commit = last + blocks.length;
  return { shardId, replicaId, blocks: [...kept, ...blocks], hardState: { term, vote: 0, commit } };
}

/**
 * Returns the log updates that replace a survivor (a replica that still has its data) with an empty replica. The host
 * deletes the old replica's snapshots and state machine directory at its next start.
 */
function replacement(old: RecoveredReplica, replicaId: ReplicaId): LogUpdate[] {
  const { shardId } = old;
  const config = JSON.stringify({ ...JSON.parse(old.bootstrap.config), replicaId, isNonVoting: false });
  const bootstrap = { ...old.bootstrap, join: true, initial: emptyMembership(), config };
  return [
    { shardId, replicaId, bootstrap, hardState: { term: 0, vote: 0, commit: 0 } },
    { shardId, replicaId: old.replicaId, remove: true },
  ];
}

function rejected({ shardId, replicaId }: RecoveredReplica, what: string): OpError {
  return new OpError("DL_ERR_REJECTED", `shard ${shardId} replica ${replicaId} ${what}`);
}
