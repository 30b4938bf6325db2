/**
 * A job queue with retries. A worker takes a job for a limited time. If it reports a failure, or nothing, the job is
 * offered again, and set aside after three attempts.
 *
 * A state has at most 1 MiB and an answer 64 KiB. The queue stays well below both, because a queue whose `take` or
 * alarm fails at a limit could never be emptied.
 */
import { type CommandContext, defineObject, Refusal } from "drumline/objects";

const ATTEMPTS = 3;
const BACKOFF_MS = 500;
const JOBS_MAX = 1000;
/** Characters of one job and of all jobs. A character takes up to three bytes. */
const JOB_CHARS_MAX = 10_000;
const QUEUE_CHARS_MAX = 250_000;
/** The queue remembers the beginnings of the last failed jobs. */
const FAILED_MAX = 50;
const FAILED_CHARS_MAX = 200;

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
      if (text.length > JOB_CHARS_MAX) throw new Refusal("too large", { charsMax: JOB_CHARS_MAX });
      const chars = state.jobs.reduce((sum, job) => sum + job.text.length, text.length);
      if (state.jobs.length >= JOBS_MAX || chars > QUEUE_CHARS_MAX) throw new Refusal("full");
      state.lastId += 1;
      state.jobs.push({ id: state.lastId, text, attempts: 0, hiddenUntil: 0 });
    },
    take(context, forMs) {
      if (forMs <= 0) throw new Refusal("no duration");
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
    state.failed.push(...failed.map(({ text }) => text.slice(0, FAILED_CHARS_MAX)));
    state.failed.splice(0, state.failed.length - FAILED_MAX);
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
