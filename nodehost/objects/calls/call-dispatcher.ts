/**
 * The path that every call takes, whether it comes from gRPC, HTTP, a browser client, an effect or the embedded host. A
 * single call is a batch of one.
 *
 *   #enter     asks admission/gate.ts: the batch runs, waits for the end of a split, or goes to the shard's children
 *   #admitAll  checks each call (admission.ts) and the limits, and reads its object from disk if that is necessary
 *   #commands  passes commands to the executor, after one check that this replica is the runner
 *   #queries   answers queries on this replica (reads.ts), after one linearizable read barrier
 *
 * `authorize`, commands and queries are application code, so they run in time slices. Each of the three has its own
 * queue (shard-queue.ts).
 *
 * Invariants: each call ends exactly once, when `answer`, `fail`, `failAll` or `lookUp` is called on its batch. No call
 * waits for another call of the batch.
 *
 * A call that need not wait allocates no promise of its own. Each code path that waits is a separate method, because
 * such a path creates closures. V8 allocates the variables that a closure captures even if the branch with that closure
 * is not taken, so calls that do not wait would pay for them too.
 */

import { EMPTY_LIST, pushOrCreate } from "../../../shared/collections/lazy-list.js";
import { OpError } from "../../../shared/errors.js";
import { findShardOperationSpec, SHARD_OPERATIONS } from "../../../shared/objects/operations.js";
import {
  type BatchCallRef,
  type CallBatch,
  isShardOperationCall,
  type MemoryLimitedQueryExecutor,
  type ObjectAnswer,
  type ObjectCall,
  type ObjectCallOptions,
} from "../../../shared/objects/port.js";
import type { CallScheduler } from "../../../shared/scheduling/call-scheduler.js";
import { ShardQueue } from "../../../shared/scheduling/shard-queue.js";
import type { CallLimiter } from "../../../shared/types/shard-limits.js";
import type { CallOptions } from "../../api/options/call-options.js";
import { activityOfShardOperation, runShardOperation, type ShardOperationDeps } from "../admin/shard-operations.js";
import { type ActivityKind, activityVerdictOf, frozenOrRetiredShardError } from "../admission/gate.js";
import type { BatchArrival, CommandExecutor, MethodCall } from "../commands/command-executor.js";
import { jobDeadlineOf, type ReplicaPort } from "../ports/replica-port.js";
import type { RunnerElection } from "../releases/runner-election.js";
import { UnstoredValuesError } from "../releases/unstored-values.js";
import type { SplitCalls } from "../splits/split-calls.js";
import type { ExpiryWaits } from "../tasks/expiry-waits.js";
import type { AdmittedCall, CallAdmission } from "./admission.js";
import { type CallBatchHandler, CallBatchJob } from "./batch-job.js";
import type { ObjectReads } from "./reads.js";
import { UnknownMethod } from "./rollout-detector.js";

/**
 * The maximum number of attempts for a command whose `authorize` reads the state (see `#executeGuarded`). A command is
 * tried again if `authorize` denied it, but then allows it on the committed state. That should happen only if the
 * caller's rights have just changed, so reaching this limit means that `authorize` is inconsistent.
 */
const ROUNDS_MAX = 10;

type Batch = Omit<CallBatch, "shardId" | "timeoutMs">;

/** Consecutive calls of a batch, from the position `first`. */
interface BatchPart {
  readonly calls: Iterable<ObjectCall>;
  readonly first: number;
  readonly hasWaited?: boolean;
}

/** If a command's `authorize` uses the state, `round` counts the command's runs, starting at 1. */
type Accepted = AdmittedCall<MethodCall> & { readonly round?: number };

/** The components of a replica that `ObjectCallDispatcher` uses. */
export interface ObjectCallDispatcherDeps {
  readonly admission: CallAdmission;
  readonly election: RunnerElection;
  readonly executor: CommandExecutor;
  readonly reads: ObjectReads;
  readonly expiry: ExpiryWaits;
  readonly splitCalls: SplitCalls;
  readonly operated: ShardOperationDeps;
  readonly slices: CallScheduler;
}

