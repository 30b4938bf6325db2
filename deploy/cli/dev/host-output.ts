/**
 * Shows two kinds of host output in the terminal of `drumline dev`: what the application prints, and the log events
 * that concern the application. Everything else stays in the log files.
 */

import { type Fields, parseFields } from "../../../shared/input/fields.js";
import { escapeControlChars } from "../common/escape.js";
import type { Output } from "../common/output.js";
import type { ProcessOutputLine } from "../local/drumline-process.js";
import { isDrumlineStackFrame } from "../process/stray-errors.js";

/**
 * Prints one line of a host's output, if it is relevant. With --json everything goes to stderr, so that stdout has only
 * the events of `dev`.
 */
export function showHostLine(output: Pick<Output, "json" | "line" | "note" | "paint">, line: ProcessOutputLine): void {
  const { name, stream, text } = line;
  const fields = text.startsWith("{") ? parseFields(text) : {};
  if (stream === "stdout" && typeof fields["event"] === "string" && isLifeEvent(fields)) return;
  const isLog = stream === "stderr" && ["level", "time", "msg"].every((key) => typeof fields[key] === "string");
  for (const shown of isLog ? linesOfEvent(fields) : [text]) {
    if (stream === "stdout" && !output.json) output.line(`${output.paint("gray", `${name} |`)} ${shown}`);
    else output.note(`${name} | ${shown}`);
  }
}

function isLifeEvent({ event, kind }: Fields): boolean {
  return event === "ready" && kind === "nodehost";
}

/**
 * Formats a log event, or returns no lines if it is not worth showing. All text is escaped, because it can come from
 * callers: they choose the object keys, and may choose the text of an error.
 */
function linesOfEvent({ level, time: _, msg, err, ...fields }: Fields): string[] {
  // The field `text` describes the error in one line. Drop it if it only repeats the first line of the stack trace. If
  // the error has codes or causes, `text` includes them, so it differs from that line and is kept.
  if (String(Object(err).stack).startsWith(`${fields["text"]}\n`)) Reflect.deleteProperty(fields, "text");
  const isOfObject = "method" in fields || "key" in fields;
  if (level !== "error" && !(level === "warn" && isOfObject)) return [];
  const facts = Object.entries(fields).map(([key, value]) => `${key}=${JSON.stringify(value)}`);
  const head = facts.length === 0 ? String(msg) : `${msg} (${facts.join(", ")})`;
  return [head, ...traceOf(err).map((line) => `  ${line}`)].map(escapeControlChars);
}

/** The stack trace of what was thrown, without the frames of Drumline and Node. */
function traceOf(thrown: unknown): string[] {
  if (thrown === undefined) return [];
  const { stack } = Object(thrown);
  if (typeof stack !== "string" || stack === "") return [JSON.stringify(thrown)];
  return stack
    .split("\n")
    .filter((line) => !(/^\s+at /.test(line) && (isDrumlineStackFrame(line) || /[ (]node:/.test(line))));
}
