/**
 * The handle of an open request. Every request ends exactly once: completed, rejected, dropped (certainly not
 * appended), timeout or terminated (outcome unknown), or aborted. Promises are created only on demand, so that a batch
 * needs none per entry.
 */
import { OpError, type Outcome } from "../../../shared/errors.js";
import type { EntrySession, EntryType } from "../../../shared/raft/block.js";
import type { Index, ReplicaId, Term, TimeMs } from "../../../shared/types/ids.js";
import type { RequestDropReason } from "../../raft/types.js";
import type { Result } from "../../rsm/state-machine.js";

/**
 * How a request ended. The codes are those of the Dragonboat Raft library. After `timeout` and `terminated` the request
 * may still take effect.
 */
export type RequestCode = "completed" | "committed" | "rejected" | "dropped" | "timeout" | "terminated" | "aborted";

/** Outcome of a request. `error` is set unless the request completed, and says what is known about its effect. */
export interface RequestResult {
  readonly code: RequestCode;
  /** Result of a completed single proposal. */
  readonly result?: Result;
  /** Results of a completed batch of any size, one per command. */
  readonly results?: readonly Result[];
  /** The new leader after a completed transfer: normally the target, but another voter may have won the election. */
  readonly leader?: { readonly leaderId: ReplicaId; readonly term: Term };
  /** Log index of the (last) entry, the read index, or the index of the snapshot; 0 for a transfer. */
  readonly index: Index;
  /** Reason if the request did not complete. */
  readonly error?: OpError;
}

/** The kinds of request that a host's replicas carry out. */
export type RequestKind =
  | "propose"
  | "proposeBatch"
  | "configChange"
  | "readIndex"
  | "snapshot"
  | "transfer"
  | "promotion"
  | "barrier"
  | "logQuery"
  | "compaction";

/** The commands of one request, on their way to the Raft core. */
export interface QueuedProposal {
  readonly request: RequestState;
  readonly type: EntryType;
  readonly firstSequence: number;
  readonly commands: readonly Uint8Array[];
  /** The client session of the proposal. Only allowed with a single command. */
  readonly session?: EntrySession | undefined;
}

/**
 * The `QueuedProposal` of every new request. It is a class because an object literal would be slower. Proposals live
 * until they are applied, and when the objects from a literal live that long, V8 starts to allocate them directly in
 * the old generation. There, even a finished proposal keeps its commands in memory until the next full garbage
 * collection.
 */
export class NewProposal implements QueuedProposal {
  readonly request: RequestState;
  readonly type: EntryType;
  readonly commands: readonly Uint8Array[];
  readonly session: EntrySession | undefined;
  firstSequence = 0;

  constructor(request: RequestState, type: EntryType, commands: readonly Uint8Array[], session?: EntrySession) {
    this.request = request;
    this.type = type;
    this.commands = commands;
    this.session = session;
  }
}

type Listener = (result: RequestResult) => void;

