/**
 * `drumline restore`: chooses among its forms: --as or --replace, --everything, and the form without these flags. This file
 * implements the last form, which restores shards whose data is lost on all hosts.
 */

import { existsSync } from "node:fs";
import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { finishIrreversibleCommand, isUnconfirmedOrDryRun, printPlan } from "../admin/changes.js";
import { waitUntilFullyReplicated } from "../admin/recover.js";
import type { CliContext } from "../common/call.js";
import { escapeControlChars } from "../common/escape.js";
import { EXIT_CODES } from "../common/failure.js";
import { type RestoreFlags, restoreOneTenant } from "./restore-copy.js";
import { restoreEverything } from "./restore-everything.js";
import { restoreLostShardsByUpload } from "./restore-lost.js";
import { openCompleteBackup } from "./stored.js";

const NOTHING = "nothing was restored; to undo a mistake or a deletion, use --keyspace <name> --as <new name>";

/**
 * Runs `drumline restore`. Returns exit code 1 if nothing was restored, or if one of the requested shards was not
 * restored. `words` names the requested shards. If it is empty, all lost shards are requested.
 */
export async function restore(call: CliContext, words: readonly string[], flags: RestoreFlags): Promise<number> {
  const isOneTenant = flags.as !== undefined || flags.replace;
  if (words.length > 0 && (isOneTenant || flags.everything)) {
    const advice = isOneTenant ? "name the shard with --shard" : "--everything takes no shards";
    throw invalidArgument(`${JSON.stringify(words[0])} has no effect here: ${advice}`);
  }
  if (isOneTenant) return await restoreOneTenant(call, flags);
  if (flags.everything) return await restoreEverything(call, flags);
  const { output } = call;
  const dryRun = isUnconfirmedOrDryRun(flags);
  const { shards, notNow, lostHosts, plan } = await requestLostRestore(call, words, flags);
  await printPlan(output, { shards, notNow, lostHosts, dryRun, plan });
  if (!output.json)
    for (const { shardId, text } of notNow) output.line(escapeControlChars(`not now: shard ${shardId}: ${text}`));
  if (dryRun) return finishIrreversibleCommand(output, flags);
  if (shards.length === 0) output.note(notNow.length === 0 ? NOTHING : "nothing was restored");
  else if (flags.wait) await waitUntilFullyReplicated(call, new Set(shards.map((s) => s.shardId)));
  return shards.length > 0 && notNow.length === 0 ? EXIT_CODES.ok : EXIT_CODES.failed;
}

/**
 * True if the backup's directory does not appear to be on a shared file system, because some masters lack the backup or
 * are not known to have it. Despite the function's name, more than one master may have the backup.
 */
async function isOnOneMaster({ admin }: CliContext, directory: string): Promise<boolean> {
  // If the masters cannot list the directory, the restore request will report why.
  const listed = await admin.backups.list(directory).catch(() => []);
  return listed.some(({ masterId }) => masterId !== undefined);
}

/**
 * Requests the restore of lost shards. If the backup is in a shared directory, the hosts read it themselves. Any other
 * backup is uploaded to the hosts.
 */
async function requestLostRestore(call: CliContext, words: readonly string[], flags: RestoreFlags) {
  const { admin } = call;
  const options = { dryRun: isUnconfirmedOrDryRun(flags), reason: flags.reason };
  const { deploymentId } = await admin.status();
  const isNamedByPath = flags.from.startsWith("/") && !existsSync(flags.from);
  if (isNamedByPath && !(await isOnOneMaster(call, flags.from))) {
    return await admin.detailed.restoreShards({
      from: flags.from,
      ...(words.length > 0 && { shards: words }),
      ...options,
    });
  }
  const backup = await openCompleteBackup(call, flags.from, true);
  const theirs = backup.manifest?.deploymentId ?? deploymentId;
  if (theirs !== deploymentId) {
    const what = `the backup is of deployment ${theirs}, whose shard ids mean other shards than those of ${deploymentId}`;
    throw new OpError("DL_ERR_DEPLOYMENT_MISMATCH", `${what}: restore it with --as or --everything`);
  }
  const shardIds = await Promise.all(words.map((word) => admin.shardId(word)));
  return await restoreLostShardsByUpload(call, backup, { shardIds, ...options });
}
