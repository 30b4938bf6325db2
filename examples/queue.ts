/**
 * A job queue with retries. A worker takes a job for a limited time. If it reports a failure, or nothing, the job is
 * offered again, and set aside after three attempts.
 */
import { type CommandContext, defineObject } from "drumline/objects";

const ATTEMPTS = 3;
const BACKOFF_MS = 500;

interface Job {
  readonly id: number;
  readonly text: string;
  attempts: number;
  /** No worker gets the job before this time; 0 = it is ready. */
  hiddenUntil: number;
}

interface State {
  lastId: number;
  jobs: Job[];
  failed: string[];
}

export const Queue = defineObject("queue", {
  initial: (): State => ({ lastId: 0, jobs: [], failed: [] }),
  args: { add: [String], take: [Number], done: [Number], fail: [Number, Number] },
  commands: {
    add({ state }, text) {
      state.lastId += 1;
      state.jobs.push({ id: state.lastId, text, attempts: 0, hiddenUntil: 0 });
    },
    take(context, forMs) {
      const job = context.state.jobs.find(({ hiddenUntil }) => hiddenUntil === 0);
      if (job === undefined) return undefined;
      job.attempts += 1;
      job.hiddenUntil = context.now + forMs;
      setAlarm(context);
      return job;
    },
    done({ state }, id) {
      state.jobs = state.jobs.filter((job) => job.id !== id);
    },
    /** `attempt` must match, so that a late worker cannot fail the attempt of another worker. */
    fail(context, id, attempt) {
      const job = context.state.jobs.find((one) => one.id === id && one.attempts === attempt);
      if (job !== undefined) job.hiddenUntil = context.now + BACKOFF_MS * 2 ** (attempt - 1);
      setAlarm(context);
    },
  },
  alarm(context) {
    const { state, now } = context;
    for (const job of state.jobs) if (job.hiddenUntil <= now) job.hiddenUntil = 0;
    const failed = state.jobs.filter((job) => job.hiddenUntil === 0 && job.attempts >= ATTEMPTS);
    state.failed.push(...failed.map(({ text }) => text));
    state.jobs = state.jobs.filter((job) => !failed.includes(job));
    setAlarm(context);
  },
  queries: {
    /** For workers to watch: it changes whenever there is something new to take. */
    next: ({ state }) => state.jobs.find(({ hiddenUntil }) => hiddenUntil === 0),
    summary: ({ state }) => ({ open: state.jobs.length, failed: state.failed }),
  },
});

function setAlarm({ state, wakeAt }: CommandContext<State>): void {
  const times = state.jobs.map(({ hiddenUntil }) => hiddenUntil).filter((time) => time > 0);
  wakeAt(times.length === 0 ? undefined : Math.min(...times));
}
