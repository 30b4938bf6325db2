/** The small worlds whose states are all visited. */
import type { JointPair } from "../../../shared/types/membership.js";
import type { InitialDisk } from "../../kit/raft/raft-logs.js";
import type { WorldBounds } from "./world.js";

export interface NamedWorld {
  readonly name: string;
  readonly bounds: WorldBounds;
  /** Expected minimum number of states; with fewer, an event that the world is meant to cover did not happen. */
  readonly statesMin: number;
  /** Leaderships that must occur (`World.leaderships`), which shows that the changes are not simply refused. */
  readonly reaches?: readonly string[];
  /** Takes about a second, so it is part of every test run. */
  readonly quick: boolean;
}

/** Voters that hold one committed entry. */
function equal(count: number): InitialDisk[] {
  return Array.from({ length: count }, () => ({ terms: [1], term: 1, commit: 1 }));
}

const ends = (terms: readonly number[], term: number): InitialDisk => ({ terms, term, commit: 1 });
const statesMax = 1_000_000;

/** A world of `replicas` in which replica 1 leads term 2, and one more election may happen. */
function led(replicas: number, more: Partial<WorldBounds>): WorldBounds {
  return { disks: equal(replicas), leader: 1, termMax: 3, statesMax, ...more };
}

const pair = (outgoing: number, incoming: number): JointPair => ({ outgoing, incoming });

/** Replacements by joint consensus. In the larger shards some members are lost, which also bounds the states. */
const JOINT_WORLDS: readonly NamedWorld[] = [
  {
    name: "joint, three voters, one lost: the leader's replacement begins",
    bounds: led(4, { nonVotings: [4], lost: [2], changes: [["addVoter", 4, 1]], candidates: [4] }),
    statesMin: 300,
    reaches: ["4 leads 1 2 3 4, 4 replaces 1"],
    quick: true,
  },
  {
    name: "joint, one voter: begins, and is finished or abandoned",
    bounds: led(2, {
      nonVotings: [2],
      changes: [
        ["addVoter", 2, 1],
        ["remove", 1],
        ["remove", 2],
      ],
      candidates: [2],
    }),
    statesMin: 11_000,
    reaches: ["2 leads 1 2, 2 replaces 1", "2 leads 2"],
    quick: false,
  },
  {
    name: "joint, one voter: begins, with a restart",
    bounds: led(2, { nonVotings: [2], changes: [["addVoter", 2, 1]], crashes: 1 }),
    statesMin: 680,
    reaches: ["2 leads 1 2, 2 replaces 1"],
    quick: true,
  },
  {
    name: "joint, two voters: the leader's replacement begins",
    bounds: led(3, { nonVotings: [3], changes: [["addVoter", 3, 1]], candidates: [2] }),
    statesMin: 8_500,
    reaches: ["2 leads 1 2 3, 3 replaces 1"],
    quick: false,
  },
  {
    name: "joint, two voters: abandoned",
    bounds: led(3, { joint: pair(1, 3), changes: [["remove", 3]], candidates: [2] }),
    statesMin: 10_000,
    reaches: ["2 leads 1 2"],
    quick: false,
  },
  {
    name: "joint, two voters and a witness: the witness's replacement begins",
    bounds: led(3, { witnesses: [3], joiningWitnesses: [4], changes: [["addWitness", 4, 3]], termMax: 2 }),
    statesMin: 800,
    reaches: ["1 leads 1 2 3 4, 4 replaces 3"],
    quick: true,
  },
  {
    name: "joint, two voters, one lost: a pair of witnesses ends, with a restart",
    bounds: led(4, {
      witnesses: [3, 4],
      joint: pair(3, 4),
      lost: [2],
      changes: [["remove", 3]],
      crashes: 1,
      crashing: [1],
    }),
    statesMin: 18_000,
    reaches: ["1 leads 1 2 4"],
    quick: false,
  },
  {
    name: "joint, three voters, the pair is lost: it ends, with a restart",
    bounds: led(4, { joint: pair(3, 4), lost: [3, 4], changes: [["remove", 3]], crashes: 1, candidates: [2] }),
    statesMin: 940,
    reaches: ["2 leads 1 2 4"],
    quick: true,
  },
  {
    name: "joint, three voters, one lost: begins, with a restart",
    bounds: led(4, {
      nonVotings: [4],
      lost: [2],
      changes: [["addVoter", 4, 1]],
      crashes: 1,
      crashing: [4],
      candidates: [4],
    }),
    statesMin: 940,
    reaches: ["4 leads 1 2 3 4, 4 replaces 1"],
    quick: true,
  },
  {
    name: "joint, four voters, one lost: the leader's replacement begins",
    bounds: led(5, { nonVotings: [5], lost: [2], changes: [["addVoter", 5, 1]], candidates: [5] }),
    statesMin: 2_600,
    reaches: ["5 leads 1 2 3 4 5, 5 replaces 1"],
    quick: false,
  },
  {
    name: "joint, four voters, the pair is lost: finished",
    bounds: led(5, { joint: pair(4, 5), lost: [4, 5], changes: [["remove", 4]], candidates: [2] }),
    statesMin: 6_100,
    reaches: ["2 leads 1 2 3 5"],
    quick: false,
  },
  {
    name: "joint, five voters, two lost: the leader's replacement begins",
    bounds: led(6, { nonVotings: [6], lost: [2, 3], changes: [["addVoter", 6, 1]], candidates: [6] }),
    statesMin: 2_600,
    reaches: ["6 leads 1 2 3 4 5 6, 6 replaces 1"],
    quick: false,
  },
  {
    name: "joint, five voters, two lost: finished or abandoned",
    bounds: led(6, {
      joint: pair(5, 6),
      lost: [2, 3],
      changes: [
        ["remove", 5],
        ["remove", 6],
      ],
      termMax: 2,
    }),
    statesMin: 270,
    reaches: ["1 leads 1 2 3 4 6", "1 leads 1 2 3 4 5"],
    quick: true,
  },
  {
    name: "joint, five voters, the pair and another are lost: abandoned",
    bounds: led(6, { joint: pair(5, 6), lost: [4, 5, 6], changes: [["remove", 6]], candidates: [2] }),
    statesMin: 6_100,
    reaches: ["2 leads 1 2 3 4 5"],
    quick: false,
  },
  {
    name: "joint, three voters, one lost: the leader's replacement is finished",
    bounds: led(4, { joint: pair(1, 4), lost: [2], changes: [["remove", 1]], candidates: [4] }),
    statesMin: 46_000,
    reaches: ["4 leads 2 3 4"],
    quick: false,
  },
  {
    name: "joint, three voters, one lost: abandoned",
    bounds: led(4, { joint: pair(1, 4), lost: [2], changes: [["remove", 4]], candidates: [3] }),
    statesMin: 10_000,
    reaches: ["3 leads 1 2 3"],
    quick: false,
  },
  {
    name: "joint, three voters: the leader's replacement begins",
    bounds: led(4, { nonVotings: [4], changes: [["addVoter", 4, 1]], candidates: [4] }),
    statesMin: 60_000,
    reaches: ["4 leads 1 2 3 4, 4 replaces 1"],
    quick: false,
  },
];

