/** Planted bugs of releases and rollbacks. The first seeds of their simulator catch them. */
import type { Mutant } from "./mutant.js";

const BUGS: readonly Mutant[] = [
  {
    id: "old-work-counts-as-new",
    file: "nodehost/objects/run/method.ts",
    find: "(provenance ?? stored)?.version || present",
    replace: "Math.max((provenance ?? stored)?.version ?? 0, present)",
    invariant: "work of an older version is booked in the wrong unit",
  },
  {
    id: "newer-work-runs",
    file: "nodehost/objects/run/gate.ts",
    find: "if (version <= definition.version)",
    replace: "if (version <= definition.version + 9)",
    invariant: "old code runs work of a newer version",
  },
  {
    id: "newer-work-waits-for-ever",
    file: "nodehost/objects/run/gate.ts",
    find: "if (!awaitsVersion(task) ||",
    replace: "if (awaitsVersion(task) || task.id > 0 ||",
    invariant: "work does not run when its version is back",
  },
  {
    id: "old-rows-count-as-new",
    file: "nodehost/objects/state/stored-object.ts",
    find: "stored.refs?.baseVersion || stored.version",
    replace: "stored.version",
    invariant: "rows of an older version are not converted",
  },
  {
    id: "changed-index-is-kept",
    file: "nodehost/objects/state/index-sets.ts",
    find: "index.version === (own || version)",
    replace: "index.version > 0 && version > 0",
    invariant: "an index has the values of two versions",
  },
];

export const RELEASES: readonly Mutant[] = BUGS.map((bug) => ({
  ...bug,
  tests: ["test/hosts/releases.test.ts"],
  unseen: "only the simulator of releases has several versions of an application",
}));
