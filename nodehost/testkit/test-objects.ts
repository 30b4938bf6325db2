/**
 * `import { TestObjects } from "drumline/objects/testing"`: runs objects inside the test's process, without hosts and
 * disks. Commands go through the same executor, log entries and state machine as on a host, and the test controls the
 * clock.
 */

import { once } from "node:events";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { ClientCallOptions } from "../../shared/client/index.js";
import { Administration, IMPORT_OPTIONS } from "../../shared/client/objects/administration.js";
import {
  createFindPageReaders,
  createFollowTransport,
  type KeyspaceCallRoute,
} from "../../shared/client/objects/data-calls.js";
import { objectExistsForUser } from "../../shared/client/objects/exists.js";
import { deriveIdempotentClientIds } from "../../shared/client/objects/idempotency-key.js";
import type { FeedClient } from "../../shared/client/objects/object-client.js";
import {
  CALLER,
  CLIENT_FOLLOW_OPTIONS,
  EXISTS_OPTIONS,
  HANDLE_OPTIONS,
  KEYS_OPTIONS,
  type ObjectOptions,
} from "../../shared/client/objects/object-options.js";
import { NEVER_SPLIT_SUCCESSOR_FINDER } from "../../shared/client/objects/successors.js";
import type { ImportCounts, ImportOptions } from "../../shared/client/objects/transfer.js";
import { type Attachment, attachGateway, type WebServer } from "../../shared/client/web/gateway/attach.js";
import type { AttachOptions } from "../../shared/client/web/gateway/options.js";
import { KEYSPACE_SLOT_COUNT } from "../../shared/codec/slots.js";
import { silentLogger, type TimerHandle } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import { describeMismatch, invalidArgument } from "../../shared/input/arguments.js";
import { OptionTable } from "../../shared/input/option-table.js";
import { LIMITS } from "../../shared/limits.js";
import {
  checkObjectKey,
  type ObjectDefinition,
  type ObjectHandle,
  type ObjectWatch,
} from "../../shared/objects/define.js";
import type { EffectContext, EffectDefinition } from "../../shared/objects/definition.js";
import {
  FIND_OPTIONS,
  type FindOptions,
  findAcrossShards,
  type Hit,
  type IndexName,
} from "../../shared/objects/find.js";
import {
  type CollectionName,
  type FollowedRow,
  type FollowOptions,
  followCollection,
  parseFollowOptions,
} from "../../shared/objects/follow.js";
import { FollowPositions } from "../../shared/objects/follow-positions.js";
import { createObjectHandle } from "../../shared/objects/handle.js";
import {
  createShardOperationCaller,
  type FailingTask,
  type ObjectRecord,
  type ObjectShardStatus,
} from "../../shared/objects/operations.js";
import type { IndexInput } from "../../shared/objects/order.js";
import type { CallId, ObjectAnswer, ObjectCall, ObjectWatchOptions } from "../../shared/objects/port.js";
import { UNLIMITED_WRITE_ADMISSION } from "../../shared/types/capacity.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { WATCH_ANSWER_UNCHANGED, type WatchedValue, type WatchTrigger } from "../../shared/types/watched-value.js";
import { objectShardStatusOf, runHostOperation } from "../objects/admin/shard-operations.js";
import { FIXED_SHARD_MEMORY_BUDGETS } from "../objects/admission/heap-budgets.js";
import { AppInvoker } from "../objects/commands/app-invoker.js";
import { EffectLimiter } from "../objects/effects/effect-limiter.js";
import { ObjectReplica } from "../objects/object-replica.js";
import type { ReplicaPort } from "../objects/ports/replica-port.js";
import { encodeFeatureLevelEntry } from "../objects/state/formats/entry.js";
import { ObjectMachine } from "../objects/state/machine.js";
import { ErrorCauses } from "./error-causes.js";
import { keysAsArrayAndGenerator } from "./test-keys.js";
import { createTestGatewayTransport } from "./test-pages.js";

const SHARD = 1;
const LATEST_MS = 60_000;
/** Alarms and messages count as an endless loop if they write this many log entries without a call from the test. */
const ENTRIES_MAX = 100_000;
const NO_TIMER: TimerHandle = { cancel() {} };
const FIND_AS_OPTIONS = new OptionTable({ ...FIND_OPTIONS.rules, caller: CALLER });

