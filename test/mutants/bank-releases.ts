/** Planted bugs of releases and rollbacks. */
import type { Mutant } from "./mutant.js";

const BY_RELEASES = {
  unseen: "the simulator of objects changes no index function, and compares no migrated mirror",
  tests: ["test/sim/hosts/releases.integration.test.ts"],
};

const BUGS: readonly Mutant[] = [
  {
    id: "old-work-counts-as-new",
    file: "nodehost/objects/commands/method.ts",
    find: "(provenance ?? stored)?.version || current",
    replace: "Math.max((provenance ?? stored)?.version ?? 0, current)",
    invariant: "work of an older version is booked in the wrong unit",
  },
  {
    id: "newer-work-runs",
    file: "nodehost/objects/admission/gate.ts",
    find: "if (version <= definition.version)",
    replace: "if (version <= definition.version + 9)",
    invariant: "old code runs work of a newer version",
  },
  {
    id: "newer-work-waits-for-ever",
    file: "nodehost/objects/admission/gate.ts",
    find: "if (!isAwaitingTypeVersion(task) ||",
    replace: "if (isAwaitingTypeVersion(task) || task.id > 0 ||",
    invariant: "work does not run when its version is back",
  },
  {
    id: "old-rows-count-as-new",
    file: "nodehost/objects/state/formats/stored-object.ts",
    find: "stored.refs?.baseVersion || stored.version",
    replace: "stored.version",
    invariant: "rows of an older version are not converted",
  },
  {
    id: "changed-index-is-kept",
    file: "nodehost/objects/state/stores/index-sets.ts",
    find: "index.version === (own || version)",
    replace: "index.version > 0 && version > 0",
    invariant: "an index has the values of two versions",
  },
  {
    id: "scan-corrects-nothing",
    file: "nodehost/objects/background-jobs/index-comparer.ts",
    find: "return values.every(isEqual) ? undefined : values;",
    replace: 'return values.every(isEqual) || !old.includes("") ? undefined : values;',
    invariant: "an index keeps the values of the code before a release",
    ...BY_RELEASES,
  },
  {
    id: "failing-object-is-omitted",
    file: "nodehost/objects/state/stores/index-sets.ts",
    find: "isExcused ? INDEX_FAILURE_MARKER",
    replace: 'isExcused || key !== "" ? INDEX_FAILURE_MARKER',
    invariant: "find misses an object for which the index throws",
    ...BY_RELEASES,
  },
  {
    id: "mirror-keeps-old-format",
    file: "nodehost/objects/feed/feed.ts",
    find: "if (changed.length > 0) {",
    replace: "if (changed.length > 9) {",
    invariant: "a mirror differs from the queries after a release",
    ...BY_RELEASES,
  },
  {
    id: "made-up-value-is-shown",
    file: "nodehost/objects/releases/unstored-values.ts",
    find: "    this.#met.push(value);",
    replace: '    if (value.key === "") this.#met.push(value);',
    invariant: "an id that a reader has seen changes without a command",
    ...BY_RELEASES,
  },
  {
    id: "changed-migration-is-missed",
    file: "nodehost/objects/background-jobs/feed-comparer.ts",
    find: "else if (current.output !== known.output)",
    replace: "else if (current.output < 0)",
    invariant: "a mirror keeps what an earlier migrate has returned",
    unseen: BY_RELEASES.unseen,
    tests: ["nodehost/objects/feed/feed-formats.test.ts"],
  },
  {
    id: "refused-object-expires",
    file: "nodehost/objects/admission/gate.ts",
    find: '"waits",   "runs"]),\n  effect:',
    replace: '"runs", "runs"]),\n  effect:',
    invariant: "an expiry deletes work that waits for its version",
  },
  {
    id: "effect-call-has-no-version",
    file: "nodehost/objects/effects/effect-calls.ts",
    find: "args, origin, from };",
    replace: "args, origin, from: from === 0 ? from : undefined };",
    invariant: "the call of an effect is booked in the wrong unit",
    seed: ["objects", 26],
  },
  {
    id: "import-drops-effects",
    file: "nodehost/objects/state/apply-import.ts",
    find: "givenUp.add(effect, failure);",
    replace: "if (effect.id < 0) givenUp.add(effect, failure);",
    invariant: "a payment has no `done`, and is not listed",
    faults: "import",
  },
  {
    id: "refused-message-vanishes",
    file: "nodehost/objects/state/stores/given-up-effects.ts",
    find: "timeMs: number, error: string): void {",
    replace: "timeMs: number, error: string): void {\n    if (timeMs > 0) return;",
    invariant: "a refused message is lost",
    faults: "webhook,transfer",
  },
  {
    id: "key-ends-with-deadline",
    file: "nodehost/objects/state/stores/stored-answers.ts",
    find: "if (call.isKeyed && call.number === 1)",
    replace: "if (call.isKeyed && call.number === 0)",
    invariant: "a payment is applied again after its deadline",
    faults: "webhook,transfer",
  },
  {
    id: "answers-stay-for-ever",
    file: "nodehost/objects/state/stores/stored-answers.ts",
    find: "if (due) this.#sweep();",
    replace: "if (due && timeMs < 0) this.#sweep();",
    invariant: "a shard keeps bytes beyond their time of retention",
    faults: "transfer",
  },
];

export const RELEASES: readonly Mutant[] = BUGS.map((bug) => ({
  faults: "release,rollback,transfer",
  ...bug,
  objects: true,
}));
