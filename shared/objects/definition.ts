/**
 * The types of an object definition, of the contexts that its functions get, and of its handles. `defineObject` is in
 * define.ts.
 */
import type { CollectionDefinition, CollectionsOf, OlderValue, ReadonlyCollectionsOf } from "./collection.js";
import type { IndexInput } from "./order.js";
import type { ArgumentSchema, ArgumentsOf, WithOptional } from "./schemas.js";

/** The first argument of a query: the object's state, key and time. A query cannot change anything. */
export interface QueryContext<State, Collections = unknown> {
  /**
   * A proxy of the object's state. A command changes it in place, and the changes take effect when the command returns.
   */
  readonly state: State;
  /** The collections of the object, by the names in its definition. */
  readonly collections: ReadonlyCollectionsOf<Collections>;
  /** Key of this object. */
  readonly key: string;
  /** The host's time in milliseconds since 1970. It never decreases, even if the next command runs on another host. */
  readonly now: number;
  /** Name of the authenticated caller, if there is one. Alarms and messages have none. */
  readonly caller: string | undefined;
}

/**
 * The first argument of a command. A command is a transaction: whatever it does through this context is committed
 * together with its state changes, or not at all.
 */
export interface CommandContext<State, Collections = unknown> extends QueryContext<State> {
  readonly collections: CollectionsOf<Collections>;
  /**
   * The version of this object type under which the command's arguments were stored. The arguments have that version's
   * format.
   *
   * For a task, `from` is this type's version in the code that set the timer, sent the message or request, or started
   * the effect. For a client's call, it is the current version. For an effect's call, it is this type's version in the
   * code that runs the effect.
   *
   * Hosts always set this field. It is optional only so that tests can build a context by hand.
   */
  readonly from?: number;
  /** Deletes the object with its rows, alarm, timers and effects. The next command finds the initial state. */
  remove(): void;
  /**
   * Sets the object's alarm: its `alarm` function runs at this time, in milliseconds since 1970. An object has one
   * alarm, and `undefined` clears it. If you need several alarms, use `schedule`.
   *
   * @example
   * ```ts
   * import { defineObject } from "drumline/objects";
   *
   * export const Lease = defineObject("lease", {
   *   initial: () => ({ holder: "" }),
   *   commands: {
   *     take({ state, now, wakeAt }, holder: string) {
   *       state.holder = holder;
   *       wakeAt(now + 30_000);
   *     },
   *   },
   *   alarm({ state }) {
   *     state.holder = "";
   *   },
   * });
   * ```
   */
  wakeAt(timeMs: number | undefined): void;
  /**
   * Sends a one-way message: runs a command of an object of the same keyspace later, exactly once. The message is
   * committed with this command, as in a transactional outbox. Nobody gets its answer.
   *
   * A command that sends to its own object type must not return the result of `send`, or TypeScript cannot infer that
   * object type. If such a command is an arrow function, put its body in braces.
   *
   * @example
   * ```ts
   * import { defineObject } from "drumline/objects";
   * import { Account } from "./account.js";
   *
   * export const Payroll = defineObject("payroll", {
   *   initial: () => ({ paid: 0 }),
   *   commands: {
   *     pay({ state, send }, employee: string, cents: number) {
   *       state.paid += cents;
   *       send(Account, employee, "deposit", cents);
   *     },
   *   },
   * });
   * ```
   */
  send<Target extends ObjectDefinition, Name extends keyof Target["commands"] & string>(
    target: Target,
    key: string,
    command: Name,
    ...args: CallArguments<Target, Name, Target["commands"][Name]>
  ): void;
  /**
   * Sends a request: like `send`, but the answer comes back, once. `reply` is the name of one of this object's
   * commands. That command receives the answer, and is called with a {@link Reply} and an {@link Asked}. List that
   * command in `internal`, or a client could call it with a forged answer.
   *
   * @example
   * ```ts
   * import { defineObject, type Reply } from "drumline/objects";
   * import { Account } from "./account.js";
   *
   * export const Invoice = defineObject("invoice", {
   *   initial: () => ({ status: "open" }),
   *   internal: ["settle"],
   *   commands: {
   *     collect({ ask }, customer: string, cents: number) {
   *       ask("settle", Account, customer, "withdraw", cents);
   *     },
   *     settle({ state }, reply: Reply<number>) {
   *       state.status = reply.refusal ?? "paid";
   *     },
   *   },
   * });
   * ```
   */
  ask<Target extends ObjectDefinition, Name extends keyof Target["commands"] & string>(
    reply: string,
    target: Target,
    key: string,
    command: Name,
    ...args: CallArguments<Target, Name, Target["commands"][Name]>
  ): void;
  /**
   * Starts an effect: a durable asynchronous step, like an activity of a workflow, for work outside the object. The
   * effect begins once this command is committed. Its `run` is retried, so it runs at least once. Afterwards its `done`
   * or `failed` runs exactly once, like a command.
   *
   * @example
   * ```ts
   * import { defineObject } from "drumline/objects";
   *
   * export const Parcel = defineObject("parcel", {
   *   initial: () => ({ label: "" }),
   *   commands: {
   *     ship({ start }, address: string) {
   *       start("buyLabel", address);
   *     },
   *   },
   *   effects: {
   *     buyLabel: {
   *       async run({ id, key, signal }, address: string) {
   *         const headers = { "idempotency-key": `${id}:${key}` };
   *         const request = { method: "POST", headers, body: address, signal };
   *         const response = await fetch("https://carrier.example/labels", request);
   *         if (!response.ok) throw new Error(`status ${response.status}`);
   *         return await response.text();
   *       },
   *       done({ state }, label) {
   *         state.label = label;
   *       },
   *     },
   *   },
   * });
   * ```
   */
  start(effect: string, ...args: unknown[]): void;
  /**
   * Cancels this object's unfinished effects of this name, including those that this command has just started. Their
   * signals abort, and `failed` runs once for each, with the outcome "unknown" and the code "canceled". If an effect's
   * result is already stored, its `done` runs as usual.
   *
   * @example
   * ```ts
   * import { defineObject } from "drumline/objects";
   *
   * export const Search = defineObject("search", {
   *   initial: () => ({ hits: "" }),
   *   commands: {
   *     type({ start, cancel }, words: string) {
   *       cancel("lookUp");
   *       start("lookUp", words);
   *     },
   *   },
   *   effects: {
   *     lookUp: {
   *       async run({ signal }, words: string) {
   *         const response = await fetch(`https://search.example/?${new URLSearchParams({ words })}`, { signal });
   *         return await response.text();
   *       },
   *       done({ state }, hits) {
   *         state.hits = hits;
   *       },
   *     },
   *   },
   * });
   * ```
   */
  cancel?(effect: string): void;
  /**
   * Sets a durable timer: runs a command of this object once, at a time in milliseconds since 1970. It replaces an
   * earlier timer of the same name.
   *
   * @example
   * ```ts
   * import { defineObject } from "drumline/objects";
   *
   * export const Auction = defineObject("auction", {
   *   initial: () => ({ isOpen: false }),
   *   internal: ["end"],
   *   commands: {
   *     begin({ state, now, schedule }) {
   *       state.isOpen = true;
   *       schedule("deadline", now + 3_600_000, "end");
   *     },
   *     end({ state }) {
   *       state.isOpen = false;
   *     },
   *   },
   * });
   * ```
   */
  schedule(name: string, timeMs: number, command: string, ...args: unknown[]): void;
  /** Cancels the timer of this name, if there is one. */
  unschedule(name: string): void;
  /**
   * Sets the object's time to live (TTL): the object is deleted at `timeMs`, in milliseconds since 1970, as if by
   * `remove`. A later call replaces the time, and `undefined` clears it.
   *
   * @example
   * ```ts
   * import { defineObject } from "drumline/objects";
   *
   * export const Session = defineObject("session", {
   *   initial: () => ({ visits: 0 }),
   *   commands: {
   *     touch({ state, now, expireAt }) {
   *       state.visits += 1;
   *       expireAt(now + 30 * 60_000);
   *     },
   *   },
   * });
   * ```
   */
  expireAt(timeMs: number | undefined): void;
}

