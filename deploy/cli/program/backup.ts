/** Definitions of the commands for backups, restores and restored keyspaces. Other files implement them. */
import type { Command } from "commander";
import {
  type AdminRequestFlags,
  finishIrreversibleCommand,
  isUnconfirmedOrDryRun,
  printPlan,
  reasonOptionOfFlags,
} from "../admin/changes.js";
import { withMemberFlags } from "../admin/shard-defaults.js";
import type { BackupFlags } from "../backup/backup.js";
import type { RestoreFlags } from "../backup/restore.js";
import type { CliActionWrapper } from "../common/call.js";

const BACKUP = "a directory on this machine or on the masters, or an id from `backup list`";
const REASON = ["--reason <text>", "reason, which is recorded and shown to other operators"] as const;

/** Adds the CLI commands `backup`, with its subcommands, and `restore`. */
export function addBackupVerbs(program: Command, run: CliActionWrapper): void {
  const backup = program.command("backup").description("create, list and verify backups");
  const load = (): Promise<typeof import("../backup/backup.js")> => import("../backup/backup.js");
  defineBackupCreateCommand(backup.command("create"), run);
  backup
    .command("wait <id>")
    .description("wait for a backup to finish, and show its progress")
    .action((id: string) => run(async (call) => (await load()).waitForBackup(call, id))());
  backup
    .command("list [dir]")
    .description("list the backups in a directory (default: the masters' backups, including one in progress)")
    .action((dir: string | undefined) => run(async (call) => (await load()).listBackups(call, dir))());
  backup
    .command("verify <backup>")
    .description(`check that a backup is complete and undamaged; specify ${BACKUP}`)
    .action((word: string) => run(async (call) => (await import("../backup/verify.js")).verifyBackup(call, word))());
  addRestoreVerb(program, run);
}

/**
 * Adds to `command` the options and the action that create a backup. `backup create` and `master backup` both use this
 * function, so they are the same command.
 */
export function defineBackupCreateCommand(command: Command, run: CliActionWrapper): void {
  command
    .description(
      "back up all shards, some shards or a keyspace, with the masters' state (shard 0), and verify the backup",
    )
    .option("--to <dir>", "create the backup under this absolute path on the leading master (default: backupDir)")
    .option("--download <dir>", "download the backup into a new directory on this machine")
    .option("--keep <number>", "number of complete backups to keep; older ones are removed")
    .option("--shard <shard...>", "back up only these shards, given by id or name")
    .option("--keyspace <name>", "back up only this keyspace")
    .option("--masters-only", "back up only the masters' state (shard 0)")
    .option("--stale", "with --download: also save shards without a quorum, which may lack acknowledged writes")
    .option("--no-wait", "print the backup's id and exit, while the backup continues")
    .action((flags: BackupFlags) =>
      run(async (call) => (await import("../backup/backup.js")).createBackup(call, flags))(),
    );
}

function addRestoreVerb(program: Command, run: CliActionWrapper): void {
  const restore = program
    .command("restore [shard...]")
    .description(
      "restore shards that lost all their data (needs --yes), or one shard or keyspace with --as or --replace",
    )
    .requiredOption("--from <dir>", `backup or shard export to restore: ${BACKUP}`)
    .option("--as <name>", "restore into a new keyspace or shard with this name; its alarms and messages start paused")
    .option(
      "--replace",
      "replace the live shard or keyspace with the same name, or the one that --as names; needs --yes",
    )
    .option("--keyspace <name>", "with --as or --replace: keyspace to restore")
    .option("--shard <shard>", "with --as or --replace: id or name of the shard to restore")
    .option("--everything", "restore all keyspaces and shards, into rebuilt masters or a new deployment; needs --yes")
    .option("--app <name>", "app of the restored shards; app, members and placement default to the original's")
    .option("--storage <kind>", "where the restored shards store objects: disk or memory");
  withMemberFlags(restore)
    .option(
      "--force",
      "restore whatever a failed or interrupted backup contains, or replace from the same backup again",
    )
    .option(...REASON)
    .option("--dry-run", "only show the effect")
    .option("--yes", "confirm the change")
    .option("--wait", "wait until the shards are fully replicated (implied by --as, --replace and --everything)")
    .action((words: string[], flags: RestoreFlags) =>
      run(async (call) => (await import("../backup/restore.js")).restore(call, words, flags))(),
    );
}

/** Adds `keyspace resume` and `keyspace promote`. Both act on a keyspace that was restored from a backup. */
export function addRestoredKeyspaceCommands(keyspace: Command, run: CliActionWrapper): void {
  const withOptions = (command: Command): Command =>
    command
      .option(...REASON)
      .option("--dry-run", "only show the effect (the default without --yes)")
      .option("--yes", "confirm the change");
  const change = (name: string, promoteAs: string | undefined, flags: AdminRequestFlags) =>
    run(async ({ admin: { backups }, output }) => {
      const options = { dryRun: isUnconfirmedOrDryRun(flags), ...reasonOptionOfFlags(flags) };
      const plan = await (promoteAs === undefined
        ? backups.resume(name, options)
        : backups.promote(name, promoteAs, options));
      await printPlan(output, { name: promoteAs ?? name, dryRun: options.dryRun, plan });
      return finishIrreversibleCommand(output, flags);
    })();
  withOptions(keyspace.command("resume <copy>"))
    .description("resume the paused alarms and messages of a keyspace created by `restore --as`")
    .action((name: string, flags: AdminRequestFlags) => change(name, undefined, flags));
  withOptions(keyspace.command("promote <copy>"))
    .description("resume a restored keyspace, and turn it into an ordinary keyspace that clients can discover")
    .option("--as <name>", "rename the keyspace, for example to replace a deleted one")
    .action((name: string, flags: AdminRequestFlags & { readonly as?: string }) =>
      change(name, flags.as ?? name, flags),
    );
}
