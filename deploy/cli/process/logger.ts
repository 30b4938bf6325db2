/**
 * Loggers for long-running processes. Separate from output.ts, so that other commands do not load the logging library.
 */
import type { Logger } from "../../../shared/env/env.js";
import { fieldsOf } from "../../../shared/input/fields.js";
import { escapeControlChars } from "../common/escape.js";
import type { Output } from "../common/output.js";
import { createPinoLogger, type LogLevel } from "./pino-logger.js";

/** Writes JSON lines with --json, otherwise readable text. */
export function createProcessLogger(output: Output, level: LogLevel): Logger {
  if (output.json) return createPinoLogger({ level });
  return createPinoLogger({ level, stream: { write: (line) => process.stderr.write(formatLogLine(output, line)) } });
}

/** Formats an event as one line. All values are escaped, because peers and users choose some of them. */
export function formatLogLine(output: Pick<Output, "paint">, line: string): string {
  const { level, time, msg, ...fields } = fieldsOf(JSON.parse(line));
  const rest = Object.entries(fields).map(
    ([key, value]) => `${key}=${escapeControlChars(typeof value === "string" ? value : JSON.stringify(value))}`,
  );
  const word = String(level).toUpperCase().padEnd(5);
  const colour = level === "error" ? "red" : level === "warn" ? "yellow" : "gray";
  const text = escapeControlChars(String(msg));
  // The time keeps its date and zone, so that it can be pasted into a flag such as --at.
  return `${String(time)} ${output.paint(colour, word)} ${text}${rest.length === 0 ? "" : ` (${rest.join(", ")})`}\n`;
}
