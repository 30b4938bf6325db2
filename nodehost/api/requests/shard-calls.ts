/**
 * Turns calls of a NodeHost into requests with a deadline and cancellation. A request that cannot be served is refused
 * before anything is queued.
 */

import { unconfirmedExportError } from "../../../shared/client/hosts/unconfirmed-export.js";
import { Slab } from "../../../shared/codec/slab.js";
import type { Env } from "../../../shared/env/env.js";
import { errorText, FatalStorageError, isOpError, OpError } from "../../../shared/errors.js";
import { type BytesInput, inputListToBytes, inputToBytes } from "../../../shared/input/input-bytes.js";
import { EntryType } from "../../../shared/raft/block.js";
import { encodeConfigChange } from "../../../shared/raft/membership-codec.js";
import type { JobDeadline, QueryMemoryLimiter } from "../../../shared/scheduling/shard-queue.js";
import { SLOW_CALL_RUN_TIME_MS } from "../../../shared/scheduling/slow-calls.js";
import {
  type Index,
  isSafeUint,
  type ReplicaId,
  type ShardId,
  type Target,
  type Term,
} from "../../../shared/types/ids.js";
import type { ConfigChange, ConfigChangeKind } from "../../../shared/types/membership.js";
import {
  type AutoPromote,
  checkAutoPromoteMaxLag,
  checkLogQueryRange,
  compactStoppedReplica,
  completePromotionPolicy,
  type Engine,
  type LogQueryResult,
  type LogRange,
  managedShardPromotionError,
  notLeaderError,
  type Replica,
  type RequestKind,
  type RequestResult,
  RequestState,
  requestErrorOf,
  type SnapshotOptions,
} from "../../engine/index.js";
import { needsWitnessProbe } from "../../raft/index.js";
import {
  ACTIVATE_COMMAND,
  SEAL_COMMAND,
  STATE_HASH_COMMAND,
  witnessHasNoDataError,
  witnessRoleChangeRefusal,
} from "../../rsm/index.js";
import { traceRequest } from "../events/diagnostics.js";
import type { CallOptions, ProposalOptions, ReadOptions } from "../options/call-options.js";
import { checkMemberTarget, resolveCallTimeoutMs } from "../options/options.js";
import { RejectionThrottle } from "./rejection-throttle.js";
import type { Session } from "./session.js";
import { convertStorageOrStateMachineError } from "./waiting.js";

const NOTHING = new Uint8Array(0);
/** Before a shard with one voter gets its first witness, the witness's host must answer a probe within this time. */
const PROBE_MS = 5_000;

/**
 * The arguments of a membership change. They name the member to add, promote or remove, and the membership on which the
 * change is based.
 */
export interface MembershipChangeArgs {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly target: Target;
  /** Config change index that must be current. 0 disables the check. */
  readonly configChangeIndex: number;
  /** See `ConfigChange.replaces`. */
  readonly replaces?: ReplicaId | undefined;
}

/**
 * A function that saves a snapshot of a replica and exports it. It resolves to the snapshot's index. It must await
 * `catchUp` before it saves the snapshot.
 */
export type SnapshotExporter = (
  replica: Replica,
  options: SnapshotOptions,
  catchUp: () => Promise<void>,
) => Promise<Index>;

type Finder = (shardId: ShardId) => Replica | undefined;

interface Opened {
  readonly request: RequestState;
  /** Undefined if the request is already settled. */
  readonly replica: Replica | undefined;
}

/** Turns a host's proposals, reads and other calls into requests to its local replicas. */
export class ShardCalls {
  readonly #engine: Engine;
  readonly #env: Env;
  readonly #exporter: SnapshotExporter;
  readonly #pace: RejectionThrottle;

  /** Finds the replica that serves a shard. */
  readonly #find: (shardId: ShardId) => Replica | undefined;
  /** True for the calls that a shard makes itself, which its limits do not concern. */
  #isExempt = false;

  constructor(
    engine: Engine,
    env: Env,
    exporter: SnapshotExporter,
    find: Finder = (shardId) => engine.replica(shardId),
  ) {
    this.#engine = engine;
    this.#env = env;
    this.#exporter = exporter;
    this.#find = find;
    this.#pace = new RejectionThrottle(env.timers);
  }

