/**
 * Tracks this replica's pending requests, passes them to the Raft core, and completes them from the core's output:
 * committed, read index confirmed, or dropped. Also samples their latency. A replica without requests has no tracker.
 *
 * Requests of callers in this process survive a leader transfer: they wait here, and go to the next leader. Remote
 * callers and the object layer retry by themselves, so their requests are dropped. The requests of shard 0 are dropped
 * too, because a master that has lost the leadership must not submit its commands again.
 *
 * While the successor of a failed leader is being elected, the requests of remote callers wait too, because no other
 * host could serve them either. But their proposals in sessions that were already submitted end when this replica loses
 * its leader (`releaseRepeatable`).
 *
 * Invariants:
 * - Only request keys with this replica id and this incarnation count as the replica's own.
 * - A proposal is submitted again only if it was certainly not appended, and never after a later proposal.
 * - A proposal with a `leaderTerm` reaches the core at most once, and only while this replica leads in that term.
 */

import { OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import type { BlockBody, EntryBlock } from "../../../shared/raft/block.js";
import type { OverloadMeter } from "../../../shared/scheduling/overload-meter.js";
import type { Index, ReplicaId, RequestKey, ShardId, Term, TimeMs } from "../../../shared/types/ids.js";
import { roleOf } from "../../../shared/types/membership.js";
import type { ApplyTrouble } from "../../../shared/types/replica-report.js";
import type { DroppedRequests, RaftCore, ReadState } from "../../raft/types.js";
import { decompressedEntriesOf } from "../../rsm/index.js";
import { LatencySampler } from "../diagnostics/latency-sampler.js";
import type { FullReplicaConfig } from "../ports/config.js";
import type { ReplicaDeps } from "../ports/ports.js";
import { LeaderRequests } from "./leader-requests.js";
import { LostProposalDetector } from "./lost-proposal-detector.js";
import { PendingProposals, PendingReads } from "./pending.js";
import { blockCompressorFor, ProposalQueue } from "./proposal-queue.js";
import { droppedRequestError, type QueuedProposal, type RequestState } from "./requests.js";
import { WaitingProposals } from "./waiting-proposals.js";

/**
 * Requests that wait for a leadership transfer are checked this many times per election timeout. They are also checked
 * in every `step` of the replica.
 */
const CHECKS_PER_ELECTION_TIMEOUT = 10;
/** The share of an election timeout in which a new leader is expected to hear from all running members. */
const FIRST_CONTACT_SHARE = 0.2;

/** Learns how a replica's proposals pass through the log. Admission control implements this interface. */
export interface ProposalObserver {
  /** All queued proposals are leaving the queue. */
  onQueueTaken(): void;
  /** A block of commands, which has `bytes` in total, goes to the Raft core. */
  onProposed(firstSequence: number, count: number, bytes: number, nowMs: TimeMs): void;
  /** These commands will never be applied here. */
  onLost(firstSequence: number, count: number): void;
}

/** The part of a replica that its `RequestTracker` needs. */
export interface RequestTrackerReplica {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly config: Pick<FullReplicaConfig, "entryCompression">;
  readonly electionTimeoutMs: number;
  readonly raft: Pick<
    RaftCore,
    | "propose"
    | "readIndex"
    | "role"
    | "term"
    | "leaderId"
    | "membership"
    | "isChangingLeader"
    | "successorExpectedMs"
    | "hasCommitInTerm"
  >;
  readonly admission: ProposalObserver;
  readonly waiting: string;
  readonly trouble?: ApplyTrouble | undefined;
}

interface TrackerPorts extends Pick<ReplicaDeps, "incarnation" | "notifyCommit" | "latency" | "builder" | "logger"> {
  readonly env: Pick<ReplicaDeps["env"], "now">;
}

/** The counters that a replica keeps when it frees its idle `RequestTracker`, and passes to the next tracker. */
export interface RetainedRequestState {
  /**
   * The next request sequence number. It is higher than every number used so far, so that a late result cannot complete
   * a different request.
   */
  readonly nextSequence: number;
  /** Number of proposals that the core has dropped since the replica was started. */
  readonly droppedProposals: number;
  /** Number of ReadIndex batches that the core has dropped since the replica was started. */
  readonly droppedReads: number;
  /** The applied state includes every write that was acknowledged before this time. */
  readonly freshMs: TimeMs;
}

/** The counters of a replica that has not had any request yet. */
export const INITIAL_RETAINED_REQUEST_STATE: RetainedRequestState = {
  nextSequence: 1,
  droppedProposals: 0,
  droppedReads: 0,
  freshMs: Number.NEGATIVE_INFINITY,
};

/** Tracks one replica's pending proposals, reads and other requests, from their arrival to their result. */
export class RequestTracker implements RetainedRequestState {
  readonly proposals: PendingProposals;
  readonly reads: PendingReads;
  readonly queue: ProposalQueue;
  readonly leading: LeaderRequests;
  droppedProposals: number;
  droppedReads: number;
  /** The sequence number of the last applied entry that this replica proposed. */
  lastApplied = 0;
  readonly #owner: RequestTrackerReplica;
  readonly #deps: TrackerPorts;
  readonly #meter: OverloadMeter;
  readonly #probe: LatencySampler;
  readonly #handed: LostProposalDetector;
  /** The proposals that wait for a leadership transfer to end. Created when the first proposal has to wait. */
  #waiting: WaitingProposals | undefined;
  /** True while queued reads wait for the next leader. */
  #areReadsWaiting = false;
  /**
   * Set on a follower when its leader refuses a forwarded proposal because of a leadership transfer. This field holds
   * the term of the last such refusal, and the time by which that transfer must end.
   */
  #remoteTransfer: { readonly term: Term; readonly endMs: TimeMs } | undefined;
  /** The last membership change that had to wait, until it is refused as unsafe. */
  #waitedChange: RequestState | undefined;
  /** Nothing is submitted again before this time. */
  #resubmitMs: TimeMs = Number.NEGATIVE_INFINITY;
  #nextCheckMs: TimeMs = 0;
  /** True if a request with `isRepeatable` may be open. */
  #hasRepeatable = false;

  constructor(owner: RequestTrackerReplica, deps: TrackerPorts, counts: RetainedRequestState, meter: OverloadMeter) {
    const { nextSequence } = counts;
    this.#owner = owner;
    this.#deps = deps;
    this.#meter = meter;
    this.proposals = new PendingProposals(nextSequence);
    this.reads = new PendingReads(owner.electionTimeoutMs, nextSequence);
    this.reads.freshMs = counts.freshMs;
    this.queue = new ProposalQueue(deps.builder, blockCompressorFor(owner.config));
    this.leading = new LeaderRequests(owner.shardId, deps.logger);
    this.droppedProposals = counts.droppedProposals;
    this.droppedReads = counts.droppedReads;
    this.#probe = new LatencySampler(deps.latency, deps.env.now);
    this.#handed = new LostProposalDetector(nextSequence);
  }

  get nextSequence(): number {
    return Math.max(this.proposals.nextSequence, this.reads.nextSequence);
  }

  get freshMs(): TimeMs {
    return this.reads.freshMs;
  }

  /** True if no request is open. */
  get idle(): boolean {
    const hasProposals = this.proposals.size > 0 || this.queue.waits || this.#waitingCount() > 0;
    return !hasProposals && this.reads.size === 0 && this.leading.idle;
  }

  /** True while requests wait for the end of a leader transfer. The replica must then call `resume` in its steps. */
  get isWaiting(): boolean {
    return this.#areReadsWaiting || this.#waitingCount() > 0;
  }

  #waitingCount(): number {
    return this.#waiting?.count ?? 0;
  }

  /** Time at which a request may next expire. */
  get deadlineMs(): TimeMs {
    const deadlineMs = Math.min(this.proposals.deadlineMs, this.reads.deadlineMs);
    if (!this.isWaiting) return deadlineMs;
    return Math.min(deadlineMs, this.#nextCheckMs, this.#waiting?.deadlineMs ?? deadlineMs);
  }

  expireProposals(nowMs: TimeMs): void {
    this.proposals.expire(nowMs);
    this.#waiting?.expire(nowMs);
  }

  /**
   * Fails the proposals that wait for a leadership transfer. Unlike other pending proposals, they are known to have no
   * effect.
   */
  dropWaiting(error: OpError): void {
    this.#areReadsWaiting = false;
    this.#waiting?.dropAll(error);
  }

  terminateAll(error: OpError): void {
    this.queue.clear();
    this.proposals.failAll("terminated", error);
    this.reads.failAll("terminated", error);
    this.leading.failAll("terminated", error);
  }

  /**
   * Fails the open requests of remote callers, because this replica has stalled or halted. Their slots in the tables of
   * pending requests stay taken until the requests are applied or expire.
   */
  abandonRemote(why: string): void {
    const unknown = new OpError("DL_ERR_TIMEOUT", why);
    const rejected = new OpError("DL_ERR_SHARD_NOT_READY", why);
    for (const request of this.proposals.open()) if (request.isRemote) request.fail("timeout", unknown);
    for (const request of this.reads.open()) if (request.isRemote) request.fail("rejected", rejected);
  }

  /**
   * Ends the submitted proposals that their callers can repeat, if this replica has lost its leader or its own quorum.
   * It may be cut off from its peers, and would then not learn the outcome before the timeout. A forwarded proposal may
   * also have been lost with the connection to a leader that lives. A leader transfer ends nothing, because it loses no
   * entry. Call this after `drop`, so that a proposal that was never appended keeps the outcome `rejected`.
   */
  releaseRepeatable(): void {
    const { raft } = this.#owner;
    if (!this.#hasRepeatable || raft.leaderId !== 0) return;
    const nowMs = this.#deps.env.now();
    if (raft.isChangingLeader(nowMs) && nowMs >= raft.successorExpectedMs) return;
    this.#hasRepeatable = false;
    const error = new OpError("DL_ERR_SHARD_NOT_READY", "the replica has lost its leader", { outcome: "unknown" });
    for (const request of this.proposals.open()) if (request.isRepeatable) request.fail("terminated", error);
  }

  key(sequence: number): RequestKey {
    return { replicaId: this.#owner.replicaId, incarnation: this.#deps.incarnation, sequence };
  }

  isOwn({ replicaId, incarnation }: RequestKey): boolean {
    return replicaId === this.#owner.replicaId && incarnation === this.#deps.incarnation;
  }

  /** The reason for refusing these commands regardless of the load, or undefined. */
  refusal(commands: readonly Uint8Array[]): OpError | undefined {
    // Skip this check if proposals are already queued, because the first of them has passed it.
    const missing = this.queue.waits ? undefined : this.#missingDataError();
    if (missing !== undefined) return missing;
    for (const { length } of commands) {
      if (length <= LIMITS.commandBytesMax) continue;
      return new OpError("DL_ERR_PAYLOAD_TOO_BIG", `command of ${length} bytes, at most ${LIMITS.commandBytesMax}`);
    }
    return undefined;
  }

  /** The error if these commands would exceed the memory limits of the replica, or undefined. */
  limitRefusal(commands: readonly Uint8Array[]): OpError | undefined {
    if (this.#waitingCount() > 0 && this.#waitingCount() + commands.length > LIMITS.pendingRequestsMax) {
      return new OpError("DL_ERR_SYSTEM_BUSY", `${this.#waitingCount()} commands wait for a new leader`);
    }
    const { size } = this.proposals;
    const isQueueFull = this.queue.bytes + (this.#waiting?.bytes ?? 0) >= LIMITS.proposalQueueBytesMax;
    if (!isQueueFull && size + commands.length <= LIMITS.pendingRequestsMax) return undefined;
    // Report the rejection as overload only if the replica is healthy. The masters must replace a stalled or slow
    // replica, but if its host reported an overload, they would blame the slowness on the load instead.
    if (this.#owner.trouble === undefined) this.#meter.addRejected(this.#owner.shardId, commands.length, "host");
    return new OpError("DL_ERR_SYSTEM_BUSY", isQueueFull ? "the queue is full" : `${size} requests are open`);
  }

  /** The reason for refusing a read, or undefined. */
  get readRefusal(): OpError | undefined {
    if (this.reads.size >= LIMITS.readIndexQueueMax) return new OpError("DL_ERR_SYSTEM_BUSY", "too many reads");
    // Reads that join a queued batch skip this check: the first read of the batch has passed it.
    return this.reads.queued > 0 ? undefined : this.#missingDataError();
  }

  /**
   * The error for requests to a new member that has no data yet, or undefined. Such a member knows its leader, but
   * could only answer when the data has arrived. Other members can answer immediately, so the client should try one of
   * them.
   */
  #missingDataError(): OpError | undefined {
    const { raft, replicaId } = this.#owner;
    if (roleOf(raft.membership, replicaId) !== undefined) return undefined;
    return new OpError("DL_ERR_SHARD_NOT_READY", `replica ${replicaId} has no data yet`);
  }

  /** Passes all queued proposals to the core, except those that must wait for a leader transfer. */
  proposeAll(nowMs: TimeMs): void {
    this.#owner.admission.onQueueTaken();
    this.#pack(this.#mustWait(nowMs), nowMs);
  }

  #pack(mustWait: boolean, nowMs: TimeMs): void {
    this.queue.pack(
      (sequence) => this.key(sequence),
      (body) => this.#propose(body, nowMs),
      (proposal) => this.#admit(proposal, mustWait),
    );
  }

  /**
   * The last check before the Raft core gets a proposal. Returns false if the proposal was rejected because its
   * `leaderTerm` has ended. Also returns false if the proposal must wait: for a leadership transfer, for a new leader's
   * first commit, or for earlier proposals that wait or may be resubmitted.
   */
  #admit(proposal: QueuedProposal, mustWait: boolean): boolean {
    const { request, firstSequence, commands } = proposal;
    const { raft } = this.#owner;
    const { leaderTerm } = request;
    if (leaderTerm !== 0 && (raft.role !== "leader" || raft.term !== leaderTerm)) {
      this.proposals.withdraw(firstSequence, commands.length);
      request.fail("rejected", new OpError("DL_ERR_NOT_LEADER", `the leadership of term ${leaderTerm} has ended`));
      return false;
    }
    request.isRepeatable = request.isRemote && proposal.session !== undefined;
    this.#hasRepeatable ||= request.isRepeatable;
    if (!request.awaitsTransfer && !this.#holdsRemote(request, mustWait)) return true;
    // A new leader refuses membership changes until it has committed an entry of its own term.
    const isEarly = request.kind === "configChange" && raft.leaderId !== 0 && !raft.hasCommitInTerm();
    if (mustWait || isEarly || this.#waitingCount() > 0) {
      if (request.kind === "configChange") this.#waitedChange = request;
      this.proposals.withdraw(firstSequence, commands.length);
      this.#wait(proposal, firstSequence, commands.length);
      return false;
    }
    if (leaderTerm === 0) request.resubmittable = proposal;
    return true;
  }

  /** True if a remote caller's proposal must wait: for a successor, or behind another one that it must not overtake. */
  #holdsRemote(request: RequestState, mustWait: boolean): boolean {
    if (mustWait && this.#awaitsSuccessor(request)) return true;
    return this.#waiting?.hasRemote === true && this.#owner.raft.leaderId !== 0;
  }

  /**
   * True if a remote caller's request waits for the successor of a failed leader. A request that could run out of time
   * meanwhile fails immediately instead, so that its caller learns that it had no effect.
   */
  #awaitsSuccessor({ deadlineMs }: RequestState): boolean {
    const { raft, shardId } = this.#owner;
    const waitMs = raft.successorExpectedMs - this.#deps.env.now();
    return waitMs > 0 && shardId !== 0 && deadlineMs >= raft.successorExpectedMs + waitMs;
  }

  #wait(proposal: QueuedProposal, sequence: number, count: number): void {
    this.#waiting ??= new WaitingProposals();
    this.#waiting.add(proposal, sequence, count);
  }

  /**
   * True if a new proposal must wait before it goes to the core. That is the case during a leadership transfer. It is
   * also the case while a proposal from an earlier term may still be submitted again, because the new proposal could
   * overtake it.
   */
  #mustWait(nowMs: TimeMs): boolean {
    const { raft } = this.#owner;
    if (raft.isChangingLeader(nowMs)) return true;
    return raft.leaderId !== 0 && this.#handed.hasUnresolvedBefore(raft.term) && this.proposals.hasResubmittable;
  }

  /**
   * Submits the requests that were waiting for a leadership transfer, if that transfer has ended. If the shard has no
   * leader after the transfer, the requests are dropped.
   */
  resume(nowMs: TimeMs): void {
    const { raft, electionTimeoutMs } = this.#owner;
    this.#nextCheckMs = nowMs + electionTimeoutMs / CHECKS_PER_ELECTION_TIMEOUT;
    if (this.#areReadsWaiting && !this.#isElectingSuccessor(nowMs)) {
      this.#areReadsWaiting = false;
      this.askRead(nowMs);
    }
    if (this.#waiting === undefined || this.#waiting.count === 0 || !this.#mayResubmit(nowMs)) return;
    for (const { proposal, sequence, count } of this.#waiting.takeAll()) {
      const { request } = proposal;
      // Suppose that two proposals were forwarded to the leader, and its leadership transfer was aborted between them.
      // The leader then refused only the earlier proposal, and the later one may be applied already. Resubmitting the
      // earlier proposal would reverse their order, so it must fail. The order matters if the later proposal is a
      // barrier: no earlier proposal may be applied after a barrier.
      const isOvertaken = request.awaitsTransfer && sequence < this.proposals.lastOrdered;
      // A batch can be split: its first commands went to the core, and only its last commands are waiting. The last
      // commands may be submitted only if the first ones are known to be applied. That is unknown after a snapshot has
      // replaced their entries, in which case `skipped` has cleared `resubmittable`.
      const mayHaveGap = count < request.count && request.resubmittable === undefined;
      if (isOvertaken || mayHaveGap) request.drop(count, droppedRequestError("leaderChanged"));
      else if (raft.leaderId === 0) this.#dropLeaderless(request, count);
      else {
        const firstSequence = this.proposals.add(request, count);
        this.queue.add({ ...proposal, firstSequence, commands: proposal.commands.slice(-count) });
      }
    }
    this.#pack(false, nowMs);
  }

  #dropLeaderless(request: RequestState, count: number): void {
    this.droppedProposals += count;
    request.drop(count, droppedRequestError("noLeader", this.#owner.waiting));
  }

  #mayResubmit(nowMs: TimeMs): boolean {
    const { raft } = this.#owner;
    if (raft.isChangingLeader(nowMs) || nowMs < this.#resubmitMs) return false;
    if (raft.leaderId === 0) return true;
    // Wait while the leader, on another host, may still be transferring its leadership. A follower is not told when its
    // leader abandons a transfer, but no transfer outlasts an election timeout, so the wait ends then.
    if (this.#remoteTransfer?.term === raft.term && nowMs < this.#remoteTransfer.endMs) return false;
    // Proposals that were never submitted may follow the open ones, like new proposals. If the leader was only cut off
    // for a moment, an open proposal may have been lost, and would block them until its timeout.
    if (this.#waiting?.hasDropped !== true) return !this.#mustWait(nowMs);
    // Wait until the proposals that the core already has are resolved. Some of them are older than the waiting ones. If
    // such a proposal is dropped, it must be submitted again ahead of the waiting ones, to keep the order.
    return !this.proposals.hasResubmittable;
  }

  #isElectingSuccessor(nowMs: TimeMs): boolean {
    const { raft } = this.#owner;
    return raft.leaderId === 0 && raft.isChangingLeader(nowMs);
  }

  /** Lets commands that were certainly not appended wait for the next leader, if their request allows that. */
  #keep(request: RequestState, sequence: number, count: number): boolean {
    if (request.resubmittable === undefined) return false;
    this.#wait(request.resubmittable, sequence, count);
    return true;
  }

  /**
   * Gives a second attempt to a membership change that waited for a new leader, and was then refused as unsafe. Such a
   * change arrives with the leader's first commit, when only a bare quorum has answered and the other members seem silent.
   */
  #keepEarlyChange(request: RequestState, sequence: number, count: number): boolean {
    if (request !== this.#waitedChange) return false;
    this.#waitedChange = undefined;
    this.#resubmitMs = this.#deps.env.now() + FIRST_CONTACT_SHARE * this.#owner.electionTimeoutMs;
    return this.#keep(request, sequence, count);
  }

  #propose(body: BlockBody, nowMs: TimeMs): void {
    const { raft } = this.#owner;
    const { sequence } = body.firstKey;
    this.#probe.proposed(sequence, nowMs);
    this.#handed.note(raft.term, sequence + body.count);
    this.#owner.admission.onProposed(sequence, body.count, body.bytes.length, nowMs);
    raft.propose(body, nowMs);
  }

  /** Passes all queued reads to the core as one batch. */
  askRead(nowMs: TimeMs): void {
    const sequence = this.reads.takeBatch(nowMs);
    if (sequence === 0) return;
    this.#probe.readAsked(sequence, nowMs);
    // Read the clock again, because `nowMs` is the start of the engine's current pass. A callback may have requested
    // this read later in the pass, when the leader's read lease had already ended. At `nowMs`, that lease would still
    // seem valid.
    this.#owner.raft.readIndex(this.key(sequence), this.#deps.env.now());
  }

  /** Called when the state machine has applied the command with this sequence number. */
  answered(sequence: number): void {
    this.#probe.answered(sequence);
    this.lastApplied = sequence;
  }

  /**
   * Like `answered`, for an entry that the state machine's `update` does not see: a membership change, or a command
   * that its session refuses.
   */
  passed(sequence: number): void {
    this.lastApplied = sequence;
  }

  committed(blocks: readonly EntryBlock[]): void {
    this.#probe.committed(blocks);
    const { proposals } = this;
    if (!this.#deps.notifyCommit && !proposals.notifiesCommit) return;
    tellCommitted(blocks, proposals, (key) => this.isOwn(key));
  }

  /**
   * Called when an entry of `term` was applied. Proposals of earlier terms that still have no result are lost, so they
   * fail or wait to be submitted again.
   */
  applied(term: Term): void {
    const lost = this.#handed.applied(term);
    if (lost === undefined) return;
    this.#owner.admission.onLost(lost.firstSequence, lost.count);
    this.proposals.drop(lost.firstSequence, lost.count, droppedRequestError("leaderChanged"), (...kept) =>
      this.#keep(...kept),
    );
  }

  /** A snapshot replaced entries that were not applied here. */
  skipped(): void {
    this.#handed.skipped();
    this.#owner.admission.onLost(0, Number.POSITIVE_INFINITY);
    // The outcome of the pending proposals may never be known. Clear their `resubmittable` mark, because later
    // proposals wait for proposals that have this mark.
    for (const request of this.proposals.open()) request.resubmittable = undefined;
  }

  confirm(states: readonly ReadState[], applied: Index): void {
    const { reads } = this;
    for (const { key, index } of states) {
      this.#probe.readConfirmed(key.sequence);
      reads.confirm(key.sequence, index);
    }
    reads.release(applied);
  }

  drop({ kind, firstKey, count, reason }: DroppedRequests): void {
    if (!this.isOwn(firstKey)) return;
    const { proposals, reads } = this;
    this[kind === "readIndex" ? "droppedReads" : "droppedProposals"] += count;
    const error = droppedRequestError(reason, reason === "noLeader" ? this.#owner.waiting : "");
    const nowMs = this.#deps.env.now();
    if (kind !== "readIndex") this.#owner.admission.onLost(firstKey.sequence, count);
    if (kind === "readIndex") {
      const isLeaderChange = reason === "leaderChanged" || (reason === "noLeader" && this.#isElectingSuccessor(nowMs));
      const waits = (read: RequestState): boolean => read.awaitsTransfer || this.#awaitsSuccessor(read);
      reads.drop(firstKey.sequence, error, isLeaderChange ? waits : undefined);
      if (isLeaderChange && reads.queued > 0) this.#areReadsWaiting = true;
    } else if (reason === "transferring" || reason === "leaderChanged") {
      // A leader refuses forwarded proposals while it transfers its leadership. But its refusal can arrive after the
      // next leader is known, so it says something about the current leader only if the proposal is from the current
      // term.
      const term = this.#handed.termOf(firstKey.sequence);
      if (term === this.#owner.raft.term && this.#owner.raft.role !== "leader")
        this.#remoteTransfer = { term, endMs: nowMs + this.#owner.electionTimeoutMs };
      proposals.drop(firstKey.sequence, count, error, (...kept) => this.#keep(...kept));
    } else if (reason === "unsafe")
      proposals.drop(firstKey.sequence, count, error, (...kept) => this.#keepEarlyChange(...kept));
    else proposals.drop(firstKey.sequence, count, error);
  }
}

/**
 * Notifies requests when their proposals are committed, before they are applied. This function looks at every committed
 * entry, so it runs only if the host was opened with `notifyCommit`, or while a request waits for its commit.
 */
function tellCommitted(
  blocks: readonly EntryBlock[],
  proposals: PendingProposals,
  isOwn: (key: RequestKey) => boolean,
): void {
  for (const block of blocks) {
    if (proposals.size === 0) return;
    for (const { key, index } of decompressedEntriesOf(block)) if (isOwn(key)) proposals.commit(key.sequence, index);
  }
}
