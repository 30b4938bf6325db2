/** `keyspace create|list|show|change|delete`. */
import type { Command } from "commander";
import type { MasterClient } from "../../../shared/client/index.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { pluralize } from "../../../shared/text/count.js";
import { limitsText } from "../../../shared/text/limits-text.js";
import { byteSizeText } from "../../../shared/text/size-text.js";
import { appNameForStorage } from "../../../shared/types/storage.js";
import { type ChangeLogSizeSetting, parseChangeLogFlag } from "../../server/change-log.js";
import {
  type AdminRequestFlags,
  adminRequestOptions,
  finishIrreversibleCommand,
  isUnconfirmedOrDryRun,
  printPlan,
  REFUSABLE_DRY_RUN_HELP,
  reasonOptionOfFlags,
} from "../admin/changes.js";
import { shouldWait, type WaitFlags, waitForNewShardLeaders, withWaitFlags } from "../admin/creation-wait.js";
import { type LimitFlags, parseLimitFlags, withLimitFlags } from "../admin/limit-flags.js";
import { withMemberFlags } from "../admin/shard-defaults.js";
import { describeKeyspaceGrowth, waitForKeyspaceSplits } from "../admin/split.js";
import type { CliActionWrapper, CliContext } from "../common/call.js";
import { createColouredStateCell, type Output } from "../common/output.js";
import { parseShardsFlag } from "../common/shard-count.js";
import { type MemberFlags, omitUndefinedProperties, parseMemberFlags } from "../common/words.js";
import { addRestoredKeyspaceCommands } from "./backup.js";
import { addObjectVerbs } from "./object.js";

interface CreateFlags extends MemberFlags, LimitFlags, WaitFlags {
  readonly app: string;
  readonly storage?: string;
  readonly changeLog?: string | true;
  readonly shards?: string;
  readonly existing?: readonly string[];
  readonly dryRun?: boolean;
}

interface ChangeFlags extends MemberFlags, LimitFlags, AdminRequestFlags {
  readonly force?: boolean;
  readonly changeLog?: string | true;
  readonly shards?: string;
  readonly allowPause?: boolean;
  readonly wait?: boolean;
}

interface DeleteFlags extends AdminRequestFlags {
  readonly shards?: boolean;
}

const COPY_TEXTS: Readonly<Record<string, string>> = {
  restoring: "an unfinished copy from a backup: if its drumline restore has ended, repeat it",
  restored: "a copy from a backup, only for clients that name it",
  replaced: "the sealed old data of a keyspace that was restored; delete it when you no longer need it",
};

