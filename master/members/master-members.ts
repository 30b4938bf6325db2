/**
 * Membership of the masters, i.e. of shard 0. Operators, dead-master-replacer.ts, empty-master-replacer.ts and
 * requested-master-replacer.ts change it, one member at a time. A new master starts as a non-voting member, and the leader
 * promotes it when it has caught up. A removal is refused if the remaining voters would not have a live quorum.
 */

import { OpError } from "../../shared/errors.js";
import { withPortOffset } from "../../shared/input/host-port.js";
import { pluralize } from "../../shared/text/count.js";
import type { Build } from "../../shared/types/features.js";
import { MASTER_SHARD_ID, type ReplicaId } from "../../shared/types/ids.js";
import { isInJointPair, type Membership, membersOf, type Role, roleOf } from "../../shared/types/membership.js";
import { countVotes, quorumSize, totalVotes, votingAfter, wouldRaiseQuorum } from "../../shared/types/quorum.js";
import type { ClusterInfo, MemberProgress } from "../../shared/types/replica-report.js";
import type { MasterMember } from "./identify.js";
import type { MasterStore } from "./store.js";

/** One master, as this master sees it: its role in shard 0, whether it is reachable, and its version. */
export interface MasterMemberStatus extends MasterMember {
  readonly role: Role;
  readonly isLeader: boolean;
  /**
   * Whether the local master hears from the described master. A leader hears from all live masters, but a follower
   * hears only from its leader.
   */
  readonly reachable: boolean;
  readonly lagEntries: number;
  /**
   * The version that the described master sent when it last connected to the local master; empty if it has not
   * connected.
   */
  readonly version: string;
  /** The feature level that the described master sent together with `version`; 0 if it has not connected. */
  readonly featureLevel: number;
  /** The described master's wall-clock time at its start, in milliseconds since 1970; 0 if unknown. */
  readonly startedAtMs: number;
}

/** A master that the leader has not heard from for this long counts as unreachable. */
const SILENT_MS = 2_000;
/** A new master is promoted only if it lags by at most this many entries. The engine checks the lag again. */
const LAG_MAX = 100;
/** A newly added master has this much time to learn that it was added, to start, and to answer. */
export const JOIN_MS = 20_000;
export const MASTER_STEP_OPTIONS = { timeoutMs: 5_000 };
const NOT_TOLD: Build = { version: "", featureLevel: 0 };

/** The gRPC port of a master is its Raft port + 1, unless the list of initial masters contains another address. */
function apiAddressOf(raftAddress: string, initial: readonly MasterMember[]): string {
  const listed = initial.find((m) => m.raftAddress === raftAddress);
  if (listed !== undefined) return listed.apiAddress;
  return withPortOffset(raftAddress, 1);
}

/**
 * Returns all masters as this master sees them. Until this master's replica has applied a membership, the result lists
 * the `initial` masters.
 */
export function listMasterStatuses(store: MasterStore, initial: readonly MasterMember[]): MasterMemberStatus[] {
  const info = store.info();
  const { membership } = info;
  const known = (replicaId: ReplicaId, raftAddress: string): MasterMemberStatus => {
    const apiAddress = apiAddressOf(raftAddress, initial);
    const role = (membership === undefined ? undefined : roleOf(membership, replicaId)) ?? "voter";
    const isLeader = replicaId === info.leaderId;
    const progress = info.progress.find((p) => p.replicaId === replicaId);
    const heard = info.isLeader ? isHeard(progress) : isLeader;
    const lagEntries = progress === undefined ? 0 : Math.max(0, info.commit - progress.match);
    const reachable = replicaId === store.replicaId || heard;
    const { startedAtMs = 0, ...build } = store.buildOf(raftAddress) ?? NOT_TOLD;
    return { replicaId, raftAddress, apiAddress, role, isLeader, reachable, lagEntries, ...build, startedAtMs };
  };
  if (membership === undefined) return initial.map((m) => known(m.replicaId, m.raftAddress));
  return [...membersOf(membership)]
    .map(([id, address]) => known(id, address))
    .sort((a, b) => a.replicaId - b.replicaId);
}

function isHeard(progress: MemberProgress | undefined): boolean {
  return progress !== undefined && progress.match > 0 && progress.silentMs < SILENT_MS;
}