const lookUpNow: MemoryLimitedQueryExecutor = async (find) => find();

/**
 * A batch of one call, which settles a promise. Only such a call may be a shard operation (admin/shard-operations.ts),
 * because the role that an operation needs is checked only for single calls.
 */
class SingleCall implements Batch {
  readonly calls: readonly [ObjectCall];
  readonly #options: ObjectCallOptions;
  readonly #resolve: (answer: ObjectAnswer) => void;
  readonly #reject: (error: unknown) => void;

  constructor(
    call: ObjectCall,
    options: ObjectCallOptions,
    resolve: (answer: ObjectAnswer) => void,
    reject: (error: unknown) => void,
  ) {
    this.calls = [call];
    this.#options = options;
    this.#resolve = resolve;
    this.#reject = reject;
  }

  answer(_: number, answer: ObjectAnswer): void {
    this.#resolve(answer);
  }

  fail(_: number, error: unknown): void {
    this.#reject(error);
  }

  async lookUp<Query extends BatchCallRef>(
    queries: Iterable<Query>,
    find: (query: Query) => ObjectAnswer | undefined,
  ): Promise<void> {
    const { lookUp = lookUpNow } = this.#options;
    for (const query of queries) {
      let hasRun = false;
      const answered = lookUp(() => {
        hasRun = true;
        return find(query);
      }).then((answer) => answer && this.#resolve(answer), this.#reject);
      if (!hasRun) await answered;
    }
  }
}

/**
 * The entry point for the calls of one replica. It admits each call, and passes it on as a command, query or operation.
 */
export class ObjectCallDispatcher {
  readonly #replica: ReplicaPort;
  readonly #deps: ObjectCallDispatcherDeps;
  /** The calls that wait for a time slice in which to call `authorize`. */
  readonly #admissions: ShardQueue;

  constructor(replica: ReplicaPort, deps: ObjectCallDispatcherDeps) {
    this.#replica = replica;
    this.#deps = deps;
    this.#admissions = new ShardQueue(deps.slices, replica.shardId);
  }

