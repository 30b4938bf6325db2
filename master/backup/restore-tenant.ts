/**
 * Restores one shard or keyspace from a backup: under a new name, or in the place of a live one. The command
 * `drumline restore` runs this in its own process, and the leading master runs it for `MasterClient.backups.restore`.
 */
import type { RestoredTenant } from "../../shared/client/masters/backup-calls.js";
import { OpError } from "../../shared/errors.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import { REPEATED_EFFECT_IDS_WARNING } from "../../shared/objects/message.js";
import { describeTenant, findSplitThatRetiredShard, type MasterStateView } from "../db/index.js";
import {
  describeRestore,
  inconsistencyWarnings,
  type PreparedRestore,
  prepareRestore,
  type RestoreContext,
  type RestoreOverrides,
  type RestoreSource,
  restoreSourceOfKeyspace,
  restoreSourceOfShard,
  uploadAndAwaitRestore,
} from "./restore-copy.js";
import type { StoredBackup } from "./stored-backup.js";

/** Which part of a backup is restored, and under which name. */
export interface TenantRestoreOptions extends RestoreOverrides {
  readonly keyspace?: string | undefined;
  /** The new name. With `replace`, the name of the live shard or keyspace, by default the name in the backup. */
  readonly as?: string | undefined;
  readonly replace: boolean;
  /** Allows a replacement from the same backup as the previous one. */
  readonly force: boolean;
  /** The first new shard of an earlier attempt, whose replacement the masters may have finished. */
  readonly copyShardId?: number;
  readonly dryRun: boolean;
  readonly reason: string;
}

/** Verifies the part of the backup, uploads it, and resolves when clients can use it. */
export async function restoreTenant(
  context: RestoreContext,
  backup: StoredBackup,
  options: TenantRestoreOptions,
): Promise<RestoredTenant> {
  const { replace, dryRun, reason } = options;
  const masters = backup.exportedShardId === undefined ? await backup.masters() : undefined;
  const original = masters ? sourceInBackup(backup, masters, options) : await sourceOfExport(backup, options);
  const name = options.as ?? (replace ? original.spec.name : "");
  if (name === "") throw invalidArgument(`${original.what} needs a name for the restore: give one with --as`);
  const prepared = await prepareRestore(backup, original, name, options);
  const { copy, plan, oldName } = replace
    ? await planReplacement(context, prepared, masters, options)
    : { copy: prepared, plan: [describeRestore(prepared), ...cautions(prepared, masters)], oldName: "" };
  if (dryRun && !replace) await context.calls.restoreCopy(copy.request, { dryRun, reason });
  const shardIds = dryRun ? [] : await uploadAndAwaitRestore(context, copy, { reason, finish: true });
  const shards = shardIds.map((shardId, at) => ({ shardId, from: original.shardIds[at] ?? 0 }));
  const { isKeyspace } = copy.request;
  return { name, isKeyspace, shards, paused: copy.holdsObjects && !replace, oldName, plan };
}

function sourceInBackup(backup: StoredBackup, masters: MasterStateView, options: TenantRestoreOptions): RestoreSource {
  const { keyspace, shard } = options;
  if (keyspace !== undefined && shard === undefined) return restoreSourceOfKeyspace(backup, masters, keyspace);
  if (shard === undefined || keyspace !== undefined) {
    const flag = options.replace ? "--replace" : "--as";
    throw invalidArgument(`${flag} needs --keyspace or --shard, which names the part of the backup`);
  }
  const record = masters.shards.get(/^\d+$/.test(shard) ? Number(shard) : (masters.names.get(shard) ?? 0));
  const children = record && findSplitThatRetiredShard(masters, record.shardId)?.children.map(({ shardId }) => shardId);
  if (children !== undefined) {
    throw invalidArgument(`shard ${shard} was split before the backup, and has no data: name ${children.join(" or ")}`);
  }
  const isLeftOut = record !== undefined && backup.manifest?.only !== undefined && backup.leavesOut(record.shardId);
  if (record !== undefined && !record.tombstone && !isLeftOut) return restoreSourceOfShard(record);
  const only = backup.manifest?.only ? `, only ${backup.manifest.only}` : "";
  throw new OpError(
    "DL_ERR_SHARD_NOT_FOUND",
    `backup ${backup.directory} has no shard ${JSON.stringify(shard)}${only}`,
  );
}