/** On the leader: true if the given master responds, and is at most `LAG_MAX` entries behind. */
export function isCaughtUp(info: ClusterInfo, replicaId: ReplicaId): boolean {
  const progress = info.progress.find((p) => p.replicaId === replicaId);
  return isHeard(progress) && info.commit - (progress?.match ?? 0) <= LAG_MAX;
}

/**
 * On the leader: returns the time since the leader last heard from the given master. The time restarts at each change
 * of leader.
 */
export function masterSilenceMs({ progress }: ClusterInfo, replicaId: ReplicaId): number {
  return progress.find((p) => p.replicaId === replicaId)?.silentMs ?? 0;
}

/** On the leader: true if the master has not responded for so long that it counts as unreachable. */
export function isSilent(info: ClusterInfo, replicaId: ReplicaId): boolean {
  return masterSilenceMs(info, replicaId) >= SILENT_MS;
}

/** On the leader: true if this new master answers, or may still be starting. */
export function mayStillBeJoining(info: ClusterInfo, replicaId: ReplicaId): boolean {
  return masterSilenceMs(info, replicaId) < JOIN_MS;
}

/** Returns why the leader must not replace masters automatically, or "" if it may. */
export function whyMasterReplacementIsBlocked(store: Pick<MasterStore, "view" | "lineage">): string {
  const { deploymentId, scheduler, confirmedLineage } = store.view();
  if (deploymentId === 0) return "the deployment is not initialised";
  if (store.lineage() > confirmedLineage) return "the recovery of the masters is not confirmed";
  return scheduler.paused ? "the scheduler is paused" : "";
}

/** On the leader: returns the voters that do not respond to it. */
export function silentVoters({ membership, progress, replicaId }: ClusterInfo): ReplicaId[] {
  const others = [...(membership?.voters.keys() ?? [])].filter((id) => id !== replicaId);
  return others.filter((id) => !isHeard(progress.find((p) => p.replicaId === id)));
}

/**
 * On the leader: promotes a new master that has caught up, unless it replaces a voter (requested-master-replacer.ts). A
 * failure is retried in the next cycle.
 */
export async function promoteCaughtUpMaster(
  store: MasterStore,
  mayVote: (info: ClusterInfo, raftAddress: string) => boolean,
): Promise<void> {
  const info = store.info();
  const { membership } = info;
  if (!info.isLeader || membership === undefined || membership.nonVotings.size === 0) return;
  for (const [replicaId, target] of membership.nonVotings) {
    if (replicaId === store.view().requestedReplacement?.newId) continue;
    if (!isCaughtUp(info, replicaId) || !mayVote(info, target)) continue;
    await store.host.syncRequestAddReplica(
      MASTER_SHARD_ID,
      replicaId,
      target,
      membership.configChangeIndex,
      MASTER_STEP_OPTIONS,
    );
    return;
  }
}

/** The addition or removal of a master. `plan` describes it for the operator. */
export interface MasterChange {
  readonly replicaId: ReplicaId;
  /** True if the membership has to change. */
  readonly needed: boolean;
  readonly plan: readonly string[];
}

/** Describes what adding a master at this address would do. Throws DL_ERR_NOT_LEADER if this master does not lead. */
export function planAddMaster(store: MasterStore, raftAddress: string): MasterChange {
  const info = store.info();
  const membership = leadersMembership(info);
  for (const [replicaId, target] of membersOf(membership)) {
    if (target !== raftAddress) continue;
    const role = roleOf(membership, replicaId);
    const plan = role === "voter" ? "is already a master" : "was added before; start it, and it becomes a voter";
    return { replicaId, needed: false, plan: [`${raftAddress} ${plan} (master ${replicaId})`] };
  }
  const replicaId = nextMasterId(membership);
  const start = `start it on an empty directory; it becomes a voter once it has caught up`;
  const plan = [`${raftAddress} is added as master ${replicaId}, without a vote`, start];
  for (const silent of wouldRaiseQuorum(totalVotes(membership)) ? silentVoters(info) : []) {
    plan.push(
      `master ${silent} is silent: if it is lost, remove it before you start the new one, whose vote raises the quorum`,
    );
  }
  return { replicaId, needed: true, plan };
}

/**
 * On the leader: adds the master at this address to shard 0 as a non-voting member, unless it is a member already.
 * `promoteCaughtUpMaster` gives it a vote later.
 */