  /** Runs a single call, and resolves to its answer. Rejects with an OpError. */
  call(call: ObjectCall, options: ObjectCallOptions): Promise<ObjectAnswer> {
    return new Promise((resolve, reject) => this.#enter(new SingleCall(call, options, resolve, reject), options));
  }

  callAll(batch: CallBatch): void {
    const { timeoutMs } = batch;
    this.#enter(batch, timeoutMs === undefined ? {} : { timeoutMs });
  }

  #enter(batch: Batch, options: CallOptions): void {
    const operation = batch instanceof SingleCall && isShardOperationCall(batch.calls[0]) ? batch.calls[0] : undefined;
    // An effect wraps its call of an object in the operation `inside`.
    const callsObjects = operation === undefined || operation.name === "inside";
    // Ask the gate as if every object call were a command. Telling commands from queries needs the call's method, which
    // must not be looked up yet: after a split, the call goes to a child shard, which may have methods that this host
    // lacks.
    const work = callsObjects ? "command" : activityOfShardOperation(operation.name);
    const verdict = activityVerdictOf(work, this.#replica.machine);
    if (verdict === "runs") {
      if (callsObjects) this.#admitAll(batch, options, operation !== undefined);
      else settle(batch, 0, runShardOperation(this.#deps.operated, operation, options));
    } else if (verdict === "waits") this.#enterLater(work, batch, options);
    else if (verdict === "forwarded") {
      for (const [position, call] of batch.calls.entries())
        settle(batch, position, this.#forward(call, options, operation !== undefined));
    } else failBatch(batch, frozenOrRetiredShardError(this.#replica));
  }

  #enterLater(work: ActivityKind, batch: Batch, options: CallOptions): void {
    this.#deps.splitCalls.wait(work, options, batch.calls.length).then(
      (left) => this.#enter(batch, left),
      (error: unknown) => failBatch(batch, error),
    );
  }

  async #forward(call: ObjectCall, options: CallOptions, mayOperate: boolean): Promise<ObjectAnswer> {
    const { admission, splitCalls } = this.#deps;
    if (!isShardOperationCall(call)) return await splitCalls.forward(call, call.key, options);
    // `mayOperate` is false if the operation came inside a batch, where nobody has checked the sender's role. Do not
    // forward such a call: the child shard would run it as an operation sent by this host.
    if (!mayOperate) return await this.#refuseUnknown(admission.unknownType(call.type, call.name));
    const { key }: { key?: unknown } = Object(findShardOperationSpec(call.name)?.parse(call.args));
    if (typeof key !== "string") throw frozenOrRetiredShardError(this.#replica);
    return await splitCalls.forward(call, key, options);
  }

  #refuseUnknown(error: UnknownMethod): Promise<never> {
    return this.#replica.explainUnknown?.(error) ?? Promise.reject(error);
  }

  #admitAll(batch: Batch, options: CallOptions, isInside: boolean): void {
    if (!isInside && this.#hasAuthorize()) this.#admitInTurn(batch, options);
    else this.#admit({ calls: batch.calls, first: 0 }, batch, options, isInside);
  }

  #hasAuthorize(): boolean {
    for (const { authorize } of this.#replica.machine.definitions.values()) if (authorize !== undefined) return true;
    return false;
  }

  #admitInTurn(batch: Batch, options: CallOptions): void {
    const { now } = this.#deps.slices;
    const limit = jobDeadlineOf(options, now());
    const count = batch.calls.length;
    let hasWaited = false;
    const job: CallBatchJob<ObjectCall> = new CallBatchJob(batch.calls, limit, now, {
      run: (calls) => {
        const left = hasWaited ? { ...options, timeoutMs: Math.max(1, limit.deadlineMs - now()) } : options;
        this.#admit({ calls, first: count - job.left, hasWaited }, batch, left, false);
        return undefined;
      },
      reject: ({ length }, error) => {
        for (let position = count - length; position < count; position++) batch.fail(position, error);
      },
    });
    this.#admissions.add(job);
    hasWaited = true;
  }

  #admit({ calls, first, hasWaited }: BatchPart, batch: Batch, options: CallOptions, isInside: boolean): void {
    const { objects } = this.#replica.machine.data.tables;
    let commands: readonly Accepted[] = EMPTY_LIST;
    let queries: readonly Accepted[] = EMPTY_LIST;
    let position = first;
    // An effect is the shard's own work, which continues under every `access` and rate.
    const limiter = isInside ? undefined : this.#replica.limiter?.();
    for (const sent of calls) {
      try {
        // The replica may have stopped during the wait, and closed its tables.
        if (hasWaited === true) this.#replica.checkReadable();
        const call = isInside
          ? { shardId: sent.shardId, id: sent.id, ...SHARD_OPERATIONS.inside.parse(sent.args) }
          : sent;
        const admitted = this.#deps.admission.admit<MethodCall>(call, position, isInside);
        if (limiter !== undefined) this.#checkLimits(limiter, admitted);
        // Prefetch the object if it is not cached. A read that waits for the disk on this thread would stall all shards
        // of the host.
        const cold = objects.prefetch(call.type, call.key);
        if (cold !== undefined) this.#runAfter(cold, admitted, batch, options);
        else if (admitted.method.kind === "query") queries = pushOrCreate(queries, admitted);
        else commands = pushOrCreate(commands, admitted);
      } catch (error) {
        if (error instanceof UnknownMethod && !isInside) settle(batch, position, this.#refuseUnknown(error));
        else batch.fail(position, error);
      }
      position += 1;
    }
    if (queries.length > 0) void this.#queries(queries, batch, options);
    if (commands.length > 0) this.#commands(commands, batch, options);
  }

  /** Counts the call, or throws if the shard's limits forbid it. */
  #checkLimits(limiter: CallLimiter, { call, method }: Accepted): void {
    const { admission, election } = this.#deps;
    const isWrite = method.kind !== "query";
    // A retry of a command that has taken effect must get its answer.
    if (isWrite && admission.wasAnswered(call)) return;
    // Only the runner counts a command, because the other replicas send its caller there.
    const refusal = isWrite && !election.isRunner ? limiter.checkAccess(true) : limiter.admit(isWrite);
    if (refusal !== undefined) throw refusal;
  }

  #runAfter(ready: Promise<unknown>, call: Accepted, batch: Batch, options: CallOptions): void {
    ready.then(
      () =>
        call.method.kind === "query" ? this.#queries([call], batch, options) : this.#commands([call], batch, options),
      (error: unknown) => batch.fail(call.position, error),
    );
  }

