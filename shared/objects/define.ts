/**
 * `defineObject` and `Refusal`, with which applications describe replicated objects. A client needs only the TypeScript
 * types of a definition, and never runs its code.
 */

import { invalidArgument } from "../input/arguments.js";
import { ANY, OptionTable } from "../input/option-table.js";
import { isObject } from "../kinds.js";
import { LIMITS } from "../limits.js";
import type { Migration } from "./collection.js";
import type {
  AuthorizeContext,
  CollectionDefinitions,
  CommandContext,
  EffectDefinition,
  Hooks,
  Methods,
  ObjectDefinition,
  ObjectHandle,
  ObjectWatch,
  QueryContext,
  Schemas,
} from "./definition.js";
import { type IndexDefinitions, parseIndexDefinition } from "./index-definition.js";
import { checkMigrationSteps, parseMigration } from "./migration.js";
import { describeWithoutContent } from "./order.js";
import type { InferredFrom, NotAsync, NotInferred, OwnParts, Runnable, SchemaTuples } from "./own-types.js";
import { type ArgumentsOf, isArgumentSchema } from "./schemas.js";
import { decodeValue, encodeValue, encodeWith, isPlain, type PlainObjectOrArray, type ValueEncoding } from "./value.js";

export { isRefusal, Refusal } from "./refusal.js";
export type { CommandContext, ObjectDefinition, ObjectHandle, ObjectWatch, QueryContext };

/** Causes a compile error if a query returns a promise, because queries must run synchronously. */
type Synchronous<M> = {
  readonly [K in keyof M]: M[K] extends (...args: never[]) => never
    ? M[K]
    : M[K] extends (...args: never[]) => PromiseLike<unknown>
      ? (...args: never[]) => NotAsync
      : M[K];
};

type None = Readonly<Record<never, never>>;

/** Types the parameters of each method according to the method's schemas in `args`. */
type Checked<Context, Args> = {
  readonly [K in keyof Args]?: (context: Context, ...args: ArgumentsOf<Args[K], "output">) => unknown;
};

/**
 * Names that methods, collections, indexes and effects must not have, because they are special in JavaScript or on a
 * handle. For example, a handle with a method `then` would be treated as a promise.
 */
const RESERVED: readonly string[] = ["", "then", "watch", "toJSON", "constructor", "prototype", "__proto__"];
const NAME = /^[A-Za-z][\w.-]{0,63}$/;
/** The pattern for the names of collections, indexes and effects. */
const PART_NAME = /^\P{C}{1,64}$/u;
const KEY_CHARS_MAX = 1024;
const SCHEMAS =
  "an array with Number, String, Boolean or a schema, such as z.instanceof(Uint8Array), for each argument";
const NAMED_PARTS = {
  collections: { max: LIMITS.objectCollectionsMax, example: "{ messages: collection() }" },
  indexes: { max: LIMITS.objectIndexesMax, example: "{ byName: { version: 1, value: (state) => state.name } }" },
  effects: { max: LIMITS.objectEffectNamesMax, example: "{ charge: { run() {} } }" },
};
/** These tables check only the names. The functions below check the values, which depend on each other. */
const EFFECT_PARTS = new OptionTable<EffectDefinition>(
  { run: ANY, done: ANY, failed: ANY, args: ANY, timeoutMs: ANY, attempts: ANY, retry: ANY, concurrency: ANY },
  { selects: true },
);
const RETRY_PARTS = new OptionTable<NonNullable<EffectDefinition["retry"]>>(
  { minMs: ANY, maxMs: ANY },
  { selects: true },
);
const DROPPED_PARTS = new OptionTable<NonNullable<ObjectDefinition["dropped"]>>(
  { types: ANY, collections: ANY, fields: ANY },
  { selects: true },
);
/** The key of a definition's initial state at load. It is registered, because another copy of this package may read it. */
const INITIAL_AT_LOAD = Symbol.for("drumline.initialStateAtLoad");
const HOOKS = ["alarm", "migrate", "authorize"] as const;
const PARTS = new OptionTable<Omit<ObjectDefinition, "name">>(
  {
    initial: ANY,
    args: ANY,
    commands: ANY,
    queries: ANY,
    collections: ANY,
    indexes: ANY,
    effects: ANY,
    internal: ANY,
    version: ANY,
    alarm: ANY,
    migrate: ANY,
    authorize: ANY,
    dropped: ANY,
  },
  { selects: true },
);

