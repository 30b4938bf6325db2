/**
 * RestoreShards: restores shards from a backup directory when none of their members has data any more. For each shard,
 * the call records an operation in shard 0. The operation completes without the caller (master/plan/repair/restore.ts).
 */

import { readFile } from "node:fs/promises";
import * as path from "node:path";
import { EXPORT_DESCRIPTION_FILE, parseExportDescription, uploadPlaceholderPath } from "../../nodehost/backups.js";
import { exportedIds, importSnapshot } from "../../nodehost/index.js";
import { errorText, isOpError, OpError } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import { REPEATED_EFFECT_IDS_WARNING } from "../../shared/objects/message.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import type { Received } from "../../shared/wire/index.js";
import { checkNotSplitSinceBackup, readBackedUpMasters, readManifest } from "../backup/index.js";
import { findSplitThatRetiredShard, type MasterStateView } from "../db/index.js";
import { EXPORT_DIRECTORY_PATTERN, type Plan, planRestore, type RestorePlan } from "../plan/index.js";
import { appHoldsObjects } from "../views/object-apps.js";
import { probeSilentMemberHosts } from "./ask-silent.js";
import { formatAuditReason } from "./audit.js";
import type { AdminContext } from "./host-admin.js";
import { describeRollbackMessageRisks } from "./message-lines.js";

interface Restored {
  readonly shardId: ShardId;
  readonly restorePlan: RestorePlan;
  readonly exported: Exported;
}

interface Exported {
  readonly index: number;
  readonly exportedAtMs: number;
  /** The highest replica id that the shard had used. */
  readonly highest: number;
  /** 0 if unknown. */
  readonly deploymentId: number;
  /** When the shard was created, according to the backup's shard 0. 0 if unknown. */
  readonly createdAtMs: number;
}

/**
 * Plans the restore of each shard, and starts it unless this is a dry run. Rejects with DL_ERR_INVALID_ARGUMENT if the
 * directory cannot be used. If the request names its shards, it also rejects with the errors of `planRestore` and of
 * reading an export. If the request names no shards, a shard with such an error is skipped.
 */
export async function restoreShards(context: AdminContext, plan: Plan, request: Received.RestoreShardsRequest) {
  const { env, master } = context;
  const { directory, shardIds, dryRun } = request;
  const isUploaded = directory === "";
  if (!isUploaded && !EXPORT_DIRECTORY_PATTERN.test(path.join(directory, "shard-1"))) {
    throw invalidArgument(
      `directory is ${JSON.stringify(directory.slice(0, 300))}, expected an absolute path of at most 290 characters`,
    );
  }
  const why = formatAuditReason(request);
  const lost = plan.shards.filter(({ health }) => health === "quorumLost").map(({ shardId }) => shardId);
  const view = await probeSilentMemberHosts(context, shardIds.length > 0 ? shardIds : lost);
  const manifest = isUploaded ? undefined : await readManifest(createRealFiles(), directory);
  const saved = isUploaded ? undefined : await readBackedUpMasters(env, directory).catch(() => undefined);
  const restored: Restored[] = [];
  const notNow: { readonly shardId: ShardId; readonly text: string }[] = [];
  for (const shardId of shardIds.length > 0 ? new Set(shardIds) : lost) {
    const from = isUploaded ? uploadPlaceholderPath(shardId) : path.join(directory, `shard-${shardId}`);
    const upload = request.uploads.find((one) => one.shardId === shardId);
    try {
      // Refuse the backup if the shard is the parent or a child of a split that happened after the backup. The check
      // needs the backup's manifest. With an upload, only the caller has the manifest, so the caller makes this check.
      if (!isUploaded) checkNotSplitSinceBackup(shardId, childrenIn(view.db), manifest);
      const restorePlan = planRestore(view, { shardId, from, why, hostId: upload?.hostId ?? undefined });
      const exported = isUploaded ? uploadedExport(shardId, upload, dryRun) : await readExported(shardId, from, saved);
      checkSameShard(view.db, shardId, exported);
      restored.push({ shardId, restorePlan, exported });
    } catch (error) {
      if (shardIds.length > 0 || !isOpError(error)) throw error;
      notNow.push({ shardId, text: errorText(error) });
    }
  }
  const lostHosts = [...new Set(restored.flatMap(({ restorePlan }) => restorePlan.silentHosts))].sort();
  const { consistent = [] } = isUploaded ? request : (manifest ?? {});
  const messages = describeRollbackMessageRisks(
    view.db,
    restored.map(({ shardId }) => shardId),
    consistent,
  );
  const summary = { notNow, lostHosts, plan: [...linesOf(view.db, restored, lostHosts), ...messages] };
  if (dryRun || restored.length === 0) return { ...summary, shards: restored.map((one) => toWire(one, 0)) };
  const { store } = master;
  const highest = Math.max(...restored.map(({ exported }) => exported.highest));
  if (highest >= view.db.nextReplicaId) await store.commit({ kind: "observeReplicaIds", highest });
  if (lostHosts.length > 0) {
    const atMs = env.wallClockMs();
    await store.commit({ kind: "acknowledgeLoss", hostIds: lostHosts, acknowledged: true, reason: why, atMs });
  }
  const shards = [];
  for (const one of restored) {
    let operationId = 0;
    for (const command of one.restorePlan.commands) operationId = await store.commit(command);
    shards.push(toWire(one, operationId));
  }
  master.loop.poke();
  return { ...summary, shards };
}

