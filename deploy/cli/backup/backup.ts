/** `drumline backup create|wait|list`, and `drumline master backup`, which is an alias of `backup create`. */

import { existsSync } from "node:fs";
import * as path from "node:path";
import type { BackupProgress, ListedBackup } from "../../../shared/client/index.js";
import { errorText } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { omitUndefined } from "../../../shared/input/omit-undefined.js";
import { pluralize } from "../../../shared/text/count.js";
import type { CliContext } from "../common/call.js";
import { escapeControlChars } from "../common/escape.js";
import { EXIT_CODES } from "../common/failure.js";
import { createColouredStateCell, type Output } from "../common/output.js";
import { WaitReporter } from "../common/wait-reporter.js";
import type { BACKUP_CREATE } from "../flags/admin.js";
import type { Flags } from "../flags/flag.js";

/** Starts a backup, or downloads one. Returns exit code 1 if the backup is incomplete. */
export async function createBackup(call: CliContext, flags: Flags<typeof BACKUP_CREATE>): Promise<number> {
  const { output, admin } = call;
  const { mastersOnly, stale, shard: shards, keyspace, to = "", keep = 0 } = flags;
  const only = omitUndefined({ shards, keyspace });
  if (flags.download !== undefined) {
    const { download } = await import("./download.js");
    return report(output, await download(call, flags.download, { mastersOnly, stale, ...only }, progressOn(output)));
  }
  if (stale) throw invalidArgument("--stale needs --download, which no later backup prunes");
  const begun = await admin.backups.begin({ to, keep, mastersOnly, ...only });
  if (!begun.running) return report(output, begun);
  if (!flags.noWait) return await waitForBackup(call, begun.id);
  const { id, directory } = begun;
  output.result(
    { id, directory, running: true },
    escapeControlChars(`backup ${id} goes to ${directory}; follow it with drumline backup wait ${id}`),
  );
  return EXIT_CODES.ok;
}

export async function waitForBackup({ output, admin }: CliContext, id: string): Promise<number> {
  return report(output, await admin.backups.wait(id, { onProgress: progressOn(output) }));
}

function progressOn(output: Output): (progress: Pick<BackupProgress, "id" | "done" | "total">) => void {
  const waiting = new WaitReporter(output);
  return ({ id, done, total }) => waiting.progress(`backup ${id}: ${done} of ${pluralize(total, "shard")}`);
}

function report(output: Output, { id, directory, entries, failed, pruned, warnings }: BackupProgress): number {
  if (output.json) output.object({ id, directory, entries: entries.map(entryJson), failed, pruned, warnings });
  else {
    // An export that was rescued without a quorum has an error, but is in the directory.
    const saved = entries.filter(({ error, checked }) => !error || checked).length;
    const use =
      failed === 0 ? "and can be restored" : "but the backup is not complete: restore accepts it only with --force";
    output.line(
      escapeControlChars(`${saved} of ${pluralize(entries.length, "shard is", "shards are")} in ${directory}, ${use}`),
    );
    for (const e of entries)
      if (e.error) output.line(output.paint("red", escapeControlChars(`shard ${e.shardId}: ${e.error}`)));
    for (const warning of warnings) output.line(output.paint("yellow", `warning: ${warning}`));
    for (const run of pruned) output.line(`removed ${run}`);
  }
  return failed === 0 ? EXIT_CODES.ok : EXIT_CODES.failed;
}

/**
 * Converts a backup entry to Protobuf's JSON format, because programs that read this output expect that format. Numbers
 * become strings, and default values are left out.
 */
function entryJson(entry: object): object {
  const fields = Object.entries(entry).filter(([, value]) => value);
  return Object.fromEntries(fields.map(([name, value]) => [name, typeof value === "number" ? String(value) : value]));
}

export async function listBackups(call: CliContext, directory: string | undefined): Promise<void> {
  const { output } = call;
  const backups = await backupsIn(call, directory);
  if (output.json) output.object({ backups });
  else {
    const isSpread = backups.some(({ masterId }) => masterId !== undefined);
    output.table(
      ["BACKUP", "STATE", "SHARDS", "DIRECTORY", ...(isSpread ? ["MASTER"] : [])],
      backups.map(({ id, state, mastersOnly, only, saved, shards, directory: where, masterId }) => {
        const size = mastersOnly ? "masters only" : `${saved} of ${shards || "?"}${only ? `, only ${only}` : ""}`;
        const master = isSpread ? [masterId ?? (where === "" ? "" : "all")] : [];
        return [id, createColouredStateCell(state), size, where || "(download)", ...master];
      }),
    );
  }
}

async function backupsOfMasters({ admin, output }: CliContext, directory = ""): Promise<readonly ListedBackup[]> {
  const { backups, unanswered } = await admin.backups.listWithGaps(directory);
  for (const text of unanswered) output.note(`warning: ${escapeControlChars(text)}`);
  return backups;
}

/**
 * Lists the backups in a directory. A local directory is read directly. The masters are asked if no directory is given,
 * or if `directory` is an absolute path that does not exist on this machine.
 */
async function backupsIn(call: CliContext, directory: string | undefined): Promise<readonly ListedBackup[]> {
  if (directory === undefined) return await backupsOfMasters(call);
  if (!existsSync(directory)) {
    if (path.isAbsolute(directory)) return await backupsOfMasters(call, directory);
    throw invalidArgument(`directory ${JSON.stringify(directory)} is not found`);
  }
  const { listStoredBackups } = await import("../../../master/backup/index.js");
  const { createRealFiles } = await import("../../../shared/files/real-files.js");
  return await listStoredBackups(createRealFiles(), path.resolve(directory)).catch((error: unknown) => {
    throw invalidArgument(`${directory} cannot be read: ${errorText(error)}`);
  });
}
