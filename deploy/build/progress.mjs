/**
 * npm hides the output of a package's scripts while it installs the package, and a build from a git address takes a
 * minute or more. So this writes to the terminal itself.
 */
import { closeSync, openSync, writeSync } from "node:fs";

/**
 * Nothing is printed during this first period. npm runs `prepare` twice, and the second run, which has nothing to do,
 * should be silent.
 */
const QUIET_MS = 1_000;
const EVERY_MS = 10_000;

/** Runs `work`, and prints progress meanwhile. Prints nothing without a terminal, or if npm was told to be silent. */
export async function withProgress(work) {
  const terminal = openTerminal();
  if (terminal === undefined) return await work();
  const startMs = Date.now();
  const seconds = () => Math.round((Date.now() - startMs) / 1_000);
  const say = (text) => {
    try {
      // Clear the line first, because it may show npm's spinner.
      writeSync(terminal, `\r\u001b[Kdrumline: ${text}\n`);
    } catch {
      // The terminal was closed.
    }
  };
  const timer = setInterval(() => say(`still building, ${seconds()} s so far`), EVERY_MS);
  let hasSpoken = false;
  const first = setTimeout(() => {
    hasSpoken = true;
    say("building from source, which can take a few minutes");
  }, QUIET_MS);
  try {
    await work();
    if (hasSpoken) say(`built in ${seconds()} s`);
  } finally {
    clearTimeout(first);
    clearInterval(timer);
    closeSync(terminal);
  }
}

function openTerminal() {
  if (process.stderr.isTTY || process.env.npm_config_loglevel === "silent") return undefined;
  try {
    return openSync("/dev/tty", "w");
  } catch {
    return undefined;
  }
}
