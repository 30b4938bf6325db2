/** Runs a declared command without a command line. */
import assert from "node:assert/strict";
import type { CliContext } from "../../deploy/cli/common/call.js";
import type { CliCommand } from "../../deploy/cli/flags/command.js";
import { parseFlags } from "../../deploy/cli/flags/flag.js";
import { Access } from "../../shared/access/index.js";

/** `found` has the flags as commander finds them: strings, and `true` for a switch. */
export async function runCommand(
  { run = assert.fail(), flags = {} }: CliCommand,
  { output, admin }: Pick<CliContext, "output" | "admin">,
  words: readonly unknown[] = [],
  found: Readonly<Record<string, unknown>> = {},
): Promise<unknown> {
  const call: CliContext = { output, admin, access: new Access({}), configPath: undefined, timeoutMs: 1 };
  return await Reflect.apply(run, undefined, [call, ...words, parseFlags(flags, found)]);
}
