/** Planted bugs of splits, at least one for each thing that must carry over (docs/internals/splitting.md). */
import type { Mutant } from "./mutant.js";

const CHILD = "nodehost/objects/splits/split.ts";
const CHILD_HEAD = "{ ...parent, ...counts, index,";

const BUGS: readonly Mutant[] = [
  {
    id: "sealed-parent-takes-commands",
    file: "nodehost/objects/state/shard-state.ts",
    find: "if (phase === SplitPhase.Open) return",
    replace: "if (phase === SplitPhase.Open || phase === SplitPhase.Sealed) return",
    invariant: "a parent and its child both take commands for a slot",
  },
  {
    id: "late-freeze-is-obeyed",
    file: "nodehost/objects/state/formats/split.ts",
    find: "if (kind === EntryKind.Thaw) return open;",
    replace: "if (kind === EntryKind.Thaw) return NEVER_SPLIT;",
    invariant: "a slot has no shard that takes commands after an aborted split",
  },
  {
    id: "child-lacks-answers",
    file: CHILD,
    find: "return key === undefined || has(hashKeyToSlot(key));",
    replace: "return false;",
    invariant: "a call that is repeated across a split runs twice",
  },
  {
    id: "child-lacks-last-changes",
    file: "nodehost/objects/state/split-preparation.ts",
    find: "objects.beforeChange = noteIn(this.objects,",
    replace: "objects.beforeChange = noteIn(new Map(),",
    invariant: "a write that the parent takes while its split is prepared is lost",
  },
  {
    id: "child-lacks-message-numbers",
    tests: ["nodehost/objects/splits/split.integration.test.ts"],
    file: CHILD,
    find: CHILD_HEAD,
    replace: `${CHILD_HEAD} received: new Map(),`,
    invariant: "a message that is delivered again after a split runs twice",
  },
  {
    id: "courier-keeps-its-links",
    file: "nodehost/objects/tasks/outbox-sender.ts",
    find: "if (mapVersion !== this.#mapVersion) this.reset();",
    replace: "",
    invariant: "messages on their way to a parent never reach its children",
  },
  {
    id: "refused-delivery-counts",
    file: "nodehost/objects/tasks/inbox.ts",
    find: "throw frozenOrRetiredShardError(this.#replica);",
    replace: "return { closed: [], last: 0 };",
    invariant: "a message that a frozen shard refuses is lost",
  },
  {
    id: "refused-entry-counts",
    file: "nodehost/objects/ports/replica-port.ts",
    find: "if (result?.value === REFUSED_BY_FROZEN_SHARD_RESULT.value) return shardFrozenError();",
    replace: "if (result?.value === REFUSED_BY_FROZEN_SHARD_RESULT.value) return { value: 0 };",
    invariant: "a delivery or a command that the freeze overtakes is taken for applied",
  },
  {
    id: "sealed-with-messages",
    file: "nodehost/objects/state/machine.ts",
    find: "if (this.#split.phase !== SplitPhase.Draining || this.#outbox.all.size > 0) return;",
    replace:
      "if (this.#split.phase !== SplitPhase.Draining) return;\n    for (const number of [...this.#outbox.all.keys()]) this.#outbox.remove(number);",
    invariant: "the messages in the outbox of a parent are lost, and later ones overtake them",
  },
  {
    id: "child-reuses-task-ids",
    file: CHILD,
    find: CHILD_HEAD,
    replace: `${CHILD_HEAD} lastTaskId: 0,`,
    invariant: "a task id is used twice, so one task replaces another",
  },
  {
    id: "child-reuses-incarnations",
    file: "nodehost/objects/splits/child-rows.ts",
    find: 'case "counters":\n        return true;',
    replace: 'case "counters":\n        return prefix !== "counters";',
    invariant: "the number of an incarnation or of a collection is used twice",
  },
  {
    id: "both-children-get-tasks",
    file: CHILD,
    find: "if (!has(hashKeyToSlot(task.key))) return undefined;",
    replace: "",
    invariant: "alarms and waiting messages run in both children",
  },
  {
    id: "child-lacks-due-times",
    file: "nodehost/objects/splits/child-rows.ts",
    find: 'if (prefix === "due") readSortableNumber(r);',
    replace: 'if (prefix === "due") return false;',
    invariant: "a timer from before a split never runs",
  },
  {
    id: "child-owns-parents-attempts",
    file: CHILD,
    find: "runner: toInheritedReplicaId(task.runner)",
    replace: "runner: 0",
    invariant: "an effect that runs during a split begins again beside it",
  },
  {
    id: "watch-stays-at-parent",
    file: "nodehost/objects/calls/reads.ts",
    find: 'if (activityVerdictOf("watch", machine) === "waits") return WATCH_ANSWER_UNCHANGED;',
    replace: 'if (activityVerdictOf("watch", machine) !== "runs") return WATCH_ANSWER_UNCHANGED;',
    invariant: "a watch gets no value after a split",
    seed: ["objects", 4],
  },
  {
    id: "retired-parent-lists-nothing",
    file: "nodehost/objects/admin/shard-operations.ts",
    find: 'work: "shardOperation",\n    run: ({ type, after, prefix',
    replace: 'work: "control",\n    run: ({ type, after, prefix',
    invariant: "a client with old ranges gets half a listing",
  },
];

export const SPLITS: readonly Mutant[] = BUGS.map((bug) => ({
  faults: "split,transfer,crash,isolate",
  ...bug,
  objects: true,
}));
