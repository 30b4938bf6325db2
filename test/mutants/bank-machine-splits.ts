/** Planted bugs in the splits of custom state machines (docs/internals/splitting.md#other-state-machines). */
import type { Mutant } from "./mutant.js";

const CHILDREN = "nodehost/api/transfers/split-children.ts";
const BY_SPLIT_RUN = {
  unseen: "only the seeds of system-machine-splits split a custom state machine",
  tests: ["test/sim/system/machine-splits.integration.test.ts"],
};

export const MACHINE_SPLITS: readonly Mutant[] = [
  {
    id: "child-lacks-sessions",
    file: CHILDREN,
    find: "    whole?.sessions,\n",
    replace: "",
    invariant: "a write that is repeated across a split cannot learn whether it was applied",
    ...BY_SPLIT_RUN,
  },
  {
    id: "frozen-parent-takes-writes",
    file: "nodehost/rsm/applier.ts",
    find: "if (isClosed(this.seal)) return void",
    replace: 'if (isClosed(this.seal) && this.seal.split?.phase !== "sealed") return void',
    invariant: "a write that the parent acknowledges after its freeze is missing in the children",
    ...BY_SPLIT_RUN,
  },
  {
    id: "retain-is-not-synced",
    file: "nodehost/rsm/rsm.ts",
    find: 'if (kind === "onDisk") await machine.sync();',
    replace: "",
    invariant: "a replica that crashes after a split has the keys of its sibling again",
    ...BY_SPLIT_RUN,
  },
];
