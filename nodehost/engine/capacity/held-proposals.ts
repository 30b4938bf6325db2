/**
 * The proposals of one replica that wait for the write budget (write-budget.ts), so that a burst is delayed and not
 * rejected. A held proposal has not reached the log, so every failure here has the outcome `rejected`.
 *
 * Invariant: proposals leave in the order of their arrival.
 */
import type { OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import { inFlightLimitError } from "../../../shared/types/capacity.js";
import type { TimeMs } from "../../../shared/types/ids.js";
import type { QueuedProposal } from "../requests/requests.js";

export type Proposal = Omit<QueuedProposal, "firstSequence">;

/** Passes a proposal on, or returns why it cannot be. */
type Submit = (proposal: Proposal) => OpError | "wait" | undefined;

export class HeldProposals {
  readonly #submit: Submit;
  /** Each proposal with its size in bytes, oldest first. */
  readonly #held = new Map<Proposal, number>();
  #bytes = 0;
  #earliestDeadlineMs: TimeMs = Number.POSITIVE_INFINITY;

  constructor(submit: Submit) {
    this.#submit = submit;
  }

  get size(): number {
    return this.#held.size;
  }

  /** Returns an error if too much is held already. */
  add(proposal: Proposal): OpError | undefined {
    if (this.#bytes >= LIMITS.proposalQueueBytesMax || this.size >= LIMITS.pendingRequestsMax)
      return inFlightLimitError();
    const bytes = proposal.commands.reduce((sum, { length }) => sum + length, 0);
    this.#held.set(proposal, bytes);
    this.#bytes += bytes;
    this.#earliestDeadlineMs = Math.min(this.#earliestDeadlineMs, proposal.request.deadlineMs);
    proposal.request.onSettled(() => this.#remove(proposal));
    return undefined;
  }

  /** Submits as many proposals as fit. Returns true if some are still held. */
  release(nowMs: TimeMs): boolean {
    if (nowMs >= this.#earliestDeadlineMs) this.#expire(nowMs);
    for (const proposal of this.#held.keys()) {
      const verdict = this.#submit(proposal);
      if (verdict === "wait") return true;
      this.#remove(proposal);
      if (verdict !== undefined) proposal.request.fail("rejected", verdict);
    }
    return false;
  }

  rejectAll(error: OpError): void {
    for (const { request } of [...this.#held.keys()]) request.fail("rejected", error);
  }

  #expire(nowMs: TimeMs): void {
    this.#earliestDeadlineMs = Number.POSITIVE_INFINITY;
    for (const { request } of this.#held.keys()) {
      if (request.deadlineMs <= nowMs) request.fail("rejected", inFlightLimitError());
      else this.#earliestDeadlineMs = Math.min(this.#earliestDeadlineMs, request.deadlineMs);
    }
  }

  #remove(proposal: Proposal): void {
    this.#bytes -= this.#held.get(proposal) ?? 0;
    this.#held.delete(proposal);
  }
}
