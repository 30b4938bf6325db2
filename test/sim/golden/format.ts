/**
 * Parses and prints the text of a golden trace, which people review:
 *
 *   # a comment            says what happens and which rule it shows
 *   propose 1 "x"          a command at the start of a line (see commands.ts)
 *     1: last 4/t2         indented below it: the output of the core, written by `npm run sim -- golden --rewrite`
 *
 * Rewriting keeps comments, blank lines and commands, and replaces the indented lines.
 */

export interface Command {
  /** Line number in the file, from 1. */
  readonly line: number;
  readonly text: string;
  readonly expected: readonly string[];
}

/** Commands, and lines that are kept unchanged, in order. */
export type Trace = readonly (Command | string)[];

const INDENT = "  ";

export function parseTrace(text: string): Trace {
  const trace: (Command | string)[] = [];
  let expected: string[] | undefined;
  for (const [index, line] of text.trimEnd().split("\n").entries()) {
    if (line.startsWith(INDENT)) {
      if (expected === undefined) throw new Error(`line ${index + 1}: output without a command: ${line}`);
      expected.push(line.slice(INDENT.length));
    } else if (line === "" || line.startsWith("#")) {
      expected = undefined;
      trace.push(line);
    } else {
      expected = [];
      trace.push({ line: index + 1, text: line, expected });
    }
  }
  return trace;
}

/** The text of the file with new outputs, one for each command in order. */
export function printTrace(trace: Trace, outputs: readonly (readonly string[])[]): string {
  let command = 0;
  const lines: string[] = [];
  for (const item of trace) {
    if (typeof item === "string") lines.push(item);
    else {
      lines.push(item.text, ...(outputs[command] ?? []).map((line) => INDENT + line));
      command += 1;
    }
  }
  return `${lines.join("\n")}\n`;
}

/** The words of a command; quoted words may contain spaces. */
export function wordsOf(text: string): string[] {
  return [...text.matchAll(/"([^"]*)"|(\S+)/g)].map((match) => match[1] ?? match[2] ?? "");
}