/**
 * Defines a type of replicated object: a virtual actor with durable state, like a Durable Object or an Orleans grain.
 * Each key names one object, whose commands run one at a time.
 *
 * `definition` needs `initial` and `commands`; {@link ObjectDefinition} describes all of its parts. Commands may change
 * the state, and queries only read it. Both run synchronously on one host and may use any library, because only their
 * changes and answers are replicated. Throws DL_ERR_INVALID_ARGUMENT.
 *
 * @example
 * ```ts
 * // account.ts
 * import { defineObject, Refusal } from "drumline/objects";
 *
 * export const Account = defineObject("account", {
 *   initial: () => ({ balance: 0 }),
 *   args: { deposit: [Number], withdraw: [Number] },
 *   commands: {
 *     deposit: ({ state }, cents) => (state.balance += cents),
 *     withdraw({ state }, cents) {
 *       if (cents > state.balance) throw new Refusal("insufficient", { balance: state.balance });
 *       return (state.balance -= cents);
 *     },
 *   },
 *   queries: { balance: ({ state }) => state.balance },
 *   indexes: { byBalance: { version: 1, value: (state) => state.balance } },
 * });
 * ```
 */
export function defineObject<
  State extends object,
  Commands extends object,
  Queries extends Methods<QueryContext<State, Collections>> = None,
  const Args extends Schemas = None,
  Collections extends CollectionDefinitions = None,
  Indexes extends IndexDefinitions<State> = None,
  Effects = unknown,
  const Internal extends string = never,
  // The remaining type parameters are for the checks in own-types.ts.
  CommandName extends PropertyKey = never,
  EffectName extends PropertyKey = never,
  EffectArgs = unknown,
  Own = unknown,
  ForDone = unknown,
  Parts extends PropertyKey = never,
  Flag extends number = 1,
>(
  name: string,
  definition:
    | SchemaTuples<Flag>
    | (Omit<Hooks<State, Collections>, "alarm" | "authorize" | "migrate"> & {
        /**
         * Converts the states of older versions. A step's key is the version to which it converts: `{ 2: (old) => … }`.
         */
        migrate?: Migration<NoInfer<State>, { readonly key: string }>;
        /**
         * Returns true if the caller may call the command or query `name`, or follow the collection `name`.
         *
         * The client's methods `keys`, `find` and `exists` are authorized here too:
         * - For `keys`, for `find`, and for `exists` without the option `caller`, this function gets the key "", the
         *   name "keys" and the initial state.
         * - For `exists` with the option `caller`, it gets the object's key, the name "exists" and the object's state.
         */
        authorize?(
          caller: string | undefined,
          key: string,
          name: string,
          context: AuthorizeContext<NoInfer<State>>,
        ): boolean;
        /** Schemas of the arguments, by command or query: `{ deposit: [Number] }`. Hosts check every call with them. */
        readonly args?: Args;
        /** Ordered maps of any size that belong to each object: `{ messages: collection<Message>() }`. */
        readonly collections?: Collections;
        /**
         * Secondary indexes for `find`. Each is `{ version, value }`, where `value` maps the state to the indexed
         * value, or to `undefined`. Raise `version` when you change what `value` returns. An index that is a plain
         * function is rebuilt for each version of the object type.
         */
        readonly indexes?: Indexes & NoInfer<IndexDefinitions<State>>;
        // TypeScript 5.5 needs `Methods` here to know the type of the context.
        readonly queries?: Queries &
          Methods<QueryContext<State, NoInfer<Collections>>> &
          Synchronous<Queries> &
          NoInfer<Checked<QueryContext<State, Collections>, Args>>;
        /** Commands that clients cannot call. Only messages, replies, timers and effects may run them. */
        readonly internal?: readonly (Internal & NoInfer<CommandName>)[];
      } & InferredFrom<
          Parts,
          Own & { readonly commands: Commands; readonly effects?: Effects } & { readonly effects?: ForDone } & {
            readonly effects?: { readonly [Name in keyof EffectArgs]: { readonly args?: EffectArgs[Name] } };
          } & {
            readonly [Name in Parts]?: unknown;
          }
        > &
        OwnParts<
          NoInfer<State>,
          NoInfer<Collections>,
          NoInfer<Args>,
          NoInfer<Commands>,
          CommandName,
          EffectName,
          NoInfer<EffectArgs>,
          Own,
          ForDone
        > &
        NotInferred<Flag>),
): ObjectDefinition<
  State,
  {
    [Name in keyof Commands]: Commands[Name] extends (context: never, ...args: infer Given) => infer Answer
      ? (context: CommandContext<State, Collections>, ...args: Given) => Answer
      : never;
  },
  Queries,
  Args,
  Collections,
  { [Name in keyof Indexes]: Indexes[Name] extends { readonly value: infer Value } ? Value : Indexes[Name] },
  { readonly [Name in keyof Effects]: { readonly run: Runnable<Effects[Name]["run" & keyof Effects[Name]]> } },
  Internal
