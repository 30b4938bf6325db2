/** `object changes`: writes the change feed to an archive, or to stdout, until the process is told to stop. */

import { once } from "node:events";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { lockDirectory } from "../../../nodehost/datadir/host-dir.js";
import type { FullRecordChangeBatch } from "../../../shared/client/objects/feed-reader.js";
import { errorText, isDiskFull, isOpError, OpError } from "../../../shared/errors.js";
import { pluralize } from "../../../shared/text/count.js";
import type { CliContext } from "../common/call.js";
import { escapeControlChars } from "../common/escape.js";
import { withKeyspace } from "../common/objects.js";
import { POLL_MS } from "../common/output.js";
import { createProgressPrinter } from "../common/progress.js";
import { parseRetentionMs } from "../common/time.js";
import type { Flags } from "../flags/flag.js";
import type { OBJECT_CHANGES } from "../flags/object.js";
import { checkpointOf, formatChangeLine } from "./archive/format.js";
import { serveArchiverMetrics } from "./archive/metrics.js";
import { ArchiveReader } from "./archive/reader.js";
import { ArchiveWriter } from "./archive/writer.js";

/** While nothing changes, the archive gets a new mark (a recoverable point in time) at this interval. */
const IDLE_MS = 2_000;
/** An archiver that has caught up prints a progress line at this interval. */
const REPORT_MS = 60_000;
/**
 * How long to retry while the change log is off. When a new deployment is started with `serve --change-log`, it begins
 * to answer calls shortly before its change log is turned on.
 */
const LOG_WAIT_MS = 30_000;
const SIGNALS = ["SIGINT", "SIGTERM"] as const;

interface Sink {
  /** If true, the sink gets states and rows as a query sees them. An archive needs them as they are stored. */
  readonly migrates?: true;
  readonly idleMs?: number;
  /** Returns the cursor at which the change feed starts. Called at every start, including the first. */
  cursor(): string | undefined;
  /** Receives a batch. Returning false makes the feed start again at `cursor`. */
  add(batch: FullRecordChangeBatch): boolean | Promise<boolean>;
  /**
   * Called if the feed cannot continue from its cursor (DL_ERR_CURSOR_EXPIRED), for example because the cursor is too
   * old or a shard was restored. If the sink lacks this method, that error ends the command.
   */
  onGap?(reason: string): void;
}

interface Run {
  readonly call: CliContext;
  readonly keyspace: string;
  readonly stop: AbortController;
}

/**
 * Runs `drumline object changes`, which writes a keyspace's change feed to an archive or to stdout until it is stopped.
 */
export async function followChanges(
  call: CliContext,
  keyspace: string,
  flags: Flags<typeof OBJECT_CHANGES>,
): Promise<void> {
  const { to, keep, after, httpAddress } = flags;
  const run = { call, keyspace, stop: new AbortController() };
  if (to === undefined) return await follow(run, printer(after));
  const keepMs = parseRetentionMs(keep, (text) => call.output.note(escapeControlChars(text)));
  const onSignal = (): void => run.stop.abort();
  for (const signal of SIGNALS) process.once(signal, onSignal);
  try {
    const lock = await lockDirectory(to);
    await archive(run, to, keepMs, httpAddress).finally(() => lock.release());
  } catch (error) {
    if (!(error instanceof Error && "syscall" in error)) throw error;
    const remedy = isDiskFull(error) ? "free some space or shorten --keep" : "correct that";
    const what = `the archive ${to} cannot be written: ${errorText(error)}`;
    throw new OpError("DL_ERR_STORAGE_FAILED", `${what}; ${remedy}, and the same command continues it`);
  } finally {
    for (const signal of SIGNALS) process.off(signal, onSignal);
  }
}

function printer(after: string | undefined): Sink {
  let cursor = after;
  return {
    migrates: true,
    cursor: () => cursor,
    async add(batch) {
      const text = `${batch.changes.map(formatChangeLine).join("")}${JSON.stringify(checkpointOf(batch))}\n`;
      if (!process.stdout.write(text)) await once(process.stdout, "drain");
      cursor = batch.cursor;
      return true;
    },
  };
}

