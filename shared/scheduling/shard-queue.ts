/**
 * A queue that holds one kind of application job for one shard, such as the shard's queries. Jobs run in order, in the
 * time slices that the host grants (call-scheduler.ts). A job that cannot run before its deadline is rejected
 * (load-shedder.ts).
 *
 * Invariants:
 * - Each call of a job either runs or is rejected, never both.
 * - A job runs in the asynchronous context of the code that added it, so one caller's context never reaches another
 *   caller.
 */
import { AsyncResource } from "node:async_hooks";
import { OpError } from "../errors.js";
import { LIMITS } from "../limits.js";
import type { ShardId, TimeMs } from "../types/ids.js";
import type { CallScheduler, TimeSlicedJobQueue } from "./call-scheduler.js";
import { LoadShedder } from "./load-shedder.js";

/** How often the queue checks the deadlines and abort signals of the jobs that wait behind the first job. */
const SWEEP_MS = 50;

/** The deadline and the abort signal of a job in a `ShardQueue`. */
export interface JobDeadline {
  readonly deadlineMs: TimeMs;
  /**
   * The caller's whole timeout. To decide whether it is too overloaded to accept the job, the queue compares the
   * expected wait with this value. Default: the time until the deadline.
   *
   * The whole timeout can be much longer than that default. For example, a read may have spent most of its timeout
   * waiting for its read index, and must not be mistaken for a call with a short timeout.
   */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal | undefined;
  /** If true, the deadline only decides whether the job is accepted. An accepted job waits for as long as it takes. */
  readonly isAdmissionOnly?: boolean;
}

/** One call, or a batch of calls, that runs application code in a `ShardQueue`. */
export interface ShardQueueJob {
  /** The job's deadline and abort signal. Undefined if the job must never be rejected. */
  readonly limit: JobDeadline | undefined;
  /** The number of calls in this job that have not run yet. */
  readonly left: number;
  /**
   * Runs at least one call, and keeps running calls until `endMs`. If this method returns a promise, the queue pauses
   * until the promise resolves.
   */
  run(endMs: TimeMs): Promise<unknown> | undefined;
  /** Fails the calls that have not run. */
  reject(error: OpError): void;
}

/**
 * The memory gate: a function that delays a query until there is memory for the query's answer. It runs the query by
 * calling `find`. Usually no delay is needed, and it calls `find` synchronously. If it rejects the query, it never
 * calls `find`.
 */
export type QueryMemoryLimiter = <T>(find: () => T | Promise<T>) => Promise<T>;

interface Entry {
  readonly job: ShardQueueJob;
  readonly sinceMs: TimeMs;
  readonly context: AsyncResource;
  /** The number of this job's calls that are counted in the queue's `#calls`. 0 once the job has ended. */
  calls: number;
  next: Entry | undefined;
}

/** Runs one shard's jobs of one kind in order, within the host's time budgets, and rejects those that are too late. */
export class ShardQueue implements TimeSlicedJobQueue {
  readonly shardId: ShardId;
  spentMs = 0;
  rank = 0;
  readonly #slices: CallScheduler;
  /** Measures waiting times and decides on rejections. Created when the first job has to wait. */
  #wait: LoadShedder | undefined;
  #first: Entry | undefined;
  #last: Entry | undefined;
  #calls = 0;
  #isPaused = false;
  #sweptMs: TimeMs = 0;

  constructor(slices: CallScheduler, shardId: ShardId) {
    this.#slices = slices;
    this.shardId = shardId;
  }

  /**
   * True if a new job would run immediately. The caller may then run its code directly, without a job, and report the
   * time taken with `charge`.
   */
  get isFree(): boolean {
    return this.#first === undefined && !this.#isPaused && this.#slices.hasTime(this);
  }

  charge(tookMs: number): void {
    this.#slices.charge(this, tookMs);
  }

  add(job: ShardQueueJob): void {
    const nowMs = this.#slices.now();
    if (this.isFree) {
      try {
        this.#pauseUntil(job.run(this.#slices.begin(nowMs)));
      } finally {
        this.#slices.end(this, nowMs);
      }
      if (job.left > 0) this.#append(job, nowMs);
      return;
    }
    const rejection = this.#checkArrival(job, nowMs);
    if (rejection === undefined) this.#append(job, nowMs);
    else job.reject(rejection);
  }

  /** Adds a job that the queue never rejects. Use it for code that has no deadline, or enforces its deadline itself. */
  run(work: (endMs: TimeMs) => void): void {
    this.add(new PlainJob(work));
  }

