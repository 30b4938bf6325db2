/**
 * `defineObject` and `Refusal`: how applications describe replicated objects. The types of a definition are enough for
 * a client, which never runs it.
 */

import { errorText, OpError } from "../errors.js";
import { isError } from "../kinds.js";
import { LIMITS } from "../limits.js";
import type { CollectionDefinition, CollectionsOf, ReadonlyCollectionsOf } from "./collection.js";
import type { IndexValue } from "./order.js";
import { type ArgumentSchema, type ArgumentsOf, isArgumentSchema, type WithOptional } from "./schemas.js";
import { decodeValue, type Encoding, encodeValue, encodeWith, isPlain, type Tree } from "./value.js";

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
  /** Deletes the object, its rows and its alarm. The next command finds the initial state. Later changes throw. */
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
}

/** `never` accepts parameters of any type. */
type Method<Context> = (context: Context, ...args: never[]) => unknown;
type Methods<Context> = Readonly<Record<string, Method<Context>>>;

/** Commands and queries run synchronously, so a method that returns a promise does not compile. */
type Synchronous<M> = {
  readonly [K in keyof M]: M[K] extends (...args: never[]) => never
    ? M[K]
    : M[K] extends (...args: never[]) => PromiseLike<unknown>
      ? never
      : M[K];
};

type Schemas = Readonly<Record<string, readonly ArgumentSchema[]>>;
type CollectionDefinitions = Readonly<Record<string, CollectionDefinition>>;
type IndexFunctions<State> = Readonly<Record<string, (state: State) => IndexValue | undefined>>;
type None = Readonly<Record<never, never>>;

/** Gives the parameters of methods the types of their schemas. */
type Checked<Context, Args> = {
  readonly [K in keyof Args]?: (context: Context, ...args: ArgumentsOf<Args[K], "output">) => unknown;
};