function nameOf(type: ObjectDefinition | string): string {
  return typeof type === "string" ? type : type.name;
}

/** A function with the arguments and the result of an effect's `run`. */
type RunOf<Effect> = Effect extends { readonly run: (context: never, ...args: infer Args) => infer Result }
  ? (context: EffectContext, ...args: Args) => Awaited<Result> | PromiseLike<Awaited<Result>>
  : never;

/**
 * Runs objects in memory for unit tests, with a fake clock and without hosts or disks.
 *
 * A call resolves only after the messages that it caused have run. The call also waits for its effects and their `done`
 * or `failed` handlers, unless an effect itself waits for something.
 *
 * `TestObjects` is a {@link FeedClient}, so you can pass it to code that takes the result of `connect` or `open`.
 *
 * @example
 * ```ts
 * import assert from "node:assert/strict";
 * import { TestObjects } from "drumline/objects/testing";
 * import { Account } from "./account.js";
 *
 * const objects = new TestObjects([Account]);
 * const alice = objects.object(Account, "alice");
 * await alice.deposit(100);
 * await assert.rejects(alice.withdraw(500), { code: "insufficient" });
 * await objects.advance(60_000); // runs the alarms and timers of the next minute
 * assert.equal(await alice.balance(), 100);
 * ```
 */
export class TestObjects extends Administration implements FeedClient {
  readonly #machine: ObjectMachine;
  readonly #replica: ObjectReplica;
  readonly #application: AppInvoker;
  readonly #effects: EffectLimiter;
  readonly #replaced = new Map<string, EffectDefinition["run"]>();
  /** The timeouts of running effects. */
  readonly #timeouts = new Set<{ readonly dueMs: number; readonly call: () => void }>();
  readonly #causes = new ErrorCauses();
  readonly #attachments = new Set<Attachment>();
  readonly #followPositions = new FollowPositions();
  readonly #closing = new AbortController();
  readonly #changes = new EventTarget();
  /**
   * Resolves when the replica has taken over as leader. Calls wait for this promise, so that no call can set an alarm
   * before the takeover. If the replica found an overdue alarm while taking over, it would suspect that alarm of having
   * caused a crash, and pause.
   */
  readonly #started = nextTurn();
  #nowMs: number;
  #number = 0;
  /** Number of log entries written since the test's last call, or since the clock last advanced. */
  #entries = 0;
  /** Callbacks that were postponed because `ENTRIES_MAX` was reached. `#resume` runs them. */
  readonly #held: (() => void)[] = [];

