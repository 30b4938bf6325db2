/**
 * Manages the backups in a backup directory: their names, their manifests, and the removal of old backups. The code
 * calls one stored backup a "run".
 *
 * Invariant: a backup is removed only if enough newer backups can take its place.
 * - A backup that contains only shard 0 never takes the place of a backup that has other shards.
 * - An incomplete backup never takes the place of a complete backup.
 * - Incomplete backups take the place of an older incomplete backup only if newer backups contain all of its shards.
 * - No backup takes the place of a backup of another deployment, or of an earlier keyspace (backup-origin.ts).
 */
import * as path from "node:path";
import { type Files, readWholeFile } from "../../shared/files/port.js";
import { isSafeUint, MASTER_SHARD_ID, type ShardId } from "../../shared/types/ids.js";

/** The result of exporting one shard for a backup. */
export interface BackupEntry {
  readonly shardId: ShardId;
  readonly index: number;
  /** The host that exported the shard; "" for shard 0. */
  readonly hostId: string;
  /** True if this master has read the export back, and found it intact. */
  readonly checked: boolean;
  /** Why the export failed or is invalid. Empty if the export is valid. */
  readonly error: string;
}

/** The content of backup.json. That file is written last, and lists what a backup contains and what has failed. */
export interface BackupManifest {
  /**
   * Name of the backup's directory. A downloaded backup has no directory on the master, so only this field records the
   * name.
   */
  readonly id?: string;
  readonly deploymentId: number;
  readonly mastersOnly: boolean;
  readonly failed: number;
  readonly entries: readonly BackupEntry[];
  /** Keyspaces whose shards were exported consistently: no message between their objects is lost or duplicated. */
  readonly consistent: readonly string[];
  readonly warnings: readonly string[];
  /**
   * Shards that had been split before the backup, and so are retired: they only forward calls. Absent if there are
   * none.
   */
  readonly retired?: readonly ShardId[];
  /** Identifies the deployment and its keyspaces (backup-origin.ts). Scripts that prune copies compare it. */
  readonly origin?: readonly string[];
  /** Set for a backup of some shards or of one keyspace, for example "keyspace acme". */
  readonly only?: string;
}

/** The contents of a backup's manifest, normalized across all versions of the manifest format. */
export interface ParsedBackupManifest {
  /** The backup's id; "" in a manifest written before version 0.3. */
  readonly id: string;
  readonly deploymentId: number;
  readonly entries: readonly BackupEntry[];
  readonly warnings: readonly string[];
  readonly mastersOnly: boolean;
  readonly failed: boolean;
  readonly shardIds: readonly ShardId[];
  readonly consistent: readonly string[];
  readonly retired: readonly ShardId[];
  /** As in `BackupManifest`. */
  readonly only?: string;
}

/** The name of the file that holds a backup's manifest. */
export const MANIFEST_FILE_NAME = "backup.json";
/** The file that says how many shards a backup should contain. It exists until the manifest is written. */
export const BACKUP_STARTED_FILE_NAME = "started.json";
/**
 * Ends the directory name of a backup of some shards. Retention ignores such a directory, and so never takes that
 * backup for a full one.
 */
export const PARTIAL_BACKUP_SUFFIX = "-partial";
const RUN_NAME = /^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d-\d{3}Z$/;

/** Formats a time as the name of a backup, for example 2026-11-28T03-00-00-000Z. Names sort by time. */
export function backupNameAt(ms: number): string {
  const format = new Intl.DateTimeFormat("sv-SE", { timeZone: "UTC", dateStyle: "short", timeStyle: "medium" });
  const seconds = format.format(ms).replace(" ", "T").replaceAll(":", "-");
  return `${seconds}-${String(ms % 1_000).padStart(3, "0")}Z`;
}

/** Returns the name under which a shard's export is stored in a backup's directory. */
export function shardExportDirectoryName(shardId: ShardId): string {
  return `shard-${shardId}`;
}

/** Formats a manifest as the content of backup.json. */
export function formatManifest(manifest: BackupManifest): string {
  return `${JSON.stringify({ version: 1, ...manifest }, null, 2)}\n`;
}

