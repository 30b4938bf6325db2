/**
 * Lets a `ShardSession` follow the name of its shard. A session exists only on the shard that opened it, so a session
 * whose name has moved on counts as gone. `ShardSession` then opens a new one, and repeats a proposal in it only if no
 * attempt can have been applied.
 */
import { OpError } from "../../errors.js";
import type { ShardId } from "../../types/ids.js";
import type { SessionCalls } from "./session-calls.js";
import { hasShardEnded, type ShardTarget, type TargetFollower } from "./target-follower.js";

/** Returns the requests of a session on whichever shard the target leads to. */
export function createNamedSessionCalls(
  env: SessionCalls["env"],
  follower: TargetFollower,
  target: ShardTarget,
  callsOf: (shardId: ShardId) => SessionCalls,
): SessionCalls {
  // The calls are kept from `open` on, because they belong to the deployment in which the session was opened.
  let opened: SessionCalls | undefined;
  const gone = (shardId: ShardId): OpError =>
    new OpError("DL_ERR_SESSION_NOT_FOUND", `its shard ${shardId} was replaced or deleted`);
  const rethrow = (shardId: ShardId, error: unknown): never => {
    throw hasShardEnded(error) ? gone(shardId) : error;
  };
  return {
    env,
    firstAddress: () => opened?.firstAddress(),
    open: (options, again) =>
      follower.call(target, options, (shardId, limit) => {
        opened = callsOf(shardId);
        return opened.open(limit, again);
      }),
    propose: async (proposal, limit, again) => {
      const { shardId } = proposal.session;
      if (opened === undefined || target.known() !== shardId) throw gone(shardId);
      return await opened.propose(proposal, limit, again).catch((error: unknown) => rethrow(shardId, error));
    },
    close: async (session, limit, again) =>
      await opened?.close(session, limit, again).catch((error: unknown) => rethrow(session.shardId, error)),
  };
}
