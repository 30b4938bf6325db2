/**
 * Tracks the long-running jobs of one replica, such as saving or restoring a snapshot, so that they can be aborted. A
 * job can also pause the updates of the state machine, by taking a "hold".
 *
 * Invariants: `held()` returns a promise as long as a hold exists. That promise resolves when the last hold is
 * released, and never rejects. `abort` resolves only after the job has ended, so that closing can wait for the job.
 */

/** A running task of a replica that can be aborted, such as saving or restoring a snapshot. */
export interface ReplicaJob {
  readonly signal: AbortSignal;
  /** Asks the job to stop and waits until it has ended. The job's result or error goes only to the caller of `run`. */
  abort(): Promise<void>;
}

/** Tracks the running jobs of one replica, and the holds with which jobs pause the state machine's updates. */
export class ReplicaJobs {
  /** Created on first use: most replicas never run a job. */
  #running: Set<ReplicaJob> | undefined;
  #holds = 0;
  #free: PromiseWithRelease | undefined;

  /** Runs `work` as a job. The job's signal aborts when the caller's `signal` aborts, or when the job is aborted. */
  async run<T>(signal: AbortSignal, work: (job: ReplicaJob) => Promise<T>): Promise<T> {
    const controller = new AbortController();
    const forward = (): void => controller.abort(signal.reason);
    if (signal.aborted) forward();
    signal.addEventListener("abort", forward, { once: true });
    const ended = promiseWithRelease();
    const job: ReplicaJob = {
      signal: controller.signal,
      abort: () => {
        controller.abort();
        return ended.promise;
      },
    };
    this.#running ??= new Set();
    this.#running.add(job);
    try {
      return await work(job);
    } finally {
      signal.removeEventListener("abort", forward);
      this.#running?.delete(job);
      ended.release();
    }
  }

  async abortAll(): Promise<void> {
    await Promise.all([...(this.#running ?? [])].map((job) => job.abort()));
  }

  /**
   * Pauses updates of the state machine until the returned function is called. Further calls of that function do
   * nothing.
   */
  hold(): () => void {
    this.#holds += 1;
    this.#free ??= promiseWithRelease();
    let isHeld = true;
    return () => {
      if (!isHeld) return;
      isHeld = false;
      this.#holds -= 1;
      if (this.#holds > 0) return;
      this.#free?.release();
      this.#free = undefined;
    };
  }

  held(): Promise<void> | undefined {
    return this.#free?.promise;
  }
}

interface PromiseWithRelease {
  readonly promise: Promise<void>;
  release(): void;
}

function promiseWithRelease(): PromiseWithRelease {
  let release = (): void => {};
  const promise = new Promise<void>((resolve) => {
    release = resolve;
  });
  return { promise, release: () => release() };
}
