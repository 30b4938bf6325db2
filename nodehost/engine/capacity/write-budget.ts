/**
 * Bounds the bytes of the writes in flight on a host: proposed, but not applied yet. Such writes reach the heap before
 * any measurement can refuse them, so without a bound a burst of large writes would crash the process.
 *
 * A replica may start a write while its own bytes in flight are fewer than the free bytes of the budget. For example,
 * if 10 MiB of the budget are free, a replica with 20 MiB in flight must wait, but one with 5 MiB may write. So as the
 * budget fills up, the replicas with the most bytes in flight have to wait first.
 *
 * Small writes are an exception: if the replica has little in flight, they are accepted until the host's writes in
 * flight reach twice the budget.
 */
import { SMALL_WRITE_BYTES_MAX } from "../../../shared/types/capacity.js";
import type { RequestState } from "../requests/requests.js";
import type { CapacityGuardReplica } from "./ports.js";

/**
 * Requests below this size do not count against the budget, which saves an `onSettled` listener for each of them. Their
 * number is bounded by `LIMITS.pendingRequestsMax`.
 */
const COUNTED_BYTES_MIN = 4 * 1024;

/** Supplies the limit of an `WriteBudget`, and is told when writes end. `HeapMonitor` implements it. */
export interface InFlightWriteBudgetSource {
  /** The host's current limit for the size of writes in flight. At 0, all writes must wait. */
  readonly writeBytesMax: number;
  /** True if unapplied entries will use up the remaining heap. All writes except small ones must then wait. */
  readonly isSpokenFor: boolean;
  /** Called when writes that counted against the budget have ended. They may have made the heap grow. */
  onWritten(bytes: number): void;
}

/** Limits the total size of a host's writes that are proposed but not applied yet. */
export class WriteBudget {
  readonly #source: InFlightWriteBudgetSource;
  readonly #own = new Map<CapacityGuardReplica, number>();
  /**
   * The replicas whose writes are waiting. The replica that has waited longest comes first. Each replica maps to a
   * function that retries its writes, and returns false once none of those writes is waiting.
   */
  readonly #waiting = new Map<CapacityGuardReplica, () => boolean>();
  #bytes = 0;

  constructor(source: InFlightWriteBudgetSource) {
    this.#source = source;
  }

  get hasWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /**
   * True if the replica may start a write of this size. A write may exceed the budget by its own size, so that no write
   * is permanently too large.
   */
  hasRoom(replica: CapacityGuardReplica, bytes: number): boolean {
    const { writeBytesMax, isSpokenFor } = this.#source;
    // Also consider the unapplied entries in memory: a request that has timed out is no longer counted in `#own`, but
    // its entry may still be applied.
    const own = Math.max(this.#own.get(replica) ?? 0, replica.raft.memoryBytes);
    if (own + bytes <= SMALL_WRITE_BYTES_MAX) return this.#bytes < 2 * writeBytesMax;
    return !isSpokenFor && own < writeBytesMax - this.#bytes;
  }

  /** Counts the bytes against the budget until the request ends. */
  take(replica: CapacityGuardReplica, request: RequestState, bytes: number): void {
    this.requeue(replica);
    if (bytes < COUNTED_BYTES_MIN) return;
    this.#add(replica, bytes);
    request.onSettled(() => {
      this.#add(replica, -bytes);
      this.#source.onWritten(bytes);
      this.wake();
    });
  }

  /** Calls `resume` whenever there may be free capacity, in this budget or in the log, until `resume` returns false. */
  wait(replica: CapacityGuardReplica, resume: () => boolean): void {
    this.#waiting.set(replica, resume);
  }

  /** Moves a replica that has just written to the end of the waiting replicas, so that they are served round-robin. */
  requeue(replica: CapacityGuardReplica): void {
    const resume = this.#waiting.size > 1 ? this.#waiting.get(replica) : undefined;
    if (resume === undefined) return;
    this.#waiting.delete(replica);
    this.#waiting.set(replica, resume);
  }

  wake(): void {
    if (this.#waiting.size > 0) for (const replica of [...this.#waiting.keys()]) this.wakeOne(replica);
  }

  wakeOne(replica: CapacityGuardReplica): void {
    if (this.#waiting.get(replica)?.() === false) this.#waiting.delete(replica);
  }

  #add(replica: CapacityGuardReplica, bytes: number): void {
    const own = (this.#own.get(replica) ?? 0) + bytes;
    this.#bytes += bytes;
    if (own === 0) this.#own.delete(replica);
    else this.#own.set(replica, own);
  }
}
