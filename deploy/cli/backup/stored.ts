/** Opens the backup that a command names. */
import { existsSync } from "node:fs";
import { StoredBackup } from "../../../master/backup/index.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import type { CliContext } from "../common/call.js";

/** `word` is a directory on this machine or on a master, or an id from `backup list`. */
export async function openBackup(call: CliContext, word: string): Promise<StoredBackup> {
  if (word.trim() === "") throw invalidArgument("the name of the backup is empty");
  return existsSync(word)
    ? await StoredBackup.local(word)
    : await StoredBackup.onMasters(() => call.admin.backups, word);
}

/** Like `openBackup`, but throws DL_ERR_BACKUP_DAMAGED if the backup is incomplete. With `force` it only warns. */
export async function openCompleteBackup(call: CliContext, word: string, force: boolean): Promise<StoredBackup> {
  const backup = await openBackup(call, word);
  const warning = backup.demandComplete(force);
  if (warning !== undefined) call.output.note(warning);
  return backup;
}
