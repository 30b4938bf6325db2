/**
 * The Raft core of one replica; see `RaftCore` in types.ts for its contract. This class only delegates: the rules are
 * functions over RaftState, one file per concern.
 */
import type { BlockBody } from "../../shared/raft/block.js";
import type { Message, SnapshotMeta } from "../../shared/raft/message.js";
import type { Index, ReplicaId, RequestKey, Term, TimeMs } from "../../shared/types/ids.js";
import type { ConfigChange, Membership } from "../../shared/types/membership.js";
import { leaderlessStatusOf } from "./blocked-reason.js";
import { receive } from "./dispatch.js";
import { handleUpdatesPersisted } from "./durability.js";
import { startElection } from "./election.js";
import { beginSuccession, handleLeaderHostFailure } from "./leader-failure.js";
import { leaseUntilMs } from "./lease.js";
import { isRemovingSelf } from "./leaving.js";
import { handleConfigChangeApplied, handleSnapshotRestored, updateMembershipDependentState } from "./membership.js";
import { isOverLogMemoryLimit } from "./memory-limit.js";
import { hasOutput, takeMessages, takeOutput } from "./output.js";
import { beginPromotion, listPromotionStatuses } from "./promotion.js";
import { propose } from "./proposals.js";
import { quiesceIfPossible, recordHostContactWhileQuiesced, wake, wakeWithoutHeartbeats } from "./quiesce.js";
import { requestReadIndex } from "./readindex.js";
import { evictAppliedEntries, isDeferrableAck } from "./replication.js";
import { canCampaign, resetElectionTimer } from "./roles.js";
import {
  canPackRaftState,
  type PackedRaftState,
  packRaftState,
  statusOfPackedRaftState,
  unpackRaftState,
} from "./row.js";
import { handleSnapshotCreated, handleSnapshotSendEnded } from "./snapshots.js";
import { createInitialLog, RaftState } from "./state.js";
import { successorExpectedMs } from "./succession.js";
import {
  applyTunableConfig,
  extendTimeoutsAfterStall,
  nextTickDueMs,
  setAvoidsLeadership,
  stepDown,
  tick,
} from "./timers.js";
import { abortTransferToFailedMember, beginLeaderTransfer, isTransferringLeadership } from "./transfer.js";
import type {
  Counters,
  LeaderTransferRefusal,
  MemberHostLiveness,
  PeerStatus,
  PromotionPolicy,
  PromotionRefusal,
  RaftCore,
  RaftDeps,
  RaftOutput,
  RaftRole,
  RaftStatus,
  TunableRaftConfig,
} from "./types.js";

/** The Raft core of one replica. `RaftCore` describes its contract. */
export class Raft implements RaftCore {
  /**
   * The state, either complete or packed into a compact form while the shard is quiesced (row.ts). Methods that handle
   * input use `#state()`, which unpacks it. Getters read this field directly, so that the state stays packed.
   */
  #kept: RaftState | PackedRaftState;

  constructor(deps: RaftDeps) {
    const s = new RaftState(deps, createInitialLog(deps));
    this.#kept = s;
    updateMembershipDependentState(s);
    s.log.commitEarlierConfigs();
    resetElectionTimer(s);
  }

  #state(): RaftState {
    if (this.#kept.packed) this.#kept = unpackRaftState(this.#kept);
    return this.#kept;
  }

