/**
 * Writes failures to stderr: a line with the error code and a line with advice, or one JSON object with `--json`.
 *
 * The exit codes are:
 * - 0: done
 * - 1: failed
 * - 2: usage error
 * - 3: unreachable
 * - 4: no answer in time, so the outcome is unknown
 * - 70: fatal error
 */

import { escapeJsonForDisplay } from "../../../shared/codec/json-text.js";
import { errorText, isOpError, OpError } from "../../../shared/errors.js";
import { type Command, CommanderError } from "./commander.js";
import { escapeControlChars } from "./escape.js";

/** The exit codes of the CLI. */
export const EXIT_CODES = { ok: 0, failed: 1, usage: 2, unreachable: 3, unknown: 4, fatal: 70 } as const;

/** The parts of an OpError that are shown. */
type Failure = Pick<OpError, "code" | "message" | "hint" | "outcome" | "retryable">;

/** What a failed CLI command prints on stderr, and its exit code. */
export interface FailureReport {
  readonly text: string;
  readonly exitCode: number;
}

interface Invocation {
  readonly json: boolean;
  /** The help text of the command that was typed. */
  readonly help: string;
  /** The command line that prints that help text. */
  readonly helpCommand: string;
}

/**
 * Reads from the raw arguments what an error report needs: which subcommand was typed, and whether --json was given.
 */
export function parseInvocation(program: Command, args: readonly string[]): Invocation {
  const end = args.indexOf("--");
  const words = end < 0 ? args : args.slice(0, end);
  const path = [program.name()];
  let command = program;
  for (const word of words) {
    const verb = command.commands.find((one) => one.name() === word);
    if (verb === undefined) continue;
    command = verb;
    path.push(word);
  }
  const help = command.helpInformation();
  return { json: words.includes("--json"), help, helpCommand: `${path.join(" ")} --help` };
}

/** Returns the text and exit code for an error, or undefined for an unexpected error, which is a bug. */
export function failureReportOf(error: unknown, { json, helpCommand, help }: Invocation): FailureReport | undefined {
  if (isOpError(error)) return { text: formatCliFailure(error, json), exitCode: exitCodeOf(error) };
  if (!(error instanceof CommanderError)) return undefined;
  if (error.exitCode === 0) return { text: "", exitCode: EXIT_CODES.ok };
  const isVerbMissing = error.code === "commander.help";
  if (isVerbMissing && !json) return { text: help, exitCode: EXIT_CODES.usage };
  const message = isVerbMissing ? "a subcommand is missing" : error.message.replace(/^error: /, "");
  const { code, outcome, retryable } = new OpError("DL_ERR_INVALID_ARGUMENT");
  const text = formatCliFailure({ code, message, hint: helpCommand, outcome, retryable }, json);
  return { text, exitCode: EXIT_CODES.usage };
}

const NO_FILES_HINT =
  "the process has too many open files: look for connections or files that the application leaks, or raise the limit (ulimit -n, LimitNOFILE)";

/** Text for errors after which the process cannot continue. */
export function formatFatalError(error: unknown, json = false): string {
  const { code, outcome, retryable } = isOpError(error) ? error : new OpError("DL_ERR_STORAGE_FAILED");
  const message = errorText(error);
  // A process that has run out of file descriptors cannot open the next file of the Raft log. Nothing is wrong with the
  // disk then, so this case gets its own hint.
  const lacksFiles = /\bE[MN]FILE\b|too many open files/i.test(message);
  if (isOpError(error) && !lacksFiles) return formatCliFailure(error, json);
  const hint = lacksFiles ? NO_FILES_HINT : "check the disk, then start it again";
  return formatCliFailure({ code, message, hint, outcome, retryable }, json);
}

/** Formats an error for stderr: a line with its code and a line with advice, or one JSON object. */
export function formatCliFailure({ code, message, hint, outcome, retryable }: Failure, json: boolean): string {
  if (json) return `${escapeJsonForDisplay(JSON.stringify({ error: { code, message, hint, outcome, retryable } }))}\n`;
  return `drumline: ${code}: ${oneLine(message)}\ntry: ${hint}\n`;
}

function oneLine(text: string): string {
  return escapeControlChars(text.replace(/\s*\n\s*/g, "; ").trim());
}

/**
 * True if a host name or network interface does not exist yet, for example while the machine boots. Starting the
 * process again may then succeed. The error's message is matched, because grpc-js reports these two cases only as text.
 */
function isMissing(cause: unknown): boolean {
  return (
    cause instanceof Error &&
    /\b(ENOTFOUND|EAI_AGAIN|EAI_FAIL|EADDRNOTAVAIL|Name resolution failed)\b/.test(cause.message)
  );
}

function exitCodeOf(error: OpError): number {
  switch (error.code) {
    case "DL_ERR_INVALID_ARGUMENT":
    case "DL_ERR_INVALID_CONFIG":
      return EXIT_CODES.usage;
    case "DL_ERR_INVALID_ADDRESS":
      return isMissing(error.cause) ? EXIT_CODES.failed : EXIT_CODES.usage;
    case "DL_ERR_UNREACHABLE":
    case "DL_ERR_BUS_LOST":
    case "DL_ERR_NOT_LEADER":
      return EXIT_CODES.unreachable;
    case "DL_ERR_STORAGE_FAILED":
      return EXIT_CODES.fatal;
    default:
      return error.outcome === "unknown" ? EXIT_CODES.unknown : EXIT_CODES.failed;
  }
}