/** Adds the CLI commands `keyspace` and `object`, with their subcommands (verbs). */
export function addKeyspaceVerbs(program: Command, run: CliActionWrapper): void {
  const keyspace = program
    .command("keyspace")
    .description("create, show, change and delete keyspaces, which spread objects over shards");
  withWaitFlags(withLimitFlags(withMemberFlags(keyspace.command("create <name>"))), "the keyspace accepts calls")
    .description("create a keyspace with its shards; the masters choose the hosts")
    .requiredOption("--app <name>", "app that defines the objects, or a custom state machine")
    .option("--storage <kind>", "where replicas keep the objects: disk or memory (default: memory)")
    .option(
      "--shards <number>",
      "number of shards, which can be raised later; auto lets the masters choose (default: 16)",
    )
    .option(
      "--change-log [size]",
      "enable the change feed, with a log of this size per shard (default 4MiB); implies --wait",
    )
    .option("--existing <shard...>", "use existing shards that already hold the objects, listed in slot order")
    .option("--dry-run", "only show the effect")
    .action((name: string, flags: CreateFlags) => run((call) => createKeyspace(call, name, flags))());
  keyspace
    .command("list")
    .description("list all keyspaces and the state of their shards")
    .action(run(({ output, admin }) => listKeyspaces(output, admin)));
  keyspace
    .command("show <name>")
    .description("show the shards of a keyspace with their slots, states and problems")
    .action((name: string) => run(({ output, admin }) => showKeyspace(output, admin, name))());
  withLimitFlags(keyspace.command("change <name>"))
    .description("change a keyspace's shard count, replication, placement, limits or change log")
    .option("--shards <number>", "split shards until the keyspace has this many; auto lets the masters choose")
    .option("--allow-pause", "allow splits that pause a shard for more than 5 s")
    .option("--wait", "wait until the keyspace has the requested number of shards")
    .option("--voters <number>", "voters per shard")
    .option("--non-voters <number>", "non-voting replicas per shard")
    .option("--witnesses <number>", "witnesses per shard, which vote but hold no data")
    .option("--place <rule...>", "new placement rules, which replace the existing ones")
    .option("--no-place", "remove the placement rules")
    .option(
      "--change-log [size]",
      "enable the change feed, with a log of this size per shard (initially 4MiB); off disables it",
    )
    .option("--force", "proceed even if there are not enough hosts")
    .option("--reason <text>", "reason, which is recorded and shown to other operators")
    .option("--dry-run", REFUSABLE_DRY_RUN_HELP)
    .action((name: string, flags: ChangeFlags) => run((call) => changeKeyspace(call, name, flags))());
  keyspace
    .command("delete <name>")
    .description("delete a keyspace; without --shards, its shards and their objects stay")
    .option("--shards", "also delete its shards with all their data, permanently")
    .option("--reason <text>", "reason, which is recorded and shown to other operators")
    .option("--dry-run", "only show the effect (the default without --yes)")
    .option("--yes", "confirm the change")
    .action((name: string, flags: DeleteFlags) => run((call) => deleteKeyspace(call, name, flags))());
  addRestoredKeyspaceCommands(keyspace, run);
  addObjectVerbs(program, run);
}

async function createKeyspace(call: CliContext, name: string, flags: CreateFlags): Promise<void> {
  const { output, admin } = call;
  const bound = parseChangeLogFlag(flags.changeLog);
  if (bound !== undefined && flags.wait === false)
    throw invalidArgument("--change-log must wait for the shards: leave out --no-wait");
  const dryRun = flags.dryRun === true;
  const shards = omitUndefinedProperties({ shards: parseShardsFlag(flags.shards), existingShards: flags.existing });
  const options = {
    app: appNameForStorage(flags.app, flags.storage),
    ...shards,
    ...parseMemberFlags(flags),
    ...parseLimitFlags(flags),
    dryRun,
  };
  const { created, plan: steps } = await admin.detailed.createKeyspace(name, options);
  const answers = () => waitForNewShardLeaders(call, async () => (await admin.keyspace(name)).shards);
  if (bound !== undefined && !dryRun) await answers();
  const plan = [...steps, ...(await setChangeLog(call, name, bound, dryRun))];
  if (output.json) output.object({ name, created, dryRun, plan });
  else {
    if (!dryRun) output.line(`${created ? "created" : "known already:"} keyspace ${name}`);
    for (const line of plan) output.line(dryRun ? `would: ${line}` : line);
  }
  if (shouldWait(output, flags)) await answers();
}

/**
 * Sets the change log size. This function calls the shards, because the size is stored in each shard and not by the
 * masters. Resolves to the lines to print.
 */
async function setChangeLog(call: CliContext, name: string, bound: ChangeLogSizeSetting | undefined, dryRun: boolean) {
  if (bound === undefined) return [];
  const { withKeyspace } = await import("../common/objects.js");
  const bytes = dryRun ? bound : await withKeyspace(call, name, (client) => client.setChangeLog(bound));
  if (bytes === 0) return [`keyspace ${name} keeps no change log, and its readers' cursors become invalid`];
  return [`keyspace ${name} keeps a change log${bytes === true ? "" : ` of ${byteSizeText(bytes)} for each shard`}`];
}

