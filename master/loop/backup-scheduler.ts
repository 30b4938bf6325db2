/**
 * Starts the scheduled backups on the leading master. Shard 0 records the time up to which all scheduled backups are
 * done, so a new leader catches up on a backup that was due while no master led. Below feature level 4, shard 0 cannot
 * record that time, and a master knows only what happened in its own term.
 *
 * Invariants: one backup makes up for any number of missed backups. If the master exits during a backup, the backup is
 * retried once but not repeatedly, because the backup itself may be crashing the masters.
 */

import type { Env } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import type { BackupOptions } from "../backup/index.js";
import type { BackupScheduleProgress } from "../db/index.js";
import { CurrentReports } from "../detect/index.js";
import type { PlanView } from "../plan/index.js";
import { nextCronTime } from "./cron.js";
import type { Master } from "./master.js";

/**
 * Before a new leading master makes a missed backup, it waits for every shard to have a leader, because hosts may start
 * later than the masters. After this long, it makes the backup anyway.
 */
const SHARDS_WAIT_MS = 600_000;
/** If the recorded `doneUntilMs` is further in the future than this, it came from a wrong clock and is reset. */
const CLOCKS_DIFFER_MS = 300_000;

/** The options of the scheduled backups, with the cron expression that says when they are due. */
export type ScheduledBackupOptions = BackupOptions & { readonly expression: string };

/** Starts the scheduled backups on the leading master, and makes up for missed ones. */
export class BackupScheduler {
  readonly #env: Env;
  readonly #master: Master;
  readonly #options: ScheduledBackupOptions;
  /** The last time at which this master did not lead. */
  #followedAtMs: number;
  /**
   * The time up to which this master has made the scheduled backups in its term. Shard 0 may not have recorded this
   * time yet.
   */
  #doneUntilMs = 0;
  #next = { afterMs: -1, atMs: 0 };
  #working: Promise<void> | undefined;

  constructor(env: Env, master: Master, options: ScheduledBackupOptions) {
    this.#env = env;
    this.#master = master;
    this.#options = options;
    this.#followedAtMs = this.#nowMs();
  }

  get expression(): string {
    return this.#options.expression;
  }

  /**
   * The scheduled time of the earliest backup that has not ended. The time is in the past if that backup is running or
   * was missed.
   */
  get dueAtMs(): number {
    const afterMs = this.#record().doneUntilMs;
    if (afterMs !== this.#next.afterMs) this.#next = { afterMs, atMs: nextCronTime(this.expression, afterMs) };
    return this.#next.atMs;
  }

  /** Starts a backup if one is due. Resolves when the backup has ended, and never rejects. */
  poll(): Promise<void> {
    if (this.#master.loop.fence === undefined) {
      this.#followedAtMs = this.#nowMs();
      this.#doneUntilMs = 0;
      return this.ended();
    }
    this.#working ??= this.#work()
      .catch((error: unknown) => {
        this.#env.logger.warn({ error: errorText(error) }, "the schedule of backups is not recorded; retrying");
      })
      .finally(() => {
        this.#working = undefined;
      });
    return this.#working;
  }

  /** Resolves when no scheduled backup runs. */
  async ended(): Promise<void> {
    await this.#working;
  }

  #nowMs(): number {
    return Math.floor(this.#env.wallClockMs());
  }

  #record(): BackupScheduleProgress {
    const { schedule } = this.#master.store.view().backups;
    const own = this.#doneUntilMs || (schedule.doneUntilMs === 0 ? this.#followedAtMs : 0);
    return own > schedule.doneUntilMs ? { doneUntilMs: own, isBegun: false } : schedule;
  }

  async #save(schedule: BackupScheduleProgress): Promise<void> {
    await this.#master.store.commit({ kind: "setBackupSchedule", schedule });
  }

  #finish(doneUntilMs: number): Promise<void> {
    this.#doneUntilMs = doneUntilMs;
    return this.#save({ doneUntilMs, isBegun: false });
  }

  async #work(): Promise<void> {
    const { backups, loop, store } = this.#master;
    const nowMs = this.#nowMs();
    this.#followedAtMs = Math.min(this.#followedAtMs, nowMs);
    const view = loop.view();
    if (view === undefined || view.db.deploymentId === 0) return;
    const { doneUntilMs, isBegun } = this.#record();
    if (doneUntilMs > nowMs + CLOCKS_DIFFER_MS) return await this.#finish(nowMs);
    if (doneUntilMs !== store.view().backups.schedule.doneUntilMs) await this.#finish(doneUntilMs);
    const { dueAtMs } = this;
    if (nowMs < dueAtMs || backups.isBusy) return;
    // A previous leader completed the due backup, but did not record that in the schedule.
    if (isBegun && (backups.history.lastComplete?.startedAtMs ?? 0) >= dueAtMs) return await this.#finish(nowMs);
    const isMissed = nextCronTime(this.expression, Math.max(doneUntilMs, this.#followedAtMs)) > nowMs;
    if (isMissed && !this.#canMakeUp(view, nowMs)) return;
    await this.#save(isBegun ? { doneUntilMs: nowMs, isBegun: false } : { doneUntilMs, isBegun: true });
    if (isMissed) this.#env.logger.info({ dueAtMs }, "a scheduled backup was missed, and is made now");
    // An operator may have started a backup while `#save` was running. The scheduled backup cannot start then, so undo
    // that save. A later poll starts the scheduled backup once the operator's backup has ended.
    if (backups.isBusy) return await this.#save({ doneUntilMs, isBegun });
    await this.#backUp();
    const endMs = this.#nowMs();
    if (nextCronTime(this.expression, nowMs) <= endMs) {
      this.#env.logger.warn({ tookMs: endMs - nowMs }, "a scheduled backup is skipped, because the last one still ran");
    }
    // Record the backup as done only if this master still leads (it has a `fence`). If the leadership was lost, that
    // may have made the backup fail, so the next leader decides whether to repeat the backup.
    if (loop.fence !== undefined) await this.#finish(endMs);
  }

  /**
   * True if a missed backup may be made now.
   *
   * If shard 0 was rebuilt from a surviving master or from a backup, the missed backup must wait until an operator has
   * confirmed the rebuilt state. There are two reasons. First, the masters may not know all shards yet. Second, a new
   * backup makes retention delete old ones, which could include a backup that is being restored.
   *
   * In all other cases the backup waits until every shard has a leader, for at most `SHARDS_WAIT_MS`.
   */
  #canMakeUp({ db, reports, detector, masterLineage }: PlanView, nowMs: number): boolean {
    if (masterLineage > db.confirmedLineage) return false;
    const current = new CurrentReports({ detector, reports });
    const isLed = (shardId: number): boolean => current.replicasOf(shardId).some(({ info }) => info?.isLeader);
    const isWhole = [...db.shards.values()].every(({ shardId, tombstone }) => tombstone || isLed(shardId));
    return isWhole || nowMs - this.#followedAtMs >= SHARDS_WAIT_MS;
  }

  async #backUp(): Promise<void> {
    const { logger } = this.#env;
    try {
      const { failed, directory, warnings } = await this.#master.backup({ ...this.#options, isBackupDir: true });
      const level = failed === 0 ? "info" : "error";
      logger[level]({ directory, failed }, failed === 0 ? "backup made" : "backup has gaps: see its backup.json");
      for (const warning of warnings) logger.warn({ directory, warning }, "a backup may not be consistent");
    } catch (error) {
      logger.error({ error: errorText(error) }, "no backup was made");
    }
  }
}
