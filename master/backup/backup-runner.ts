/**
 * Runs the backups of the leading master. A backup into a directory continues even if its caller disconnects, whereas a
 * download fails if its caller disconnects. Only one backup runs at a time. The master remembers the latest backups in
 * memory. The durable records are in the backups' directories and in shard 0 (backup-results.ts).
 */
import * as path from "node:path";
import type { Logger } from "../../shared/env/env.js";
import { errorText, OpError } from "../../shared/errors.js";
import { pluralize } from "../../shared/text/count.js";
import { AWAITS_RESTORE_TEXT } from "../../shared/types/deployment.js";
import type { ShardId } from "../../shared/types/ids.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import type { BackupHistory, BackupRecord } from "../db/index.js";
import type { DeploymentClock } from "../detect/index.js";
import type { MasterMemberStatus, MasterPeers } from "../members/index.js";
import type { PlanView } from "../plan/index.js";
import { type BackupContext, type BackupJob, type BackupOptions, type BackupResult, runBackup } from "./backup.js";
import { BackupHosts } from "./backup-hosts.js";
import { isIrreplaceableBackup } from "./backup-origin.js";
import { BackupResults } from "./backup-results.js";
import { backupNameAt, isBackupName, PARTIAL_BACKUP_SUFFIX, type PrunableBackup } from "./backup-runs.js";
import { type BackupTarget, createDirectoryTarget } from "./backup-targets.js";
import { resumeRestoredShards } from "./keyspace-cut.js";
import { type ReplacementCalls, Replacer } from "./replacer.js";

const REMEMBERED = 20;
const RESUME_MS = 8_000;
const KEYS_MS = 4_000;
const SETTLE_MS = 1_000;

/** One backup that this master is making or has made, with its progress and outcome. */
export interface BackupRun {
  /** Start time of the backup, which is also the name of the backup's directory. */
  readonly id: string;
  /** The directory that stores the backup; "" if the backup is streamed to the caller as a download. */
  readonly directory: string;
  readonly mastersOnly: boolean;
  /** "" unless the backup covers only some shards or one keyspace. */
  readonly only: string;
  /** `done` counts the shards that are saved or have failed, and `total` counts all shards of the backup. */
  readonly progress: { done: number; total: number };
  readonly ended: Promise<BackupResult>;
  /** Undefined while the backup is running. */
  outcome: { readonly result: BackupResult } | { readonly error: unknown } | undefined;
}

type Parts = Omit<BackupContext, "view" | "signal"> & {
  readonly view: () => PlanView | undefined;
  readonly peers: MasterPeers;
  readonly clock: DeploymentClock;
};

/** Runs the backups of the leading master, one at a time, and remembers the latest ones. */
export class BackupRunner {
  readonly replacer: Replacer;
  readonly #parts: Parts;
  readonly #closed = new AbortController();
  #recent: readonly BackupRun[] = [];
  #lastMs = 0;
  readonly #results: BackupResults;
  #settleAtMs = 0;
  /**
   * This master's backup schedule, if it has one: the cron expression, and when a backup is due (backup-scheduler.ts).
   */
  schedule: { readonly expression: string; readonly dueAtMs: number } | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#results = new BackupResults(parts.env, parts.store);
    const { env, store } = parts;
    const connect = (): ReplacementCalls => new BackupHosts(this.#context()).replacementPort();
    const db = () => {
      const view = this.#closed.signal.aborted ? undefined : parts.view();
      // Rebuilt masters may have the record of a replacement that was abandoned later.
      return view === undefined || view.masterLineage > view.db.confirmedLineage ? undefined : store.view();
    };
    this.replacer = new Replacer({ env, db, connect, commit: (command) => store.commit(command) });
  }

  /** The history of the full backups made by any master. A full backup covers all shards. */
  get history(): BackupHistory {
    return this.#results.history;
  }

  /** Wall-clock times at which a backup of all shards last succeeded and last failed; 0 = never. */
  get endedAtMs(): { readonly complete: number; readonly failed: number } {
    const { lastComplete, failedAtMs } = this.history;
    return { complete: lastComplete?.endedAtMs ?? 0, failed: failedAtMs };
  }

  /** The backup that this master is making. */
  get running(): BackupRun | undefined {
    const last = this.#recent.at(-1);
    return last?.outcome === undefined ? last : undefined;
  }

  /** True while this master is making a backup, or while a former leader may still be making one. */
  get isBusy(): boolean {
    return this.running !== undefined || this.history.running !== undefined;
  }

  /** The latest backups of this master, oldest first. */
  get recent(): readonly BackupRun[] {
    return this.#recent;
  }

