/** Counts what happened during joint configurations, which proves that the runs combine them with the other features. */
import { isInJointPair } from "../../../shared/types/membership.js";
import type { JointEvent } from "./fault-counts.js";
import type { Invariant, SimNode, World } from "./model.js";

/** Observes a run through the hooks of an invariant, and checks nothing. */
export function countJointEvents(world: World): Invariant {
  const { ledger } = world;
  const count = (event: JointEvent): void => void ledger.joint.set(event, (ledger.joint.get(event) ?? 0) + 1);
  const countIfJoint = (node: SimNode, event: JointEvent): void => {
    if (node.membership.joint !== undefined) count(event);
  };
  let newest = 0;
  let rests = 0;
  return {
    id: "JOINT",
    text: "counts the events of joint configurations",
    onApply(node, index, { change }) {
      if (change === undefined || index <= newest) return;
      newest = index;
      for (const event of eventsOfChange(world, node, change.replaces !== undefined)) count(event);
    },
    onLeader: (node) => countIfJoint(node, "jointElections"),
    onEvidence(node, member) {
      if (node.core?.leaderId === member) countIfJoint(node, "jointSuccessions");
    },
    onTransferred(node, { outcome }) {
      if (outcome === "done") countIfJoint(node, "jointTransfers");
    },
    onStart(node) {
      if (node.epoch > 1 && ledger.membership.joint !== undefined) count("jointRestarts");
      countIfJoint(node, "jointStartsFromSnapshot");
    },
    onRestore(_node, meta) {
      if (meta.membership.joint !== undefined) count("jointInstalls");
    },
    onRead(node) {
      if (node.core?.role !== "leader") return;
      countIfJoint(node, node.core.leaseUntilMs > node.clock() ? "jointLeaseReads" : "jointReads");
    },
    afterInput(node) {
      if (ledger.rests > rests) countIfJoint(node, "jointQuiescences");
      rests = ledger.rests;
    },
  };
}

/** `node` is the first to apply a change, so the ledger still has the previous membership. */
function* eventsOfChange(world: World, node: SimNode, beginsPair: boolean): Generator<JointEvent> {
  const [before, after] = [world.ledger.membership, node.membership];
  const isRefused = after.configChangeIndex <= before.configChangeIndex;
  if (before.joint === undefined) {
    if (isRefused && beginsPair) yield "invalidPairsRefused";
    if (after.joint === undefined) return;
    const isWitness = after.witnesses.has(after.joint.incoming);
    yield isWitness ? "pairsOfWitnesses" : "pairsOfVoters";
    if (!isWitness && after.witnesses.size > 0) yield "pairsOfVotersBesideWitness";
    if (!isWitness && before.voters.size === 1) yield "pairsOfOnlyVoter";
  } else if (after.joint !== undefined) yield isRefused ? "thirdChangesRefused" : "jointNonVotingChanges";
  else {
    yield after.removed.has(before.joint.outgoing) ? "pairsFinished" : "pairsAbandoned";
    const leader = world.leader()?.id ?? 0;
    if (isInJointPair(before, leader) && after.removed.has(leader)) yield "pairsLeftByLeader";
    if (world.repair.needed) yield "pairsEndedByRepair";
  }
}
