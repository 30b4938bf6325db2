/**
 * Limits V8's young generation in the servers that the `drumline` command runs. By default V8 lets it grow to twice
 * this limit, which takes more memory. V8 reads the flag for the limit only at its start, so the process replaces itself
 * with a new Node of the same pid. Its children inherit the flag with NODE_OPTIONS.
 */
"use strict";

const { isSmallMachine } = require("./start-up.cjs");

/** Halving this size again saves little more memory, and may cost speed. */
const FLAG = "--max-semi-space-size=16";
/**
 * Matches flags that rule out a restart of Node: the user has chosen a size, or uses a debugger whose connection would
 * be lost.
 */
const OWN_FLAGS = /semi[-_]space|--max[-_]heap[-_]size|--inspect/;
const DESCRIPTOR_PATH = /\/dev\/fd\/|\/proc\/self\/fd\//;

/**
 * Returns the environment variables that a server needs in addition to those of this process. Undefined if it needs
 * none.
 */
function serverVariables() {
  const { NODE_OPTIONS: options = "" } = process.env;
  // A machine with little memory needs no flag, because V8 does not choose a larger young generation there.
  if (isSmallMachine()) return undefined;
  return OWN_FLAGS.test(`${options} ${process.execArgv}`) ? undefined : { NODE_OPTIONS: `${options} ${FLAG}`.trim() };
}

/**
 * Replaces this process by a Node that has the flag, and returns only if that is not needed or not possible. Call it
 * before anything that has side effects.
 */
function limitYoungGeneration() {
  const { env, execArgv, execPath } = process;
  const args = process.argv.slice(1);
  const variables = serverVariables();
  // Only stdin, stdout and stderr stay open across `execve`. So do not restart if the process needs another descriptor:
  // an IPC channel, or the pipe behind an argument such as `--config <(…)`.
  if (variables === undefined || process.channel || DESCRIPTOR_PATH.test(`${args} ${Object.values(env)}`)) return;
  try {
    process.execve(execPath, [execPath, ...execArgv, ...args], { ...env, ...variables });
  } catch {
    // Windows has no execve. The server then only takes more memory.
  }
}

module.exports = { limitYoungGeneration, serverVariables };
