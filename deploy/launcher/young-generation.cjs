/**
 * Limits V8's young generation in the servers that the `drumline` command runs. From Node 23 on, V8 lets it grow to four
 * times the earlier size, which makes a host no faster. V8 reads the flag only at its start, so the process replaces
 * itself with a new Node of the same pid. Its children inherit the flag with NODE_OPTIONS.
 */
"use strict";

const { isSmallMachine } = require("./start-up.cjs");

/** The limit of Node 20 and 22. Half of it saves little more, and may cost speed. */
const FLAG = "--max-semi-space-size=16";
/** The user has chosen a size, or has a debugger that a new Node would lose. */
const OWN_FLAGS = /semi[-_]space|--max[-_]heap[-_]size|--inspect/;
const DESCRIPTOR_PATH = /\/dev\/fd\/|\/proc\/self\/fd\//;

/** The variables that a server needs in addition to those of this process. Undefined if it needs none. */
function serverVariables() {
  const { NODE_OPTIONS: options = "" } = process.env;
  // On a small machine, V8 chooses no larger size by itself.
  if (Number.parseInt(process.versions.node, 10) < 23 || isSmallMachine()) return undefined;
  return OWN_FLAGS.test(`${options} ${process.execArgv}`) ? undefined : { NODE_OPTIONS: `${options} ${FLAG}`.trim() };
}

/** Returns only if the process stays as it is. Call it before anything else has an effect. */
function limitYoungGeneration() {
  const { env, execArgv, execPath } = process;
  const args = process.argv.slice(1);
  const variables = serverVariables();
  // Only the three standard descriptors stay open in the new Node: neither an IPC channel nor `--config <(…)`.
  if (variables === undefined || process.channel || DESCRIPTOR_PATH.test(`${args} ${Object.values(env)}`)) return;
  try {
    process.execve(execPath, [execPath, ...execArgv, ...args], { ...env, ...variables });
  } catch {
    // Windows has no execve, and the permission model may forbid it. The server then only takes more memory.
  }
}

module.exports = { limitYoungGeneration, serverVariables };
