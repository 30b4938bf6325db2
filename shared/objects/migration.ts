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

type Migrate = (value: unknown, from: number, owner: unknown) => unknown;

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
  const migrate: Migrate = (old, from, owner) => {
    let value = old;
    for (const { version, run } of steps) {
      if (version <= from) continue;
      value = run(value, owner);
      if (value === undefined || detectThenableAndIgnoreRejection(value))
        throw invalidArgument(`step ${version} of ${what} must be synchronous, and return the converted value`);
    }
    return value;
  };
  // Hosts compare the source text of functions to detect that the application has corrected its code. But the wrapper
  // `migrate` above has the same source text whatever its steps are. So its `toString` returns the text of every step.
  const text = steps.map(({ version, run }) => `${version}: ${run}`).join("\n");
  return Object.assign(migrate, { [VERSIONS]: steps.map(({ version }) => version), toString: () => text });
}

/** Throws if a migration step converts to a version that is higher than `version`, the version of the object type. */
export function checkMigrationSteps(what: string, migrate: unknown, version: number): void {
  const last: number = Object(migrate)[VERSIONS]?.at(-1) ?? 0;
  if (last > version)
    throw invalidArgument(`${what} has a step ${last}, but "version" is ${version}: raise it to ${last}`);
}
