/** Reads the output of a child process line by line. */
import type { Readable } from "node:stream";

/**
 * Calls `onLine` for each line, and resolves when the stream has closed. Only a line feed ends a line.
 * `readline` also ends a line at U+2028 and U+2029, which JSON does not escape, and so would cut a log record in two.
 */
export function readLines(input: Readable, onLine: (line: string) => void): Promise<void> {
  let rest = "";
  input.setEncoding("utf8").on("data", (chunk: string) => {
    const lines = chunk.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    for (const line of lines) onLine(line.endsWith("\r") ? line.slice(0, -1) : line);
  });
  input.once("end", () => rest !== "" && onLine(rest));
  return new Promise((resolve) => input.once("close", resolve));
}