export async function addMaster(store: MasterStore, raftAddress: string): Promise<MasterChange> {
  const change = planAddMaster(store, raftAddress);
  if (!change.needed) return change;
  const { configChangeIndex } = leadersMembership(store.info());
  await store.host.syncRequestAddNonVoting(
    MASTER_SHARD_ID,
    change.replicaId,
    raftAddress,
    configChangeIndex,
    MASTER_STEP_OPTIONS,
  );
  return change;
}

/**
 * Describes what removing the master at this address would do. Throws DL_ERR_UNSAFE if the remaining live voters would
 * be fewer than their quorum, and DL_ERR_CONFIG_CHANGE_PENDING for a voter outside the pair of a joint configuration.
 */
export function planRemoveMaster(store: MasterStore, raftAddress: string): MasterChange {
  const info = store.info();
  const membership = leadersMembership(info);
  const found = [...membersOf(membership)].find(([, target]) => target === raftAddress);
  if (found === undefined) {
    return { replicaId: 0, needed: false, plan: [`no master found at ${raftAddress}`] };
  }
  const [replicaId] = found;
  const plan = [`master ${replicaId} at ${raftAddress} is removed permanently`];
  if (!membership.voters.has(replicaId)) return { replicaId, needed: true, plan };
  const { joint } = membership;
  if (joint !== undefined && !isInJointPair(membership, replicaId)) {
    const what = `master ${joint.incoming} is replacing master ${joint.outgoing}: try again when one of them is removed`;
    throw new OpError("DL_ERR_CONFIG_CHANGE_PENDING", what);
  }
  const after = votingAfter(membership, { kind: "remove", replicaId });
  const [rest, quorum, silent] = [totalVotes(after), quorumSize(after), silentVoters(info)];
  const live = countVotes(after, (id) => !silent.includes(id));
  if (rest === 0) throw new OpError("DL_ERR_UNSAFE", `master ${replicaId} is the only one`);
  if (live < quorum) {
    const what = `without master ${replicaId}, ${live} of ${rest} are reachable, ${quorum} are needed`;
    throw new OpError("DL_ERR_UNSAFE", what);
  }
  if (rest < 3) plan.push(`${pluralize(rest, "is", "are")} left: add others soon, three survive the loss of one`);
  return { replicaId, needed: true, plan };
}

/** On the leader: transfers the leadership to the next reachable voter in the order of ids, and returns that voter. */
export async function transferLeadershipToNextMaster(store: MasterStore): Promise<ReplicaId | undefined> {
  const { progress, membership, replicaId } = store.info();
  const heard = progress.filter((p) => membership?.voters.has(p.replicaId) && p.replicaId !== replicaId && isHeard(p));
  const ids = heard.map((p) => p.replicaId).sort((a, b) => a - b);
  const to = ids.find((id) => id > replicaId) ?? ids[0];
  if (to !== undefined) await store.host.syncRequestLeaderTransfer(MASTER_SHARD_ID, to, MASTER_STEP_OPTIONS);
  return to;
}

/**
 * Removes the master at this address from shard 0. If the leader itself is to be removed, it transfers its leadership
 * and rejects with DL_ERR_NOT_LEADER. The caller must then ask the new leader.
 */
export async function removeMaster(store: MasterStore, raftAddress: string): Promise<MasterChange> {
  const change = planRemoveMaster(store, raftAddress);
  if (!change.needed) return change;
  const { configChangeIndex } = leadersMembership(store.info());
  if (change.replicaId === store.replicaId) {
    await transferLeadershipToNextMaster(store);
    throw new OpError(
      "DL_ERR_NOT_LEADER",
      `master ${change.replicaId} transferred leadership, because it is being removed`,
    );
  }
  await store.host.syncRequestDeleteReplica(MASTER_SHARD_ID, change.replicaId, configChangeIndex, MASTER_STEP_OPTIONS);
  return change;
}

function leadersMembership({ isLeader, membership, leaderId }: ClusterInfo): Membership {
  if (isLeader && membership !== undefined) return membership;
  throw new OpError("DL_ERR_NOT_LEADER", leaderId === 0 ? "no master leads" : `master ${leaderId} leads`);
}

/** The id that the next master gets. Ids are never used again. */
export function nextMasterId(m: Membership): ReplicaId {
  let highest = 0;
  for (const [id] of membersOf(m)) highest = Math.max(highest, id);
  for (const id of m.removed) highest = Math.max(highest, id);
  return highest + 1;
}