async function listKeyspaces(output: Output, admin: MasterClient): Promise<void> {
  const keyspaces = await admin.keyspaces();
  if (output.json) {
    output.object({ keyspaces });
    return;
  }
  output.table(
    ["KEYSPACE", "APP", "SHARDS", "HEALTHY", "VOTERS", "WHY"],
    keyspaces.map(({ name, app, shards, voters, copy }) => {
      const unhealthy = shards.filter(({ state }) => state !== "healthy");
      const [first] = unhealthy;
      const why =
        first === undefined
          ? (COPY_TEXTS[copy ?? ""] ?? "")
          : `slot ${first.firstSlot}: ${first.state}: ${first.reason}`;
      return [name, app, shards.length, shards.length - unhealthy.length, voters, why];
    }),
  );
}

async function showKeyspace(output: Output, admin: MasterClient, name: string): Promise<void> {
  const keyspace = await admin.keyspace(name);
  if (output.json) {
    output.object(keyspace);
    return;
  }
  const { app, voters, nonVotings, witnesses, placement, shards } = keyspace;
  const members = [
    pluralize(voters, "voter"),
    pluralize(nonVotings, "non-voter"),
    pluralize(witnesses, "witness", "witnesses"),
    ...placement,
  ];
  output.line(`keyspace ${name}: app ${app}; each shard has ${members.join(", ")}`);
  if (keyspace.limits !== undefined) output.line(`limits: ${limitsText(keyspace.limits)}`);
  if (keyspace.copy !== undefined) output.line(COPY_TEXTS[keyspace.copy] ?? keyspace.copy);
  for (const line of describeKeyspaceGrowth(keyspace)) output.line(line);
  output.line("");
  output.table(
    ["SLOTS", "SHARD", "STATE", "WHY"],
    shards.map(({ firstSlot, lastSlot, shardId, state, reason }) => {
      return [`${firstSlot}-${lastSlot}`, shardId === 0 ? "-" : shardId, createColouredStateCell(state), reason];
    }),
  );
}

async function changeKeyspace(call: CliContext, name: string, flags: ChangeFlags): Promise<void> {
  const { output, admin } = call;
  const bound = parseChangeLogFlag(flags.changeLog);
  const shards = parseShardsFlag(flags.shards);
  if (shards === undefined && (flags.wait === true || flags.allowPause === true)) {
    throw invalidArgument(`${flags.wait === true ? "--wait" : "--allow-pause"} needs --shards`);
  }
  const growth = omitUndefinedProperties({ shards, allowPause: flags.allowPause });
  const wish = { ...parseMemberFlags(flags), ...parseLimitFlags(flags), ...growth };
  const change = { ...wish, force: flags.force === true, ...adminRequestOptions(flags) };
  const dryRun = flags.dryRun === true;
  const isOnlyLog = bound !== undefined && Object.keys(wish).length === 0;
  const steps = isOnlyLog ? await admin.keyspace(name).then(() => []) : await admin.changeKeyspace(name, change);
  const result = { name, dryRun, plan: [...steps, ...(await setChangeLog(call, name, bound, dryRun))] };
  await printPlan(output, result);
  if (flags.wait !== true || result.dryRun) return;
  const keyspace = await waitForKeyspaceSplits({ output, admin }, name);
  if (!output.json) output.line(`keyspace ${name} has ${pluralize(keyspace.shards.length, "shard")}`);
}

/**
 * Deletes a keyspace. Without --yes it only prints the plan, and the exit code is 1, so that a script does not assume
 * that the keyspace was deleted. With --dry-run the exit code is 0. `shard delete` has the same exit codes.
 */
async function deleteKeyspace({ output, admin }: CliContext, name: string, flags: DeleteFlags): Promise<number> {
  const dryRun = isUnconfirmedOrDryRun(flags);
  const options = { deleteShards: flags.shards === true, dryRun, ...reasonOptionOfFlags(flags) };
  const { deleted, plan } = await admin.detailed.deleteKeyspace(name, options);
  await printPlan(output, { name, deleted, dryRun, plan });
  return finishIrreversibleCommand(output, flags);
}
