/** Planted bugs with which a move of the masters would make the loss of a zone fatal, or would never end. */
import type { Mutant } from "./mutant.js";

const SYSTEM = ["test/sim/system/moves.integration.test.ts"];
const PLANNER = ["master/plan/repair/joint.integration.test.ts"];

export const MOVES: readonly Mutant[] = [
  {
    id: "move-without-pair",
    file: "master/plan/repair/joint.ts",
    find: "if (!promotionRaisesQuorum(facts)) return undefined;",
    replace: "if (promotionRaisesQuorum(facts)) return undefined;",
    invariant: "a move passes through four voters, two of them in one zone (M21, V12)",
    tests: SYSTEM,
  },
  {
    id: "pair-without-need",
    file: "master/plan/repair/joint.ts",
    find: "if (!promotionRaisesQuorum(facts)) return undefined;",
    replace: "if (!promotionRaisesQuorum(facts) && facts.quorum < 0) return undefined;",
    invariant: "a shard with an even number of votes depends on both members of a pair",
    tests: PLANNER,
  },
  {
    id: "witness-moves-without-pair",
    file: "master/plan/repair/joint.ts",
    find: "? facts.voters : facts.witnesses;",
    replace: "? facts.voters : [];",
    invariant: "the move of a witness raises the quorum (M21)",
    tests: SYSTEM,
  },
  {
    id: "witness-paired-before-start",
    file: "master/plan/repair/operation-steps.ts",
    find: 'replicaId)?.fault === "") return undefined;',
    replace: 'replicaId)?.fault !== "x") return undefined;',
    invariant: "a witness shares its vote with one that does not run yet (M21)",
    tests: SYSTEM,
  },
  {
    id: "host-ignores-pair",
    file: "nodehost/agent/request-executor.ts",
    find: 'if (action.replaces !== undefined) return this.#beginJoint("addVoter", shardId, action, action.replaces);',
    replace: "",
    invariant: "a host turns a joint promotion into a plain one (M2)",
    tests: SYSTEM,
  },
  {
    id: "pair-outlasts-new-member",
    file: "master/plan/repair/operation-steps.ts",
    find: "if (stuck !== undefined) return stuck;",
    replace: "",
    invariant: "a pair whose new member has died stays until its host is down (M25)",
    tests: ["test/sim/system/recovery.integration.test.ts"],
  },
  {
    id: "pair-left-behind",
    file: "master/plan/repair/joint.ts",
    find: "if (outgoing === undefined || incoming === undefined) return undefined;",
    replace: "if (outgoing === undefined || incoming === undefined || joint) return undefined;",
    invariant: "the pair of a canceled move never ends",
    tests: PLANNER,
  },
  {
    id: "fitter-member-leaves-pair",
    file: "master/plan/repair/joint.ts",
    find: "fitnessOf(outgoing) < fitnessOf(incoming)",
    replace: "fitnessOf(outgoing) > fitnessOf(incoming)",
    invariant: "a pair ends with the removal of the member that works",
    tests: PLANNER,
  },
  {
    id: "operation-waits-for-foreign-pair",
    file: "master/plan/repair/joint.ts",
    find: "return added !== joint.incoming || removed !== joint.outgoing;",
    replace: "return false;",
    invariant: "an operation and a pair that it does not own block each other",
    tests: PLANNER,
  },
  {
    id: "pair-is-split",
    file: "master/db/update-splits.ts",
    find: "if (confirmed?.joint !== undefined) {",
    replace: "if (confirmed?.joint === null) {",
    invariant: "the children of a split get both members of a pair as voters",
    tests: ["master/db/state/splits.test.ts"],
  },
  {
    id: "master-promoted-beside-old",
    file: "master/members/requested-master-replacer.ts",
    find: 'if (isOldHeard) return "pair";',
    replace: 'if (isOldHeard) return "promote";',
    invariant: "master replace passes through four voters, two of them in one zone (M21, V12)",
    tests: SYSTEM,
  },
  {
    id: "silent-master-displaces-old",
    file: "master/members/requested-master-replacer.ts",
    find: 'return isOldHeard ? "abandon" : "finish";',
    replace: 'return "finish";',
    invariant: "a master that answers is removed for one that does not",
    tests: ["master/members/requested-master-replacer.test.ts"],
  },
];
