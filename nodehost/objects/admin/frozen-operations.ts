/** Says what each operation does at a shard that a split has frozen. The compiler demands a line for a new one. */
import { OPERATIONS, type OperationName, type Operations } from "../../../shared/objects/operations.js";
import type { ObjectCall } from "../../../shared/objects/port.js";
import type { ShardMachine } from "../state/machine.js";
import { isRetired } from "../state/split.js";

/**
 * `runs`: at once, in every phase. `reports`: the same, but a retired shard refuses it. The others wait like calls, and a
 * retired shard then forwards those with a key. It refuses the rest, whose senders would take half a result for the
 * whole.
 */
type Rule<Argument> = "runs" | "reports" | "waits" | ((argument: Argument) => string | undefined);

const keyOf = ({ key }: { readonly key?: string | undefined }): string | undefined =>
  typeof key === "string" ? key : undefined;

const RULES: { readonly [Name in OperationName]: Rule<Operations[Name][0]> } = {
  caller: "runs",
  failedCalls: "runs",
  methods: "runs",
  deliver: "runs",
  attempts: "runs",
  hold: "runs",
  release: "runs",
  freeze: "runs",
  thaw: "runs",
  retire: "runs",
  status: "reports",
  follow: keyOf,
  inside: keyOf,
  expire: keyOf,
  inspect: keyOf,
  failing: keyOf,
  amend: keyOf,
  rows: keyOf,
  timers: keyOf,
  setTimers: keyOf,
  find: "waits",
  keys: "waits",
  export: "waits",
  import: "waits",
  checkImport: "waits",
  sizes: "waits",
  stage: "waits",
  resume: "waits",
};

function ruleOf(name: string): Rule<unknown> {
  return Object.hasOwn(RULES, name) ? (RULES[name as OperationName] as Rule<unknown>) : "runs";
}

/** True if the shard's part in a split keeps the operation from running here now. */
export function isHeldBack(name: string, machine: ShardMachine): boolean {
  if (!machine.isFrozen) return false;
  const rule = ruleOf(name);
  return rule === "reports" ? isRetired(machine) : rule !== "runs";
}

/** The key of the only object that the operation is about; undefined if it is about the whole shard. */
export function keyOfOperation({ name, args }: Pick<ObjectCall, "name" | "args">): string | undefined {
  const rule = ruleOf(name);
  return typeof rule === "function" ? rule(OPERATIONS[name as OperationName].parse(args)) : undefined;
}
