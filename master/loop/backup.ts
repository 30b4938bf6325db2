/**
 * Makes backups: exports a snapshot of every shard into one directory per run, checks them, and removes old runs. The
 * leading master exports shard 0. A host with a replica, preferably a follower, exports each other shard. All write to
 * the same path, so it must be on storage that masters and hosts share. The shards of a keyspace of objects are
 * exported from states that fit together (keyspace-cut.ts).
 *
 *   <directory>/<deployment id>/<time>/shard-0, shard-7, …   each an export (nodehost/datadir/exported.ts)
 *                                     /backup.json           written last: contents and failures
 *
 * Invariant: only a run without a failure removes older ones (backup-runs.ts).
 */
import * as path from "node:path";
import type { ClientAccess } from "../../shared/client/index.js";
import type { Env } from "../../shared/env/env.js";
import { errorText, OpError } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { LIMITS } from "../../shared/limits.js";
import { FEATURES, versionOfLevel } from "../../shared/types/features.js";
import { MASTER_SHARD, type ShardId } from "../../shared/types/ids.js";
import type { PlanView } from "../plan/index.js";
import { BackupHosts, EXPORT_MS, type PinnedSource, type Source } from "./backup-hosts.js";
import { type BackupEntry, exportName, prune, runName, writeManifest } from "./backup-runs.js";
import { type Cut, cutKeyspace } from "./keyspace-cut.js";
import { type Linked, linkedKeyspaces } from "./linked-keyspaces.js";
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
  /** What a restore may get wrong, although the backup has not failed. */
  readonly warnings: readonly string[];
}

export interface BackupContext {
  readonly env: Env;
  readonly store: Store;
  /** The newest view, because hosts come and go during a backup. */
  readonly view: () => PlanView;
  /** Credentials for calls to hosts. */
  readonly access: ClientAccess;
}

interface Run extends BackupContext {
  readonly directory: string;
  readonly hosts: BackupHosts;
  readonly consistent: string[];
  readonly warnings: string[];
}

const AT_ONCE = 4;

/**
 * Rejects with DL_ERR_INVALID_ARGUMENT if the path is not absolute. The failure of one shard is recorded in its entry.
 */
export async function runBackup(context: BackupContext, options: BackupOptions): Promise<BackupResult> {
  const { mastersOnly, keep } = options;
  if (!path.isAbsolute(options.directory)) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `directory is ${options.directory}, expected an absolute path`);
  }
  const files = createRealFiles();
  const { deploymentId } = context.view().db;
  const base = path.join(options.directory, String(deploymentId));
  const name = runName(Math.floor(context.env.wallClockMs()));
  const directory = path.join(base, name);
  await files.makeDirectory(directory);
  const hosts = new BackupHosts(context.view, context.access);
  const run: Run = { ...context, directory, hosts, consistent: [], warnings: [] };
  const entries = [await exportMasters(run)];
  try {
    if (!mastersOnly) entries.push(...(await exportAll(run)));
  } finally {
    hosts.close();
  }
  const { consistent, warnings } = run;
  const failed = entries.filter((entry) => entry.error !== "").length;
  await writeManifest(files, directory, { deploymentId, mastersOnly, failed, consistent, warnings, entries });
  const pruned = failed === 0 ? await prune(files, base, { name, mastersOnly, keep }) : [];
  return { directory, entries, failed, pruned, warnings };
}

async function exportAll(run: Run): Promise<BackupEntry[]> {
  const { db } = run.view();
  const single = new Set([...db.shards.values()].filter((shard) => !shard.tombstone).map(({ shardId }) => shardId));
  const entries: BackupEntry[] = [];
  for (const keyspace of linkedKeyspaces(db)) {
    for (const shardId of keyspace.shardIds) single.delete(shardId);
    entries.push(...(await exportKeyspace(run, keyspace)));
  }
  entries.push(...(await exportShards(run, [...single])));
  return entries.sort((a, b) => a.shardId - b.shardId);
}

function exportMasters(run: Run): Promise<BackupEntry> {
  const { host } = run.store;
  return exportShard(run, MASTER_SHARD, () => ({
    hostId: "",
    exportTo: (exportPath) => host.syncRequestSnapshot(MASTER_SHARD, { exportPath }, { timeoutMs: EXPORT_MS }),
  }));
}

/** Exports each shard from its pin, or else as it is now. */
async function exportShards(
  run: Run,
  shardIds: readonly ShardId[],
  pins?: ReadonlyMap<ShardId, Source>,
): Promise<BackupEntry[]> {
  const one = (shardId: ShardId) => exportShard(run, shardId, () => pins?.get(shardId) ?? run.hosts.present(shardId));
  const entries: BackupEntry[] = [];
  for (let at = 0; at < shardIds.length; at += AT_ONCE) {
    entries.push(...(await Promise.all(shardIds.slice(at, at + AT_ONCE).map(one))));
  }
  return entries;
}

async function exportShard({ env, directory }: Run, shardId: ShardId, choose: () => Source): Promise<BackupEntry> {
  const exportPath = path.join(directory, exportName(shardId));
  let source: Source | undefined;
  try {
    source = choose();
    const index = await source.exportTo(exportPath);
    await checkExport(env, exportPath, shardId);
    return { shardId, hostId: source.hostId, index, checked: true, error: "" };
  } catch (error) {
    return { shardId, hostId: source?.hostId ?? "", index: 0, checked: false, error: errorText(error) };
  }
}

/** Shards that cannot be pinned together are exported all the same, because their data is better than none. */
async function exportKeyspace(run: Run, { name, shardIds }: Linked): Promise<BackupEntry[]> {
  const holdMs = LIMITS.backupHoldMs + LIMITS.backupHoldMsPerShard * shardIds.length;
  const cut: Cut<PinnedSource> =
    run.view().db.featureLevel < FEATURES.objectsOf03
      ? { kind: "unsupported" }
      : await cutKeyspace(run.env, run.hosts.cutPort(holdMs), shardIds, holdMs);
  if (cut.kind === "pinned") {
    const entries = await exportShards(run, shardIds, cut.pins);
    if (entries.every(({ error }) => error === "")) run.consistent.push(name);
    return entries;
  }
  const entries = await exportShards(run, shardIds);
  if (cut.kind === "unsupported") {
    const needed = `all masters and hosts run version ${versionOfLevel(FEATURES.objectsOf03)} or later`;
    const what = "if it holds objects, a restore may lose messages between them, or repeat some";
    run.warnings.push(`the shards of keyspace ${name} are not saved at one moment until ${needed}: ${what}`);
    return entries;
  }
  const error = `exported, but not at one moment with the rest of keyspace ${name}; repeat the backup: ${cut.why}`;
  return entries.map((entry) => (entry.error === "" ? { ...entry, error } : entry));
}
