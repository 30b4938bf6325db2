/**
 * The interface between a host's replicated objects and the code that passes calls to them: the gRPC service, the test
 * kit, and programs that run hosts. Arguments and answers are bytes here (value.ts), so that a service can pass them on
 * without knowing the objects.
 */
import type { Index, ShardId } from "../types/ids.js";
import type { WatchedValue } from "../types/watched-value.js";

/**
 * A function that runs a query within the memory limit. The callback `find` computes the query's answer, and the
 * executor counts the size of that answer against the limit. Rejects with DL_ERR_SYSTEM_BUSY if there is no memory for
 * the answer.
 */
export type MemoryLimitedQueryExecutor = <T>(find: () => T | Promise<T>) => Promise<T>;

/** Time limit and cancellation of a call. */
export interface ObjectCallOptions {
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
  /**
   * If set, each query runs through this function, which limits the memory that answers use. It is set by code that
   * buffers the answers on this host, such as the gRPC service. @internal
   */
  readonly lookUp?: MemoryLimitedQueryExecutor;
}

/** Identifies a command over all of its attempts, so that the command is applied once. */
export interface CallId {
  /** The id of the client. It must be unique among all clients, for example a random UUID. At most 64 characters. */
  readonly client: string;
  /** The command's sequence number, which rises with each command of the client, from 1. */
  readonly number: number;
  /**
   * The deadline after which no attempt is accepted, in milliseconds since 1970 on the host's clock. The client sets
   * the deadline at the first attempt, at most five minutes ahead, and sends the same value with each retry.
   */
  readonly latestMs: number;
  /**
   * The client has received the answers to all its commands up to this sequence number, and never repeats those
   * commands. 0 if no command is confirmed.
   */
  readonly confirmed: number;
  /**
   * Another client id under which this command may have been sent. An answer that is stored under that id also counts
   * as this command's answer. The alias exists because an idempotency key can be written with or without quotes, and
   * the two forms give different client ids. @internal
   */
  readonly alias?: string;
}

/** One attempt of a command or query of an object, as it reaches a host that has a replica of the object's shard. */
export interface ObjectCall {
  readonly shardId: ShardId;
  /** Name given to `defineObject`. Empty for operations on the whole shard, most of which need the role `admin`. */
  readonly type: string;
  readonly key: string;
  /** Name of the command or query. */
  readonly name: string;
  /** The encoded list of arguments. */
  readonly args: Uint8Array;
  /** The id that makes retries safe. It is required for commands, and ignored for queries. */
  readonly id?: CallId | undefined;
  /** Name of the authenticated caller. */
  readonly caller?: string | undefined;
  /** If true, the call is refused unless the method has schemas in `args`. A query without arguments needs none. */
  readonly needsSchema?: boolean | undefined;
  /** If true, the call is refused unless the object type has an `authorize` function. */
  readonly needsAuthorize?: boolean | undefined;
  /**
   * Applies only if `type` has the prefix `ON_BEHALF_TYPE_PREFIX`. True if the call comes from the web server's own
   * code instead of from a browser. Such a call needs no schemas and no `authorize`. @internal
   */
  readonly isFromServer?: boolean | undefined;
}

/** The answer to a call. The answer depends only on state changes that are committed. */
export interface ObjectAnswer {
  /** The encoded return value, or the encoded data of the refusal. */
  readonly value: Uint8Array;
  /** Code of the `Refusal` that the command or query threw. Absent if it returned. */
  readonly refusal?: string;
  /** Log index of the state that the answer was computed from, including the command's own change. */
  readonly index: Index;
}

/**
 * Receives the result of each call of a batch, exactly once. Its methods must not throw or make further calls.
 * @internal
 */
export interface BatchResultSink {
  answer(position: number, answer: ObjectAnswer): void;
  fail(position: number, error: unknown): void;
}

/** Refers to one call of a batch by its position. @internal */
export interface BatchCallRef {
  readonly position: number;
}

