/**
 * The calls that effects make with `object(Type, key)`. Like messages they come from the application itself, so they
 * have no caller, skip `authorize`, and may run internal commands. Each travels as an operation on the shard, which only
 * hosts and administrators may send, and has an id like any command, so it counts once.
 */

import { CallIds } from "../../../shared/client/objects/call-ids.js";
import { pause } from "../../../shared/env/env.js";
import { isOpError, OpError } from "../../../shared/errors.js";
import type { Message } from "../../../shared/objects/message.js";
import { operationCall } from "../../../shared/objects/operations.js";
import type { ObjectAnswer, ObjectCall } from "../../../shared/objects/port.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { CallOptions } from "../../api/call-options.js";
import { type ReplicaPort, shardTime } from "../run/replica-port.js";

const TIMEOUT_MS = 10_000;
const KEYSPACE_POLL_MS = 50;
/** After these errors of the local replica, another one may answer. */
const ELSEWHERE: readonly string[] = [
  "DL_ERR_NOT_LEADER",
  "DL_ERR_SHARD_NOT_READY",
  "DL_ERR_DROPPED",
  "DL_ERR_TIMEOUT",
  "DL_ERR_SYSTEM_BUSY",
  "DL_ERR_VERSION",
];
/** A proposal that a change of the leader has lost is noticed only by its timeout. */
const LOCAL_MS = 2_000;

type Local = (call: ObjectCall, options: CallOptions) => Promise<ObjectAnswer>;

export class InsideCalls {
  readonly #replica: ReplicaPort;
  readonly #local: Local;
  #ids: CallIds | undefined;

  constructor(replica: ReplicaPort, local: Local) {
    this.#replica = replica;
    this.#local = local;
  }

  async call(message: Message, signal: AbortSignal): Promise<ObjectAnswer> {
    const { env } = this.#replica;
    const shardId = await this.#shardOf(message.key, signal);
    const { type, key, name, args } = operationCall(shardId, "inside", message);
    this.#ids ??= new CallIds(
      () => shardTime(this.#replica),
      () => env.now(),
    );
    return await this.#ids.send(shardId, TIMEOUT_MS, (id, timeoutMs) =>
      this.#send({ shardId, type, key, name, args, id }, timeoutMs, signal),
    );
  }

  async #send(call: ObjectCall, timeoutMs: number, signal: AbortSignal): Promise<ObjectAnswer> {
    const { shardId, peers } = this.#replica;
    if (call.shardId !== shardId) return await peers.call(call, { timeoutMs, signal });
    try {
      return await this.#local(call, { timeoutMs: Math.min(timeoutMs, LOCAL_MS), signal });
    } catch (error) {
      if (!isOpError(error) || !ELSEWHERE.includes(error.code)) throw error;
      // The error of the second try must not claim that the first one had no effect.
      return await peers.call(call, { timeoutMs, signal }).catch((second: unknown) => {
        throw error.outcome === "unknown" ? error : second;
      });
    }
  }

  async #shardOf(key: string, signal: AbortSignal): Promise<ShardId> {
    const { env, peers, shardId } = this.#replica;
    for (const endMs = env.now() + TIMEOUT_MS; ; await pause(env.timers, KEYSPACE_POLL_MS, signal)) {
      if (signal.aborted) throw new OpError("DL_ERR_CANCELED", "the effect was aborted", { outcome: "rejected" });
      const target = peers.shardOf(shardId, key);
      if (target !== undefined) return target;
      if (env.now() > endMs)
        throw new OpError("DL_ERR_KEYSPACE_NOT_FOUND", `this host does not know the keyspace of shard ${shardId}`);
    }
  }
}
