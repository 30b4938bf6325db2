/**
 * Scheduled tasks of the leading master: backups, state comparisons, and windows for balancing. All masters have the
 * same schedule, but only the leader acts. The expressions are evaluated by node-cron, in local time.
 */
import cron, { type ScheduledTask } from "node-cron";
import type { Env } from "../../shared/env/env.js";
import { errorText, OpError } from "../../shared/errors.js";
import type { BackupOptions } from "./backup.js";
import type { Master } from "./master.js";

export interface ScheduleOptions {
  /** Undefined: no scheduled backups. */
  readonly backup: (BackupOptions & { readonly expression: string }) | undefined;
  /** Undefined: balancing is always allowed. */
  readonly balance: { readonly expression: string; readonly lengthMs: number } | undefined;
  /** Schedule of state comparisons; undefined: only on request. */
  readonly scrub: string | undefined;
}

/**
 * Maximum delay of a run: a process that was busy or suspended at the scheduled time still makes its nightly backup.
 */
const LATE_MS_MAX = 3_600_000;
/** Two expressions may fire at the same time. Runs within this interval count as one. */
const SAME_RUN_MS = 500;

/** Checks the settings that contain schedules. Throws DL_ERR_INVALID_CONFIG. */
export function checkSchedules(settings: Readonly<Record<string, unknown>>): void {
  for (const name of ["backupSchedule", "scrubSchedule", "balanceWindow"]) {
    const expression = settings[name];
    if (typeof expression === "string") checkExpression(name, expression);
  }
}

/**
 * In cron(5), if both day of month and day of week are given, one match is enough. node-cron requires both, so such an
 * expression is split into two.
 */
export function expressionsOf(expression: string): readonly string[] {
  const fields = expression.trim().split(/\s+/);
  const dayOfMonth = fields.length - 3;
  const dayOfWeek = fields.length - 1;
  const isGiven = (at: number): boolean => !/^[*?]/.test(fields[at] ?? "*");
  if (fields.length < 5 || !isGiven(dayOfMonth) || !isGiven(dayOfWeek)) return [expression];
  const without = (at: number): string => fields.map((field, i) => (i === at ? "*" : field)).join(" ");
  return [without(dayOfWeek), without(dayOfMonth)];
}

/** Throws DL_ERR_INVALID_CONFIG. */
export function checkExpression(name: string, expression: string): void {
  if (cron.validate(expression)) return;
  const what = `${name} is ${JSON.stringify(expression)}, expected a cron expression such as "0 3 * * *"`;
  throw new OpError("DL_ERR_INVALID_CONFIG", what);
}

export class Schedules {
  readonly #env: Env;
  readonly #tasks: ScheduledTask[] = [];
  #running: Promise<unknown> = Promise.resolve();

  constructor(env: Env, master: Master, { backup, balance, scrub }: ScheduleOptions) {
    this.#env = env;
    if (backup !== undefined) {
      checkExpression("backupSchedule", backup.expression);
      const task = (): Promise<void> => {
        const run = this.#backup(env, master, backup);
        this.#running = run;
        return run;
      };
      this.#schedule("backup", backup.expression, task);
    }
    if (balance !== undefined) {
      checkExpression("balanceWindow", balance.expression);
      // No balancing until the first window starts.
      master.setBalanceWindow(0);
      const open = (): void => master.setBalanceWindow(env.wallClockMs() + balance.lengthMs);
      this.#schedule("balance", balance.expression, open);
    }
    if (scrub !== undefined) {
      checkExpression("scrubSchedule", scrub);
      this.#schedule("scrub", scrub, () => beginScrub(env, master));
    }
  }

  #schedule(name: string, expression: string, task: () => unknown): void {
    let lastMs = Number.NEGATIVE_INFINITY;
    const once = async (): Promise<void> => {
      const nowMs = this.#env.now();
      if (nowMs - lastMs < SAME_RUN_MS) return;
      lastMs = nowMs;
      await task();
    };
    const options = { name, noOverlap: true, missedExecutionTolerance: LATE_MS_MAX };
    for (const one of expressionsOf(expression)) this.#tasks.push(cron.schedule(one, once, options));
  }

  /** Waits for a running backup. */
  async close(): Promise<void> {
    await Promise.all(this.#tasks.map((task) => task.destroy()));
    await this.#running;
  }

  async #backup(env: Env, master: Master, backupOptions: BackupOptions): Promise<void> {
    if (master.loop.fence === undefined) return;
    try {
      const { failed, directory, warnings } = await master.backup(backupOptions);
      const level = failed === 0 ? "info" : "error";
      env.logger[level]({ directory, failed }, failed === 0 ? "backup made" : "backup has gaps: see its backup.json");
      for (const warning of warnings) env.logger.warn({ directory, warning }, "a backup may not be consistent");
    } catch (error) {
      env.logger.error({ error: errorText(error) }, "no backup was made");
    }
  }
}

function beginScrub(env: Env, master: Master): void {
  if (master.loop.fence === undefined) return;
  try {
    master.scrubber.begin([], "by schedule");
  } catch (error) {
    env.logger.warn({ error: errorText(error) }, "states of replicas are not compared");
  }
}
