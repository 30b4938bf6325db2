/** Runs a background job of a replica when it is woken or due, never twice at the same time. */

import type { TimerHandle } from "../../../shared/env/env.js";
import { errorText } from "../../../shared/errors.js";
import { backoffMs } from "../../../shared/retries/backoff.js";
import type { ReplicaPort } from "../ports/replica-port.js";

/** The delay after the first failure. It doubles with each further failure. */
const BACKOFF_MS = 50;
const BACKOFF_MAX_MS = 1_000;
/** Only one in this many consecutive failures is logged, because a few failures during an election are normal. */
const FAILURES_PER_LINE = 30;

/** One run of a job. Resolves to the milliseconds until the next run, or to undefined to wait for `wake`. */
type Job = () => Promise<number | undefined>;

/** A recurring job of a replica. It runs when it is woken or due, and is retried with a backoff if it fails. */
export class BackgroundJob {
  readonly #replica: Pick<ReplicaPort, "env" | "shardId">;
  readonly #problem: string;
  readonly #job: Job;
  #state: "idle" | "due" | "running" | "woken" | "stopped" = "idle";
  #timer: TimerHandle | undefined;
  #failures = 0;

  /** `problem` is logged while the job keeps failing. */
  constructor(replica: Pick<ReplicaPort, "env" | "shardId">, problem: string, job: Job) {
    this.#replica = replica;
    this.#problem = problem;
    this.#job = job;
  }

  /** Runs the job soon. If the job is running or in a backoff, the next run waits until that has ended. */
  wake(): void {
    if (this.#state === "running") this.#state = "woken";
    if (this.#state !== "idle") return;
    this.#state = "due";
    this.#timer?.cancel();
    this.#timer = this.#replica.env.timers.soon(this.#run);
  }

  stop(): void {
    this.#state = "stopped";
    this.#timer?.cancel();
  }

  readonly #run = (): void => {
    if (this.#state === "stopped") return;
    this.#state = "running";
    this.#job().then(this.#onDone, this.#onFailure);
  };

  readonly #onDone = (delayMs: number | undefined): void => {
    if (this.#state === "stopped") return;
    const isDue = this.#state === "woken" || delayMs === 0;
    this.#state = "idle";
    this.#failures = 0;
    if (isDue) this.wake();
    else if (delayMs !== undefined) this.#timer = this.#replica.env.timers.after(delayMs, this.#run);
  };

  readonly #onFailure = (error: unknown): void => {
    if (this.#state === "stopped") return;
    const { env, shardId } = this.#replica;
    this.#state = "due";
    this.#timer = env.timers.after(backoffMs(BACKOFF_MS, BACKOFF_MAX_MS, this.#failures), this.#run);
    this.#failures += 1;
    if (this.#failures % FAILURES_PER_LINE === 0) env.logger.warn({ shardId, error: errorText(error) }, this.#problem);
  };
}