/** A command or query. The argument type `never[]` makes it match functions with parameters of any type. */
type Method<Context> = (context: Context, ...args: never[]) => unknown;
/** Commands or queries by name. */
export type Methods<Context> = Readonly<Record<string, Method<Context>>>;

/** The schemas of arguments, by method. */
export type Schemas = Readonly<Record<string, readonly ArgumentSchema[]>>;
/** Collections by name. */
export type CollectionDefinitions = Readonly<Record<string, CollectionDefinition>>;
/** Indexes by name. */
export type IndexFunctions<State> = Readonly<Record<string, (state: State) => IndexInput | undefined>>;
/** The parts of an object definition besides its methods: the initial state, the version, and optional callbacks. */
export interface Hooks<State, Collections = unknown> {
  /**
   * Returns the state of an object that does not exist yet. If a release adds a field here, at any depth of plain
   * objects, existing objects get that field too.
   */
  readonly initial: () => State;
  /**
   * Names the types, or the collections and fields of this type, that this release has dropped on purpose. A release that
   * drops one name and adds another looks like a rename, so without this list, calls fail. A nested field is named as
   * in "limits.daily".
   */
  readonly dropped?: {
    readonly types?: readonly string[];
    readonly collections?: readonly string[];
    readonly fields?: readonly string[];
  };
  /** Runs like a command when the time that was set with `wakeAt` is reached. */
  alarm?(context: CommandContext<State, NoInfer<Collections>>): void;
  /** Version of the state's schema, from 1. Raise it when older code could not work with the new states. Default 1. */
  readonly version?: number;
  /**
   * Upgrades a state that was written by an older version, and returns the new state. `from` is that older version.
   * Hosts always pass the parameter `object`, although its type is optional.
   */
  migrate?(state: OlderValue, from: number, object?: { readonly key: string }): NoInfer<State>;
  /**
   * Returns true if the caller may call the command or query `name`, or follow the collection `name`. Hosts always pass
   * `context`.
   *
   * The client's methods `keys`, `find` and `exists` are authorized here too. For `keys`, for `find`, and for `exists`
   * without the option `caller`, this function gets the key "" and the name "keys". For `exists` with the option
   * `caller`, it gets the object's key and the name "exists".
   */
  authorize?(
    caller: string | undefined,
    key: string,
    name: string,
    context?: AuthorizeContext<NoInfer<State>>,
  ): boolean;
}

