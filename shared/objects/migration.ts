/**
 * Lets an application write `migrate` as steps, one for each version. A definition stores the steps as a single
 * function, so hosts only ever handle a function.
 */
import { invalidArgument } from "../input/arguments.js";
import { describeWithoutContent } from "./order.js";
import { detectThenableAndIgnoreRejection } from "./schemas.js";
import { isPlain } from "./value.js";

/**
 * The key under which a `migrate` function stores the versions of its steps. It is a registered symbol, because another
 * copy of this package may have created the definition.
 */
const VERSIONS = Symbol.for("drumline.migrationSteps");

/** Runs `step`, which converts `value` to `version`, and returns its result. */
export type StepRunner = (value: unknown, version: number, step: (value: unknown) => unknown) => unknown;

/** Only a function that was given as steps takes `runStep`. */
type Migrate = (value: unknown, from: number, owner: unknown, runStep?: StepRunner) => unknown;

/** Returns the versions of the steps, or undefined if `migrate` was not given as steps. */
export function migrationStepsOf(migrate: unknown): readonly number[] | undefined {
  return Object(migrate)[VERSIONS];
}

/**
 * Returns `migrate` as one function, whether it was given as a function or as steps. Throws DL_ERR_INVALID_ARGUMENT.
 */
export function parseMigration(what: string, given: unknown): Migrate {
  if (typeof given === "function") return given as Migrate;
  if (!isPlain(given))
    throw invalidArgument(
      `${what} is ${describeWithoutContent(given)}, expected a function, or steps: { 2: (old) => … }`,
    );
  const steps = Object.entries(given).map(([name, run]) => {
    const version = /^[1-9]\d*$/.test(name) ? Number(name) : 0;
    if (version < 2)
      throw invalidArgument(`${what} has a step "${name}", expected the version that it converts to, from 2`);
    if (typeof run !== "function") throw invalidArgument(`step ${name} of ${what} must be a function`);
    return { version, run };
  });
  steps.sort((a, b) => a.version - b.version);
  const migrate: Migrate = (old, from, owner, runStep) => {
    let value = old;
    for (const { version, run } of steps) {
      if (version <= from) continue;
      value = runStep === undefined ? run(value, owner) : runStep(value, version, (given) => run(given, owner));
      if (value === undefined || detectThenableAndIgnoreRejection(value))
        throw invalidArgument(`step ${version} of ${what} must be synchronous, and return the converted value`);
    }
    return value;
  };
  // A task that has crashed hosts runs again when the source text of its type changes (crash-guard.ts). But the wrapper
  // `migrate` above has the same source text whatever its steps are. So its `toString` returns the text of every step.
  const text = steps.map(({ version, run }) => `${version}: ${run}`).join("\n");
  return Object.assign(migrate, { [VERSIONS]: steps.map(({ version }) => version), toString: () => text });
}

/**
 * Throws if `migrate` does not fit `version`, the version of the object type: if a step converts to a higher version,
 * or if one function would treat the values of several older versions alike.
 */
export function checkMigrationSteps(what: string, migrate: unknown, version: number): void {
  const steps = migrationStepsOf(migrate);
  if (
    steps === undefined &&
    version > 2 &&
    typeof migrate === "function" &&
    ignoresFrom(String(migrate), migrate.length)
  ) {
    const problem = `is one function that ignores "from", so at version ${version} it converts values that it has converted`;
    throw invalidArgument(
      `${what} ${problem}: write it as the step of the version that introduced it, as in { 2: (old) => … }`,
    );
  }
  const last = steps?.at(-1) ?? 0;
  if (last > version)
    throw invalidArgument(`${what} has a step ${last}, but "version" is ${version}: raise it to ${last}`);
}

/**
 * True if a function with this source text and `length` certainly does not use its second parameter. Minifiers rename
 * and remove parameters, but keep those that are used. Any form that this does not understand counts as a use.
 */
function ignoresFrom(source: string, length: number): boolean {
  if (source.includes("[native code]")) return length === 1;
  if (/\barguments\b/.test(source)) return false;
  if (/^[\w$]+\s*=>/.test(source)) return true;
  const parameters = parametersOf(source);
  if (parameters === undefined) return false;
  if (parameters.slice(0, 2).some((one) => one.startsWith("..."))) return false;
  const [, second = ""] = parameters;
  if (second === "") return true;
  const [name] = /^[\w$]+(?=\s*(=|$))/.exec(second) ?? [];
  return name !== undefined && source.split(/[^\w$]+/).filter((word) => word === name).length === 1;
}

/** Splits the first list in parentheses at its commas. Returns undefined if strings or comments could mislead it. */
function parametersOf(text: string): string[] | undefined {
  const parameters: string[] = [];
  let depth = 0;
  let start = text.indexOf("(") + 1;
  for (let at = start; start > 0 && at < text.length; at++) {
    const char = text.charAt(at);
    if ("\"'`/".includes(char)) return undefined;
    if (depth === 0 && (char === "," || char === ")")) {
      parameters.push(text.slice(start, at).trim());
      if (char === ")") return parameters;
      start = at + 1;
    } else if ("([{".includes(char)) depth += 1;
    else if (")]}".includes(char)) depth -= 1;
  }
  return undefined;
}
