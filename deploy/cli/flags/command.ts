/** Declares the commands of `drumline`. program/program.ts lists them, and passes them to commander. */
import type { ProcessKind } from "../../../shared/config/index.js";
import type { CliContext } from "../common/call.js";
import type { Command } from "../common/commander.js";
import type { Flags, FlagTable } from "./flag.js";
import type { Rule } from "./rules.js";

/** A command of `drumline`, or a group of commands. */
export interface CliCommand<Table extends FlagTable = FlagTable, Args extends unknown[] = never> {
  /** The name and the arguments, such as "replace <old> [new]". */
  readonly usage: string;
  readonly help: string;
  readonly flags?: Table;
  /** Adds a flag for each setting of this kind of process. */
  readonly settings?: ProcessKind;
  /** Rules for flags that the command does not declare: the global flags, and settings. */
  readonly rules?: Readonly<Record<string, Rule>>;
  readonly commands?: readonly CliCommand[];
  /** Ends the process afterwards, because the command loads code that may leave a connection or timer open. */
  readonly exits?: boolean;
  /** If the result is a number, that is the exit code. */
  readonly run?: (call: CliContext, ...args: Args) => unknown;
}

/** The types of the arguments in a usage. For "replace <old> [new]" they are `[string, string | undefined]`. */
type Words<Usage> = Usage extends `${string} ${infer Rest}` ? [FirstWord<Rest>, ...Words<Rest>] : [];
type FirstWord<Rest> = Rest extends `<${string}`
  ? string
  : Rest extends `${string}...]`
    ? string[]
    : string | undefined;

/** Declares a command. Its `run` receives the context, the arguments of `usage`, the flags, and commander's command. */
export function command<Usage extends string, Table extends FlagTable>(
  usage: Usage,
  definition: Omit<CliCommand<Table, [...Words<Usage>, Flags<Table>, Command]>, "usage">,
): CliCommand {
  return { usage, ...definition };
}

/** Declares a command that only has subcommands. */
export function group(usage: string, help: string, commands: readonly CliCommand[]): CliCommand {
  return { usage, help, commands };
}
