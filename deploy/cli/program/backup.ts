/** The commands for backups and restores. Their work is loaded only when they run. */
import { BACKUP_CREATE, BACKUP_NAME, RESTORE } from "../flags/admin.js";
import { command, group } from "../flags/command.js";

const load = () => import("../backup/backup.js");

/** `backup create`, which is also `master backup`. */
export const createBackup = command("create", {
  help: "back up all shards, some shards or a keyspace, with the masters' state (shard 0), and verify the backup",
  flags: BACKUP_CREATE,
  run: async (call, flags) => (await load()).createBackup(call, flags),
});

export const backup = group("backup", "create, list and verify backups", [
  createBackup,
  command("wait <id>", {
    help: "wait for a backup to finish, and show its progress",
    run: async (call, id) => (await load()).waitForBackup(call, id),
  }),
  command("list [dir]", {
    help: "list the backups in a directory (default: the masters' backups, including one in progress)",
    run: async (call, dir) => (await load()).listBackups(call, dir),
  }),
  command("verify <backup>", {
    help: `check that a backup is complete and undamaged; specify ${BACKUP_NAME}`,
    run: async (call, word) => (await import("../backup/verify.js")).verifyBackup(call, word),
  }),
]);

export const restore = command("restore [shard...]", {
  help: "restore shards that lost all their data (needs --yes), or one shard or keyspace with --as or --replace",
  flags: RESTORE,
  run: async (call, words, flags) => (await import("../backup/restore.js")).restore(call, words, flags),
});
