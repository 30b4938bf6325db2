/** `keyspace create|list|show|change|delete|resume|promote`. */

import { invalidArgument } from "../../../shared/input/arguments.js";
import { omitUndefined } from "../../../shared/input/omit-undefined.js";
import { pluralize } from "../../../shared/text/count.js";
import { limitsText } from "../../../shared/text/limits-text.js";
import { byteSizeText } from "../../../shared/text/size-text.js";
import { appNameForStorage } from "../../../shared/types/storage.js";
import { type ChangeLogSizeSetting, parseChangeLogFlag } from "../../server/change-log.js";
import { finishIrreversibleCommand, isUnconfirmedOrDryRun, printPlan } from "../admin/changes.js";
import { shouldWait, waitForNewShardLeaders } from "../admin/creation-wait.js";
import { describeKeyspaceGrowth, waitForKeyspaceSplits } from "../admin/split.js";
import type { CliContext } from "../common/call.js";
import { createColouredStateCell } from "../common/output.js";
import { parseShardsFlag } from "../common/shard-count.js";
import { command, group } from "../flags/command.js";
import {
  CHANGE_LOG,
  CONFIRMED,
  LIMIT_FLAGS,
  limitOptionsOf,
  memberFlags,
  memberOptionsOf,
  NEW_PLACEMENT,
  PLANNED,
  REASON,
  REFUSABLE,
  waitFlags,
} from "../flags/common.js";
import { count, list, required, text, toggle, toggleOrText } from "../flags/flag.js";
import { notZero, ONCE } from "../flags/rules.js";

const COPY_TEXTS: Readonly<Record<string, string>> = {
  restoring: "an unfinished copy from a backup: if its drumline restore has ended, repeat it",
  restored: "a copy from a backup, only for clients that name it",
  replaced: "the sealed old data of a keyspace that was restored; delete it when you no longer need it",
};