  /**
   * Returns a `ShardCalls` that is bound to this running instance of a replica. Its calls fail once the replica has
   * stopped, even if the shard is started again.
   */
  only(replica: Replica): ShardCalls {
    const find: Finder = (shardId) => (shardId === replica.shardId ? replica : undefined);
    const calls = new ShardCalls(this.#engine, this.#env, this.#exporter, find);
    calls.#isExempt = this.#isExempt;
    return calls;
  }

  /** Returns a `ShardCalls` whose calls are exempt from the limits of their shards. */
  exempt(): ShardCalls {
    const calls = new ShardCalls(this.#engine, this.#env, this.#exporter, this.#find);
    calls.#isExempt = true;
    return calls;
  }

  /** Returns the local replica of the shard, even if it has a fault. Throws DL_ERR_SHARD_NOT_FOUND. */
  found(shardId: ShardId): Replica {
    const replica = this.#find(shardId);
    if (replica === undefined) throw this.#notHere(shardId);
    return replica;
  }

  #notHere(shardId: ShardId): OpError {
    if (this.#engine.closed) return new OpError("DL_ERR_CLOSED", undefined, { outcome: "rejected" });
    return new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId}`);
  }

  /** True while the host restarts the shard's replica automatically, in order to reopen its state machine. */
  isRestarting(shardId: ShardId): boolean {
    return this.#engine.restarts.has(shardId);
  }

  #notRunning(shardId: ShardId): OpError {
    const restart = this.#engine.closed ? undefined : this.#engine.restarts.get(shardId);
    if (restart === undefined) return this.#notHere(shardId);
    return new OpError(restart.code, `the state machine of shard ${shardId} is being opened again`);
  }

  /**
   * Like `found`, but also throws DL_ERR_REPLICA_REMOVED or DL_ERR_REPLICA_FENCED if the replica has stopped working.
   */
  running(shardId: ShardId): Replica {
    const replica = this.#find(shardId);
    if (replica === undefined) throw this.#notRunning(shardId);
    if (!replica.working) throw replica.whyNotWorking();
    return replica;
  }

  propose(session: Session, given: BytesInput, options?: ProposalOptions): RequestState {
    const command = inputToBytes(given, "command");
    if (session.isNoOp) return this.#proposeWithoutSession(session.shardId, command, options);
    resolveCallTimeoutMs(options); // throws before the session changes
    const repeats = session.beginProposal(`${command.length}-${this.#env.crc32(command)}`);
    const { request, replica } = this.#open("propose", session.shardId, options);
    request.repeats = repeats;
    if (replica !== undefined) {
      const commands = [ownCommand(replica, request, command)];
      this.#submit(replica, request, commands, session);
    }
    request.onSettled((outcome) => session.endProposal(failureOf(outcome), repeats));
    return request;
  }

  /** Opens or closes the session. */
  proposeSession(session: Session, options?: CallOptions): RequestState {
    resolveCallTimeoutMs(options);
    session.beginTransition();
    const { request, replica } = this.#open("propose", session.shardId, options);
    if (replica !== undefined) {
      // A session is not a call, and adds no data. Closing one is always allowed.
      const refusal = session.isClosing ? undefined : replica.limiter?.checkAccess(true);
      this.#refuse(request, refusal ?? replica.propose(request, EntryType.Application, [NOTHING], session));
    }
    request.onSettled(({ result }) => session.endTransition(result?.value));
    return request;
  }

  proposeBatch(session: Session, given: readonly BytesInput[], options?: ProposalOptions): RequestState {
    const commands = inputListToBytes(given, "commands");
    if (commands.length === 0)
      throw new OpError("DL_ERR_INVALID_ARGUMENT", "the batch is empty, expected at least one command");
    if (!session.isNoOp)
      throw new OpError(
        "DL_ERR_INVALID_SESSION",
        "a batch cannot use a session, because a series id covers only one command",
      );
    const { request, replica } = this.#open("proposeBatch", session.shardId, options, commands.length);
    if (replica === undefined) return request;
    const owned = commands.map((command) => ownCommand(replica, request, command));
    this.#submit(replica, request, owned);
    return request;
  }

  #proposeWithoutSession(shardId: ShardId, command: Uint8Array, options?: ProposalOptions): RequestState {
    // This duplicates `#open`, to avoid allocating its result object for each proposal.
    const request = this.#request("propose", shardId, options);
    const replica = this.#find(shardId);
    if (replica === undefined) this.#refuse(request, this.#notRunning(shardId));
    if (replica === undefined || request.settled) return request;
    this.#submit(replica, request, [ownCommand(replica, request, command)]);
    return request;
  }

  #submit(replica: Replica, request: RequestState, commands: readonly Uint8Array[], session?: Session): void {
    const { limiter } = replica;
    let refusal: OpError | undefined;
    // Objects count their calls themselves, because their entries are outcomes of many calls and tasks.
    if (limiter !== undefined && !this.#isExempt && replica.serving)
      refusal = replica.holdsObjects ? limiter.admitSize(request, commands) : limiter.admitProposal(request, commands);
    this.#refuse(request, refusal ?? replica.propose(request, EntryType.Application, commands, session));
  }

  /**
   * Like `read`, for a caller that runs `query` afterwards. The limits count the query when it runs. This method only
   * saves the round of heartbeats if they would reject it.
   */
  readFor(shardId: ShardId, query: unknown, options?: ReadOptions): RequestState {
    const replica = this.#find(shardId);
    const isLimited = replica?.limiter !== undefined && !this.#isExempt && !isOfObjects(replica, query);
    const refusal = isLimited ? replica.limiter?.check(false) : undefined;
    if (refusal === undefined) return this.read(shardId, options);
    const request = this.#request("readIndex", shardId, options);
    this.#refuse(request, refusal);
    return request;
  }

  /** Requests a read index. No limit of the shard applies, because exports and the checks of the host need it too. */
  read(shardId: ShardId, options?: ReadOptions): RequestState {
    const maxAgeMs = options?.maxAgeMs === undefined ? 0 : options.maxAgeMs;
    if (!(maxAgeMs >= 0)) {
      throw new OpError("DL_ERR_INVALID_ARGUMENT", `maxAgeMs is ${String(maxAgeMs)}, expected milliseconds`);
    }
    // This duplicates `#open`, to avoid allocating its result object for each read.
    const request = this.#request("readIndex", shardId, options);
    const replica = this.#find(shardId);
    if (replica === undefined) this.#refuse(request, this.#notRunning(shardId));
    if (replica === undefined || request.settled) return request;
    request.anyReplica = options?.anyReplica === true;
    const isFresh = maxAgeMs > 0 && replica.requestCounts.freshMs >= this.#env.now() - maxAgeMs;
    if (isFresh && replica.working && !replica.isClosed && !(replica.defersReads && request.anyReplica))
      request.settle({ code: "completed", index: replica.rsm.applied });
    else this.#refuse(request, replica.read(request));
    return request;
  }

  /**
   * Queries the state machine after a completed read index. Throws DL_ERR_INVALID_OPERATION unless `state` is such a
   * completed request.
   */
  readLocal(state: RequestState, query: unknown): unknown {
    if (state.kind !== "readIndex" || state.outcome?.code !== "completed") {
      throw new OpError("DL_ERR_INVALID_OPERATION", "readLocalNode needs a completed readIndex");
    }
    return this.lookup(state.shardId, query);
  }

  /**
   * Loads the data that a query needs, so that the query does not block the event loop on the disk. Returns undefined
   * if nothing has to be loaded. Await the promise before requesting the read index, not after. During the wait the
   * replica may be restarted with an older state, and the query would then miss writes that the read index covers.
   */
  prefetch(shardId: ShardId, query: unknown): Promise<unknown> | undefined {
    return this.#find(shardId)?.rsm.prefetch?.(query);
  }

  /** Queries the local state machine in its current state, without a read index. */
  lookup(shardId: ShardId, query: unknown): unknown {
    return this.#lookup(this.running(shardId), query);
  }

  /**
   * Like `lookup`, but returns a promise if the query has to wait in the replica's query queue. A queued query fails if
   * the replica stops meanwhile, because a restarted replica may have a state from before the read index.
   */
  lookupInTurn(shardId: ShardId, query: unknown, limit: JobDeadline, gate?: QueryMemoryLimiter): unknown {
    const replica = this.running(shardId);
    const isImmediate = gate === undefined && (isOfObjects(replica, query) || replica.lookups.isFree);
    return isImmediate ? this.#lookup(replica, query) : this.#queueLookup(replica, query, limit, gate);
  }

  #queueLookup(
    replica: Replica,
    query: unknown,
    limit: JobDeadline,
    gate: QueryMemoryLimiter | undefined,
  ): Promise<unknown> {
    const find = (): unknown => {
      if (!replica.working) throw replica.whyNotWorking();
      return this.#lookup(replica, query);
    };
    return replica.lookups.call(find, limit, gate);
  }

