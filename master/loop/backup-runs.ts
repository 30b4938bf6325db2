/**
 * The runs in a backup directory: their names, their manifests, and the removal of old ones.
 *
 * Invariant: a run is removed only if enough newer complete runs can take its place. A run of shard 0 alone never takes
 * the place of one with other shards, and an incomplete run takes the place of none.
 */
import * as path from "node:path";
import { type Files, readWhole } from "../../shared/files/port.js";
import { isSafeUint, MASTER_SHARD, type ShardId } from "../../shared/types/ids.js";

export interface BackupEntry {
  readonly shardId: ShardId;
  readonly index: number;
  /** The host that exported it; "" for shard 0. */
  readonly hostId: string;
  /** True if this master has restored the export as a test. */
  readonly checked: boolean;
  /** Why the export failed or is invalid; empty = it is valid. */
  readonly error: string;
}

export interface Manifest {
  /** The name of its run. A download has it only here. */
  readonly id?: string;
  readonly deploymentId: number;
  readonly mastersOnly: boolean;
  readonly failed: number;
  readonly entries: readonly BackupEntry[];
  /** Keyspaces whose exports fit together: each message between their objects is in them once. */
  readonly consistent: readonly string[];
  readonly warnings: readonly string[];
}

/** What a manifest of any version says about its run. */
export interface RunSummary {
  /** "" before version 0.3. */
  readonly id: string;
  readonly deploymentId: number;
  readonly entries: readonly BackupEntry[];
  readonly warnings: readonly string[];
  readonly mastersOnly: boolean;
  readonly failed: boolean;
  readonly shardIds: readonly ShardId[];
  readonly consistent: readonly string[];
}

export const MANIFEST = "backup.json";
const RUN_NAME = /^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d-\d{3}Z$/;

/** For example 2026-11-28T03-00-00-000Z. Names sort by time. */
export function runName(ms: number): string {
  const format = new Intl.DateTimeFormat("sv-SE", { timeZone: "UTC", dateStyle: "short", timeStyle: "medium" });
  const seconds = format.format(ms).replace(" ", "T").replaceAll(":", "-");
  return `${seconds}-${String(ms % 1_000).padStart(3, "0")}Z`;
}

export function exportName(shardId: ShardId): string {
  return `shard-${shardId}`;
}

export function manifestText(manifest: Manifest): string {
  return `${JSON.stringify({ version: 1, ...manifest }, null, 2)}\n`;
}

export function writeManifest(files: Files, directory: string, manifest: Manifest): Promise<void> {
  return writeManifestText(files, directory, manifestText(manifest));
}

export async function writeManifestText(files: Files, directory: string, text: string): Promise<void> {
  const bytes = new TextEncoder().encode(text);
  const handle = await files.open(path.join(directory, MANIFEST), { create: true });
  try {
    await handle.write(bytes, 0);
    await handle.sync();
  } finally {
    await handle.close();
  }
  await files.syncDirectory(directory);
}

/** Undefined if the run has no readable manifest: it was interrupted, or is in progress. */
export async function readManifest(files: Files, directory: string): Promise<RunSummary | undefined> {
  const bytes = await readWhole(files, path.join(directory, MANIFEST)).catch(() => undefined);
  return bytes && parseManifest(new TextDecoder().decode(bytes));
}

/** Undefined if the text is no manifest. */
export function parseManifest(text: string): RunSummary | undefined {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch {
    return undefined;
  }
  const fields: Record<string, unknown> = Object(parsed);
  const { id, deploymentId, failed, mastersOnly } = fields;
  if (!Array.isArray(fields["entries"])) return undefined;
  const entries = fields["entries"].flatMap(entryOf);
  const shardIds = entries.map(({ shardId }) => shardId);
  // Versions 0.1 and 0.2 do not record the option.
  const onlyShard0 = shardIds.every((shardId) => shardId === MASTER_SHARD);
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
  };
}

function entryOf(entry: unknown): BackupEntry[] {
  const { shardId, index, hostId, checked, error }: Record<string, unknown> = Object(entry);
  if (!isSafeUint(shardId)) return [];
  const text = (value: unknown): string => (typeof value === "string" ? value : "");
  const found = { index: isSafeUint(index) ? index : 0, checked: checked === true };
  return [{ shardId, hostId: text(hostId), ...found, error: text(error) }];
}

/** One stored backup. `state` is "complete", "failed" or "interrupted"; no export was read for it. */
export interface ListedRun {
  readonly id: string;
  readonly directory: string;
  readonly state: string;
  readonly mastersOnly: boolean;
  readonly saved: number;
  readonly shards: number;
}

/** The backup in this directory, or else those up to `depth` levels below it, oldest first. */
export async function listRuns(files: Files, directory: string, depth = 2): Promise<ListedRun[]> {
  const names = await files.list(directory);
  const present = names.filter((name) => /^shard-\d+$/.test(name));
  const name = path.basename(directory);
  if (names.includes(MANIFEST) || present.length > 0 || RUN_NAME.test(name)) {
    const manifest = await readManifest(files, directory);
    const isSaved = ({ shardId, error }: BackupEntry): boolean => error === "" && present.includes(exportName(shardId));
    const saved = manifest?.entries.filter(isSaved).length ?? present.length;
    const shards = manifest?.entries.length ?? saved;
    const state = manifest === undefined ? "interrupted" : manifest.failed || saved < shards ? "failed" : "complete";
    return [{ id: manifest?.id || name, directory, state, mastersOnly: manifest?.mastersOnly === true, saved, shards }];
  }
  const runs: ListedRun[] = [];
  for (const below of depth === 0 ? [] : names) {
    // A file, or a directory of somebody else.
    runs.push(...(await listRuns(files, path.join(directory, below), depth - 1).catch(() => [])));
  }
  return runs.sort((a, b) => (a.id < b.id ? -1 : 1));
}

/** The complete run that has just been made. */
export interface NewRun {
  readonly name: string;
  readonly mastersOnly: boolean;
  /** Number of complete runs of its kind to keep, including itself. */
  readonly keep: number;
}

/**
 * Removes what is older than the runs to keep, and returns the names. The new run counts as the newest whatever its
 * name is, because the clock may have been set back.
 */
export async function prune(files: Files, base: string, made: NewRun): Promise<string[]> {
  const others = (await files.list(base)).filter((name) => RUN_NAME.test(name) && name !== made.name).reverse();
  const pruned: string[] = [];
  let kept = 1;
  for (const name of others) {
    const directory = path.join(base, name);
    const { mastersOnly, complete } = await inspect(files, directory);
    if (made.mastersOnly && !mastersOnly) continue;
    if (kept >= made.keep) {
      await files.remove(directory);
      pruned.push(name);
    } else if (complete && mastersOnly === made.mastersOnly) kept += 1;
  }
  return pruned;
}

async function inspect(files: Files, directory: string): Promise<{ mastersOnly: boolean; complete: boolean }> {
  const manifest = await readManifest(files, directory);
  const present = new Set(await files.list(directory).catch(() => []));
  if (manifest === undefined) {
    const hasData = [...present].some((name) => /^shard-[1-9]/.test(name));
    return { mastersOnly: !hasData, complete: false };
  }
  // A removal that was interrupted may have left the manifest.
  const hasAll = manifest.shardIds.every((shardId) => present.has(exportName(shardId)));
  return { mastersOnly: manifest.mastersOnly, complete: !manifest.failed && hasAll };
}
