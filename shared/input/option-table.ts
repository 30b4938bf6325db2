/**
 * The check that every public function makes of its options, before it has any effect. An option that is ignored would
 * change what the call does: with a misspelled `dryRun` it deletes, and with a misspelled `prefix` it reads everything.
 * test/repo/options.integration.test.ts finds the public functions that lack the check.
 *
 * Invariants: a check that passes allocates nothing, because it runs for every call. A message never shows the content
 * of a string, which may be a secret.
 */
import type { OpError } from "../errors.js";
import { invalidArgument } from "./arguments.js";
import { closestSpelling } from "./nearest.js";

/** The values that one option accepts. */
export interface OptionRule {
  /** Completes the message "x is a string, expected …". */
  readonly expected: string;
  readonly accepts: (value: unknown) => boolean;
  /** True if the option takes one of a few words. It holds no secret then, so an error shows a wrong string. */
  readonly isKeyword?: boolean;
  /** Refuses `undefined`, because without the option the call would read, change or be allowed more. */
  readonly narrows?: boolean;
  /** Keeps the option's name out of messages. */
  readonly isInternal?: boolean;
  /** The options inside this option. */
  readonly table?: OptionTable<object>;
}

/** A rule for each option of a type. The compiler checks that no option is missing. */
export type OptionRules<Options> = { readonly [Name in keyof Required<Options>]: OptionRule };

/** How a table refuses options. */
export interface Refusal {
  /** Creates the error. Default: DL_ERR_INVALID_ARGUMENT. */
  readonly error?: (text: string) => OpError;
  /** Also refuses an unknown name whose value is undefined. Default: true if a rule narrows the call. */
  readonly selects?: boolean;
  /** The next step for a caller that has passed an unknown name. */
  readonly hint?: string;
}

/** The options of a function. */
export class OptionTable<Options> {
  readonly rules: OptionRules<Options>;
  readonly #byName: ReadonlyMap<string, OptionRule>;
  readonly #error: (text: string) => OpError;
  readonly #selects: boolean;
  readonly #hint: string | undefined;

  constructor(rules: OptionRules<Options>, { error = invalidArgument, selects, hint }: Refusal = {}) {
    this.rules = rules;
    this.#byName = new Map(Object.entries<OptionRule>(rules));
    this.#error = error;
    this.#selects = selects ?? [...this.#byName.values()].some(({ narrows }) => narrows === true);
    this.#hint = hint;
  }

  /**
   * Throws unless `options` is undefined, or an object with known names and valid values. `call` names the function in
   * the message.
   */
  check(call: string, options: unknown): void {
    const error = this.errorOf(call, options);
    if (error !== undefined) throw error;
  }

  /** Like `check`, for a function that cannot do without its options. */
  require(call: string, options: unknown): void {
    if (options === undefined) throw this.#error(`${call}: ${this.#describeNoObject(options)}`);
    this.check(call, options);
  }

  /** Returns the error that `check` throws, for a function that reports its errors in another way. */
  errorOf(call: string, options: unknown): OpError | undefined {
    if (options === undefined) return undefined;
    const problem = this.#problemOf(options, "");
    return problem === undefined ? undefined : this.#error(`${call}: ${problem}`);
  }

  /** `path` is the prefix of nested options, such as "tls.". */
  #problemOf(options: unknown, path: string): string | undefined {
    if (!isRecord(options)) return this.#describeNoObject(options);
    let problem: string | undefined;
    for (const name in options) problem ??= this.#problemOfOne(name, options[name], path);
    if (options.constructor === Object) return problem;
    // The loop above misses the getters of a class.
    for (const name in this.rules) if (name in options) problem ??= this.#problemOfOne(name, options[name], path);
    return problem;
  }

  #problemOfOne(name: string, value: unknown, path: string): string | undefined {
    const rule = this.#byName.get(name);
    if (rule === undefined) {
      // Some libraries add enumerable members to all objects.
      if ((value === undefined && !this.#selects) || name in Object.prototype) return undefined;
      return this.#describeUnknown(name, path);
    }
    if (value === undefined) {
      if (rule.narrows !== true) return undefined;
      return `${path}${name} is undefined, expected ${rule.expected}; check the value, or leave the option out`;
    }
    if (!rule.accepts(value)) {
      // A number in place of a string may be a password.
      const hidden = typeof value === "number" && rule.accepts("text") ? "a number" : describe(value);
      const shown = rule.isKeyword === true && typeof value === "string" ? JSON.stringify(value.slice(0, 40)) : hidden;
      return `${path}${name} is ${shown}, expected ${rule.expected}`;
    }
    return rule.table === undefined ? undefined : rule.table.#problemOf(value, `${path}${name}.`);
  }

  #describeNoObject(options: unknown): string {
    return `the options are ${describe(options)}, expected an object: { ${this.#names().join(", ")} }`;
  }

  #describeUnknown(name: string, path: string): string {
    const names = this.#names();
    const meant = closestSpelling(name, names);
    const problem = `${JSON.stringify(path + name)} is not an option`;
    if (meant !== undefined) return `${problem}; did you mean ${path}${meant}?`;
    return `${problem}, expected ${names.join(", ") || "none"}${this.#hint === undefined ? "" : `; ${this.#hint}`}`;
  }

  #names(): string[] {
    return [...this.#byName].flatMap(([name, { isInternal }]) => (isInternal === true ? [] : name));
  }
}