export function writeManifest(files: Files, directory: string, manifest: BackupManifest): Promise<void> {
  return writeManifestText(files, directory, formatManifest(manifest));
}

/** Writes backup.json durably, and then removes started.json, which marks a backup as unfinished. */
export async function writeManifestText(files: Files, directory: string, text: string): Promise<void> {
  await writeText(files, directory, MANIFEST_FILE_NAME, text);
  await files.remove(path.join(directory, BACKUP_STARTED_FILE_NAME));
}

/**
 * Removes the exports for which no entry is `checked`. Such an export belongs to a deleted shard, or is left from an
 * earlier attempt to export its keyspace, and may be inconsistent with the exports of the other shards.
 */
export async function removeUncheckedExports(
  files: Files,
  directory: string,
  entries: readonly BackupEntry[],
): Promise<void> {
  const kept = new Set(entries.flatMap(({ shardId, checked }) => (checked ? shardExportDirectoryName(shardId) : [])));
  for (const name of await files.list(directory)) {
    if (/^shard-\d+$/.test(name) && !kept.has(name)) await files.remove(path.join(directory, name));
  }
}

/** What a backup is about to save. The count of `shards` includes shard 0. */
export interface BackupStartInfo {
  readonly shards: number;
  readonly mastersOnly: boolean;
}

/** Writes started.json, which says how many shards an unfinished backup should contain. */
export function writeBackupStartedFile(
  files: Files,
  directory: string,
  { shards, mastersOnly }: BackupStartInfo,
): Promise<void> {
  return writeText(files, directory, BACKUP_STARTED_FILE_NAME, `${JSON.stringify({ shards, mastersOnly })}\n`);
}

/** Reads `started.json`. Returns undefined if it is unreadable or missing, as in backups before version 0.4. */
async function readStarted(files: Files, directory: string): Promise<BackupStartInfo | undefined> {
  try {
    const bytes = await readWholeFile(files, path.join(directory, BACKUP_STARTED_FILE_NAME));
    const { shards, mastersOnly }: Record<string, unknown> = JSON.parse(new TextDecoder().decode(bytes));
    return isSafeUint(shards) ? { shards, mastersOnly: mastersOnly === true } : undefined;
  } catch {
    return undefined;
  }
}

async function writeText(files: Files, directory: string, name: string, text: string): Promise<void> {
  const bytes = new TextEncoder().encode(text);
  const handle = await files.open(path.join(directory, name), { create: true });
  try {
    await handle.write(bytes, 0);
    await handle.sync();
  } finally {
    await handle.close();
  }
  await files.syncDirectory(directory);
}

/** Returns undefined if the backup has no readable manifest: it was interrupted, or is in progress. */
export async function readManifest(files: Files, directory: string): Promise<ParsedBackupManifest | undefined> {
  const bytes = await readWholeFile(files, path.join(directory, MANIFEST_FILE_NAME)).catch(() => undefined);
  return bytes && parseManifest(new TextDecoder().decode(bytes));
}

/** Parses the content of backup.json. Returns undefined if the text is not a manifest. */
export function parseManifest(text: string): ParsedBackupManifest | undefined {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch {
    return undefined;
  }
  const fields: Record<string, unknown> = Object(parsed);
  const { id, deploymentId, failed, mastersOnly, retired, only } = fields;
  if (!Array.isArray(fields["entries"])) return undefined;
  const entries = fields["entries"].flatMap(entryOf);
  const shardIds = entries.map(({ shardId }) => shardId);
  // Manifests of versions 0.1 and 0.2 lack `mastersOnly`, so it is inferred from the shard ids.
  const onlyShard0 = shardIds.every((shardId) => shardId === MASTER_SHARD_ID);
  const texts = (list: unknown): string[] => (Array.isArray(list) ? list.filter((one) => typeof one === "string") : []);
  return {
    id: typeof id === "string" ? id : "",
    deploymentId: isSafeUint(deploymentId) ? deploymentId : 0,
    mastersOnly: onlyShard0 && mastersOnly !== false,
    failed: failed !== 0,
    entries,
    shardIds,
    consistent: texts(fields["consistent"]),
    warnings: texts(fields["warnings"]),
    retired: Array.isArray(retired) ? retired.filter(isSafeUint) : [],
    ...(typeof only === "string" && { only }),
  };
}