> {
  return checked(name, definition as never) as never;
}

function checked(name: string, definition: Partial<ObjectDefinition> & Hooks<object>): object {
  if (!isObject(definition)) {
    throw invalidArgument(
      'defineObject needs a name and a definition, as in defineObject("account", { initial, commands })',
    );
  }
  const { initial, commands, queries = {}, args = {}, version = 1 } = definition;
  if (typeof name !== "string" || !NAME.test(name)) {
    const expected = 'a letter and then up to 63 letters, digits, "_", "-" or "."';
    throw invalidArgument(`the name of an object type is ${JSON.stringify(name)}, expected ${expected}`);
  }
  PARTS.check(name, definition);
  if (typeof initial !== "function")
    throw invalidArgument(`${name}: "initial" must be a function that returns the first state`);
  checkObjectState(initial(), `${name}: the initial state`);
  const atLoad = sampleInitial(name, initial);
  checkMethods(name, "commands", commands);
  checkMethods(name, "queries", queries);
  const twice = Object.keys(queries).find((method) => Object.hasOwn(commands, method));
  if (twice !== undefined) throw invalidArgument(`${name}: ${twice} is both a command and a query`);
  const steps = isPlain(definition.migrate) && { migrate: parseMigration(`${name}.migrate`, definition.migrate) };
  checkHooks(name, { ...definition, ...steps });
  checkSchemas(name, args, { ...commands, ...queries });
  const indexes = definition.indexes === undefined ? {} : { indexes: indexesOf(name, definition.indexes) };
  checkCollections(name, definition, { ...commands, ...queries });
  checkWork(name, definition, commands);
  if (definition.dropped !== undefined) checkDropped(name, definition.dropped);
  const defined = { ...definition, ...indexes, ...steps, name, version, queries, args };
  return Object.freeze(Object.defineProperty(defined, INITIAL_AT_LOAD, { value: atLoad }));
}

/** Returns what `initial` returned in `defineObject`. For a modified copy of a definition, it calls `initial` now. */
export function initialStateAtLoadOf(definition: ObjectDefinition): PlainObjectOrArray {
  return Object(definition)[INITIAL_AT_LOAD] ?? sampleInitial(definition.name, definition.initial);
}

function sampleInitial(name: string, initial: () => object): PlainObjectOrArray {
  return copyStateAsStored(initial(), `${name}: the initial state`, { strict: false });
}

function checkDropped(name: string, dropped: unknown): void {
  DROPPED_PARTS.require(`${name}: dropped`, dropped);
  for (const [kind, names = []] of Object.entries(Object(dropped))) {
    if (Array.isArray(names) && names.every((one) => typeof one === "string")) continue;
    throw invalidArgument(`${name}: dropped.${kind} is ${describeWithoutContent(names)}, expected an array of names`);
  }
}

function checkHooks(name: string, definition: Omit<Hooks<object>, "migrate"> & { migrate?: unknown }): void {
  for (const hook of HOOKS) if (definition[hook] !== undefined) checkFunction(`${name}.${hook}`, definition[hook]);
  const { version = 1, migrate } = definition;
  if (!Number.isSafeInteger(version) || version < 1)
    throw invalidArgument(`${name}: "version" is ${describeWithoutContent(version)}, expected a whole number from 1`);
  if (migrate !== undefined && version === 1)
    throw invalidArgument(`${name}: "migrate" would never run: set "version" to 2 or more`);
  checkMigrationSteps(`${name}.migrate`, migrate, version);
}

