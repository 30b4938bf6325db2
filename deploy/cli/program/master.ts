/** Definitions of the `drumline master` commands, which manage the masters. Other files implement them. */
import type { Command } from "commander";
import { addMaster, type MasterChangeFlags, removeMaster, replaceMaster, showMasters } from "../admin/master-admin.js";
import type { RecoverMastersFlags } from "../admin/master-recover.js";
import type { CliActionWrapper } from "../common/call.js";
import type { Flags } from "../common/settings.js";
import { defineBackupCreateCommand } from "./backup.js";

/** Adds the subcommands (verbs) of `drumline master`, such as `add` and `recover`. */
export function addMasterVerbs(master: Command, run: CliActionWrapper): void {
  withRequestOptions(master.command("add <address>"))
    .description("add a master by its Raft address (host:port or port); start it afterwards")
    .option("--wait", "wait until the new master is a voter")
    .option("--yes", "accepted for symmetry with remove and replace; not needed")
    .action((address: string, flags: MasterChangeFlags) => run((call) => addMaster(call, address, flags))());
  withRequestOptions(master.command("remove <address>"))
    .description("remove a master permanently (without --yes: only show the effect, and fail)")
    .option("--yes", "confirm the change")
    .action((address: string, flags: MasterChangeFlags) => run((call) => removeMaster(call, address, flags))());
  withRequestOptions(master.command("replace <old> [new]"))
    .description("replace a master, at another address, or at the same one after its disk was lost")
    .option("--wait", "wait until the new master is a voter")
    .option("--yes", "confirm the change")
    .action((old: string, next: string | undefined, flags: MasterChangeFlags, command: Command) => {
      const hasTimeout = command.getOptionValueSourceWithGlobals("timeout") !== "default";
      return run((call) => replaceMaster(call, { old, next }, { ...flags, hasTimeout }))();
    });
  master
    .command("status")
    .description("show all masters: leader, voters, and how far each has caught up")
    .action(run(showMasters));
  defineBackupCreateCommand(master.command("backup"), run);
  withRequestOptions(master.command("recover"))
    .description("recover after a permanent loss of most masters; pass --data and --ports of the surviving master")
    .option("--from <dir>", "restore this backup of shard 0 into an empty --data")
    .option("--survivor", "make the stopped master in --data the only master")
    .option("--lineage <number>", "minimum lineage (recovery counter), if the masters were recovered before")
    .option("--confirm", "confirm the state of the running master, so that it resumes scheduling")
    .option("--deployment <id>", "with --confirm: the deployment id, which skips the prompt")
    .option("--yes", "with --from or --survivor: confirm the change")
    .action((flags: RecoverMastersFlags, command: Command) =>
      run(async (call) => {
        const { recoverMasters } = await import("../admin/master-recover.js");
        const settings: Flags = command.parent?.opts() ?? {};
        return await recoverMasters(call, flags, settings);
      })(),
    );
}

function withRequestOptions(command: Command): Command {
  return command
    .option("--reason <text>", "reason, which is recorded and shown to other operators")
    .option("--dry-run", "only show the effect");
}