  /** Starts a backup into a directory. Throws like `begin`, and DL_ERR_INVALID_ARGUMENT for a relative path. */
  beginInDirectory({ directory, isBackupDir, keep, mastersOnly, only }: BackupOptions): BackupRun {
    if (!path.isAbsolute(directory)) {
      throw new OpError("DL_ERR_INVALID_ARGUMENT", `directory is ${directory}, expected an absolute path`);
    }
    if (only !== undefined && Number.isFinite(keep)) {
      throw new OpError("DL_ERR_INVALID_ARGUMENT", `keep has no effect on a backup of ${only.text}: leave it out`);
    }
    const { env, store, peers } = this.#parts;
    // An empty backup would pass for the newest one, and retention could remove those that have the data.
    if (store.view().ancestry.awaitsRestore) throw new OpError("DL_ERR_ACCESS_LIMIT", AWAITS_RESTORE_TEXT);
    const base = path.join(directory, String(store.host.identity.deploymentId));
    const elsewhere = isBackupDir === true && !mastersOnly ? () => runsElsewhere(peers, env.logger) : undefined;
    const isExempt = (stored: string): Promise<boolean> => isIrreplaceableBackup(env, stored, store.view());
    const suffix = only === undefined ? "" : PARTIAL_BACKUP_SUFFIX;
    const targetOf = (id: string) => createDirectoryTarget(env, base, { id: id + suffix, keep, elsewhere, isExempt });
    return this.begin(mastersOnly, targetOf, { only });
  }

