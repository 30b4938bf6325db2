/** Definitions of the commands for backups and for their copies. Other files implement them. */
import type { Command } from "commander";
import { audit, confirmedCode, isDryRun, type OrderFlags, tell } from "../admin/orders.js";
import { withMemberFlags } from "../admin/shard-defaults.js";
import type { BackupFlags } from "../backup/backup.js";
import type { RestoreFlags } from "../backup/restore.js";
import type { Run } from "../common/call.js";

const BACKUP = "a directory on this machine or on the masters, or an id of backup list";
const REASON = ["--reason <text>", "reason, which is recorded and shown to other operators"] as const;

export function addBackupVerbs(program: Command, run: Run): void {
  const backup = program.command("backup").description("make, list and verify backups");
  const load = (): Promise<typeof import("../backup/backup.js")> => import("../backup/backup.js");
  asBackupVerb(backup.command("create"), run);
  backup
    .command("wait <id>")
    .description("follow a backup until it ends")
    .action((id: string) => run(async (call) => (await load()).waitForBackup(call, id))());
  backup
    .command("list [dir]")
    .description("list the backups in a directory (default: those of the masters, also the one in progress)")
    .action((dir: string | undefined) => run(async (call) => (await load()).listBackups(call, dir))());
  backup
    .command("verify <backup>")
    .description(`read a whole backup, and fail if it is damaged or incomplete; ${BACKUP}`)
    .action((word: string) => run(async (call) => (await import("../backup/verify.js")).verifyBackup(call, word))());
  addRestoreVerb(program, run);
}

/** `backup create` and `master backup` are the same command. */
export function asBackupVerb(command: Command, run: Run): void {
  command
    .description("back up shard 0 and all shards now, and verify the backup")
    .option("--to <dir>", "absolute path on the leading master, for a directory below it (default: backupDir)")
    .option("--download <dir>", "write the backup into this new directory of this machine")
    .option("--keep <number>", "number of complete backups to keep; older ones are removed")
    .option("--masters-only", "back up only shard 0")
    .option("--no-wait", "print the id of the backup, which goes on")
    .action((flags: BackupFlags) =>
      run(async (call) => (await import("../backup/backup.js")).createBackup(call, flags))(),
    );
}

function addRestoreVerb(program: Command, run: Run): void {
  const restore = program
    .command("restore [shard...]")
    .description("restore shards that lost all their data (needs --yes), or with --as make a copy from a backup")
    .requiredOption("--from <dir>", `one backup: ${BACKUP}`)
    .option("--as <name>", "make a new keyspace or shard beside the running ones, with paused alarms and messages")
    .option("--keyspace <name>", "with --as: this keyspace of the backup")
    .option("--shard <shard>", "with --as: this shard of the backup, by its id or name")
    .option("--everything", "restore all keyspaces and shards, into rebuilt masters or a new deployment; needs --yes")
    .option(
      "--app <name>",
      "app of a copy. It has the app, members and placement of its original, unless they are given",
    )
    .option("--storage <kind>", "where a copy keeps its objects: disk or memory");
  withMemberFlags(restore)
    .option("--force", "use a backup that has failed or was interrupted, as far as it goes")
    .option(...REASON)
    .option("--dry-run", "only show the effect")
    .option("--yes", "confirm the change")
    .option("--wait", "wait until the shards have all their replicas again, as --as and --everything always do")
    .action((words: string[], flags: RestoreFlags) =>
      run(async (call) => (await import("../backup/restore.js")).restore(call, words, flags))(),
    );
}

export function addCopyVerbs(keyspace: Command, run: Run): void {
  const ordered = (command: Command): Command =>
    command
      .option(...REASON)
      .option("--dry-run", "only show the effect (the default without --yes)")
      .option("--yes", "confirm the change");
  const change = (name: string, promoteAs: string | undefined, flags: OrderFlags) =>
    run(async ({ admin: { backups }, output }) => {
      const options = { dryRun: isDryRun(flags), ...audit(flags) };
      const plan = await (promoteAs === undefined
        ? backups.resume(name, options)
        : backups.promote(name, promoteAs, options));
      await tell(output, { name: promoteAs ?? name, dryRun: options.dryRun, plan });
      return confirmedCode(output, flags);
    })();
  ordered(keyspace.command("resume <copy>"))
    .description("let the paused alarms and messages of a copy from a backup run")
    .action((name: string, flags: OrderFlags) => change(name, undefined, flags));
  ordered(keyspace.command("promote <copy>"))
    .description("resume a copy from a backup, and make it an ordinary keyspace that clients find")
    .option("--as <name>", "its name from now on, such as that of a deleted keyspace (default: its own)")
    .action((name: string, flags: OrderFlags & { readonly as?: string }) => change(name, flags.as ?? name, flags));
}
