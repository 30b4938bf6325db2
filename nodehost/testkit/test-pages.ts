/**
 * Connects the browser clients of `TestObjects.attach` to the test's replica, and checks their calls as a host does.
 */
import { createFollowTransport } from "../../shared/client/objects/data-calls.js";
import type { GatewayHostTransport } from "../../shared/client/web/gateway/route.js";
import type { ObjectAnswer, ObjectCall } from "../../shared/objects/port.js";
import { encodeWatchQuery } from "../../shared/objects/watch-codec.js";
import type { ShardId } from "../../shared/types/ids.js";
import type { WatchedValue } from "../../shared/types/watched-value.js";

interface Shard {
  time(): number;
  call(call: ObjectCall): Promise<ObjectAnswer>;
  /** Refuses to watch an object whose type has no `authorize`. */
  watch(query: Uint8Array, signal: AbortSignal): AsyncIterable<WatchedValue<unknown>>;
}

/** Returns the route through which the calls and watches of browser clients reach the shard of `TestObjects`. */
export function createTestGatewayTransport(shardId: ShardId, shard: Shard): GatewayHostTransport {
  return {
    time: shard.time,
    as(caller) {
      const ofPage = { caller, needsSchema: true, needsAuthorize: true };
      const call = (given: ObjectCall) => shard.call({ ...given, ...ofPage });
      const { page } = createFollowTransport(
        { call, watch: (_, query, signal) => shard.watch(query, signal) },
        async () => shardId,
      );
      return {
        call: ({ type, key, name, args }, id) => call({ shardId, type, key, name, args, id }),
        page,
        watch: (query, signal) => shard.watch(encodeWatchQuery({ ...query, ...ofPage }), signal),
      };
    },
  };
}
