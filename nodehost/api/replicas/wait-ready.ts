/** Waits until a replica on this host can serve its shard. */
import type { Env } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { type Replica, requestErrorOf } from "../../engine/index.js";
import type { CallOptions } from "../options/call-options.js";
import { DEFAULT_RTT_MS, resolveCallTimeoutMs } from "../options/options.js";
import type { ShardCalls } from "../requests/shard-calls.js";
import { sleepUnlessCanceled } from "../requests/waiting.js";

/** The dependencies of `waitUntilReplicaReady`. */
export interface ReplicaReadyWaitContext {
  readonly calls: ShardCalls;
  readonly env: Env;
  readonly rttMs: number | undefined;
}

/**
 * Resolves when the replica can serve its shard. Rejects immediately with the errors that waiting cannot resolve:
 * DL_ERR_SHARD_NOT_FOUND, DL_ERR_REPLICA_REMOVED, DL_ERR_REPLICA_FENCED and DL_ERR_CANCELED.
 */
export async function waitUntilReplicaReady(
  { calls, env, rttMs = DEFAULT_RTT_MS }: ReplicaReadyWaitContext,
  shardId: ShardId,
  options?: CallOptions,
): Promise<void> {
  const endMs = env.now() + resolveCallTimeoutMs(options);
  for (;;) {
    const leftMs = endMs - env.now();
    if (leftMs <= 0) throw notReady(calls.running(shardId));
    const replica = calls.isRestarting(shardId) ? undefined : calls.running(shardId);
    if (replica?.config.isWitness === true) {
      if (replica.serving && replica.raft.leaderId !== 0) return;
    } else if (await serves(calls, shardId, { ...options, timeoutMs: leftMs })) return;
    await sleepUnlessCanceled(env, Math.min(rttMs, leftMs), options?.signal);
  }
}

/**
 * Tries one read-index request. Returns true if the request completes, and false if a retry may succeed. Throws all
 * other errors.
 */
async function serves(calls: ShardCalls, shardId: ShardId, options: CallOptions): Promise<boolean> {
  const outcome = await calls.read(shardId, { ...options, readsSealed: true }).completed;
  if (outcome.code === "completed") return true;
  const error = requestErrorOf(outcome);
  if (outcome.code === "timeout" || (error.retryable && options.signal?.aborted !== true)) return false;
  throw error;
}

function notReady({ shardId, hold, raft }: Replica): OpError {
  const why = hold !== "" ? hold : raft.leaderId === 0 ? "knows no leader" : "has no read index yet";
  return new OpError("DL_ERR_TIMEOUT", `shard ${shardId} is not ready: it ${why}`, { outcome: "rejected" });
}
