/**
 * Long jobs of one replica (save, restore), which can be aborted, and the holds that stop updates of the machine
 * meanwhile.
 *
 * Invariants: `held()` returns a promise as long as a hold exists; it resolves, never rejects, when the last hold is
 * released. `abort` resolves only after the job has ended, so that close can wait for it.
 */

export interface Job {
  readonly signal: AbortSignal;
  /** Asks the job to stop and waits until it has ended. Only the caller of `run` gets its result or error. */
  abort(): Promise<void>;
}

export class Jobs {
  /** Created on first use: most replicas never run a job. */
  #running: Set<Job> | undefined;
  #holds = 0;
  #free: PromiseWithRelease | undefined;

  /** Runs `work` with a signal that aborts with the caller's signal or when the job is aborted. */
  async run<T>(signal: AbortSignal, work: (job: Job) => Promise<T>): Promise<T> {
    const controller = new AbortController();
    const forward = (): void => controller.abort(signal.reason);
    if (signal.aborted) forward();
    signal.addEventListener("abort", forward, { once: true });
    const ended = promiseWithRelease();
    const job: Job = {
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

  /** Takes a hold. The returned function releases it; further calls of it do nothing. */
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
