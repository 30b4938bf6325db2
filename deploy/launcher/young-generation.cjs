/**
 * Limits V8's young generation in the servers that the `drumline` command runs. From Node 23 on, V8 lets it grow to four
 * times the earlier size, which makes a host no faster. V8 reads the flag only at its start, so the process replaces
 * itself with a new Node of the same pid. Its children inherit the flag with NODE_OPTIONS.
 */
"use strict";

const { totalmem } = require("node:os");

/** The limit of Node 20 and 22. Half of it saves little more, and may cost speed. */
const FLAG = "--max-semi-space-size=16";
/** With no more memory than this, V8 chooses no larger size by itself. */
const SMALL_MACHINE_BYTES = 2 ** 30;
const SERVERS = ["nodehost", "master", "broker", "serve", "dev", "demo"];
/** The user has chosen a size, or has a debugger that a new Node would lose. */
const OWN_FLAGS = /semi[-_]space|--max[-_]heap[-_]size|--inspect/;
const DESCRIPTOR_PATH = /\/dev\/fd\/|\/proc\/self\/fd\//;

function isServer() {
  return process.argv.slice(1).some((arg) => SERVERS.includes(arg));
}

/** The variables that a server needs in addition to those of this process. Undefined if it needs none. */
function serverVariables() {
  const { NODE_OPTIONS: options = "" } = process.env;
  const memoryBytes = Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY);
  if (Number.parseInt(process.versions.node, 10) < 23 || memoryBytes <= SMALL_MACHINE_BYTES) return undefined;
  return OWN_FLAGS.test(`${options} ${process.execArgv}`) ? undefined : { NODE_OPTIONS: `${options} ${FLAG}`.trim() };
}

/** Returns only if the process stays as it is. Call it before anything else has an effect. */
function limitYoungGeneration() {
  const { env, execArgv, execPath } = process;
  const args = process.argv.slice(1);
  const variables = isServer() ? serverVariables() : undefined;
  // Only the three standard descriptors stay open in the new Node: neither an IPC channel nor `--config <(…)`.
  if (variables === undefined || process.channel || DESCRIPTOR_PATH.test(`${args} ${Object.values(env)}`)) return;
  try {
    process.execve(execPath, [execPath, ...execArgv, ...args], { ...env, ...variables });
  } catch {
    // Windows has no execve, and the permission model may forbid it. The server then only takes more memory.
  }
}

module.exports = { isServer, limitYoungGeneration, serverVariables };
