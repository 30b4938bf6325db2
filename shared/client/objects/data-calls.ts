/** The calls of shards behind `find` and `follow`, for the client, the HTTP gateway and the test kit. */
import type { FindRequest, FoundPage } from "../../objects/find.js";
import type { FollowedPage, FollowTransport } from "../../objects/follow.js";
import { operationCall } from "../../objects/operations.js";
import type { ObjectAnswer, ObjectCall } from "../../objects/port.js";
import { decodeValue } from "../../objects/value.js";
import { encodeWatchQuery } from "../../objects/watch-codec.js";
import type { ShardId } from "../../types/ids.js";
import type { WatchedValue } from "../../types/watched-value.js";

/** Reaches the shards of one keyspace. */
export interface DataRoute {
  /** Only a host may name a caller. */
  readonly caller?: string | undefined;
  call(call: ObjectCall, signal?: AbortSignal): Promise<ObjectAnswer>;
  watch(shardId: ShardId, query: Uint8Array, signal: AbortSignal): AsyncIterable<WatchedValue<unknown>>;
}

export function finders(
  route: DataRoute,
  shardIds: readonly ShardId[],
): ((request: FindRequest) => Promise<FoundPage>)[] {
  return shardIds.map((shardId) => async (request) => {
    const { value } = await route.call({ ...operationCall(shardId, "find", request), caller: route.caller });
    return decodeValue(value) as FoundPage;
  });
}

export function follower(route: DataRoute, shardOf: (key: string) => Promise<ShardId>): FollowTransport {
  const { caller } = route;
  return {
    async page(request, signal) {
      const call = operationCall(await shardOf(request.key), "follow", request);
      return decodeValue((await route.call({ ...call, caller }, signal)).value) as FollowedPage;
    },
    async *watch(query, signal) {
      yield* route.watch(await shardOf(query.key), encodeWatchQuery({ ...query, caller }), signal);
    },
  };
}