/** The fourth argument of `authorize`. */
export interface AuthorizeContext<State> {
  /**
   * The read-only state on which the command would run, or from which the answer or rows would come. It is the initial
   * state if the object does not exist. It is also the initial state for `keys`, for `find`, and for `exists` without a
   * `caller`.
   */
  readonly state: State;
}

/**
 * A type of object, as `defineObject` returns it. The argument of `defineObject` needs only `initial` and `commands`.
 */
export interface ObjectDefinition<
  State extends object = object,
  Commands = Methods<never>,
  Queries = Methods<never>,
  Args = unknown,
  Collections = unknown,
  Indexes = unknown,
  Effects = unknown,
  Internal extends string = string,
> extends Hooks<State, Collections> {
  /** Name of the type: a letter, and then up to 63 letters, digits, "_", "-" or ".". */
  readonly name: string;
  readonly version: number;
  /** Functions `(context, ...args)` that may change the state. The context is a {@link CommandContext}. */
  readonly commands: Commands;
  /** Functions `(context, ...args)` that only read. The context is a {@link QueryContext}. */
  readonly queries: Queries;
  /** Schemas of the arguments, by command or query: `{ deposit: [Number] }`. Hosts check every call with them. */
  readonly args: Args & Schemas;
  /** The collections (ordered tables) that each object has, for example `{ messages: collection<Message>() }`. */
  readonly collections?: Collections & CollectionDefinitions;
  /**
   * Secondary indexes for `find`: functions that map the state to the indexed value, or to `undefined`. `defineObject`
   * also accepts an index in the form `{ version, value }`. Such an index is not rebuilt until its own `version`
   * changes.
   */
  readonly indexes?: Indexes & IndexFunctions<never>;
  /**
   * The effects, by name: asynchronous work that a command begins with `start`. Each effect has a function `run`, which
   * gets an {@link EffectContext}. An effect may also have the handlers `done` and `failed`, and the schemas `args`.
   *
   * Four further options control the attempts. `timeoutMs` limits one attempt (default 300,000). `attempts` limits
   * their number (default: no limit). `retry: { minMs, maxMs }` sets the backoff between them (default 1,000 to
   * 300,000). `concurrency` limits how many run at a time on one host.
   */
  readonly effects?: Effects & Readonly<Record<string, EffectDefinition>>;
  /** Commands that clients cannot call. Only messages, replies, timers and effects may run them. */
  readonly internal?: readonly Internal[];
}

