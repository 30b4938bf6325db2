/**
 * A cron schedule in UTC, which starts its job as an effect whenever it is due. Runs that are missed while the shard has
 * no leader happen afterwards.
 */
import { collection, defineObject, Refusal } from "drumline/objects";
import cron from "node-cron";

const RUNS_KEPT = 100;

export const Schedule = defineObject("schedule", {
  initial: () => ({ expression: "", dueMs: 0 }),
  collections: { runs: collection<{ dueMs: number; report: string }, number>({ follow: true }) },
  args: { start: [String], stop: [] },
  commands: {
    start({ state, now, wakeAt }, expression) {
      if (!cron.validate(expression)) throw new Refusal("no cron expression");
      state.expression = expression;
      state.dueMs = nextCandidate(expression, now);
      wakeAt(state.dueMs);
    },
    stop: ({ remove }) => remove(),
  },
  effects: {
    job: {
      // A real job would call another service here.
      run: async ({ key }, dueMs: number) => `the ${key} of ${new Date(dueMs).toISOString()}`,
      done({ collections: { runs } }, report, dueMs) {
        runs.delete(runs.append({ dueMs, report }) - RUNS_KEPT);
      },
    },
  },
  alarm({ state, start, wakeAt }) {
    const due = new Date(state.dueMs);
    const task = cron.createTask(state.expression, () => {}, { timezone: "UTC" });
    if (task.match(due)) start("job", state.dueMs);
    void task.destroy();
    state.dueMs = nextCandidate(state.expression, state.dueMs);
    wakeAt(state.dueMs);
  },
});

/**
 * The next time whose hour, minute and second match; `alarm` checks the date. node-cron is of no use here, because it
 * computes the next run only from the machine's clock.
 */
function nextCandidate(expression: string, afterMs: number): number {
  const { second, minute, hour } = cron.parse(expression);
  for (let s = Math.floor(afterMs / 1000) + 1; ; s++) {
    const fits = hour.includes(Math.floor(s / 3600) % 24) && minute.includes(Math.floor(s / 60) % 60);
    if (fits && second.includes(s % 60)) return s * 1000;
  }
}