/** Creates a rule. `expected` completes the message "x is a string, expected …". */
export function rule(expected: string, accepts: (value: unknown) => boolean): OptionRule {
  return { expected, accepts };
}

/** For an option whose value is data, or is checked where it is used. */
export const ANY = rule("a value", () => true);
export const BOOLEAN = rule("true or false", (value) => typeof value === "boolean");
/** If this rule accepted undefined, `{ dryRun: args.dryrun }` would make the change that it is meant to preview. */
export const DRY_RUN = narrowing(BOOLEAN);
export const STRING = rule("a string", (value) => typeof value === "string");
export const NAME = rule("a string that is not empty", (value) => typeof value === "string" && value !== "");
export const NUMBER = rule("a number", (value) => typeof value === "number");
export const FUNCTION = rule("a function", (value) => typeof value === "function");
/** Any object, including an instance of a class. */
export const OBJECT = rule("an object", (value) => typeof value === "object" && value !== null);
export const SIGNAL = rule(
  "an AbortSignal",
  (value) => typeof (value as Partial<AbortSignal> | null)?.addEventListener === "function",
);
export const STRINGS = listOf(STRING, "an array of strings");

/** The rules for the options that every asynchronous call accepts. */
export const CALL_RULES = { timeoutMs: NUMBER, signal: SIGNAL } as const;

/** The options of a call that has no others. */
export const CALL_OPTIONS = new OptionTable(CALL_RULES);
/** The options of a stream that lasts until it is canceled. */
export const SIGNAL_OPTIONS = new OptionTable({ signal: SIGNAL });

export function integerFrom(least: number): OptionRule {
  return rule(`an integer from ${least}`, (value) => Number.isSafeInteger(value) && Number(value) >= least);
}

export function oneOf(...values: readonly string[]): OptionRule {
  const expected = values.map((value) => `"${value}"`).join(" or ");
  return { ...rule(expected, (value) => values.some((known) => known === value)), isKeyword: true };
}

export function either(first: OptionRule, second: OptionRule): OptionRule {
  return rule(`${first.expected}, or ${second.expected}`, (value) => first.accepts(value) || second.accepts(value));
}

export function listOf(item: OptionRule, expected: string): OptionRule {
  return rule(expected, (value) => Array.isArray(value) && value.every(item.accepts));
}

/** The rule for an option that holds further options. */
export function nested<Options>(rules: OptionRules<Options>): OptionRule {
  return { ...rule("an object", isRecord), table: new OptionTable<object>(rules) };
}

/** Marks a condition, a selection or an identity: see `OptionRule.narrows`. */
export function narrowing(base: OptionRule): OptionRule {
  return { ...base, narrows: true };
}

export function internal(base: OptionRule): OptionRule {
  return { ...base, isInternal: true };
}

/** True for an object that can hold options. An array, a Map, a Promise or an AbortSignal cannot. */
function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== "object" || value === null) return false;
  if (value.constructor === Object) return true;
  const tag = Object.prototype.toString.call(value);
  return tag === "[object Object]" || tag === "[object Module]";
}

function describe(value: unknown): string {
  if (typeof value === "string") return value === "" ? "an empty string" : "a string";
  if (typeof value === "function" || typeof value === "bigint" || typeof value === "symbol") return `a ${typeof value}`;
  if (typeof value !== "object" || value === null) return String(value);
  if (Array.isArray(value)) return "an array";
  return isRecord(value) ? "an object" : `an instance of ${Object.prototype.toString.call(value).slice(8, -1)}`;
}