function indexesOf(type: string, given: unknown): object {
  const indexes = namedParts(type, "indexes", given).map(([name, index]) => {
    return [name, parseIndexDefinition(`${type}: indexes.${name}`, index, checkFunction)];
  });
  return Object.fromEntries(indexes);
}

function checkCollections(name: string, parts: { collections?: unknown; version?: number }, methods: object): void {
  for (const [what, value] of namedParts(name, "collections", parts.collections)) {
    if (!isPlain(value) || typeof value["follow"] !== "boolean") {
      throw invalidArgument(`${name}: collections.${what} must be made with collection()`);
    }
    if (value["migrate"] !== undefined) {
      checkFunction(`${name}: migrate of collections.${what}`, value["migrate"]);
      if ((parts.version ?? 1) === 1) {
        throw invalidArgument(`${name}: "migrate" of collections.${what} would never run: set "version" to 2 or more`);
      }
      checkMigrationSteps(`${name}: migrate of collections.${what}`, value["migrate"], parts.version ?? 1);
    }
    // A followable collection must not share its name with a method, because `authorize` gets only the name and could
    // not tell them apart.
    if (value["follow"] && Object.hasOwn(methods, what)) {
      throw invalidArgument(
        `${name}: ${what} is both a collection to follow and a command or query: rename one of them`,
      );
    }
  }
}

function checkWork(name: string, parts: { effects?: unknown; internal?: unknown }, commands: object): void {
  for (const [effect, value] of namedParts(name, "effects", parts.effects)) {
    checkEffect(`${name}: effects.${effect}`, value);
  }
  const { internal = [] } = parts;
  if (!Array.isArray(internal)) throw invalidArgument(`${name}: "internal" must be an array with names of commands`);
  for (const command of internal) {
    if (typeof command === "string" && Object.hasOwn(commands, command)) continue;
    const names = Object.keys(commands).join(", ");
    throw invalidArgument(
      `${name}: "internal" lists ${JSON.stringify(command)}, which is not one of the commands: ${names}`,
    );
  }
}

function checkEffect(what: string, effect: unknown): void {
  EFFECT_PARTS.require(what, effect);
  const parts: Readonly<Record<string, unknown>> = { ...Object(effect) };
  if (typeof parts["run"] !== "function") throw invalidArgument(`${what}.run must be a function`);
  const { args = [] } = parts;
  if (!Array.isArray(args) || !args.every(isArgumentSchema)) {
    throw invalidArgument(`${what}.args must be ${SCHEMAS}`);
  }
  checkCount(`${what}.timeoutMs`, parts["timeoutMs"], LIMITS.objectEffectMsMax);
  checkCount(`${what}.attempts`, parts["attempts"]);
  checkCount(`${what}.concurrency`, parts["concurrency"]);
  if (parts["retry"] !== undefined) checkRetry(`${what}.retry`, parts["retry"]);
  for (const hook of ["done", "failed"]) if (parts[hook] !== undefined) checkFunction(`${what}.${hook}`, parts[hook]);
}

function checkRetry(what: string, retry: unknown): void {
  RETRY_PARTS.require(what, retry);
  const { minMs, maxMs } = Object(retry);
  checkCount(`${what}.minMs`, minMs, LIMITS.objectEffectPauseMsMax);
  checkCount(`${what}.maxMs`, maxMs, LIMITS.objectEffectPauseMsMax);
  if (Number(minMs) > Number(maxMs))
    throw invalidArgument(`${what}.minMs is ${minMs}, expected at most maxMs, which is ${maxMs}`);
}

function checkCount(what: string, value: unknown = 1, max?: number): void {
  if (Number.isSafeInteger(value) && Number(value) >= 1 && (max === undefined || Number(value) <= max)) return;
  throw invalidArgument(
    `${what} is ${describeWithoutContent(value)}, expected a whole number from 1${max === undefined ? "" : ` to ${max}`}`,
  );
}

function namedParts(type: string, kind: keyof typeof NAMED_PARTS, parts: unknown): [string, unknown][] {
  if (parts === undefined) return [];
  const { max, example } = NAMED_PARTS[kind];
  if (!isPlain(parts)) throw invalidArgument(`${type}: "${kind}" must be an object, such as ${example}`);
  const entries = Object.entries(parts);
  if (entries.length > max) throw invalidArgument(`${type} has ${entries.length} ${kind}, but the limit is ${max}`);
  const [wrong] = entries.find(([name]) => !isValidDefinitionPartName(name)) ?? [];
  if (wrong === undefined) return entries;
  const rule = wrong !== "" && RESERVED.includes(wrong) ? "is reserved" : "must have 1 to 64 printable characters";
  throw invalidArgument(`${type}: the name ${JSON.stringify(wrong)} in "${kind}" ${rule}`);
}

