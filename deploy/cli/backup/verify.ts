/** `drumline backup verify`: reads every byte of a stored backup, and names all that is wrong with it. */

import { backupDamagedError, type StoredBackup } from "../../../master/backup/index.js";
import { isShardOfUnfinishedRestore } from "../../../master/db/index.js";
import { readSnapshotInventory } from "../../../nodehost/backups.js";
import { errorDetailOf, hasErrorCode } from "../../../shared/errors.js";
import { pluralize } from "../../../shared/text/count.js";
import { MASTER_SHARD_ID, type ShardId } from "../../../shared/types/ids.js";
import type { CliContext } from "../common/call.js";
import { escapeControlChars } from "../common/escape.js";
import { WaitReporter } from "../common/wait-reporter.js";
import { openBackup } from "./stored.js";

const NAMED_MAX = 5;

/**
 * Verifies a backup and prints the findings. If the backup is damaged, it rejects with DL_ERR_BACKUP_DAMAGED after
 * printing them.
 */
export async function verifyBackup(call: CliContext, word: string): Promise<void> {
  const { output } = call;
  const backup = await openBackup(call, word);
  const { directory, manifest, incompleteness } = backup;
  const problems = new Set(incompleteness === undefined ? [] : [incompleteness]);
  const note = (error: unknown): undefined => {
    if (!hasErrorCode(error, "DL_ERR_BACKUP_DAMAGED")) throw error;
    problems.add(errorDetailOf(error));
  };
  const masters = backup.exportedShardId === undefined ? await backup.masters().catch(note) : undefined;
  const known = manifest?.mastersOnly === true || manifest?.only ? [] : [...(masters?.shards.values() ?? [])];
  const live = known
    .filter((shard) => !shard.tombstone && !isShardOfUnfinishedRestore(shard))
    .map(({ shardId }) => shardId);
  const shardIds = manifest?.shardIds ?? [MASTER_SHARD_ID, ...live];
  const waiting = new WaitReporter(output);
  let bytes = 0;
  for (const [at, shardId] of shardIds.entries()) {
    waiting.progress(`${at} of ${pluralize(shardIds.length, "shard is", "shards are")} read`);
    bytes += (await verifyShard(backup, shardId).catch(note)) ?? 0;
  }
  const keyspaces = [...(masters?.keyspaces.values() ?? [])].flatMap(({ name, spec, ranges }) => {
    const isSaved = ranges.every(({ shardId }) => shardId !== MASTER_SHARD_ID && shardIds.includes(shardId));
    const isConsistent = ranges.length === 1 || manifest?.consistent.includes(name) === true;
    return isSaved ? [{ name, app: spec.app, shardIds: ranges.map(({ shardId }) => shardId), isConsistent }] : [];
  });
  const unlisted = live.filter((shardId) => !shardIds.includes(shardId));
  const warnings = [
    ...(manifest?.warnings ?? []),
    ...(manifest?.only ? [`it has only ${manifest.only}`] : []),
    ...unlisted.map((id) => `shard ${id} was created or deleted during the backup, and is not in it`),
  ];
  const result = { directory, shards: shardIds.length, bytes, keyspaces, warnings, problems: [...problems] };
  if (output.json) output.object(result);
  else {
    for (const { name, app, shardIds: ids, isConsistent } of keyspaces) {
      output.line(
        escapeControlChars(
          `keyspace ${name}: app ${app}, shards ${ids.join(" ")}${isConsistent ? ", at one moment" : ""}`,
        ),
      );
    }
    for (const warning of warnings) output.line(output.paint("yellow", escapeControlChars(`warning: ${warning}`)));
    for (const problem of problems) output.line(output.paint("red", escapeControlChars(problem)));
    if (problems.size === 0)
      output.line(
        escapeControlChars(`${directory} is complete: ${pluralize(shardIds.length, "shard")}, ${bytes} bytes`),
      );
  }
  if (problems.size === 0) return;
  const more = problems.size > NAMED_MAX ? `; and ${problems.size - NAMED_MAX} more` : "";
  const isIntact = incompleteness !== undefined && problems.size === 1;
  const next = isIntact ? "; the exports are intact, and restore --force uses them" : "";
  throw backupDamagedError(`${result.problems.slice(0, NAMED_MAX).join("; ")}${more}${next}`);
}

/**
 * Verifies the export of one shard, and resolves to its size in bytes. If the shard holds objects, their state is
 * decoded too. The state of any other app can be read only by that app's own code.
 */
async function verifyShard(backup: StoredBackup, shardId: ShardId): Promise<number> {
  const { description } = await backup.verify(shardId);
  if (await backup.holdsObjects(shardId)) {
    await backup.checked(shardId, () => readSnapshotInventory(backup.snapshot(shardId).payload()));
  }
  return description.sizeBytes;
}
