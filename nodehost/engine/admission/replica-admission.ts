/**
 * Decides when the proposals of one replica may enter the log. A proposal needs capacity in the replica's window and in
 * the host's window (log-window.ts), and memory (capacity/write-budget.ts). Until then it waits (held-proposals.ts).
 *
 * Invariant: proposals enter the log in the order of their arrival, except that membership changes never wait.
 */
import type { OpError } from "../../../shared/errors.js";
import { type EntrySession, EntryType } from "../../../shared/raft/block.js";
import { LoadShedder } from "../../../shared/scheduling/load-shedder.js";
import type { OverloadMeter } from "../../../shared/scheduling/overload-meter.js";
import type { CallDeadline } from "../../../shared/types/capacity.js";
import type { TimeMs } from "../../../shared/types/ids.js";
import type { ApplyTrouble } from "../../../shared/types/replica-report.js";
import type { CapacityGuard } from "../capacity/capacity-guard.js";
import type { CapacityGuardReplica } from "../capacity/ports.js";
import type { ProposalObserver } from "../requests/request-tracker.js";
import type { RequestState } from "../requests/requests.js";
import type { FlushCost } from "./flush-cost.js";
import { HeldProposals, type ProposalDelayReason, type UnsequencedProposal } from "./held-proposals.js";
import { LogAdmissionWindow, urgentCall } from "./log-window.js";

/** The fixed cost of applying a command, expressed as an equivalent number of bytes. */
const COMMAND_BYTES = 1024;
/**
 * The number of unapplied commands from which proposals with `notifyCommit` wait for the state machine, too. This wait
 * bounds the backlog of the state machine.
 *
 * Below this number, such proposals are admitted even if the state machine is slow, because their callers wait only for
 * the commit, and not for `update`.
 */
const UNAPPLIED_COMMANDS_FREE = 1024;
/**
 * For how long further commands take the fast path, after one command has found that nothing limits the replica. The
 * fast path also ends when the queued commands enter the log. With many small commands, checking each one would cost a
 * tenth of the peak throughput.
 */
const FAST_PATH_MS = 1;

/** The part of a replica that its `ReplicaAdmission` needs. */
export interface AdmissionReplica extends CapacityGuardReplica {
  readonly holdsObjects: boolean;
  readonly openProposals: number;
  readonly trouble: ApplyTrouble | undefined;
  /** The error for a proposal that has waited, if the replica cannot take it anymore. */
  recheck(proposal: UnsequencedProposal): OpError | undefined;
  /** Queues an admitted proposal for the Raft core. */
  enqueue(request: RequestState, type: EntryType, commands: readonly Uint8Array[], session?: EntrySession): void;
}

interface AdmissionDeps {
  readonly env: { readonly now: () => TimeMs };
  readonly capacity: CapacityGuard;
  readonly wal: { readonly window: LogAdmissionWindow; readonly flushCost: FlushCost };
  readonly slicer: { readonly calls: { readonly meter: OverloadMeter } };
}

/** Admits, delays or rejects the proposals of one replica. */
export class ReplicaAdmission implements ProposalObserver {
  readonly #replica: AdmissionReplica;
  readonly #deps: AdmissionDeps;
  /** Times commands from their proposal until they are applied, even if their requests time out earlier. */
  readonly #window: LogAdmissionWindow;
  /** Created when the first proposal has to wait. */
  #held: HeldProposals | undefined;
  #fastPathEndMs: TimeMs = Number.NEGATIVE_INFINITY;

  constructor(replica: AdmissionReplica, deps: AdmissionDeps) {
    this.#replica = replica;
    this.#deps = deps;
    const waitsForStorage = (): boolean => replica.rsm.onDisk && !deps.wal.window.isSlow;
    this.#window = new LogAdmissionWindow("replica", deps.wal.flushCost, waitsForStorage);
  }

  /** True while proposals are waiting for capacity before they may enter the log. */
  get isHoldingBack(): boolean {
    return this.#held !== undefined && this.#held.size > 0;
  }

  /** True if commands need neither the capacity checks nor `submit`, only `reserveLog` (see `FAST_PATH_MS`). */
  hasFastPath(nowMs: TimeMs): boolean {
    return nowMs < this.#fastPathEndMs;
  }

