/**
 * Decides whether two reported statuses (rows) of a replica differ in a way that matters for planning. Hosts leave all
 * other changes out of their delta reports, and masters check a shard again only if its rows differ in this way.
 */

import type { PeerContact } from "./host-report.js";
import type { ClusterInfo, LeaderGap, MemberProgress } from "./replica-report.js";

/**
 * The `fault` of a replica that the masters have stopped because a recovery or restore left it behind. Unlike a replica
 * with the fault "superseded", it is not fenced, and another recovery can continue from it.
 */
export const OLD_LINEAGE_FAULT = "old lineage";

/**
 * A member that lags by at most this many entries counts as nearly caught up (`isMemberNearlyCaughtUp`). The masters
 * have a separate, larger limit for counting a member as caught up.
 */
const CLOSE_ENTRIES = 500;

/**
 * True if two statuses of a replica are equivalent for planning. All of these conditions must hold:
 * - The statuses differ only in their log positions.
 * - Every member is nearly caught up (see `isMemberNearlyCaughtUp`), and none is in the midst of a catch-up.
 * - The leader has heard from every member within `heardMs`, which is one report interval.
 *
 * So while a member lags or is silent, no two statuses count as equivalent.
 */
export function isEquivalentReplicaStatus(was: ClusterInfo, row: ClusterInfo, heardMs: number): boolean {
  return (
    was.replicaId === row.replicaId &&
    was.term === row.term &&
    was.leaderId === row.leaderId &&
    was.isLeader === row.isLeader &&
    was.configChangeIndex === row.configChangeIndex &&
    was.lineage === row.lineage &&
    was.role === row.role &&
    was.pending === row.pending &&
    was.incomplete === row.incomplete &&
    was.fault === row.fault &&
    was.waiting === row.waiting &&
    hasSameUnchecksummedFields(was, row) &&
    was.app === row.app &&
    // The member lists need no comparison: the same lineage and config change index imply the same members. But a
    // status may omit the membership, so check that both statuses have it or both omit it.
    (was.membership === undefined) === (row.membership === undefined) &&
    isSameEnd(was, row) &&
    isSameProgress(was, row, heardMs)
  );
}

/**
 * True if two statuses of a replica agree in the fields that the report checksums (report-sums.ts) omit. The checksums
 * omit these fields because masters of earlier versions do not know them.
 */
export function hasSameUnchecksummedFields(was: ClusterInfo, row: ClusterInfo): boolean {
  return (
    was.trouble?.kind === row.trouble?.kind &&
    was.trouble?.servesOn === row.trouble?.servesOn &&
    was.catchingUp === row.catchingUp &&
    was.unchecked === row.unchecked &&
    was.chosenLeaderId === row.chosenLeaderId &&
    was.leaderRunFailures === row.leaderRunFailures &&
    isSameGaps(was.leaderGaps, row.leaderGaps) &&
    was.split?.splitId === row.split?.splitId &&
    was.split?.phase === row.split?.phase &&
    was.refusal?.cause === row.refusal?.cause &&
    was.refusal?.accepts === row.refusal?.accepts &&
    was.refusal?.peerId === row.refusal?.peerId &&
    was.refusal?.takesEntries === row.refusal?.takesEntries
  );
}

function isSameGaps(was: readonly LeaderGap[] | undefined, is: readonly LeaderGap[] | undefined): boolean {
  if (was === is) return true;
  if (was === undefined || was.length !== is?.length) return false;
  return was.every(({ fromMs, toMs }, at) => fromMs === is[at]?.fromMs && toMs === is[at]?.toMs);
}

/**
 * True if the loads in two rows of a host's reports are equal. An exact comparison is enough, because a host changes
 * the reported load only when the measured load differs noticeably.
 */
export function isSameLoad({ load: was }: ClusterInfo, { load }: ClusterInfo): boolean {
  return (
    was === load ||
    (was?.writesPerSecond === load?.writesPerSecond &&
      was?.readsPerSecond === load?.readsPerSecond &&
      was?.bytesPerSecond === load?.bytesPerSecond &&
      was?.sizeBytes === load?.sizeBytes &&
      was?.heapBytes === load?.heapBytes &&
      was?.items === load?.items &&
      was?.workBytes === load?.workBytes &&
      was?.copiedBytes === load?.copiedBytes &&
      was?.logBytes === load?.logBytes)
  );
}

/**
 * True if the replica has a leader, or if the end of its log is unchanged. The end of the log matters only while the
 * shard has no leader. In that case, the last entries of the replicas' logs determine which replica could continue the
 * shard alone.
 */
function isSameEnd(was: ClusterInfo, row: ClusterInfo): boolean {
  return row.leaderId !== 0 || (was.logEnd?.index === row.logEnd?.index && was.logEnd?.term === row.logEnd?.term);
}

function isSameProgress(was: ClusterInfo, row: ClusterInfo, heardMs: number): boolean {
  if (was.progress.length !== row.progress.length) return false;
  let i = 0;
  for (const member of row.progress) {
    const before = was.progress[i++];
    if (before?.replicaId !== member.replicaId) return false;
    if (!isSteady(row, member, heardMs) || !isSteady(was, before, heardMs)) return false;
  }
  return true;
}

function isSteady(row: ClusterInfo, member: MemberProgress, heardMs: number): boolean {
  const isCatchingUp = member.restoring === true || member.afterCopy === true || member.log !== undefined;
  return isMemberNearlyCaughtUp(row, member) && !isCatchingUp && member.silentMs <= heardMs;
}

/** True if the member has acknowledged entries, lags by at most `CLOSE_ENTRIES`, and is not reported as behind. */
export function isMemberNearlyCaughtUp({ commit }: ClusterInfo, { match, behindMs }: MemberProgress): boolean {
  return match > 0 && match + CLOSE_ENTRIES >= commit && behindMs === undefined;
}

/** A connection that is not established after this time counts as failing, even without an error. */
const CONNECT_MS = 1_000;

/**
 * True if the host has only just begun to connect to this peer, so that the missing connection is not yet evidence that
 * either host has failed.
 */
export function hasJustBegunConnecting({ connected, failingMs, why }: PeerContact): boolean {
  return !connected && why === "" && failingMs < CONNECT_MS;
}
