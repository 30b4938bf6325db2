/** Plays golden traces (test/sim/golden/*.txt) against the Raft core and compares its output with the text. */
import { readdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { Player } from "./commands.js";
import { parseTrace, printTrace } from "./format.js";

/** The folder in the source tree, because the traces are not copied to dist. */
export const TRACES = join(
  dirname(createRequire(import.meta.url).resolve("drumline/package.json")),
  "test",
  "sim",
  "golden",
);

export interface Played {
  /** The text of the file with the present output of the core. */
  readonly text: string;
  /** A block of lines for each command whose output differs: place, command, − expected, + actual. */
  readonly differences: readonly string[];
}

/** File names, sorted. */
export function traceFiles(): string[] {
  return readdirSync(TRACES)
    .filter((name) => name.endsWith(".txt"))
    .sort();
}

export function readTrace(name: string): string {
  return readFileSync(join(TRACES, name), "utf8");
}

/** Throws, with the line number, if a command cannot run or an invariant is violated. */
export function playTrace(name: string, text: string): Played {
  const trace = parseTrace(text);
  const player = new Player();
  const outputs: (readonly string[])[] = [];
  const differences: string[] = [];
  for (const command of trace) {
    if (typeof command === "string") continue;
    const output = playLine(player, command.text, `${name}:${command.line}`);
    outputs.push(output);
    if (output.join("\n") === command.expected.join("\n")) continue;
    const lines = [`${name}:${command.line}: ${command.text}`];
    for (const line of command.expected) if (!output.includes(line)) lines.push(`  - ${line}`);
    for (const line of output) if (!command.expected.includes(line)) lines.push(`  + ${line}`);
    if (lines.length === 1) lines.push("  the same lines in another order");
    differences.push(lines.join("\n"));
  }
  return { text: printTrace(trace, outputs), differences };
}

function playLine(player: Player, text: string, place: string): readonly string[] {
  try {
    return player.play(text);
  } catch (error) {
    throw new Error(`${place}: ${text}: ${error instanceof Error ? error.message : error}`, { cause: error });
  }
}
