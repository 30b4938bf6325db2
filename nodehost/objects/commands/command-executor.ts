/**
 * Runs the commands, alarms and messages of one shard.
 *
 * Commands that arrive together run one after the other, each on the state that the previous one left, and their
 * outcomes are proposed as one log entry. While an object has outcomes that are not applied yet, its next commands
 * wait. So no answer is sent before everything it depends on is committed: answers, refusals and failures alike are
 * part of the entry. If an outcome is stale, because another leader changed the object first, its commands run again.
 *
 * The commands of an expired object are set aside until the object is removed, or until its overdue tasks have
 * postponed the expiry.
 */

import { hashOfKey } from "../../../shared/codec/mix.js";
import { EMPTY_LIST, pushOrCreate } from "../../../shared/collections/lazy-list.js";
import { type ErrorCode, invalidArgumentWithReason, isOpError, OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { LIMITS } from "../../../shared/limits.js";
import { checkDeadlineNotTooFar } from "../../../shared/objects/deadline.js";
import type { EffectCallMessage, EffectCallOrigin, Message } from "../../../shared/objects/message.js";
import { OUTCOMES_PER_ENTRY_MAX } from "../../../shared/objects/operations.js";
import type { BatchResultSink, CallId, ObjectAnswer, ObjectCall } from "../../../shared/objects/port.js";
import type { CallScheduler } from "../../../shared/scheduling/call-scheduler.js";
import { LoadShedder } from "../../../shared/scheduling/load-shedder.js";
import { ShardQueue } from "../../../shared/scheduling/shard-queue.js";
import { isSlowCall, SLOW_CALL_RUN_TIME_MS } from "../../../shared/scheduling/slow-calls.js";
import type { AcceptedWriteKinds } from "../../../shared/types/capacity.js";
import type { CallOptions } from "../../api/options/call-options.js";
import type { RequestResult } from "../../engine/index.js";
import {
  type ActivityKind,
  activityOfTask,
  checkCanStillRunInShardState,
  conditionBlocks,
  expiredObjectWaitReason,
  objectTooNewReason,
} from "../admission/gate.js";
import { heapLimitErrorSuffixOf } from "../admission/heap-budgets.js";
import type { MethodCounters } from "../method-runs/method-counters.js";
import {
  appliedResultOrError,
  DEFAULT_OBJECT_CALL_TIMEOUT_MS,
  INTERNAL_REQUEST_OPTIONS,
  type ReplicaPort,
  shardTime,
} from "../ports/replica-port.js";
import type { RunnerElection } from "../releases/runner-election.js";
import type { ObjectName } from "../state/expiry.js";
import {
  type Answer,
  type AnswerCallerBinding,
  AnswerKind,
  callResultOfAnswer,
  encodeOutcomesEntry,
  type Outcome,
} from "../state/formats/outcome.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import { type Envelope, TaskKind, taskDisplayName } from "../state/formats/task.js";
import {
  ANSWER_SWEEP_INTERVAL_MS as ANSWERS_SWEEP_MS,
  answerBindingOf,
  checkCallId,
  storedAnswerOrError,
} from "../state/stores/stored-answers.js";
import { objectIdOf, type Task, taskSizeBytes } from "../state/stores/task-store.js";
import { type BackpressureCheck, MessageSenderKind } from "../tasks/backpressure.js";
import { type AppInvoker, mustStoreState } from "./app-invoker.js";
import type { Method, MethodTarget } from "./method.js";
import { isFailedAnswer, OutcomeBuilder, runTask, type TaskRunDeps } from "./outcome-builder.js";
import { proposeAcrossTerms } from "./slow-outcomes.js";

/** An entry is proposed when its outcomes reach this size. */
const ENTRY_BYTES = 256 * 1024;
/** Maximum number of commands of one object in one entry. */
const CALLS_MAX = 512;
/**
 * How often a command runs at most, if the state machine keeps rejecting its outcome as stale. The second run normally
 * succeeds, so reaching this limit points to a bug.
 */
const RUNS_MAX = 20;
const SWEEP_MS = 100;
const IDLE_QUEUES = 1024;
/** The placeholder result with which a task is settled. Nobody reads it. */
const DONE: ObjectAnswer = { value: new Uint8Array(0), index: 0 };
/**
 * A placeholder answer for an effect that calls its own object after that object was removed. The placeholder becomes
 * `objectRemovedError` only after the outcome is committed. Until then, the object may merely appear to be missing
 * because this replica's state is stale.
 */
const REMOVED: Answer = { kind: AnswerKind.Failed, code: "", value: DONE.value };

/** The id of all calls of the built-in command that stores made-up values. No answer is stored under it. */
const STORE_ID: CallId = { client: "", number: 1, latestMs: Number.MAX_SAFE_INTEGER, confirmed: 0 };

/** A call of a command or query, from a client or from an effect. */
export type MethodCall = ObjectCall &
  EffectCallMessage & {
    /**
     * Called just before a command runs, to check `authorize`. If the guard returns an error, the call fails
     * immediately, without waiting for a commit. The guard may have seen uncommitted state, so calls/call-dispatcher.ts confirms
     * the refusal with a linearizable read before the client gets it.
     */
    readonly guard?: ((subject: Pick<MethodTarget, "state">) => OpError | undefined) | undefined;
  };

/** The error for an effect that calls its own object after the object was removed. */
export function objectRemovedError({ type, key }: Pick<Message, "type" | "key">): OpError {
  const what = `${type} ${JSON.stringify(key)} was removed or has expired`;
  return new OpError("DL_ERR_REJECTED", `${what}, so the effects that it has started cannot call it`);
}

interface Command {
  readonly call: MethodCall;
  readonly id: CallId;
  /** The method to run. It is looked up again if the definition is replaced while the command waits. */
  method: Method;
  readonly binding: AnswerCallerBinding;
}

/** The common fields of commands or tasks that have arrived together. */
export interface BatchArrival {
  readonly recipient: BatchResultSink;
  readonly signal: AbortSignal | undefined;
  /** The shard's wall-clock time at the arrival. The other times here come from the monotonic clock. */
  readonly timeMs: number;
  readonly arrivedMs: number;
  readonly timeoutMs: number;
  readonly deadlineMs: number;
}

/** What the executor needs to delay commands and tasks of an expired object. tasks/expiry-waits.ts implements it. */
interface Expiries {
  blocks(work: ActivityKind, stored: StoredObject | undefined, now: number, origin?: EffectCallOrigin): boolean;
  hurry(object: ObjectName, resume: () => void): void;
  onChanged(object: ObjectName): void;
}

/** The components of a replica that a `CommandExecutor` uses. */
export interface CommandExecutorDeps extends TaskRunDeps {
  readonly election: RunnerElection;
  readonly counters: Pick<MethodCounters, "count">;
  readonly expiry: Expiries;
  readonly slices: CallScheduler;
}

/** A command or task that waits, or whose outcome is proposed. */
interface Pending {
  readonly work: Command | Task;
  readonly arrival: BatchArrival;
  /** The call's index in its batch, by which the recipient identifies it. */
  readonly position: number;
  /** True until the command or task is settled: answered, failed, canceled or timed out. */
  open: boolean;
  /** The method's answer, set while the outcome is proposed. */
  answer: Answer | undefined;
  runs: number;
  /** The time from the arrival to the last run, in whole milliseconds. */
  waitMs: number;
  /** The duration of the last run, in whole milliseconds. */
  runMs: number;
  /** Stops listening to the caller's signal. */
  unlisten: (() => void) | undefined;
}

/** The commands and tasks of one object, in the order of their arrival. */
interface Queue {
  readonly type: string;
  readonly key: string;
  waiting: readonly Pending[];
  /** True if the queue has outcomes that are not applied yet, or is in `#ready`. */
  busy: boolean;
}

interface Group {
  readonly queue: Queue;
  readonly outcome: Outcome;
  readonly calls: readonly Pending[];
  readonly bytes: number;
  readonly startedBytes: number;
}

/** Queues the commands and tasks of one shard by object, runs them, and proposes their outcomes to the log. */
export class CommandExecutor {
  readonly #replica: ReplicaPort;
  readonly #election: RunnerElection;
  readonly #application: AppInvoker;
  readonly #courier: CommandExecutorDeps["courier"];
  readonly #deps: CommandExecutorDeps;
  readonly #counters: CommandExecutorDeps["counters"];
  readonly #turns: ShardQueue;
  readonly #wait: LoadShedder;
  /**
   * The tasks of the current `runTasks` call that must wait for capacity, and the tasks queued behind them. A task
   * waits if it cannot send its messages yet, or if this host has no capacity for its write.
   */
  #blocked = new Map<Task, BackpressureCheck>();
  /**
   * The queue of each object (see `#idOf`). Idle queues are kept for a while, because removing each one immediately
   * costs more in memory management than it saves.
   */
  #queues = new Map<number | string, Queue>();
  #queuesMax = IDLE_QUEUES;
  /**
   * Queues whose commands run in the executor's next time slice, or as soon as the host has capacity for their
   * outcomes.
   */
  #ready: Queue[] = [];
  #isScheduled = false;
  /**
   * The entries in flight. This is not a Set: V8 replaces a Set's hash table as items come and go, and the old tables
   * would keep the calls alive until a full GC.
   */
  readonly #proposed: (readonly Group[])[] = [];
  /** The commands that wait until the expiry of their object is processed, by the object's type and key. */
  readonly #setAside = new Map<string, Set<Pending>>();
  #openCount = 0;
  #sweeping = false;
  #isClosed = false;
  /** The start time of the next run. It is taken from the end of the previous run, which saves reading the clock. */
  #clockMs = 0;
  /**
   * Calls whose outcomes are already proposed do not time out before this time. It is set after a slow run, which may
   * have used up the calls' timeouts. If the calls timed out, their callers would retry, and the slow commands would
   * run again.
   */
  #graceEndMs = 0;
  /** Which writes the host has capacity for, read once at the start of each time slice. */
  #accepts: AcceptedWriteKinds = "all";

  constructor(replica: ReplicaPort, deps: CommandExecutorDeps) {
    const { election, application, courier, counters } = deps;
    this.#replica = replica;
    this.#election = election;
    this.#application = application;
    this.#courier = courier;
    this.#deps = deps;
    this.#counters = counters;
    this.#turns = new ShardQueue(deps.slices, replica.shardId);
    this.#wait = new LoadShedder(deps.slices.meter, replica.shardId);
  }

  /** Creates the `BatchArrival` for a batch of commands, so that the clocks are read once for all of them. */
  arrival(
    recipient: BatchResultSink,
    { timeoutMs = DEFAULT_OBJECT_CALL_TIMEOUT_MS, signal }: CallOptions,
  ): BatchArrival {
    const arrivedMs = this.#replica.env.now();
    const timeMs = shardTime(this.#replica);
    return { recipient, signal, timeMs, arrivedMs, timeoutMs, deadlineMs: arrivedMs + timeoutMs };
  }

  /**
   * Queues a command, or throws an OpError if it is not accepted. Its answer or error later goes to
   * `arrival.recipient`.
   */
  add(call: MethodCall, method: Method, arrival: BatchArrival, position: number): void {
    const { id, shardId } = call;
    if (id === undefined)
      throw invalidArgumentWithReason(
        "isCommand",
        `${method.what} is a command: over HTTP use POST, and over gRPC give it a call id`,
      );
    checkCallId(id);
    checkDeadlineNotTooFar(id, arrival.timeMs);
    if (this.#openCount >= LIMITS.objectCallsMax) {
      this.#deps.slices.meter.addRejected(shardId, 1, "host");
      throw new OpError("DL_ERR_SYSTEM_BUSY", `too many calls of shard ${shardId} are in progress`);
    }
    const command = { call, id, method, binding: answerBindingOf(call, id, arrival.timeMs) };
    const queue = this.#queueOf(call);
    if (this.#openCount === 0) this.#wait.reset(arrival.arrivedMs);
    else if (this.#wait.isBacklogged) this.#checkWait(queue, command, arrival);
    this.#enqueue(queue, command, arrival, position);
  }

  /** Runs the built-in command `Methods.store` on an object. Rejects with an OpError. */
  store(object: Pick<MethodCall, "type" | "key" | "args">, options: CallOptions): Promise<void> {
    return new Promise((resolve, reject) => {
      const definition = this.#replica.machine.definitions.get(object.type);
      if (definition === undefined) return resolve();
      if (this.#isClosed) throw new OpError("DL_ERR_SHARD_CLOSED");
      const method = this.#application.methods(definition).store;
      const arrival = this.arrival({ answer: () => resolve(), fail: (_, error) => reject(error) }, options);
      const call = { ...object, shardId: this.#replica.shardId, name: method.name };
      const binding = answerBindingOf(call, STORE_ID, arrival.timeMs);
      this.#enqueue(this.#queueOf(call), { call, id: STORE_ID, method, binding }, arrival, 0);
    });
  }

  /**
   * Throws if the command would wait too long in the queue. Objects are served round-robin. So for a command of an idle
   * object, the estimated wait does not include the whole backlog of another, busy object.
   */
  #checkWait({ waiting }: Queue, command: Command, { arrivedMs, timeoutMs }: BatchArrival): void {
    const ahead = Math.min(this.#openCount, (waiting.length + 1) * (this.#ready.length + this.#proposed.length));
    if (!this.#wait.exceeds(ahead, timeoutMs, arrivedMs) || this.#wasApplied(command)) return;
    throw this.#wait.reject(1, timeoutMs, arrivedMs);
  }

  /**
   * True if the command has a stored answer. Such a retry only fetches that answer, so it is never rejected for
   * overload, and does not wait for the log.
   */
  #wasApplied(work: Command | Task): boolean {
    return "call" in work && typeof this.#replica.machine.answers.find(work.id, work.call.caller ?? "") === "object";
  }

  /**
   * Runs the tasks. Once all have settled, it resolves to the tasks that must wait for capacity. Rejects if the outcome
   * of any task may not have been applied.
   */
  async runTasks(tasks: readonly Task[]): Promise<ReadonlyMap<Task, BackpressureCheck>> {
    this.#blocked = new Map();
    const errors: unknown[] = [];
    await new Promise<void>((resolve) => {
      let left = tasks.length;
      const answer = (): void => {
        left -= 1;
        if (left <= 0) resolve();
      };
      const fail = (_: number, error: unknown): void => {
        errors.push(error);
        answer();
      };
      // All tasks share one deadline. With separate deadlines, a message could time out while a later message still
      // runs, which would break their order.
      const arrival = this.arrival({ answer, fail }, INTERNAL_REQUEST_OPTIONS);
      for (const task of tasks) this.#enqueue(this.#queueOf(task), task, arrival, 0);
      if (tasks.length === 0) resolve();
    });
    if (errors.length > 0) throw errors[0];
    return this.#blocked;
  }

  /** Ends all open calls. */
  close(code: ErrorCode): void {
    this.#isClosed = true;
    for (const pending of this.#open()) this.#giveUp(pending, code);
  }

  #queueOf({ type, key }: Pick<Queue, "type" | "key">): Queue {
    if (this.#queues.size >= this.#queuesMax) this.#dropIdleQueues();
    const id = this.#idOf(type, key);
    return this.#queues.get(id) ?? this.#queues.getOrInsert(id, { type, key, waiting: EMPTY_LIST, busy: false });
  }

  /** Returns the key's hash, unless another object's queue has it. A Map would intern each string that it looks up. */
  #idOf(type: string, key: string): number | string {
    const hash = hashOfKey(key) | 0;
    const found = this.#queues.get(hash);
    return found === undefined || (found.key === key && found.type === type) ? hash : objectIdOf({ type, key });
  }

  #dropIdleQueues(): void {
    const queues = this.#queues.values();
    this.#queues = new Map();
    for (const queue of queues) if (queue.busy) this.#queues.set(this.#idOf(queue.type, queue.key), queue);
    this.#queuesMax = 2 * this.#queues.size + IDLE_QUEUES;
  }

  #enqueue(queue: Queue, work: Command | Task, arrival: BatchArrival, position: number): void {
    const pending = {
      work,
      arrival,
      position,
      open: true,
      answer: undefined,
      runs: 0,
      waitMs: 0,
      runMs: 0,
      unlisten: undefined,
    };
    this.#openCount += 1;
    queue.waiting = pushOrCreate(queue.waiting, pending);
    if (!queue.busy) this.#runSoon(queue);
    if (arrival.signal !== undefined) this.#cancelWith(arrival.signal, pending);
    if (!this.#sweeping) this.#sweepLater();
  }

  #cancelWith(signal: AbortSignal, pending: Pending): void {
    const abort = (): void => this.#giveUp(pending, "DL_ERR_CANCELED");
    signal.addEventListener("abort", abort);
    pending.unlisten = () => signal.removeEventListener("abort", abort);
    if (signal.aborted) abort();
  }

  #runSoon(queue: Queue): void {
    queue.busy = true;
    this.#ready.push(queue);
    this.#schedule();
  }

  /** Schedules a time slice for the ready queues. Returns false if there are none. */
  readonly #schedule = (): boolean => {
    if (this.#ready.length === 0) return false;
    if (!this.#isScheduled) this.#replica.env.timers.soon(this.#awaitTurn);
    this.#isScheduled = true;
    return true;
  };

  readonly #awaitTurn = (): void => this.#turns.run((endMs) => this.#turn(endMs));

  /** Runs the waiting commands of all objects that have no outcome in flight, and proposes the outcomes. */
  #turn(endMs: number): void {
    const ready = this.#ready;
    this.#ready = [];
    this.#isScheduled = false;
    try {
      this.#replica.checkReadable();
      checkCanStillRunInShardState("command", this.#replica.machine);
      if (!this.#election.check())
        throw new OpError("DL_ERR_SHARD_NOT_READY", "a new term has begun, and this replica must catch up first");
    } catch (error) {
      const refusal = isOpError(error) ? error : new OpError("DL_ERR_INTERNAL", undefined, { cause: error });
      for (const queue of ready) {
        queue.busy = false;
        this.#refuseWaiting(queue, refusal);
      }
      return;
    }
    const { env, capacity } = this.#replica;
    this.#accepts = capacity.accepts();
    const now = shardTime(this.#replica);
    let groups: Group[] = [];
    let bytes = 0;
    let isLogBusy = false;
    for (const queue of ready) {
      if (isLogBusy) {
        this.#ready.push(queue);
        continue;
      }
      this.#clockMs = env.now();
      if (this.#clockMs > endMs) {
        this.#runSoon(queue);
        continue;
      }
      const next = this.#accepts === "nothing" ? undefined : this.#nextOf(queue);
      if (next !== undefined) {
        const nextBytes = argumentBytesOf(next);
        // If this command must wait for space in the log, all later objects wait too. Otherwise their calls, which may
        // have more time left before their deadlines, would keep taking the space and starve this command.
        isLogBusy = !capacity.fitsInLog(next.arrival, nextBytes, this.#clockMs) && !this.#wasApplied(next.work);
        if (isLogBusy || !capacity.hasRoom(bytes + nextBytes)) {
          this.#ready.push(queue);
          continue;
        }
      }
      const group = this.#runUnlessDamaged(queue, now, endMs);
      if (group === undefined) {
        queue.busy = false;
        continue;
      }
      groups.push(group);
      this.#replica.budgets.propose(group.startedBytes);
      bytes += group.bytes;
      capacity.reserveLog(group.bytes);
      if (bytes < ENTRY_BYTES && groups.length < OUTCOMES_PER_ENTRY_MAX) continue;
      this.#propose(groups, now);
      groups = [];
      bytes = 0;
    }
    if (groups.length > 0) this.#propose(groups, now);
    if (this.#ready.length > 0) capacity.wait(this.#schedule);
  }

  /**
   * Returns the object's first unsettled command or task. On the way, it rejects commands that would miss their
   * deadline.
   */
  #nextOf({ waiting }: Queue): Pending | undefined {
    for (const pending of waiting) {
      const { work, open } = pending;
      if (open && !("call" in work && this.#rejectIfLate(pending, work))) return pending;
    }
    return undefined;
  }

  #refuseWaiting(queue: Queue, error: OpError): void {
    for (const pending of queue.waiting) this.#settle(pending, error);
    queue.waiting = EMPTY_LIST;
  }

  /**
   * Runs an object's queue, and fails its calls if a read has hit corrupt data. An outcome must not depend on such a
   * read, even if the command has caught the error.
   */
  #runUnlessDamaged(queue: Queue, now: number, endMs: number): Group | undefined {
    const { machine } = this.#replica;
    const { damagedReads } = machine;
    let group: Group | undefined;
    try {
      group = this.#runQueue(queue, now, endMs);
      machine.throwIfDamaged(damagedReads);
      return group;
    } catch (error) {
      if (!isOpError(error) || machine.damagedReads === damagedReads) throw error;
      for (const pending of group?.calls ?? []) this.#settle(pending, error);
      this.#refuseWaiting(queue, error);
      return undefined;
    }
  }

  /**
   * Runs commands of one object until their outcomes fill an entry or the time `endMs` is reached. Returns undefined if
   * no command had to run.
   */
  #runQueue(queue: Queue, now: number, endMs: number): Group | undefined {
    const { machine, env, budgets } = this.#replica;
    const batch = new OutcomeBuilder(machine, queue, now, budgets);
    let calls: readonly Pending[] = EMPTY_LIST;
    let taken = 0;
    for (const pending of queue.waiting) {
      const { work } = pending;
      // An expiry in the same outcome would drop the started effects before the shard has seen them, so nobody could list them.
      const endsEffects = batch.startedBytes > 0 && !("call" in work) && work.kind === TaskKind.Expiry;
      const isFull = batch.bytes >= ENTRY_BYTES || calls.length === CALLS_MAX || endsEffects;
      if (calls.length > 0 && (isFull || this.#clockMs > endMs || isRepeated(work, calls))) break;
      taken += 1;
      if (!pending.open) continue;
      const known = "call" in work ? this.#knownResult(work, batch) : this.#isGone(work, batch) ? DONE : undefined;
      if (known !== undefined) {
        this.#settle(pending, known);
        continue;
      }
      if (batch.incarnation !== 0 && this.#hasExpiredFor(work, batch)) {
        if ("call" in work) this.#awaitExpiry(queue, pending);
        else this.#defer(queue.waiting.slice(taken - 1), undefined);
        continue;
      }
      if ("call" in work && this.#rejectIfLate(pending, work)) continue;
      pending.runs += 1;
      pending.answer = "call" in work ? this.#runCommand(work, batch, pending) : this.#runTask(work, batch);
      this.#timeRun(pending, env.now());
      if (pending.answer !== undefined) calls = pushOrCreate(calls, pending);
      else if (!("call" in work)) this.#defer(queue.waiting.slice(taken - 1), this.#blocked.get(work));
    }
    queue.waiting = taken === queue.waiting.length ? EMPTY_LIST : queue.waiting.slice(taken);
    const { bytes, startedBytes } = batch;
    return calls.length === 0
      ? undefined
      : { queue, outcome: batch.outcome(this.#election.code), calls, bytes, startedBytes };
  }

  /** Rejects a command if it is too late: run now, the command would be applied only after its caller had given up. */
  #rejectIfLate(pending: Pending, command: Command): boolean {
    // Without a host, as in `TestObjects`, the clock jumps and calls do not time out.
    if (this.#replica.slices === undefined) return false;
    const { arrivedMs, deadlineMs } = pending.arrival;
    if (!this.#wait.isTooLate(arrivedMs, deadlineMs, this.#clockMs) || this.#wasApplied(command)) return false;
    this.#settle(pending, this.#wait.reject(1, deadlineMs - arrivedMs, this.#clockMs));
    return true;
  }

  #timeRun(pending: Pending, nowMs: number): void {
    pending.waitMs = Math.round(this.#clockMs - pending.arrival.arrivedMs);
    pending.runMs = Math.round(nowMs - this.#clockMs);
    this.#clockMs = nowMs;
    if (this.#replica.slices !== undefined) this.#wait.onServed(1, pending.waitMs, nowMs);
    // A slow run is normally logged when the proposal of its outcome has ended. A run without an outcome is never
    // proposed, so log it now if it was slow.
    if (pending.answer === undefined) this.#logIfSlow(pending, nowMs);
  }

  #logIfSlow({ work, arrival, waitMs, runMs }: Pending, nowMs: number): void {
    const totalMs = nowMs - arrival.arrivedMs;
    if (!isSlowCall(runMs, totalMs)) return;
    const { type, key, name } = "call" in work ? work.call : work;
    const commitMs = Math.max(0, Math.round(totalMs) - waitMs - runMs);
    const call = { shardId: this.#replica.shardId, type, key, method: taskDisplayName(name), waitMs, runMs, commitMs };
    this.#application.slowCalls.log(call, nowMs);
  }

  /**
   * True if the command or task must wait because its object has expired. Tasks are checked here although the task
   * scheduler has already checked them, because an object may expire between that check and the run of a message.
   */
  #hasExpiredFor(work: Command | Task, { stored, now }: OutcomeBuilder): boolean {
    const { expiry } = this.#deps;
    return "call" in work
      ? !work.method.isStore && expiry.blocks("command", stored, now, work.call.origin)
      : expiry.blocks(activityOfTask(work), stored, now);
  }

  #awaitExpiry(object: Queue, pending: Pending): void {
    const name = objectIdOf(object);
    const commands = this.#setAside.get(name) ?? new Set();
    this.#setAside.set(name, commands.add(pending));
    this.#deps.expiry.hurry(object, () => {
      this.#setAside.delete(name);
      const queue = this.#queueOf(object);
      queue.waiting = [...commands, ...queue.waiting];
      if (!queue.busy) this.#runSoon(queue);
    });
  }

  /**
   * Returns the stored answer of a call that has already run, or an error if the call must not run. Returns undefined
   * if the call may run.
   */
  #knownResult(command: Command, { machine, now, stored }: OutcomeBuilder): ObjectAnswer | OpError | undefined {
    const known = storedAnswerOrError(machine.answers, command, command.method.what, now);
    if (known !== undefined) return known;
    // Use the current definition. The commands of a batch share one state, so they must not run two versions of the
    // code.
    const definition = machine.definitions.get(command.method.type);
    // The read that is waiting for `store` runs again, and asks again if it must.
    if (command.method.isStore && (stored === undefined || definition !== command.method.definition)) return DONE;
    if (definition !== command.method.definition) {
      const method = definition && this.#deps.application.methods(definition).named.get(command.method.name);
      if (method?.kind !== "command") return invalidArgument(`${command.method.what} is no longer a command`);
      command.method = method;
    }
    const refusal = objectTooNewReason("command", stored, command.method.definition);
    return refusal === undefined ? this.#shortage(command, now) : new OpError("DL_ERR_INVALID_OPERATION", refusal);
  }

  /**
   * Hands the tasks in `rest` back to the scheduler without running them. The first of them cannot run yet, and the
   * later ones must not overtake it.
   */
  #defer(rest: readonly Pending[], backpressure: BackpressureCheck | undefined): void {
    for (const pending of rest) {
      if ("call" in pending.work || !pending.open) continue;
      if (backpressure !== undefined) this.#blocked.set(pending.work, backpressure);
      this.#settle(pending, DONE);
    }
  }

  #isGone(task: Task, batch: OutcomeBuilder): boolean {
    return !batch.machine.tasks.all.has(task.id) || batch.cancels(task);
  }

  #shortage({ call, id, method, binding }: Command, now: number): OpError | undefined {
    const { machine, budgets, capacity } = this.#replica;
    // If the host accepts no writes, refuse the command without running it. Otherwise each of its retries would run in
    // vain, and take CPU time from the snapshot that has to free space in the log.
    if (this.#accepts === "nothing") return capacity.refuse();
    if (method.isStore) return undefined;
    const { answers } = machine;
    const shortage = answers.shortage(call, id, binding, budgets.bytesMax("answers"));
    if (shortage === undefined) return undefined;
    // Propose an empty entry to advance the shard's time. Stored answers expire only through an entry, and if all
    // commands are refused, the next entry may not come for a long time.
    if (this.#proposed.length === 0 && now - answers.timeMs > ANSWERS_SWEEP_MS / 10) this.#propose([], now);
    return new OpError(
      "DL_ERR_SYSTEM_BUSY",
      `${shortage}${heapLimitErrorSuffixOf(budgets, "answers")} (shard ${call.shardId})`,
    );
  }

  #runCommand({ call, id, method, binding }: Command, batch: OutcomeBuilder, pending: Pending): Answer | undefined {
    // An effect is calling its own object, which has since been removed. Do not store this answer: if the object is
    // created again, a call with the same idempotency key must run, instead of getting the stored error.
    if (call.origin !== undefined && call.origin.incarnation !== batch.incarnation) return REMOVED;
    const refusal = call.guard?.(batch);
    if (refusal !== undefined) return void this.#settle(pending, refusal);
    const result = this.#application.run(method, call, batch, this.#sendBlockReason);
    if (method.isStore && !mustStoreState(result) && !isFailedAnswer(result.answer) && batch.bytes === 0)
      return void this.#settle(pending, DONE);
    if (this.#accepts === "deletions" && conditionBlocks("full", "command") && !batch.onlyDeletes(result))
      return void this.#settle(pending, this.#replica.capacity.refuse());
    const answer = batch.keep(result);
    // Do not store this answer, so that the caller can correct the arguments and retry with the same idempotency key.
    if (answer.kind === AnswerKind.WrongArguments && binding.isKeyed) return answer;
    if (!method.isStore) batch.addCall({ id, answer, binding });
    return answer;
  }

  readonly #sendBlockReason = (message: Envelope): string | undefined =>
    this.#courier.blockReason(message, MessageSenderKind.Caller);

  readonly #untilSpace: BackpressureCheck = () =>
    this.#replica.capacity.accepts() === "all" ? undefined : this.#replica.capacity.refuse().message;

  readonly #untilAccepted: BackpressureCheck = () =>
    this.#replica.capacity.accepts() === "nothing" ? this.#replica.capacity.refuse().message : undefined;

  /** Runs a task, and returns its answer, or undefined if the task must wait for capacity. */
  #runTask(task: Task, batch: OutcomeBuilder): Answer | undefined {
    const untilSpace = this.#accepts === "all" ? undefined : this.#untilSpace;
    const ended = this.#accepts === "nothing" ? this.#untilAccepted : runTask(task, batch, this.#deps, untilSpace);
    if (typeof ended !== "function") return ended;
    this.#blocked.set(task, ended);
    return undefined;
  }

  #propose(groups: readonly Group[], timeMs: number): void {
    this.#proposed.push(groups);
    // Release the log space that was reserved for these outcomes, because the proposal makes its own reservation.
    this.#replica.capacity.reserveLog(-groups.reduce((sum, { bytes }) => sum + bytes, 0));
    const outcomes = groups.map(({ outcome }) => outcome);
    const nowMs = this.#replica.env.now();
    let endMs = nowMs + INTERNAL_REQUEST_OPTIONS.timeoutMs;
    let hasBlocked = false;
    for (const { calls } of groups) {
      for (const { arrival, runMs } of calls) {
        endMs = Math.max(endMs, arrival.deadlineMs);
        hasBlocked ||= runMs >= SLOW_CALL_RUN_TIME_MS;
      }
    }
    const settled = (result: RequestResult): void => {
      this.#proposed.splice(this.#proposed.indexOf(groups), 1);
      this.#applied(groups, result);
      for (const { queue, startedBytes } of groups) {
        this.#replica.budgets.propose(-startedBytes);
        if (queue.waiting.length === 0) queue.busy = false;
        else this.#runSoon(queue);
      }
    };
    const entry = encodeOutcomesEntry(timeMs, outcomes);
    const onlyDeletes = this.#accepts === "deletions";
    if (hasBlocked) {
      this.#graceEndMs = nowMs + INTERNAL_REQUEST_OPTIONS.timeoutMs;
      const proposal = { entry, timeoutMs: endMs - nowMs, onlyDeletes, isClosed: () => this.#isClosed };
      proposeAcrossTerms(this.#replica, proposal, settled);
    } else this.#replica.propose(entry, endMs - nowMs, settled, onlyDeletes);
  }

  #applied(groups: readonly Group[], settled: RequestResult): void {
    const result = appliedResultOrError(settled);
    const nowMs = this.#replica.env.now();
    const first = groups[0]?.calls[0];
    if (first !== undefined) this.#wait.onFinished(nowMs - first.arrival.arrivedMs - first.waitMs);
    for (const [position, group] of groups.entries()) {
      for (const pending of group.calls) this.#logIfSlow(pending, nowMs);
      if (result instanceof OpError) this.#fail(group, result);
      else if (result.value > 0 && result.data?.includes(position) === true) this.#again(group);
      else for (const pending of group.calls) this.#answer(pending, settled.index, nowMs);
    }
  }

  #answer(pending: Pending, index: number, nowMs: number): void {
    const { work, answer } = pending;
    if (answer === undefined) return;
    if (answer === REMOVED && "call" in work) {
      this.#settle(pending, objectRemovedError(work.call));
      return;
    }
    this.#settle(pending, "call" in work ? callResultOfAnswer(answer, index) : DONE);
    if ("call" in work && work.call.origin !== undefined) this.#deps.expiry.onChanged(work.call);
    const tookMs = nowMs - pending.arrival.arrivedMs;
    if ("call" in work && work.method.isStore && answer.kind === AnswerKind.Returned) return;
    if ("call" in work) this.#counters.count(work.method, work.call.key, answer.kind, tookMs);
    // For a task, count wrong arguments as an ordinary failure, because no caller can correct the arguments of a
    // message.
    else this.#counters.count(work, work.key, isFailedAnswer(answer) ? AnswerKind.Failed : answer.kind, tookMs);
    if (answer.kind !== AnswerKind.Returned) this.#report(work, answer);
  }

  #report(work: Command | Task, answer: Answer): void {
    if ("call" in work && answer.kind === AnswerKind.Failed)
      this.#application.failures.remember(this.#replica.shardId, work.call, answer, shardTime(this.#replica));
    // If an ask (a message that expects a reply) is refused, the refusal goes to its sender and is not logged here.
    if ("call" in work || (work.kind === TaskKind.Ask && !isFailedAnswer(answer))) return;
    if (isFailedAnswer(answer)) this.#application.failures.trackTask(work, answer);
    const what =
      answer.kind === AnswerKind.Refused ? "was refused, and is not retried" : "failed, and runs again later";
    const fields = { type: work.type, key: work.key, command: taskDisplayName(work.name), reason: answer.code };
    this.#replica.env.logger.warn(fields, `a task ${what}`);
  }

  /** Requeues the commands of a stale outcome ahead of later ones, or fails them after `RUNS_MAX` runs. */
  #again(group: Group): void {
    const { calls, queue } = group;
    for (const pending of calls) pending.answer = undefined;
    if (calls.every(({ runs }) => runs < RUNS_MAX)) queue.waiting = [...calls, ...queue.waiting];
    else
      this.#fail(
        group,
        new OpError("DL_ERR_DROPPED", `the object kept changing during ${RUNS_MAX} runs of the command`),
      );
  }

  /**
   * Fails the calls of a group, that is, one object's calls that ran together. The object's waiting tasks fail too.
   * Otherwise a waiting message would run before an earlier message that has failed with this group.
   */
  #fail({ calls, queue }: Group, error: OpError): void {
    for (const pending of calls) this.#settle(pending, error);
    for (const pending of queue.waiting) if (!("call" in pending.work)) this.#settle(pending, error);
  }

  #settle(pending: Pending, result: ObjectAnswer | OpError): void {
    if (!pending.open) return;
    pending.open = false;
    pending.unlisten?.();
    this.#openCount -= 1;
    const { recipient } = pending.arrival;
    if (result instanceof OpError) recipient.fail(pending.position, result);
    else recipient.answer(pending.position, result);
  }

  /** Fails a call before it has an answer. A command that has not been proposed yet will never be proposed. */
  #giveUp(pending: Pending, code: ErrorCode): void {
    const { work, answer, open } = pending;
    const outcome = answer === undefined ? "rejected" : "unknown";
    if (!open) return;
    const isSetAside = "call" in work && this.#setAside.get(objectIdOf(work.call))?.has(pending) === true;
    const what = "call" in work ? (isSetAside ? expiredObjectWaitReason(work.call) : work.method.what) : work.type;
    this.#settle(pending, new OpError(code, what, { outcome }));
  }

  /** Commands and tasks that are queued or proposed. Some may be settled already. */
  *#open(): Iterable<Pending> {
    for (const { waiting } of this.#ready) yield* waiting;
    for (const groups of this.#proposed) for (const { calls, queue } of groups) yield* [...calls, ...queue.waiting];
    for (const commands of this.#setAside.values()) yield* commands;
  }

  #sweepLater(): void {
    this.#sweeping = true;
    this.#replica.env.timers.after(SWEEP_MS, () => {
      this.#sweeping = false;
      const nowMs = this.#replica.env.now();
      for (const pending of this.#open()) {
        const hasGrace = pending.answer !== undefined && nowMs < this.#graceEndMs;
        if (pending.arrival.deadlineMs <= nowMs && !hasGrace) this.#giveUp(pending, "DL_ERR_TIMEOUT");
      }
      for (const commands of this.#setAside.values())
        for (const pending of commands) if (!pending.open) commands.delete(pending);
      if (this.#openCount > 0) this.#sweepLater();
    });
  }
}

function argumentBytesOf({ work }: Pending): number {
  return "call" in work ? work.call.args.length : taskSizeBytes(work);
}

/**
 * True if `next` is a retry of a call in `calls`. The retry then waits until the original call is applied, and gets
 * that call's answer.
 */
function isRepeated(next: Command | Task, calls: readonly Pending[]): boolean {
  if (!("call" in next)) return false;
  const { number, client, alias } = next.id;
  return calls.some(
    ({ work }) =>
      "call" in work && work.id.number === number && (work.id.client === client || work.id.client === alias),
  );
}
