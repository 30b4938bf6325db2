/**
 * Scheduled tasks of the leading master: backups, state comparisons, and windows for balancing. All masters have the
 * same schedule, but only the leader acts. The wall clock is polled, because a timer notices neither a step of the
 * clock nor the time in which a machine is suspended.
 */
import type { Env, TimerHandle } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import { BackupScheduler, type ScheduledBackupOptions } from "./backup-scheduler.js";
import { checkCronExpression, nextCronTime } from "./cron.js";
import type { Master } from "./master.js";

export interface ScheduledJobRunnerOptions {
  /** If undefined, no backups are scheduled. */
  readonly backup: ScheduledBackupOptions | undefined;
  /** If undefined, balancing is always allowed. */
  readonly balance: { readonly expression: string; readonly lengthMs: number } | undefined;
  /** The schedule of scrubs (comparisons of the replicas' states). If undefined, scrubs run only on request. */
  readonly scrub: string | undefined;
}

/** Interval of polling the clock: half of the shortest period that a cron expression can have. */
const POLL_MS = 500;
/**
 * A scheduled scrub or balance window (a period in which balancing is allowed) is skipped if it is overdue by more than
 * this. Running it late would add load at a time that nobody has chosen.
 */
const LATE_MS_MAX = 3_600_000;

/** Checks the settings that contain schedules. Throws DL_ERR_INVALID_CONFIG. */
export function checkSchedules(settings: Readonly<Record<string, unknown>>): void {
  for (const name of ["backupSchedule", "scrubSchedule", "balanceWindow"]) {
    const expression = settings[name];
    if (typeof expression === "string") checkCronExpression(name, expression);
  }
}

/** Runs a master's scheduled tasks: backups, scrubs, and the opening of the time windows for balancing. */
export class ScheduledJobRunner {
  readonly #backups: BackupScheduler | undefined;
  readonly #timer: TimerHandle | undefined;

  constructor(env: Env, master: Master, { backup, balance, scrub }: ScheduledJobRunnerOptions) {
    checkSchedules({ backupSchedule: backup?.expression, balanceWindow: balance?.expression, scrubSchedule: scrub });
    const polls: (() => void)[] = [];
    if (backup !== undefined) {
      const backups = new BackupScheduler(env, master, backup);
      this.#backups = backups;
      master.backups.schedule = backups;
      polls.push(() => void backups.poll());
    }
    if (balance !== undefined) {
      master.setBalanceWindow(endOfWindow(balance.expression, balance.lengthMs, env.wallClockMs()));
      const open = (): void => master.setBalanceWindow(env.wallClockMs() + balance.lengthMs);
      polls.push(pollerOf(env, "balanceWindow", balance.expression, open));
    }
    if (scrub !== undefined) polls.push(pollerOf(env, "scrubSchedule", scrub, () => beginScrub(env, master)));
    if (polls.length === 0) return;
    this.#timer = env.timers.every(POLL_MS, () => {
      for (const poll of polls) poll();
    });
  }

  /** Stops all schedules, and waits for a scheduled backup that is still running. */
  async close(): Promise<void> {
    this.#timer?.cancel();
    await this.#backups?.ended();
  }
}

/** Returns the end of the balance window that contains `nowMs`, or 0 if no window contains it. */
function endOfWindow(expression: string, lengthMs: number, nowMs: number): number {
  let startMs = nextCronTime(expression, nowMs - lengthMs);
  if (startMs > nowMs) return 0;
  // Windows may overlap. A binary search finds the latest start without visiting every window.
  for (let stepMs = lengthMs / 2; stepMs >= POLL_MS; stepMs /= 2) {
    const laterMs = nextCronTime(expression, startMs + stepMs);
    if (laterMs <= nowMs) startMs = laterMs;
  }
  return startMs + lengthMs;
}

/**
 * Returns a poll function. Each call runs the task once if any of the task's scheduled times has passed since the
 * previous call.
 */
function pollerOf(env: Env, schedule: string, expression: string, task: () => void): () => void {
  let fromMs = env.wallClockMs();
  let dueAtMs = nextCronTime(expression, fromMs);
  return () => {
    const nowMs = env.wallClockMs();
    const isSetBack = nowMs < fromMs - LATE_MS_MAX;
    if (nowMs < dueAtMs && !isSetBack) return;
    if (nextCronTime(expression, Math.max(fromMs, nowMs - LATE_MS_MAX)) <= nowMs) task();
    else if (!isSetBack) env.logger.warn({ schedule, dueAtMs }, "a scheduled time is skipped: it is over an hour ago");
    fromMs = nowMs;
    dueAtMs = nextCronTime(expression, nowMs);
  };
}

function beginScrub(env: Env, master: Master): void {
  if (master.loop.fence === undefined) return;
  try {
    master.scrubber.begin([], "by schedule");
  } catch (error) {
    env.logger.warn({ error: errorText(error) }, "states of replicas are not compared");
  }
}
