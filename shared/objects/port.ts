/**
 * The interface between a host's replicated objects and everything that brings calls to them: the gRPC service, the
 * test kit, and programs that run hosts. Arguments and answers are bytes here (value.ts), so that a service can pass
 * them on without knowing the objects.
 */
import type { Index, ShardId } from "../types/ids.js";
import type { WatchedValue } from "../types/watched-value.js";

/** Runs a query when there is memory for its answer, and counts the answer. Rejects with DL_ERR_SYSTEM_BUSY. */
export type LookUp = <T>(find: () => T | Promise<T>) => Promise<T>;

/** Time limit and cancellation of a call. */
export interface ObjectCallOptions {
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
  /** Runs each query, for callers whose answers wait in the memory of this host. @internal */
  readonly lookUp?: LookUp;
}

/** Identifies a command over all of its attempts, so that the command is applied once. */
export interface CallId {
  /** Unique among all clients, for example a random UUID. At most 64 characters. */
  readonly client: string;
  /** Rises with each command of the client, from 1. */
  readonly number: number;
  /**
   * Time of the host in milliseconds since 1970 after which no attempt is accepted. The client sets it at the first
   * attempt, at most five minutes ahead, and repeats it unchanged.
   */
  readonly latestMs: number;
  /** The client has the answers to all of its commands up to this number, and never repeats them. 0: to none. */
  readonly confirmed: number;
  /**
   * Another `client` under which this command may have been sent. An answer that is stored under it also counts.
   * @internal
   */
  readonly alias?: string;
}

/** One attempt of a command or query of an object, as it reaches a host that has a replica of the object's shard. */
export interface ObjectCall {
  readonly shardId: ShardId;
  /** Name given to `defineObject`. Empty for operations on the whole shard, which need role admin. */
  readonly type: string;
  readonly key: string;
  /** Name of the command or query. */
  readonly name: string;
  /** The encoded list of arguments. */
  readonly args: Uint8Array;
  /** Required for commands, ignored for queries. */
  readonly id?: CallId | undefined;
  /** Name of the authenticated caller. */
  readonly caller?: string | undefined;
  /** Refuses commands, and queries with arguments, that have no schemas. */
  readonly needsSchema?: boolean | undefined;
  /** Refuses types without `authorize`. */
  readonly needsAuthorize?: boolean | undefined;
  /** With `BROWSER_MARK`: the web server's own code makes the call, so it needs no schemas and no `authorize`. @internal */
  readonly isFromServer?: boolean | undefined;
}

/** The answer to a call. Everything it depends on is committed. */
export interface ObjectAnswer {
  /** The encoded return value, or the encoded data of the refusal. */
  readonly value: Uint8Array;
  /** Code of the `Refusal` that the command or query threw. Absent if it returned. */
  readonly refusal?: string;
  /** Log index of the state that the answer was computed from, including the command's own change. */
  readonly index: Index;
}

/**
 * Receives the result of each of several calls, exactly once. Its methods neither throw nor make further calls.
 * @internal
 */
export interface Recipient {
  answer(position: number, answer: ObjectAnswer): void;
  fail(position: number, error: unknown): void;
}

/** One of the calls of a batch. @internal */
export interface Positioned {
  readonly position: number;
}

/** Calls of objects of one shard that have arrived together. None is an operation. @internal */
export interface CallBatch extends Recipient {
  readonly shardId: ShardId;
  readonly calls: readonly ObjectCall[];
  readonly timeoutMs: number | undefined;
  /** Like `fail` for each call, at the cost of one. No call of the batch may have ended. */
  failAll?(error: unknown): void;
  /**
   * Completes each of these queries with what `find` returns or throws, when there is memory for the answer. Never
   * rejects.
   */
  lookUp<Query extends Positioned>(queries: Iterable<Query>, find: (query: Query) => ObjectAnswer): Promise<void>;
}

/** Asks for the keys of a shard's objects of one type, in the order in which JavaScript sorts strings. */
export interface ObjectListing {
  readonly shardId: ShardId;
  readonly type: string;
  /** Only keys after this one. */
  readonly after?: string;
  /** Maximum number of keys, at most 1,000. */
  readonly limit: number;
  /** Name of the authenticated caller. */
  readonly caller?: string | undefined;
}

/** Marks the state machine of an object shard, for code that does not load objects. */
export const HOLDS_OBJECTS = Symbol.for("drumline.holdsObjects");

/** The method of an object shard that returns its `SplitLoad`. */
export const SPLIT_LOAD = Symbol.for("drumline.splitLoad");

/** Position and caller for `ObjectCalls.watch`, besides its time limit and cancellation. */
export interface ObjectWatchOptions extends ObjectCallOptions {
  /** Index of the last answer that the reader has seen. */
  readonly after?: Index;
  /** Refuses types without `authorize`. */
  readonly needsAuthorize?: boolean;
  /** Returns the caller, given the one that the query names. Default: the one that it names. */
  readonly callerOf?: (named: string | undefined) => string | undefined;
}

/**
 * Calls of the objects whose shards have a replica on one host. The methods reject with an OpError.
 *
 * A command must reach the host that runs the commands of the shard, usually its leader, and is refused with
 * DL_ERR_NOT_LEADER elsewhere. Every host with a replica answers queries and listings. An exception of the
 * application, other than a `Refusal`, is DL_ERR_COMMAND_FAILED. After an outcome `unknown`, repeat the call with
 * the same id.
 */
export interface ObjectCalls {
  /** Runs a command or query. Resolves even if the application refused it (`refusal`). */
  call(call: ObjectCall, options?: ObjectCallOptions): Promise<ObjectAnswer>;
  /** Resolves to a page of keys; an empty one is the last. */
  list(listing: ObjectListing, options?: ObjectCallOptions): Promise<readonly string[]>;
  /** Watches a query of an object. watch-codec.ts has the form of the query and of the values. */
  watch(shardId: ShardId, query: Uint8Array, options?: ObjectWatchOptions): AsyncIterable<WatchedValue<unknown>>;
}

/** Replaces the type in a call of an operation on the whole shard (operations.ts). No real type has an empty name. */
export const OPERATION_TYPE = "";

/**
 * Prefixes the type in a call or watch that a web server makes on behalf of a user. The sender needs role web, and
 * names the caller. No type has this character, so hosts of version 0.2 refuse the call.
 */
export const BROWSER_MARK = "@";

/** Maximum length of the name of a user. */
export const CALLER_CHARS_MAX = 256;

/** True if the call is for an operation on the shard, and not for an object. */
export function isOperationCall({ type }: Pick<ObjectCall, "type">): boolean {
  return type === OPERATION_TYPE;
}

/** Returns the type without `BROWSER_MARK`, or undefined if it has no such mark. */
export function typeForBrowser(type: string): string | undefined {
  return type.startsWith(BROWSER_MARK) ? type.slice(BROWSER_MARK.length) : undefined;
}