/** The parts of a definition besides its methods. */
interface Hooks<State, Collections = unknown> {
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
> extends Hooks<State, Collections> {
  readonly name: string;
  readonly version: number;
  readonly commands: Commands;
  readonly queries: Queries;
  readonly args: Args & Schemas;
  readonly collections?: Collections & CollectionDefinitions;
  readonly indexes?: Indexes & IndexFunctions<never>;
}

type CallArguments<Definition, Name, M> =
  Definition extends ObjectDefinition<object, unknown, unknown, infer Args>
    ? Name extends keyof Args
      ? WithOptional<ArgumentsOf<Args[Name], "input">>
      : M extends (context: never, ...args: infer Declared) => unknown
        ? Declared
        : never
    : never;

type AnswerOf<M> = M extends (...args: never) => infer Answer ? Answer : never;

type Remote<Definition, M> = {
  readonly [K in keyof M]: (...args: CallArguments<Definition, K, M[K]>) => Promise<AnswerOf<M[K]>>;
};

/** The answers to a watched query, for `for await`. */
export interface ObjectWatch<Answer> extends AsyncIterableIterator<Answer> {
  /** Ends the watch, also while a loop waits for its next answer. */
  return(): Promise<IteratorResult<Answer>>;
}

/** One object as its callers see it: every command and query is an asynchronous method. */
export type ObjectHandle<Definition extends ObjectDefinition> = Remote<Definition, Definition["commands"]> &
  Remote<Definition, Definition["queries"]> & {
    /** Yields the present answer to a query, then the newest one after each change. It never goes back in time. */
    watch<Name extends keyof Definition["queries"] & string>(
      query: Name,
      ...args: CallArguments<Definition, Name, Definition["queries"][Name]>
    ): ObjectWatch<AnswerOf<Definition["queries"][Name]>>;
  };

/** Names with a meaning in JavaScript or for callers: an object with `then` would be taken for a promise. */
const RESERVED: readonly string[] = ["", "then", "watch", "toJSON", "constructor", "prototype", "__proto__"];
const NAME = /^[A-Za-z][\w.-]{0,63}$/;
/** Names of collections and indexes. */
const PART_NAME = /^\P{C}{1,64}$/u;
const KEY_CHARS_MAX = 1024;
const HOOKS = ["alarm", "migrate", "authorize"] as const;
const PARTS: readonly string[] = [
  "initial",
  "args",
  "commands",
  "queries",
  "collections",
  "indexes",
  "version",
  ...HOOKS,
];

/**
 * Describes a type of objects. `commands` may change the state, `queries` only read it. Both run synchronously on one
 * host and may use any library; only their changes and answers are replicated. Throws DL_ERR_INVALID_ARGUMENT.
 */
export function defineObject<
  State extends object,
  Commands extends Methods<CommandContext<State, Collections>>,
  Queries extends Methods<QueryContext<State, Collections>> = None,
  const Args extends Schemas = None,
  Collections extends CollectionDefinitions = None,
  Indexes extends IndexFunctions<State> = None,
>(
  name: string,
  definition: Hooks<State, Collections> & {
    /** Schemas of the arguments, by command or query: `{ deposit: [Number] }`. Hosts check every call with them. */
    readonly args?: Args;
    /** Ordered maps of any size that belong to each object: `{ messages: collection<Message>() }`. */
    readonly collections?: Collections;
    /** For `find`: functions from the state to a value, or to `undefined`. After a change, raise `version`. */
    readonly indexes?: Indexes & NoInfer<IndexFunctions<State>>;
    readonly commands: Commands & Synchronous<Commands> & NoInfer<Checked<CommandContext<State, Collections>, Args>>;
    // TypeScript 5.5 needs `Methods` here to know the type of the context.
    readonly queries?: Queries &
      Methods<QueryContext<State, NoInfer<Collections>>> &
      Synchronous<Queries> &
      NoInfer<Checked<QueryContext<State, Collections>, Args>>;
  },
): ObjectDefinition<State, Commands, Queries, Args, Collections, Indexes> {
  const { initial, commands, queries = {}, args = {}, version = 1 } = definition;
  if (typeof name !== "string" || !NAME.test(name)) {
    throw invalid(`the name of an object is ${JSON.stringify(name)}, expected up to 64 letters, digits, "_", "-", "."`);
  }
  if (typeof initial !== "function") throw invalid(`${name}: initial is no function that returns the first state`);
  checkInitial(initial(), `${name}: the initial state`);
  checkMethods(name, "commands", commands);
  checkMethods(name, "queries", queries);
  const twice = Object.keys(queries).find((method) => Object.hasOwn(commands, method));
  if (twice !== undefined) throw invalid(`${name}: ${twice} is both a command and a query`);
  checkHooks(name, definition);
  checkSchemas(name, args, { ...commands, ...queries });
  checkData(name, definition, { ...commands, ...queries });
  return Object.freeze({ ...definition, name, version, queries: queries as Queries, args: args as Args });
}

function checkHooks(name: string, definition: Hooks<object>): void {
  const unknown = Object.keys(definition).find((part) => !PARTS.includes(part));
  if (unknown !== undefined) throw invalid(`${name}: ${unknown} is unknown, expected one of ${PARTS.join(", ")}`);
  for (const hook of HOOKS) if (definition[hook] !== undefined) checkFunction(`${name}.${hook}`, definition[hook]);
  const { version = 1, migrate } = definition;
  if (!Number.isSafeInteger(version) || version < 1) throw invalid(`${name}: version is ${version}, expected 1, 2, …`);
  if (migrate !== undefined && version === 1) throw invalid(`${name}: migrate never runs, expected version 2 or more`);
}

function checkData(name: string, parts: { collections?: unknown; indexes?: unknown }, methods: object): void {
  for (const [what, index] of namedParts(parts.indexes, `${name}: indexes`, LIMITS.objectIndexesMax)) {
    checkFunction(`${name}: indexes.${what}`, index);
  }
  for (const [what, value] of namedParts(parts.collections, `${name}: collections`, LIMITS.objectCollectionsMax)) {
    if (!isPlain(value) || typeof value["follow"] !== "boolean") {
      throw invalid(`${name}: collections.${what} is not made by collection()`);
    }
    // `authorize` gets only the name.
    if (value["follow"] && Object.hasOwn(methods, what)) {
      throw invalid(`${name}: ${what} is both a collection to follow and a command or query, choose another name`);
    }
  }
}

function namedParts(parts: unknown, what: string, max: number): [string, unknown][] {
  if (parts === undefined) return [];
  if (!isPlain(parts)) throw invalid(`${what} is no object with one property for each`);
  const entries = Object.entries(parts);
  if (entries.length > max) throw invalid(`${what} has ${entries.length} properties, at most ${max}`);
  const [wrong] = entries.find(([name]) => !PART_NAME.test(name) || RESERVED.includes(name)) ?? [];
  if (wrong === undefined) return entries;
  throw invalid(`${what} has the name ${JSON.stringify(wrong)}, expected 1 to 64 characters that are no reserved word`);
}

function checkSchemas(name: string, args: unknown, methods: object): void {
  if (!isPlain(args)) throw invalid(`${name}: args is no object, expected for example { deposit: [Number] }`);
  for (const [method, schemas] of Object.entries(args)) {
    if (!Object.hasOwn(methods, method)) throw invalid(`${name}: args.${method} names no command or query`);
    if (Array.isArray(schemas) && schemas.every(isArgumentSchema)) continue;
    throw invalid(`${name}: args.${method} is no list with Number, String, Boolean or a schema for each argument`);
  }
}

/** Throws DL_ERR_INVALID_ARGUMENT unless the state is an object or array of permitted values. */
export function checkState(state: unknown, what: string): Tree {
  if (!isPlain(state) && !Array.isArray(state)) throw invalid(`${what} is no plain object or array`);
  encodeValue(state, what);
  return state;
}

/**
 * Returns a copy that is like a stored state: nothing in it is frozen, in it twice, or shared with the application.
 * Throws DL_ERR_INVALID_ARGUMENT.
 */
export function storedForm(state: unknown, what: string, { exact, strict }: Omit<Encoding, "draft">): Tree {
  if (!isPlain(state) && !Array.isArray(state)) throw invalid(`${what} is no plain object or array`);
  return decodeValue(encodeWith(state, what, { exact, strict, draft: undefined })) as Tree;
}

/** A getter or the like only causes a warning, because a module that throws here would stop its hosts. */
function checkInitial(state: unknown, what: string): void {
  checkState(state, what);
  try {
    storedForm(state, what, { exact: true, strict: true });
  } catch (error) {
    process.emitWarning(errorText(error), "DrumlineWarning");
  }
}

function checkMethods(name: string, kind: "commands" | "queries", methods: unknown): void {
  if (!isPlain(methods)) throw invalid(`${name}: ${kind} is no object with functions`);
  for (const [method, run] of Object.entries(methods)) {
    const what = `${name}.${method}`;
    if (RESERVED.includes(method)) throw invalid(`${what}: this name is reserved, choose another`);
    checkFunction(what, run);
  }
}

function checkFunction(what: string, run: unknown): void {
  if (typeof run !== "function") throw invalid(`${what} is no function`);
  if (run.constructor.name === "AsyncFunction") {
    throw invalid(`${what} is async; commands and queries run at once: do the work before, and call with its result`);
  }
}

/** Throws DL_ERR_INVALID_ARGUMENT. */
export function checkKey(key: unknown): asserts key is string {
  if (typeof key === "string" && key.length <= KEY_CHARS_MAX && key.isWellFormed()) return;
  throw invalid(`key is ${String(key).slice(0, 40)}, expected a text of up to ${KEY_CHARS_MAX} characters`);
}

export function invalid(what: string): OpError {
  return new OpError("DL_ERR_INVALID_ARGUMENT", what);
}

/** True for values made by `defineObject`, or of the same form by another copy of this package. */
export function isObjectDefinition(value: unknown): value is ObjectDefinition {
  if (!isPlain(value)) return false;
  const { name, initial, commands, queries } = value;
  return typeof name === "string" && typeof initial === "function" && isPlain(commands) && isPlain(queries);
}

const CODE_CHARS_MAX = 200;
/** Marks the refusals of all copies of this package. */
const REFUSAL = Symbol.for("drumline.refusal");

function isCode(code: unknown): code is string {
  return typeof code === "string" && code !== "" && code.length <= CODE_CHARS_MAX;
}

/**
 * The answer "no" of a command or query: thrown there, it rejects the call with the same code and data, and leaves the
 * state as it was.
 */
export class Refusal extends Error {
  override readonly name = "Refusal";
  /** For programs: `isRefusal(error, "insufficient")`. */
  readonly code: string;
  readonly data: Readonly<Record<string, unknown>>;