/** Handle of one request. `completed` and `committed` never reject. */
export class RequestState {
  readonly kind: RequestKind;
  readonly shardId: number;
  readonly deadlineMs: TimeMs;
  /** Number of commands in a batch; 1 for all other requests. */
  readonly count: number;
  /** @internal The time from the start of the request to its deadline. */
  timeoutMs = 0;
  /** @internal Set when the request is passed to the Raft core. From then on the outcome of an abort is unknown. */
  handedOver = false;
  /** @internal Sequence number of the request's first command; set by PendingProposals. */
  firstSequence = 0;
  /**
   * @internal True if this request retries a client session's proposal, and the earlier attempt ended with an unknown
   * outcome. A refusal of this attempt does not show whether the earlier attempt was applied.
   */
  repeats = false;
  /** @internal If true, `commit` is called for the request's commands even if the host option `notifyCommit` is off. */
  notifyCommit = false;
  /**
   * @internal True if the caller can retry on another host. A stalled replica then fails the request immediately,
   * instead of letting it wait.
   */
  isRemote = false;
  /** @internal See `ReadOptions.anyReplica`. */
  anyReplica = false;
  /** @internal True for a remote caller's proposal in a session, which the caller can safely repeat on another host. */
  isRepeatable = false;
  /** @internal If true, the request waits for the end of a leadership transfer instead of failing. */
  awaitsTransfer = false;
  /** @internal If not 0, the proposal is appended only while this replica is the leader of this term. */
  leaderTerm: Term = 0;
  /** @internal Holds the proposal while the request is pending, if the proposal may have to be submitted again. */
  resubmittable: QueuedProposal | undefined;
  /**
   * @internal True if the caller has made sure that the command adds no data beyond a little bookkeeping. The command
   * is then allowed even while the replica accepts only deletions. See `ProposalOptions`.
   */
  onlyDeletes = false;
  /** @internal See `CallOptions.readsSealed`. */
  readsSealed = false;
  /**
   * @internal If set, a refused request's `completed` and `committed` promises resolve only after `toldAfter` has
   * resolved. The delay keeps a caller's retry loop from blocking the event loop (api/requests/rejection-throttle.ts).
   */
  toldAfter: Promise<void> | undefined;
  #outcome: RequestResult | undefined;
  /** The `onSettled` listeners. An array only if there are several, which is rare. */
  #waiting: Listener | Listener[] | undefined;
  #promise: Promise<RequestResult> | undefined;
  #committedPromise: Promise<RequestResult> | undefined;
  #onCommitted: Listener | undefined;
  #committedCount = 0;
  #committedIndex: Index = 0;
  #results: Result[] | undefined;
  #arrived = 0;

  /** @internal */
  constructor(kind: RequestKind, shardId: number, deadlineMs: TimeMs, count = 1) {
    this.kind = kind;
    this.shardId = shardId;
    this.deadlineMs = deadlineMs;
    this.count = count;
  }

  get settled(): boolean {
    return this.#outcome !== undefined;
  }

  /** The outcome; undefined while the request is open. */
  get outcome(): RequestResult | undefined {
    return this.#outcome;
  }

  /** Resolves when the request has ended; never rejects. */
  get completed(): Promise<RequestResult> {
    this.#promise ??= new Promise((resolve) => this.#tell(resolve));
    return this.#promise;
  }

