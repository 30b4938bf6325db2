/**
 * Holds the proposals that wait for the end of a leader transfer, or for the successor of a failed leader. Some proposals
 * have not been passed to the Raft core yet, and others were passed to it and dropped.
 *
 * Invariants:
 * - The commands here are in no log, and never will be under their former sequence numbers. Submitting them again
 *   cannot apply them twice.
 * - Proposals leave in the order in which they were made.
 */
import { OpError } from "../../../shared/errors.js";
import type { TimeMs } from "../../../shared/types/ids.js";
import type { QueuedProposal, RequestState } from "./requests.js";

/** A proposal, or the rest of a batch, that waits for the end of a leadership transfer. */
export interface ProposalAwaitingLeaderTransfer {
  readonly proposal: QueuedProposal;
  /** The former sequence number of the first waiting command. */
  sequence: number;
  /**
   * Number of waiting commands. It can be less than the batch's size: if a batch spans several blocks of log entries,
   * some of these blocks may have been appended already.
   */
  count: number;
}

/** The proposals of one replica that wait for the end of a leadership transfer. */
export class WaitingProposals {
  readonly #waiting = new Map<RequestState, ProposalAwaitingLeaderTransfer>();
  #count = 0;
  #bytes = 0;
  #hasRemote = false;
  #hasDropped = false;
  #deadlineMs: TimeMs = Number.POSITIVE_INFINITY;

  /** Number of waiting commands. */
  get count(): number {
    return this.#count;
  }

  /** True if a proposal of a remote caller is among them. */
  get hasRemote(): boolean {
    return this.#hasRemote;
  }

  /** True if the core has dropped one of them, so that later proposals may be in the log. */
  get hasDropped(): boolean {
    return this.#hasDropped;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Time at which `expire` next has something to do. */
  get deadlineMs(): TimeMs {
    return this.#deadlineMs;
  }

  /** Adds `count` commands of the proposal. `sequence` is the former sequence number of the first of them. */
  add(proposal: QueuedProposal, sequence: number, count: number): void {
    const { request } = proposal;
    let entry = this.#waiting.get(request);
    if (entry === undefined) {
      entry = { proposal, sequence, count: 0 };
      this.#waiting.set(request, entry);
      this.#bytes += sizeOf(proposal);
      this.#deadlineMs = Math.min(this.#deadlineMs, request.deadlineMs);
    }
    entry.sequence = Math.min(entry.sequence, sequence);
    entry.count += count;
    this.#hasRemote ||= request.isRemote;
    this.#hasDropped ||= request.resubmittable !== undefined;
    this.#count += count;
    // If all of the request's commands wait here, none of them is in a log. Canceling the request is then certain to
    // have no effect on the shard, as it was before the request was passed to the Raft core.
    if (entry.count === request.count) request.handedOver = false;
  }

  /** Removes all proposals, and returns those that are still open, oldest first. */
  takeAll(): ProposalAwaitingLeaderTransfer[] {
    const open = [...this.#waiting.values()].filter(({ proposal }) => !proposal.request.settled);
    this.#waiting.clear();
    this.#count = 0;
    this.#bytes = 0;
    this.#hasRemote = false;
    this.#hasDropped = false;
    this.#deadlineMs = Number.POSITIVE_INFINITY;
    return open.sort((a, b) => a.sequence - b.sequence);
  }

  /**
   * Fails the proposals whose deadline has passed. They were not appended, so they end as dropped and not with an
   * unknown outcome.
   */
  expire(nowMs: TimeMs): void {
    if (nowMs < this.#deadlineMs) return;
    this.#deadlineMs = Number.POSITIVE_INFINITY;
    let error: OpError | undefined;
    for (const [request, { proposal, count }] of this.#waiting) {
      if (!request.settled && request.deadlineMs > nowMs) {
        this.#deadlineMs = Math.min(this.#deadlineMs, request.deadlineMs);
        continue;
      }
      this.#waiting.delete(request);
      this.#count -= count;
      this.#bytes -= sizeOf(proposal);
      error ??= new OpError("DL_ERR_SHARD_NOT_READY", "the timeout ended before the next leader was known");
      request.drop(count, error);
    }
    if (this.#count === 0) this.takeAll();
  }

  dropAll(error: OpError): void {
    for (const { proposal, count } of this.takeAll()) proposal.request.drop(count, error);
  }
}

function sizeOf({ commands }: QueuedProposal): number {
  return commands.reduce((sum, { length }) => sum + length, 0);
}
