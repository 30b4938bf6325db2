/** The types of a definition, of what its functions get, and of its handles. `defineObject` is in define.ts. */
import type { CollectionDefinition, CollectionsOf, ReadonlyCollectionsOf } from "./collection.js";
import type { IndexValue } from "./order.js";
import type { ArgumentSchema, ArgumentsOf, WithOptional } from "./schemas.js";

/** First argument of a query, which cannot change the state. */
export interface QueryContext<State, Collections = unknown> {
  /** A proxy of the object's state. A command changes it in place, and the changes count when the command returns. */
  readonly state: State;
  /** The collections of the object, by the names in its definition. */
  readonly collections: ReadonlyCollectionsOf<Collections>;
  readonly key: string;
  /** Time of the host in milliseconds since 1970. It never goes back, on whatever host the next command runs. */
  readonly now: number;
  /** Name of the authenticated caller, if there is one. Alarms and messages have none. */
  readonly caller: string | undefined;
}

/** First argument of a command. Its functions take effect together with the changes of the state, or not at all. */
export interface CommandContext<State, Collections = unknown> extends QueryContext<State> {
  readonly collections: CollectionsOf<Collections>;
  /** Deletes the object with its rows, alarm, timers and effects. The next command finds the initial state. */
  remove(): void;
  /** Sets the object's one alarm, in milliseconds since 1970. `undefined` clears it. */
  wakeAt(timeMs: number | undefined): void;
  /** Runs a command of an object of the same keyspace later, exactly once. Nobody gets its answer. */
  send<Target extends ObjectDefinition, Name extends keyof Target["commands"] & string>(
    target: Target,
    key: string,
    command: Name,
    ...args: CallArguments<Target, Name, Target["commands"][Name]>
  ): void;
  /** Like `send`, and the answer comes back once, to this object's command `reply(context, answer, { key, args })`. */
  ask<Target extends ObjectDefinition, Name extends keyof Target["commands"] & string>(
    reply: string,
    target: Target,
    key: string,
    command: Name,
    ...args: CallArguments<Target, Name, Target["commands"][Name]>
  ): void;
  /** Begins one of the definition's `effects` once this command is committed. */
  start(effect: string, ...args: unknown[]): void;
  /** Runs a command of this object at a time in milliseconds since 1970, once. Replaces the timer of this name. */
  schedule(name: string, timeMs: number, command: string, ...args: unknown[]): void;
  /** Cancels the timer of this name, if there is one. */
  unschedule(name: string): void;
  /** Removes the object at this time, in milliseconds since 1970. `undefined` keeps it. */
  expireAt(timeMs: number | undefined): void;
}

/** `never` accepts parameters of any type. */
type Method<Context> = (context: Context, ...args: never[]) => unknown;
/** Commands or queries by name. */
export type Methods<Context> = Readonly<Record<string, Method<Context>>>;

/** The schemas of arguments, by method. */
export type Schemas = Readonly<Record<string, readonly ArgumentSchema[]>>;
/** Collections by name. */
export type CollectionDefinitions = Readonly<Record<string, CollectionDefinition>>;
/** Indexes by name. */
export type IndexFunctions<State> = Readonly<Record<string, (state: State) => IndexValue | undefined>>;
/** The parts of a definition besides its methods. */
export interface Hooks<State, Collections = unknown> {
  /** Returns the state of an object that does not exist yet. */
  readonly initial: () => State;
  /** Runs like a command when the time of `wakeAt` has come. */
  alarm?(context: CommandContext<State, NoInfer<Collections>>): void;
  /** Version of the state's form, from 1. Raise it when older code could not work with the new form. Default 1. */
  readonly version?: number;
  /** Returns the state of this version for one that the older version `from` wrote. */
  migrate?(state: never, from: number): NoInfer<State>;
  /**
   * Returns true if the caller may call this command or query, or follow the collection of this name. `keys` and `find`
   * ask with key "" and name "keys".
   */
  authorize?(caller: string | undefined, key: string, name: string): boolean;
}

