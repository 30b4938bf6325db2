/** Definitions of the commands that query or change a running deployment. Other files implement them. */
import type { Command } from "commander";
import {
  type AdminRequestFlags,
  type AdoptFlags,
  acknowledgeHostLoss,
  adoptShard,
  cancelOperation,
  changeShard,
  deleteShard,
  drainHosts,
  type HoldFlags,
  type HostChangeFlags,
  holdShard,
  type MaintenanceFlags,
  type MoveLeaderFlags,
  type MoveReplicaFlags,
  moveLeader,
  moveReplica,
  REFUSABLE_DRY_RUN_HELP,
  releaseShardHold,
  removeHosts,
  type SchedulerLimitFlags,
  type ShardChangeFlags,
  setSchedulerPaused,
  showOrChangeSchedulerLimits,
  startHostMaintenance,
  undrainHosts,
} from "../admin/changes.js";
import { withLimitFlags } from "../admin/limit-flags.js";
import type { RecoverShardFlags } from "../admin/recover.js";
import { type ScrubFlags, scrubShards } from "../admin/scrub.js";
import { type ShardDefaultsFlags, showOrChangeShardDefaults, withMemberFlags } from "../admin/shard-defaults.js";
import {
  type EventFlags,
  type HostListFlags,
  type OperationListFlags,
  type PlanFlags,
  showEvents,
  showHosts,
  showOperation,
  showOperations,
  showPlan,
  showStatus,
  waitForOperation,
} from "../admin/show.js";
import { type SplitFlags, splitShard } from "../admin/split.js";
import type { CliActionWrapper } from "../common/call.js";
import { addBackupVerbs } from "./backup.js";

/** Adds the commands with which an operator queries or changes a running deployment, such as `status` and `host`. */
export function addOperatorCommands(program: Command, run: CliActionWrapper): void {
  program
    .command("status")
    .description("show the health of masters, hosts and shards, and anything that blocks a repair")
    .action(run(({ output, admin }) => showStatus(output, admin)));
  program
    .command("plan")
    .description("show current and blocked actions of the masters, with reasons; changes nothing")
    .option("--dry-run", "calculate a new plan, as if the scheduler were not paused")
    .option("--shard <shard>", "show only one shard")
    .action((flags: PlanFlags) => run(({ output, admin }) => showPlan(output, admin, flags))());
  addHostVerbs(program.command("host").description("list, drain and remove hosts"), run);
  const op = program.command("op").description("list, follow and cancel operations, such as repairs and moves");
  op.command("list")
    .description("list operations in progress")
    .option("--all", "include finished operations")
    .option("--shard <shard>", "show only the operations of this shard")
    .action((flags: OperationListFlags) => run(({ output, admin }) => showOperations(output, admin, flags))());
  op.command("show <operation>")
    .description("show the steps and the progress of an operation")
    .action((id: string) => run(({ output, admin }) => showOperation(output, admin, id))());
  op.command("wait <operation>")
    .description("wait for an operation to finish; exit with 1 unless it succeeded")
    .action((id: string) => run(({ output, admin }) => waitForOperation(output, admin, id))());
  explained(op.command("cancel <operation>"))
    .description("cancel an operation, and remove what it has created")
    .option("--hold <duration>", "how long to leave the shard unchanged afterwards", "10m")
    .action((id: string, flags: HoldFlags) => run(({ output, admin }) => cancelOperation(output, admin, id, flags))());
  const scheduler = program.command("scheduler").description("pause and resume all changes by the masters");
  explained(scheduler.command("pause"))
    .description("suspend all operations; replicas are still restarted in place")
    .action((flags: AdminRequestFlags) => run(({ output, admin }) => setSchedulerPaused(output, admin, true, flags))());
  explained(scheduler.command("resume"))
    .description("resume operations")
    .action((flags: AdminRequestFlags) =>
      run(({ output, admin }) => setSchedulerPaused(output, admin, false, flags))(),
    );
  planned(scheduler.command("limits"))
    .description("show or change the limits on concurrent work; a change applies immediately to all masters")
    .option("--copies <number>", "maximum number of replicas being copied at a time, for repairs and balancing")
    .option(
      "--copies-per-host <number>",
      "maximum concurrent transfers to one host; half may be repairs of 4 MiB or more",
    )
    .option("--restarts-per-host <number>", "maximum concurrent replica restarts on one host")
    .option("--requests-per-host <number>", "maximum concurrent requests to one host")
    .option(
      "--snapshot-bandwidth <size>",
      "snapshot bytes per second per host, such as 20MB; overrides the hosts' own setting",
    )
    .option("--reset", "reset all other limits to their defaults")
    .action((flags: SchedulerLimitFlags) => run((call) => showOrChangeSchedulerLimits(call, flags))());
  program
    .command("events")
    .description("show recent events")
    .option("--after <sequence>", "show only events after this sequence number")
    .option("--shard <shard>", "show only events about this shard")
    .option("--keyspace <name>", "show only events about this keyspace and its shards")
    .option("--host <host>", "show only events about this host")
    .option("--since <time>", "show only events since this time, such as 14:05, or 2h for two hours ago")
    .option("--until <time>", "show only events until this time")
    .action((flags: EventFlags) => run(({ output, admin }) => showEvents(output, admin, flags))());
  addRecoverVerb(program, run);
  addBackupVerbs(program, run);
}

