/**
 * Limits how many snapshots a host sends at a time, and queues the other transfers.
 *
 * The transport has such a limit too, but it rejects the excess transfers, and Raft retries them only after an election
 * timeout. So without this queue, when hundreds of small shards are repaired together, most of their transfers would
 * fail and then wait for that timeout.
 */
import { pause, type Timers } from "../../../shared/env/env.js";
import { isOpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";

/**
 * After waiting this long, a transfer starts without a slot, and the transport may accept or reject it. The wait is
 * limited because the slots may be occupied by state machines that hang before they send anything.
 */
const WAIT_MS_MAX = 10_000;
/**
 * After a receiver reports that it is busy, the slot stays unused for this long. Otherwise all queued transfers to that
 * receiver would fail in quick succession.
 */
const BUSY_PAUSE_MS = 100;

/** A semaphore that limits how many snapshots a host sends at a time. */
export class SendSlots {
  readonly #timers: Pick<Timers, "after">;
  /** The transfers that wait for a slot, in order of arrival. Aborting a transfer's controller ends its wait. */
  readonly #waiting = new Set<AbortController>();
  #free: number = LIMITS.snapshotStreamsOutMax;

  constructor(timers: Pick<Timers, "after">) {
    this.#timers = timers;
  }

  /** Calls `send` when a slot is free. Rejects without calling it if `signal` is aborted during the wait. */
  async run(send: () => Promise<void>, signal: AbortSignal): Promise<void> {
    const isFree = this.#free > 0;
    if (isFree) this.#free -= 1;
    const hasSlot = isFree || (await this.#awaitSlot(signal));
    try {
      if (!isFree) signal.throwIfAborted();
      await send();
    } catch (error) {
      if (isSystemBusyError(error) && this.#waiting.size > 0) await pause(this.#timers, BUSY_PAUSE_MS, signal);
      throw error;
    } finally {
      if (hasSlot) this.#release();
    }
  }

  async #awaitSlot(signal: AbortSignal): Promise<boolean> {
    if (signal.aborted) return false;
    const wait = new AbortController();
    const end = (): void => wait.abort();
    signal.addEventListener("abort", end);
    this.#waiting.add(wait);
    await pause(this.#timers, WAIT_MS_MAX, wait.signal);
    signal.removeEventListener("abort", end);
    // `#release` removes a waiter from the queue when it grants a slot, so a waiter that is still queued got none.
    return !this.#waiting.delete(wait);
  }

  #release(): void {
    const [next] = this.#waiting;
    if (next === undefined) {
      this.#free += 1;
      return;
    }
    this.#waiting.delete(next);
    next.abort();
  }
}

/** True if the sender or the receiver is at its limit of concurrent snapshot transfers. */
export function isSystemBusyError(error: unknown): boolean {
  return isOpError(error) && error.code === "DL_ERR_SYSTEM_BUSY";
}