/** The type of an object: its name, its first state, and its methods. Made by `defineObject`. */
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
  readonly name: string;
  readonly version: number;
  readonly commands: Commands;
  readonly queries: Queries;
  readonly args: Args & Schemas;
  readonly collections?: Collections & CollectionDefinitions;
  readonly indexes?: Indexes & IndexFunctions<never>;
  readonly effects?: Effects & Readonly<Record<string, EffectDefinition>>;
  readonly internal?: readonly Internal[];
}

/** The arguments that a caller gives to the method `M` of this name. */
export type CallArguments<Definition, Name, M> =
  Definition extends ObjectDefinition<object, unknown, unknown, infer Args>
    ? Name extends keyof Args
      ? WithOptional<ArgumentsOf<Args[Name], "input">>
      : M extends (context: never, ...args: infer Declared) => unknown
        ? Declared
        : never
    : never;

/** What a method returns. */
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

/** The answers to a watched query, for `for await`. */
export interface ObjectWatch<Answer> extends AsyncIterableIterator<Answer> {
  /** Ends the watch, also while a loop waits for its next answer. */
  return(): Promise<IteratorResult<Answer>>;
}

/** One object as its callers see it: every command and query is an asynchronous method. */
export type ObjectHandle<Definition extends ObjectDefinition> = HandleWith<Definition, PublicCommands<Definition>>;

/** The handle of an object that offers these of its commands. */
export type HandleWith<Definition extends ObjectDefinition, Commands> = Remote<Definition, Commands> &
  Remote<Definition, Definition["queries"]> & {
    /** Yields the present answer to a query, then the newest one after each change. It never goes back in time. */
    watch<Name extends keyof Definition["queries"] & string>(
      query: Name,
      ...args: CallArguments<Definition, Name, Definition["queries"][Name]>
    ): ObjectWatch<AnswerOf<Definition["queries"][Name]>>;
  };

/** First argument of an effect's `run`. */
export interface EffectContext {
  /** A random UUID, the same in every attempt and on every host. Give it to the other side as an idempotency key. */
  readonly id: string;
  /** Key of the object that started the effect. */
  readonly key: string;
  /** Counts from 1, over all hosts. */
  readonly attempt: number;
  /** Aborts at the timeout, when the object is removed, and when the host stops or another one takes over. */
  readonly signal: AbortSignal;
  /** Returns the handle of an object of the same keyspace. Its calls skip `authorize`, and end with `signal`. */
  object<Definition extends ObjectDefinition>(type: Definition | string, key: string): InsideHandle<Definition>;
}

/** Effects are the application's own code, so they may call internal commands. */
type InsideHandle<Definition extends ObjectDefinition> = Omit<HandleWith<Definition, Definition["commands"]>, "watch">;

/** Why an effect has failed: the second argument of `failed`. */
export interface EffectError extends Error {
  /** "rejected": `run` threw a `Refusal`, so nothing has happened. "unknown": the effect may have happened. */
  readonly outcome: "rejected" | "unknown";
  /**
   * The code of the refusal. For an unknown outcome: "attempts" if they are used up, "result" if the result cannot be
   * stored, "dropped" if an operator gave the effect up.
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
  /** After this many attempts the effect fails with an unknown outcome. Default: no limit. */
  readonly attempts?: number | undefined;
}

/** An effect of any object. */
export interface EffectDefinition extends EffectOptions {
  readonly run: (context: EffectContext, ...args: never[]) => unknown;
  readonly done?: (context: never, result: never, ...args: never[]) => unknown;
  readonly failed?: (context: never, error: never, ...args: never[]) => unknown;
}

/** The answer to `ask`: what the command returned, or its refusal. An operator's drop is the refusal "dropped". */
export type Reply<Value = unknown> =
  | { readonly value: Value; readonly refusal?: undefined; readonly data?: undefined }
  | { readonly value?: undefined; readonly refusal: string; readonly data: Readonly<Record<string, unknown>> };

/** The message to which a reply belongs: the key of the object that was asked, and the arguments of its command. */
export interface Asked<Args extends readonly unknown[] = readonly unknown[]> {
  readonly key: string;
  readonly args: Args;
}