  #lookup(replica: Replica, query: unknown): unknown {
    const { rsm, shardId } = replica;
    if (isOfObjects(replica, query)) return rsm.lookup(query);
    const refusal = this.#isExempt ? undefined : replica.limiter?.admit(false);
    if (refusal !== undefined) throw refusal;
    const startMs = this.#env.now();
    try {
      return rsm.lookup(query);
    } finally {
      const endMs = this.#env.now();
      const runMs = endMs - startMs;
      replica.lookups.charge(runMs);
      if (runMs >= SLOW_CALL_RUN_TIME_MS)
        this.#engine.slowCalls.log({ shardId, method: "lookup", runMs: Math.round(runMs) }, endMs);
    }
  }

  snapshot(shardId: ShardId, snapshot: SnapshotOptions, options?: CallOptions): RequestState {
    const { compactionOverhead } = snapshot;
    if (compactionOverhead !== undefined && !isSafeUint(compactionOverhead)) {
      const what = `compactionOverhead is ${String(compactionOverhead)}, expected a number of entries`;
      throw new OpError("DL_ERR_INVALID_ARGUMENT", what);
    }
    const { request, replica } = this.#open("snapshot", shardId, options);
    if (replica === undefined) return request;
    if (!replica.working) {
      this.#refuse(request, replica.whyNotWorking());
      return request;
    }
    const { exportPath, stale } = snapshot;
    // The read ends before the request does, so that the caller learns why nothing is exported.
    const limit = { ...options, timeoutMs: Math.ceil(request.timeoutMs * 0.9) };
    const catchUp = async (): Promise<void> => (stale === true ? undefined : this.catchUpForExport(replica, limit));
    const saved =
      exportPath === undefined ? replica.snapshotter.request(snapshot) : this.#exporter(replica, snapshot, catchUp);
    this.#settleWith(request, saved);
    return request;
  }

  /**
   * Resolves when the replica has applied every write that was acknowledged before the call. Rejects with
   * DL_ERR_SHARD_NOT_READY if no quorum confirms that in time.
   */
  async catchUpForExport(replica: Replica, options: CallOptions): Promise<void> {
    try {
      await awaitRequestCompletion(this.only(replica).read(replica.shardId, { ...options, readsSealed: true }));
    } catch (error) {
      throw unconfirmedExportError(replica.shardId, error);
    }
  }

  /** Compacts the log of a running replica, or of a stopped replica that has data on this host. */
  compaction(shardId: ShardId, replicaId: ReplicaId, options?: CallOptions): RequestState {
    const request = this.#request("compaction", shardId, options);
    if (request.settled) return request;
    const replica = this.#find(shardId);
    if (replica?.working === false) {
      this.#refuse(request, replica.whyNotWorking());
      return request;
    }
    const runs = replica?.replicaId === replicaId;
    const stopped = () =>
      this.#engine.exclusively(shardId, (ports) => compactStoppedReplica(ports, { shardId, replicaId }));
    const compacted = runs ? replica.snapshotter.compact() : stopped();
    this.#settleWith(request, compacted);
    return request;
  }

  #settleWith(request: RequestState, work: Promise<Index>): void {
    work.then(
      (index) => request.settle({ code: "completed", index }),
      (error: unknown) => {
        request.fail("rejected", asOpError(error, request.kind));
      },
    );
    this.#engine.watch(request);
  }

  /** Reads a range of the replica's log. Reading changes nothing, so a timeout has the outcome `rejected`. */
  async queryLog(shardId: ShardId, range: LogRange, options?: CallOptions): Promise<LogQueryResult> {
    checkLogQueryRange(range);
    const { request, replica } = this.#open("logQuery", shardId, options);
    let answer: LogQueryResult | undefined;
    if (replica !== undefined) {
      this.#engine.watch(request);
      if (!replica.working) this.#refuse(request, replica.whyNotWorking());
      else if (replica.config.isWitness) this.#refuse(request, witnessHasNoDataError(shardId, replica.replicaId));
      else {
        this.#engine.logQueries.query(replica, range).then(
          (found) => {
            answer = found;
            request.settle({ code: "completed", index: 0 });
          },
          (error: unknown) => request.fail("rejected", asOpError(error, request.kind)),
        );
      }
    }
    await awaitRequestCompletion(request);
    if (answer === undefined) throw new OpError("DL_ERR_INTERNAL", "the log query returned no result");
    return answer;
  }

  change(kind: ConfigChangeKind, step: MembershipChangeArgs, options?: CallOptions): RequestState {
    const { shardId, replicaId, target, configChangeIndex, replaces } = step;
    if (!isSafeUint(replicaId) || replicaId < 1) {
      throw new OpError("DL_ERR_INVALID_ARGUMENT", `replicaId is ${String(replicaId)}, expected an integer from 1`);
    }
    if (!isSafeUint(configChangeIndex)) {
      throw new OpError(
        "DL_ERR_INVALID_ARGUMENT",
        `configChangeIndex is ${String(configChangeIndex)}, expected a non-negative integer`,
      );
    }
    if (kind !== "remove") checkMemberTarget(target);
    const expectedConfigChangeIndex = configChangeIndex;
    const change: ConfigChange = { kind, replicaId, target, expectedConfigChangeIndex, bootstrap: false, replaces };
    const { request, replica } = this.#open("configChange", shardId, options);
    if (replica === undefined) return request;
    const never = witnessRoleChangeRefusal(replica.rsm.membership, change);
    if (!replica.working) this.#refuse(request, replica.whyNotWorking());
    else if (configChangeIndex === 0 && replica.config.orderedConfigChange) {
      const what = `configChangeIndex is 0, but shard ${shardId} requires the index that the change is based on`;
      this.#refuse(request, new OpError("DL_ERR_INVALID_ARGUMENT", what));
    } else if (never !== undefined) this.#refuse(request, new OpError("DL_ERR_REJECTED", never));
    else if (replica.config.strictReconfig && needsWitnessProbe(replica.rsm.membership, change)) {
      this.#addProbedWitness(request, replica, change);
    } else this.#proposeChange(request, replica, change);
    return request;
  }

  /**
   * Adds a witness on which the shard will depend immediately (`needsWitnessProbe`). The change is proposed only after
   * the witness's host has answered a probe.
   */
  #addProbedWitness(request: RequestState, asker: Replica, change: ConfigChange): void {
    const { replicaId, target } = change;
    const nowMs = this.#env.now();
    // The probe times out before the request does, so that the caller learns why the request failed.
    const deadlineMs = nowMs + Math.min(PROBE_MS, (request.deadlineMs - nowMs) / 2);
    const done = (hasAnswered: boolean): void => {
      if (request.settled) return;
      const what = `host ${target} does not answer, and shard ${asker.shardId} would depend on its witness`;
      if (hasAnswered) this.#proposeChange(request, asker, { ...change, bootstrap: true });
      else this.#refuse(request, new OpError("DL_ERR_UNSAFE", `${what}: start that host first`));
    };
    this.#engine.watch(request);
    this.#engine.probe({ asker, replicaId, target, deadlineMs, done });
  }

  transfer(shardId: ShardId, target: ReplicaId, options?: CallOptions): RequestState {
    const { request, replica } = this.#open("transfer", shardId, options);
    if (replica === undefined) return request;
    this.#engine.watch(request);
    this.#refuse(
      request,
      replica.askLeader((requests) => requests.transfer(request, target)),
    );
    const { role, term: fromTerm } = replica.raft;
    if (!request.settled && role === "leader")
      replica.leaderChoice = options?.isPlanned ? undefined : { request, target, fromTerm, atMs: this.#env.now() };
    return request;
  }

  /** Throws the error with which `promote` would be refused. */
  checkPromotion(shardId: ShardId, policy: AutoPromote): void {
    const { config, raft } = this.running(shardId);
    const refusal = config.managed
      ? managedShardPromotionError(shardId)
      : checkAutoPromoteMaxLag(completePromotionPolicy("autoPromote", policy), config);
    if (refusal !== undefined) throw refusal;
    if (raft.role !== "leader") throw notLeaderError(raft);
  }

  promote(shardId: ShardId, replicaId: ReplicaId, policy: AutoPromote, options?: CallOptions): RequestState {
    const full = completePromotionPolicy("policy", policy);
    const { request, replica } = this.#open("promotion", shardId, { timeoutMs: full.timeoutMs, ...options });
    if (replica === undefined) return request;
    const refusal = replica.config.managed
      ? managedShardPromotionError(shardId)
      : checkAutoPromoteMaxLag(full, replica.config);
    this.#engine.watch(request);
    this.#refuse(request, refusal ?? replica.askLeader((requests) => requests.promote(request, replicaId, full)));
    return request;
  }

  /** Appends a no-op entry, which follows all earlier proposals made through this host. Its command is for the replica layer. */
  barrier(shardId: ShardId, options?: CallOptions, command: Uint8Array = new Uint8Array(0)): RequestState {
    const { request, replica } = this.#open("barrier", shardId, options);
    if (replica !== undefined) this.#refuse(request, replica.propose(request, EntryType.Noop, [command]));
    return request;
  }

  /** Like `barrier`, but every replica hashes its state at the entry. */
  mark(shardId: ShardId, options?: CallOptions): RequestState {
    return this.barrier(shardId, options, STATE_HASH_COMMAND);
  }

  /** Appends the entry that seals the shard, or the entry that ends its standby (rsm/seal.ts). */
  changeSeal(shardId: ShardId, change: "seal" | "activate", options?: CallOptions): RequestState {
    const { request, replica } = this.#open("barrier", shardId, options);
    const command = change === "seal" ? SEAL_COMMAND : ACTIVATE_COMMAND;
    if (replica?.rsm.seal.sealedAt) request.settle({ code: "completed", index: replica.rsm.seal.sealedAt });
    else if (replica !== undefined) this.#refuse(request, replica.propose(request, EntryType.Noop, [command]));
    return request;
  }

  /** Does a ReadIndex round and checks that the replica was leader of the same term before and after it. */
  async verifyLeader(shardId: ShardId, options?: CallOptions): Promise<Term> {
    try {
      const { raft } = this.running(shardId);
      const { term } = raft;
      if (raft.role !== "leader") throw notLeaderError(raft);
      await awaitRequestCompletion(this.read(shardId, options));
      if (raft.role !== "leader" || raft.term !== term) throw notLeaderError(raft);
      return term;
    } catch (error) {
      await this.#pace.next();
      throw error;
    }
  }

  #proposeChange(request: RequestState, replica: Replica, change: ConfigChange): void {
    this.#refuse(request, replica.propose(request, EntryType.ConfigChange, [encodeConfigChange(change)]));
  }

  /** Rejects with `error`, but lets the event loop run if a caller keeps retrying without a pause. */
  async rejectPaced(error: OpError): Promise<never> {
    await this.#pace.next();
    throw error;
  }

  #refuse(request: RequestState, error: OpError | undefined): void {
    if (error !== undefined && request.fail("rejected", error)) request.toldAfter = this.#pace.next();
  }

  #request(kind: RequestKind, shardId: ShardId, options?: ProposalOptions, count = 1): RequestState {
    const timeoutMs = resolveCallTimeoutMs(options);
    const request = new RequestState(kind, shardId, this.#env.now() + timeoutMs, count);
    request.timeoutMs = timeoutMs;
    request.notifyCommit = options?.notifyCommit ?? false;
    request.isRemote = options?.isRemote === true;
    // A proposal that waits for a leader transfer is submitted to the new leader afterwards. Requests of shard 0 fail
    // instead of waiting, because a master that has lost the leadership must not submit its commands again.
    request.awaitsTransfer = !request.isRemote && shardId !== 0;
    request.leaderTerm = options?.leaderTerm ?? 0;
    request.onlyDeletes = options?.onlyDeletes === true;
    request.readsSealed = options?.readsSealed === true;
    traceRequest(request, this.#env.now);
    if (options?.signal !== undefined) cancelWith(request, options.signal);
    return request;
  }

  #open(kind: RequestKind, shardId: ShardId, options?: ProposalOptions, count = 1): Opened {
    const request = this.#request(kind, shardId, options, count);
    const replica = this.#find(shardId);
    if (replica === undefined) this.#refuse(request, this.#notRunning(shardId));
    return { request, replica: request.settled ? undefined : replica };
  }
}

