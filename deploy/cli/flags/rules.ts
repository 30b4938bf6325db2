/**
 * Rules against flags that a command would accept and then ignore. program/option-rules.ts applies them before the
 * command runs.
 *
 * Invariant: no flag is ignored silently. A command is refused if it would do something other than its flags say. If
 * the result is right despite the ignored flag, the command runs and prints a warning.
 */

/** Maps each flag's name, without dashes, to its values in command-line order. A switch has the value "". */
export type Given = ReadonlyMap<string, readonly string[]>;

/** A rule for one flag. It is consulted only if the flag is given. */
export interface Rule {
  /** Completes the message "--name …". */
  readonly text: string;
  readonly isBroken: (values: readonly string[], given: Given) => boolean;
  readonly isWarning?: boolean;
}

function refusal(text: string, isBroken: Rule["isBroken"] = () => true): Rule {
  return { text, isBroken };
}

export function warning(rule: Rule): Rule {
  return { ...rule, isWarning: true };
}

/** A rule against the value 0. The wire protocol reads 0 as "not given", so the flag would be ignored. */
export function notZero(advice: string): Rule {
  return refusal(`is 0, ${advice}`, (values) => /^\s*0+\s*$/.test(values.at(-1) ?? ""));
}

/** A rule against an empty value, which usually comes from an unset shell variable. */
export function notEmpty(expected: string): Rule {
  return refusal(`is empty, expected ${expected}`, (values) => values.some((value) => value.trim() === ""));
}

export function notWith(other: string): Rule {
  return refusal(`has no effect together with --${other}: leave one of them out`, (_, given) => given.has(other));
}

/** A rule for a flag that needs at least one of the `others`. */
export function onlyWith(...others: readonly string[]): Rule {
  const text = `has no effect without --${others.join(" or --")}`;
  return refusal(text, (_, given) => !others.some((other) => given.has(other)));
}

export function isRepeated(values: readonly string[]): boolean {
  return new Set(values).size > 1;
}

/** For a flag that chooses what a command acts on. A user who repeats it means both values, but would get the last. */
export const ONCE = refusal("is given several times, expected once", isRepeated);
export const COMMA_LIST = refusal(`${ONCE.text}, with commas between the values`, isRepeated);
export const DIRECTORY = notEmpty("a directory");
export const UNUSED = warning(refusal("has no effect here"));

/** The rules for the global flags of a command that calls no masters. */
export const LOCAL = { master: UNUSED, timeout: UNUSED, config: UNUSED };
/** The rules for the global flags of a command that can call a host directly. */
export const DIRECT = { master: warning(notWith("api")) };
/** The rules for the global flags of a command that reads the setting `masters`. */
export const SETUP = {
  timeout: UNUSED,
  // Without the setting `masters`, `serve` would found a separate deployment, and a host would join any deployment.
  master: refusal("has no effect here: give --masters, with the Raft ports of the masters"),
};
/** A process may get any setting but a list twice, so that a wrapper script can override it. */
export const PROCESS = {
  ...SETUP,
  label: notEmpty("key=value"),
  "app-module": notEmpty("the path of a module"),
  masters: COMMA_LIST,
  "spare-masters": COMMA_LIST,
  nats: COMMA_LIST,
  labels: COMMA_LIST,
  apps: COMMA_LIST,
  "objects-hosts": COMMA_LIST,
  "objects-origins": COMMA_LIST,
};
