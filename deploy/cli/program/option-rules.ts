/** Before a command runs, applies the rules of its flags (flags/rules.ts), and those that hold for all commands. */

import type { Command } from "commander";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { isMonthsOrMinutes, MONTHS_OR_MINUTES_HINT } from "../../../shared/text/duration.js";
import { Output } from "../common/output.js";
import type { CliCommand } from "../flags/command.js";
import { flagNameOf } from "../flags/flag.js";
import { type Given, isRepeated } from "../flags/rules.js";

interface Finding {
  readonly text: string;
  readonly refuses: boolean;
}

const refusal = (text: string): Finding => ({ text, refuses: true });
const warning = (text: string): Finding => ({ text, refuses: false });

/** Commands that run a process, or show its settings. */
const PROCESSES: ReadonlySet<string> = new Set(["master", "nodehost", "serve", "broker", "config print"]);

/** Checks the options of every command of `program` before it runs. Refusals are DL_ERR_INVALID_ARGUMENT. */
export function installOptionChecks(program: Command, definitions: ReadonlyMap<Command, CliCommand>): void {
  const given = new Map<Command, Map<string, string[]>>();
  const record = (command: Command): void => {
    const own = new Map<string, string[]>();
    given.set(command, own);
    for (const name of command.options.map((option) => option.name())) {
      command.on(`option:${name}`, (value: string | undefined) =>
        own.set(name, [...(own.get(name) ?? []), value ?? ""]),
      );
    }
    for (const verb of command.commands) record(verb);
  };
  record(program);
  program.hook("preAction", (_program, command) => {
    const findings = findingsOf(command, definitions.get(command), (one) => given.get(one) ?? new Map());
    const refused = findings.filter(({ refuses }) => refuses).map(({ text }) => text);
    if (refused.length > 0) throw invalidArgument(refused.join("; "));
    for (const { text } of findings) new Output(false).note(`warning: ${text}`);
  });
}

function findingsOf(
  command: Command,
  definition: CliCommand | undefined,
  givenTo: (command: Command) => Given,
): Finding[] {
  const chain: Command[] = [];
  for (let one: Command | null = command; one !== null; one = one.parent) chain.unshift(one);
  const path = chain
    .slice(1)
    .map((one) => one.name())
    .join(" ");
  const given: Given = new Map(chain.flatMap((one) => [...givenTo(one)]));
  const master = path.startsWith("master ") ? command.parent : null;
  return [
    ...brokenRules(definition, given),
    // Reject an empty name, because the masters would read it as "all keyspaces".
    ...(/^(keyspace|object) /.test(path) && command.args[0] === ""
      ? [refusal("the name of the keyspace is empty")]
      : []),
    ...chain.flatMap((one) => repeated(one, givenTo(one))),
    ...(PROCESSES.has(path) ? [] : ambiguousDurations(given)),
    ...(master === null ? [] : settingsBesideVerb(path, givenTo(master), given)),
  ];
}

function brokenRules({ rules = {}, flags = {} }: Partial<CliCommand> = {}, given: Given): Finding[] {
  const own = Object.entries(flags).flatMap(([key, flag]) =>
    flag.rules.map((rule) => [flagNameOf(key), rule] as const),
  );
  return [...Object.entries(rules), ...own].flatMap(([name, { text, isBroken, isWarning }]) => {
    const values = given.get(name);
    return values !== undefined && isBroken(values, given) ? { text: `--${name} ${text}`, refuses: !isWarning } : [];
  });
}

/** Finds durations such as 1M. The settings of a process, and `--keep`, have checks of their own. */
function ambiguousDurations(given: Given): Finding[] {
  return ["for", "hold", "timeout", "down-after"].flatMap((name) => {
    const value = given.get(name)?.at(-1) ?? "";
    return isMonthsOrMinutes(value) ? refusal(`--${name} is ${value}, ${MONTHS_OR_MINUTES_HINT}`) : [];
  });
}

/**
 * Finds options that are given several times with different values. The messages do not quote the values, because they
 * may be passwords.
 */
function repeated(command: Command, given: Given): Finding[] {
  return command.options
    .filter((option) => !option.variadic && option.parseArg === undefined && isRepeated(given.get(option.name()) ?? []))
    .map(({ long }) => warning(`${long} is given several times: the last one counts`));
}

/**
 * Finds master settings that are given to a subcommand such as `master status`. These settings configure a master
 * process and have no effect on the subcommand. The parser accepts them there, because the parent command `master`
 * takes its options at any position.
 */
function settingsBesideVerb(path: string, settings: Given, given: Given): Finding[] {
  const isRecovery = path === "master recover";
  if (isRecovery && !given.has("confirm")) return [];
  return [...settings.keys()].map((name) => {
    // `master status --masters` would show the status of other masters than those that it names.
    const finding = isRecovery || (path === "master status" && name !== "masters") ? warning : refusal;
    const advice = name === "masters" ? ": --master names the masters to ask, by their API ports" : "";
    return finding(`--${name} is a setting of a master's process, and has no effect on ${path}${advice}`);
  });
}