const createKeyspace = command("create <name>", {
  help: "create a keyspace with its shards; the masters choose the hosts",
  flags: {
    ...memberFlags(),
    ...LIMIT_FLAGS,
    ...waitFlags("the keyspace accepts calls"),
    app: required(text("<name>", "app that defines the objects, or a custom state machine")),
    storage: text("<kind>", "where replicas keep the objects: disk or memory (default: memory)"),
    shards: text(
      "<number>",
      "number of shards, which can be raised later; auto lets the masters choose (default: 16)",
      notZero("expected at least 1"),
    ),
    changeLog: toggleOrText(
      "[size]",
      "enable the change feed, with a log of this size per shard (default 4MiB); implies --wait",
    ),
    existing: list("<shard...>", "use existing shards that already hold the objects, listed in slot order"),
    dryRun: PLANNED.dryRun,
  },
  async run(call, name, flags) {
    const { output, admin } = call;
    const bound = parseChangeLogFlag(flags.changeLog);
    if (bound !== undefined && flags.noWait)
      throw invalidArgument("--change-log must wait for the shards: leave out --no-wait");
    const { dryRun } = flags;
    const shards = omitUndefined({ shards: parseShardsFlag(flags.shards), existingShards: flags.existing });
    const options = {
      app: appNameForStorage(flags.app, flags.storage),
      ...shards,
      ...memberOptionsOf(flags),
      ...limitOptionsOf(flags),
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
  },
});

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

const listKeyspaces = command("list", {
  help: "list all keyspaces and the state of their shards",
  async run({ output, admin }) {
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
  },
});

const showKeyspace = command("show <name>", {
  help: "show the shards of a keyspace with their slots, states and problems",
  async run({ output, admin }, name) {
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
  },
});

const changeKeyspace = command("change <name>", {
  help: "change a keyspace's shard count, replication, placement, limits or change log",
  flags: {
    ...LIMIT_FLAGS,
    shards: text("<number>", "split shards until the keyspace has this many; auto lets the masters choose"),
    allowPause: toggle("allow splits that pause a shard for more than 5 s"),
    wait: toggle("wait until the keyspace has the requested number of shards"),
    voters: count("voters per shard"),
    nonVoters: count("non-voting replicas per shard"),
    witnesses: count("witnesses per shard, which vote but hold no data"),
    ...NEW_PLACEMENT,
    changeLog: CHANGE_LOG,
    force: toggle("proceed even if there are not enough hosts"),
    ...REFUSABLE,
  },
  async run(call, name, flags) {
    const { output, admin } = call;
    const bound = parseChangeLogFlag(flags.changeLog);
    const shards = parseShardsFlag(flags.shards);
    const { allowPause, wait, force, reason, dryRun } = flags;
    if (shards === undefined && (wait || allowPause))
      throw invalidArgument(`${wait ? "--wait" : "--allow-pause"} needs --shards`);
    const growth = shards === undefined ? {} : { shards, allowPause };
    const wish = { ...memberOptionsOf(flags), ...limitOptionsOf(flags), ...growth };
    const change = { ...wish, force, reason, dryRun };
    const isOnlyLog = bound !== undefined && Object.keys(wish).length === 0;
    const steps = isOnlyLog ? await admin.keyspace(name).then(() => []) : await admin.changeKeyspace(name, change);
    const result = { name, dryRun, plan: [...steps, ...(await setChangeLog(call, name, bound, dryRun))] };
    await printPlan(output, result);
    if (!wait || dryRun) return;
    const keyspace = await waitForKeyspaceSplits({ output, admin }, name);
    if (!output.json) output.line(`keyspace ${name} has ${pluralize(keyspace.shards.length, "shard")}`);
  },
});

/**
 * Deletes a keyspace. Without --yes it only prints the plan, and the exit code is 1, so that a script does not assume
 * that the keyspace was deleted. With --dry-run the exit code is 0. `shard delete` has the same exit codes.
 */
const deleteKeyspace = command("delete <name>", {
  help: "delete a keyspace; without --shards, its shards and their objects stay",
  flags: { shards: toggle("also delete its shards with all their data, permanently"), reason: REASON, ...CONFIRMED },
  async run({ output, admin }, name, flags) {
    const dryRun = isUnconfirmedOrDryRun(flags);
    const options = { deleteShards: flags.shards, dryRun, reason: flags.reason };
    const { deleted, plan } = await admin.detailed.deleteKeyspace(name, options);
    await printPlan(output, { name, deleted, dryRun, plan });
    return finishIrreversibleCommand(output, flags);
  },
});

const resumeKeyspace = command("resume <copy>", {
  help: "resume the paused alarms and messages of a keyspace created by `restore --as`",
  flags: { reason: REASON, ...CONFIRMED },
  async run({ output, admin }, name, flags) {
    const dryRun = isUnconfirmedOrDryRun(flags);
    const plan = await admin.backups.resume(name, { dryRun, reason: flags.reason });
    await printPlan(output, { name, dryRun, plan });
    return finishIrreversibleCommand(output, flags);
  },
});

const promoteKeyspace = command("promote <copy>", {
  help: "resume a restored keyspace, and turn it into an ordinary keyspace that clients can discover",
  flags: {
    reason: REASON,
    ...CONFIRMED,
    as: text("<name>", "rename the keyspace, for example to replace a deleted one", ONCE),
  },
  async run({ output, admin }, copy, { as: name = copy, reason, ...flags }) {
    const dryRun = isUnconfirmedOrDryRun(flags);
    const plan = await admin.backups.promote(copy, name, { dryRun, reason });
    await printPlan(output, { name, dryRun, plan });
    return finishIrreversibleCommand(output, flags);
  },
});

export const keyspace = group(
  "keyspace",
  "create, show, change and delete keyspaces, which spread objects over shards",
  [createKeyspace, listKeyspaces, showKeyspace, changeKeyspace, deleteKeyspace, resumeKeyspace, promoteKeyspace],
);