/**
 * The arguments that a caller passes to the method called `Name`, whose function type is `M`. If the definition has
 * schemas for the method, the argument types come from those schemas. Otherwise they come from the parameters of `M`.
 */
export type CallArguments<Definition, Name, M> =
  Definition extends ObjectDefinition<object, unknown, unknown, infer Args>
    ? Name extends keyof Args
      ? WithOptional<ArgumentsOf<Args[Name], "input">>
      : M extends (context: never, ...args: infer Declared) => unknown
        ? Declared
        : never
    : never;

/** The return type of the command or query `M`. */
export type AnswerOf<M> = M extends (...args: never) => infer Answer ? Answer : never;

type Remote<Definition, M> = {
  readonly [K in keyof M]: (...args: CallArguments<Definition, K, M[K]>) => Promise<AnswerOf<M[K]>>;
};

type InternalOf<Definition extends ObjectDefinition> = NonNullable<Definition["internal"]>[number];

type PublicCommands<Definition extends ObjectDefinition> =
  string extends InternalOf<Definition>
    ? Definition["commands"]
    : [InternalOf<Definition>] extends [never]
      ? Definition["commands"]
      : Omit<Definition["commands"], InternalOf<Definition>>;

/** A subscription, for `for await`: the answers to a watched query, or the rows of `follow`. */
export interface ObjectWatch<Answer> extends AsyncIterableIterator<Answer> {
  /** Ends the watch, even while a loop is waiting for the next answer. */
  return(): Promise<IteratorResult<Answer>>;
}

/**
 * A typed stub of one object: every command and query is an asynchronous method.
 *
 * Its `watch(query, ...args)` is a live query. It yields the current answer, and then the newest one after each change.
 * A slow reader may skip answers, but never gets an older one.
 *
 * @example
 * ```ts
 * import type { ObjectHandle } from "drumline/objects";
 * import type { Account } from "./account.js";
 *
 * declare const alice: ObjectHandle<typeof Account>; // from object(Account, "alice")
 * await alice.deposit(100);
 * for await (const balance of alice.watch("balance")) {
 *   if (balance === 0) break; // leaving the loop ends the watch
 * }
 * ```
 */
export type ObjectHandle<Definition extends ObjectDefinition> = HandleWith<Definition, PublicCommands<Definition>>;

/** The type of an object handle that has the given `Commands` and all queries of the definition. */
export type HandleWith<Definition extends ObjectDefinition, Commands> = Remote<Definition, Commands> &
  Remote<Definition, Definition["queries"]> & {
    /**
     * A live query: yields the current answer, then the newest one after each change. It never goes back in time.
     *
     * @example
     * ```ts
     * import type { ObjectHandle } from "drumline/objects";
     * import type { Account } from "./account.js";
     *
     * declare const alice: ObjectHandle<typeof Account>;
     * for await (const balance of alice.watch("balance")) console.log(balance);
     * ```
     */
    watch<Name extends keyof Definition["queries"] & string>(
      query: Name,
      ...args: CallArguments<Definition, Name, Definition["queries"][Name]>
    ): ObjectWatch<AnswerOf<Definition["queries"][Name]>>;
  };

/** Options for all calls of the handle that `object` returns. */
export interface ObjectOptions {
  /**
   * If any process repeats a command with the same idempotency key within 24 hours, the command does not run again
   * and returns the first answer. An idempotency key applies to one caller, object and command. This option and the
   * HTTP header `Idempotency-Key` are interchangeable.
   */
  readonly idempotencyKey?: string | undefined;
  /** Aborts the handle's calls and watches. A command that was already sent rejects with outcome `unknown`. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Time limit of each call, and of the first answer of a watch, in milliseconds. The default is the client's time
   * limit, or 10,000 for a handle inside an effect.
   */
  readonly timeoutMs?: number | undefined;
}