  /**
   * Queues the query `find`, and resolves with its result. Only the synchronous part of the query counts against the
   * time budget, and later jobs do not wait for its asynchronous part.
   */
  call<T>(find: () => T | Promise<T>, limit?: JobDeadline, gate: QueryMemoryLimiter = withoutGate): Promise<T> {
    return new Promise((resolve, reject) => {
      const run = (): Promise<unknown> | undefined => {
        let hasRun = false;
        let onRun = ignore;
        job.left = 0;
        const answered = gate(() => {
          hasRun = true;
          onRun();
          return find();
        }).then(resolve, reject);
        if (hasRun) return undefined;
        // The memory gate has delayed the query until there is memory for its answer, so pause the queue until this
        // query has run. Otherwise all queued queries would pile up at the gate, and later run outside the time budget.
        return new Promise<void>((resume) => {
          onRun = resume;
          void answered.then(resume);
        });
      };
      const job = { limit, left: 1, run, reject };
      this.add(job);
    });
  }

  resume(): void {
    if (this.#isPaused) return;
    const startMs = this.#slices.now();
    const endMs = this.#slices.begin(startMs);
    try {
      if (startMs - this.#sweptMs >= SWEEP_MS) this.#sweep(startMs);
      for (let nowMs = startMs; this.#first !== undefined && nowMs < endMs && !this.#isPaused;) {
        this.#runFirst(this.#first, nowMs, endMs);
        nowMs = this.#slices.now();
      }
    } finally {
      this.#slices.end(this, startMs);
      if (this.#first !== undefined) this.#slices.wait(this);
      else {
        this.#last = undefined;
        this.#wait?.reset(startMs);
      }
    }
  }

  #checkArrival({ limit, left }: ShardQueueJob, nowMs: TimeMs): OpError | undefined {
    if (limit === undefined || this.#wait === undefined) return undefined;
    const timeoutMs = limit.timeoutMs ?? limit.deadlineMs - nowMs;
    const isFull = this.#calls >= LIMITS.pendingRequestsMax;
    return isFull || this.#wait.exceeds(this.#calls, timeoutMs, nowMs)
      ? this.#wait.reject(left, timeoutMs, nowMs)
      : undefined;
  }

  #append(job: ShardQueueJob, sinceMs: TimeMs): void {
    const entry = { job, sinceMs, context: new AsyncResource("DrumlineCall"), calls: job.left, next: undefined };
    this.#calls += entry.calls;
    this.#wait ??= new LoadShedder(this.#slices.meter, this.shardId);
    if (this.#first !== undefined && this.#last !== undefined) this.#last.next = entry;
    else {
      this.#first = entry;
      this.#slices.wait(this);
    }
    this.#last = entry;
  }

  #runFirst(entry: Entry, nowMs: TimeMs, endMs: TimeMs): void {
    const { job } = entry;
    this.#rejectIfLate(entry, nowMs);
    if (entry.calls > 0) {
      // The job may have finished during a pause.
      if (job.left > 0) this.#pauseUntil(entry.context.runInAsyncScope(job.run, job, endMs));
      this.#wait?.onServed(entry.calls - job.left, nowMs - entry.sinceMs, nowMs);
      this.#calls -= entry.calls - job.left;
      entry.calls = job.left;
    }
    if (entry.calls === 0) this.#first = entry.next;
  }

  #sweep(nowMs: TimeMs): void {
    this.#sweptMs = nowMs;
    for (let entry = this.#first; entry !== undefined; entry = entry.next) this.#rejectIfLate(entry, nowMs);
  }

  #rejectIfLate(entry: Entry, nowMs: TimeMs): void {
    const { job, sinceMs, calls } = entry;
    if (job.limit === undefined || calls === 0 || job.left === 0) return;
    const { deadlineMs, signal, isAdmissionOnly } = job.limit;
    if (signal?.aborted === true) job.reject(new OpError("DL_ERR_ABORTED"));
    else if (isAdmissionOnly !== true && this.#wait?.isTooLate(sinceMs, deadlineMs, nowMs) === true) {
      job.reject(this.#wait.reject(job.left, deadlineMs - sinceMs, nowMs));
    } else return;
    this.#calls -= calls;
    entry.calls = 0;
  }

  #pauseUntil(resumed: Promise<unknown> | undefined): void {
    if (resumed === undefined) return;
    this.#isPaused = true;
    void resumed.then(() => {
      this.#isPaused = false;
      if (this.#first === undefined) return;
      if (this.#slices.hasTime(this)) this.resume();
      else this.#slices.wait(this);
    });
  }
}

class PlainJob implements ShardQueueJob {
  readonly limit = undefined;
  left = 1;
  readonly #work: (endMs: TimeMs) => void;

  constructor(work: (endMs: TimeMs) => void) {
    this.#work = work;
  }

  run(endMs: TimeMs): undefined {
    this.left = 0;
    this.#work(endMs);
  }

  reject(): void {}
}

const withoutGate: QueryMemoryLimiter = async (find) => find();

function ignore(): void {}