  get deadlineMs(): TimeMs {
    return this.#kept.packed ? Number.POSITIVE_INFINITY : nextTickDueMs(this.#kept);
  }
  get role(): RaftRole {
    return this.#kept.role;
  }
  get term(): Term {
    return this.#kept.term;
  }
  get leaderId(): ReplicaId {
    return this.#kept.leaderId;
  }
  get leaderContactMs(): TimeMs {
    return this.#kept.leaderContactMs;
  }
  get transferTarget(): ReplicaId {
    const s = this.#kept;
    return s.packed || s.role !== "leader" ? 0 : (s.transfer?.target ?? 0);
  }
  get successorExpectedMs(): TimeMs {
    return this.#kept.packed ? Number.NEGATIVE_INFINITY : successorExpectedMs(this.#kept);
  }
  get commit(): Index {
    return this.#kept.packed ? this.#kept.last : this.#kept.log.commit;
  }
  get applied(): Index {
    return this.#kept.packed ? this.#kept.last : this.#kept.log.applied;
  }
  get last(): Index {
    return this.#kept.packed ? this.#kept.last : this.#kept.log.last;
  }
  get memoryBytes(): number {
    return this.#kept.packed ? 0 : this.#kept.log.busyBytes;
  }
  get leaseUntilMs(): TimeMs {
    return this.#kept.packed ? this.#kept.leaseUntilMs : leaseUntilMs(this.#kept);
  }
  get promisedUntilMs(): TimeMs {
    return this.#kept.promisedUntilMs;
  }
  get membership(): Membership {
    return this.#kept.membership;
  }
  get counters(): Readonly<Counters> {
    return this.#kept.counters;
  }
  get quiesced(): boolean {
    return this.#kept.packed || this.#kept.quiesced;
  }
  get packed(): boolean {
    return this.#kept.packed;
  }
  get hasOutput(): boolean {
    return !this.#kept.packed && hasOutput(this.#kept);
  }

