import type { Message } from "../../objects/message.js";
import { type CallId, type ObjectAnswer, type ObjectCall, ON_BEHALF_TYPE_PREFIX } from "../../objects/port.js";
import { decodeWatchQuery, encodeWatchQuery } from "../../objects/watch-codec.js";
import type { ShardId } from "../../types/ids.js";
import type { WatchedValue } from "../../types/watched-value.js";
import type { ClientCallOptions } from "../index.js";
import type { PerCallerHostTransport } from "../web/gateway/route.js";
import type { CallIds } from "./call-ids.js";
import { createFollowTransport, type KeyspaceCallRoute } from "./data-calls.js";
import type { ObjectShardClient } from "./object-shard-client.js";

/** The caller of a `Route`'s calls, and the additional checks that hosts must apply to those calls. */
interface Sender {
  /** The user in whose name the calls are made. Only a host or a web server may specify a caller. */
  readonly caller?: string | undefined;
  readonly needsSchema?: true;
  /** A prefix for the object type of each call, which tells hosts that a web server calls on behalf of a user. */
  readonly mark?: typeof ON_BEHALF_TYPE_PREFIX;
  readonly isFromServer?: true;
}

type Shards = Pick<ObjectShardClient, "callObject" | "sendObjectCall" | "watch">;

interface Limit {
  readonly timeoutMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** How a command gets its call id. */
interface CommandOptions extends Limit {
  /**
   * The ids that are derived from an idempotency key (idempotency-key.ts). Without them, the command gets the client's
   * next sequence number.
   */
  readonly names?: { readonly client: string; readonly alias: string } | undefined;
}

/**
 * Sends object calls and watches to the shards of a keyspace, all with the same caller. It is unrelated to the public
 * `Route` function of a ShardClient.
 */
export class Route implements KeyspaceCallRoute {
  readonly caller: string | undefined;
  readonly #shards: Shards;
  readonly #timeoutMs: number;
  readonly #needsSchema: true | undefined;
  readonly #mark: string;
  readonly #isFromServer: true | undefined;

  constructor(shards: Shards, timeoutMs: number, sender: Sender = {}) {
    this.caller = sender.caller;
    this.#shards = shards;
    this.#timeoutMs = timeoutMs;
    this.#needsSchema = sender.needsSchema;
    this.#mark = sender.mark ?? "";
    this.#isFromServer = sender.isFromServer;
  }

  /** Sends a call, and uses the same call id for all its attempts. A call without an id cannot run a command. */
  send(shardId: ShardId, message: Message, id: CallId | undefined, limit: ClientCallOptions): Promise<ObjectAnswer> {
    return this.#shards.callObject(this.#callOf(shardId, message, id), limit);
  }

  #callOf(shardId: ShardId, { type, key, name, args }: Message, id: CallId | undefined): ObjectCall {
    // This runs for every call, and a literal is more than twice as fast as a spread.
    return {
      shardId,
      type: this.#mark + type,
      key,
      name,
      args,
      id,
      caller: this.caller,
      needsSchema: this.#needsSchema,
      isFromServer: this.#isFromServer,
    };
  }

  /** Sends a call that may be a command, with an id from `ids`. */
  command(ids: CallIds, shardId: ShardId, message: Message, options?: CommandOptions): Promise<ObjectAnswer> {
    const timeoutMs = options?.timeoutMs ?? this.#timeoutMs;
    const signal = options?.signal;
    const names = options?.names;
    if (names === undefined) {
      return ids.send(shardId, timeoutMs, (id, leftMs, settler): undefined => {
        this.#shards.sendObjectCall(this.#callOf(shardId, message, id), leftMs, signal, settler);
      });
    }
    return ids.sendNamed(shardId, names.client, timeoutMs, (id, leftMs) =>
      this.send(shardId, message, { ...id, alias: names.alias }, limitOf(leftMs, signal)),
    );
  }

  /** Sends a query, or an operation that only reads. */
  call(call: ObjectCall, signal?: AbortSignal): Promise<ObjectAnswer> {
    return this.send(call.shardId, call, undefined, limitOf(this.#timeoutMs, signal));
  }

  watch(
    shardId: ShardId,
    query: Uint8Array,
    signal: AbortSignal,
    timeoutMs = this.#timeoutMs,
  ): AsyncIterable<WatchedValue<unknown>> {
    return this.#shards.watch(shardId, this.#mark === "" ? query : this.#marked(query), { timeoutMs, signal });
  }

  #marked(bytes: Uint8Array): Uint8Array {
    const query = decodeWatchQuery(bytes);
    const type = this.#mark + query.type;
    return encodeWatchQuery({ ...query, type, caller: this.caller, isFromServer: this.#isFromServer });
  }
}

function limitOf(timeoutMs: number, signal: AbortSignal | undefined): ClientCallOptions {
  return signal === undefined ? { timeoutMs } : { timeoutMs, signal };
}

/** The parts of an `ObjectClient` that the gateway for browser clients uses. */
export interface BrowserRouteOptions {
  readonly shards: Shards;
  readonly timeoutMs: number;
  shardOf(key: string): Promise<ShardId>;
}

/**
 * Returns a route that calls the hosts in the name of a browser's user. The object type of every call and watch is
 * prefixed with `ON_BEHALF_TYPE_PREFIX`, which selects the role `web`.
 */
export function createBrowserUserRoute(
  caller: string,
  { shards, timeoutMs, shardOf }: BrowserRouteOptions,
): PerCallerHostTransport {
  const route = new Route(shards, timeoutMs, { caller, mark: ON_BEHALF_TYPE_PREFIX });
  return {
    call: async (message, id, limit) => await route.send(await shardOf(message.key), message, id, limit),
    ...createFollowTransport(route, shardOf),
  };
}

/** Returns the route for `object(type, key, { caller })`, with which server code calls in the name of a user. */
export function createServerRouteForUser(caller: string, shards: Shards, timeoutMs: number): Route {
  return new Route(shards, timeoutMs, { caller, mark: ON_BEHALF_TYPE_PREFIX, isFromServer: true });
}