  /**
   * Resolves to code `committed` and the log index when the request is committed: it is then certain to be applied
   * soon. That works only for proposals with `notifyCommit`, which can be set on the call or on the host. Without that
   * option, or if the request ends before it is committed, the promise resolves to the request's outcome. Never
   * rejects.
   */
  get committed(): Promise<RequestResult> {
    this.#committedPromise ??= new Promise((resolve) => {
      this.#tell(resolve);
      if (this.#committedIndex > 0) resolve({ code: "committed", index: this.#committedIndex });
      else this.#onCommitted = resolve;
    });
    return this.#committedPromise;
  }

  #tell(resolve: Listener): void {
    if (this.toldAfter === undefined) this.onSettled(resolve);
    else void this.toldAfter.then(() => this.onSettled(resolve));
  }

  /** @internal Records that one of the request's commands was committed. */
  commit(index: Index): void {
    this.#committedCount += 1;
    if (this.#committedCount < this.count) return;
    this.#committedIndex = index;
    this.#onCommitted?.({ code: "committed", index });
  }

  /**
   * Calls `call` once with the outcome, immediately if the request has already ended. If `call` throws, the error is
   * rethrown in a separate microtask, so that it does not interrupt the engine.
   */
  onSettled(call: (result: RequestResult) => void): void {
    const waiting = this.#waiting;
    if (this.#outcome !== undefined) callGuarded(call, this.#outcome);
    else if (waiting === undefined) this.#waiting = call;
    else if (typeof waiting === "function") this.#waiting = [waiting, call];
    else waiting.push(call);
  }

  /** @internal Records the result of one applied command. The last command completes the request. */
  arrive(ordinal: number, index: Index, result: Result): void {
    if (this.#outcome !== undefined) return;
    if (this.kind !== "proposeBatch") {
      this.settle({ code: "completed", result, index });
      return;
    }
    this.#results ??= new Array<Result>(this.count);
    this.#results[ordinal] = result;
    this.#arrived += 1;
    if (this.#arrived === this.count) this.settle({ code: "completed", results: this.#results, index });
  }

  /** @internal Ends the request. Returns false if it had already ended. */
  settle(result: RequestResult): boolean {
    if (this.#outcome !== undefined) return false;
    this.#outcome = result;
    this.resubmittable = undefined;
    const waiting = this.#waiting;
    this.#waiting = undefined;
    if (typeof waiting === "function") callGuarded(waiting, result);
    else if (waiting !== undefined) for (const call of waiting) callGuarded(call, result);
    return true;
  }

  /** @internal Ends the request with an error. Returns false if it had already ended. */
  fail(code: RequestCode, error: OpError): boolean {
    return this.settle({ code, error, index: 0 });
  }

  /**
   * @internal Fails the request because some or all of its commands were certainly not appended; `commands` says how
   * many. If they are only a part of a batch, the other commands may be in the log, so the outcome is unknown.
   */
  drop(commands: number, error: OpError): boolean {
    if (commands === this.count) return this.fail("dropped", error);
    const what = `${commands} of ${this.count} commands were not appended`;
    return this.fail("terminated", new OpError(error.code, what, { outcome: "unknown", cause: error }));
  }
}

function callGuarded(call: Listener, result: RequestResult): void {
  try {
    call(result);
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}

/** The error that a `syncX` call throws if the request did not complete. */
export function requestErrorOf(result: RequestResult): OpError {
  if (result.error !== undefined) return result.error;
  return new OpError(result.code === "timeout" ? "DL_ERR_TIMEOUT" : "DL_ERR_REJECTED", result.code);
}

/** Returns the error for a request that timed out. Its outcome is `rejected` for a read, and otherwise `unknown`. */
export function requestTimeoutError(kind: RequestKind, shardId: number): OpError {
  const outcome: Outcome = kind === "readIndex" || kind === "logQuery" ? "rejected" : "unknown";
  return new OpError("DL_ERR_TIMEOUT", `${kind} on shard ${shardId}`, { outcome });
}

/**
 * Returns the error for a request that the core dropped. Such a request was certainly not appended. `waiting` says what
 * the replica waits for.
 */
export function droppedRequestError(reason: RequestDropReason, waiting = ""): OpError {
  switch (reason) {
    case "configChangePending":
      return new OpError("DL_ERR_CONFIG_CHANGE_PENDING");
    case "busy":
      return new OpError("DL_ERR_SYSTEM_BUSY");
    case "notMember":
      return new OpError(
        "DL_ERR_INVALID_OPERATION",
        "this replica is not a member of the shard (yet): ask another replica",
      );
    case "notCaughtUp":
      return new OpError("DL_ERR_NOT_CAUGHT_UP");
    case "unsafe":
      return new OpError(
        "DL_ERR_UNSAFE",
        "the reachable members would not be a quorum after this change: first bring back the silent ones",
      );
    case "witness":
      return new OpError("DL_ERR_WITNESS");
    case "transferring":
      return new OpError("DL_ERR_SHARD_NOT_READY", "leadership is being transferred");
    case "noLeader":
      return new OpError("DL_ERR_SHARD_NOT_READY", `no leader is known${waiting === "" ? "" : `: ${waiting}`}`);
    default:
      return new OpError("DL_ERR_SHARD_NOT_READY", "the leader changed");
  }
}

/** Times out the requests whose deadline has passed. */
export function timeOutOverdueRequests(requests: Iterable<RequestState>, nowMs: TimeMs): void {
  for (const request of requests) {
    if (request.deadlineMs <= nowMs) request.fail("timeout", requestTimeoutError(request.kind, request.shardId));
  }
}
