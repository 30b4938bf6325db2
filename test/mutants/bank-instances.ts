/**
 * Planted bugs in the rules for several hosts on one machine: outages and placement count machines. Caught by tests of
 * these rules.
 */
import type { Mutant } from "./mutant.js";

const DETECT = ["master/detect/detect.test.ts"];
const MACHINES = ["master/plan/machines.test.ts"];

export const INSTANCES: readonly Mutant[] = [
  {
    id: "outage-counts-hosts",
    file: "master/detect/detector.ts",
    find: "outage.add(registered.machine, isSilent);",
    replace: 'outage.add("", isSilent);',
    invariant: "with several hosts on each machine, repairs stop after the loss of fewer machines (D8)",
    quick: false,
    tests: DETECT,
  },
  {
    id: "zone-counts-hosts",
    file: "master/detect/detector.ts",
    find: "tally.add(machine, silent);",
    replace: 'tally.add("", silent);',
    invariant: "one machine with several hosts counts as a zone that has failed, and is not replaced (D9)",
    quick: false,
    tests: DETECT,
  },
  {
    id: "busy-machine-not-waited-for",
    file: "master/plan/placement/placement.ts",
    find: "const better = request.limited ? ",
    replace: "const better = soon.length < 0 ? ",
    invariant: "two voters share a machine, because the hosts of another one were at their limit of repairs",
    quick: false,
    tests: MACHINES,
  },
  {
    id: "newcomer-after-shared-machine",
    file: "master/plan/placement/placement.ts",
    find: "      matesOf(ctx, host, request.staying),\n",
    replace: "",
    invariant: "two voters share a machine, because another host joined a moment ago",
    quick: false,
    tests: MACHINES,
  },
  {
    id: "non-voting-members-share-machine",
    file: "master/plan/placement/placement.ts",
    find: "      matesOf(ctx, host, request.taken),\n",
    replace: "",
    invariant: "two non-voting members share a machine while another one has room",
    quick: false,
    tests: MACHINES,
  },
];