  /** `code` has up to 200 characters. */
  constructor(code: string, data: Readonly<Record<string, unknown>> = {}) {
    if (!isCode(code)) throw new TypeError(`the code of a Refusal is a text of 1 to ${CODE_CHARS_MAX} characters`);
    super(`refused: ${code}`);
    this.code = code;
    this.data = data;
  }
}

Object.defineProperty(Refusal.prototype, REFUSAL, { value: true });
// `error instanceof Refusal` holds for other copies too. Subclasses inherit this function, and keep the usual check.
Object.defineProperty(Refusal, Symbol.hasInstance, {
  value(this: unknown, error: unknown): boolean {
    return (this === Refusal && isRefusal(error)) || Function.prototype[Symbol.hasInstance].call(this, error);
  },
});

/** True if a call was refused by the application, with this code if one is given. Any copy of the package counts. */
export function isRefusal(error: unknown, code?: string): error is Refusal {
  if (!isError(error) || !("code" in error && "data" in error) || !isCode(error.code)) return false;
  // The refusals of version 0.2 have no mark, and a bundler may have renamed their class.
  const isMarked = REFUSAL in error || error.message === `refused: ${error.code}`;
  return isMarked && (code === undefined || error.code === code);
}

/** The last time that a Date can hold. */
export const TIME_MAX_MS = 8.64e15;
