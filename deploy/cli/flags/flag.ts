/**
 * Declares the flags of commands. One line gives a flag its name, help text, rules, parser and type:
 *
 *     copiesPerHost: count("maximum concurrent transfers to one host", notZero("expected at least 1"))
 *
 * This is `--copies-per-host <number>`, which the command receives as `number | undefined`.
 */
import { Option } from "../common/commander.js";
import { parseCountArgument } from "../common/words.js";
import type { Rule } from "./rules.js";

/** A flag that a command receives as a `Value`. */
export interface Flag<Value> {
  /** Follows the name in the help text, such as "<host>". A switch has none. */
  readonly placeholder?: string;
  readonly help: string;
  readonly rules: readonly Rule[];
  /** Adjusts the option of commander, the argument parser. */
  readonly configure?: (option: Option) => void;
  /** Converts what commander has found. `name` is for the message of a DL_ERR_INVALID_ARGUMENT. */
  readonly parse: (name: string, found: unknown) => Value;
}

/** The flags of a command, by their names in camel case and in the order of the help text. */
export type FlagTable = Readonly<Record<string, Flag<unknown>>>;

/** The values that a command receives for a table of flags. */
export type Flags<Table extends FlagTable> = { readonly [Name in keyof Table]: ReturnType<Table[Name]["parse"]> };

/** A flag without a value. Of two switches such as `wait` and `noWait`, only the later one is true. */
export function toggle(help: string, ...rules: Rule[]): Flag<boolean> {
  return { help, rules, parse: (_, found) => found === true };
}

/** A flag whose value `parse` converts. */
export function parsed<Value>(
  parse: (name: string, word: string) => Value,
  placeholder: string,
  help: string,
  ...rules: Rule[]
): Flag<Value | undefined> {
  return {
    placeholder,
    help,
    rules,
    parse: (name, found) => (typeof found === "string" ? parse(name, found) : undefined),
  };
}

export function text(placeholder: string, help: string, ...rules: Rule[]): Flag<string | undefined> {
  return parsed((_, word) => word, placeholder, help, ...rules);
}

export function count(help: string, ...rules: Rule[]): Flag<number | undefined> {
  return parsed(parseCountArgument, "<number>", help, ...rules);
}

/** A flag with several values, whose placeholder is like "<rule...>". */
export function list(placeholder: string, help: string, ...rules: Rule[]): Flag<readonly string[] | undefined> {
  return { placeholder, help, rules, parse: (_, found) => (Array.isArray(found) ? found : undefined) };
}

/** A flag whose value may be left out. Its placeholder is like "[size]". */
export function toggleOrText(placeholder: string, help: string): Flag<boolean | string | undefined> {
  return { placeholder, help, rules: [], parse: (_, found) => found as boolean | string | undefined };
}

export function required<Value>(flag: Flag<Value | undefined>): Flag<Value> {
  return { ...(flag as Flag<Value>), configure: (option) => option.makeOptionMandatory() };
}

export function withDefault<Value>(word: string, flag: Flag<Value | undefined>): Flag<Value> {
  return { ...(flag as Flag<Value>), configure: (option) => option.default(word) };
}

/** Lets an environment variable stand in for the flag. */
export function withVariable<Value>(variable: string, flag: Flag<Value>): Flag<Value> {
  return { ...flag, configure: (option) => option.env(variable) };
}

/** Returns the name without dashes in front of it, such as "dry-run", for a key in a table. */
export function flagNameOf(key: string): string {
  return key.replace(/[A-Z]/g, "-$&").toLowerCase();
}

/** Creates commander's option for a flag of a table. */
export function createOption(key: string, { placeholder, help, configure }: Flag<unknown>): Option {
  const long = `--${flagNameOf(key)}`;
  const option = new Option(placeholder === undefined ? long : `${long} ${placeholder}`, help);
  configure?.(option);
  return option;
}

/** Converts the values that commander has found. Values that are not in the table, such as settings, are kept. */
export function parseFlags<Table extends FlagTable>(table: Table, found: Readonly<Record<string, unknown>> = {}) {
  const values = Object.entries(table).map(([key, flag]) => {
    const option = createOption(key, flag);
    const value = found[option.attributeName()];
    return [key, flag.parse(option.name(), option.negate ? value === false : value)];
  });
  return { ...found, ...Object.fromEntries(values) } as Flags<Table>;
}
