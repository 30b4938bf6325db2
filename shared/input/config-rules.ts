/**
 * Checks the options with which a host or a deployment is opened. Unlike the check of a call (option-table.ts), this
 * check runs once, finds all problems, and shows the wrong values.
 */
import type { ErrorCode } from "../errors.js";
import { invalidConfig } from "./arguments.js";
import { ANY, nested, type OptionRule, OptionTable, rule } from "./option-table.js";

/** The values that one option accepts, and what else it needs. */
export interface ConfigRule extends OptionRule {
  readonly isRequired?: boolean;
  /** Keeps a wrong value out of the message. */
  readonly isSecret?: boolean;
  /** The option has no effect unless one of these is given too. */
  readonly needs?: readonly string[];
  /** Default: DL_ERR_INVALID_CONFIG. */
  readonly code?: ErrorCode;
  /** The options inside this option. */
  readonly inner?: Rules;
}

type Rules = Readonly<Record<string, ConfigRule>>;

/** A rule for each option of a type. The compiler checks that no option is missing. */
export type ConfigRules<Options> = { readonly [Name in keyof Required<Options>]: ConfigRule };

export function required(base: ConfigRule): ConfigRule {
  return { ...base, isRequired: true };
}

export function holding<Options>(inner: ConfigRules<Options>): ConfigRule {
  return { ...ANY, inner };
}

export function numberBetween(min: number, max: number, expected: string): ConfigRule {
  return rule(expected, (value) => Number.isFinite(value) && Number(value) >= min && Number(value) <= max);
}

export function integerBetween(min: number, max: number, expected = `an integer from ${min} to ${max}`): ConfigRule {
  return rule(expected, (value) => Number.isInteger(value) && Number(value) >= min && Number(value) <= max);
}

export function hasMethods(value: unknown, names: readonly string[]): boolean {
  return names.every((name) => typeof Object(value)[name] === "function");
}

/**
 * Returns the problems of the values, which `show` formats. Throws DL_ERR_INVALID_CONFIG if a name is unknown, or if
 * `options` or an option that holds others is no object. `call` names the function in that message.
 */
export function findProblems(call: string, rules: Rules, options: object, show: (value: unknown) => string) {
  new OptionTable<object>(namesOf(rules), { error: invalidConfig }).require(call, options);
  const problems: { readonly code: ErrorCode; readonly text: string }[] = [];
  const visit = (level: Rules, given: Readonly<Record<string, unknown>>, path: string): void => {
    for (const [name, own] of Object.entries(level)) {
      const { accepts, expected, isRequired, isSecret, needs, code = "DL_ERR_INVALID_CONFIG", inner } = own;
      const value = given[name];
      const report = (problem: string) => problems.push({ code, text: `${path}${name} ${problem}` });
      if (value === undefined && !isRequired) continue;
      if (!accepts(value)) report(`is ${isSecret ? "not valid" : show(value)}, expected ${expected}`);
      if (needs?.every((other) => given[other] === undefined)) report(`needs ${needs.join(" or ")}`);
      if (inner !== undefined) visit(inner, Object(value), `${path}${name}.`);
    }
  };
  visit(rules, Object(options), "");
  return problems;
}

/** Returns rules that accept the same names with any value. */
function namesOf(rules: Rules): Record<string, OptionRule> {
  const entries = Object.entries(rules);
  return Object.fromEntries(entries.map(([name, { inner }]) => [name, inner ? nested<object>(namesOf(inner)) : ANY]));
}
