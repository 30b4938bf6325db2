/** `object errors`. */

import { type FailureReport, type ObjectFailure, valueToJson } from "../../../nodehost/objects.js";
import { sleep } from "../../../shared/env/real-env.js";
import { errorText, isOpError } from "../../../shared/errors.js";
import { omitUndefined } from "../../../shared/input/omit-undefined.js";
import { FAILED_CALLS_PER_HOST_MAX } from "../../../shared/objects/operations.js";
import type { CliContext } from "../common/call.js";
import { escapeControlChars } from "../common/escape.js";
import { EXIT_CODES } from "../common/failure.js";
import { fetchHostNameOrShortIdReplacer, type HostIdToNameReplacer } from "../common/host-names.js";
import { withKeyspace } from "../common/objects.js";
import { POLL_MS } from "../common/output.js";
import type { Flags } from "../flags/flag.js";
import type { OBJECT_ERRORS } from "../flags/object.js";
import { checkObjectTypeIsKnown, type ObjectSelector } from "./repair.js";

/** Longer arguments are truncated in the text output. */
const ARGUMENTS_CHARS_MAX = 1_000;
/**
 * While a shard or host is silent, `--follow` remembers the failures that it has printed, so that it does not print
 * them again when that shard or host answers. It remembers at most this many.
 */
const SEEN_MAX = 200_000;

/**
 * Prints the failures of objects. The exit code is 1 if a shard or host did not answer, so that an empty list is not
 * mistaken for proof that nothing has failed. `signal` ends --follow, which otherwise runs until the process is
 * interrupted.
 */
export function showErrors(
  call: CliContext,
  { keyspace, type, key }: ObjectSelector,
  flags: Flags<typeof OBJECT_ERRORS>,
  signal?: AbortSignal,
): Promise<number> {
  const { output } = call;
  return withKeyspace(call, keyspace, async (client) => {
    const ask = (): Promise<FailureReport> => client.errors(omitUndefined({ type, key, name: flags.command }));
    const report = await ask();
    const { failing, failingCount, givenUp = [], givenUpCount = 0, givenUpOverflow = 0, calls, unanswered } = report;
    if (type !== undefined && failingCount + givenUpCount + calls.length + unanswered.length === 0)
      await checkObjectTypeIsKnown(client, type);
    const named = await fetchHostNameOrShortIdReplacer(call.admin);
    if (flags.follow) return await follow(call, { report, ask, named }, signal);
    if (output.json) output.line(valueToJson({ keyspace, ...report }));
    else {
      for (const failure of [...calls, ...givenUp, ...failing])
        output.line(`${formatFailureLines(failure, named).join("\n")}\n`);
      const count = (all: number, { length }: readonly unknown[]): string =>
        all > length ? `${all} (${length} shown: name a type and a key for others)` : `${all}`;
      const lost = givenUpCount === 0 ? "" : `; tasks given up: ${count(givenUpCount, givenUp)}`;
      const discarded = givenUpOverflow === 0 ? "" : `; discarded because that list was full: ${givenUpOverflow}`;
      output.line(
        `failing tasks: ${count(failingCount, failing)}${lost}${discarded}; recent failed calls: ${calls.length}`,
      );
      for (const reason of unanswered) output.note(escapeControlChars(`no answer from ${reason}`));
    }
    return unanswered.length === 0 ? EXIT_CODES.ok : EXIT_CODES.failed;
  });
}

interface Following {
  readonly report: FailureReport;
  readonly ask: () => Promise<FailureReport>;
  readonly named: HostIdToNameReplacer;
}

/**
 * Polls for failures, and prints those that are new. Polling continues while hosts restart, because it is needed most
 * at that time.
 */
async function follow({ output }: CliContext, first: Following, signal: AbortSignal | undefined): Promise<number> {
  let seen = new Set<string>();
  let silent: readonly string[] = [];
  for (let { report } = first; signal?.aborted !== true; report = await first.ask().catch(noAnswer)) {
    const { failing, givenUp = [], calls, unanswered } = report;
    const all = [...calls, ...givenUp, ...failing];
    const fresh = all.filter((failure) => !seen.has(idOf(failure))).sort((a, b) => (a.timeMs ?? 0) - (b.timeMs ?? 0));
    if (report !== first.report && mayHaveMissed(report, fresh)) {
      output.note("more has failed than can be shown here: the logs of the hosts have all of it");
    }
    for (const failure of fresh) {
      output.line(output.json ? valueToJson(failure) : `${formatFailureLines(failure, first.named).join("\n")}\n`);
    }
    // Remember the failures of a silent shard or host, so that they are not printed again when it answers.
    seen = new Set([...(unanswered.length > 0 ? [...seen].slice(-SEEN_MAX) : []), ...all.map(idOf)]);
    for (const reason of unanswered)
      if (!silent.includes(sourceOf(reason))) output.note(escapeControlChars(`no answer from ${reason}`));
    silent = unanswered.map(sourceOf);
    await sleep(POLL_MS);
  }
  return EXIT_CODES.ok;
}

