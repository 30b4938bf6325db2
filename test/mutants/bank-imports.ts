/** Planted bugs of imports (docs/internals/imports.md). */
import type { Mutant } from "./mutant.js";

const BUGS: readonly Mutant[] = [
  {
    id: "held-alarm-runs",
    file: "nodehost/objects/tasks/scheduler.ts",
    find: "?.alarmId === task.id) return true;",
    replace: "?.alarmId === -1) return true;",
    invariant: "an imported alarm runs before all objects are in place",
  },
  {
    id: "correction-ends-incarnation",
    file: "nodehost/objects/state/apply-import.ts",
    find: "keepsIncarnation: true",
    replace: "keepsIncarnation: false",
    invariant: "a correction with keepWork leaves a payout stuck",
    seed: ["objects", 2],
  },
];

export const IMPORTS: readonly Mutant[] = BUGS.map((bug) => ({
  seed: ["objects", 1],
  ...bug,
  objects: true,
  faults: "recovery,correction,split,crash",
}));