export const WORLDS: readonly NamedWorld[] = [
  ...JOINT_WORLDS,
  {
    name: "one voter, slow disk, two crashes",
    bounds: { disks: equal(1), termMax: 4, proposals: 2, reads: 1, crashes: 2, slowDisks: true, statesMax },
    statesMin: 2000,
    quick: true,
  },
  {
    name: "two voters, slow disks, a crash",
    bounds: { disks: equal(2), termMax: 2, proposals: 1, crashes: 1, slowDisks: true, statesMax },
    statesMin: 1600,
    quick: true,
  },
  {
    name: "two voters, a read",
    bounds: { disks: equal(2), termMax: 3, reads: 1, statesMax },
    statesMin: 450,
    quick: true,
  },
  {
    name: "three voters, two stand in one term",
    bounds: { disks: equal(3), termMax: 2, candidates: [1, 2], statesMax },
    statesMin: 380,
    quick: true,
  },
  {
    name: "an entry of an old term on a majority (Figure 8)",
    bounds: {
      disks: [ends([1, 2], 3), ends([1], 3), ends([1, 3], 3)],
      config: { replicateBytesMax: 1 },
      termMax: 4,
      candidates: [1],
      statesMax,
    },
    statesMin: 700,
    quick: true,
  },
  {
    name: "a tail that the leader has not",
    bounds: { disks: [ends([1, 3], 3), ends([1, 2, 2], 3)], termMax: 4, proposals: 1, candidates: [1], statesMax },
    statesMin: 110,
    quick: true,
  },
  {
    name: "two voters, a transfer",
    bounds: { disks: equal(2), termMax: 2, proposals: 1, transfers: 1, candidates: [1], statesMax },
    statesMin: 450,
    quick: true,
  },
  {
    name: "a second voter joins",
    bounds: {
      disks: equal(1),
      joining: [2],
      termMax: 3,
      changes: [
        ["addNonVoting", 2],
        ["addVoter", 2],
      ],
      statesMax,
    },
    statesMin: 50,
    quick: true,
  },
  {
    name: "one of two is removed by the other",
    bounds: { disks: equal(2), termMax: 3, changes: [["remove", 2]], statesMax },
    statesMin: 400,
    quick: true,
  },
  {
    name: "a leader of two removes itself",
    bounds: { disks: equal(2), termMax: 3, changes: [["remove", 1]], candidates: [1, 2], statesMax },
    statesMin: 400,
    quick: false,
  },
  {
    name: "two voters, two terms, a proposal and a heartbeat",
    bounds: { disks: equal(2), termMax: 3, proposals: 1, heartbeats: 1, statesMax },
    statesMin: 20_000,
    quick: false,
  },
  {
    name: "two voters, slow disks, three terms, a crash",
    bounds: { disks: equal(2), termMax: 3, crashes: 1, slowDisks: true, statesMax },
    statesMin: 3300,
    quick: false,
  },
  {
    name: "pre-votes of three voters",
    bounds: { disks: equal(3), config: { preVote: true }, termMax: 2, candidates: [1, 2], statesMax },
    statesMin: 20_000,
    quick: false,
  },
  {
    name: "two leaders after another (Figure 8)",
    bounds: {
      disks: [ends([1, 2], 3), ends([1], 3), ends([1, 3], 3)],
      config: { replicateBytesMax: 1 },
      termMax: 4,
      candidates: [1, 3],
      statesMax,
    },
    statesMin: 4200,
    quick: false,
  },
  {
    name: "three voters, a proposal",
    bounds: { disks: equal(3), termMax: 2, proposals: 1, candidates: [1], statesMax },
    statesMin: 20_000,
    quick: false,
  },
  {
    name: "two removals by two leaders",
    bounds: {
      disks: equal(3),
      termMax: 3,
      changes: [
        ["remove", 1],
        ["remove", 2],
      ],
      candidates: [1, 2],
      statesMax,
    },
    statesMin: 20_000,
    quick: false,
  },
];
