/** `drumline restore --as` and `--replace`, which restore one shard or keyspace (master/backup/restore-tenant.ts). */

import { type RestoreContext, type RestoreOverrides, restoreTenant } from "../../../master/backup/index.js";
import { finishIrreversibleCommand, isUnconfirmedOrDryRun, printPlan } from "../admin/changes.js";
import type { CliContext } from "../common/call.js";
import { escapeControlChars } from "../common/escape.js";
import { WaitReporter } from "../common/wait-reporter.js";
import type { RESTORE } from "../flags/admin.js";
import { memberOptionsOf } from "../flags/common.js";
import type { Flags } from "../flags/flag.js";
import { openCompleteBackup } from "./stored.js";

export type RestoreFlags = Flags<typeof RESTORE>;

/** Restores one shard or keyspace. Only a replacement needs --yes, because --as alone overwrites nothing. */
export async function restoreOneTenant(call: CliContext, flags: RestoreFlags): Promise<number> {
  const { output } = call;
  const { keyspace, as, replace, force, reason } = flags;
  const dryRun = replace ? isUnconfirmedOrDryRun(flags) : flags.dryRun;
  const backup = await openCompleteBackup(call, flags.from, force);
  const choice = { keyspace, as, replace, force, dryRun, reason };
  const restored = await restoreTenant(restoreContextOf(call), backup, { ...overridesOfFlags(flags), ...choice });
  const { name, isKeyspace, shards, paused, oldName } = restored;
  const plan = restored.plan.map(escapeControlChars);
  const old = replace ? { oldName } : {};
  if (dryRun) {
    await printPlan(output, { name, ...old, dryRun, plan });
    return finishIrreversibleCommand(output, flags);
  }
  if (!isKeyspace) plan.push(`its ${replace ? "new id" : "id"} is ${shards[0]?.shardId}`);
  else if (!replace)
    plan.push(`drumline keyspace promote ${name} --as <name> puts it in the place of a deleted keyspace`);
  await printPlan(output, { name, isKeyspace, shards, paused, ...old, dryRun, plan });
  return 0;
}

export function overridesOfFlags(flags: RestoreFlags): RestoreOverrides {
  return { shard: flags.shard, app: flags.app, storage: flags.storage, members: memberOptionsOf(flags) };
}

/** Lets a restore run in this process, and print its progress. */
export function restoreContextOf({ admin, access, timeoutMs, output }: CliContext): RestoreContext {
  const reporter = new WaitReporter(output);
  return {
    ...{ calls: admin.backups, access, timeoutMs },
    progress: async (text) => reporter.progress(text),
    pause: (reason) => reporter.pause(reason),
  };
}