/** An export has no name and no placement rules. Its members are counted in its snapshot. */
async function sourceOfExport(backup: StoredBackup, options: TenantRestoreOptions): Promise<RestoreSource> {
  const { exportedShardId: shardId = 0, directory } = backup;
  const { keyspace, shard = "", replace } = options;
  const isId = /^\d+$/.test(shard);
  if (keyspace !== undefined || (isId && Number(shard) !== shardId)) {
    throw invalidArgument(`${directory} is an export of shard ${shardId} alone: leave out --keyspace and --shard`);
  }
  const { description, membership } = await backup.verify(shardId);
  const { voters, nonVotings, witnesses } = membership;
  const members = { voters: voters.size, nonVotings: nonVotings.size, witnesses: witnesses.size };
  const spec = { name: replace && !isId ? shard : "", app: description.app, ...members, placement: [], region: "" };
  return restoreSourceOfShard({ shardId, spec });
}

/** Asks the masters what would be replaced, and checks that the part of the backup can take its place. */
async function planReplacement(
  { calls }: RestoreContext,
  prepared: PreparedRestore,
  masters: MasterStateView | undefined,
  { force, copyShardId = 0, reason, as }: TenantRestoreOptions,
) {
  const { original, holdsObjects, exportedAtMs } = prepared;
  const tenant = describeTenant(prepared.request);
  const request = { ...prepared.request, replace: true, again: force, copyShardId };
  const { app, oldShardIds, oldName, shards } = await calls.restoreCopy(request, { dryRun: true, reason });
  const isPart = !original.isKeyspace && (oldShardIds.length > 1 || isPartOfKeyspace(original, masters));
  if (isPart && request.isKeyspace) {
    throw invalidArgument(`${original.what} is only a part of a keyspace: replace ${tenant} with --keyspace`);
  }
  // An export does not record its shard's name. So only the id can show that it is not the export of another tenant.
  if (masters === undefined && as === undefined && shards.length === 0 && oldShardIds[0] !== original.shardIds[0]) {
    const what = `the export is of ${original.what}, but ${tenant} has the id ${oldShardIds[0]}`;
    throw invalidArgument(`${what}: to replace it anyway, name it with --as`);
  }
  const deletion = request.isKeyspace ? `keyspace delete ${oldName} --shards` : `shard delete ${oldName}`;
  const repeats = "timers and messages that have run since the backup run again";
  const plan = [
    `${tenant} returns to the state of ${original.what} at ${new Date(exportedAtMs).toISOString()}, without later writes`,
    `its current data is sealed, and kept as ${oldName} until you run drumline ${deletion}`,
    ...(holdsObjects ? [repeats, REPEATED_EFFECT_IDS_WARNING, ...inconsistencyWarnings(prepared)] : []),
  ];
  return { copy: { ...prepared, request: { ...request, app } }, plan, oldName };
}

function keyspaceOf({ shardIds }: RestoreSource, masters: MasterStateView | undefined) {
  const keyspaces = [...(masters?.keyspaces.values() ?? [])];
  return keyspaces.find(({ ranges }) => ranges.some(({ shardId }) => shardIds.includes(shardId)));
}

function isPartOfKeyspace(original: RestoreSource, masters: MasterStateView | undefined): boolean {
  return (keyspaceOf(original, masters)?.ranges.length ?? 0) > original.shardIds.length;
}

function cautions(copy: PreparedRestore, masters: MasterStateView | undefined): string[] {
  const { original, request, holdsObjects } = copy;
  if (!holdsObjects) return [];
  const paused = `its alarms and messages are paused; drumline keyspace resume ${request.name} lets them run`;
  if (!isPartOfKeyspace(original, masters))
    return [paused, REPEATED_EFFECT_IDS_WARNING, ...inconsistencyWarnings(copy)];
  const whole = keyspaceOf(original, masters)?.name;
  return [
    paused,
    `it lacks the objects of the other shards of ${whole}: a message to such an object would create it here`,
  ];
}