/** Waits for the request. Unless its outcome is `completed`, throws the outcome's OpError. */
export async function awaitRequestCompletion(request: RequestState): Promise<{ readonly index: number }> {
  const outcome = await request.completed;
  if (outcome.code !== "completed") throw requestErrorOf(outcome);
  return outcome;
}

/**
 * Returns the deadline and signal that apply while an in-process read waits in the replica's query queue.
 *
 * If the caller has set no timeout, the default timeout only decides whether the queue accepts the read. An accepted
 * read waits as long as it takes, so a caller may start up to `LIMITS.pendingRequestsMax` reads together. Under lasting
 * overload, the queue refuses reads sooner: once earlier reads have waited for most of the default timeout, it refuses
 * a new read if the expected wait is too long.
 */
export function queryDeadlineOptions(request: RequestState, options: CallOptions | undefined): JobDeadline {
  const { deadlineMs, timeoutMs } = request;
  return { deadlineMs, timeoutMs, signal: options?.signal, isAdmissionOnly: options?.timeoutMs === undefined };
}

/**
 * True if the query comes from the code that runs replicated objects. That code passes its queries as functions, and
 * does its own timing and queueing of them, so `ShardCalls` need not do either.
 */
function isOfObjects(replica: Replica, query: unknown): boolean {
  return typeof query === "function" && replica.holdsObjects;
}