function addRecoverVerb(program: Command, run: CliActionWrapper): void {
  explained(program.command("recover [shard...]"))
    .description("recover shards after a permanent loss of quorum, each from one survivor (default: all such shards)")
    .option(
      "--survivor <replica>",
      "recover one shard from this replica; refused if another survivor has more log entries",
    )
    .option(
      "--give-up <hosts>",
      "treat the replicas on these hosts (comma-separated) as lost, even if they are running",
    )
    .option("--dry-run", "show the survivors and the losses, and do nothing")
    .option("--out <file>", "write the plan to a file, and do nothing else")
    .option("--plan <file>", "execute the plan in this file, written by --out")
    .option("--yes <hash>", "confirm the plan with this hash without asking")
    .option("--wait", "wait until the shards have all their voters again")
    .action((words: string[], flags: RecoverShardFlags) =>
      run(async (call) => {
        const { recoverShards } = await import("../admin/recover.js");
        return await recoverShards(call, words, flags);
      })(),
    );
}

function explained(command: Command): Command {
  return command.option("--reason <text>", "reason, which is recorded and shown to other operators");
}

function planned(command: Command, help = "only show the effect"): Command {
  return explained(command).option("--dry-run", help);
}

/** Adds a subcommand of `host` that selects hosts by their names, by --machine, or in both ways. */
function onHosts(host: Command, verb: string): Command {
  return host.command(`${verb} [host...]`).option("--machine <name>", "select all hosts on this machine");
}

function addHostVerbs(host: Command, run: CliActionWrapper): void {
  host
    .command("list")
    .description("list all hosts with their states and problems")
    .option("--machines", "one row for each machine, which may run several hosts")
    .action((flags: HostListFlags) => run((call) => showHosts(call, flags))());
  const act = (action: (call: Parameters<Parameters<CliActionWrapper>[0]>[0]) => unknown) => run(action)();
  planned(onHosts(host, "drain"), REFUSABLE_DRY_RUN_HELP)
    .description("move all replicas off these hosts, leaders first")
    .option("--force", "proceed even if some replicas cannot be moved")
    .option("--wait", "wait until the hosts are empty, and show the progress")
    .action((ids: string[], flags: HostChangeFlags) => act((call) => drainHosts(call, ids, flags)));
  explained(onHosts(host, "undrain"))
    .description("end a drain or maintenance; moved replicas do not return")
    .action((ids: string[], flags: HostChangeFlags) => act((call) => undrainHosts(call, ids, flags)));
  planned(onHosts(host, "maintenance"), REFUSABLE_DRY_RUN_HELP)
    .description("move leaders off these hosts, and postpone the replacement of their replicas")
    .option("--for <duration>", "end automatically after this time", "30m")
    .option("--force", "proceed even if shards would lose their quorum without these hosts")
    .action((ids: string[], flags: MaintenanceFlags) => act((call) => startHostMaintenance(call, ids, flags)));
  planned(onHosts(host, "remove"), REFUSABLE_DRY_RUN_HELP)
    .description("remove hosts permanently; their ids cannot be reused (without --yes: only show the effect, and fail)")
    .option("--force", "proceed even if the host still has replicas, which then count as lost")
    .option("--yes", "confirm the change")
    .action((ids: string[], flags: HostChangeFlags) => act((call) => removeHosts(call, ids, flags)));
  explained(onHosts(host, "acknowledge"))
    .description("declare unresponsive hosts lost during a large outage, so that their shards are repaired")
    .option("--undo", "withdraw the declaration")
    .action((ids: string[], flags: HostChangeFlags & { undo?: boolean }) =>
      act((call) => acknowledgeHostLoss(call, ids, flags)),
    );
}