/** First argument of an effect's `run`. */
export interface EffectContext {
  /**
   * The id of this effect: a UUID that is the same in every attempt and on every host.
   *
   * Do not use the id alone as the idempotency key for an external service. Add something that names the work, as in
   * `${id}:${order}`. The reason is that after a restore, the timer or message that started the effect may run again.
   * It then starts an effect with the same id, even if the arguments differ.
   */
  readonly id: string;
  /** Key of the object that started the effect. */
  readonly key: string;
  /** The version that the object type had when the effect was started. Hosts always set it. */
  readonly from?: number;
  /**
   * Number of this attempt, from 1, counted over all hosts. It may exceed the limit `attempts`, because an attempt does
   * not count towards that limit if it is aborted by a planned shutdown.
   */
  readonly attempt: number;
  /**
   * Aborts when the attempt times out, when the effect is canceled, when the object is removed, and when this host
   * stops or another host takes over.
   */
  readonly signal: AbortSignal;
  /**
   * Returns the handle of an object of the same keyspace. Calls through the handle skip `authorize`, and are aborted by
   * `signal`. Once the object that started this effect is removed, calls to that object fail.
   */
  object<Definition extends ObjectDefinition>(
    type: Definition | string,
    key: string,
    options?: ObjectOptions,
  ): InsideHandle<Definition>;
}

/** The handle that an effect gets. It includes internal commands, because effects are the application's own code. */
type InsideHandle<Definition extends ObjectDefinition> = Omit<HandleWith<Definition, Definition["commands"]>, "watch">;

/** Why an effect has failed: the second argument of `failed`. */
export interface EffectError extends Error {
  /** "rejected": `run` threw a `Refusal`, so nothing has happened. "unknown": the effect may have happened. */
  readonly outcome: "rejected" | "unknown";
  /**
   * The code of the `Refusal`. For an unknown outcome it is "attempts" if all attempts are used up, "result" if the
   * result cannot be stored, "gave-up" if `run` threw `GiveUp`, "canceled" after `cancel`, and "dropped" if an operator
   * dropped the effect.
   */
  readonly code: string;
  /** The data of the refusal; otherwise empty. */
  readonly data: Readonly<Record<string, unknown>>;
}

/** The options of an effect. */
export interface EffectOptions {
  /** Schemas of the arguments, as for commands. `start` checks them, and stores what the schemas return. */
  readonly args?: readonly ArgumentSchema[] | undefined;
  /** Time limit of one attempt in milliseconds, at most a day. Default 300,000. */
  readonly timeoutMs?: number | undefined;
  /**
   * After this many attempts, the effect fails with an unknown outcome. Default: no limit.
   *
   * Normally an attempt does not count if a planned shutdown aborts it. With `attempts: 1` it does count, so that `run`
   * never begins twice. With that limit, it is also possible that `run` never begins at all.
   */
  readonly attempts?: number | undefined;
  /**
   * Bounds of the pause between attempts, in milliseconds. The pause begins at `minMs` and doubles up to `maxMs`, with
   * jitter. Default 1,000 and 300,000.
   */
  readonly retry?: { readonly minMs?: number | undefined; readonly maxMs?: number | undefined } | undefined;
  /**
   * Maximum number of concurrent attempts of this effect on one host, counted over all objects. Default: the host's
   * limit.
   */
  readonly concurrency?: number | undefined;
}

/** The definition of an effect, without the types of a particular object. */
export interface EffectDefinition extends EffectOptions {
  readonly run: (context: EffectContext, ...args: never[]) => unknown;
  readonly done?: (context: never, result: never, ...args: never[]) => unknown;
  readonly failed?: (context: never, error: never, ...args: never[]) => unknown;
}

/**
 * The answer to `ask`: what the command returned, or its refusal. If an operator drops the request, the refusal is
 * "dropped".
 */
export type Reply<Value = unknown> =
  | { readonly value: Value; readonly refusal?: undefined; readonly data?: undefined }
  | { readonly value?: undefined; readonly refusal: string; readonly data: Readonly<Record<string, unknown>> };

/**
 * The request that a reply answers. The command that receives the reply gets this request as its third argument, after
 * the context and the {@link Reply}.
 */
export interface Asked<Args extends readonly unknown[] = readonly unknown[]> {
  /** Key of the object that was asked. */
  readonly key: string;
  /** The arguments that `ask` passed to the command of that object. */
  readonly args: Args;
}