/** True if a collection, an index or an effect may have this name. */
export function isValidDefinitionPartName(name: string): boolean {
  return PART_NAME.test(name) && !RESERVED.includes(name);
}

function checkSchemas(name: string, args: unknown, methods: object): void {
  if (!isPlain(args)) throw invalidArgument(`${name}: "args" must be an object, such as { deposit: [Number] }`);
  for (const [method, schemas] of Object.entries(args)) {
    if (!Object.hasOwn(methods, method))
      throw invalidArgument(`${name}: "args" has ${method}, which is not a command or query`);
    if (Array.isArray(schemas) && schemas.every(isArgumentSchema)) continue;
    throw invalidArgument(`${name}: args.${method} must be ${SCHEMAS}`);
  }
}

/** Throws DL_ERR_INVALID_ARGUMENT unless the state is an object or array of permitted values. */
export function checkObjectState(state: unknown, what: string): PlainObjectOrArray {
  if (!isPlain(state) && !Array.isArray(state)) throw invalidArgument(`${what} must be a plain object or an array`);
  encodeValue(state, what);
  return state;
}

/**
 * Returns a deep copy of `state` as it would be after storing and loading it: no part of the copy is frozen, referenced
 * twice, or shared with the application. Throws DL_ERR_INVALID_ARGUMENT.
 */
export function copyStateAsStored(
  state: unknown,
  what: string,
  { strict }: Pick<ValueEncoding, "strict">,
): PlainObjectOrArray {
  if (!isPlain(state) && !Array.isArray(state)) throw invalidArgument(`${what} must be a plain object or an array`);
  return decodeValue(encodeWith(state, what, { exact: true, strict, draft: undefined })) as PlainObjectOrArray;
}

function checkMethods(name: string, kind: "commands" | "queries", methods: unknown): asserts methods is object {
  if (!isPlain(methods)) throw invalidArgument(`${name}: "${kind}" must be an object whose properties are functions`);
  for (const [method, run] of Object.entries(methods)) {
    const what = `${name}.${method}`;
    if (RESERVED.includes(method)) throw invalidArgument(`${what}: this name is reserved, choose another`);
    checkFunction(what, run);
  }
}

function checkFunction(what: string, run: unknown): void {
  if (typeof run !== "function") throw invalidArgument(`${what} must be a function`);
  if (run.constructor.name === "AsyncFunction") {
    throw invalidArgument(
      `${what} is async, but must be synchronous: do the asynchronous work in an effect, or before the call`,
    );
  }
}

/** Throws DL_ERR_INVALID_ARGUMENT unless `key` is a valid object key: a well-formed string of limited length. */
export function checkObjectKey(key: unknown): asserts key is string {
  if (typeof key === "string" && key.length <= KEY_CHARS_MAX && key.isWellFormed()) return;
  const expected = `expected a string of up to ${KEY_CHARS_MAX} characters`;
  if (typeof key !== "string") throw invalidArgument(`key is ${describeWithoutContent(key).slice(0, 40)}, ${expected}`);
  const start = JSON.stringify(key.slice(0, 40)) + (key.length > 40 ? "…" : "");
  if (key.length > KEY_CHARS_MAX) throw invalidArgument(`key is ${start} with ${key.length} characters, ${expected}`);
  throw invalidArgument(`key ${start} has half of a surrogate pair: cut strings only between whole characters`);
}

/**
 * True for a definition made by `defineObject`. It checks only the shape of the value, so it also accepts a definition
 * from another copy of this package.
 */
export function isObjectDefinition(value: unknown): value is ObjectDefinition {
  if (!isPlain(value)) return false;
  const { name, initial, commands, queries } = value;
  return typeof name === "string" && typeof initial === "function" && isPlain(commands) && isPlain(queries);
}

/** The latest time that a Date can represent, in milliseconds since 1970. */
export const DATE_MAX_MS = 8.64e15;
