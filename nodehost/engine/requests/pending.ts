/**
 * Tracks the open requests of one replica. Proposals are kept in a ring that is indexed by sequence number, because
 * their numbers are assigned in order and they mostly complete in order. Reads are kept in batches, by the key of their
 * ReadIndex request. Requests have no timers of their own; the host's tick checks their deadlines.
 */

import { EMPTY_LIST, pushOrCreate } from "../../../shared/collections/lazy-list.js";
import { LazyMap } from "../../../shared/collections/lazy-map.js";
import { OpError } from "../../../shared/errors.js";
import type { Index, TimeMs } from "../../../shared/types/ids.js";
import { type EntryRejection, shardClosedError, UNSEALED } from "../../rsm/index.js";
import type { Result } from "../../rsm/state-machine.js";
import { type RequestCode, type RequestResult, type RequestState, requestTimeoutError } from "./requests.js";

/**
 * A callback for commands that were not appended to the log: `count` commands of `request`, from the number `sequence`
 * on. The callback returns true if it keeps the commands to submit them again, and false if they must fail.
 */
type Keep = (request: RequestState, sequence: number, count: number) => boolean;

/** The pending proposals of one replica, indexed by the sequence number that each command gets. */
export class PendingProposals {
  #slots: (RequestState | undefined)[] = [];
  /** Position in the array of the first slot that may be open. */
  #head = 0;
  /** Sequence number of the command in `#slots[#head]`. */
  #firstSequence: number;
  #nextSequence: number;
  #earliestMs: TimeMs = Number.POSITIVE_INFINITY;
  /** If a request asked for a commit notification, all its commands have sequence numbers below this number. */
  #notifyBefore = 0;
  /**
   * Sequence number of the last applied command whose request has `awaitsTransfer`. Such requests are submitted again
   * after a leadership transfer, and must keep their order. So a command with a lower number than this must not be
   * submitted again: it would be applied after a command that was proposed later.
   */
  lastOrdered = 0;

  /** `first` is the sequence of the first command. */
  constructor(first = 1) {
    this.#firstSequence = first;
    this.#nextSequence = first;
  }

  get nextSequence(): number {
    return this.#nextSequence;
  }

  /** An upper bound for the number of open commands. It also counts completed commands that lie between open ones. */
  get size(): number {
    return this.#nextSequence - this.#firstSequence;
  }

  /** True if an open request may be waiting for a commit notification. */
  get notifiesCommit(): boolean {
    return this.#firstSequence < this.#notifyBefore;
  }

  /** Time at which `expire` next has something to do; never later than the deadline of any open request. */
  get deadlineMs(): TimeMs {
    return this.#earliestMs;
  }

  /** True if some pending command is kept for a retry: it may be submitted again if the Raft core drops it. */
  get hasResubmittable(): boolean {
    return this.#slots.some((request) => request?.resubmittable !== undefined);
  }

