/**
 * One replica: its Raft core, its state machine and its pending requests. In each turn, a batched pass over the
 * replicas that have something to do (turn.ts), the engine calls `step`, `emit` and `apply` in that order; everything
 * else only queues input and requests a turn, except for heartbeats (heartbeat-fast-path.ts). An error inside a replica fences
 * that replica, and the host keeps running.
 */

import { STABLE_ERROR_PHRASES } from "../../../shared/codec/stored-phrases.js";
import { type ErrorCode, errorText, OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import { type EntrySession, EntryType } from "../../../shared/raft/block.js";
import { type Message, MessageType, type SnapshotMeta } from "../../../shared/raft/message.js";
import { ShardQueue } from "../../../shared/scheduling/shard-queue.js";
import type { WriteRefusal } from "../../../shared/types/capacity.js";
import type { Index, ReplicaId, RequestKey, ShardId, Target, TimeMs } from "../../../shared/types/ids.js";
import {
  type ConfigChange,
  type Membership,
  memberAddressOf,
  type Role,
  roleOf,
} from "../../../shared/types/membership.js";
import { type ApplyTrouble, applyTroubleText, unreadyText } from "../../../shared/types/replica-report.js";
import type { RaftCore, RaftOutput, RaftStatus, RaftUpdate } from "../../raft/types.js";
import { type EntryRejection, isClosed, shardClosedError } from "../../rsm/index.js";
import type { Result } from "../../rsm/state-machine.js";
import { MachineFailure, MachineLost, type ReplicaStateMachine, type RsmListener } from "../../rsm/types.js";
import type { UnsequencedProposal } from "../admission/held-proposals.js";
import { type AdmissionReplica, bytesOf, ReplicaAdmission } from "../admission/replica-admission.js";
import { ApplyDelay } from "../applying/apply-delay.js";
import { ApplyLoop, type ApplyLoopListener } from "../applying/apply-loop.js";
import { type CapacityGuard, writerKindOf } from "../capacity/capacity-guard.js";
import { FENCE_CODES, RemovalGrace } from "../identity/removal-grace.js";
import type { ShardLimiter } from "../limits/shard-limiter.js";
import type { FullReplicaConfig } from "../ports/config.js";
import type { ReplicaEvent } from "../ports/events.js";
import { formatDirectoryRefusal } from "../ports/peer-memory.js";
import type { ReplicaDeps } from "../ports/ports.js";
import { ReplicaQuiescenceState, type WatchedReplica } from "../quiesce/host-table.js";
import type { LeaderChoice } from "../requests/leader-choice.js";
import type { LeaderRequests } from "../requests/leader-requests.js";
import { checkWitnessProposal } from "../requests/proposal-queue.js";
import {
  INITIAL_RETAINED_REQUEST_STATE,
  RequestTracker,
  type RetainedRequestState,
} from "../requests/request-tracker.js";
import { NewProposal, type RequestState } from "../requests/requests.js";
import type { SnapshottingReplica } from "../snapshots/snapshot-outbox.js";
import { type SnapshotRestoreListener, SnapshotRestorer } from "../snapshots/snapshot-restorer.js";
import { Snapshotter } from "../snapshots/snapshotter.js";
import { type ItemWithDeadline, NO_DEADLINE_SLOT } from "./deadline-wheel.js";
import type { Handovers } from "./handovers.js";
import type { SucceedingReplica, Successions } from "./successions.js";

/** The parts of a replica. start.ts creates them before the replica first runs. */
export interface ReplicaParts {
  readonly config: FullReplicaConfig;
  readonly app: string;
  readonly raft: RaftCore;
  readonly rsm: ReplicaStateMachine;
  readonly snapshot: SnapshotMeta | undefined;
}

/** The parts of the engine that run replicas. */
export interface ReplicaEngineDeps extends ReplicaDeps {
  readonly beats: BeatPort;
  readonly handovers: Handovers;
  readonly successions: Successions;
  readonly capacity: CapacityGuard;
  /** Schedules the replica for the engine's next turn, its batched pass over replicas (engine/turn.ts). */
  ready(replica: Replica): void;
  /**
   * The replica's membership changed. The member `added` may not know this replica yet. `added` is undefined if a
   * snapshot replaced the whole membership.
   */
  membersChanged(replica: Replica, added: ReplicaId | undefined): void;
}

/** Passes heartbeats and expired deadlines to the core; see heartbeat-fast-path.ts. */
interface BeatPort {
  take(replica: Replica, message: Message, nowMs: TimeMs): boolean;
  tick(replica: Replica, nowMs: TimeMs): void;
  tickCore(replica: Replica, nowMs: TimeMs): void;
}

/** One replica on this host: its Raft core, its state machine and its pending requests. */
export class Replica
  implements
    AdmissionReplica,
    RsmListener,
    ApplyLoopListener,
    SnapshotRestoreListener,
    SnapshottingReplica,
    SucceedingReplica,
    ItemWithDeadline,
    WatchedReplica
{
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  /** Only reload.ts replaces this configuration. */
  config: FullReplicaConfig;
  readonly app: string;
  readonly raft: RaftCore;
  readonly rsm: ReplicaStateMachine;
  readonly snapshotter: Snapshotter;
  /** Tracks the pending requests. Undefined until the first request, and after `pack` has freed the tracker. */
  #requests: RequestTracker | undefined;
  /** The request counters, kept here while `#requests` is undefined. */
  #counts: RetainedRequestState;
  /** True while the replica is queued for the engine's next turn (turn.ts). */
  scheduled = false;
  hasEvidence = false;
  armedSlot = NO_DEADLINE_SLOT;
  readonly watched = new ReplicaQuiescenceState();
  /** Reason why this replica no longer works, or empty. A replica with a fault only waits to be stopped. */
  fault = "";
  /** True while the shard takes no commands and reads, because of its seal or a split (rsm/seal.ts). */
  isClosed: boolean;
  /** Reason why this replica does not take part in its shard yet; empty if it does (see identity-check.ts). */
  hold = "";
  /** Set while the replica does not keep up with its shard, or is damaged. Only apply-monitor.ts changes it. */
  trouble: ApplyTrouble | undefined;
  /** Measures how long committed entries wait to be applied. Undefined until the first entry, and after `pack`. */
  applyDelay: ApplyDelay | undefined;
  /** True from its start, or from an incoming snapshot, until the replica has caught up (leadership/unready-replicas.ts). */
  isCatchingUp = false;
  /** True while this replica is not ready, and leaves the reads of remote callers to a voter that is. */
  defersReads = false;
  #isDrained = false;
  #defersToReady = false;
  #faultCode: ErrorCode = "DL_ERR_REPLICA_FENCED";
  /** Called when entries were applied, and when the replica ends. Undefined while nothing watches its state. */
  onStateChange: (() => void) | undefined;
  /**
   * Called when this replica may have become, or ceased to be, a leader that has caught up. Set only for apps with
   * `whileLeader`.
   */
  onLeadershipChange: (() => void) | undefined;
  /** The last leader transfer that a program has requested from this replica. */
  leaderChoice: LeaderChoice | undefined;
  /** How often in a row the app's `whileLeader` has thrown in the current leadership. */
  leaderRunFailures = 0;
  /** Undefined if the shard has no limits. Only host-limits.ts changes it. */
  limiter: ShardLimiter | undefined;
  readonly #deps: ReplicaEngineDeps;
  readonly #routes: Routes;
  /** The messages that wait for the next `step`; undefined if there are none. Usually there is only one. */
  #inbox: Message[] | undefined;
  /**
   * True if reads, leadership transfers or promotions wait for the next `step`. Otherwise `step` skips their queues.
   */
  #asked = false;
  readonly #applyLoop: ApplyLoop;
  /** This field and the next three are created on demand, because most replicas never need them. */
  #lookups: ShardQueue | undefined;
  #admission: ReplicaAdmission | undefined;
  #restorer: SnapshotRestorer | undefined;
  #removalGrace: RemovalGrace | undefined;
  #stopped = false;
  #reportedApplied: Index;

  constructor(parts: ReplicaParts, deps: ReplicaEngineDeps) {
    this.config = parts.config;
    this.shardId = parts.config.shardId;
    this.replicaId = parts.config.replicaId;
    this.app = parts.app;
    this.raft = parts.raft;
    this.rsm = parts.rsm;
    this.isClosed = isClosed(parts.rsm.seal);
    this.#deps = deps;
    this.#applyLoop = new ApplyLoop(parts.rsm, this, deps);
    this.#routes = new Routes(deps.send);
    const nextSequence = deps.sequences.first(this);
    this.#counts =
      nextSequence === INITIAL_RETAINED_REQUEST_STATE.nextSequence
        ? INITIAL_RETAINED_REQUEST_STATE
        : { ...INITIAL_RETAINED_REQUEST_STATE, nextSequence };
    this.#reportedApplied = parts.rsm.applied;
    this.snapshotter = new Snapshotter(this, deps, parts.snapshot);
  }

  get #name(): string {
    return `shard ${this.shardId} replica ${this.replicaId}`;
  }

  /** Decides when proposals may enter the log. `pack` frees it. */
  get admission(): ReplicaAdmission {
    this.#admission ??= new ReplicaAdmission(this, this.#deps);
    return this.#admission;
  }

  #tracker(): RequestTracker {
    this.#requests ??= new RequestTracker(this, this.#deps, this.#counts, this.#deps.slicer.calls.meter);
    return this.#requests;
  }

  get #grace(): RemovalGrace {
    this.#removalGrace ??= new RemovalGrace(this, this.#deps);
    return this.#removalGrace;
  }

  /** The queue in which queries wait for event loop time to call the state machine's `lookup`. */
  get lookups(): ShardQueue {
    this.#lookups ??= new ShardQueue(this.#deps.slicer.calls, this.shardId);
    return this.#lookups;
  }

  get holdsObjects(): boolean {
    return writerKindOf(this) === "objects";
  }

  get isRestoring(): boolean {
    return this.#restorer?.busy === true;
  }

  get requestCounts(): RetainedRequestState {
    return this.#requests ?? this.#counts;
  }

  /** An upper bound on the number of proposed commands that have no result yet; see `PendingProposals.size`. */
  get openProposals(): number {
    return this.#requests?.proposals.size ?? 0;
  }

  /** True while proposals are waiting for capacity before they may enter the log. */
  get isHoldingBack(): boolean {
    return this.#admission?.isHoldingBack === true;
  }

  get openReads(): number {
    return this.#requests?.reads.size ?? 0;
  }

  get packed(): boolean {
    return this.#requests === undefined && this.raft.packed;
  }

  get working(): boolean {
    return this.fault === "" && !this.#stopped;
  }

  /** True if the replica has neither failed nor stopped, and its identity check allows it to take part in its shard. */
  get serving(): boolean {
    return this.working && this.hold === "";
  }

  get role(): Role | undefined {
    return roleOf(this.raft.membership, this.replicaId);
  }

  /**
   * What this replica waits for: permission to take part, its state machine, votes, a leader, or space in the log.
   * Empty if it waits for nothing.
   */
  get waiting(): string {
    if (!this.working) return "";
    if (this.trouble !== undefined) return applyTroubleText(this.trouble);
    return this.hold || this.#deps.leaderless.why(this) || this.#deps.capacity.whyLogGrows(this);
  }

  /**
   * True while the data is unchecked after a crash. If the check finds damage, that lasts until it is decided whether
   * the replica `yields`.
   */
  get hasDoubtfulData(): boolean {
    return this.rsm.isUnchecked === true || this.rsm.damage?.verdict === "undecided";
  }

  /** Completes "the replica is …" if it should not lead or answer remote reads yet. Otherwise empty. */
  get whyUnready(): string {
    return unreadyText({ catchingUp: this.isCatchingUp, unchecked: this.rsm.isUnchecked });
  }

  get electionTimeoutMs(): number {
    return this.config.electionTicks * this.#deps.rttMs;
  }

  /** True while calls wait for the successor of a failed leader. */
  get awaitsSuccessor(): boolean {
    return this.hasEvidence || this.#deps.env.now() < this.raft.successorExpectedMs;
  }

  get isStalled(): boolean {
    return this.trouble?.kind === "stalled";
  }

  /** True if this replica leaves client calls to the other replicas, because its state machine is damaged. */
  get yields(): boolean {
    return this.trouble?.kind === "damaged" && this.trouble.servesOn !== true;
  }

  get avoidsLeadership(): boolean {
    return this.#isDrained || this.#defersToReady || this.isStalled || this.yields || this.trouble?.kind === "slow";
  }

  /** True while this replica refuses proposals because a disk is full. It should not lead then. */
  get lacksRoom(): boolean {
    return this.#deps.capacity.answerOf(this).handover !== "never";
  }

  /** Which writes the replica refuses for lack of disk, log space or memory, and why. Undefined if it accepts all. */
  get refusal(): WriteRefusal | undefined {
    return this.working ? this.#deps.capacity.refusalOf(this) : undefined;
  }

  /**
   * True while the state machine cannot follow the log, because there is no space for its data or for the snapshot that it
   * needs.
   */
  get isStateStuck(): boolean {
    return this.rsm.lacksRoom || this.snapshotter.refusedIndex > this.raft.commit;
  }

  /** True if the replica takes part in the Raft protocol. It still does so for a while after its removal. */
  #isTalking(): boolean {
    return this.serving || this.#removalGrace?.lingering === true;
  }

  /**
   * Status of the core. While the shard is quiesced, the contact times of the leader's peers are those of their hosts.
   */
  status(): RaftStatus {
    return this.#deps.hosts.statusOf(this);
  }

  /** Time of the last contact with the leader; the current time on the leader itself. */
  leaderContactMs(nowMs: TimeMs): TimeMs {
    if (this.raft.role === "leader") return nowMs;
    this.#deps.hosts.inform(this);
    return this.raft.leaderContactMs;
  }

  /** Schedules the replica for the engine's next turn, its batched pass over replicas (engine/turn.ts). */
  ready(): void {
    this.#deps.ready(this);
  }

  /**
   * Saves memory by packing the state of a quiesced replica that has no pending requests. The next input recreates what
   * it needs.
   */
  pack(): void {
    if (this.scheduled || this.#requests?.idle === false || !this.raft.pack()) return;
    if (this.trouble === undefined) this.applyDelay = undefined;
    if (!this.isHoldingBack) this.#admission = undefined;
    if (this.#requests === undefined) return;
    const { nextSequence, droppedProposals, droppedReads, freshMs } = this.#requests;
    this.#counts = { nextSequence, droppedProposals, droppedReads, freshMs };
    this.#requests = undefined;
  }

  /** Sets whether leaders are being moved off this host. */
  setDrained(isDrained: boolean): void {
    this.#isDrained = isDrained;
    this.raft.avoidLeadership(this.avoidsLeadership, this.#deps.env.now());
  }

  /**
   * Sets what this replica leaves to other voters, because they are ready and it is not (unready-replicas.ts). Pending
   * reads of remote callers fail, so that another replica answers them.
   */
  deferToReady({ reads, leadership }: { readonly reads: boolean; readonly leadership: boolean }): void {
    if (!this.working) return;
    if (reads && !this.defersReads) {
      const error = this.#unreadyError();
      for (const request of this.#requests?.reads.open() ?? []) if (request.anyReplica) request.fail("rejected", error);
    }
    this.defersReads = reads;
    if (leadership === this.#defersToReady) return;
    this.#defersToReady = leadership;
    this.raft.avoidLeadership(this.avoidsLeadership, this.#deps.env.now());
    this.ready();
  }

  /**
   * Records that the replica does not keep up or is damaged; undefined means that it has recovered. If the state
   * machine is stalled or halted, the pending requests of remote callers fail, so that these callers try another
   * replica.
   */
  setTrouble(trouble: ApplyTrouble | undefined): void {
    this.trouble = trouble;
    this.raft.avoidLeadership(this.avoidsLeadership, this.#deps.env.now());
    if (this.isStalled || this.rsm.isHalted === true) this.#requests?.abandonRemote(`${this.#name} is ${this.waiting}`);
    this.ready();
  }

  /**
   * Returns the error for callers that can try another replica. It is used while this replica's state machine is
   * stalled, or while the state machine is damaged and this replica leaves the calls to the other replicas (`yields`).
   */
  stalledError(): OpError {
    return new OpError("DL_ERR_SHARD_NOT_READY", `${this.#name} is ${this.waiting}`);
  }

  /** True for an unchecked follower that may not know yet whether another voter is checked. It catches up by asking. */
  #awaitsFirstAnswer(): boolean {
    const { raft } = this;
    return this.isCatchingUp && this.hasDoubtfulData && raft.role === "follower" && raft.leaderId !== 0;
  }

  #unreadyError(): OpError {
    const what = `${this.#name} is ${this.whyUnready || "starting"}: read from another replica`;
    return new OpError("DL_ERR_SHARD_NOT_READY", what, { fields: { reason: "unready" } });
  }

  // Inputs. These methods only queue the input, and schedule the replica for the engine's next turn.

  /** Accepts a message from a peer. It is dropped if the inbox is full, because Raft tolerates message loss. */
  deliver(message: Message, fromHost: string, nowMs: TimeMs): void {
    const inbox = this.#inbox;
    if (!this.#isTalking() || (inbox !== undefined && inbox.length >= LIMITS.inboxMessagesMax)) return;
    if (message.type === MessageType.TimeoutNow && this.lacksRoom) return;
    this.#routes.learn(this.raft.membership, message, fromHost, nowMs);
    if (inbox !== undefined) inbox.push(message);
    else if (this.#deps.beats.take(this, message, nowMs)) return;
    else this.#inbox = [message];
    if (!this.raft.mayWait(message)) this.ready();
  }

  /**
   * Queues commands under one request. All limits are checked first, so a refused request leaves nothing in the queue.
   */
  propose(
    request: RequestState,
    type: EntryType,
    commands: readonly Uint8Array[],
    session?: EntrySession,
  ): OpError | undefined {
    if (!this.serving) return this.whyNotWorking();
    // During a split, a proposal of a session enters the log, because it may be a retry that the shard can answer.
    if (this.isClosed && type === EntryType.Application && (session === undefined || this.rsm.seal.sealedAt !== 0))
      return this.closedError(request.repeats);
    if (this.trouble !== undefined && this.#isTurnedAway(request, type)) return this.stalledError();
    const tracker = this.#tracker();
    const { admission } = this;
    const nowMs = request.deadlineMs - request.timeoutMs;
    if (type === EntryType.Application && admission.hasFastPath(nowMs)) {
      const refusal = tracker.refusal(commands) ?? tracker.limitRefusal(commands);
      if (refusal !== undefined) return refusal;
      admission.reserveLog(commands.length, bytesOf(commands));
      this.enqueue(request, type, commands, session);
      return undefined;
    }
    const refusal =
      checkWitnessProposal(this.config, type) ??
      tracker.refusal(commands) ??
      this.#deps.capacity.check(this, request, type, commands) ??
      // Membership changes are exempt from the queue limits, because a repair must not wait for a burst of writes. They
      // cannot flood the log, which holds at most one pending membership change.
      (type === EntryType.ConfigChange ? undefined : tracker.limitRefusal(commands));
    return refusal ?? admission.submit({ request, type, commands, session }, tracker.queue.waits, nowMs);
  }

  /** Repeats the checks for a proposal that had to wait, because earlier writes may have filled the heap or the disk. */
  recheck({ request, type, commands }: UnsequencedProposal): OpError | undefined {
    if (!this.serving) return this.whyNotWorking();
    if (this.#isTurnedAway(request, type)) return this.stalledError();
    return this.#deps.capacity.check(this, request, type, commands);
  }

  enqueue(request: RequestState, type: EntryType, commands: readonly Uint8Array[], session?: EntrySession): void {
    const tracker = this.#tracker();
    const proposal = new NewProposal(request, type, commands, session);
    proposal.firstSequence = tracker.proposals.add(request);
    tracker.queue.add(proposal);
    this.ready();
  }

  read(request: RequestState): OpError | undefined {
    if (this.isClosed && !request.readsSealed) return this.closedError();
    const refusal = this.serving ? this.#tracker().readRefusal : this.whyNotWorking();
    if (refusal !== undefined) return refusal;
    if (this.trouble !== undefined && this.#isTurnedAway(request)) return this.stalledError();
    if (request.anyReplica && (this.defersReads || this.#awaitsFirstAnswer())) return this.#unreadyError();
    this.#tracker().reads.add(request);
    this.#asked = true;
    this.ready();
    return undefined;
  }

  /**
   * True if the request must be rejected because the state machine is damaged or stalled.
   * - Damaged (`yields`): commands and reads are rejected. Entries that never reach the state machine, such as
   *   membership changes, are rejected only if the state machine has also halted.
   * - Stalled: only remote callers are rejected, because they can try another host. Callers in this process wait,
   *   because the stall may end.
   */
  #isTurnedAway({ isRemote }: RequestState, type: EntryType = EntryType.Application): boolean {
    if (this.yields) return type === EntryType.Application || this.rsm.isHalted === true;
    return isRemote && this.isStalled;
  }

  /**
   * If this replica cannot get entries because its disk or log is full, fails the reads that wait for those entries.
   * Their callers then try another replica immediately. A read continues if the replica already has all the entries
   * that the read needs. If the state machine itself is stuck, only the entries that it has applied count.
   */
  #refuseStuckReads(): void {
    const { capacity, handovers } = this.#deps;
    if (!this.isStateStuck && capacity.answerOf(this).takesEntries) return;
    const reachable = this.isStateStuck ? this.rsm.applied : this.raft.status().durable;
    if (this.#tracker().reads.refuseAbove(reachable, () => this.cannotFollowError())) handovers.begin(this);
  }

  cannotFollowError(): OpError {
    return new OpError("DL_ERR_DISK_FULL", `${this.#name} cannot follow its shard`);
  }

  /** Adds a request that only a leader can serve. The caller must watch its deadline. */
  askLeader(add: (requests: LeaderRequests) => OpError | undefined): OpError | undefined {
    if (!this.serving) return this.whyNotWorking();
    this.#asked = true;
    this.ready();
    return add(this.#tracker().leading);
  }

  /**
   * Lets the replica take part in Raft, once its identity check has passed. It then waits for a whole election timeout
   * before it campaigns.
   */
  admit(nowMs: TimeMs): void {
    this.hold = "";
    this.raft.yieldElection(nowMs);
    this.ready();
  }

  /** Entries that the core waits for have been read from disk. */
  entriesFetched(): void {
    if (!this.working) return;
    this.snapshotter.entriesFetched();
    this.raft.entriesFetched();
    this.ready();
  }

  /** Time at which `tick` next has something to do. */
  get deadlineMs(): TimeMs {
    const raftMs = this.#isTalking() ? this.raft.deadlineMs : Number.POSITIVE_INFINITY;
    return this.#requests === undefined ? raftMs : Math.min(raftMs, this.#requests.deadlineMs);
  }

  /** Handles expired deadlines of requests and of the core. */
  tick(nowMs: TimeMs): void {
    this.#requests?.expireProposals(nowMs);
    if (this.#requests?.isWaiting === true) this.ready();
    if (this.#requests?.reads.expire(nowMs) === true) this.#asked = true;
    if (this.openReads > 0) this.#refuseStuckReads();
    const isDue = this.#isTalking() && this.raft.deadlineMs <= nowMs;
    if (this.#asked || (isDue && this.#inbox !== undefined)) this.ready();
    else if (isDue) this.#deps.beats.tick(this, nowMs);
  }

  // The phases of a turn (turn.ts).

  /** Phase 1: passes all queued input to the core. */
  step(nowMs: TimeMs): void {
    if (!this.#isTalking()) return;
    try {
      this.#deps.hosts.inform(this);
      const inbox = this.#inbox;
      this.#inbox = undefined;
      if (inbox !== undefined) for (const message of inbox) this.raft.receive(message, nowMs);
      if (this.hasEvidence) this.#deps.successions.deliver(this, nowMs);
      if (this.raft.transferTarget !== 0) this.#deps.successions.checkTransfer(this, nowMs);
      this.#deps.beats.tickCore(this, nowMs);
      if (this.#requests?.queue.waits === true) this.#requests.proposeAll(nowMs);
      if (this.#requests?.isWaiting === true) this.#requests.resume(nowMs);
      if (!this.#asked) return;
      this.#asked = false;
      this.#tracker().askRead(nowMs);
      this.#tracker().leading.begin(this.raft, nowMs);
      if (this.raft.transferTarget !== 0) this.#deps.successions.checkTransfer(this, nowMs);
    } catch (error) {
      this.fence(errorText(error));
    }
  }

  /** Sends the Raft core's outgoing messages immediately, without processing the rest of its output. */
  sendReady(): void {
    this.#routes.send(this.raft.membership, this.raft.takeMessages());
  }

  /**
   * Phase 2: passes one output of the core to the log, the transport, the state machine and the callers. Further output
   * can wait for the next turn.
   */
  emit(): void {
    if (!this.#isTalking() || !this.raft.hasOutput) return;
    try {
      this.#perform(this.raft.takeOutput());
    } catch (error) {
      this.onFailed(error);
      return;
    }
    this.#readyForOutput();
  }

  #readyForOutput(): void {
    if (!this.scheduled && this.#isTalking() && this.raft.hasOutput) this.ready();
  }

  /** Phase 3: applies entries for at most `budgetMs`. Returns true if more are waiting. */
  apply(budgetMs: number): boolean {
    return this.working && !this.isRestoring && this.#applyLoop.run(budgetMs);
  }

  /**
   * Reports the duration of `apply` to the overload meter, which adds up the time that application code spends on this
   * host's calls. If the replica has no pending proposals, none of the applied entries belongs to a pending call on
   * this host, so the duration is not counted.
   */
  chargeApply(tookMs: number): void {
    if (this.openProposals > 0) this.#deps.slicer.calls.meter.addApplying(tookMs);
  }

  // Results from the state machine (RsmListener).

  onResult(sequence: number, index: Index, result: Result): void {
    this.#requests?.answered(sequence);
    this.#requests?.proposals.arrive(sequence, index, result);
  }

  onRejected(sequence: number, _index: Index, code: EntryRejection): void {
    this.#requests?.passed(sequence);
    this.#requests?.proposals.refuse(sequence, code, this.rsm.seal);
  }

  /** If the shard is closed, fails the open reads, before any of them is released at an index that includes that change. */
  onSealChanged(): void {
    this.isClosed = isClosed(this.rsm.seal);
    this.snapshotter.onSealChanged();
    if (!this.isClosed) return;
    const error = this.closedError();
    for (const request of this.#requests?.reads.open() ?? []) if (!request.readsSealed) request.fail("rejected", error);
  }

  closedError(mayBeApplied = false): OpError {
    return shardClosedError(this.shardId, this.rsm.seal, mayBeApplied);
  }

  /** Logs that the state machine's data is damaged, and schedules the replica so that apply-monitor.ts checks it. */
  onDamaged(): void {
    const { shardId, replicaId, rsm } = this;
    this.#deps.logger.error({ shardId, replicaId, damage: rsm.damage?.what }, "the data of the replica is damaged");
    this.ready();
  }

  onConfigChange(
    index: Index,
    change: ConfigChange,
    membership: Membership,
    key: RequestKey,
    refusal: string | undefined,
  ): void {
    if (!this.working) return;
    this.raft.configChangeApplied(index, membership, change);
    if (this.#requests?.isOwn(key) === true) {
      const { proposals } = this.#requests;
      this.#requests.passed(key.sequence);
      if (refusal === undefined) proposals.arrive(key.sequence, index, { value: index });
      else proposals.fail(key.sequence, "rejected", new OpError("DL_ERR_REJECTED", refusal));
    }
    if (refusal !== undefined) return;
    this.#deps.events({ ...this.#event, type: "membershipChanged", configChangeIndex: index });
    this.#deps.membersChanged(this, change.replicaId);
    if (change.kind === "remove" && change.replicaId === this.replicaId) this.#leave();
  }

  // Shutdown and faults.

  /**
   * Stops this replica because it has failed, or because it must not take part in its shard. `code` says which: the
   * default stands for a failure. The host keeps running.
   */
  fence(why: string, code: ErrorCode = "DL_ERR_REPLICA_FENCED"): void {
    this.#removalGrace?.end();
    if (!this.working) return;
    this.#deps.logger.error({ shardId: this.shardId, replicaId: this.replicaId, code, why }, "replica fenced");
    this.#endAs(
      code === "DL_ERR_REPLICA_FENCED"
        ? STABLE_ERROR_PHRASES.fenced + why
        : formatDirectoryRefusal({ code, detail: why }),
      code,
    );
  }

  /**
   * Called when this replica has applied its own removal. It serves no more requests, but answers its peers for a
   * while.
   */
  #leave(): void {
    this.#grace.linger(this.electionTimeoutMs);
    this.#endAs("removed", FENCE_CODES.removed);
  }

  /** Ends all activity. Every open request ends as `terminated`. */
  stop(error: OpError): void {
    this.#stopped = true;
    this.#removalGrace?.end();
    this.#failAll(error);
    this.snapshotter.cancel();
  }

  #endAs(fault: string, code: ErrorCode): void {
    this.fault = fault;
    this.#faultCode = code;
    // Fail the reads first, with the outcome `rejected`, which is accurate because a read has no effect. `#failAll`
    // would give them the outcome `unknown`, and then their clients would not ask another replica.
    this.#requests?.reads.failAll("terminated", this.whyNotWorking());
    this.#failAll(new OpError(code, `${this.#name}: ${fault}`, { outcome: "unknown" }));
    this.snapshotter.cancel();
    this.ready();
    this.#deps.events({ ...this.#event, type: "replicaFaulted", fault });
  }

  #failAll(error: OpError): void {
    this.#inbox = undefined;
    this.#admission?.rejectHeld(this.whyNotWorking());
    this.#requests?.dropWaiting(this.whyNotWorking());
    this.#requests?.terminateAll(error);
    this.onLeadershipChange?.();
    this.onStateChange?.();
  }

  onFailed(error: unknown): void {
    if (error instanceof MachineLost) return;
    const isOfMachine = error instanceof MachineFailure;
    // The state machine failed on a committed entry. Send the remaining output before fencing this replica: the peers
    // have to apply that entry, too, and may not know yet that it is committed.
    if (isOfMachine) this.emit();
    this.fence(isOfMachine ? `${error.errorHash} at index ${error.index}: ${error.message}` : errorText(error));
  }

  /** The error for calls while the replica does not work or does not take part. */
  whyNotWorking(): OpError {
    if (this.#stopped) return new OpError("DL_ERR_SHARD_CLOSED", this.#name, { outcome: "rejected" });
    if (this.fault === "") return new OpError("DL_ERR_SHARD_NOT_READY", `${this.#name} ${this.hold}`);
    return new OpError(this.#faultCode, `${this.#name}: ${this.fault}`);
  }

  get #event(): ReplicaEvent {
    return { shardId: this.shardId, replicaId: this.replicaId };
  }

  #perform(out: RaftOutput): void {
    if (out.update !== undefined) this.#persist(out.update);
    if (out.restore !== undefined) {
      this.#restorer ??= new SnapshotRestorer(this.rsm, this);
      this.#restorer.begin(out.restore);
    }
    this.#routes.send(this.raft.membership, out.messages);
    if (out.committed.length > 0 && this.working) {
      this.#requests?.committed(out.committed);
      this.rsm.enqueue(out.committed);
      this.applyDelay ??= new ApplyDelay();
      if (!this.applyDelay.isTiming) this.applyDelay.begin(this.rsm.applied + this.rsm.backlog, this.#deps.env.now());
    }
    if (out.readStates.length > 0) {
      this.#requests?.confirm(out.readStates, this.rsm.applied);
      if (this.openReads > 0) this.#refuseStuckReads();
    }
    for (const dropped of out.dropped) this.#tracker().drop(dropped);
    if (out.dropped.length > 0 && this.#tracker().isWaiting) this.ready();
    this.#requests?.releaseRepeatable();
    // Use `#tracker`, which creates a tracker if there is none. A promotion can end without any open request, and the
    // tracker must still log it.
    if (out.transfer !== undefined || out.promotions.length > 0) this.#tracker().leading.ended(out);
    for (const request of out.snapshotRequests) this.snapshotter.send(request);
    if (out.leader !== undefined && this.working) {
      this.#deps.events({ ...this.#event, ...out.leader, type: "leaderUpdated" });
      this.onLeadershipChange?.();
    }
    if (out.removed === undefined || !this.working) return;
    this.#grace.fence(out.removed);
    this.#endAs(out.removed, FENCE_CODES[out.removed]);
  }

  #persist(update: RaftUpdate): void {
    const { hardState, blocks, snapshot } = update;
    const parts = { shardId: this.shardId, replicaId: this.replicaId, hardState, blocks };
    // A leader without disk space must transfer its leadership. It keeps accepting the proposals that followers
    // forward, but cannot write them, so they would fill its memory.
    if (this.raft.role === "leader" && this.#deps.capacity.answerOf(this).handover === "atOnce")
      this.#deps.handovers.begin(this);
    if (snapshot !== undefined) this.snapshotter.installing(snapshot.meta);
    this.#deps.wal.add(snapshot === undefined ? parts : { ...parts, snapshot }, () => {
      if (!this.#isTalking()) return;
      try {
        this.raft.persisted(update.sequence);
        this.#readyForOutput();
      } catch (error) {
        this.fence(errorText(error));
      }
    });
  }

  onRestored(meta: SnapshotMeta): void {
    if (!this.working) return;
    this.#reportedApplied = this.rsm.applied;
    this.applyDelay?.cancel();
    this.#requests?.skipped();
    this.raft.restored(meta);
    this.#deps.membersChanged(this, undefined);
    this.snapshotter.installed(meta);
    this.#requests?.reads.release(this.rsm.applied);
    this.onStateChange?.();
    this.ready();
  }

  onMoreToApply(): void {
    this.ready();
  }

  onSnapshotWait(fromMs: TimeMs): void {
    this.applyDelay?.excuse(fromMs, this.#deps.env.now());
  }

  onApplied(): void {
    const { applied } = this.rsm;
    if (!this.working || applied <= this.#reportedApplied || this.isRestoring) return;
    this.#reportedApplied = applied;
    this.applyDelay?.onApplied(applied, this.#deps.env.now, this.rsm.backlog > 0);
    this.#requests?.applied(this.rsm.appliedTerm);
    this.raft.appliedTo(applied);
    if (this.#requests !== undefined) this.#admission?.onApplied(this.#requests.lastApplied);
    this.#requests?.reads.release(applied);
    if (this.#requests?.isWaiting === true) this.ready();
    this.snapshotter.applied(applied);
    this.onLeadershipChange?.();
    this.onStateChange?.();
    this.#readyForOutput();
  }
}

/** Maximum number of remembered peers outside of the membership. A peer that invents ids must not fill the memory. */
const ROUTES_MAX = 64;

/** For this long after a peer has forwarded a proposal, each new commit index is sent to the peers immediately. */
const FORWARDING_MS = 1_000;

/**
 * Finds the host for each message of a replica. A message that only tells a follower the commit index may be delayed
 * until the next message to that host, which saves a system call and a pass of the engine on both hosts. Such a message
 * is not delayed while followers are forwarding proposals, because their callers wait for the commit index.
 */
class Routes {
  readonly #send: ReplicaDeps["send"];
  /** The hosts of replicas that the membership does not list (yet), learned from their messages. Created on demand. */
  #strangers: Map<ReplicaId, Target> | undefined;
  /** When a peer last forwarded a proposal; undefined if that was more than `FORWARDING_MS` ago. */
  #forwardedMs: TimeMs | undefined;

  constructor(send: ReplicaDeps["send"]) {
    this.#send = send;
  }

  /**
   * If the membership does not list the sender's current host, remembers that host, so that replies reach the sender.
   */
  learn(membership: Membership, { type, from: peer, lineage }: Message, hostId: Target, nowMs: TimeMs): void {
    if (type === MessageType.Propose) this.#forwardedMs = nowMs;
    else if (this.#forwardedMs !== undefined && nowMs - this.#forwardedMs > FORWARDING_MS)
      this.#forwardedMs = undefined;
    if (lineage <= membership.lineage && memberAddressOf(membership, peer) !== undefined) return;
    this.#strangers ??= new Map();
    if (this.#strangers.has(peer) || this.#strangers.size < ROUTES_MAX) this.#strangers.set(peer, hostId);
  }

  send(membership: Membership, messages: readonly Message[]): void {
    for (const message of messages) {
      // A joining replica replays old memberships, which may predate a recovery from a lost quorum (their lineage is
      // lower). That recovery may have moved the leader to another host, so the address in such a membership may be
      // wrong. Prefer the host from which the peer's messages arrived.
      const moved = message.lineage > membership.lineage ? this.#strangers?.get(message.to) : undefined;
      const target = moved ?? memberAddressOf(membership, message.to) ?? this.#strangers?.get(message.to);
      const isNotice = message.type === MessageType.Replicate && message.blocks.length === 0;
      if (target !== undefined) this.#send(target, message, isNotice && this.#forwardedMs === undefined);
    }
  }
}
