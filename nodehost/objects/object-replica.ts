/**
 * The objects of one replica: checks each call, answers queries, and passes commands to the executor. It lives as long
 * as its state machine, and connects that to the scheduler and the courier.
 */

import { defined } from "../../shared/assert.js";
import { invalid } from "../../shared/codec/arguments.js";
import { PHRASES } from "../../shared/codec/older-peers.js";
import { type ErrorCode, invalidBecause, OpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import { checkKey, type ObjectDefinition } from "../../shared/objects/define.js";
import type { FindRequest } from "../../shared/objects/find.js";
import type { PageRequest } from "../../shared/objects/follow.js";
import type { Delay } from "../../shared/objects/operations.js";
import { OPERATIONS } from "../../shared/objects/operations.js";
import type {
  CallBatch,
  ObjectAnswer,
  ObjectCall,
  ObjectCallOptions,
  ObjectListing,
  ObjectWatchOptions,
} from "../../shared/objects/port.js";
import { isOperationCall } from "../../shared/objects/port.js";
import { encodeValue, type Tree } from "../../shared/objects/value.js";
import { decodeWatchQuery, encodeWatchAnswer } from "../../shared/objects/watch-codec.js";
import type { ShardId } from "../../shared/types/ids.js";
import { UNCHANGED, type WatchedValue } from "../../shared/types/watched-value.js";
import type { CallOptions } from "../api/call-options.js";
import { isHeldBack, keyOfOperation } from "./admin/frozen-operations.js";
import { type Operated, runOperation } from "./admin/shard-operations.js";
import { foundPage, type HasExpired, keyPage, unknownMember } from "./data-reads.js";
import { InsideCalls } from "./effects/inside-calls.js";
import { EffectRunner } from "./effects/runner.js";
import { FollowRead } from "./follow-reads.js";
import { runGuarded } from "./guarded-command.js";
import { type ShardFigures, ShardGauge } from "./metrics/shard-figures.js";
import { Rights, readOnly } from "./rights.js";
import { type MethodNames, UnknownMethod } from "./rollout.js";
import { type Application, AuthorizeFailure, stateOf, tooNew } from "./run/application.js";
import { WaitList } from "./run/backpressure.js";
import { CrashGuard } from "./run/crash-guard.js";
import type { CrashMarker } from "./run/crash-marker.js";
import { Executor, type MethodCall, removedError } from "./run/executor.js";
import { expiredText } from "./run/expiry-gate.js";
import { type Method, publicNames } from "./run/method.js";
import { MethodCounters, type TakenRuns } from "./run/method-counters.js";
import { commit, frozenError, type ReplicaPort, shardTime, splitError } from "./run/replica-port.js";
import { RowDraft } from "./run/row-draft.js";
import { RunnerElection } from "./run/runner-election.js";
import { SplitCalls } from "./split-calls.js";
import type { ObjectName } from "./state/expiry.js";
import type { ShardMachine } from "./state/machine.js";
import { AnswerKind, encodeEntry, resultOf } from "./state/outcome.js";
import { isRetired } from "./state/split.js";
import { isEffect } from "./state/task.js";
import { isMessage } from "./state/task-store.js";
import { Courier } from "./tasks/courier.js";
import { Expirer } from "./tasks/expirer.js";
import { ExpiryWaits } from "./tasks/expiry-waits.js";
import { Inbox } from "./tasks/inbox.js";
import { Maintenance } from "./tasks/maintenance.js";
import { Scheduler } from "./tasks/scheduler.js";
import { ShardClock } from "./tasks/shard-clock.js";

const NO_ARGUMENTS = encodeValue([], "arguments");

type Call = Omit<MethodCall, "shardId">;
type Called = Pick<Call, "type" | "key" | "origin">;

type OnUnknown = (position: number, error: UnknownMethod) => void;

/** A call that may run, unless the state refuses it. */
interface Admission {
  readonly method: Method;
  /** False if `authorize` must still be asked, on the state that the call uses. */
  readonly isDecided: boolean;
}

/** The calls of a batch that may run, by their positions. */
interface Admitted {
  readonly batch: CallBatch;
  readonly options: CallOptions;
  readonly admissions: (Admission | undefined)[];
  readonly commands: number[];
  readonly queries: number[];
}

function at<T>(list: readonly (T | undefined)[], position: number): T {
  return defined(list[position], "an admitted call");
}

function failAll(batch: CallBatch, positions: readonly number[], error: unknown): void {
  for (const position of positions) batch.fail(position, error);
}

/** The web server has checked its own copy of the definition, which may be newer than this host's. */
function demandAuthorize({ name, authorize }: ObjectDefinition): void {
  if (authorize === undefined)
    throw invalid(`${name} is not open to pages: its definition on the hosts has no authorize`);
}

export class ObjectReplica {
  readonly shardId: ShardId;
  readonly #replica: ReplicaPort;
  readonly #application: Application;
  readonly #rights: Rights;
  readonly #election: RunnerElection;
  readonly #clock: ShardClock;
  readonly #executor: Executor;
  readonly #scheduler: Scheduler;
  readonly #expirer: Expirer;
  readonly #expiryWaits: ExpiryWaits;
  readonly #courier: Courier;
  readonly #crashGuard: CrashGuard;
  readonly #maintenance: Maintenance;
  readonly #effects: EffectRunner;
  readonly #splitCalls: SplitCalls;
  readonly #waiting = new WaitList();
  readonly #operated: Operated;
  readonly #counters: MethodCounters;
  readonly #gauge: ShardGauge;

  constructor(replica: ReplicaPort, application: Application, onClosed: () => void, marker?: CrashMarker) {
    this.#replica = replica;
    this.#application = application;
    this.#rights = new Rights(application);
    this.shardId = replica.shardId;
    this.#splitCalls = new SplitCalls(replica);
    this.#counters = new MethodCounters(application.countsKeys);
    this.#election = new RunnerElection(replica, () => {
      this.#scheduler.job.wake();
      this.#courier.job.wake();
      this.#clock.job.wake();
      this.#maintenance.job.wake();
      this.#effects.job.wake();
    });
    const election = this.#election;
    this.#clock = new ShardClock(replica, election);
    const running = { ...replica, time: () => this.#clock.now() };
    const inbox = new Inbox(replica, this.#waiting);
    const crashGuard = new CrashGuard(replica, marker, () => {
      this.#scheduler.job.wake();
      this.#effects.job.wake();
    });
    this.#crashGuard = crashGuard;
    this.#courier = new Courier(replica, election, inbox);
    const expirer = new Expirer(running, {
      effects: application.effects,
      onWork: () => this.#scheduler.job.wake(),
      onEnded: (object, tasks) => {
        this.#scheduler.onExpiryEnded(tasks);
        this.#expiryWaits.release(object);
      },
    });
    this.#expirer = expirer;
    this.#expiryWaits = new ExpiryWaits(replica, election, expirer);
    this.#executor = new Executor(running, {
      election,
      application,
      courier: this.#courier,
      crashGuard,
      counters: this.#counters,
      expiry: this.#expiryWaits,
    });
    const waiting = this.#waiting;
    this.#scheduler = new Scheduler(running, { election, executor: this.#executor, crashGuard, waiting, expirer });
    this.#maintenance = new Maintenance(replica, election, application);
    const inside = new InsideCalls(running, (call, options) => this.call(call, options));
    this.#effects = new EffectRunner(running, {
      election,
      application,
      crashGuard,
      inside,
      counters: this.#counters,
      called: () => expirer.calledEffects(),
    });
    this.#gauge = new ShardGauge(replica, {
      scheduler: this.#scheduler,
      courier: this.#courier,
      effects: this.#effects,
      waiting: this.#waiting,
      splitCalls: this.#splitCalls,
    });
    this.#operated = {
      replica,
      inbox,
      application,
      delays: () => this.#delays(),
      expire: (object, options) => this.#expire(object, options),
      find: (request, call, options) => this.#find(request, call, options),
      follow: (request, call, options) => this.#follow(request, call, options),
      callInside: (message, { shardId, id }, options) => this.#callObject({ shardId, id, ...message }, options, true),
    };
    this.#listen(onClosed);
    this.#reviewSplit();
  }

  #listen(onClosed: () => void): void {
    const replica = this.#replica;
    replica.machine.listener = {
      onTask: (task) => {
        if (!isEffect(task)) return this.#scheduler.onTask(task);
        this.#effects.onTask(task);
        this.#expirer.onEffect(task);
      },
      onEffectGone: (task) => {
        this.#effects.onGone(task);
        this.#expirer.onEffectGone(task);
      },
      onStall: (stall) => this.#effects.stalls.onAnnounced(stall),
      onTimer: (dueMs) => this.#scheduler.onTimer(dueMs),
      onSent: (message) => this.#courier.onSent(message),
      // An entry makes the machine fail, so that an idle shard is repaired, too.
      onDamaged: () => replica.env.timers.soon(() => void commit(replica, encodeEntry(0, [])).catch(() => {})),
      onMaintenanceDue: () => this.#maintenance.job.wake(),
      onVersions: () => this.review(),
      onSplit: () => {
        this.#effects.onSplit();
        this.#scheduler.job.wake();
        this.#reviewSplit();
      },
      onRestored: () => this.#readAgain(),
      onClosed: () => {
        this.close("DL_ERR_SHARD_CLOSED");
        onClosed();
      },
    };
  }

  #readAgain(): void {
    this.#scheduler.reset();
    this.#courier.reset();
    this.#effects.reset();
    this.#effects.job.wake();
    this.#reviewSplit();
  }

  /** Call it when the definitions were replaced. Tasks that waited for other code run now. */
  redefine(): void {
    this.#crashGuard.redefine();
    this.#effects.redefine();
    this.#readAgain();
  }

  /** Decides again whether this replica runs the commands. Call it after each change of the leader. */
  review(): void {
    this.#election.review();
  }

  #reviewSplit(): void {
    const replica = this.#replica;
    this.#splitCalls.review();
    // The first question connects the host to the registry, which names the keyspace of a parent only until the split.
    if (replica.machine.isFrozen) replica.peers.shardOf(this.shardId, "");
    // The last snapshot and the log still have the objects, and too few entries will come to replace them.
    if (isRetired(replica.machine)) replica.env.timers.soon(() => replica.compact?.());
    this.review();
  }

  /** Throws or rejects with an OpError. */
  call(call: ObjectCall, options: CallOptions): Promise<ObjectAnswer> {
    const { machine } = this.#replica;
    if (machine.isFrozen && (!isOperationCall(call) || isHeldBack(call.name, machine)))
      return this.#callFrozen(call, options);
    return isOperationCall(call) ? runOperation(this.#operated, call, options) : this.#callObject(call, options, false);
  }

  async #callFrozen(call: ObjectCall, given: CallOptions): Promise<ObjectAnswer> {
    const options = await this.#splitCalls.wait(given);
    if (!isRetired(this.#replica.machine)) return await this.call(call, options);
    const key = isOperationCall(call) ? keyOfOperation(call) : call.key;
    if (key === undefined) throw splitError(this.shardId);
    return await this.#splitCalls.forward(call, key, options);
  }

  /**
   * Like `call` for each, without a promise for each. The commands share one check of the runner, and the queries one
   * read point. `onUnknown` must end the calls of methods that this module lacks.
   */
  callAll(batch: CallBatch, onUnknown: OnUnknown, timeoutMs = batch.timeoutMs): void {
    const { calls } = batch;
    const options = timeoutMs === undefined ? {} : { timeoutMs };
    if (this.#replica.machine.isFrozen) {
      void this.#callAllFrozen(batch, onUnknown, options);
      return;
    }
    const { objects } = this.#replica.machine.data.tables;
    const admitted: Admitted = { batch, options, admissions: [], commands: [], queries: [] };
    for (const call of calls) {
      const position = admitted.admissions.push(undefined) - 1;
      try {
        const admission = this.#admit(call);
        const { method } = admission;
        const cold = objects.prefetch(call.type, call.key);
        admitted.admissions[position] = admission;
        if (cold === undefined) (method.kind === "query" ? admitted.queries : admitted.commands).push(position);
        else this.#runWhenWarm(cold, admitted, position);
      } catch (error) {
        if (error instanceof UnknownMethod) onUnknown(position, error);
        else batch.fail(position, error);
      }
    }
    this.#runAll(admitted);
  }

  /** Never rejects. */
  async #callAllFrozen(batch: CallBatch, onUnknown: OnUnknown, given: CallOptions): Promise<void> {
    let options: CallOptions;
    try {
      options = await this.#splitCalls.wait(given, batch.calls.length);
    } catch (error) {
      return failAll(batch, [...batch.calls.keys()], error);
    }
    if (!isRetired(this.#replica.machine)) return this.callAll(batch, onUnknown, options.timeoutMs);
    for (const [position, call] of batch.calls.entries()) {
      // Nobody has checked a role for it, and the child would take it for an operation of this host.
      if (isOperationCall(call)) onUnknown(position, this.#unknownType(call.type, call.name));
      else {
        this.#splitCalls.forward(call, call.key, options).then(
          (answer) => batch.answer(position, answer),
          (error: unknown) => batch.fail(position, error),
        );
      }
    }
  }

  #runWhenWarm(cold: Promise<void>, admitted: Admitted, position: number): void {
    const isQuery = admitted.admissions[position]?.method.kind === "query";
    cold.then(
      () => this.#runAll({ ...admitted, commands: isQuery ? [] : [position], queries: isQuery ? [position] : [] }),
      (error: unknown) => admitted.batch.fail(position, error),
    );
  }

  #runAll(admitted: Admitted): void {
    const { batch, options, commands, queries } = admitted;
    if (queries.length > 0) void this.#queryAll(admitted);
    if (commands.length === 0) return;
    const refuse = (error: unknown): void => failAll(batch, commands, error);
    try {
      if (this.#election.check()) this.#commandAll(admitted);
      else this.#election.catchUp(options).then(() => this.#commandAll(admitted), refuse);
    } catch (error) {
      refuse(error);
    }
  }

  #commandAll({ batch, options, admissions, commands }: Admitted): void {
    const arrival = this.#executor.arrival(batch, options);
    for (const position of commands) {
      try {
        const call = at(batch.calls, position);
        const { method, isDecided } = at(admissions, position);
        if (isDecided) this.#executor.add(call, method, arrival, position);
        else {
          this.#guarded(call, method, options).then(
            (answer) => batch.answer(position, answer),
            (error: unknown) => batch.fail(position, error),
          );
        }
      } catch (error) {
        batch.fail(position, error);
      }
    }
  }

  /** Never rejects. */
  async #queryAll({ batch, options, admissions, queries }: Admitted): Promise<void> {
    const arrivedMs = this.#replica.env.now();
    let held: ReadonlySet<number> | undefined;
    try {
      await this.#replica.readPoint(options);
      if (this.#expiryWaits.isNeeded) held = this.#heldAmong(queries, batch.calls);
    } catch (error) {
      failAll(batch, queries, error);
      return;
    }
    const answer = (position: number): ObjectAnswer =>
      this.#readNow((machine) => this.#query(machine, at(batch.calls, position), at(admissions, position), arrivedMs));
    if (held === undefined) return await batch.lookUp(queries, answer);
    for (const position of held) {
      this.#expiryWaits.wait(at(batch.calls, position), options).then(
        () => batch.lookUp([position], answer),
        (error: unknown) => batch.fail(position, error),
      );
    }
    const others = queries.filter((position) => !held.has(position));
    if (others.length > 0) await batch.lookUp(others, answer);
  }

  #heldAmong(positions: readonly number[], calls: readonly Called[]): Set<number> {
    this.#replica.checkReadable();
    return new Set(positions.filter((position) => this.#expiryWaits.holdsRead(at(calls, position))));
  }

  #callObject(call: MethodCall, options: CallOptions, isInside: boolean): Promise<ObjectAnswer> {
    const admission = this.#admit(call, isInside);
    // A read that waits for the disk on this thread would stall all shards of the host.
    const cold = this.#replica.machine.data.tables.objects.prefetch(call.type, call.key);
    return cold === undefined
      ? this.#run(call, admission, options)
      : cold.then(() => this.#run(call, admission, options));
  }

  #run(call: MethodCall, admission: Admission, options: CallOptions): Promise<ObjectAnswer> {
    const { method, isDecided } = admission;
    if (method.kind === "query") {
      const arrivedMs = this.#replica.env.now();
      return this.#read(options, (machine) => this.#query(machine, call, admission, arrivedMs), call);
    }
    return isDecided ? this.#command(call, method, options) : this.#guarded(call, method, options);
  }

  #command(call: MethodCall, method: Method, options: CallOptions): Promise<ObjectAnswer> {
    if (this.#election.check()) return this.#executor.command(call, method, options);
    return this.#election.catchUp(options).then(() => this.#executor.command(call, method, options));
  }

  /** Runs a command if `authorize` allows it on the state that it finds. */
  #guarded(call: MethodCall, method: Method, options: CallOptions): Promise<ObjectAnswer> {
    const { definition } = method;
    const confirm = (machine: ShardMachine): void => {
      const stored = machine.find(call.type, call.key);
      // The executor ends both of these without `authorize`.
      if (this.#wasAnswered(call) || tooNew(stored, definition) !== undefined) return;
      this.#demand(call, method, () => stateOf(stored, definition, machine.level));
    };
    return runGuarded(options, this.#replica.env, {
      allows: (subject) =>
        this.#rights.allows(
          definition,
          call,
          readOnly(() => subject.state(definition)),
        ),
      run: (guard, limit) => this.#command({ ...call, guard }, method, limit),
      confirm: (limit) => this.#read(limit, confirm, call),
    });
  }

  /** True if this replica has the answer of an earlier attempt of the command. */
  #wasAnswered({ id, caller = "" }: Call): boolean {
    if (id === undefined) return false;
    const { answers } = this.#replica.machine;
    const known =
      answers.find(id, caller) ?? (id.alias ? answers.find({ ...id, client: id.alias }, caller) : undefined);
    return typeof known === "object";
  }

  list({ type, after, limit, caller }: ObjectListing, options: CallOptions): Promise<readonly string[]> {
    this.admitListing(type, caller);
    return this.#splitCalls.wait(options).then((left) => {
      if (isRetired(this.#replica.machine)) throw splitError(this.shardId);
      return this.#keys(type, after, Math.min(limit, LIMITS.objectListMax), left);
    });
  }

  /** Throws unless the caller may learn the keys of a type. */
  admitListing(type: string, caller: string | undefined): void {
    const definition = this.#definition(type);
    const initial = readOnly(() => stateOf(undefined, definition, this.#replica.machine.level));
    this.#rights.demand(definition, { caller, key: "", name: "keys" }, initial);
  }

  /** Clients take a page that is not full for the last. */
  async #keys(type: string, first: string | undefined, count: number, options: CallOptions): Promise<string[]> {
    const all: string[] = [];
    for (let after = first; ; ) {
      const range = { type, after, limit: count - all.length };
      const { keys, next } = await this.#read(options, (machine) => keyPage(machine, range, this.hasExpired(type)));
      all.push(...keys);
      if (next === undefined) return all;
      after = next;
    }
  }

  /** The test for the objects of a type that listings leave out. */
  hasExpired(type: string): HasExpired {
    return this.#expiryWaits.isNeeded ? (key) => this.#expiryWaits.holdsRead({ type, key }) : undefined;
  }

  /** The query runs again only when its own object has changed, and so does an `authorize` that uses the state. */
  watch(
    query: Uint8Array,
    { callerOf, needsAuthorize, ...options }: ObjectWatchOptions,
  ): AsyncIterable<WatchedValue<unknown>> {
    const named = { ...decodeWatchQuery(query), needsAuthorize };
    const call = callerOf === undefined ? named : { ...named, caller: callerOf(named.caller) };
    if (!this.#replica.machine.isFrozen) return this.#watchHere(call, options);
    if (isOperationCall(call) && call.name !== "follow") throw this.#unknownType(call.type, call.name);
    const key = isOperationCall(call) ? OPERATIONS.follow.parse(call.args).key : call.key;
    return this.#splitCalls.watch(call, key, options, (left) => this.#watchHere(call, left));
  }

  #watchHere(call: Call, options: ObjectWatchOptions): AsyncIterable<WatchedValue<unknown>> {
    if (isOperationCall(call) && call.name === "follow") {
      const followed = OPERATIONS.follow.parse(call.args);
      const read = this.#perDefinition(followed.type, () => this.#admitReader(followed, call));
      const tail = (machine: ShardMachine) => encodeValue(read().tail(machine), "follow");
      return this.#watch(followed, options, (machine) => ({ value: tail(machine), index: machine.index }));
    }
    const admission = this.#perDefinition(call.type, () => {
      const admitted = this.#admit(call);
      const { kind, what } = admitted.method;
      if (kind !== "query") throw invalidBecause("isCommand", `${PHRASES.isCommand(what)}, expected a query to watch`);
      return admitted;
    });
    return this.#watch(call, options, (machine) => this.#query(machine, call, admission(), this.#replica.env.now()));
  }

  /** Calls `admit` now, and again when the result is needed after the definition of the type was replaced. */
  #perDefinition<T>(type: string, admit: () => T): () => T {
    const { definitions } = this.#replica.machine;
    let [admitted, definition] = [admit(), definitions.get(type)];
    return () => {
      if (definitions.get(type) !== definition) [admitted, definition] = [admit(), definitions.get(type)];
      return admitted;
    };
  }

  #watch(
    { type, key }: Pick<Call, "type" | "key">,
    options: ObjectWatchOptions,
    answer: (machine: ShardMachine) => ObjectAnswer,
  ): AsyncIterable<WatchedValue<unknown>> {
    const object = { type, key };
    let seen: number | undefined;
    return this.#replica.watch((machine) => {
      // The reader opens the watch again, at the child if it knows that. A value from after the freeze would have an
      // index that the child has not reached.
      if (isRetired(machine)) throw frozenError();
      if (machine.isFrozen) return UNCHANGED;
      const revision = machine.find(type, key)?.revision ?? 0;
      if (revision === seen) return UNCHANGED;
      // The end of its expiry is a change of the state, after which this runs again.
      if (this.#expiryWaits.holdsRead(object)) {
        this.#expiryWaits.hurry(object);
        return UNCHANGED;
      }
      seen = revision;
      return encodeWatchAnswer(answer(machine));
    }, options);
  }

  get isFrozen(): boolean {
    return this.#replica.machine.isFrozen;
  }

  /** What has run here since the last call. */
  takeRuns(): TakenRuns {
    return this.#counters.take();
  }

  /** Undefined unless this replica leads. */
  figures(): ShardFigures | undefined {
    return this.#gauge.measure();
  }

  methodNames(): MethodNames {
    const all = [...this.#replica.machine.definitions.values()];
    return new Map(all.map((definition) => [definition.name, new Set(publicNames(definition))]));
  }

  /** See RunnerElection. */
  withdraw(effects: Promise<void> | undefined): Promise<void> | undefined {
    return this.#election.withdraw(effects);
  }

  /** See EffectRunner. */
  handBack(timeoutMs: number): Promise<void> | undefined {
    return this.#effects.handBack(timeoutMs);
  }

  /** Stops all background work, and ends open calls with this code. */
  close(code: ErrorCode): void {
    this.#election.stop();
    this.#clock.job.stop();
    this.#crashGuard.job.stop();
    this.#maintenance.job.stop();
    this.#scheduler.job.stop();
    this.#courier.job.stop();
    this.#courier.reset();
    this.#effects.close();
    this.#expirer.reset();
    this.#expiryWaits.close(code);
    this.#splitCalls.close(code);
    this.#executor.close(code);
  }

  /** For a replica at which calls wait for an object that has expired. */
  async #expire(object: ObjectName, options: CallOptions): Promise<undefined> {
    if (!this.#election.check()) await this.#election.catchUp(options);
    if (this.#expiryWaits.holdsRead(object)) await this.#expiryWaits.wait(object, options);
  }

  async #find(first: FindRequest, { caller }: Call, options: CallOptions): Promise<ObjectAnswer> {
    const { type, query: name } = first;
    const definition = this.#definition(type);
    this.admitListing(type, caller);
    if (name !== undefined && !Object.hasOwn(definition.queries, name)) {
      throw unknownMember(type, "query", name, definition.queries);
    }
    const query = (key: string): ObjectAnswer => {
      const call = { type, key, name: name ?? "", args: NO_ARGUMENTS, caller };
      return this.#query(this.#replica.machine, call, this.#admit(call), this.#replica.env.now());
    };
    const answerOf = name === undefined ? undefined : query;
    for (let request = first; ; ) {
      const answer = await this.#read(options, (machine) => {
        const page = foundPage(machine, definition, request, { answerOf, hasExpired: this.hasExpired(type) });
        return "next" in page ? page : { value: encodeValue(page, "find"), index: machine.index };
      });
      if (!("next" in answer)) return answer;
      request = answer.next;
    }
  }

  #follow(followed: PageRequest, call: Call, options: CallOptions): Promise<ObjectAnswer> {
    const read = this.#admitReader(followed, call);
    const page = (machine: ShardMachine): ObjectAnswer => {
      return { value: encodeValue(read.page(machine), "follow"), index: machine.index };
    };
    return this.#read(options, page, { type: followed.type, key: followed.key });
  }

  #admitReader(followed: PageRequest, call: Call): FollowRead {
    const definition = this.#definition(followed.type);
    if (call.needsAuthorize === true) demandAuthorize(definition);
    return new FollowRead({ rights: this.#rights, application: this.#application }, definition, followed, call);
  }

  *#delays(): Iterable<Delay> {
    yield* this.#courier.delays();
    for (const { tasks, backpressure } of this.#waiting.objects) {
      const what = `for ${tasks[0]?.type} ${JSON.stringify(tasks[0]?.key)}`;
      const messages = tasks.filter(isMessage).length;
      const [first] = tasks;
      if (first !== undefined && this.#expirer.has(first)) yield { what, messages, reason: expiredText(first) };
      else yield { what, messages, reason: `it cannot send: ${backpressure() ?? "there was no room"}` };
    }
  }

  #definition(type: string, name?: string): ObjectDefinition {
    const definition = this.#replica.machine.definitions.get(type);
    if (definition !== undefined) return definition;
    throw this.#unknownType(type, name);
  }

  #unknownType(type: string, name: string | undefined): UnknownMethod {
    const { definitions } = this.#replica.machine;
    return new UnknownMethod(
      `${PHRASES.unknownType(type)}, expected ${[...definitions.keys()].join(" or ")}`,
      type,
      name,
    );
  }

  /** Throws unless the call may run. A call from inside is an effect's, and needs no permission. */
  #admit(call: Call, isInside = false): Admission {
    const { type, key, name, args, needsSchema } = call;
    checkKey(key);
    const definition = this.#definition(type, name);
    const method = this.#application.methods(definition).named.get(name);
    if (method === undefined || method.kind === "alarm") {
      const names = publicNames(definition).join(", ");
      throw new UnknownMethod(
        `${PHRASES.unknownMember(type, "command or query", name)}, expected one of ${names}`,
        type,
        name,
      );
    }
    if (method.isInternal && !isInside) {
      throw new OpError(
        "DL_ERR_NOT_AUTHORIZED",
        `${method.what} is internal: only messages, timers and effects run it`,
      );
    }
    if (args.length > LIMITS.objectArgumentBytesMax) {
      const what = `${args.length} bytes of arguments of ${method.what}, at most ${LIMITS.objectArgumentBytesMax}`;
      throw new OpError("DL_ERR_PAYLOAD_TOO_BIG", what);
    }
    if (call.needsAuthorize === true) demandAuthorize(definition);
    const admission = { method, isDecided: isInside || this.#admits(call, method) };
    if (needsSchema !== true || method.schemas !== undefined) return admission;
    if (method.kind === "query" && Buffer.compare(args, NO_ARGUMENTS) === 0) return admission;
    throw invalid(`${method.what} cannot be called over HTTP without schemas: add args: { ${name}: […] } to ${type}`);
  }

  #admits(call: Call, method: Method): boolean {
    try {
      return this.#rights.admits(method.definition, call);
    } catch (error) {
      // The command has run, so its caller must not be told that it was rejected.
      if (method.kind === "command" && this.#wasAnswered(call)) return false;
      throw this.#counted(error, call, method);
    }
  }

  #demand(call: Call, method: Method, state: () => Tree): void {
    try {
      this.#rights.demand(method.definition, call, readOnly(state));
    } catch (error) {
      throw this.#counted(error, call, method);
    }
  }

  /** Counts a refusal or failure of `authorize`, and returns it. */
  #counted(error: unknown, call: Call, method: Method): unknown {
    const hasFailed = error instanceof AuthorizeFailure;
    this.#counters.count(method, call.key, hasFailed ? AnswerKind.Failed : AnswerKind.WrongArguments, 0);
    if (hasFailed) this.#application.failures.remember(this.shardId, call, error.answer, shardTime(this.#replica));
    return error;
  }

  /** With `object`, it waits if that has expired. */
  async #read<T>(options: ObjectCallOptions, read: (machine: ShardMachine) => T, object?: Called): Promise<T> {
    await this.#replica.readPoint(options);
    if (object !== undefined && this.#expiryWaits.isNeeded) {
      this.#replica.checkReadable();
      if (this.#expiryWaits.holdsRead(object)) await this.#expiryWaits.wait(object, options);
    }
    return options.lookUp === undefined ? this.#readNow(read) : options.lookUp(() => this.#readNow(read));
  }

  #readNow<T>(read: (machine: ShardMachine) => T): T {
    this.#replica.checkReadable();
    // A child may have taken commands since the freeze.
    if (this.#replica.machine.isFrozen) throw frozenError();
    const answer = read(this.#replica.machine);
    // The application may have caught the error of a damaged row.
    this.#replica.machine.checkSound();
    return answer;
  }

  #query(machine: ShardMachine, call: Call, { method, isDecided }: Admission, arrivedMs: number): ObjectAnswer {
    const stored = machine.find(call.type, call.key);
    if (call.origin !== undefined && call.origin.incarnation !== stored?.refs?.incarnation) throw removedError(call);
    let made: Tree | undefined;
    const state = (): Tree => (made ??= stateOf(stored, method.definition, machine.level));
    const subject = { machine, now: shardTime(this.#replica), state, rows: () => new RowDraft(machine.data, stored) };
    const refusal = tooNew(stored, method.definition);
    // DL_ERR_VERSION makes the client try the other replicas.
    if (refusal !== undefined) throw new OpError("DL_ERR_VERSION", refusal);
    if (!isDecided) this.#demand(call, method, state);
    const { answer } = this.#application.run(method, call, subject);
    this.#counters.count(method, call.key, answer.kind, this.#replica.env.now() - arrivedMs);
    if (answer.kind === AnswerKind.Failed) this.#application.failures.remember(this.shardId, call, answer, subject.now);
    const result = resultOf(answer, machine.index);
    if (result instanceof OpError) throw result;
    return result;
  }
}
