/**
 * The client requests of a simulated node. It runs the engine's own request tables (pending.ts, proposal-queue.ts and
 * leader-transfer.ts in nodehost/engine/) the way Replica does: requests have deadlines on the node's clock, are
 * canceled at random, and wait for the node's next step. R18 checks the answers.
 *
 * A crash answers no request: the next start begins with empty tables.
 */

import { PendingLeadershipTransfer } from "../../../nodehost/engine/requests/leader-transfer.js";
import { PendingProposals, PendingReads } from "../../../nodehost/engine/requests/pending.js";
import { ProposalQueue } from "../../../nodehost/engine/requests/proposal-queue.js";
import {
  droppedRequestError,
  type RequestKind,
  RequestState,
  requestTimeoutError,
} from "../../../nodehost/engine/requests/requests.js";
import type { DroppedRequests, LeaderTransferResult, ReadState } from "../../../nodehost/raft/types.js";
import { compress } from "../../../nodehost/rsm/index.js";
import { OpError } from "../../../shared/errors.js";
import { BlockBuilder, type EntrySession, EntryType } from "../../../shared/raft/block.js";
import { compressBlockBody } from "../../../shared/raft/compressed-block.js";
import type { Index, ReplicaId, RequestKey } from "../../../shared/types/ids.js";
import { keyNumber, type SessionOutcome } from "./machine.js";
import { DESK_TICK_MS, type RequestDriverPort, SHARD_ID, type SimNode } from "./model.js";
import type { Prng } from "./prng.js";
import { EventKind } from "./queue.js";

export class RequestDriver implements RequestDriverPort {
  readonly #node: SimNode;
  readonly #random: Prng;
  readonly #builder = new BlockBuilder();
  #proposals = new PendingProposals();
  #reads: PendingReads;
  #transfers = new PendingLeadershipTransfer();
  #queue: ProposalQueue;
  /** Next proposal sequence of this start; all lower ones are used. */
  #nextSequence = 1;
  #lastRead: RequestKey | undefined;
  #transfer: { readonly request: RequestState; readonly target: ReplicaId } | undefined;
  #stepPending = false;
  #tickAt = 0;

  constructor(node: SimNode) {
    this.#node = node;
    this.#reads = this.#newReads();
    this.#random = node.world.stream(300 + node.id);
    this.#queue = this.#newQueue();
  }