/** Object calls for one shard that have arrived together. None of them is a shard operation. @internal */
export interface CallBatch extends BatchResultSink {
  readonly shardId: ShardId;
  readonly calls: readonly ObjectCall[];
  readonly timeoutMs: number | undefined;
  /**
   * Fails all calls of the batch, more cheaply than calling `fail` for each. Use it only while no call of the batch has
   * a result.
   */
  failAll?(error: unknown): void;
  /**
   * Runs `find` for each query, and completes the query with what `find` returns or throws. If there is no memory for
   * its answer, the query fails with DL_ERR_SYSTEM_BUSY instead. If `find` returns undefined, the query stays open.
   * Never rejects.
   */
  lookUp<Query extends BatchCallRef>(
    queries: Iterable<Query>,
    find: (query: Query) => ObjectAnswer | undefined,
  ): Promise<void>;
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

/**
 * A property key that marks the state machine of an object shard. With this key, code can recognize such a state
 * machine without importing the objects implementation.
 */
export const HOLDS_OBJECTS_MARKER = Symbol.for("drumline.holdsObjects");

/** Options of `ObjectCalls.watch`: where to resume and who the caller is, besides the time limit and cancellation. */
export interface ObjectWatchOptions extends ObjectCallOptions {
  /** Index of the last answer that the reader has seen. */
  readonly after?: Index;
  /** If true, the watch is refused unless the object type has an `authorize` function. */
  readonly needsAuthorize?: boolean;
  /**
   * Decides in whose name the watch runs. It receives the caller name that the encoded query contains, and returns the
   * name to use instead, such as the authenticated sender's name. Default: the name in the query is used.
   */
  readonly callerOf?: (named: string | undefined) => string | undefined;
}

/**
 * One host's interface for calling objects. It covers the shards that have a replica on that host. The methods reject
 * with an OpError.
 *
 * A command must reach the host that runs the commands of the shard, usually its leader, and is refused with
 * DL_ERR_NOT_LEADER elsewhere. Every host with a replica answers queries and listings. If the application throws
 * anything other than a `Refusal`, the call fails with DL_ERR_COMMAND_FAILED. After an outcome `unknown`, repeat the
 * call with the same id.
 */
export interface ObjectCalls {
  /** Runs a command or query. Resolves even if the application refused it (`refusal`). */
  call(call: ObjectCall, options?: ObjectCallOptions): Promise<ObjectAnswer>;
  /** Resolves to a page of keys; an empty one is the last. */
  list(listing: ObjectListing, options?: ObjectCallOptions): Promise<readonly string[]>;
  /** Watches a query of an object. watch-codec.ts describes the encoding of the query and of its answers. */
  watch(shardId: ShardId, query: Uint8Array, options?: ObjectWatchOptions): AsyncIterable<WatchedValue<unknown>>;
}

/** The value of `type` in a call of a shard operation (operations.ts). No real object type has an empty name. */
export const SHARD_OPERATION_TYPE = "";

/**
 * The prefix of the object type in a call or watch that a web server makes on behalf of a user. The sender needs the
 * role `web`, and states the caller's name. No type name contains this character.
 */
export const ON_BEHALF_TYPE_PREFIX = "@";

/**
 * The caller that a call with `ON_BEHALF_TYPE_PREFIX` states for an anonymous request to a public HTTP port. The call is
 * checked like that of a browser client, but the application sees no caller.
 */
export const ANONYMOUS_CALLER = "\0";

/** Maximum length of the name of a user. */
export const CALLER_CHARS_MAX = 256;

/** True if the call addresses the whole shard, as an export or import does (operations.ts), and not one object. */
export function isShardOperationCall({ type }: Pick<ObjectCall, "type">): boolean {
  return type === SHARD_OPERATION_TYPE;
}

/** Returns the type name without the prefix `ON_BEHALF_TYPE_PREFIX`, or undefined if it does not have that prefix. */
export function stripOnBehalfTypePrefix(type: string): string | undefined {
  return type.startsWith(ON_BEHALF_TYPE_PREFIX) ? type.slice(ON_BEHALF_TYPE_PREFIX.length) : undefined;
}