  /** `nowMs` is the initial time of the clock that commands see, in milliseconds since 1970. */
  constructor(definitions: readonly ObjectDefinition[], nowMs = Date.UTC(2030, 0, 1)) {
    const callObject = (call: ObjectCall) => this.#operate(call);
    const shards = { callObject, host: () => ({ callObject }) };
    super({
      links: () => ({ registry: { addressesOf: () => ["test"] }, shards, timeoutMs: LATEST_MS }),
      shardIds: async () => [SHARD],
      shardOf: async () => SHARD,
      successors: NEVER_SPLIT_SUCCESSOR_FINDER,
      withId: (_, use) => use(callObject),
      feed: async () => {
        await this.setChangeLog(true);
        const shards = async () => [{ shardId: SHARD, firstSlot: 0, lastSlot: KEYSPACE_SLOT_COUNT - 1 }];
        const route = this.#route(undefined);
        return {
          route,
          successors: NEVER_SPLIT_SUCCESSOR_FINDER,
          closed: this.#closing.signal,
          shards,
          now: () => this.#nowMs,
        };
      },
    });
    // Check for a `map` method instead of using `Array.isArray`, so that an iterator is accepted too.
    if (typeof definitions?.map !== "function") {
      throw invalidArgument("TestObjects needs an array, as in new TestObjects([Account])");
    }
    const byName = new Map(definitions.map((definition) => [definition.name, definition]));
    const random = {
      next: () => 0,
      int: () => 0,
      hex: (count: number) => "0".repeat(2 * count),
      uuid: () => crypto.randomUUID(),
    };
    const limiter = new EffectLimiter({ replaced: this.#replaced, timers: { after: this.#after } });
    const application = new AppInvoker(
      { random, logger: silentLogger },
      { showErrors: true, onError: this.#causes.add },
    );
    this.#application = application;
    this.#effects = limiter;
    this.#nowMs = nowMs;
    this.#machine = new ObjectMachine(1, byName);
    this.#machine.update([{ index: 1, cmd: encodeFeatureLevelEntry(FEATURE_LEVEL_MAX) }]);
    this.#replica = new ObjectReplica(this.#port(), { application, limiter }, () => {});
  }

  /** The time that commands see as `now`. */
  get now(): number {
    return this.#nowMs;
  }

  /**
   * Alarms, messages, timers and effects that have thrown. They run again when time passes. At the end of the list are
   * refused tasks, and effects that have failed permanently without a `failed` handler. Those have the field `givenUp`.
   */
  get failing(): readonly FailingTask[] {
    const { failing, givenUp = [] } = objectShardStatusOf({
      shardId: SHARD,
      machine: this.#machine,
      time: () => this.#nowMs,
    });
    return [...failing, ...givenUp];
  }

  /**
   * Advances the fake clock by `ms`. The clock stops at each alarm, timer, retry and timeout that becomes due on the
   * way, so that each of them runs at the time for which it was set.
   */
  async advance(ms: number): Promise<void> {
    const endMs = this.#nowMs + Math.ceil(ms);
    if (Number.isNaN(endMs))
      throw invalidArgument(describeMismatch("the time of advance", ms, "a number of milliseconds"));
    this.#resume();
    await this.#settled();
    do {
      let nextMs = endMs;
      const timer = { dueMs: this.#machine.data.timers.firstDueMs };
      // A task that is already due but has not run is waiting, for example for capacity. Skip it, so that it does not
      // keep the clock from advancing.
      for (const { dueMs } of [...this.#machine.tasks.all.values(), ...this.#timeouts, timer])
        if (dueMs > this.#nowMs) nextMs = Math.min(nextMs, dueMs);
      this.#nowMs = Math.max(this.#nowMs, nextMs);
      this.#resume();
      for (const timeout of this.#timeouts)
        if (timeout.dueMs <= this.#nowMs && this.#timeouts.delete(timeout)) timeout.call();
      this.#replica.review();
      await this.#settled();
    } while (this.#nowMs < endMs);
  }

  /** Replaces the named effect's work with `run` from now on, for example to stand in for a payment provider. */
  replaceEffect<Definition extends ObjectDefinition, Name extends keyof NonNullable<Definition["effects"]> & string>(
    definition: Definition,
    name: Name,
    run: RunOf<NonNullable<Definition["effects"]>[Name]>,
  ): void {
    const { effects = {} } = this.#machine.definitions.get(definition.name) ?? {};
    if (!Object.hasOwn(effects, name))
      throw invalidArgument(`TestObjects was given no definition with the effect ${definition.name}.${name}`);
    if (typeof run !== "function")
      throw invalidArgument(`the replacement of ${definition.name}.${name} must be a function`);
    this.#replaced.set(`${definition.name} ${name}`, run as EffectDefinition["run"]);
  }

  /**
   * Resolves when no effect is running, and the `done` or `failed` handlers of the effects have run. Use it for effects
   * that wait for something real, such as a local server. The fake clock does not advance meanwhile, so the effects do
   * not time out and are not retried.
   */
  async finishEffects(): Promise<void> {
    await this.#settled();
    for (let idle = this.#effects.idle(); idle !== undefined; idle = this.#effects.idle()) {
      await idle;
      await this.#settled();
    }
  }

  readonly #after = (delayMs: number, call: () => void): TimerHandle => {
    const timeout = { dueMs: this.#nowMs + delayMs, call };
    this.#timeouts.add(timeout);
    return { cancel: () => void this.#timeouts.delete(timeout) };
  };

  /**
   * Returns the handle of one object. If a command or query throws, the call rejects with an error whose `cause` is
   * that exception.
   *
   * `options` is either the name of the caller on whose behalf the handle's calls are made, or a client's options with
   * that name in `caller`. The option `timeoutMs` is accepted, but calls never time out.
   */
  object<Definition extends ObjectDefinition>(
    definition: Definition | string,
    key: string,
    options?: string | (ObjectOptions & { readonly caller?: string | undefined }),
  ): ObjectHandle<Definition> {
    const given: Exclude<typeof options, string> = typeof options === "string" ? { caller: options } : options;
    HANDLE_OPTIONS.check("object", given);
    const { caller, idempotencyKey, signal } = given ?? {};
    return createObjectHandle(nameOf(definition), key, {
      call: async (call) => {
        // These two lines repeat the body of `#ready`. Calling `#ready` would add one more await, and during that await
        // a call made by an effect could overtake this call.
        await this.#started;
        this.#checkOpen(signal);
        return await this.#settling({
          ...call,
          shardId: SHARD,
          id: this.#idOf({ ...call, caller }, idempotencyKey),
          caller,
        });
      },
      watch: (_, query, left) =>
        this.#watchUntilClosed(query, signal ? [signal, left] : [left], { callerOf: () => caller }),
    });
  }

  /** Waits until the replica has started. Rejects if this client is closed, or `signal` has aborted. */
  async #ready(signal?: AbortSignal): Promise<void> {
    await this.#started;
    this.#checkOpen(signal);
  }

  #checkOpen(signal?: AbortSignal): void {
    if (this.#closing.signal.aborted)
      throw new OpError("DL_ERR_CLOSED", "the client is closed", { outcome: "rejected" });
    if (signal?.aborted === true) throw new OpError("DL_ERR_ABORTED");
  }

  /** Makes a call, and waits for the messages and other tasks that it causes. */
  async #settling(call: ObjectCall): Promise<ObjectAnswer> {
    this.#resume();
    try {
      return await this.#replica.calls.call(call, {});
    } catch (error) {
      throw this.#causes.explain(error, call);
    } finally {
      await this.#settled();
    }
  }

  async *#watchUntilClosed(query: Uint8Array, signals: readonly AbortSignal[], options?: ObjectWatchOptions) {
    try {
      yield* this.#replica.reads.watch(query, {
        ...options,
        signal: AbortSignal.any([...signals, this.#closing.signal]),
      });
    } catch (error) {
      throw this.#causes.explain(error);
    }
  }

  #idOf(call: Parameters<typeof deriveIdempotentClientIds>[0], idempotencyKey: string | undefined): CallId {
    if (idempotencyKey !== undefined) {
      const latestMs = this.#nowMs + LIMITS.objectCallLatestMs;
      return { ...deriveIdempotentClientIds(call, [idempotencyKey]), number: 1, latestMs, confirmed: 0 };
    }
    this.#number += 1;
    return { client: "test", number: this.#number, latestMs: this.#nowMs + LATEST_MS, confirmed: 0 };
  }

  /** Keys of all existing objects of a type, sorted. This overload does not call `authorize`. */
  keys(definition: ObjectDefinition): readonly string[];
  /**
   * Yields the sorted keys of all existing objects of a type for use with `for await`, as a real client does. Fails if
   * `authorize` refuses a client without a name.
   */
  keys(definition: string | ObjectDefinition, options?: ClientCallOptions): AsyncGenerator<string>;
  keys(definition: string | ObjectDefinition, options?: ClientCallOptions): readonly string[] | AsyncGenerator<string> {
    KEYS_OPTIONS.check("keys", options);
    const type = nameOf(definition);
    const hasExpired = this.#replica.reads.leftOut("keys", type);
    const keys = this.#machine.keys(type, undefined, Number.MAX_SAFE_INTEGER).filter((key) => !hasExpired?.(key));
    return keysAsArrayAndGenerator(keys, async () => {
      await this.#ready(options?.signal);
      this.#replica.admission.admitListing(type, undefined);
    });
  }

  /**
   * Resolves to true if the object exists. The type's `authorize` is called for the user `options.caller`. Without that
   * option, `authorize` is called as it would be for a client that has no name.
   */
  async exists(
    definition: string | ObjectDefinition,
    key: string,
    options?: ClientCallOptions & { readonly caller?: string | undefined },
  ): Promise<boolean> {
    checkObjectKey(key);
    EXISTS_OPTIONS.check("exists", options);
    const caller = options?.caller;
    await this.#ready(options?.signal);
    const type = nameOf(definition);
    if (caller !== undefined)
      return await objectExistsForUser(this.#route(caller), SHARD, { type, key }, options?.signal);
    this.#replica.admission.admitListing(type, undefined);
    return this.#machine.find(type, key) !== undefined && this.#replica.reads.leftOut("keys", type)?.(key) !== true;
  }

  /** Yields objects by their values in an index, as a client's `find` does for `options.caller`. */
  find<
    Definition extends ObjectDefinition,
    Name extends IndexName<Definition> = IndexName<Definition>,
    Query extends (keyof Definition["queries"] & string) | undefined = undefined,
  >(
    definition: Definition | string,
    index: Name,
    options: FindOptions<Query, IndexInput> & { readonly caller?: string | undefined } = {},
  ): AsyncGenerator<Hit<Definition, Name, Query>> {
    const hits = this.#find({ type: nameOf(definition), index }, options);
    return hits as AsyncGenerator<Hit<Definition, Name, Query>>;
  }

  async *#find(target: { type: string; index: string }, options: { caller?: string | undefined }) {
    FIND_AS_OPTIONS.check("find", options);
    const { caller, ...others } = options;
    await this.#started;
    try {
      yield* findAcrossShards(createFindPageReaders(this.#route(caller), [SHARD]), target, others);
    } catch (error) {
      throw this.#causes.explain(error);
    }
  }

  /** Yields the appended rows of a collection, as a client's `follow` does for `options.caller`. */
  follow<Definition extends ObjectDefinition, Name extends CollectionName<Definition> = CollectionName<Definition>>(
    definition: Definition | string,
    key: string,
    collection: Name,
    options: FollowOptions<number | string> & { readonly caller?: string | undefined } = {},
  ): ObjectWatch<FollowedRow<Definition, Name>> {
    const position = parseFollowOptions(options, CLIENT_FOLLOW_OPTIONS);
    const transport = createFollowTransport(this.#route(options.caller), async () => SHARD);
    const rows = followCollection(transport, { type: nameOf(definition), key, collection }, position, {
      positions: this.#followPositions,
      hasEnded: () => this.#closing.signal.aborted,
    });
    return rows as ObjectWatch<FollowedRow<Definition, Name>>;
  }

  /** Stores objects as they are, for example states of an older version for a test of `migrate`. */
  override import(objects: Iterable<ObjectRecord>): Promise<void>;
  /**
   * Stores objects as they are. This overload has the options and the result of a client's `import`, except that
   * `replace` is true by default.
   */
  override import(
    objects: AsyncIterable<ObjectRecord> | Iterable<ObjectRecord>,
    options?: ImportOptions,
  ): Promise<ImportCounts>;
  override async import(
    objects: AsyncIterable<ObjectRecord> | Iterable<ObjectRecord>,
    options?: ImportOptions,
  ): Promise<unknown> {
    IMPORT_OPTIONS.check("import", options);
    await this.#ready();
    this.#resume();
    return await super.import(objects, { ...options, replace: options?.replace ?? true });
  }

  /** Resolves to the status of the single shard, which holds all objects. */
  async status(): Promise<ObjectShardStatus[]> {
    return [await createShardOperationCaller((call) => this.#operate(call))(SHARD, "status", undefined)];
  }

  /**
   * Serves these objects to browser clients, as a client's `attach` does. Heartbeats and login checks use real time.
   */
  attach(server: WebServer, options: AttachOptions): Attachment {
    this.#checkOpen();
    const route = createTestGatewayTransport(SHARD, {
      time: () => this.#nowMs,
      call: (call) => this.#ready().then(() => this.#settling(call)),
      watch: (query, signal) => this.#watchUntilClosed(query, [signal], { needsAuthorize: true }),
    });
    const attachment = attachGateway(server, options, route, () => this.#attachments.delete(attachment));
    this.#attachments.add(attachment);
    return attachment;
  }

  /**
   * Ends watches and the connections of browser clients, and makes later calls fail. `advance` and `failing` keep
   * working.
   */
  close(): void {
    this.#closing.abort();
    for (const attachment of this.#attachments) void attachment.close();
  }

  async #operate(call: ObjectCall): Promise<ObjectAnswer> {
    await this.#ready();
    // `retry` is sent as the admin operation `amend`, and makes failing tasks run again. So wait for those tasks.
    if (call.name === "amend") return await this.#settling(call);
    const host = { application: this.#application, methodsOf: () => this.#replica.methodNames() };
    return runHostOperation(host, call) ?? (await this.#replica.calls.call(call, {}));
  }

  #route(caller: string | undefined): KeyspaceCallRoute {
    return {
      caller,
      call: (call) => {
        this.#checkOpen();
        return this.#replica.calls.call(call, {});
      },
      watch: (_, query, signal) => this.#watchUntilClosed(query, [signal]),
    };
  }

  #resume(): void {
    this.#entries = 0;
    for (const call of this.#held.splice(0)) queueMicrotask(call);
  }

  /** Resolves when all pending commands and tasks have run. Rejects if they were stopped as an endless loop. */
  async #settled(): Promise<void> {
    await nextTurn();
    this.#causes.clear();
    if (this.#held.length === 0) return;
    const task = [...this.#machine.tasks.all.values()].find(({ dueMs }) => dueMs <= this.#nowMs);
    const next = task === undefined ? "" : `, next ${task.type}.${task.name || "alarm"} of ${JSON.stringify(task.key)}`;
    const what = `alarms or messages have run ${ENTRIES_MAX} times while the test's time stood still${next}`;
    const remedy = "give wakeAt a time after the context's now, which is not Date.now(), and schedule too";
    throw new OpError("DL_ERR_INVALID_OPERATION", `${what}: ${remedy}`, { outcome: "unknown" });
  }

  /**
   * Returns the simulated host on which the replica runs. The host schedules all its work as microtasks. All of that
   * work has therefore finished by the next iteration of the event loop.
   */
  #port(): ReplicaPort {
    const soon = (call: () => void): TimerHandle => {
      // An endless chain of microtasks would block every timer, even the test runner's timeout. So stop scheduling work
      // once it has written `ENTRIES_MAX` log entries.
      if (this.#entries < ENTRIES_MAX) queueMicrotask(call);
      else this.#held.push(call);
      return NO_TIMER;
    };
    return {
      env: {
        now: () => this.#nowMs,
        timers: { soon, after: () => NO_TIMER, every: () => NO_TIMER },
        logger: silentLogger,
      },
      shardId: SHARD,
      machine: this.#machine,
      budgets: FIXED_SHARD_MEMORY_BUDGETS,
      capacity: UNLIMITED_WRITE_ADMISSION,
      peers: { shardOf: () => SHARD, call: (call, options) => this.#replica.calls.call(call, options) },
      time: () => this.#nowMs,
      level: () => FEATURE_LEVEL_MAX,
      keepLevel() {},
      knowsTime: () => true,
      checkReadable() {},
      leader: () => ({ leaderId: 1, term: 1 }),
      wasRemoved: () => false,
      lineage: () => 0,
      readPoint: async () => {},
      propose: (cmd, _, settled) => {
        this.#entries += 1;
        const index = this.#machine.index + 1;
        const [result] = this.#machine.update([{ index, cmd }]);
        if (result !== undefined) settled({ code: "completed", index, result });
        this.#changes.dispatchEvent(new Event("change"));
      },
      watch: (query, { signal, trigger }) => this.#watch(query, signal, trigger),
    };
  }

  async *#watch(
    query: (machine: ObjectMachine) => Uint8Array,
    signal: AbortSignal | undefined,
    trigger: WatchTrigger | undefined,
  ): AsyncGenerator<WatchedValue<unknown>> {
    const triggered = new EventTarget();
    for (let last: Uint8Array = new Uint8Array(0); signal?.aborted !== true;) {
      const value = query(this.#machine);
      // Wait for the next change. The wait rejects when `signal` aborts, which ends the loop.
      if (value === WATCH_ANSWER_UNCHANGED || Buffer.compare(value, last) === 0) {
        const cancel = trigger?.(() => triggered.dispatchEvent(new Event("change")));
        await once(cancel === undefined ? this.#changes : triggered, "change", { signal }).catch(() => {});
        cancel?.();
        continue;
      }
      last = value;
      yield { value, index: this.#machine.index };
    }
  }
}
