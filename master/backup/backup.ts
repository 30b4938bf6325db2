/**
 * Makes one backup: exports a snapshot of every shard to a target (backup-targets.ts). The leading master exports
 * shard 0. Every other shard is exported by a host that has one of its replicas (backup-hosts.ts). The shards of a
 * keyspace of objects are exported from a consistent cut, in which no message between them is lost or duplicated
 * (keyspace-cut.ts).
 *
 *   <directory>/<deployment id>/<time>/shard-0, shard-7, …   each an export (nodehost/datadir/exported.ts)
 *                                     /started.json          the expected number of shards; kept until the backup ends
 *                                     /backup.json           written last: contents and failures
 *
 * Invariants:
 * - An export without an error has every write that was acknowledged before the backup began.
 * - The exports of a keyspace that counts as consistent all come from one cut.
 * - A backup that overlaps a split counts as failed (backup-splits.ts).
 * - The manifest decides which shards belong to the backup. The export of shard 0 may also list shards that were deleted
 *   during the backup.
 */
import type { ClientAccess } from "../../shared/client/index.js";
import { type Env, pause } from "../../shared/env/env.js";
import { errorText, isOpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import { pluralize } from "../../shared/text/count.js";
import { type HostId, type Index, MASTER_SHARD_ID, type ShardId } from "../../shared/types/ids.js";
import { findSplitThatRetiredShard, isShardOfUnfinishedRestore, type MasterStateView } from "../db/index.js";
import type { MasterStore } from "../members/index.js";
import type { PlanView } from "../plan/index.js";
import { BackupHosts, type ExportSource } from "./backup-hosts.js";
import { originOf } from "./backup-origin.js";
import type { BackupEntry } from "./backup-runs.js";
import type { BackupSelection } from "./backup-selection.js";
import { markFailedIfSplitOverlapped, splitsInProgressBetween, waitForOpenSplits } from "./backup-splits.js";
import type { BackupTarget } from "./backup-targets.js";
import { pinConsistentCut } from "./keyspace-cut.js";
import { keyspacesWithCrossShardMessages, type MessagingKeyspace } from "./linked-keyspaces.js";
import { excerptOfMasters, exportExcerpt } from "./masters-excerpt.js";

export interface BackupOptions {
  /** An absolute path. */
  readonly directory: string;
  /**
   * True if the directory is the setting `backupDir`. In that case, the backups in the other masters' `backupDir` count
   * towards `keep` too.
   */
  readonly isBackupDir?: boolean;
  /** Number of complete backups of the same kind (full, or masters only) to keep, including this backup. */
  readonly keep: number;
  /** Back up shard 0 only. */
  readonly mastersOnly: boolean;
  /** Back up only these shards, and their records in shard 0. Such a backup takes no part in retention. */
  readonly only?: BackupSelection | undefined;
}

export interface BackupResult {
  readonly directory: string;
  readonly entries: readonly BackupEntry[];
  readonly failed: number;
  /** Names of the older backups that retention has removed. */
  readonly pruned: readonly string[];
  /** Warnings about what a restore from this backup may get wrong. They do not mean that the backup has failed. */
  readonly warnings: readonly string[];
}

/** The parts of the leading master that a backup needs. */
export interface BackupContext {
  readonly env: Env;
  readonly store: MasterStore;
  /** Returns the current view, because hosts come and go during a backup. */
  readonly view: () => PlanView;
  /** Credentials for calls to hosts. */
  readonly access: ClientAccess;
  readonly signal: AbortSignal;
}

/** One backup that `runBackup` is to make: what it covers, where it goes, and how it reports progress. */
export interface BackupJob {
  readonly id: string;
  readonly mastersOnly: boolean;
  readonly only?: BackupSelection | undefined;
  /** If a shard has no quorum, saves what one of its replicas has. The shard still counts as failed. */
  readonly stale: boolean;
  readonly target: BackupTarget;
  /** Counts of shards, which `runBackup` updates as it proceeds. */
  readonly progress: { done: number; total: number };
  /** Called after shard 0 has been exported. Anything that this callback commits is therefore not in the backup. */
  readonly onMastersSaved: () => void;
}

interface Run extends BackupContext, BackupJob {
  readonly hosts: BackupHosts;
  readonly consistent: string[];
  readonly warnings: string[];
  readonly tried: Set<ShardId>;
  /** The shards whose last export has failed because they had no quorum, or no running replica. */
  readonly unavailable: Set<ShardId>;
  /** True once a shard has stayed unavailable. The backup has failed then, so it waits for no other shard. */
  hasWaitedInVain: boolean;
}

/**
 * Maximum number of attempts to export a shard or a whole keyspace, if hosts fail during the export. The same limit
 * applies to the export of shard 0, which is repeated if it has overlapped a split.
 */
const ATTEMPTS = 3;
/**
 * How long a backup waits for splits to end, in total over all attempts to export shard 0. It is also how long each
 * attempt to export a shard waits for a replica that is saving another snapshot.
 */
const BUSY_MS = 60_000;
/** The interval between retries on a replica that is saving another snapshot. */
const BUSY_POLL_MS = 250;
/** How long a backup waits for a shard that is being created, or is electing a leader. */
const UNAVAILABLE_MS = 10_000;
const UNAVAILABLE: readonly string[] = ["DL_ERR_SHARD_NOT_READY", "DL_ERR_SHARD_NOT_FOUND", "DL_ERR_UNREACHABLE"];
const STALE = "exported without a quorum, so it may lack acknowledged writes";

/**
 * Makes one backup. The failure of one shard is recorded in its entry. Rejects if the target fails, or the backup is
 * interrupted.
 */
export async function runBackup(context: BackupContext, job: BackupJob): Promise<BackupResult> {
  const { id, mastersOnly, target, progress } = job;
  const hosts = new BackupHosts(context);
  const sets = { tried: new Set<ShardId>(), unavailable: new Set<ShardId>() };
  const run: Run = { ...context, ...job, ...sets, hosts, consistent: [], warnings: [], hasWaitedInVain: false };
  const { consistent, warnings } = run;
  const { db: before, entry } = await exportMasters(run);
  // Only this later view is certain to have every shard that the export of shard 0 lists.
  const db = context.store.view();
  job.onMastersSaved();
  const shards = shardsOf(job, db, before);
  const single = new Set(shards.filter((shard) => !isShardOfUnfinishedRestore(shard)).map(({ shardId }) => shardId));
  progress.total = 1 + single.size;
  if (single.size < shards.length)
    warnings.push(
      `${pluralize(shards.length - single.size, "shard of an unfinished restore is", "shards of unfinished restores are")} left out`,
    );
  // A shard that was retired by a split is saved like any other shard. It has no data, but clients with outdated
  // routes still call it.
  const retired = [...single].filter((shardId) => findSplitThatRetiredShard(db, shardId) !== undefined);
  const exported: BackupEntry[] = [];
  // The test restore mostly waits, so it runs beside the exports.
  const tested = testMastersExport(target, entry);
  try {
    for (const keyspace of keyspacesWithCrossShardMessages(db)) {
      if (!keyspace.shardIds.every((shardId) => single.has(shardId))) continue;
      for (const shardId of keyspace.shardIds) single.delete(shardId);
      exported.push(...(await exportKeyspace(run, keyspace)));
    }
    exported.push(...(await exportShards(run, [...single])));
  } finally {
    hosts.close();
    exported.push(await tested);
  }
  const splits = splitsInProgressBetween(before, context.store.view());
  // A backup of chosen shards fails if one of them is deleted, because it lacks what its caller has asked for.
  const entries = (job.only === undefined ? withoutDeletedShards(run, db, exported) : exported)
    .map((one) => markFailedIfSplitOverlapped(splits, one))
    .sort((a, b) => a.shardId - b.shardId);
  const failed = entries.filter(({ error }) => error !== "").length;
  const pruned = await target.finish({
    ...{ id, deploymentId: db.deploymentId, mastersOnly, failed, warnings, entries },
    consistent: consistent.filter((name) => !splits.some(({ keyspace }) => keyspace === name)),
    origin: originOf(job.only === undefined ? db : excerptOfMasters(db, job.only)),
    ...(job.only && { only: job.only.text }),
    ...(retired.length > 0 && { retired }),
  });
  return { directory: target.directory, entries, failed, pruned, warnings };
}

/**
 * Makes a backup that contains shard 0 and the state of one replica, the replica of `shardId` on `hostId`. Rejects if
 * either export fails.
 */
export async function backUpReplica(
  context: BackupContext,
  target: BackupTarget,
  { shardId, hostId }: { readonly shardId: ShardId; readonly hostId: HostId },
): Promise<void> {
  const { env, signal, store } = context;
  using hosts = new BackupHosts(context);
  const save = async (id: ShardId, source: ExportSource): Promise<BackupEntry> => {
    const index = await saveWhenFree({ env, target, signal }, id, source);
    return { shardId: id, hostId: source.hostId, index, checked: true, error: "" };
  };
  await target.begin({ shards: 2, mastersOnly: false });
  const entries = [await save(MASTER_SHARD_ID, mastersSource(context)), await save(shardId, hosts.on(shardId, hostId))];
  await target.testRestore?.();
  const warnings = [`it has only shard ${shardId}, as the replica on host ${hostId} had it`];
  const { deploymentId } = store.view();
  await target.finish({ deploymentId, mastersOnly: false, failed: 0, entries, consistent: [], warnings });
}

function isDeleted({ store }: BackupContext, shardId: ShardId): boolean {
  return shardId !== MASTER_SHARD_ID && store.view().shards.get(shardId)?.tombstone !== false;
}

/**
 * Leaves out the shards that were deleted before they could be exported. The other deleted shards of their keyspaces are
 * left out too, because a part of a keyspace cannot be restored.
 */
function withoutDeletedShards(run: Run, db: MasterStateView, entries: readonly BackupEntry[]): BackupEntry[] {
  const missed = entries.filter(({ shardId, error }) => error !== "" && isDeleted(run, shardId));
  const leftOut = new Set(missed.map(({ shardId }) => shardId));
  for (const { ranges } of db.keyspaces.values()) {
    if (!ranges.some(({ shardId }) => leftOut.has(shardId))) continue;
    for (const { shardId } of ranges) if (isDeleted(run, shardId)) leftOut.add(shardId);
  }
  return entries.filter(({ shardId }) => !leftOut.has(shardId));
}

/**
 * Returns the shards that the backup covers. A name can move to another shard while shard 0 is exported, so a selection
 * covers the shards that it has before and after that export.
 */
function shardsOf({ mastersOnly, only }: BackupJob, db: MasterStateView, before = db) {
  if (mastersOnly) return [];
  const selected = only && new Set([...only.shardIdsIn(before), ...only.shardIdsIn(db)]);
  return [...db.shards.values()].filter(({ shardId, tombstone }) => selected?.has(shardId) ?? !tombstone);
}

/**
 * Tells the target that the backup begins, and exports shard 0. Returns the export's entry, and `db`, a view of shard 0
 * that has the same splits and slot ranges as the export.
 *
 * If a split overlaps the export, the export is repeated. After `ATTEMPTS` attempts or `BUSY_MS`, the last export is
 * returned anyway, and `db` may then differ from it.
 */
async function exportMasters(run: Run): Promise<{ readonly db: MasterStateView; readonly entry: BackupEntry }> {
  const { env, store, target, progress, mastersOnly, only } = run;
  const source = only === undefined ? mastersSource(run) : exportExcerpt(env, mastersSource(run), only);
  const untilMs = env.now() + BUSY_MS;
  for (let attempt = 1; ; attempt++) {
    await waitForOpenSplits(run, () => store.view(), untilMs);
    const db = store.view();
    progress.total = 1 + shardsOf(run, db).filter((shard) => !isShardOfUnfinishedRestore(shard)).length;
    if (attempt === 1) await target.begin({ shards: progress.total, mastersOnly });
    const entry = await exportShard(run, MASTER_SHARD_ID, () => source);
    // A split that was proposed just before the backup began may have been applied since `db` was read. The export may
    // then differ from `db`, so try again.
    const isSettled = splitsInProgressBetween(db, store.view()).length === 0;
    if (isSettled || attempt === ATTEMPTS || env.now() >= untilMs) return { db, entry };
  }
}

/** Resolves to the entry of shard 0, which has failed if its export cannot be restored. */
async function testMastersExport(target: BackupTarget, entry: BackupEntry): Promise<BackupEntry> {
  try {
    if (entry.checked) await target.testRestore?.();
    return entry;
  } catch (error) {
    return { ...entry, index: 0, checked: false, error: errorText(error) };
  }
}

function mastersSource({ store: { host } }: BackupContext): ExportSource {
  return { hostId: "", stream: () => host.streamExport(MASTER_SHARD_ID) };
}

/**
 * Exports each shard. `pins` holds earlier states that hosts have retained (pinned). If a shard is in `pins`, its
 * pinned state is exported. Otherwise its current state is exported.
 */
async function exportShards(
  run: Run,
  shardIds: readonly ShardId[],
  pins?: ReadonlyMap<ShardId, ExportSource>,
): Promise<BackupEntry[]> {
  const one = (shardId: ShardId): Promise<BackupEntry> => {
    const pin = pins?.get(shardId);
    return pin === undefined ? exportCurrentState(run, shardId) : exportShard(run, shardId, () => pin);
  };
  const entries: BackupEntry[] = [];
  const waiting = shardIds.entries();
  const work = async (): Promise<void> => {
    for (const [at, shardId] of waiting) entries[at] = await one(shardId);
  };
  await Promise.all(Array.from({ length: run.target.atOnce }, work));
  return entries;
}

/** Exports the current state of a shard, and waits for a while if the shard is unavailable. */
async function exportCurrentState(run: Run, shardId: ShardId): Promise<BackupEntry> {
  const { env, hosts, signal, unavailable } = run;
  const untilMs = env.now() + UNAVAILABLE_MS;
  for (;;) {
    const entry = await exportFromAnyReplica(run, shardId);
    if (!unavailable.has(shardId) || isDeleted(run, shardId)) return entry;
    run.hasWaitedInVain ||= env.now() >= untilMs;
    if (run.hasWaitedInVain) {
      if (!run.stale) return entry;
      const rescued = await exportShard(run, shardId, () => hosts.stale(shardId));
      return { ...rescued, error: rescued.error || STALE };
    }
    await pause(env.timers, BUSY_POLL_MS, signal);
  }
}

async function exportFromAnyReplica(run: Run, shardId: ShardId): Promise<BackupEntry> {
  const failedOn: string[] = [];
  for (;;) {
    const entry = await exportShard(run, shardId, () => run.hosts.present(shardId, failedOn));
    failedOn.push(entry.hostId);
    if (entry.error === "" || failedOn.length === ATTEMPTS || !run.hosts.hasOther(shardId, failedOn)) return entry;
  }
}

async function exportShard(run: Run, shardId: ShardId, choose: () => ExportSource): Promise<BackupEntry> {
  let source: ExportSource | undefined;
  try {
    run.unavailable.delete(shardId);
    source = choose();
    const index = await saveWhenFree(run, shardId, source);
    return { shardId, hostId: source.hostId, index, checked: true, error: "" };
  } catch (error) {
    run.signal.throwIfAborted();
    run.target.checkWanted();
    if (isOpError(error) && UNAVAILABLE.includes(error.code)) run.unavailable.add(shardId);
    return { shardId, hostId: source?.hostId ?? "", index: 0, checked: false, error: errorText(error) };
  } finally {
    run.progress.done = run.tried.add(shardId).size;
  }
}

/**
 * Saves an export, and retries while the replica is busy. A replica saves one snapshot at a time, and the shard may
 * have no other replica to use instead.
 */
async function saveWhenFree(
  { env, target, signal }: Pick<Run, "env" | "target" | "signal">,
  shardId: ShardId,
  source: ExportSource,
): Promise<Index> {
  const untilMs = env.now() + BUSY_MS;
  for (;;) {
    try {
      return await target.save(shardId, source);
    } catch (error) {
      if (!isOpError(error) || error.code !== "DL_ERR_SYSTEM_BUSY" || env.now() >= untilMs) throw error;
    }
    await pause(env.timers, BUSY_POLL_MS, signal);
    signal.throwIfAborted();
    target.checkWanted();
  }
}

/**
 * Exports all shards of a keyspace from a consistent cut: one state per shard, such that no message between the shards
 * is lost or duplicated. Hosts retain (pin) these states until they are exported (keyspace-cut.ts).
 *
 * A pinned state is lost if its host fails. A later state of that shard would be inconsistent with the other shards'
 * pinned states, so the whole keyspace is then pinned again. Shards that cannot be pinned together are still exported,
 * because inconsistent data is better than none.
 */
async function exportKeyspace(run: Run, keyspace: MessagingKeyspace, attempt = 1): Promise<BackupEntry[]> {
  const { name, shardIds } = keyspace;
  const holdMs = LIMITS.backupHoldMs + LIMITS.backupHoldMsPerShard * shardIds.length;
  const cut = await pinConsistentCut(run.env, run.hosts.cutPort(holdMs), shardIds, holdMs);
  if (cut.kind === "pinned") {
    const entries = await exportShards(run, shardIds, cut.pins).finally(() => {
      for (const pin of cut.pins.values()) pin.close();
    });
    // No pins means that the shards have no objects, but run a custom state machine. Each shard was then exported at a
    // different moment, so the keyspace is not listed as consistent.
    if (cut.pins.size === 0) return entries;
    if (entries.every(({ error }) => error === "")) run.consistent.push(name);
    else if (attempt < ATTEMPTS) return await exportKeyspace(run, keyspace, attempt + 1);
    return entries;
  }
  const entries = await exportShards(run, shardIds);
  // A shard can be deleted only with or after its keyspace. The remaining shards then form no keyspace anymore.
  if (shardIds.some((shardId) => isDeleted(run, shardId))) return entries;
  const error = `exported, but not at the same time as the rest of keyspace ${name}; repeat the backup: ${cut.why}`;
  return entries.map((entry) => (entry.error === "" ? { ...entry, error } : entry));
}