function noAnswer(error: unknown): FailureReport {
  if (!isOpError(error) || error.code === "DL_ERR_PERMISSION_DENIED") throw error;
  return { failing: [], failingCount: 0, calls: [], unanswered: [`any shard: ${errorText(error)}`] };
}

function sourceOf(reason: string): string {
  return reason.slice(0, reason.indexOf(": "));
}

/**
 * Returns a string that identifies a failure. The string leaves out `dueMs`, the time of the next run. `object retry`
 * changes that time, and such a change is not a new failure.
 */
function idOf({ dueMs: _, ...failure }: ObjectFailure): string {
  const { shardId, type, key, name, id, timeMs, hostId, failures, error, args } = failure;
  return valueToJson([shardId, type, key, name, id, timeMs, hostId, failures, error, args]);
}

function mayHaveMissed(report: FailureReport, fresh: readonly ObjectFailure[]): boolean {
  const { failing, failingCount, givenUp = [], givenUpCount = 0 } = report;
  // If a shard has too many given-up effects to list, it returns only the newest ones of each effect name. If an
  // earlier poll has seen one of them, the list probably reaches back far enough to hold all new ones. So assume that
  // an effect was missed only if every given-up effect that a shard has returned is new.
  const isNew = ({ shardId }: ObjectFailure): boolean =>
    givenUp.every((other) => other.shardId !== shardId || fresh.includes(other));
  if (givenUpCount > givenUp.length && givenUp.some(isNew)) return true;
  const calls = fresh.filter(({ kind }) => kind === "call");
  const isFull = ({ hostId }: ObjectFailure): boolean =>
    calls.filter((other) => other.hostId === hostId).length === FAILED_CALLS_PER_HOST_MAX;
  return calls.some(isFull) || (fresh.length > calls.length && failingCount > failing.length);
}

/** Formats a failure as text. Each line is escaped, because keys, arguments and exceptions are user input. */
export function formatFailureLines(failure: ObjectFailure, named: HostIdToNameReplacer): string[] {
  const { kind, type, key, shardId, timeMs, hostId, caller, error, text, stack, failures, dueMs } = failure;
  const where = [
    failure.id && (kind === "timer" ? `timer ${JSON.stringify(failure.id)}` : `id ${failure.id}`),
    `shard ${shardId}`,
    hostId && `host ${named(hostId)}`,
    caller && `caller ${caller}`,
  ];
  const halt = failure.awaitsVersion === true ? "waits for its version" : "stopped";
  const end = failure.givenUp === undefined ? halt : `given up (${failure.givenUp})`;
  const next = dueMs === undefined ? end : `next run ${formatUtcTime(dueMs)}`;
  const lines = [
    `${timeMs === undefined ? "" : `${formatUtcTime(timeMs)}  `}${kind}  ${type} ${JSON.stringify(key)}  ${formatMethodCall(failure)}`,
    text && `  ${text}`,
    ...(stack ? stack.split("\n").map((frame) => `    ${frame}`) : []),
    `  ${text ? "logged as " : ""}${error}`,
    `  ${where.filter(Boolean).join(", ")}${failures === undefined ? "" : `; failures: ${failures}, ${next}`}`,
  ];
  return lines.flatMap((line) => (line ? escapeControlChars(line) : []));
}

/** Formats a call as `object call` takes it, for example `cancel ["late"]`. */
export function formatMethodCall({ name, args }: Pick<ObjectFailure, "name" | "args">): string {
  if (args === undefined) return name === "alarm" ? "" : `${name} (arguments not kept)`;
  const json = valueToJson(args);
  return `${name} ${json.length > ARGUMENTS_CHARS_MAX ? `${json.slice(0, ARGUMENTS_CHARS_MAX)}… (--json has all)` : json}`;
}

/** Formats milliseconds since 1970 as an ISO 8601 time in UTC. */
export function formatUtcTime(timeMs: number): string {
  return new Date(timeMs).toISOString();
}
