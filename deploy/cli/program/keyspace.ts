/** `keyspace create|list|show|change|delete`. */
import type { Command } from "commander";
import type { MasterClient } from "../../../shared/client/index.js";
import { invalid } from "../../../shared/input/arguments.js";
import { appWith } from "../../../shared/types/storage.js";
import { untilCreated, type WaitFlags, waits, withWaitFlags } from "../admin/creation-wait.js";
import { audit, confirmedCode, isDryRun, type OrderFlags, orderOf, tell } from "../admin/orders.js";
import { withMemberFlags } from "../admin/shard-defaults.js";
import { growthLines, untilGrown } from "../admin/split.js";
import type { Call, Run } from "../common/call.js";
import { type Output, stateCell } from "../common/output.js";
import { shardsOfFlag } from "../common/shard-count.js";
import { given, type MemberFlags, membersOfFlags } from "../common/words.js";
import { addCopyVerbs } from "./backup.js";
import { addObjectVerbs } from "./object.js";

interface CreateFlags extends MemberFlags, WaitFlags {
  readonly app: string;
  readonly storage?: string;
  readonly shards?: string;
  readonly existing?: readonly string[];
  readonly dryRun?: boolean;
}

interface ChangeFlags extends MemberFlags, OrderFlags {
  readonly force?: boolean;
  readonly shards?: string;
  readonly allowPause?: boolean;
  readonly wait?: boolean;
}

interface DeleteFlags extends OrderFlags {
  readonly shards?: boolean;
}

const COPY_TEXTS: Readonly<Record<string, string>> = {
  restoring: "an unfinished copy from a backup: if its drumline restore has ended, repeat it",
  restored: "a copy from a backup, only for clients that name it",
};

export function addKeyspaceVerbs(program: Command, run: Run): void {
  const keyspace = program
    .command("keyspace")
    .description("create, show, change and delete keyspaces, which spread objects over shards");
  withWaitFlags(withMemberFlags(keyspace.command("create <name>")), "the keyspace answers")
    .description("create a keyspace with its shards; the masters choose the hosts")
    .requiredOption("--app <name>", "app that defines the objects")
    .option("--storage <kind>", "where replicas keep the objects: disk or memory (default: memory)")
    .option(
      "--shards <number>",
      "number of shards, which can be raised later; auto lets the masters choose (default: 16)",
    )
    .option("--existing <shard...>", "existing shards that already have the objects, in the order of their slots")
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
  keyspace
    .command("change <name>")
    .description("change the number, the members or the placement of its shards; the masters apply it step by step")
    .option("--shards <number>", "split shards until there are so many; auto lets the masters choose")
    .option("--allow-pause", "even if a split pauses its shard for more than 5 s")
    .option("--wait", "wait until the keyspace has its shards")
    .option("--voters <number>", "voters per shard")
    .option("--non-voters <number>", "non-voting replicas per shard")
    .option("--witnesses <number>", "members per shard that vote and hold no data")
    .option("--place <rule...>", "new placement rules, which replace the existing ones")
    .option("--no-place", "remove the placement rules")
    .option("--force", "even if there are not enough hosts")
    .option("--reason <text>", "reason, which is recorded and shown to other operators")
    .option("--dry-run", "only show the effect")
    .action((name: string, flags: ChangeFlags) => run((call) => changeKeyspace(call, name, flags))());
  keyspace
    .command("delete <name>")
    .description("delete a keyspace; without --shards, its shards and their objects stay")
    .option("--shards", "also delete its shards with all objects, permanently")
    .option("--reason <text>", "reason, which is recorded and shown to other operators")
    .option("--dry-run", "only show the effect (the default without --yes)")
    .option("--yes", "confirm the change")
    .action((name: string, flags: DeleteFlags) => run((call) => deleteKeyspace(call, name, flags))());
  addCopyVerbs(keyspace, run);
  addObjectVerbs(program, run);
}

async function createKeyspace({ output, admin }: Call, name: string, flags: CreateFlags): Promise<void> {
  const dryRun = flags.dryRun === true;
  const shards = given({ shards: shardsOfFlag(flags.shards), existingShards: flags.existing });
  const options = { app: appWith(flags.app, flags.storage), ...shards, ...membersOfFlags(flags), dryRun };
  const { created, plan } = await admin.detailed.createKeyspace(name, options);
  if (output.json) output.object({ name, created, dryRun, plan });
  else {
    if (!dryRun) output.line(`${created ? "created" : "known already:"} keyspace ${name}`);
    for (const line of plan) output.line(dryRun ? `would: ${line}` : line);
  }
  if (waits(output, flags)) await untilCreated({ output, admin }, async () => (await admin.keyspace(name)).shards);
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
  const members = [`${voters} voters`, `${nonVotings} non-voters`, `${witnesses} witnesses`, ...placement];
  output.line(`keyspace ${name}: app ${app}; each shard has ${members.join(", ")}`);
  if (keyspace.copy !== undefined) output.line(COPY_TEXTS[keyspace.copy] ?? keyspace.copy);
  for (const line of growthLines(keyspace)) output.line(line);
  output.line("");
  output.table(
    ["SLOTS", "SHARD", "STATE", "WHY"],
    shards.map(({ firstSlot, lastSlot, shardId, state, reason }) => {
      return [`${firstSlot}-${lastSlot}`, shardId === 0 ? "-" : shardId, stateCell(state), reason];
    }),
  );
}

async function changeKeyspace({ output, admin }: Call, name: string, flags: ChangeFlags): Promise<void> {
  const shards = shardsOfFlag(flags.shards);
  if (shards === undefined && (flags.wait === true || flags.allowPause === true)) {
    throw invalid(`${flags.wait === true ? "--wait" : "--allow-pause"} needs --shards`);
  }
  const growth = given({ shards, allowPause: flags.allowPause });
  const change = { ...membersOfFlags(flags), ...growth, force: flags.force === true, ...orderOf(flags) };
  const result = { name, dryRun: flags.dryRun === true, plan: await admin.changeKeyspace(name, change) };
  await tell(output, result);
  if (flags.wait !== true || result.dryRun) return;
  const keyspace = await untilGrown({ output, admin }, name);
  if (!output.json) output.line(`keyspace ${name} has ${keyspace.shards.length} shards`);
}

/** Without --yes this is a dry run, and a failure unless --dry-run was given, as for `shard delete`. */
async function deleteKeyspace({ output, admin }: Call, name: string, flags: DeleteFlags): Promise<number> {
  const dryRun = isDryRun(flags);
  const options = { deleteShards: flags.shards === true, dryRun, ...audit(flags) };
  const { deleted, plan } = await admin.detailed.deleteKeyspace(name, options);
  await tell(output, { name, deleted, dryRun, plan });
  return confirmedCode(output, flags);
}