function entryOf(entry: unknown): BackupEntry[] {
  const { shardId, index, hostId, checked, error }: Record<string, unknown> = Object(entry);
  if (!isSafeUint(shardId)) return [];
  const text = (value: unknown): string => (typeof value === "string" ? value : "");
  const found = { index: isSafeUint(index) ? index : 0, checked: checked === true };
  return [{ shardId, hostId: text(hostId), ...found, error: text(error) }];
}

/**
 * One stored backup. `state` is "complete", "failed" or "interrupted", and is determined without reading any export.
 */
export interface StoredBackupSummary {
  readonly id: string;
  readonly directory: string;
  readonly state: string;
  readonly mastersOnly: boolean;
  /** As in `BackupManifest`. */
  readonly only?: string;
  readonly saved: number;
  /** Number of shards that the backup should have; 0 if an interrupted backup has not recorded this number. */
  readonly shards: number;
}

/**
 * Lists backups, oldest first. If `directory` is itself a backup, returns only that one. Otherwise returns the backups
 * up to `depth` levels below it.
 */
export async function listStoredBackups(files: Files, directory: string, depth = 2): Promise<StoredBackupSummary[]> {
  const names = await files.list(directory);
  const present = names.filter((name) => /^shard-\d+$/.test(name));
  const name = path.basename(directory, PARTIAL_BACKUP_SUFFIX);
  if (
    names.includes(MANIFEST_FILE_NAME) ||
    names.includes(BACKUP_STARTED_FILE_NAME) ||
    present.length > 0 ||
    RUN_NAME.test(name)
  ) {
    const manifest = await readManifest(files, directory);
    const isSaved = ({ shardId, error }: BackupEntry): boolean =>
      error === "" && present.includes(shardExportDirectoryName(shardId));
    const saved = manifest?.entries.filter(isSaved).length ?? present.length;
    const plan = manifest ? { ...manifest, shards: manifest.entries.length } : await readStarted(files, directory);
    const { shards = 0, mastersOnly = false } = plan ?? {};
    const state = manifest === undefined ? "interrupted" : manifest.failed || saved < shards ? "failed" : "complete";
    const only = manifest?.only ? { only: manifest.only } : {};
    return [{ id: manifest?.id || name, directory, state, mastersOnly, ...only, saved, shards }];
  }
  const runs: StoredBackupSummary[] = [];
  for (const below of depth === 0 ? [] : names) {
    // Ignore errors: the entry may be a plain file, or a directory that belongs to somebody else.
    runs.push(...(await listStoredBackups(files, path.join(directory, below), depth - 1).catch(() => [])));
  }
  return runs.sort((a, b) => (a.id < b.id ? -1 : 1));
}

/**
 * The backup that has just been made, and how many backups to keep. `pruneOldBackups` uses both to decide which backups
 * to remove.
 */
export interface BackupPruneOptions {
  readonly name: string;
  readonly mastersOnly: boolean;
  /** Number of backups of the same kind (full, or masters only) to keep, including this backup. */
  readonly keep: number;
  /** True for the directory of a backup that is neither counted nor removed. */
  readonly isExempt?: ((directory: string) => Promise<boolean>) | undefined;
}

/**
 * A stored backup that counts towards the number of backups to keep, and that may be removed once enough newer backups
 * exist. Several masters may store a backup with the same name.
 */
export interface PrunableBackup {
  readonly name: string;
  readonly mastersOnly: boolean;
  readonly complete: boolean;
  /**
   * Removes the backup. If the removal fails, resolves to false for a backup on another master, and rejects for a local
   * backup.
   */
  remove(): Promise<boolean>;
}

export function isBackupName(name: string): boolean {
  return RUN_NAME.test(name);
}

/**
 * Removes old backups after the complete backup `made`, and returns their names. It considers the backups in the
 * directory `base` together with the backups on other masters (`elsewhere`).
 *
 * It keeps the newest `made.keep` complete backups of the same kind as `made` (full, or masters only), and removes all
 * backups that are older than those. As an exception, a masters-only backup never causes the removal of a full backup.
 *
 * `made` counts as the newest backup even if its name has an earlier time, because the clock may have been set back.
 */
