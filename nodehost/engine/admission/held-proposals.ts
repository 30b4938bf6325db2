/**
 * Delays ("holds") the proposals of one replica before they enter the log, so that a burst is delayed and not rejected.
 * The proposals wait for the write budget (capacity/write-budget.ts), or until the log is short enough (log-window.ts). A
 * held proposal has not reached the log, so every failure here has the outcome `rejected`.
 *
 * Invariant: proposals leave in the order of their arrival.
 */
import { OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import type { LoadShedder } from "../../../shared/scheduling/load-shedder.js";
import { inFlightLimitError } from "../../../shared/types/capacity.js";
import type { TimeMs } from "../../../shared/types/ids.js";
import type { QueuedProposal, RequestState } from "../requests/requests.js";

/** The commands of one request, before they get their sequence numbers. */
export type UnsequencedProposal = Omit<QueuedProposal, "firstSequence">;

/**
 * Why a proposal must wait:
 * - `memory`: the writes in flight have used up the write budget.
 * - `backlog`: the log is busy with earlier commands. Only this case counts as overload.
 * - `stall`: the log makes no progress, or the replica is slower than its peers. This case must not count as overload:
 *   the masters have to replace the replica, and would not do so on an overloaded host.
 */
export type ProposalDelayReason = "memory" | "backlog" | "stall";

/**
 * Tries to submit a proposal. Returns undefined on success, an error if the proposal is rejected, or the reason why the
 * proposal must keep waiting.
 */
type Submit = (proposal: UnsequencedProposal, nowMs: TimeMs) => OpError | ProposalDelayReason | undefined;

/**
 * Maximum total size of the waiting proposals while they wait for the log (`backlog` or `stall`). Proposals that wait
 * for `memory` get only `LIMITS.proposalQueueBytesMax`. More is allowed here because admission control keeps the log
 * short meanwhile (log-window.ts), so the waiting proposals may use the memory that the log does not need.
 */
const BACKLOG_BYTES_MAX = 3 * LIMITS.proposalQueueBytesMax;

/** The queue of one replica's proposals that wait for memory, or for a busy log. */
export class HeldProposals {
  readonly #submit: Submit;
  readonly #wait: LoadShedder;
  /** Each proposal with its size in bytes, oldest first. */
  readonly #held = new Map<UnsequencedProposal, number>();
  #bytes = 0;
  #commands = 0;
  #earliestDeadlineMs: TimeMs = Number.POSITIVE_INFINITY;
  /** What the oldest proposal last waited for. */
  #obstacle: ProposalDelayReason = "memory";
  /**
   * True while a proposal is being timed from its submission to its answer. The load shedder `#wait` uses that time.
   * Only one proposal is timed at a time.
   */
  #isTiming = false;
  readonly #now: () => TimeMs;

  constructor(submit: Submit, wait: LoadShedder, now: () => TimeMs) {
    this.#submit = submit;
    this.#wait = wait;
    this.#now = now;
  }

  get size(): number {
    return this.#held.size;
  }

  /**
   * Queues a proposal, or returns the error with which it must be rejected instead. `obstacle` is undefined if the
   * proposal only waits for earlier proposals.
   */
  add(proposal: UnsequencedProposal, obstacle: ProposalDelayReason | undefined): OpError | undefined {
    const { request, commands } = proposal;
    this.#obstacle = obstacle ?? this.#obstacle;
    if (this.size === 0) this.#wait.reset(request.deadlineMs - request.timeoutMs);
    const refusal = this.#refusal(request);
    if (refusal !== undefined) return refusal;
    const bytes = commands.reduce((sum, { length }) => sum + length, 0);
    this.#held.set(proposal, bytes);
    this.#bytes += bytes;
    this.#commands += request.count;
    this.#earliestDeadlineMs = Math.min(this.#earliestDeadlineMs, request.deadlineMs);
    request.onSettled(() => this.#remove(proposal));
    return undefined;
  }

  /** Submits waiting proposals in order, until one has to wait again. Returns true if some are still waiting. */
  release(): boolean {
    const nowMs = this.#now();
    if (nowMs >= this.#earliestDeadlineMs) this.#expire(nowMs);
    for (const proposal of this.#held.keys()) {
      const { request } = proposal;
      const arrivedMs = request.deadlineMs - request.timeoutMs;
      const isLate = this.#obstacle === "backlog" && this.#wait.isTooLate(arrivedMs, request.deadlineMs, nowMs);
      // Tell the load shedder how long this proposal waited, although it was not served. Otherwise, if no proposal is
      // served at all, the shedder would have no estimate of the wait, and would reject no new proposal on arrival.
      if (isLate) this.#wait.onServed(0, nowMs - arrivedMs, nowMs);
      const verdict = isLate ? this.#overloadError(request, nowMs) : this.#submit(proposal, nowMs);
      if (typeof verdict === "string") {
        this.#obstacle = verdict;
        return true;
      }
      this.#remove(proposal);
      if (verdict !== undefined) request.fail("rejected", verdict);
      else this.#measure(request, nowMs - arrivedMs, nowMs);
    }
    return false;
  }

  rejectAll(error: OpError): void {
    for (const { request } of [...this.#held.keys()]) request.fail("rejected", error);
  }

  #refusal(request: RequestState): OpError | undefined {
    const bytesMax = this.#obstacle === "memory" ? LIMITS.proposalQueueBytesMax : BACKLOG_BYTES_MAX;
    const isFull = this.#bytes >= bytesMax || this.#commands + request.count > LIMITS.pendingRequestsMax;
    if (this.#obstacle !== "backlog") return isFull ? inFlightLimitError() : undefined;
    const nowMs = request.deadlineMs - request.timeoutMs;
    const isRefused = isFull || this.#wait.exceeds(this.#commands, request.timeoutMs, nowMs);
    return isRefused ? this.#overloadError(request, nowMs) : undefined;
  }

  #overloadError({ count, timeoutMs }: RequestState, nowMs: TimeMs): OpError {
    return this.#wait.reject(count, timeoutMs, nowMs);
  }

  #measure(request: RequestState, waitedMs: number, nowMs: TimeMs): void {
    this.#wait.onServed(request.count, waitedMs, nowMs);
    if (this.#isTiming) return;
    this.#isTiming = true;
    request.onSettled(() => {
      this.#isTiming = false;
      this.#wait.onFinished(this.#now() - nowMs);
    });
  }

  #expire(nowMs: TimeMs): void {
    this.#earliestDeadlineMs = Number.POSITIVE_INFINITY;
    let timeout: OpError | undefined;
    for (const { request } of this.#held.keys()) {
      if (request.deadlineMs > nowMs) this.#earliestDeadlineMs = Math.min(this.#earliestDeadlineMs, request.deadlineMs);
      else if (this.#obstacle === "backlog") request.fail("rejected", this.#overloadError(request, nowMs));
      else if (this.#obstacle === "memory") request.fail("rejected", inFlightLimitError());
      else {
        const what = `earlier commands of shard ${request.shardId} are not applied yet, so this one was not proposed`;
        timeout ??= new OpError("DL_ERR_TIMEOUT", what, { outcome: "rejected" });
        request.fail("timeout", timeout);
      }
    }
  }

  #remove(proposal: UnsequencedProposal): void {
    const bytes = this.#held.get(proposal);
    if (bytes === undefined) return;
    this.#held.delete(proposal);
    this.#bytes -= bytes;
    this.#commands -= proposal.request.count;
  }
}
