/**
 * `drumline master recover`: restores shard 0 after it permanently lost its quorum. `--survivor` works on the directory
 * of one stopped master, and makes that master the only member. `--from` uses a backup to rebuild shard 0 in an empty
 * directory. Both flags increase the lineage. A master is then started on the directory, but it only observes until the
 * operator runs the command with `--confirm`. At that point the masters take over (adopt) the shards that were created
 * after the backup, and plan repairs and moves again. Further masters are added with `drumline master add`.
 */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { MASTERS_EXCERPT_APP } from "../../../master/backup/index.js";
import { exportedIds, importSnapshot, shrinkToSurvivors } from "../../../nodehost/index.js";
import { advertisedAddressesOf } from "../../../shared/config/index.js";
import { describeMismatch, invalidArgument } from "../../../shared/input/arguments.js";
import { pluralize } from "../../../shared/text/count.js";
import { MASTER_SHARD_ID } from "../../../shared/types/ids.js";
import { ask } from "../common/ask.js";
import type { CliContext } from "../common/call.js";
import { loadSettings, type SettingFlags } from "../common/settings.js";
import type { MASTER_RECOVER } from "../flags/admin.js";
import type { Flags } from "../flags/flag.js";
import { finishIrreversibleCommand, isUnconfirmedOrDryRun, printPlan } from "./changes.js";

type RecoverMastersFlags = Flags<typeof MASTER_RECOVER>;

/**
 * Runs `drumline master recover` with --from, --survivor or --confirm. `settings` configures the master that will run
 * in the data directory.
 */
export async function recoverMasters(
  call: CliContext,
  flags: RecoverMastersFlags,
  settings: SettingFlags,
): Promise<number | undefined> {
  const ways = [flags.from !== undefined, flags.survivor, flags.confirm].filter(Boolean).length;
  if (ways !== 1) throw invalidArgument("specify one of --from <backup>, --survivor, --confirm");
  if (flags.survivor) return await shrink(call, flags, settings);
  if (flags.from !== undefined) return await rebuild(call, flags, settings);
  await confirm(call, flags);
  return undefined;
}

async function rebuild(
  { output, configPath }: CliContext,
  flags: RecoverMastersFlags,
  given: SettingFlags,
): Promise<number> {
  const { values } = loadSettings("master", given, configPath);
  const { raftAddress } = advertisedAddressesOf(values);
  const named = flags.from ?? "";
  const from = existsSync(join(named, "shard-0")) ? join(named, "shard-0") : named;
  const dryRun = isUnconfirmedOrDryRun(flags);
  const replicaId = await freeId(from);
  const lineage = flags.lineage === undefined ? {} : { lineage: count("lineage", flags.lineage) };
  const members = new Map([[replicaId, raftAddress]]);
  const options = { from, dataDir: values.data, ...lineage, replicaId, members };
  const planned = await importSnapshot({ ...options, dryRun: true });
  if (planned.app === MASTERS_EXCERPT_APP)
    throw invalidArgument(
      `${named}: the backup has only some shards: take a full backup, or one made with --masters-only`,
    );
  const report = dryRun ? planned : await importSnapshot(options);
  const { index, exportedAtMs, after, done } = report;
  const plan = [
    `master ${replicaId} at ${raftAddress} is made in ${values.data}, the only one, with lineage ${after.lineage}`,
    `it has the state of the backup from ${new Date(exportedAtMs).toISOString()} (index ${index})`,
  ];
  await printPlan(output, { replicaId, raftAddress, index, exportedAtMs, lineage: after.lineage, done, dryRun, plan });
  if (done) output.note(NEXT);
  return finishIrreversibleCommand(output, flags);
}

/**
 * Returns a replica id for the rebuilt master. The id is higher than every master id at the time of the backup. Because
 * of the gap `IDS_APART`, it is probably also higher than any id assigned after the backup.
 */
async function freeId(from: string): Promise<number> {
  const used = await exportedIds(from);
  return Math.max(...used) + IDS_APART;
}

const IDS_APART = 1_000;
const NEXT = "start it with drumline master, review its status, then run: drumline master recover --confirm";

async function shrink(
  { output, configPath }: CliContext,
  flags: RecoverMastersFlags,
  given: SettingFlags,
): Promise<number> {
  const { values } = loadSettings("master", given, configPath);
  const dryRun = isUnconfirmedOrDryRun(flags);
  const report = await shrinkToSurvivors({ dataDir: values.data, shardId: MASTER_SHARD_ID, dryRun });
  const { replicaId, commit, lastIndex, lastTerm, uncommittedEntries, after, done } = report;
  const plan = [
    `master ${replicaId} becomes the only one, with lineage ${after.lineage}; all others are removed permanently`,
    `its log ends at index ${lastIndex}, term ${lastTerm}; the ${pluralize(uncommittedEntries, "entry", "entries")} after index ${commit} now ${uncommittedEntries === 1 ? "counts" : "count"} as committed`,
  ];
  await printPlan(output, { replicaId, commit, lastIndex, lastTerm, lineage: after.lineage, done, dryRun, plan });
  if (done) output.note(NEXT);
  return finishIrreversibleCommand(output, flags);
}

/**
 * Confirms a recovery of the masters. The operator must type the deployment id, so that nobody confirms the wrong
 * deployment.
 */
async function confirm({ output, admin }: CliContext, flags: RecoverMastersFlags): Promise<void> {
  const preview = await admin.confirmRecovery({ dryRun: true, reason: flags.reason });
  const { deploymentId, lineage } = preview;
  const summary = { deploymentId, lineage };
  if (flags.dryRun) {
    await printPlan(output, { ...summary, dryRun: true, plan: preview.plan });
    return;
  }
  if (!output.json) await printPlan(output, { ...summary, dryRun: true, plan: preview.plan });
  const typed =
    flags.deployment ?? (await ask(`type the deployment id (${deploymentId}) to confirm: `, "--deployment <id>"));
  if (typed !== String(deploymentId))
    throw invalidArgument(`deployment is ${JSON.stringify(typed)}, expected ${deploymentId}`);
  const reply = await admin.confirmRecovery({ deploymentId, lineage, reason: flags.reason });
  output.result(
    { ...summary, confirmed: reply.confirmed, plan: reply.plan },
    reply.confirmed
      ? "confirmed: the masters resume scheduling; add more masters with drumline master add"
      : "nothing to do",
  );
}

function count(name: string, text: string): number {
  const value = Number(text);
  if (/^\d+$/.test(text) && Number.isSafeInteger(value)) return value;
  throw invalidArgument(describeMismatch(name, text, "a number"));
}