  /**
   * Assigns a sequence number to each of the last `count` commands of `request`. Returns the first of these numbers.
   */
  add(request: RequestState, count = request.count): number {
    const first = this.#nextSequence;
    request.firstSequence = first - (request.count - count);
    for (let i = 0; i < count; i++) this.#slots.push(request);
    this.#nextSequence += count;
    if (request.notifyCommit) this.#notifyBefore = this.#nextSequence;
    if (request.deadlineMs < this.#earliestMs) this.#earliestMs = request.deadlineMs;
    return first;
  }

  /** Called when a command of this replica was committed. */
  commit(sequence: number, index: Index): void {
    const ahead = sequence - this.#firstSequence;
    if (ahead >= 0) this.#slots[this.#head + ahead]?.commit(index);
  }

  /** Passes the result of an applied command to its request. Does nothing if the request has already ended. */
  arrive(sequence: number, index: Index, result: Result): void {
    const request = this.#take(sequence);
    if (request === undefined) return;
    if (request.awaitsTransfer) this.lastOrdered = sequence;
    request.arrive(sequence - request.firstSequence, index, result);
  }

  /** Fails commands that were certainly not appended, unless `keep` retains them to be submitted again. */
  drop(firstSequence: number, count: number, error: OpError, keep?: Keep): void {
    const commands = new Map<RequestState, { readonly sequence: number; count: number }>();
    // The range may begin long before the first open command. Check only the commands that can be open.
    const end = Math.min(firstSequence + count, this.#nextSequence);
    for (let sequence = Math.max(firstSequence, this.#firstSequence); sequence < end; sequence++) {
      const request = this.#take(sequence);
      if (request === undefined) continue;
      const dropped = commands.get(request);
      if (dropped === undefined) commands.set(request, { sequence, count: 1 });
      else dropped.count += 1;
    }
    for (const [request, dropped] of commands) {
      if (keep?.(request, dropped.sequence, dropped.count) !== true) request.drop(dropped.count, error);
    }
  }

  /** Frees the slots of commands that are not passed to the core, without settling their request. */
  withdraw(firstSequence: number, count: number): void {
    for (let i = 0; i < count; i++) this.#take(firstSequence + i);
  }

  /** Called when the client session, the shard's seal or a split refuses the command. */
  refuse(sequence: number, code: EntryRejection, seal = UNSEALED): void {
    const request = this.#take(sequence);
    if (code === "DL_ERR_SHARD_SEALED") {
      if (request === undefined) return;
      // A seal or a freeze can lie between two blocks of one batch, and so can the thaw of an aborted split.
      const isPartial = seal.sealedAt === 0 ? request.count > 1 : sequence > request.firstSequence;
      request.fail("rejected", shardClosedError(request.shardId, seal, request.repeats || isPartial));
      return;
    }
    if (code === "DL_ERR_SESSION_RESULT_LOST") {
      request?.fail("rejected", new OpError(code));
      return;
    }
    const what = request?.repeats === true ? "an earlier attempt may have been applied" : "not applied";
    const outcome = request?.repeats === true ? "unknown" : "rejected";
    request?.fail("rejected", new OpError(code, what, { outcome }));
  }

  fail(sequence: number, code: RequestCode, error: OpError): void {
    this.#take(sequence)?.fail(code, error);
  }

  expire(nowMs: TimeMs): void {
    if (nowMs < this.#earliestMs) return;
    let earliest = Number.POSITIVE_INFINITY;
    // All requests share one error: under overload many expire together, and creating an error costs more than running
    // a command.
    let error: OpError | undefined;
    for (let i = this.#head; i < this.#slots.length; i++) {
      const request = this.#slots[i];
      if (request === undefined) continue;
      if (!request.settled && request.deadlineMs > nowMs) {
        if (request.deadlineMs < earliest) earliest = request.deadlineMs;
        continue;
      }
      if (!request.settled) {
        error ??= requestTimeoutError(request.kind, request.shardId);
        request.fail("timeout", error);
      }
      this.#slots[i] = undefined;
    }
    this.#earliestMs = earliest;
    this.#advance();
  }

  /** Returns the pending requests. A batch request appears once for each of its commands. */
  open(): RequestState[] {
    return this.#slots.filter((request) => request !== undefined);
  }

  failAll(code: RequestCode, error: OpError): void {
    for (let i = this.#head; i < this.#slots.length; i++) this.#slots[i]?.fail(code, error);
    this.#slots = [];
    this.#head = 0;
    this.#firstSequence = this.#nextSequence;
    this.#earliestMs = Number.POSITIVE_INFINITY;
  }

  #take(sequence: number): RequestState | undefined {
    if (sequence < this.#firstSequence || sequence >= this.#nextSequence) return undefined;
    const at = this.#head + (sequence - this.#firstSequence);
    const request = this.#slots[at];
    this.#slots[at] = undefined;
    if (at === this.#head) this.#advance();
    return request;
  }

  #advance(): void {
    while (this.#head < this.#slots.length && this.#slots[this.#head] === undefined) {
      this.#head += 1;
      this.#firstSequence += 1;
    }
    if (this.#head === this.#slots.length) {
      this.#slots = [];
      this.#head = 0;
    } else if (this.#head > 4096 && this.#head * 2 > this.#slots.length) {
      this.#slots = this.#slots.slice(this.#head);
      this.#head = 0;
    }
  }
}

interface ReadBatch {
  readonly requests: RequestState[];
  readonly startedMs: TimeMs;
}

interface WaitingReads extends ReadBatch {
  readonly index: Index;
}

/**
 * Open linearizable reads. They are first queued, then requested from the core (one ReadIndex per batch), and then wait
 * until the read index is applied.
 */
export class PendingReads {
  /** A batch is requested again if it has no response after this time. */
  readonly #retryMs: number;
  #earliestMs: TimeMs = Number.POSITIVE_INFINITY;
  #queue: RequestState[] = [];
  readonly #asked = new LazyMap<number, ReadBatch>();
  #waiting: readonly WaitingReads[] = EMPTY_LIST;
  #nextSequence: number;
  #size = 0;
  /** The applied state includes every write that was acknowledged before this time. */
  freshMs: TimeMs = Number.NEGATIVE_INFINITY;

  /** `first` is the sequence of the first batch. */
  constructor(retryMs: number, first = 1) {
    this.#retryMs = retryMs;
    this.#nextSequence = first;
  }

  get nextSequence(): number {
    return this.#nextSequence;
  }

  get size(): number {
    return this.#size;
  }

  /** Time at which `expire` next has something to do; never later than the deadline of any read or batch. */
  get deadlineMs(): TimeMs {
    return this.#size === 0 ? Number.POSITIVE_INFINITY : this.#earliestMs;
  }

  get queued(): number {
    return this.#queue.length;
  }

  add(request: RequestState): void {
    this.#queue.push(request);
    this.#size += 1;
    this.#dueBy(request.deadlineMs);
  }

  #dueBy(deadlineMs: TimeMs): void {
    if (deadlineMs < this.#earliestMs) this.#earliestMs = deadlineMs;
  }

  /**
   * Puts all queued reads into one batch. Returns the sequence number for the batch's ReadIndex key, or 0 if there are
   * no reads.
   */
  takeBatch(nowMs: TimeMs): number {
    if (this.#queue.length === 0) return 0;
    const sequence = this.#nextSequence++;
    this.#asked.set(sequence, { requests: this.#queue, startedMs: nowMs });
    this.#queue = [];
    this.#dueBy(nowMs + this.#retryMs);
    return sequence;
  }

  /** Records the read index of a batch. Its reads can be answered once `index` is applied. */
  confirm(sequence: number, index: Index): void {
    const batch = this.#asked.get(sequence);
    if (batch === undefined) return;
    this.#forget(sequence);
    // A literal is more than twice as fast as `{ ...batch, index }`.
    this.#waiting = pushOrCreate(this.#waiting, { requests: batch.requests, startedMs: batch.startedMs, index });
  }

  /** Fails the reads of the batch. Those for which `waits` returns true are queued again instead. */
  drop(sequence: number, error: OpError, waits?: (request: RequestState) => boolean): void {
    const batch = this.#asked.get(sequence);
    if (batch === undefined) return;
    this.#forget(sequence);
    const failed: RequestState[] = [];
    for (const request of batch.requests) (waits?.(request) === true ? this.#queue : failed).push(request);
    this.#failEach(failed, "dropped", error);
  }

  /** Removes a batch from `#asked`. After the last batch, `clear` also frees the memory of the map. */
  #forget(sequence: number): void {
    this.#asked.delete(sequence);
    if (this.#asked.size === 0) this.#asked.clear();
  }

  /** Completes the reads whose read index is applied. */
  release(applied: Index): void {
    if (this.#waiting.length === 0) return;
    const later: WaitingReads[] = [];
    for (const batch of this.#waiting) {
      if (batch.index > applied) later.push(batch);
      else {
        this.#size -= batch.requests.length;
        this.freshMs = Math.max(this.freshMs, batch.startedMs);
        const outcome: RequestResult = { code: "completed", index: batch.index };
        for (const request of batch.requests) request.settle(outcome);
      }
    }
    this.#waiting = later;
  }

  /** Fails the reads whose read index is above `reachable`. Returns true if there were any. */
  refuseAbove(reachable: Index, error: () => OpError): boolean {
    const refused = this.#waiting.filter(({ index }) => index > reachable);
    if (refused.length === 0) return false;
    this.#waiting = this.#waiting.filter(({ index }) => index <= reachable);
    for (const batch of refused) this.#failEach(batch.requests, "rejected", error());
    return true;
  }

  /**
   * Times out expired reads. Batches that got no response in time are queued again, to be requested under a new key.
   * Returns true if any read is queued.
   */
  expire(nowMs: TimeMs): boolean {
    if (nowMs < this.deadlineMs) return false;
    this.#earliestMs = Number.POSITIVE_INFINITY;
    this.#queue = this.#expireList(this.#queue, nowMs);
    for (const [sequence, batch] of this.#asked) {
      const alive = this.#expireList(batch.requests, nowMs);
      if (alive.length === 0) this.#asked.delete(sequence);
      else if (nowMs - batch.startedMs >= this.#retryMs) {
        this.#asked.delete(sequence);
        this.#queue.push(...alive);
      } else {
        if (alive !== batch.requests) this.#asked.set(sequence, { requests: alive, startedMs: batch.startedMs });
        this.#dueBy(batch.startedMs + this.#retryMs);
      }
    }
    this.#waiting = this.#waiting
      .map((batch) => ({ ...batch, requests: this.#expireList(batch.requests, nowMs) }))
      .filter((batch) => batch.requests.length > 0);
    return this.#queue.length > 0;
  }

  open(): RequestState[] {
    return [...this.#queue, ...[...this.#asked.values(), ...this.#waiting].flatMap(({ requests }) => requests)];
  }

  failAll(code: RequestCode, error: OpError): void {
    this.#failEach(this.#queue, code, error);
    for (const batch of this.#asked.values()) this.#failEach(batch.requests, code, error);
    for (const batch of this.#waiting) this.#failEach(batch.requests, code, error);
    this.#queue = [];
    this.#asked.clear();
    this.#waiting = EMPTY_LIST;
  }

  #expireList(requests: RequestState[], nowMs: TimeMs): RequestState[] {
    for (const { deadlineMs } of requests) if (deadlineMs > nowMs) this.#dueBy(deadlineMs);
    if (!requests.some((r) => r.settled || r.deadlineMs <= nowMs)) return requests;
    const alive: RequestState[] = [];
    for (const request of requests) {
      if (!request.settled && request.deadlineMs > nowMs) alive.push(request);
      else {
        this.#size -= 1;
        request.fail("timeout", requestTimeoutError(request.kind, request.shardId));
      }
    }
    return alive;
  }

  #failEach(requests: readonly RequestState[], code: RequestCode, error: OpError): void {
    this.#size -= requests.length;
    for (const request of requests) request.fail(code, error);
  }
}
