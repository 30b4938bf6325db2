/** Asks the user to type a confirmation, for actions that must not be confirmed by accident. */

import { createInterface } from "node:readline/promises";
import { invalidArgument } from "../../../shared/input/arguments.js";

/**
 * Prompts the user, and returns the trimmed input. Without a terminal it rejects with DL_ERR_INVALID_ARGUMENT, and the
 * error suggests the alternative in `instead`, such as "--deployment <id>".
 */
export async function ask(question: string, instead: string): Promise<string> {
  if (!process.stdin.isTTY) {
    throw invalidArgument(`cannot ask for confirmation without a terminal: pass ${instead}`);
  }
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  try {
    return (await terminal.question(question)).trim();
  } finally {
    terminal.close();
  }
}
