/** Planted bugs of effects, timers, expiry and replies. The invariants of test/hosts/errands.ts catch them. */
import type { Mutant } from "./mutant.js";

const BUGS: readonly Mutant[] = [
  {
    id: "effect-runs-uncommitted",
    file: "nodehost/objects/run/context.ts",
    find: "  result.startedBytes = startedBytes;",
    replace: `  result.startedBytes = startedBytes;
  const early = { id: label, attempt: 0, signal: new AbortController().signal };
  Promise.resolve(effects[effect]?.run(early as never, ...(args as never[]))).catch(() => {});`,
    invariant: "an effect runs although its start is not committed",
  },
  {
    id: "effect-id-changes",
    file: "nodehost/objects/effects/attempt.ts",
    find: "id: this.task.label,",
    replace: 'id: this.task.label + "+".repeat(this.number - 1),',
    invariant: "the attempts of an effect have different ids",
    quick: true,
    tests: ["nodehost/objects/effects/effects.test.ts"],
  },
  {
    id: "effect-ends-twice",
    file: "nodehost/objects/state/apply-tasks.ts",
    find: "    tasks.remove(id);\n    if (completion",
    replace: "    if (attempt > 1) tasks.remove(id);\n    if (completion",
    invariant: "an effect has two results",
  },
  {
    id: "effect-of-dead-host-stays",
    file: "nodehost/objects/effects/runner.ts",
    find: "env.now() < heardMs + LEASE_MS",
    replace: "env.now() < heardMs + 1000 * LEASE_MS",
    invariant: "an effect whose host has died never ends",
  },
  {
    id: "snapshot-forgets-attempts",
    file: "nodehost/objects/state/task.ts",
    find: "w.varint(task.attempts)",
    replace: "w.varint(0 * task.attempts)",
    invariant: "attempts count from 1 again after a snapshot",
  },
  {
    id: "work-outlives-object",
    file: "nodehost/objects/state/machine.ts",
    find: "this.#tasks.ownedBy(incarnation)",
    replace: "this.#tasks.ownedBy(-incarnation)",
    invariant: "done runs for an object that was removed",
  },
  {
    id: "work-outlives-object-in-batch",
    file: "nodehost/objects/run/command-batch.ts",
    find: "        return this.#wasRemoved;",
    replace: "        return false;",
    invariant: "a reply or result runs after the command before it has removed the object",
  },
  {
    id: "timer-early",
    file: "nodehost/objects/run/context.ts",
    find: 'const dueMs = timeOf(timeMs, "schedule");',
    replace: 'const dueMs = timeOf(timeMs, "schedule") - 20;',
    invariant: "a timer runs early",
  },
  {
    id: "timer-runs-twice",
    file: "nodehost/objects/state/timer-rows.ts",
    find: "this.deleteRow(key.slice(NUMBER_CHARS));",
    replace: "timeMs % 8 === 0 ? this.#read(key.slice(NUMBER_CHARS)) : this.deleteRow(key.slice(NUMBER_CHARS));",
    invariant: "a timer stays in the table after it has run",
  },
  {
    id: "due-timer-not-cancelled",
    file: "nodehost/objects/state/apply-tasks.ts",
    find: "    tasks.remove(tasks.timerOf(incarnation, label)?.id ?? 0);\n",
    replace: "",
    invariant: "a timer that was already due runs after it was cancelled or replaced",
  },
  {
    id: "timer-not-cancelled-in-batch",
    file: "nodehost/objects/run/command-batch.ts",
    find: "kind !== TaskKind.Effect && label === task.label",
    replace: "kind === TaskKind.Effect && label === task.label",
    invariant: "a timer runs after the command before it has cancelled it",
  },
  {
    id: "expiry-not-cleared",
    file: "nodehost/objects/run/context.ts",
    find: '    cancel(running, "expireAt", EXPIRY_LABEL);\n',
    replace: "",
    invariant: "an object expires after its expiry was cleared",
  },
  {
    id: "reply-to-next-life",
    file: "nodehost/objects/state/apply-tasks.ts",
    find: "incarnationOf(parts, envelope) !== incarnation",
    replace: "incarnationOf(parts, envelope) === undefined",
    invariant: "an object that was made again gets a reply to the removed one",
  },
  {
    id: "reply-loses-refusal",
    file: "nodehost/objects/state/task.ts",
    find: "{ kind: answer.kind,",
    replace: "{ kind: 0 * answer.kind,",
    invariant: "a refusal arrives as a value",
  },
];

export const OUTSIDE_WORLD: readonly Mutant[] = BUGS.map((bug) => ({
  ...bug,
  tests: [...(bug.tests ?? []), "nodehost/objects/effects/outside-world.test.ts"],
}));
