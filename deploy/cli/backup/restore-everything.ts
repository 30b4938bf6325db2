/**
 * `drumline restore --everything`, which works in one of two ways:
 * - In place, if the backup was taken from this deployment and shards are lost. The command takes every step needed to
 *   make those shards healthy again under their original ids.
 * - As copies, in a new deployment or after shards were deleted. Each keyspace and shard of the backup is created again
 *   (a "copy"), with its original name but new shard ids.
 */

import {
  backupDamagedError,
  checkNotSplitSinceBackup,
  describeRestore,
  inconsistencyWarnings,
  type PreparedRestore,
  prepareRestore,
  restoreSourceOfKeyspace,
  restoreSourceOfShard,
  type StoredBackup,
  uploadAndAwaitRestore,
} from "../../../master/backup/index.js";
import {
  findReplacementThatSealed,
  findSplitThatRetiredShard,
  foundingIdOf,
  isShardOfUnfinishedRestore,
  type MasterStateView,
} from "../../../master/db/index.js";
import type { DetailedStatus } from "../../../shared/client/index.js";
import { isRestoreOperationReason } from "../../../shared/codec/stored-phrases.js";
import { errorDetailOf, hasErrorCode, isOpError, OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { REPEATED_EFFECT_IDS_WARNING } from "../../../shared/objects/message.js";
import { pluralize } from "../../../shared/text/count.js";
import { decimalDurationText } from "../../../shared/text/duration.js";
import { ANCESTORS_MAX } from "../../../shared/types/deployment.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { finishIrreversibleCommand, isUnconfirmedOrDryRun, printPlan } from "../admin/changes.js";
import type { CliContext } from "../common/call.js";
import { escapeControlChars } from "../common/escape.js";
import { EXIT_CODES } from "../common/failure.js";
import { withKeyspace } from "../common/objects.js";
import { WaitReporter } from "../common/wait-reporter.js";
import { memberOptionsOf } from "../flags/common.js";
import { overridesOfFlags, type RestoreFlags, restoreContextOf } from "./restore-copy.js";
import {
  fetchChildrenOfSplitShards,
  fetchUnhealthyShards,
  restoreLostShardsByUpload,
  verifyLostShardExport,
} from "./restore-lost.js";
import { openCompleteBackup } from "./stored.js";

/** The restore of a shard counts as failed after this many requests. */
const TRIES_MAX = 3;
const NO_MASTER: readonly string[] = ["DL_ERR_UNREACHABLE", "DL_ERR_NOT_LEADER", "DL_ERR_TIMEOUT", "DL_ERR_WARMING_UP"];
/**
 * Clients may still hold shard ids of the backup's deployment, and must not reach another shard with them. So a new
 * deployment skips all ids that the backup knows, and this many more for the shards that were created after the backup.
 * The gap is no larger because the masters iterate over all ids.
 */
const SKIPPED_IDS = 10_000;

/**
 * Runs `drumline restore --everything`, which restores all keyspaces and shards of a backup. Resolves to the exit code.
 */
export async function restoreEverything(call: CliContext, flags: RestoreFlags): Promise<number> {
  const { admin, output } = call;
  const backup = await openCompleteBackup(call, flags.from, flags.force);
  if (backup.manifest?.only) {
    const what = `${backup.directory} has only ${backup.manifest.only}: restore it with --as or --replace`;
    throw invalidArgument(what);
  }
  const masters = await backup.masters();
  if (backup.manifest?.mastersOnly === true) throw backupDamagedError(`backup ${backup.directory} has only shard 0`);
  const waiting = new WaitReporter(output);
  const [status, unhealthy] = await until(
    waiting,
    isUnconfirmedOrDryRun(flags) ? [] : NO_MASTER,
    "a leading master",
    async () => {
      const shards = await fetchUnhealthyShards(call);
      return [await admin.detailed.status(), shards] as const;
    },
  );
  const restoring = { call, backup, masters, flags, waiting };
  if (status.deploymentId !== masters.deploymentId) return await asCopies(restoring);
  const begun = (await admin.operations({ finished: true })).filter(({ reason }) => isRestoreOperationReason(reason));
  const live = unhealthy.filter(({ state }) => state !== "tombstoned");
  const isRepeat = live.some(({ shardId }) => begun.some((operation) => operation.shardId === shardId));
  if (isRepeat || unhealthy.some(({ state }) => state === "unavailable")) {
    return await inPlace(restoring, status, isRepeat);
  }
  if (status.lineage > 0 && (await hasAllShards(restoring))) {
    throw new OpError("DL_ERR_REJECTED", "nothing is lost: all shards have a leader");
  }
  return await asCopies(restoring);
}

/** True if none of the backup's shards has been deleted since the backup was taken. */
async function hasAllShards({ call, backup, masters }: Restoring): Promise<boolean> {
  const live = (await call.admin.shards()).filter(({ state }) => state !== "tombstoned");
  const shardIds = new Set(live.map(({ shardId }) => shardId));
  return [...masters.shards.values()].every(
    (one) =>
      one.tombstone || isShardOfUnfinishedRestore(one) || backup.leavesOut(one.shardId) || shardIds.has(one.shardId),
  );
}

interface Restoring {
  readonly call: CliContext;
  readonly backup: StoredBackup;
  readonly masters: MasterStateView;
  readonly flags: RestoreFlags;
  readonly waiting: WaitReporter;
}

/** Repeats a step while it fails with one of these codes. */
async function until<T>(
  waiting: WaitReporter,
  codes: readonly string[],
  what: string,
  step: () => Promise<T>,
): Promise<T> {
  for (;;) {
    try {
      return await step();
    } catch (error) {
      if (!isOpError(error) || !codes.includes(error.code)) throw error;
      await waiting.pause(`${what}: ${errorDetailOf(error) || error.message}`);
    }
  }
}

async function inPlace(restoring: Restoring, status: DetailedStatus, isRepeat: boolean): Promise<number> {
  const { call, backup, masters, flags, waiting } = restoring;
  const { output, admin } = call;
  if ((flags.app ?? flags.storage) !== undefined || Object.keys(memberOptionsOf(flags)).length > 0) {
    throw invalidArgument("these masters know the shards, so app, storage and members stay as they are");
  }
  const children = await fetchChildrenOfSplitShards(call);
  for (const { shardId, state } of await admin.shards({ unhealthy: true })) {
    if (state === "unavailable" && !flags.force) checkNotSplitSinceBackup(shardId, children, backup.manifest);
  }
  if (!flags.force) for (const shardId of backup.manifest?.shardIds ?? []) await backup.verify(shardId);
  const silent = (await admin.hosts()).filter(({ state }) => state !== "up" && state !== "removed");
  const plan = [
    ...(silent.length === 0 ? [] : [`silent hosts count as lost: ${silent.map((h) => h.hostId).join(", ")}`]),
    `shards of which no host has data return to the state of ${escapeControlChars(backup.directory)}; later writes are lost`,
    ...[...masters.shards.values()]
      .filter(({ shardId, tombstone }) => !tombstone && backup.leavesOut(shardId))
      .map(({ shardId }) => `shard ${shardId} is not in the backup: remove it with drumline shard delete ${shardId}`),
    ...((await mayHoldObjects(backup)) ? [REPEATED_EFFECT_IDS_WARNING] : []),
  ];
  await printPlan(output, { dryRun: isUnconfirmedOrDryRun(flags), plan });
  if (isUnconfirmedOrDryRun(flags)) return finishIrreversibleCommand(output, flags);
  const tries = new Map<ShardId, number>();
  for (;;) {
    const reason = await until(waiting, NO_MASTER, "the masters", async () => {
      return (await settleHosts(restoring, status)) ?? (await settleShards(restoring, tries));
    });
    if (reason === undefined) break;
    await waiting.pause(reason);
  }
  output.result(
    { event: "restored", shardIds: [...tries.keys()] },
    `${pluralize(tries.size, "shard is", "shards are")} restored, and all shards have their replicas`,
  );
  return tries.size > 0 || isRepeat ? EXIT_CODES.ok : EXIT_CODES.failed;
}

/**
 * Declares unreachable hosts lost. Then confirms the masters' recovery, if they were recovered from a backup or from a
 * surviving master, so that the masters act again. Resolves to a description of what is still pending, or to undefined
 * when both steps are done.
 */
async function settleHosts({ call: { admin }, flags }: Restoring, status: DetailedStatus): Promise<string | undefined> {
  const hosts = (await admin.hosts()).filter(({ state }) => state !== "removed");
  const silent = hosts.filter(({ state, acknowledged }) => state !== "up" && !acknowledged);
  const lost = silent.filter(({ state }) => state === "down" || state === "disconnected").map(({ hostId }) => hostId);
  if (lost.length > 0) await admin.acknowledgeLoss(lost, { reason: flags.reason });
  if (lost.length < silent.length) {
    return `${pluralize(silent.length - lost.length, "old host")} to count as lost, after ${decimalDurationText(status.downAfterMs)} of silence`;
  }
  if (!hosts.some(({ state }) => state === "up")) return "new hosts: start them with empty directories";
  const { deploymentId, lineage } = status;
  try {
    await admin.confirmRecovery({ deploymentId, lineage, reason: flags.reason });
    return undefined;
  } catch (error) {
    if (hasErrorCode(error, "DL_ERR_REJECTED")) return `the masters: ${errorDetailOf(error)}`;
    throw error;
  }
}

/**
 * Requests the restore of the lost shards. Resolves to a description of what is still pending, or to undefined when all
 * shards are healthy.
 */
async function settleShards(
  { call, backup, flags }: Restoring,
  tries: Map<ShardId, number>,
): Promise<string | undefined> {
  const unhealthy = await call.admin.shards({ unhealthy: true });
  const left = unhealthy.filter(({ shardId, state }) => state !== "tombstoned" && !backup.leavesOut(shardId));
  if (left.length === 0) return undefined;
  const { shards, notNow } = await restoreLostShardsByUpload(call, backup, {
    shardIds: [],
    dryRun: false,
    reason: flags.reason,
  });
  for (const { shardId } of shards) {
    tries.set(shardId, (tries.get(shardId) ?? 0) + 1);
    if ((tries.get(shardId) ?? 0) <= TRIES_MAX) continue;
    throw new OpError("DL_ERR_REJECTED", `the restore of shard ${shardId} keeps failing: see drumline op list --all`);
  }
  // Fail if none of the remaining shards can be restored. Otherwise the command would wait forever for a shard that the
  // backup lacks.
  const children = await fetchChildrenOfSplitShards(call);
  const problems = await Promise.all(
    left.map(
      ({ shardId, state }) =>
        state === "unavailable" &&
        verifyLostShardExport(backup, children, shardId).then(
          () => false,
          (e) => e,
        ),
    ),
  );
  const first = left[problems.indexOf(false)];
  if (first === undefined) throw problems[0];
  const why = notNow.find(({ shardId }) => shardId === first.shardId)?.text ?? first.reason;
  return `${pluralize(left.length, "shard")}; shard ${first.shardId} is ${first.state}: ${why}`;
}

async function asCopies(restoring: Restoring): Promise<number> {
  const { call, masters, flags, waiting } = restoring;
  const { output, admin } = call;
  const copies = await allCopies(restoring);
  if (copies.length === 0) throw new OpError("DL_ERR_REJECTED", `backup ${restoring.backup.directory} has no shards`);
  const replaced = new Set<PreparedRestore>();
  const retryOn = isUnconfirmedOrDryRun(flags) ? [] : [...NO_MASTER, "DL_ERR_NOT_PLACEABLE"];
  for (const copy of copies) {
    // Check with a dry run that the copy fits on the hosts. If the copy will replace an empty keyspace of the same
    // name, that keyspace is not deleted yet, and the masters would reject the name as taken. So the dry run then uses
    // a random name.
    if (await isEmptyKeyspace(call, copy)) replaced.add(copy);
    const request = replaced.has(copy) ? { ...copy.request, name: `restore-${crypto.randomUUID()}` } : copy.request;
    const checkFit = () => admin.backups.restoreCopy(request, { dryRun: true, reason: flags.reason });
    await until(waiting, retryOn, `hosts for ${copy.request.name}, or another --voters`, checkFit);
  }
  const plan = copies.flatMap((copy) => [
    `${describeRestore(copy)}${replaced.has(copy) ? ", in place of the empty one" : ""}`,
    ...inconsistencyWarnings(copy),
  ]);
  const resumed = "all shards get new ids; alarms and messages run, also those that have run since the backup";
  const holdsObjects = copies.some((copy) => copy.holdsObjects);
  plan.push(...(holdsObjects ? [resumed, REPEATED_EFFECT_IDS_WARNING] : ["all shards get new ids"]));
  await printPlan(output, { dryRun: isUnconfirmedOrDryRun(flags), plan: plan.map(escapeControlChars) });
  if (isUnconfirmedOrDryRun(flags)) return finishIrreversibleCommand(output, flags);
  for (const copy of copies) {
    const isInTheWay = replaced.has(copy) && (await isEmptyKeyspace(call, copy));
    if (isInTheWay) await admin.deleteKeyspace(copy.request.name, { deleteShards: true, reason: flags.reason });
    await uploadAndAwaitRestore(restoreContextOf(call), copy, { reason: flags.reason, finish: false });
  }
  // Finish the restores only now that all of them have their data. Otherwise, if the command were interrupted and run
  // again, it would fail on a restore that had finished early: the masters reject that restore's name as taken.
  for (const copy of copies) {
    const { name } = copy.request;
    const shardIds = await uploadAndAwaitRestore(restoreContextOf(call), copy, {
      reason: flags.reason,
      finish: true,
    });
    const wasOrdinary = copy.original.isKeyspace && masters.keyspaces.get(name)?.isCopy !== true;
    if (wasOrdinary) await admin.backups.promote(name, name, { reason: flags.reason });
    if (wasOrdinary && copy.holdsObjects && masters.keyspaces.get(name)?.growth?.wanted === "auto")
      await admin.changeKeyspace(name, { shards: "auto", reason: flags.reason });
    // A shard of a deleted keyspace has only a part of the objects, so it must neither serve calls nor run tasks.
    if (copy.request.isKeyspace && masters.formerSlots.has(copy.original.shardIds[0] ?? 0))
      await admin.deleteKeyspace(name, { reason: flags.reason });
    output.result(
      { event: "restored", name, shardIds },
      `${copy.original.what} is restored as ${name}, shards ${shardIds.join(" ")}`,
    );
  }
  await succeedBackedUpDeployment(restoring);
  return EXIT_CODES.ok;
}

/** Lets the clients of the backup's deployment, and of its ancestors, move here. All data must be in place. */
async function succeedBackedUpDeployment({ call, masters, flags, waiting }: Restoring): Promise<void> {
  const own = { deploymentId: masters.deploymentId, foundingId: foundingIdOf(masters) };
  const ancestors = [...masters.ancestry.ancestors, own].slice(-ANCESTORS_MAX);
  try {
    await until(waiting, NO_MASTER, "the masters", () => call.admin.addAncestors(ancestors, { reason: flags.reason }));
  } catch (error) {
    if (!hasErrorCode(error, "DL_ERR_VERSION", "DL_ERR_NOT_IMPLEMENTED")) throw error;
    call.output.note("below feature level 12, running clients cannot move to this deployment: restart them");
  }
}

/** False only if every shard of the backup is known to have no objects. With --force, a shard may be unreadable. */
async function mayHoldObjects(backup: Restoring["backup"]): Promise<boolean> {
  for (const shardId of backup.manifest?.shardIds ?? [])
    if (shardId !== 0 && (await backup.holdsObjects(shardId).catch(() => true))) return true;
  return backup.manifest === undefined;
}

async function allCopies({ backup, masters, flags }: Restoring): Promise<PreparedRestore[]> {
  const overrides = overridesOfFlags(flags);
  const inKeyspaces = new Set<ShardId>();
  const copies: PreparedRestore[] = [];
  for (const { name, ranges } of masters.keyspaces.values()) {
    if (isShardOfUnfinishedRestore(masters.shards.get(ranges[0]?.shardId ?? 0))) continue;
    // The keyspace was being created or deleted during the backup. Any shards that the backup has are restored singly.
    if (ranges.some(({ shardId }) => shardId === 0 || backup.leavesOut(shardId))) continue;
    for (const { shardId } of ranges) inKeyspaces.add(shardId);
    copies.push(await prepareRestore(backup, restoreSourceOfKeyspace(backup, masters, name), name, overrides));
  }
  for (const shard of masters.shards.values()) {
    if (shard.tombstone || isShardOfUnfinishedRestore(shard) || inKeyspaces.has(shard.shardId)) continue;
    if (findSplitThatRetiredShard(masters, shard.shardId) !== undefined || backup.leavesOut(shard.shardId)) continue;
    copies.push(
      await prepareRestore(backup, restoreSourceOfShard(shard), shard.spec.name || `shard-${shard.shardId}`, overrides),
    );
  }
  const aboveShardId = masters.nextShardId - 1 + SKIPPED_IDS;
  return copies.map((copy) => {
    const keepsSeal = findReplacementThatSealed(masters, copy.original.shardIds[0] ?? 0) !== undefined;
    return { ...copy, keepsSeal, request: { ...copy.request, aboveShardId } };
  });
}

/**
 * True if the name of the restored keyspace is taken by an empty keyspace, which the restore may delete. This case
 * arises because `drumline serve` creates a keyspace at its first start, and that keyspace stays empty until it is
 * used.
 *
 * Always false if the existing keyspace is itself a copy from a backup that has not been promoted to an ordinary
 * keyspace, or if the restored keyspace does not hold objects.
 */
async function isEmptyKeyspace(
  call: CliContext,
  { request: { name }, holdsObjects }: PreparedRestore,
): Promise<boolean> {
  const existing = (await call.admin.keyspaces()).find((keyspace) => keyspace.name === name);
  if (existing === undefined || existing.copy !== undefined) return false;
  const shards = holdsObjects ? await withKeyspace(call, name, (client) => client.status()) : undefined;
  return (
    shards?.every(({ objects, alarms, messages }) => Object.keys(objects).length + alarms + messages === 0) === true
  );
}