  tick(nowMs: TimeMs): void {
    this.#advance(nowMs);
    tick(this.#state());
  }

  isChangingLeader(nowMs: TimeMs): boolean {
    const s = this.#kept;
    if (s.packed) return false;
    if (s.role === "leader") return isTransferringLeadership(s) || isRemovingSelf(s);
    return nowMs < s.successorDueMs || nowMs < successorExpectedMs(s);
  }

  hasCommitInTerm(): boolean {
    const s = this.#kept;
    return (s.packed ? s.lastTerm : s.termAt(s.log.commit)) === s.term;
  }

  mayWait(message: Message): boolean {
    return isDeferrableAck(this.#state(), message);
  }

  receive(message: Message, nowMs: TimeMs): void {
    this.#advance(nowMs);
    receive(this.#state(), message);
  }

  propose(body: BlockBody, nowMs: TimeMs): void {
    this.#advance(nowMs);
    wakeWithoutHeartbeats(this.#state());
    propose(this.#state(), body);
  }

  readIndex(key: RequestKey, nowMs: TimeMs): void {
    this.#advance(nowMs);
    wakeWithoutHeartbeats(this.#state());
    requestReadIndex(this.#state(), key);
  }

  persisted(sequence: number): void {
    handleUpdatesPersisted(this.#state(), sequence);
  }

  appliedTo(index: Index): void {
    this.#state().log.appliedTo(index);
    evictAppliedEntries(this.#state());
  }

  configChangeApplied(index: Index, membership: Membership, change?: ConfigChange): void {
    handleConfigChangeApplied(this.#state(), index, membership, change);
  }

  restored(meta: SnapshotMeta): void {
    handleSnapshotRestored(this.#state(), meta);
  }

  snapshotCreated(meta: SnapshotMeta, compactTo: Index): void {
    handleSnapshotCreated(this.#state(), meta, compactTo);
  }

  snapshotSent(to: ReplicaId, index: Index, ok: boolean): void {
    handleSnapshotSendEnded(this.#state(), to, index, ok);
  }

  entriesFetched(): void {
    for (const peer of this.#state().peers.values()) peer.fetching = false;
    if (this.#state().role === "leader") this.#state().replicateDue = true;
  }

  unreachable(replica: ReplicaId): void {
    const peer = this.#state().peers.get(replica);
    if (peer?.state !== "replicate") return;
    peer.becomeProbe(peer.match + 1);
    peer.paused = true;
  }

  campaign(nowMs: TimeMs): void {
    this.#advanceAndWake(nowMs);
    if (this.#state().role !== "leader" && canCampaign(this.#state())) startElection(this.#state());
  }

  transferLeadership(target: ReplicaId, nowMs: TimeMs): LeaderTransferRefusal | undefined {
    this.#advanceAndWake(nowMs);
    return beginLeaderTransfer(this.#state(), target);
  }

  yieldElection(nowMs: TimeMs): void {
    this.#advance(nowMs);
    if (this.#state().role !== "leader") resetElectionTimer(this.#state());
  }

  promote(replicaId: ReplicaId, policy: PromotionPolicy, nowMs: TimeMs): PromotionRefusal | undefined {
    this.#advanceAndWake(nowMs);
    return beginPromotion(this.#state(), replicaId, policy);
  }

  stepDown(nowMs: TimeMs): void {
    this.#advance(nowMs);
    stepDown(this.#state());
  }

  avoidLeadership(on: boolean, nowMs: TimeMs): void {
    this.#advance(nowMs);
    setAvoidsLeadership(this.#state(), on);
  }

  reconfigure(config: TunableRaftConfig, nowMs: TimeMs): void {
    if (this.#state().role === "leader") this.#advanceAndWake(nowMs);
    else this.#advance(nowMs);
    applyTunableConfig(this.#state(), config);
  }

  quiesce(nowMs: TimeMs, hostOf: (member: ReplicaId) => MemberHostLiveness): boolean {
    this.#advance(nowMs);
    return quiesceIfPossible(this.#state(), hostOf);
  }

  wake(nowMs: TimeMs): void {
    this.#advanceAndWake(nowMs);
  }

  leaderGone(nowMs: TimeMs): void {
    this.#advance(nowMs);
    handleLeaderHostFailure(this.#state());
  }

  memberFailed(member: ReplicaId, nowMs: TimeMs): void {
    this.#advance(nowMs);
    abortTransferToFailedMember(this.#state(), member);
    beginSuccession(this.#state(), member);
  }

  heardAtRest(member: ReplicaId, atMs: TimeMs): void {
    recordHostContactWhileQuiesced(this.#state(), member, atMs);
  }

  pack(): boolean {
    if (!this.#kept.packed && canPackRaftState(this.#kept)) this.#kept = packRaftState(this.#kept);
    return this.#kept.packed;
  }

  takeOutput(): RaftOutput {
    return takeOutput(this.#state());
  }

  takeMessages(): readonly Message[] {
    return takeMessages(this.#state());
  }

  /** Builds the status as one object literal without spreads. That is faster, and callers ask for the status often. */
  status(): RaftStatus {
    const s = this.#kept;
    if (s.packed) return statusOfPackedRaftState(s);
    const { log } = s;
    const activeSinceMs = s.nowMs - s.config.electionTimeoutMs;
    const peers: PeerStatus[] = [];
    for (const peer of s.peers.values()) peers.push(peer.status(s.quiesced || peer.contactMs >= activeSinceMs));
    return {
      shardId: s.shardId,
      replicaId: s.id,
      role: s.role,
      term: s.term,
      vote: s.vote,
      leaderId: s.leaderId,
      quiesced: s.quiesced,
      commit: log.commit,
      applied: log.applied,
      first: log.first,
      last: log.last,
      lastTerm: log.lastTerm,
      durable: log.durable,
      membership: s.membership,
      blockedReason: s.blockedReason,
      leaderless: leaderlessStatusOf(s),
      transferTarget: s.transfer?.target ?? 0,
      memoryBytes: log.busyBytes,
      memoryLimited: s.role === "leader" && isOverLogMemoryLimit(s),
      leaseUntilMs: leaseUntilMs(s),
      peers,
      promotions: listPromotionStatuses(s),
    };
  }

  /** The internal state, exposed so that tests can check invariants. The engine must not use it. */
  get inspected(): RaftState {
    return this.#kept.packed ? unpackRaftState(this.#kept) : this.#kept;
  }

  /** Called for inputs that end quiescence. */
  #advanceAndWake(nowMs: TimeMs): void {
    this.#advance(nowMs);
    wake(this.#state());
  }

  /** Advances the core's clock, which never goes backwards, and extends the timeouts if the process has stalled. */
  #advance(nowMs: TimeMs): void {
    const s = this.#state();
    if (nowMs > s.nowMs) s.nowMs = nowMs;
    extendTimeoutsAfterStall(s);
  }
}
