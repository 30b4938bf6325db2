/**
 * Makes backups: exports a snapshot of every shard into one directory per run, checks them, and removes old runs. The
 * leading master exports shard 0. A host with a replica, preferably a follower, exports each other shard. All write to
 * the same path, so it must be on storage that masters and hosts share.
 *
 *   <directory>/<deployment id>/<time>/shard-0, shard-7, …   each an export (nodehost/api/hostdir/exported.ts)
 *                                     /backup.json           written last: contents and failures
 *
 * Invariant: only a run without a failure removes older ones (backup-runs.ts).
 */
import * as path from "node:path";
import { type ClientAccess, HostClient } from "../../nodehost/client/index.js";
import type { Env } from "../../shared/env/env.js";
import { errorText, OpError } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { MASTER_SHARD, type ShardId } from "../../shared/types/ids.js";
import type { PlanView } from "../plan/index.js";
import { type BackupEntry, exportName, prune, runName, writeManifest } from "./backup-runs.js";
import { checkExport } from "./restore-test.js";
import type { Store } from "./store.js";

export interface BackupOptions {
  /** An absolute path. */
  readonly directory: string;
  /** Number of complete runs of this kind to keep, including this one. */
  readonly keep: number;
  /** Back up shard 0 only. */
  readonly mastersOnly: boolean;
}

export interface BackupResult {
  readonly directory: string;
  readonly entries: readonly BackupEntry[];
  readonly failed: number;
  /** Older runs that were removed. */
  readonly pruned: readonly string[];
}

export interface BackupContext {
  readonly env: Env;
  readonly store: Store;
  readonly view: PlanView;
  /** Credentials for calls to hosts. */
  readonly access: ClientAccess;
}

const AT_ONCE = 4;
const EXPORT_MS = 600_000;

/**
 * Rejects with DL_ERR_INVALID_ARGUMENT if the path is not absolute. The failure of one shard is recorded in its entry.
 */
export async function runBackup(context: BackupContext, options: BackupOptions): Promise<BackupResult> {
  const { env, view } = context;
  if (!path.isAbsolute(options.directory)) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `directory is ${options.directory}, expected an absolute path`);
  }
  const files = createRealFiles();
  const base = path.join(options.directory, String(view.db.deploymentId));
  const run = runName(Math.floor(env.wallClockMs()));
  const directory = path.join(base, run);
  await files.makeDirectory(directory);
  const entries = [await exportMasters(context, directory)];
  const shards = options.mastersOnly ? [] : [...view.db.shards.values()].filter((shard) => !shard.tombstone);
  for (let at = 0; at < shards.length; at += AT_ONCE) {
    const some = shards.slice(at, at + AT_ONCE);
    entries.push(...(await Promise.all(some.map(({ shardId }) => exportShard(context, directory, shardId)))));
  }
  const failed = entries.filter((entry) => entry.error !== "").length;
  const { mastersOnly, keep } = options;
  await writeManifest(files, directory, { deploymentId: view.db.deploymentId, mastersOnly, failed, entries });
  const pruned = failed === 0 ? await prune(files, base, { name: run, mastersOnly, keep }) : [];
  return { directory, entries, failed, pruned };
}

async function exportMasters({ store, env }: BackupContext, directory: string): Promise<BackupEntry> {
  const exportPath = path.join(directory, exportName(MASTER_SHARD));
  const entry = { shardId: MASTER_SHARD, hostId: "" };
  try {
    const index = await store.host.syncRequestSnapshot(MASTER_SHARD, { exportPath }, { timeoutMs: EXPORT_MS });
    await checkExport(env, exportPath, MASTER_SHARD);
    return { ...entry, index, checked: true, error: "" };
  } catch (error) {
    return { ...entry, index: 0, checked: false, error: errorText(error) };
  }
}

async function exportShard(context: BackupContext, directory: string, shardId: ShardId): Promise<BackupEntry> {
  const exportPath = path.join(directory, exportName(shardId));
  const chosen = exporterOf(context.view, shardId);
  const entry = { shardId, hostId: chosen?.hostId ?? "" };
  if (chosen === undefined) {
    return { ...entry, index: 0, checked: false, error: "no host that is heard runs a replica with data" };
  }
  const client = new HostClient(chosen.apiAddress, context.access);
  try {
    const index = await client.requestSnapshot(shardId, { exportPath }, { timeoutMs: EXPORT_MS });
    await checkExport(context.env, exportPath, shardId);
    return { ...entry, index, checked: true, error: "" };
  } catch (error) {
    return { ...entry, index: 0, checked: false, error: errorText(error) };
  } finally {
    client.close();
  }
}

/** The member with the highest applied index; among equals a follower. */
function exporterOf(
  view: PlanView,
  shardId: ShardId,
): { readonly hostId: string; readonly apiAddress: string } | undefined {
  const { db, image, detector } = view;
  const running = image.replicasOf(shardId).flatMap(({ hostId, info }) => {
    const apiAddress = db.hosts.get(hostId)?.apiAddress ?? "";
    const fresh = detector.hosts.get(hostId)?.fresh === true;
    if (info === undefined || info.fault !== "" || info.role === "witness" || !fresh || apiAddress === "") return [];
    return [{ hostId, apiAddress, applied: info.applied, leads: info.isLeader }];
  });
  running.sort((a, b) => b.applied - a.applied || Number(a.leads) - Number(b.leads));
  return running[0];
}
