/**
 * Everything that reads objects for a caller: queries, watches, `keys`, `find`, `exists` and `follow`. Any replica
 * serves them.
 *
 * Invariant: an answer is computed in one synchronous step, after a linearizable read barrier (`readPoint`), and only
 * if the gate (admission/gate.ts) allows it at that moment. That step is guarded against made-up values
 * (releases/unstored-values.ts).
 */

import { invalidArgumentWithReason, OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import type { FindRequest } from "../../../shared/objects/find.js";
import type { FollowPageRequest } from "../../../shared/objects/follow.js";
import { SHARD_OPERATIONS } from "../../../shared/objects/operations.js";
import {
  isShardOperationCall,
  type ObjectAnswer,
  type ObjectCallOptions,
  type ObjectListing,
  type ObjectWatchOptions,
} from "../../../shared/objects/port.js";
import { encodeValue, type PlainObjectOrArray } from "../../../shared/objects/value.js";
import { decodeWatchQuery, encodeWatchAnswer } from "../../../shared/objects/watch-codec.js";
import type { CallScheduler } from "../../../shared/scheduling/call-scheduler.js";
import { ShardQueue } from "../../../shared/scheduling/shard-queue.js";
import { isSlowCall } from "../../../shared/scheduling/slow-calls.js";
import { WATCH_ANSWER_UNCHANGED, type WatchedValue, type WatchTrigger } from "../../../shared/types/watched-value.js";
import type { CallOptions } from "../../api/options/call-options.js";
import {
  type ActivityKind,
  activityVerdictOf,
  canRunInShardState,
  checkCanStillRunInShardState,
  checkObjectNotTooNew,
  conditionBlocks,
  frozenOrRetiredShardError,
} from "../admission/gate.js";
import type { IndexComparer } from "../background-jobs/index-comparer.js";
import type { AppInvoker } from "../commands/app-invoker.js";
import { objectRemovedError } from "../commands/command-executor.js";
import type { MadeUpStore } from "../commands/made-up-store.js";
import { RowsDraft } from "../drafts/rows-draft.js";
import { watchChangeLogEnd } from "../feed/feed.js";
import type { MethodCounters } from "../method-runs/method-counters.js";
import { INTERNAL_REQUEST_OPTIONS, jobDeadlineOf, type ReplicaPort, shardTime } from "../ports/replica-port.js";
import { UnstoredValuesError } from "../releases/unstored-values.js";
import type { SplitCalls } from "../splits/split-calls.js";
import type { ObjectName } from "../state/expiry.js";
import { AnswerKind, callResultOfAnswer } from "../state/formats/outcome.js";
import type { BaseObjectMachine } from "../state/machine.js";
import type { CallTarget, ExpiryWaits } from "../tasks/expiry-waits.js";
import { type AdmittedCall, type Call, type CallAdmission, ENCODED_EMPTY_ARGUMENTS } from "./admission.js";
import { type OmitKeyPredicate, readFindPage, readKeyPage, unknownDefinitionMemberError } from "./data-reads.js";
import { EXPENSIVE_QUERY_MS_MIN, HotObjects } from "./hot-objects.js";

type Values = AsyncIterable<WatchedValue<unknown>>;

/**
 * A page of `find` or `follow` ends after application code has run for this long. The limit is longer than a normal
 * time slice, because shorter pages mean more pages, and each page costs a round trip.
 */
const PAGE_MS = 25;

/** The components of a replica that `ObjectReads` uses. */
export interface ObjectReadsDeps {
  readonly slices: CallScheduler;
  readonly application: AppInvoker;
  readonly admission: CallAdmission;
  readonly counters: MethodCounters;
  readonly expiry: ExpiryWaits;
  readonly splitCalls: SplitCalls;
  readonly indexes: IndexComparer;
  readonly madeUp: MadeUpStore;
}

/** Serves the reads of one replica's objects: queries, watches, `keys`, `find`, `exists` and `follow`. */
export class ObjectReads {
  /** The reads that have passed their linearizable read barrier, and wait for a time slice. */
  readonly queue: ShardQueue;
  /** A separate queue for the objects with expensive queries. Undefined until a query is expensive. */
  hot: { readonly objects: HotObjects; readonly queue: ShardQueue } | undefined;
  readonly #replica: ReplicaPort;
  readonly #deps: ObjectReadsDeps;

  constructor(replica: ReplicaPort, deps: ObjectReadsDeps) {
    this.#replica = replica;
    this.#deps = deps;
    this.queue = new ShardQueue(deps.slices, replica.shardId);
  }

  /** A linearizable read. If `object` is given and has expired, the read waits for the expiry to be processed. */
  async read<T>(
    work: ActivityKind,
    options: ObjectCallOptions,
    read: (machine: BaseObjectMachine) => T,
    object?: CallTarget,
  ): Promise<T> {
    const limit = jobDeadlineOf(options, this.#replica.env.now());
    await this.#replica.readPoint({ ...options, anyReplica: work !== "command" });
    const ended = object && this.#deps.expiry.wait(work, object, options);
    if (ended !== undefined) await ended;
    const find = (): T => {
      this.#checkReadable(work);
      const { machine } = this.#replica;
      const { damagedReads } = machine;
      const answer = this.#deps.application.unstored.guard(() => read(machine));
      machine.throwIfDamaged(damagedReads);
      return answer;
    };
    return this.#deps.madeUp.reading(() => this.queue.call(find, limit, options.lookUp), options);
  }

  /** Counts a read that is not a query, or throws if the shard's limits forbid it. */
  #checkLimits(): void {
    const refusal = this.#replica.limiter?.()?.admit(false);
    if (refusal !== undefined) throw refusal;
  }

  /** Starts timing a page. Returns a function that tells whether the page has used up its time. */
  #pageTimer(): () => boolean {
    const { env } = this.#replica;
    const endMs = env.now() + PAGE_MS;
    return () => env.now() >= endMs;
  }

  /** Runs a query that has passed its linearizable read barrier. Throws UnstoredValuesError. */
  answer(query: AdmittedCall, arrivedMs: number): ObjectAnswer {
    this.#checkReadable("query");
    return this.#deps.application.unstored.guard(() => this.#query("query", query, arrivedMs));
  }

  #checkReadable(work: ActivityKind): void {
    this.#replica.checkReadable();
    checkCanStillRunInShardState(work, this.#replica.machine);
  }

  #query(
    work: ActivityKind,
    { call, method, isDecided }: AdmittedCall,
    arrivedMs = this.#replica.env.now(),
  ): ObjectAnswer {
    const { machine, env, shardId } = this.#replica;
    const { application, admission, counters } = this.#deps;
    const startMs = env.now();
    const stored = machine.find(call.type, call.key);
    if (call.origin !== undefined && call.origin.incarnation !== stored?.refs?.incarnation)
      throw objectRemovedError(call);
    let made: PlainObjectOrArray | undefined;
    const state = (): PlainObjectOrArray =>
      (made ??= application.unstored.stateOf(stored, method.definition, machine.shapes));
    const subject = {
      machine,
      now: shardTime(this.#replica),
      state,
      rows: () => new RowsDraft(machine.data, stored),
    };
    checkObjectNotTooNew(work, stored, method.definition);
    if (!isDecided) admission.demand(call, method, state);
    const { damagedReads } = machine;
    const { answer } = application.run(method, call, subject);
    // Fail the query if it has read a corrupt row, even if the application has caught that error.
    machine.throwIfDamaged(damagedReads);
    const endMs = env.now();
    counters.count(method, call.key, answer.kind, endMs - arrivedMs);
    if (answer.kind === AnswerKind.Failed) application.failures.remember(shardId, call, answer, subject.now);
    if (endMs - startMs >= EXPENSIVE_QUERY_MS_MIN) {
      this.hot ??= { objects: new HotObjects(), queue: new ShardQueue(this.#deps.slices, shardId) };
      this.hot.objects.charge(call, endMs - startMs, endMs);
    }
    if (isSlowCall(endMs - startMs, endMs - arrivedMs)) {
      const times = { waitMs: Math.round(startMs - arrivedMs), runMs: Math.round(endMs - startMs) };
      application.slowCalls.log({ shardId, type: call.type, key: call.key, method: method.name, ...times }, endMs);
    }
    const result = callResultOfAnswer(answer, machine.index);
    if (result instanceof OpError) throw result;
    return result;
  }

  /**
   * Returns a predicate that tells which objects of a type a listing must skip:
   * - Expired objects.
   * - If `work` is "find", also objects that were written by a version so new that no replica has its code. If another
   *   replica has that code, the object is not skipped, and the client gets the page from that replica instead.
   */
  leftOut(work: "keys" | "find", type: string): OmitKeyPredicate {
    const { machine } = this.#replica;
    const { expiry, application } = this.#deps;
    const highest = machine.highestVersion(type);
    const skipsNewer = conditionBlocks("tooNew", work) && highest < (machine.written.get(type) ?? 0);
    if (!skipsNewer && !expiry.isNeeded) return undefined;
    return (key) => {
      if (!skipsNewer || (machine.find(type, key)?.version ?? 0) <= highest)
        return expiry.blocksNow(work, { type, key });
      const problem = `find with a query leaves out the objects of ${type} that a newer version has changed`;
      application.warnings.once(type, "find", `${problem}: drumline object list --refused names them`);
      return true;
    };
  }

  /**
   * Lists a page of keys. If objects are left out, it fills the page from further reads, because clients treat a short
   * page as the last one.
   */
  async keys({ type, after: first, limit, caller }: ObjectListing, given: CallOptions): Promise<readonly string[]> {
    this.#deps.admission.admitListing(type, caller);
    this.#checkLimits();
    const options = await this.#deps.splitCalls.wait("keys", given);
    if (!canRunInShardState("keys", this.#replica.machine)) throw frozenOrRetiredShardError(this.#replica);
    const all: string[] = [];
    for (let after = first; ;) {
      const range = { type, after, limit: Math.min(limit, LIMITS.objectListMax) - all.length };
      const page = (machine: BaseObjectMachine) => readKeyPage(machine, range, this.leftOut("keys", type));
      const { keys, next } = await this.read("keys", options, page);
      all.push(...keys);
      if (next === undefined) return all;
      after = next;
    }
  }

  async find(first: FindRequest, { caller, needsAuthorize }: Call, options: CallOptions): Promise<ObjectAnswer> {
    const { admission } = this.#deps;
    const { type, query: name } = first;
    const definition = admission.definition(type);
    admission.admitListing(type, caller, needsAuthorize);
    this.#checkLimits();
    if (name !== undefined && !Object.hasOwn(definition.queries, name)) {
      throw unknownDefinitionMemberError(type, "query", name, definition.queries);
    }
    const query = (key: string): ObjectAnswer =>
      this.#query("find", admission.admit({ type, key, name: name ?? "", args: ENCODED_EMPTY_ARGUMENTS, caller }));
    const answerOf = name === undefined ? undefined : query;
    for (let request = first; ;) {
      const answer = await this.read("find", options, (machine) => {
        const page = readFindPage(machine, definition, request, {
          answerOf,
          comparer: this.#deps.indexes,
          isTimeUp: this.#pageTimer(),
          isLeftOut: this.leftOut(name === undefined ? "keys" : "find", type),
        });
        return "next" in page ? page : { value: encodeValue(page, "find"), index: machine.index };
      });
      if (!("next" in answer)) return answer;
      request = answer.next;
    }
  }

  exists(object: ObjectName, { caller }: Call, options: CallOptions): Promise<ObjectAnswer> {
    this.#checkLimits();
    const answer = (machine: BaseObjectMachine): ObjectAnswer => {
      const stored = machine.find(object.type, object.key);
      this.#deps.admission.admitExists(object, caller, stored);
      return { value: encodeValue(stored !== undefined, "exists"), index: machine.index };
    };
    return this.read("query", options, answer, object);
  }

  follow(followed: FollowPageRequest, call: Call, options: CallOptions): Promise<ObjectAnswer> {
    const read = this.#deps.admission.admitReader(followed, call);
    this.#checkLimits();
    const page = (machine: BaseObjectMachine): ObjectAnswer => {
      return { value: encodeValue(read.page(machine, this.#pageTimer()), "follow"), index: machine.index };
    };
    return this.read("follow", options, page, { type: followed.type, key: followed.key });
  }

  /**
   * Watches a query. The query runs again only when its own object has changed. If `authorize` reads the state,
   * `authorize` is called again whenever the query runs again.
   */
  watch(query: Uint8Array, { callerOf, needsAuthorize, ...options }: ObjectWatchOptions): Values {
    const { admission, splitCalls } = this.#deps;
    const named = { ...decodeWatchQuery(query), needsAuthorize };
    const call = callerOf === undefined ? named : { ...named, caller: callerOf(named.caller) };
    if (isShardOperationCall(call) && call.name === "changes")
      return watchChangeLogEnd(this.#replica, call.args, options);
    const followed =
      isShardOperationCall(call) && call.name === "follow" ? SHARD_OPERATIONS.follow.parse(call.args) : undefined;
    const here = (left: ObjectWatchOptions): Values =>
      followed === undefined ? this.#watchQuery(call, left) : this.#watchEnd(followed, call, left);
    if (canRunInShardState("watch", this.#replica.machine)) return here(options);
    if (isShardOperationCall(call) && followed === undefined) throw admission.unknownType(call.type, call.name);
    return splitCalls.watch(call, (followed ?? call).key, options, here);
  }

  #watchQuery(call: Call, options: ObjectWatchOptions): Values {
    const query = this.#perDefinition(call.type, () => {
      const admitted = this.#deps.admission.admit(call);
      const { kind, what } = admitted.method;
      if (kind !== "query")
        throw invalidArgumentWithReason("isCommand", `${what} is a command, expected a query to watch`);
      return admitted;
    });
    return this.#watch(call, options, () => this.#query("watch", query()));
  }

  /** Watches the end of a collection (see `collectionTailOf`), so that `follow` learns of changes such as new rows. */
  #watchEnd(followed: FollowPageRequest, call: Call, options: ObjectWatchOptions): Values {
    const read = this.#perDefinition(followed.type, () => this.#deps.admission.admitReader(followed, call));
    const tail = (machine: BaseObjectMachine) => encodeValue(read().tail(machine), "follow");
    return this.#watch(followed, options, (machine) => ({ value: tail(machine), index: machine.index }));
  }

  /**
   * Calls `admit` now, and returns a function that gives the result of `admit`. If the definition of the type has been
   * replaced in the meantime, that function first calls `admit` again.
   */
  #perDefinition<T>(type: string, admit: () => T): () => T {
    const { definitions } = this.#replica.machine;
    let [admitted, definition] = [admit(), definitions.get(type)];
    return () => {
      if (definitions.get(type) !== definition) [admitted, definition] = [admit(), definitions.get(type)];
      return admitted;
    };
  }

  /** A watch that meets a made-up value ends. This stores the value and opens the watch again, unseen by the reader. */
  #watch(
    object: ObjectName,
    options: ObjectWatchOptions,
    answer: (machine: BaseObjectMachine) => ObjectAnswer,
  ): Values {
    const { application, madeUp } = this.#deps;
    const open = () =>
      this.#watchObject(object, options, (machine) => application.unstored.guard(() => answer(machine)));
    return {
      [Symbol.asyncIterator]: () => {
        let values = open()[Symbol.asyncIterator]();
        let hasLeft = false;
        const next = (): ReturnType<typeof values.next> => values.next().catch(reopen);
        const reopen = async (error: unknown) => {
          if (!(error instanceof UnstoredValuesError)) throw error;
          await madeUp.store(error.values, INTERNAL_REQUEST_OPTIONS);
          if (!hasLeft) values = open()[Symbol.asyncIterator]();
          return await next();
        };
        return {
          next,
          async return() {
            hasLeft = true;
            return (await values.return?.()) ?? { done: true, value: undefined };
          },
        };
      },
    };
  }

  #watchObject(
    { type, key }: ObjectName,
    options: ObjectWatchOptions,
    answer: (machine: BaseObjectMachine) => ObjectAnswer,
  ): Values {
    const { expiry } = this.#deps;
    const object = { type, key };
    let seen: number | undefined;
    /** The state machine that the last query has read, if that query has left the reader with the current answer. */
    let current: BaseObjectMachine | undefined;
    const query = (machine: BaseObjectMachine): Uint8Array => {
      current = undefined;
      // Send nothing while the shard is frozen for a split. After the split, the watch continues on a child shard,
      // which starts at the log index at which this shard was sealed. A value sent now could have a later index, which
      // the child has not reached.
      if (activityVerdictOf("watch", machine) === "waits") return WATCH_ANSWER_UNCHANGED;
      // After a split this throws, and the client opens the watch again, on the child shard if it knows the child.
      checkCanStillRunInShardState("watch", machine);
      const revision = machine.find(type, key)?.revision ?? 0;
      if (revision === seen) {
        current = machine;
        return WATCH_ANSWER_UNCHANGED;
      }
      // If the object has expired, request that its expiry is processed, and send nothing yet. Processing the expiry
      // changes the state, after which this callback runs again.
      if (expiry.blocksNow("watch", object)) {
        expiry.hurry(object);
        return WATCH_ANSWER_UNCHANGED;
      }
      seen = revision;
      current = machine;
      return encodeWatchAnswer(answer(machine));
    };
    const trigger: WatchTrigger = (wake) => current?.data.observers.add(object, wake);
    return this.#replica.watch(query, { ...options, trigger });
  }
}
