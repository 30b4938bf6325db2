/**
 * Counts how often each fault really happened, which proves that a run was not fault-free. One name per option or
 * effect.
 */
export const FAULTS = [
  "drops",
  "duplicates",
  "replays",
  "longDelays",
  "partitionIsolate",
  "partitionHalves",
  "partitionOneWayIn",
  "partitionOneWayOut",
  "partitionRing",
  "partitionBridge",
  "partitionRandom",
  "freezes",
  "longFreezes",
  "crashesOfAll",
  "removedReturn",
  "slowWrites",
  "slowApplies",
  "lostBlocks",
  "tornBlocks",
  "lostNames",
  "processDeaths",
  "writeErrors",
  "syncErrors",
  "readErrors",
  "stuckWrites",
  "checkpointErrors",
  "fullDisks",
  "fullDiskRefusals",
  "failStops",
  "fenced",
  "segmentsReused",
  "snapshotsRefused",
  "snapshotCut",
  "snapshotFlipped",
  "snapshotDoubled",
  "snapshotMoved",
  "snapshotTwice",
  "snapshotLate",
  "flipMiddle",
  "flipTail",
  "flipSnapshot",
  "loseBlock",
  "loseSegment",
  "cutSegment",
  "loseWal",
  "loseCheckpoint",
  "loseSnapshot",
  "staleWal",
  "lostDisks",
  "staleDisks",
  "damageFound",
  "damageHarmless",
  "standstills",
  "crashPoint1",
  "crashPoint2",
  "crashPoint3",
  "crashPoint4",
  "crashPoint5",
  "crashPoint6",
  "atSnapshot1",
  "atSnapshot2",
  "atSnapshot3",
  "atSnapshot4",
  "atSnapshot5",
  "atCompaction",
  "atEviction",
  "atChangeProposed",
  "atChangeAppended",
  "atChangeCommitted",
  "atChangeApplied",
  "siegeOnVote",
  "siegeOnAppend",
  "siegeOnLead",
  "siegeOnCommit",
  "siegeOnTransfer",
  "siegeFreezes",
  "siegeIsolations",
  "isolatedMembers",
  "loneLeaders",
  "deafLeaders",
  "clogs",
  "flaps",
  "swizzles",
  "oldReplays",
  "clockJumps",
  "clockHalts",
  "changeStorms",
  "transferStorms",
  "machineFailures",
  "poisoned",
  "machinesAhead",
  "resultsLost",
  "lateCampaigns",
] as const;

export type Fault = (typeof FAULTS)[number];

/** The events that joint-counts.ts counts. */
export const JOINT_EVENTS = [
  "pairsOfVoters",
  "pairsOfWitnesses",
  "pairsOfVotersBesideWitness",
  "pairsOfOnlyVoter",
  "pairsFinished",
  "pairsAbandoned",
  "pairsLeftByLeader",
  "pairsEndedByRepair",
  "invalidPairsRefused",
  "thirdChangesRefused",
  "jointNonVotingChanges",
  "jointElections",
  "jointTransfers",
  "jointRestarts",
  "jointStartsFromSnapshot",
  "jointInstalls",
  "jointReads",
  "jointLeaseReads",
  "jointQuiescences",
] as const;

export type JointEvent = (typeof JOINT_EVENTS)[number];

export class FaultCounts {
  readonly counts = new Map<Fault, number>();

  add(fault: Fault, times = 1): void {
    this.counts.set(fault, (this.counts.get(fault) ?? 0) + times);
  }
}

/** Adds two counts. The result has every fault, also those that never happened. */
export function addFaults(a: ReadonlyMap<Fault, number>, b: ReadonlyMap<Fault, number>): ReadonlyMap<Fault, number> {
  return new Map(FAULTS.map((fault) => [fault, (a.get(fault) ?? 0) + (b.get(fault) ?? 0)]));
}
