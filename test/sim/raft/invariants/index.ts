/** All invariants of a run, in the order in which they are checked. */
import { countJointEvents } from "../joint-counts.js";
import type { Invariant, World } from "../model.js";
import { oracle } from "./oracle.js";
import { electionSafety } from "./r01-one-leader-per-term.js";
import { logMatching } from "./r02-log-matching.js";
import { leaderCompleteness } from "./r03-leader-completeness.js";
import { stateMachineSafety } from "./r04-state-machine-safety.js";
import { committedIsDurable } from "./r05-commit-needs-quorum.js";
import { neverBack } from "./r06-indexes-never-decrease.js";
import { orderOfIndexes } from "./r07-index-order.js";
import { verifiedPrefix } from "./r08-verified-prefix.js";
import { claimsAreDurable } from "./r09-durable-before-send.js";
import { oneVotePerTerm } from "./r10-one-vote-per-term.js";
import { leaderAppendOnly } from "./r11-leader-only-appends.js";
import { oneChangeAtATime } from "./r12-one-membership-change.js";
import { onlyVotersCount } from "./r13-only-voters-campaign.js";
import { progressIsTrue } from "./r14-match-index.js";
import { sessionsApplyOnce } from "./r15-sessions-apply-once.js";
import { readsAreFresh } from "./r16-linearizable-reads.js";
import { membershipAgrees } from "./r17-same-membership.js";
import { requestsAreAnswered } from "./r18-requests-answered-once.js";
import { transfersAreSafe } from "./r19-safe-leader-transfer.js";
import { witnessesHoldNothing } from "./r20-witnesses-hold-no-data.js";
import { quiescentOnlyWhenIdle } from "./r21-quiescent-only-when-idle.js";
import { promotionsAreEarned } from "./r22-promote-when-caught-up.js";
import { memoryIsBounded } from "./r23-bounded-unapplied-entries.js";
import { leasesExclude } from "./r24-exclusive-lease.js";
import { lowerTermsAreAnswered } from "./r25-old-term-is-told.js";
import { lateCampaignsAreRepeated } from "./r26-campaign-after-old-term.js";
import { refusalsReachOwners } from "./r27-rejected-forwards-reported.js";
import { candidatesAskForCommits } from "./r28-candidate-shares-commit.js";
import { cutOffLeadersAreSilent } from "./r29-no-entries-without-quorum.js";
import { idleFollowersTakeEntries } from "./r30-follower-accepts-entries.js";
import { changesKeepQuorums } from "./r31-strict-reconfig.js";
import { removedLeadersHandOver } from "./r32-removed-leader-transfers.js";
import { packingKeepsState } from "./r33-packed-core-keeps-state.js";
import { jointHasOnlyTwoNeighbours } from "./r34-joint-consensus.js";
import { pairsKeepTheirVote } from "./r35-pair-keeps-its-vote.js";
import { evidenceStaysLocal } from "./r36-evidence-stays-local.js";

export function createInvariants(world: World): readonly Invariant[] {
  const all = [
    electionSafety,
    logMatching,
    leaderCompleteness,
    stateMachineSafety,
    committedIsDurable,
    neverBack,
    orderOfIndexes,
    verifiedPrefix,
    claimsAreDurable,
    oneVotePerTerm,
    leaderAppendOnly,
    oneChangeAtATime,
    onlyVotersCount,
    progressIsTrue,
    sessionsApplyOnce,
    readsAreFresh,
    membershipAgrees,
    transfersAreSafe,
    witnessesHoldNothing,
    quiescentOnlyWhenIdle,
    promotionsAreEarned,
    memoryIsBounded,
    leasesExclude,
    lowerTermsAreAnswered,
    lateCampaignsAreRepeated,
    refusalsReachOwners,
    candidatesAskForCommits,
    cutOffLeadersAreSilent,
    idleFollowersTakeEntries,
    changesKeepQuorums,
    removedLeadersHandOver,
    packingKeepsState,
    jointHasOnlyTwoNeighbours,
    pairsKeepTheirVote,
    evidenceStaysLocal,
    oracle,
    requestsAreAnswered,
    countJointEvents,
  ];
  return all.map((create) => create(world));
}
