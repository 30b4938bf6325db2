/**
 * Calls the hosts for the pages of `attach`, each call in the name of its user.
 *
 * Invariant: every call has `FOR_PAGE` before its type. A host of version 0.2 would ignore the named caller and run the
 * call as the web server, but it knows no such type.
 */
import { isOpError, OpError } from "../../errors.js";
import type { CallerRoute } from "../../gateway/route.js";
import type { FollowedPage } from "../../objects/follow.js";
import { operationCall } from "../../objects/operations.js";
import { FOR_PAGE, type ObjectAnswer, type ObjectCall } from "../../objects/port.js";
import { decodeValue } from "../../objects/value.js";
import { encodeWatchQuery } from "../../objects/watch-codec.js";
import type { ShardId } from "../../types/ids.js";
import type { ClientCallOptions, ShardClient } from "../index.js";

/** The parts of an `ObjectClient` that pages use. */
export interface PageLinks {
  readonly shards: ShardClient;
  readonly timeoutMs: number;
  shardOf(key: string): Promise<ShardId>;
}

export function routeAs(caller: string, { shards, timeoutMs, shardOf }: PageLinks): CallerRoute {
  const send = ({ shardId, type, key, name, args, id }: ObjectCall, limit: ClientCallOptions): Promise<ObjectAnswer> =>
    shards.callObject({ shardId, type: FOR_PAGE + type, key, name, args, id, caller }, limit).catch(explain);
  const watch: CallerRoute["watch"] = async function* (query, signal) {
    const bytes = encodeWatchQuery({ ...query, type: FOR_PAGE + query.type, caller });
    try {
      yield* shards.watch(await shardOf(query.key), bytes, { timeoutMs, signal });
    } catch (error) {
      explain(error);
    }
  };
  return {
    call: async ({ type, key, name, args }, id, limit) =>
      await send({ shardId: await shardOf(key), type, key, name, args, id }, limit),
    async page(request, signal) {
      const call = operationCall(await shardOf(request.key), "follow", request);
      return decodeValue((await send(call, { timeoutMs, signal })).value) as FollowedPage;
    },
    watch,
  };
}

function explain(error: unknown): never {
  if (!isOpError(error) || error.reason !== "browsersUnsupported") throw error;
  throw new OpError("DL_ERR_VERSION", "pages need hosts of version 0.3 or later", { outcome: error.outcome });
}