function childrenIn(db: MasterStateView): Map<ShardId, ShardId[]> {
  const published = [...db.splits.values()].filter(
    ({ shardId }) => findSplitThatRetiredShard(db, shardId) !== undefined,
  );
  return new Map(published.map(({ shardId, children }) => [shardId, children.map((child) => child.shardId)]));
}

function uploadedExport(shardId: ShardId, upload: Received.UploadedExport | undefined, dryRun: boolean): Exported {
  if (upload === undefined || !(dryRun || upload.hostId))
    throw invalidArgument(`directory is missing, and shard ${shardId} is not uploaded`);
  const { index, exportedAtMs, highest, deploymentId, createdAtMs } = upload;
  return { index, exportedAtMs, highest, deploymentId, createdAtMs };
}

/** Refuses the export of another deployment's shard, which only happens to have the same id. */
function checkSameShard(db: MasterStateView, shardId: ShardId, { deploymentId, createdAtMs }: Exported): void {
  const shard = db.shards.get(shardId);
  // A shard without initial members was adopted from its hosts, so the masters do not know when it was created.
  const isNamesake = createdAtMs !== 0 && shard?.bootstrap.length !== 0 && shard?.createdAtMs !== createdAtMs;
  if (!isNamesake && (deploymentId === 0 || deploymentId === db.deploymentId)) return;
  const what = `shard ${shardId} of the backup belongs to another deployment, and is not this shard ${shardId}`;
  throw new OpError("DL_ERR_DEPLOYMENT_MISMATCH", `${what}: take a backup of this deployment, or restore with --as`);
}

/** Checks the export, and reads it without changing anything. */
async function readExported(shardId: ShardId, from: string, saved: MasterStateView | undefined): Promise<Exported> {
  const highest = Math.max(0, ...(await exportedIds(from)));
  const replicaId = highest + 1;
  const members = new Map([[replicaId, "127.0.0.1:1"]]);
  const dataDir = path.join(from, "nowhere");
  const {
    index,
    exportedAtMs,
    shardId: found,
  } = await importSnapshot({ from, dataDir, replicaId, members, dryRun: true });
  if (found !== shardId) throw invalidArgument(`${from} is an export of shard ${found}`);
  const file = path.join(from, EXPORT_DESCRIPTION_FILE);
  const { deploymentId } = parseExportDescription(await readFile(file, "utf8"), file);
  return { index, exportedAtMs, highest, deploymentId, createdAtMs: saved?.shards.get(shardId)?.createdAtMs ?? 0 };
}

function linesOf(db: MasterStateView, restored: readonly Restored[], lostHosts: readonly HostId[]): string[] {
  const lines = restored.map(({ shardId, restorePlan, exported }) => {
    const at = `${new Date(exported.exportedAtMs).toISOString()}, index ${exported.index}`;
    return `shard ${shardId} restarts on ${restorePlan.hostId} with the state of ${at}; later writes are lost`;
  });
  if (lines.length === 0) return ["no shard has lost all its data"];
  lines.push(...restored.flatMap(({ restorePlan }) => restorePlan.warnings));
  const apps = new Set(restored.map(({ shardId }) => db.shards.get(shardId)?.spec.app ?? ""));
  if ([...apps].some((app) => appHoldsObjects(db, app))) lines.push(REPEATED_EFFECT_IDS_WARNING);
  if (lostHosts.length === 0) return lines;
  return [...lines, `silent hosts count as lost: ${lostHosts.join(", ")}. Make sure that they are off`];
}

function toWire({ shardId, restorePlan, exported }: Restored, operationId: number) {
  const { index, exportedAtMs } = exported;
  return { shardId, hostId: restorePlan.hostId, operationId, index, exportedAtMs };
}