export async function pruneOldBackups(
  files: Files,
  base: string,
  made: BackupPruneOptions,
  elsewhere: readonly PrunableBackup[] = [],
): Promise<string[]> {
  const all = [...(await runsIn(files, base, made)), ...elsewhere];
  const names = [...new Set(all.map(({ name }) => name))].filter((name) => name !== made.name);
  const pruned: string[] = [];
  let kept = 1;
  for (const name of names.sort().reverse()) {
    const runs = all.filter((run) => run.name === name && (run.mastersOnly || !made.mastersOnly));
    if (kept >= made.keep) {
      let isGone = runs.length > 0;
      for (const run of runs) isGone = (await run.remove()) && isGone;
      if (isGone) pruned.push(name);
    } else if (runs.some((run) => run.complete && run.mastersOnly === made.mastersOnly)) kept += 1;
  }
  return pruned;
}

/**
 * Applies retention after a failed backup. Removes the incomplete backups beyond the number to keep, so that a lasting
 * failure does not fill the disk. As an exception, a backup stays if it has the newest export of some shard, or the
 * newest error-free export of some shard. If all those shards have been deleted since, only their exports stay, with
 * shard 0. Otherwise each deletion of a shard could retain a whole backup.
 */
export async function pruneIncompleteBackups(files: Files, base: string, made: BackupPruneOptions): Promise<string[]> {
  const runs = (await runsIn(files, base, made)).reverse();
  const current = made.mastersOnly ? undefined : await readManifest(files, path.join(base, made.name));
  const existing = current && new Set(current.shardIds.map(shardExportDirectoryName));
  const newestFirst = [
    ...runs.filter(({ name }) => name === made.name),
    ...runs.filter(({ name }) => name !== made.name),
  ];
  const [present, intact] = [new Set<string>(), new Set<string>()];
  const pruned: string[] = [];
  let kept = 0;
  for (const run of newestFirst) {
    const isCounted = !run.complete && run.mastersOnly === made.mastersOnly;
    const saved = new Set(run.intact);
    const last = run.present.filter((name) => !present.has(name) || (saved.has(name) && !intact.has(name)));
    const isSurplus = isCounted && kept >= made.keep;
    if (isSurplus && last.length === 0) {
      await run.remove();
      pruned.push(run.name);
      continue;
    }
    if (isSurplus && last.every((name) => existing?.has(name) === false)) {
      const replaced = run.present.filter((name) => name !== "shard-0" && !last.includes(name));
      for (const name of replaced) await files.remove(path.join(base, run.name, name));
    }
    if (isCounted) kept += 1;
    for (const name of run.present) present.add(name);
    for (const name of run.intact) intact.add(name);
  }
  return pruned;
}

/**
 * Lists the backups in `base`, oldest first. Each backup has two lists of export names, such as "shard-7":
 * - `present`: the exports that exist in the backup's directory.
 * - `intact`: the exports that exist, and that the manifest lists without an error.
 */
async function runsIn(files: Files, base: string, made: BackupPruneOptions) {
  const runs: (PrunableBackup & { readonly present: readonly string[]; readonly intact: readonly string[] })[] = [];
  for (const name of (await files.list(base)).filter(isBackupName)) {
    const directory = path.join(base, name);
    if (name !== made.name && (await made.isExempt?.(directory)) === true) continue;
    const manifest = await readManifest(files, directory);
    const names = new Set(await files.list(directory).catch(() => []));
    const present = [...names].filter((one) => /^shard-\d+$/.test(one));
    const hasData = [...names].some((one) => /^shard-[1-9]/.test(one));
    const mastersOnly = (manifest ?? (await readStarted(files, directory)))?.mastersOnly ?? !hasData;
    const saved = (manifest?.entries ?? [])
      .filter(({ error }) => error === "")
      .map((e) => shardExportDirectoryName(e.shardId));
    // Check that the exports still exist, because an interrupted removal may have left the manifest behind.
    const intact = saved.filter((one) => names.has(one));
    const complete = manifest?.failed === false && intact.length === manifest.entries.length;
    runs.push({ name, mastersOnly, complete, present, intact, remove: () => files.remove(directory).then(() => true) });
  }
  return runs;
}
