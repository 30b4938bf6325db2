/** The calls to shards that implement `find` and `follow`, for the client, the HTTP gateway and the test kit. */
import { hasErrorCode, OpError } from "../../errors.js";
import { type FindRequest, type FoundPage, mergeFoundPages } from "../../objects/find.js";
import type { FollowedPage, FollowTransport } from "../../objects/follow.js";
import { encodeShardOperationCall } from "../../objects/operations.js";
import type { ObjectAnswer, ObjectCall } from "../../objects/port.js";
import { decodeValue } from "../../objects/value.js";
import { encodeWatchQuery } from "../../objects/watch-codec.js";
import type { ShardId } from "../../types/ids.js";
import type { WatchedValue } from "../../types/watched-value.js";
import { RowPagePrefetcher } from "./page-window.js";
import { askEachShard, NEVER_SPLIT_SUCCESSOR_FINDER } from "./successors.js";

/** Sends calls to the shards of one keyspace and opens watches on them, optionally in the name of a user. */
export interface KeyspaceCallRoute {
  /** The user in whose name the calls are made. Only a host or a web server may specify a caller. */
  readonly caller?: string | undefined;
  call(call: ObjectCall, signal?: AbortSignal): Promise<ObjectAnswer>;
  watch(shardId: ShardId, query: Uint8Array, signal: AbortSignal): AsyncIterable<WatchedValue<unknown>>;
}

/**
 * Returns one function for each shard, which reads a page of `find` results from that shard. If the shard is split, the
 * function continues with its child shards.
 */
export function createFindPageReaders(
  route: KeyspaceCallRoute,
  shardIds: readonly ShardId[],
  successors = NEVER_SPLIT_SUCCESSOR_FINDER,
): ((request: FindRequest) => Promise<FoundPage>)[] {
  return shardIds.map((first) => {
    let asked = [first];
    return async (request) => {
      const answers = await askEachShard(successors, asked, async (shardId) => {
        const { value } = await route.call({
          ...encodeShardOperationCall(shardId, "find", request),
          caller: route.caller,
        });
        return { shardId, page: decodeValue(value) as FoundPage };
      });
      asked = answers.map(({ shardId }) => shardId);
      const pages = answers.map(({ page }) => page);
      return (pages.length === 1 ? pages[0] : undefined) ?? mergeFoundPages(request, pages);
    };
  });
}

/** Returns the functions with which `follow` reads pages of rows from an object's shard, and watches that shard. */
export function createFollowTransport(
  route: KeyspaceCallRoute,
  shardOf: (key: string) => Promise<ShardId>,
): FollowTransport {
  const { caller } = route;
  return {
    async page(request, signal) {
      const call = encodeShardOperationCall(await shardOf(request.key), "follow", request);
      try {
        return decodeValue((await route.call({ ...call, caller }, signal)).value) as FollowedPage;
      } catch (error) {
        // A page never moves to the replacing keyspace. A reader that has rows must not resume there by itself either.
        const hasRows = request.after > 0 && request.last === undefined;
        const isSealed = hasErrorCode(error, "DL_ERR_SHARD_SEALED");
        throw hasRows && isSealed ? keyspaceReplacedError(request.key) : error;
      }
    },
    async *watch(query, signal) {
      yield* route.watch(await shardOf(query.key), encodeWatchQuery({ ...query, caller }), signal);
    },
  };
}

/** The error that ends a `follow` when a restored keyspace takes the name of the followed one. */
export function keyspaceReplacedError(key: string): OpError {
  const what = `another keyspace has replaced the keyspace of ${JSON.stringify(key)}`;
  return new OpError("DL_ERR_OBJECT_REPLACED", `${what}: follow it from its first row`);
}

/**
 * Wraps a transport so that it prefetches pages of rows for one `follow` loop of a client. A gateway does not prefetch,
 * because it would have to keep the pages of all its slow readers in memory.
 */
export function withRowPagePrefetch({ page, watch }: FollowTransport): FollowTransport {
  const ahead = new RowPagePrefetcher<FollowedPage>();
  return {
    page(request, signal) {
      if (request.last !== undefined) return page(request, signal);
      // Each prefetch gets its own signal, because Node warns about many listeners on one signal.
      return ahead.page(request.after, (after) =>
        page({ ...request, after }, after === request.after ? signal : AbortSignal.any([signal])),
      );
    },
    watch,
  };
}