/** Adds the subcommands of `shard` that change shards. */
export function addShardChangeCommands(shard: Command, run: CliActionWrapper): void {
  planned(withLimitFlags(shard.command("change [shard]")), REFUSABLE_DRY_RUN_HELP)
    .description(
      "change the name, replication, placement or limits of shards; the masters apply the change step by step",
    )
    .option("--all-named <pattern>", "change all shards whose name matches; * matches any text")
    .option("--all-of-app <name>", "change all shards of this app")
    .option("--all-placed <rule>", "change all shards that have this placement rule")
    .option("--name <name>", "new name")
    .option("--voters <number>", "number of voters")
    .option("--non-voters <number>", "number of non-voting replicas")
    .option("--witnesses <number>", "number of witnesses, which vote but hold no data")
    .option("--place <rule...>", "new placement rules, which replace the existing ones")
    .option("--no-place", "remove the placement rules")
    .option("--force", "proceed even if there are not enough hosts")
    .option("--revision <number>", "fail unless the shard's specification is at this revision; see `shard show`")
    .action((id: string | undefined, flags: ShardChangeFlags) => run((call) => changeShard(call, id, flags))());
  planned(withMemberFlags(shard.command("defaults")))
    .description("show or change the default members and placement rules of new shards")
    .option("--reset", "reset all other defaults: three voters, no other members, no placement rules")
    .action((flags: ShardDefaultsFlags) => run((call) => showOrChangeShardDefaults(call, flags))());
  planned(shard.command("move <shard>"), REFUSABLE_DRY_RUN_HELP)
    .description("move one replica to a host of your choice; balancing does not move it back")
    .requiredOption("--from <host>", "host that holds the replica now")
    .requiredOption("--to <host>", "destination host")
    .option("--force", "proceed even if more members would share a zone, machine or label")
    .option("--wait", "wait until the replica has moved; exit with 1 if the move fails")
    .action((id: string, flags: MoveReplicaFlags) => run((call) => moveReplica(call, id, flags))());
  planned(shard.command("split <shard>"), REFUSABLE_DRY_RUN_HELP)
    .description("split a shard's objects between two new shards; calls to the shard pause during the split")
    .option("--allow-pause", "allow a pause of more than 5 s")
    .option("--wait", "wait until the shard is split; exit with 1 if the split is aborted")
    .action((id: string, flags: SplitFlags) => run((call) => splitShard(call, id, flags))());
  planned(shard.command("lead <shard>"))
    .description(
      "transfer leadership to the voter on a host of your choice; balancing leaves it there for some minutes",
    )
    .requiredOption("--on <host>", "host of the new leader")
    .action((id: string, flags: MoveLeaderFlags) => run((call) => moveLeader(call, id, flags))());
  planned(shard.command("adopt <id>"))
    .description("let the masters manage a manually started shard, keeping its current members")
    .option("--name <name>", "name of the shard")
    .action((id: string, flags: AdoptFlags) => run((call) => adoptShard(call, id, flags))());
  planned(shard.command("delete <shard>"))
    .description("delete a shard permanently, with its data (without --yes: only show the effect, and fail)")
    .option("--yes", "confirm the change")
    .action((id: string, flags: AdminRequestFlags) => run((call) => deleteShard(call, id, flags))());
  explained(shard.command("hold <shard>"))
    .description("temporarily suspend repairs and other operations on a shard")
    .requiredOption("--for <duration>", "end automatically after this time")
    .action((id: string, flags: HoldFlags) => run((call) => holdShard(call, id, flags))());
  explained(shard.command("scrub [shard...]"))
    .description(
      "verify checksums and compare the replicas of shards (default: all); damaged replicas, and replicas that differ from the majority, are replaced",
    )
    .option("--release", "let diverged replicas of these shards run again")
    .action((ids: string[], flags: ScrubFlags) => run((call) => scrubShards(call, ids, flags))());
  explained(shard.command("release <shard>"))
    .description("resume operations on a shard after `shard hold`")
    .action((id: string, flags: AdminRequestFlags) => run((call) => releaseShardHold(call, id, flags))());
}