const commandSlab = new Slab();

/**
 * Copies the command, because the caller may reuse its buffer while the command is still queued. The command stays
 * queued until the engine next processes the replica. Commands from the network and from replicated objects are not
 * copied, because the host already owns their buffers.
 */
function ownCommand(replica: Replica, request: RequestState, command: Uint8Array): Uint8Array {
  return request.isRemote || replica.holdsObjects ? command : commandSlab.copy(command);
}

function failureOf(outcome: RequestResult): OpError | undefined {
  return outcome.code === "completed" ? undefined : requestErrorOf(outcome);
}

function asOpError(error: unknown, what: string): OpError {
  const typed = convertStorageOrStateMachineError(error, what, "rejected");
  if (isOpError(typed)) return typed;
  if (!(typed instanceof FatalStorageError)) return new OpError("DL_ERR_REJECTED", `${what}: ${errorText(typed)}`);
  return new OpError("DL_ERR_STORAGE_FAILED", `${what}: ${typed.message}`, { cause: typed });
}

/**
 * Fails the request when the signal aborts. If the request has not been handed to the Raft log yet, it has no effect on
 * the shard. Otherwise its outcome is unknown.
 */
function cancelWith(request: RequestState, signal: AbortSignal): void {
  const abort = (): void => {
    if (request.handedOver) request.fail("terminated", new OpError("DL_ERR_CANCELED"));
    else request.fail("aborted", new OpError("DL_ERR_ABORTED"));
  };
  if (signal.aborted) {
    abort();
    return;
  }
  signal.addEventListener("abort", abort, { once: true });
  request.onSettled(() => signal.removeEventListener("abort", abort));
}
