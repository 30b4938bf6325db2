/** Planted bugs that reproduce real, fixed bugs of this project. */
import type { Mutant } from "./mutant.js";

export const HISTORY: readonly Mutant[] = [
  {
    id: "lower-vote-not-answered",
    file: "nodehost/raft/dispatch.ts",
    find: "  else if (m.type === MessageType.Vote) refuseVote(s, m.from);\n",
    replace: "",
    invariant: "two candidates with different terms never agree (L1, P16)",
    quick: false,
    tests: ["nodehost/raft/election.test.ts"],
  },
  {
    id: "lower-refusal-ignored",
    file: "nodehost/raft/dispatch.ts",
    find: "m.type === MessageType.ProposeDropped || m.type === MessageType.ProposeRefused) handleProposeDropped(s, m);",
    replace: "m.type === MessageType.Superseded) handleProposeDropped(s, m);",
    invariant: "a campaigning replica never learns that its proposals were refused (P19)",
    quick: false,
    tests: ["nodehost/raft/transfer.test.ts"],
  },
];