  /**
   * `NEGATIVE_INFINITY` as the minimum saving compresses every block; blocks in a simulation are too short to gain from
   * it.
   */
  #newQueue(): ProposalQueue {
    const { world, id } = this.#node;
    const isCompressing = ((world.options.compressFlips >>> id) & 1) === 1;
    if (!isCompressing) return new ProposalQueue(this.#builder);
    return new ProposalQueue(this.#builder, (body) => compressBlockBody(body, compress, Number.NEGATIVE_INFINITY));
  }

  #newReads(): PendingReads {
    return new PendingReads(this.#node.world.options.electionTimeoutMs);
  }

  get openProposals(): number {
    return this.#proposals.size;
  }

  get openReads(): number {
    return this.#reads.size;
  }

  /** Called when the node starts. */
  open(): void {
    this.#proposals = new PendingProposals();
    this.#reads = this.#newReads();
    this.#transfers = new PendingLeadershipTransfer();
    this.#queue = this.#newQueue();
    this.#nextSequence = 1;
    this.#lastRead = undefined;
    this.#transfer = undefined;
    this.#stepPending = false;
    this.#tickAt = 0;
  }

  /** The replica stops in an orderly way: every open request fails. */
  close(): void {
    const error = new OpError("DL_ERR_SHARD_CLOSED", undefined, { outcome: "unknown" });
    this.#queue.clear();
    this.#proposals.failAll("terminated", error);
    this.#reads.failAll("terminated", error);
    this.#transfers.failAll("terminated", error);
    this.#node.world.checks.deskClosed(this.#node);
  }

  issued(key: RequestKey): boolean {
    const { id, incarnation } = this.#node;
    return key.replicaId === id && (key.incarnation < incarnation || key.sequence < this.#nextSequence);
  }

  // Clients.

  /**
   * `repeats`: an earlier attempt of the series may have been applied. Returns the first request key, or undefined if
   * refused.
   */
  propose(
    type: EntryType,
    commands: readonly Uint8Array[],
    session?: EntrySession,
    repeats = false,
  ): RequestKey | undefined {
    const kind = type === EntryType.ConfigChange ? "configChange" : commands.length === 1 ? "propose" : "proposeBatch";
    const request = this.#request(kind, commands.length);
    request.repeats = repeats;
    if (this.#node.disk.full) {
      this.#node.world.ledger.faults.add("fullDiskRefusals");
      this.#node.world.checks.requested(this.#node, request, undefined);
      request.fail("rejected", new OpError("DL_ERR_DISK_FULL"));
      return undefined;
    }
    const firstSequence = this.#proposals.add(request);
    this.#nextSequence = firstSequence + commands.length;
    const key = this.#key(firstSequence);
    this.#node.world.checks.requested(this.#node, request, key);
    this.#queue.add({ request, type, firstSequence, commands, session });
    if (type === EntryType.ConfigChange) this.#node.world.ambush.occasion(this.#node, "atChangeProposed");
    this.#asked(request);
    return key;
  }

  read(): void {
    const { world } = this.#node;
    const request = this.#request("readIndex", 1);
    request.onSettled(({ code }) => {
      if (code === "completed") world.ledger.readCount += 1;
    });
    this.#reads.add(request);
    world.checks.requested(this.#node, request, undefined);
    this.#asked(request);
  }

  /** Sends the newest ReadIndex again under the same key, as a network could duplicate it. */
  repeatRead(): void {
    if (this.#lastRead !== undefined) this.#node.readIndex(this.#lastRead);
  }

  transfer(target: ReplicaId): void {
    const request = this.#request("transfer", 1);
    this.#node.world.checks.requested(this.#node, request, undefined);
    const refusal = this.#transfers.add(request, target);
    if (refusal === undefined) this.#transfer = { request, target };
    else request.fail("rejected", refusal);
    this.#asked(request);
  }

  #request(kind: RequestKind, count: number): RequestState {
    const timeoutMs = 1 + this.#random.int(2 * this.#node.world.options.requestTimeoutMs);
    return new RequestState(kind, SHARD_ID, this.#node.clock() + timeoutMs, count);
  }

  #asked(request: RequestState): void {
    const { world } = this.#node;
    const { requestCancel, stepDelayMs } = world.options;
    if (world.faults && this.#random.chance(requestCancel)) {
      const inMs = this.#random.int(request.deadlineMs - this.#node.clock());
      world.after(inMs, EventKind.Client, this.#node, () => cancel(request));
    }
    if (stepDelayMs === 0 || !world.faults) this.#step();
    else if (!this.#stepPending) {
      this.#stepPending = true;
      world.after(this.#random.int(stepDelayMs + 1), EventKind.Turn, this.#node, () => this.#step());
    }
    this.#armTick();
  }

  /** Hands waiting requests to the core, in the same order as Replica.step. */
  #step(): void {
    this.#stepPending = false;
    this.#queue.pack(
      (sequence) => this.#key(sequence),
      (body) => this.#node.propose(body),
    );
    this.#askReads();
    this.#beginTransfer();
    this.#armTick();
  }

  #beginTransfer(): void {
    const { core, world } = this.#node;
    if (this.#transfer === undefined || this.#transfer.request.handedOver || core === undefined) return;
    const { request, target } = this.#transfer;
    this.#transfers.begin(core, this.#node.clock());
    if (request.handedOver) world.checks.transferBegan(this.#node, target);
    else this.#transfer = undefined;
    this.#node.touched();
  }

  #askReads(): void {
    const sequence = this.#reads.takeBatch(this.#node.clock());
    if (sequence === 0) return;
    const key = this.#key(sequence);
    this.#lastRead = key;
    this.#node.world.workload.readBegins(keyNumber(key));
    this.#node.readIndex(key);
  }

  #key(sequence: number): RequestKey {
    return { replicaId: this.#node.id, incarnation: this.#node.incarnation, sequence };
  }

  // Answers.

  /** A proposal of this start was applied, or refused by its session or as a membership change. */
  applied(sequence: number, index: Index, outcome: SessionOutcome | undefined, refusal: string | undefined): void {
    if (refusal !== undefined) this.#proposals.fail(sequence, "rejected", new OpError("DL_ERR_REJECTED", refusal));
    else if (outcome === undefined) this.#proposals.arrive(sequence, index, { value: index });
    else if (outcome.kind === "applied" || outcome.kind === "answered") {
      this.#proposals.arrive(sequence, index, outcome.result ?? { value: index });
    } else this.#proposals.refuse(sequence, outcome.kind);
  }

  confirmed(read: ReadState, applied: Index): void {
    this.#reads.confirm(read.key.sequence, read.index);
    this.#reads.release(applied);
  }

  appliedTo(index: Index): void {
    this.#reads.release(index);
  }

  dropped({ kind, firstKey, count, reason }: DroppedRequests): void {
    if (firstKey.replicaId !== this.#node.id || firstKey.incarnation !== this.#node.incarnation) return;
    const error = droppedRequestError(reason);
    if (kind === "readIndex") this.#reads.drop(firstKey.sequence, error);
    else this.#proposals.drop(firstKey.sequence, count, error);
  }

  transferred(result: LeaderTransferResult): void {
    this.#transfers.ended(result);
  }

  // Time.

  /** The clock jumped, so deadlines may be due earlier. */
  clockChanged(): void {
    this.#armTick();
  }

  /** After a freeze, a postponed tick runs immediately. */
  thawed(): void {
    this.#tickAt = 0;
    this.#armTick();
  }

  /** Schedules the next tick for the earliest deadline in the request tables. */
  #armTick(): void {
    const { world } = this.#node;
    const deadlineMs = Math.min(
      this.#proposals.deadlineMs,
      this.#reads.deadlineMs,
      this.#transfer?.request.deadlineMs ?? Number.POSITIVE_INFINITY,
    );
    if (!Number.isFinite(deadlineMs)) return;
    const due = Math.ceil(this.#node.timeOf(deadlineMs) / DESK_TICK_MS) * DESK_TICK_MS;
    if (this.#tickAt >= world.now && this.#tickAt <= due) return;
    this.#tickAt = due;
    world.after(due - world.now, EventKind.Turn, this.#node, () => this.#tick(due));
  }

  /** Expires requests, and sends reads again that got no answer. */
  #tick(due: number): void {
    if (due !== this.#tickAt) return;
    this.#tickAt = 0;
    const node = this.#node;
    const now = node.clock();
    this.#proposals.expire(now);
    const again = this.#reads.expire(now);
    const { request } = this.#transfer ?? {};
    if (request !== undefined && request.deadlineMs <= now) {
      request.fail("timeout", requestTimeoutError(request.kind, request.shardId));
      this.#transfer = undefined;
    }
    node.world.checks.deadlines(node);
    if (again) this.#askReads();
    this.#armTick();
  }
}

/** Cancels a request as a client's AbortSignal does. */
function cancel(request: RequestState): void {
  if (request.handedOver) request.fail("terminated", new OpError("DL_ERR_CANCELED"));
  else request.fail("aborted", new OpError("DL_ERR_ABORTED"));
}