  #commands(commands: readonly Accepted[], batch: Batch, options: CallOptions): void {
    try {
      if (this.#deps.election.check()) this.#execute(commands, batch, options);
      else this.#executeWhenCaughtUp(commands, batch, options);
    } catch (error) {
      if (this.#replica.awaitsSuccessor?.() === true) this.#commandsAfterSuccession(commands, batch, options);
      else failAll(batch, commands, error);
    }
  }

  /** Holds commands until the successor of a failed leader is known. A read barrier waits for exactly that. */
  #commandsAfterSuccession(commands: readonly Accepted[], batch: Batch, options: CallOptions): void {
    const { env } = this.#replica;
    const { deadlineMs } = jobDeadlineOf(options, env.now());
    this.#replica.readPoint(options).then(
      () => this.#commands(commands, batch, { ...options, timeoutMs: Math.max(1, Math.ceil(deadlineMs - env.now())) }),
      (error: unknown) => failAll(batch, commands, error),
    );
  }

  #executeWhenCaughtUp(commands: readonly Accepted[], batch: Batch, options: CallOptions): void {
    this.#deps.election.catchUp(options).then(
      () => this.#execute(commands, batch, options),
      (error: unknown) => failAll(batch, commands, error),
    );
  }

  #execute(commands: readonly Accepted[], batch: Batch, options: CallOptions): void {
    const { executor } = this.#deps;
    const arrival = executor.arrival(batch, options);
    for (const command of commands) {
      try {
        if (command.isDecided) executor.add(command.call, command.method, arrival, command.position);
        else this.#executeGuarded(command, batch, arrival, options);
      } catch (error) {
        batch.fail(command.position, error);
      }
    }
  }

  /**
   * Executes a command whose `authorize` uses the state. The executor calls `authorize` on the state that the command
   * would get. An approval is committed with the command's outcome. A denial writes nothing, so nothing proves that it
   * was based on the current state. That state could be wrong in two ways:
   * - It includes the changes of an earlier command in the same log entry, which may never be committed.
   * - This replica is a deposed leader, and has missed a newer command that granted the caller access.
   *
   * So a denial reaches the caller only if a linearizable read confirms it. Otherwise the command runs again.
   */
  #executeGuarded(admitted: Accepted, batch: Batch, arrival: BatchArrival, options: CallOptions): void {
    const { admission, executor, reads } = this.#deps;
    const { call, method, position, round = 1 } = admitted;
    let unconfirmed: OpError | undefined;
    const guard: MethodCall["guard"] = (subject) => {
      if (admission.allows(admitted, subject)) return undefined;
      unconfirmed = new OpError("DL_ERR_DROPPED", `authorize kept changing its verdict during ${ROUNDS_MAX} runs`);
      return unconfirmed;
    };
    const left = (): CallOptions => {
      return { ...options, timeoutMs: Math.max(1, Math.ceil(arrival.deadlineMs - this.#replica.env.now())) };
    };
    const fail = (_: number, error: unknown): void => {
      if (error !== unconfirmed || round === ROUNDS_MAX) batch.fail(position, error);
      else {
        reads
          .read("command", left(), () => admission.confirm(admitted), call)
          .then(
            () => this.#commands([{ ...admitted, round: round + 1 }], batch, left()),
            (refusal: unknown) => batch.fail(position, refusal),
          );
      }
    };
    const recipient = { answer: (_: number, answer: ObjectAnswer) => batch.answer(position, answer), fail };
    executor.add({ ...call, guard }, method, { ...arrival, recipient }, position);
  }

  /** Answers queries after one shared linearizable read barrier. Never rejects. */
  async #queries(queries: readonly Accepted[], batch: Batch, options: CallOptions): Promise<void> {
    const arrivedMs = this.#replica.env.now();
    let ready = queries;
    try {
      await this.#replica.readPoint({ ...options, anyReplica: true });
      if (this.#deps.expiry.isNeeded) ready = queries.filter((query) => !this.#waits(query, batch, options, arrivedMs));
    } catch (error) {
      // Clients repeat these queries, for example during an election, and must not pay for each attempt.
      this.#replica.limiter?.()?.refund(queries.length);
      return failAll(batch, queries, error);
    }
    if (ready.length > 0) this.#answerInTurn(ready, batch, options, arrivedMs);
  }

  #answerInTurn(queries: readonly AdmittedCall[], batch: Batch, options: CallOptions, arrivedMs: number): void {
    const { reads, slices } = this.#deps;
    const answer = (query: AdmittedCall): ObjectAnswer | undefined => {
      try {
        return reads.answer(query, arrivedMs);
      } catch (error) {
        if (!(error instanceof UnstoredValuesError)) throw error;
        return void this.#answerWhenStored(query, error, batch, { options, arrivedMs });
      }
    };
    const limit = jobDeadlineOf(options, arrivedMs);
    const work: CallBatchHandler<AdmittedCall> = {
      run: (some) => batch.lookUp(some, answer),
      reject: (rest, error) => failAll(batch, rest, error),
    };
    const { hot } = reads;
    let quiet = queries;
    if (hot?.objects.hasAny(arrivedMs) === true) {
      const ofHot = queries.filter(({ call }) => hot.objects.has(call));
      quiet = queries.filter(({ call }) => !hot.objects.has(call));
      if (ofHot.length > 0) hot.queue.add(new CallBatchJob(ofHot, limit, slices.now, work));
    }
    if (quiet.length > 0) reads.queue.add(new CallBatchJob(quiet, limit, slices.now, work));
  }

  /** Stores the made-up values that a query has met, and then runs the query again. */
  #answerWhenStored(
    query: AdmittedCall,
    { values }: UnstoredValuesError,
    batch: Batch,
    { options, arrivedMs }: { readonly options: CallOptions; readonly arrivedMs: number },
  ): void {
    const timeoutMs = Math.max(1, Math.ceil(jobDeadlineOf(options, arrivedMs).deadlineMs - this.#replica.env.now()));
    this.#deps.operated.madeUp.store(values, { ...options, timeoutMs }).then(
      () => this.#answerInTurn([query], batch, options, arrivedMs),
      (error: unknown) => batch.fail(query.position, error),
    );
  }

  /**
   * Returns true if the query must not be answered now, because its object has expired. In that case this method takes
   * over: it answers the query after the expiry is processed, or it fails the query.
   */
  #waits(query: AdmittedCall, batch: Batch, options: CallOptions, arrivedMs: number): boolean {
    const fail = (error: unknown): void => batch.fail(query.position, error);
    try {
      const ended = this.#deps.expiry.wait("query", query.call, options);
      ended?.then(() => this.#answerInTurn([query], batch, options, arrivedMs), fail);
      return ended !== undefined;
    } catch (error) {
      fail(error);
      return true;
    }
  }
}

function settle(batch: Batch, position: number, answer: Promise<ObjectAnswer>): void {
  answer.then(
    (value) => batch.answer(position, value),
    (error: unknown) => batch.fail(position, error),
  );
}

function failAll(batch: Batch, calls: readonly BatchCallRef[], error: unknown): void {
  if (calls.length === batch.calls.length) failBatch(batch, error);
  else for (const { position } of calls) batch.fail(position, error);
}

/**
 * Fails the whole batch in one step if possible. This must be cheap, because during an election every call is refused
 * and retried many times.
 */
function failBatch(batch: Batch, error: unknown): void {
  if (batch.failAll !== undefined) batch.failAll(error);
  else for (const position of batch.calls.keys()) batch.fail(position, error);
}