  /**
   * Starts a backup. `targetOf` creates the backup's destination from the backup's id. Throws DL_ERR_NOT_LEADER or
   * DL_ERR_SYSTEM_BUSY.
   */
  begin(
    mastersOnly: boolean,
    targetOf: (id: string) => BackupTarget,
    { stale = false, only }: Partial<Pick<BackupJob, "stale" | "only">> = {},
  ): BackupRun {
    const context = this.#context();
    const { running } = this;
    if (running !== undefined)
      throw new OpError("DL_ERR_SYSTEM_BUSY", `a backup is already in progress: ${running.id}`);
    const startedAtMs = Math.floor(context.env.wallClockMs());
    // A backup is named after its start time, and retention keeps the backups whose names sort last. A backup that is
    // dated in the future would therefore be kept instead of newer backups. So if this master's clock is far from the
    // deployment's time, which is derived from the hosts' clocks, the name uses the deployment's time.
    const nowMs = this.#parts.clock.checked(startedAtMs, context.env.now());
    this.#lastMs = nowMs === this.#lastMs ? nowMs + 1 : nowMs;
    const id = backupNameAt(this.#lastMs);
    const target = targetOf(id);
    const progress = { done: 0, total: 1 };
    const { directory } = target;
    const masterId = context.store.replicaId;
    const record: BackupRecord = { id, masterId, directory, startedAtMs, endedAtMs: 0, error: "" };
    const isFull = !mastersOnly && only === undefined;
    // The start of the backup is recorded only after shard 0 is exported. Otherwise that export would list this backup
    // as running, and masters rebuilt from the export would consider the backup interrupted.
    const onMastersSaved = (): void => void (isFull && this.#results.record(record));
    const end = async (outcome: NonNullable<BackupRun["outcome"]>): Promise<BackupResult> => {
      await this.#record(record, isFull, outcome);
      operation.outcome = outcome;
      if ("error" in outcome) throw outcome.error;
      return outcome.result;
    };
    const ended = runBackup(context, { id, mastersOnly, only, stale, target, progress, onMastersSaved }).then(
      (result) => end({ result }),
      (error: unknown) => end({ error }),
    );
    ended.catch(() => {});
    const operation: BackupRun = {
      id,
      directory,
      mastersOnly,
      only: only?.text ?? "",
      progress,
      ended,
      outcome: undefined,
    };
    this.#recent = [...this.#recent, operation].slice(-REMEMBERED);
    return operation;
  }

  /** Resumes the alarms and messages of these shards of a restored keyspace. */
  async resume(shardIds: readonly ShardId[]): Promise<void> {
    using hosts = new BackupHosts(this.#context());
    await resumeRestoredShards(this.#parts.env, shardIds, RESUME_MS, (shardId, attempt) =>
      hosts.resume(shardId, attempt, RESUME_MS / 3),
    );
  }

  /** Asks one of the shard's replicas for a sample of the shard's object keys. */
  async someKeys(shardId: ShardId): Promise<string[]> {
    using hosts = new BackupHosts(this.#context());
    return await hosts.someKeys(shardId, KEYS_MS);
  }

  /**
   * Records the backup results that are still missing from shard 0, such as the failure of a backup whose master has
   * stopped. Also continues unfinished replacements. The leader calls this in each cycle of its loop.
   */
  settle(): void {
    if (this.#parts.store.view().replacements.size > 0) this.replacer.settle();
    const { env } = this.#parts;
    if (env.now() < this.#settleAtMs || (!this.#results.hasPending && this.history.running === undefined)) return;
    this.#settleAtMs = Number.POSITIVE_INFINITY;
    void this.#settle().finally(() => {
      this.#settleAtMs = env.now() + SETTLE_MS;
    });
  }

  async #settle(): Promise<void> {
    await this.#results.propose();
    const { running } = this.history;
    if (running === undefined || running.id === this.running?.id) return;
    const { peers } = this.#parts;
    const maker = peers.others().find(({ replicaId }) => replicaId === running.masterId);
    // A master that has lost the leadership continues its backup. So the new leader asks that master before recording
    // the backup as interrupted. That master is asked even if it is listed as unreachable, because a new leader may not
    // have heard from it yet.
    const answer = maker && (await peers.ask({ ...maker, reachable: true }, MASTER_SERVICE.describeMaster, {}));
    if (answer?.reply?.runningBackupId === running.id || this.#closed.signal.aborted) return;
    if (this.history.running?.id !== running.id) return;
    await this.#record(running, true, { error: `interrupted: master ${running.masterId} has stopped or is cut off` });
  }

  /** Aborts the backup in progress, if any, which then counts as failed. */
  close(): void {
    this.#closed.abort(new OpError("DL_ERR_ABORTED", "the master stops"));
  }

  #context(): BackupContext {
    const parts = this.#parts;
    const first = parts.view();
    if (first === undefined) throw new OpError("DL_ERR_NOT_LEADER", `master ${parts.store.replicaId} does not lead`);
    return { ...parts, view: () => parts.view() ?? first, signal: this.#closed.signal };
  }

  async #record(record: BackupRecord, isFull: boolean, outcome: NonNullable<BackupRun["outcome"]>): Promise<void> {
    const { env, store } = this.#parts;
    const atMs = Math.floor(env.wallClockMs());
    const isComplete = "result" in outcome && outcome.result.failed === 0;
    const { text, isClean } = "result" in outcome ? textOf(outcome.result) : { text: errorText(outcome.error) };
    const made = { severity: isClean === true ? "info" : "warning", event: "backup.made" } as const;
    const event = isComplete ? made : ({ severity: "alert", event: "backup.failed" } as const);
    const where = record.directory || `download ${record.id}`;
    if (isFull) await this.#results.record({ ...record, endedAtMs: atMs, error: isComplete ? "" : text });
    // The backup is valid even if its event cannot be recorded, for example after this master has lost the leadership.
    await store
      .commit({ kind: "appendEvent", ...event, subject: "", text: `${where}: ${text}`, atMs })
      .catch((error: unknown) => env.logger.warn({ error: errorText(error) }, "the event of a backup is not recorded"));
  }
}

function textOf({ failed, entries, warnings }: BackupResult): { readonly text: string; readonly isClean?: boolean } {
  const bad = entries.find(({ error }) => error !== "");
  const note = bad === undefined ? warnings[0] : `shard ${bad.shardId}: ${bad.error}`;
  const counts = `${entries.length - failed} of ${pluralize(entries.length, "shard")}`;
  return note === undefined ? { text: counts, isClean: true } : { text: `${counts}; ${note}` };
}

/**
 * Lists the backups in the `backupDir` of the other masters, so that retention can count and remove them. Each master
 * stores the backups that it makes while it leads, so the newest backups may be on any master. The backups of a master
 * that does not answer are neither counted nor removed.
 */
async function runsElsewhere(peers: MasterPeers, logger: Logger): Promise<PrunableBackup[]> {
  const warn = ({ replicaId }: MasterMemberStatus, error: unknown): void =>
    logger.warn({ master: replicaId, error: errorText(error) }, "old backups stay on a master until the next backup");
  const remove = async (master: MasterMemberStatus, id: string): Promise<boolean> => {
    const { reply, error } = await peers.ask(master, MASTER_SERVICE.removeOwnBackup, { id });
    if (reply === undefined) warn(master, error);
    return reply !== undefined;
  };
  const runs: PrunableBackup[] = [];
  for (const { master, reply, error } of await Promise.all(peers.askEach(MASTER_SERVICE.listOwnBackups, {}))) {
    if (reply === undefined) warn(master, error);
    for (const { directory, mastersOnly, state } of reply?.backups ?? []) {
      const name = path.basename(directory ?? "");
      if (path.dirname(directory ?? "") !== reply?.base || !isBackupName(name) || state === "running") continue;
      const kind = { mastersOnly: mastersOnly === true, complete: state === "complete" };
      runs.push({ name, ...kind, remove: () => remove(master, name) });
    }
  }
  return runs;
}
