/**
 * Loads commander without opening standard input. Import commander's classes from here, and only its types directly.
 *
 * commander imports "node:process", for which Node reads every property of `process`, including `stdin`. That makes a
 * pipe non-blocking for all processes that share it. A shell that reads its script from the pipe would then fail with
 * EAGAIN while a server runs in the background.
 */
import { createRequire, registerHooks } from "node:module";

const GLOBAL_PROCESS = { url: "data:text/javascript,export default process", shortCircuit: true };

function loadCommander(): typeof import("commander") {
  const hooks = registerHooks({
    resolve: (specifier, context, next) => (specifier === "node:process" ? GLOBAL_PROCESS : next(specifier, context)),
  });
  try {
    return createRequire(import.meta.url)("commander");
  } finally {
    hooks.deregister();
  }
}

export const { Command, CommanderError, Option } = loadCommander();
export type Command = InstanceType<typeof Command>;
export type Option = InstanceType<typeof Option>;