  /**
   * Passes the proposal to the replica's `enqueue`, now or later, or returns the error that rejects it. `joinsOthers`
   * says that earlier proposals are queued for the same turn, which is when the fast path pays off.
   */
  submit(proposal: UnsequencedProposal, joinsOthers: boolean, nowMs: TimeMs): OpError | undefined {
    const { request, type, commands, session } = proposal;
    if (this.isHoldingBack && type !== EntryType.ConfigChange) return this.#hold(proposal, undefined);
    const obstacle = this.#admit(proposal, nowMs);
    if (obstacle !== undefined) return this.#hold(proposal, obstacle);
    if (type === EntryType.Application && joinsOthers && this.#isUnlimited(nowMs))
      this.#fastPathEndMs = nowMs + FAST_PATH_MS;
    this.#replica.enqueue(request, type, commands, session);
    return undefined;
  }

  /**
   * True if these additional commands fit in the log. They do not fit while the log is so busy that they would wait in
   * it for too long.
   */
  fitsInLog(call: CallDeadline, count: number, bytes: number, nowMs: TimeMs): boolean {
    const window = this.#window;
    // Always ask both windows, because each recognizes an overload by the commands that it holds back.
    const fitsReplica = window.hasCapacity(call, sizeOf(count, bytes), nowMs);
    const fitsHost = this.#deps.wal.window.hasCapacity(call, bytes, nowMs, window);
    return (fitsReplica && fitsHost) || this.#isExempt(nowMs);
  }

  /**
   * Reserves log capacity for commands that are admitted, but enter the log only in the engine's next turn. Until then,
   * `fitsInLog` counts them as if they were already in the log.
   */
  reserveLog(count: number, bytes: number): void {
    this.#window.reserve(sizeOf(count, bytes));
    this.#deps.wal.window.reserve(bytes);
  }

  rejectHeld(error: OpError): void {
    this.#held?.rejectAll(error);
  }

  onQueueTaken(): void {
    this.#window.unreserve();
    this.#fastPathEndMs = Number.NEGATIVE_INFINITY;
  }

  onProposed(firstSequence: number, count: number, bytes: number, nowMs: TimeMs): void {
    this.#window.enter(firstSequence + count - 1, sizeOf(count, bytes), nowMs);
  }

  onLost(firstSequence: number, count: number): void {
    this.#window.forget(firstSequence, firstSequence + count - 1);
  }

  /** Records that this replica's proposals up to `sequence` are applied, and lets waiting commands try again. */
  onApplied(sequence: number): void {
    if (this.#window.leave(sequence, this.#deps.env.now)) this.#deps.capacity.writes.wakeOne(this.#replica);
  }

  /** True if the host and the log would accept any command of this replica without delay. */
  #isUnlimited(nowMs: TimeMs): boolean {
    const { capacity, wal } = this.#deps;
    return capacity.isUnlimited(this.#replica) && this.#window.isQuick(nowMs) && wal.window.isQuick(nowMs);
  }

  /**
   * True if proposals are exempt from the windows. Apart from the simulator's reference run, there are two such cases:
   * - This is shard 0, the masters' own shard, which must work under any load.
   * - The shard has no leader, so the core drops the proposals immediately. This case excludes a leadership transfer.
   *   During a transfer, proposals wait for the new leader instead of being dropped, so without admission control a
   *   whole backlog would enter the new leader's log together.
   */
  #isExempt(nowMs: TimeMs): boolean {
    const { shardId, raft } = this.#replica;
    if (this.#deps.slicer.calls.meter.admitsAll) return true;
    return shardId === 0 || (raft.leaderId === 0 && !raft.isChangingLeader(nowMs));
  }

  /** Reserves capacity for a proposal, or returns what the proposal must wait for. */
  #admit({ request, type, commands }: UnsequencedProposal, nowMs: TimeMs): ProposalDelayReason | undefined {
    if (type !== EntryType.Application) return undefined;
    const { capacity, wal } = this.#deps;
    const replica = this.#replica;
    const bytes = bytesOf(commands);
    // Object commands skip this check: they have already run, and their executor checked the log's capacity before it
    // ran them.
    if (!replica.holdsObjects && !this.#fits(request, commands.length, bytes, nowMs)) {
      const isStalled = (this.#window.isEmpty ? wal.window : this.#window).isStalled(nowMs);
      return isStalled || replica.trouble !== undefined ? "stall" : "backlog";
    }
    if (!capacity.reserve(replica, request, bytes)) return "memory";
    this.reserveLog(commands.length, bytes);
    return undefined;
  }

  #fits(request: RequestState, count: number, bytes: number, nowMs: TimeMs): boolean {
    if (!request.notifyCommit) return this.fitsInLog(request, count, bytes, nowMs);
    // The timeout of such a request ends at the commit, so it must not decide how long the unapplied backlog may be.
    return this.#replica.openProposals >= UNAPPLIED_COMMANDS_FREE
      ? this.fitsInLog(urgentCall(nowMs), count, bytes, nowMs)
      : this.#deps.wal.window.hasCapacity(request, bytes, nowMs);
  }

  #hold(proposal: UnsequencedProposal, obstacle: ProposalDelayReason | undefined): OpError | undefined {
    const { capacity, env, slicer } = this.#deps;
    this.#held ??= new HeldProposals(
      (next, nowMs) => this.#submitHeld(next, nowMs),
      new LoadShedder(slicer.calls.meter, this.#replica.shardId),
      env.now,
    );
    const held = this.#held;
    if (held.size === 0) capacity.writes.wait(this.#replica, () => held.release());
    return held.add(proposal, obstacle);
  }

  #submitHeld(proposal: UnsequencedProposal, nowMs: TimeMs): OpError | ProposalDelayReason | undefined {
    const verdict = this.#replica.recheck(proposal) ?? this.#admit(proposal, nowMs);
    if (verdict === undefined)
      this.#replica.enqueue(proposal.request, proposal.type, proposal.commands, proposal.session);
    return verdict;
  }
}

export function bytesOf(commands: readonly Uint8Array[]): number {
  let bytes = 0;
  for (const command of commands) bytes += command.length;
  return bytes;
}

/** The size that a replica's window counts for `count` commands, which have `bytes` in total. */
function sizeOf(count: number, bytes: number): number {
  return count * COMMAND_BYTES + bytes;
}
