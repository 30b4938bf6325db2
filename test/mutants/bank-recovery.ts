/** Planted bugs with which a recovery would lose writes or never end. */
import type { Mutant } from "./mutant.js";

const SYSTEM = ["test/sim/system/recovery.integration.test.ts"];

export const RECOVERY: readonly Mutant[] = [
  {
    id: "old-lineage-runs-without-leader",
    file: "master/plan/repair/housekeeping.ts",
    find: "if (superseded.length === 0 || shard.confirmed === undefined) return NO_HOUSEKEEPING;",
    replace: "if (!ctx.mayPlan || shard.confirmed === undefined) return NO_HOUSEKEEPING;",
    invariant: "superseded members acknowledge writes while the planner is held back (M23)",
    tests: SYSTEM,
  },
  {
    id: "old-lineage-deleted-without-leader",
    file: "master/plan/repair/housekeeping.ts",
    find: '{ kind: "stop", replicaId, supersededBy: shard.confirmed.lineage },',
    replace: '{ kind: "removeData", replicaId },',
    invariant: "the last copy of a shard is deleted while the survivor of its recovery is away (M23)",
    tests: SYSTEM,
  },
  {
    id: "late-stop-hits-new-lineage",
    file: "nodehost/engine/engine.ts",
    find: "if (membership.lineage >= lineage) return false;",
    replace: "",
    invariant: "a delayed request stops the survivor of a second recovery",
    tests: ["nodehost/agent/request-executor.test.ts"],
  },
  {
    id: "lineage-used-twice",
    file: "master/plan/repair/shard-recovery.ts",
    find: "return confirmed + attempts.length;",
    replace: "return confirmed;",
    invariant: "two recoveries begin the same lineage, and neither supersedes the other",
    tests: SYSTEM,
  },
  {
    id: "own-removal-blocks-recovery",
    file: "nodehost/engine/lifecycle/stopped-membership.ts",
    find: "if (hasOpenChange && removesItself && ",
    replace: "if (!hasOpenChange && removesItself && ",
    invariant: "a recovery waits forever for a survivor that was being removed (M26)",
    tests: SYSTEM,
  },
  {
    id: "recovery-prefers-shorter-log",
    file: "master/plan/repair/survivors.ts",
    find: "b.logEnd.index - a.logEnd.index ||",
    replace: "a.logEnd.index - b.logEnd.index ||",
    invariant: "a recovery drops the writes that only the leaving member has (M26)",
    tests: SYSTEM,
  },
];
