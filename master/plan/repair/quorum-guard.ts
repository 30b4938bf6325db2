/**
 * The last check before every membership change (simulator invariant M1). It refuses a step if the live, caught-up
 * voters and witnesses are fewer than the quorum, now or in the resulting configuration. For a member whose host does
 * not report, it believes the leader (`supportsQuorum`). It also refuses to remove the last voter that is reported to
 * apply entries, because witnesses hold no data. During a joint configuration, it allows only the step that ends it. It
 * uses only the shard's facts and the change, so it does not depend on any other decision.
 */
import { pluralize } from "../../../shared/text/count.js";
import type { ReplicaId } from "../../../shared/types/ids.js";
import { isInJointPair } from "../../../shared/types/membership.js";
import { countVotes, isAmong, quorumSize, totalVotes, type Voting, votingAfter } from "../../../shared/types/quorum.js";
import type { ShardFacts } from "../facts/shard-facts.js";
import { isNotApplyingOrServing } from "../pass/member-condition.js";
import { NO_CONFIRMED_LEADER } from "../pass/wait-text.js";
import { lazy, type Sentence, type TextWait } from "../pass/waits.js";

/** One change of a shard's membership, which `checkQuorumForStep` checks before it is made. */
export type MembershipStep =
  | { readonly kind: "addNonVoting" }
  /** A new witness counts towards the quorum size as soon as it is added, although it does not run yet. */
  | { readonly kind: "addWitness"; readonly replaces?: ReplicaId }
  | { readonly kind: "promote"; readonly replicaId: ReplicaId; readonly replaces?: ReplicaId }
  | { readonly kind: "remove"; readonly replicaId: ReplicaId };

/** Returns why the step must not be taken now, or undefined if the step is safe. */
export function checkQuorumForStep(facts: ShardFacts, step: MembershipStep): TextWait | undefined {
  const text = obstacleOf(facts, step);
  return text === undefined ? undefined : { kind: "quorumGuard", text };
}

function obstacleOf(facts: ShardFacts, step: MembershipStep): Sentence | undefined {
  if (facts.leader === undefined) return NO_CONFIRMED_LEADER;
  const endsPair = step.kind === "remove" && isInJointPair(facts.membership, step.replicaId);
  if (facts.membership.joint !== undefined && !endsPair)
    return "the joint configuration of an earlier move must end first";
  // Ending a joint configuration never makes a quorum harder to reach, so only the result is checked.
  if (facts.margin < 0 && !endsPair)
    return lazy`${pluralize(facts.margin + facts.quorum, "live voter")}, quorum is ${facts.quorum}`;
  if (step.kind === "promote") {
    const member = facts.members.find((m) => m.replicaId === step.replicaId);
    if (member === undefined || !member.live) return `replica ${step.replicaId} is down or has not caught up`;
    if (member.role !== "nonVoting") return `replica ${step.replicaId} already votes`;
  }
  if (step.kind === "remove") {
    if (!facts.voters.some((m) => m.live && !isNotApplyingOrServing(m) && m.replicaId !== step.replicaId))
      return "no live voter would be left";
  }
  const after = votingAfterStep(facts.membership, step);
  const [voters, quorum] = [totalVotes(after), quorumSize(after)];
  const live = countVotes(after, isAmong(facts.members.filter((m) => m.supportsQuorum)));
  if (voters < 1) return "the last voter cannot be removed";
  if (live < quorum) return lazy`afterwards ${pluralize(live, "live voter")} of ${voters}, quorum ${quorum}`;
  return undefined;
}

function votingAfterStep(m: Voting, step: MembershipStep): Voting {
  if (step.kind === "addNonVoting") return m;
  // The witness may have no id yet. No member has the id 0, so it does not count as live.
  if (step.kind === "addWitness") return votingAfter(m, { ...step, replicaId: 0 });
  return votingAfter(m, { ...step, kind: step.kind === "promote" ? "addVoter" : "remove" });
}