async function archive(run: Run, directory: string, keepMs: number, httpAddress: string | undefined): Promise<void> {
  const { call, keyspace, stop } = run;
  const note = (text: string): void => call.output.note(escapeControlChars(text));
  const progress = createProgressPrinter(call.output);
  const reader = new ArchiveReader(directory, keyspace, progress);
  const writer = new ArchiveWriter(reader, { keyspace, keepMs, now: Date.now, note });
  const status = () => ({ keyspace, directory: resolve(directory), mark: writer.usableMark });
  const server = httpAddress === undefined ? undefined : await serveArchiverMetrics(httpAddress, status);
  if (server !== undefined) note(`metrics are at http://${server.address}/metrics`);
  let changes = 0;
  const summary = (): string =>
    `archived ${pluralize(changes, "change")}; last mark: ${writer.lastMark?.to ?? "none yet"}`;
  let failure: unknown;
  const finishOldFile = (): void => {
    try {
      writer.finishOldFile();
    } catch (error) {
      failure = error;
      writer.close();
      stop.abort();
    }
  };
  const timers = [setInterval(finishOldFile, POLL_MS), setInterval(() => note(summary()), REPORT_MS)];
  try {
    await follow(run, {
      idleMs: IDLE_MS,
      cursor: () => writer.beginFeed(),
      onGap: (reason) => writer.endBase(reason),
      add(batch) {
        changes += batch.changes.length;
        if (batch.mark === undefined && batch.changes.length > 0) progress(summary);
        return writer.add(batch);
      },
    }).catch((error) => {
      // After an error of the feed, the open file is still intact. Delay the error until that file is finished below,
      // because a copy of the archive may include only finished files.
      if (!isOpError(error)) throw error;
      failure = error;
    });
    writer.finishFile();
    if (failure !== undefined) throw failure;
  } finally {
    for (const timer of timers) clearInterval(timer);
    writer.close();
    await server?.close();
  }
  call.output.result({ keyspace, directory, changes, mark: writer.lastMark }, summary());
}

/**
 * Reads the change feed into `sink` until the run is stopped. Once the deployment has answered, this function retries
 * through any outage. Each attempt finds the masters and hosts again, because `cluster grow` gives them other addresses
 * and certificates.
 */
async function follow({ call, keyspace, stop: { signal } }: Run, sink: Sink): Promise<void> {
  const { idleMs, migrates } = sink;
  let hasAnswered = false;
  let outage: string | undefined;
  let logOffSinceMs: number | undefined;
  while (!signal.aborted) {
    try {
      await withKeyspace(call, keyspace, async (client) => {
        hasAnswered = true;
        for await (const batch of client.recordChanges({ after: sink.cursor(), idleMs, migrates, signal })) {
          logOffSinceMs = undefined;
          if (outage !== undefined && batch.caughtUp) {
            call.output.note("the feed has caught up again");
            outage = undefined;
          }
          if (signal.aborted || !(await sink.add(batch))) return;
        }
      });
    } catch (error) {
      if (!isOpError(error)) throw error;
      if (signal.aborted) return;
      const isLogOff = error.code === "DL_ERR_NO_CHANGE_LOG";
      logOffSinceMs = isLogOff ? (logOffSinceMs ?? performance.now()) : undefined;
      const awaitsLog = logOffSinceMs !== undefined && performance.now() - logOffSinceMs < LOG_WAIT_MS;
      // A warning is printed only when `reason` changes. If the change log is off, use the error's code, because its
      // message varies: it names whichever shard answers first.
      const reason = isLogOff ? error.code : error.message;
      if (error.code === "DL_ERR_CURSOR_EXPIRED" && sink.onGap !== undefined) sink.onGap(error.message);
      else if (!hasAnswered || !(awaitsLog || mayPass(error))) throw error;
      else if (outage !== reason) {
        const what = isLogOff ? `waits up to ${LOG_WAIT_MS / 1_000} s for the log` : "is interrupted, and keeps trying";
        call.output.note(escapeControlChars(`warning: the feed ${what}: ${error.message}`));
        outage = reason;
      }
      call.disconnect?.();
      await sleep(POLL_MS);
    }
  }
}

/**
 * True if the error may be temporary. That includes a missing keyspace, because a restore deletes the keyspace before
 * it creates it again.
 */
function mayPass({ retryable, outcome, code }: OpError): boolean {
  return retryable || outcome === "unknown" || code === "DL_ERR_KEYSPACE_NOT_FOUND";
}
