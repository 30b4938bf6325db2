/**
 * The calls that effects make with `object(Type, key)`. Like messages they come from the application itself, so they
 * have no caller, skip `authorize`, and may run internal commands. Each call is wrapped in a shard operation, which
 * only hosts and administrators may send. Like any command, the call has an id, so it is applied once.
 *
 * Invariant: a call to the effect's own object never reaches an object that was removed and created again. Such an
 * object has a new id, its `incarnation` (state/formats/stored-object.ts), and the call names the incarnation that
 * started the effect. Aborting the effect's attempt cannot ensure the invariant, because the call may already be in
 * flight.
 */

import { CallIds } from "../../../shared/client/objects/call-ids.js";
import { deriveIdempotentClientIds } from "../../../shared/client/objects/idempotency-key.js";
import {
  copyHandleOptions,
  OBJECT_OPTIONS,
  type ObjectOptions,
} from "../../../shared/client/objects/object-options.js";
import { pause } from "../../../shared/env/env.js";
import { isOpError, OpError } from "../../../shared/errors.js";
import type { EffectCallMessage, Message } from "../../../shared/objects/message.js";
import { encodeShardOperationCall } from "../../../shared/objects/operations.js";
import type { CallId, ObjectAnswer, ObjectCall } from "../../../shared/objects/port.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { CallOptions } from "../../api/options/call-options.js";
import { canRunInShardState } from "../admission/gate.js";
import { DEFAULT_OBJECT_CALL_TIMEOUT_MS, type ReplicaPort, shardTime } from "../ports/replica-port.js";
import { activeBackupHold } from "../state/formats/holds.js";
import type { EffectTask } from "../state/stores/task-store.js";

const KEYSPACE_POLL_MS = 50;
const HOLD_POLL_MS = 20;
/**
 * If the local replica fails with one of these errors, the call is retried through the client, because another replica
 * may answer.
 */
const ELSEWHERE: readonly string[] = [
  "DL_ERR_NOT_LEADER",
  "DL_ERR_SHARD_NOT_READY",
  "DL_ERR_DROPPED",
  "DL_ERR_TIMEOUT",
  "DL_ERR_SYSTEM_BUSY",
  "DL_ERR_VERSION",
];
/**
 * Timeout of the local attempt. It is short, because a proposal that is lost in a leader change is detected only by its
 * timeout.
 */
const LOCAL_MS = 2_000;
const NO_OPTIONS: ObjectOptions = {};

type Local = (call: ObjectCall, options: CallOptions) => Promise<ObjectAnswer>;

interface Limit {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

/** Sends the calls that effects make with `object(Type, key)`, to the local replica or to another shard. */
export class EffectCalls {
  readonly #replica: ReplicaPort;
  readonly #local: Local;
  #ids: CallIds | undefined;

  constructor(replica: ReplicaPort, local: Local) {
    this.#replica = replica;
    this.#local = local;
  }

  /** Validates the options of an effect's `object()` call. Throws DL_ERR_INVALID_ARGUMENT. */
  optionsOf(given: unknown): ObjectOptions {
    if (given === undefined) return NO_OPTIONS;
    OBJECT_OPTIONS.check("object", given);
    return copyHandleOptions(given as ObjectOptions);
  }

  /** Calls an object on behalf of `effect`. `signal` is the abort signal of the effect's attempt. */
  async call(message: Message, effect: EffectTask, signal: AbortSignal, options: ObjectOptions): Promise<ObjectAnswer> {
    const { type, key, name, args } = message;
    const isOwn = type === effect.type && key === effect.key;
    const origin = isOwn ? { incarnation: effect.incarnation, taskId: effect.id } : undefined;
    const from = this.#replica.machine.definitions.get(type)?.version;
    const sent = { type, key, name, args, origin, from };
    const { idempotencyKey, signal: given, timeoutMs = DEFAULT_OBJECT_CALL_TIMEOUT_MS } = options;
    if (given === undefined || given === signal) return await this.#call(sent, idempotencyKey, { timeoutMs, signal });
    if (given.aborted) throw new OpError("DL_ERR_ABORTED");
    // Not AbortSignal.any, whose signal lives as long as a shared signal does if a listener is left on it.
    const either = new AbortController();
    const abort = (): void => either.abort();
    if (signal.aborted) abort();
    for (const one of [signal, given]) one.addEventListener("abort", abort);
    try {
      return await this.#call(sent, idempotencyKey, { timeoutMs, signal: either.signal });
    } finally {
      for (const one of [signal, given]) one.removeEventListener("abort", abort);
    }
  }

  async #call(message: EffectCallMessage, idempotencyKey: string | undefined, limit: Limit): Promise<ObjectAnswer> {
    const { env } = this.#replica;
    const endMs = env.now() + limit.timeoutMs;
    const shardId = await this.#shardOf(message.key, endMs, limit.signal);
    const { type, key, name, args } = encodeShardOperationCall(shardId, "inside", message);
    const send = (id: CallId): Promise<ObjectAnswer> =>
      this.#send({ shardId, type, key, name, args, id }, endMs, limit.signal);
    this.#ids ??= new CallIds(
      () => shardTime(this.#replica),
      () => env.now(),
    );
    if (idempotencyKey === undefined) return await this.#ids.send(shardId, limit.timeoutMs, send);
    if (shardId === this.#replica.shardId) this.#ids.noteTime(shardId, shardTime(this.#replica));
    const { client, alias } = deriveIdempotentClientIds(message, [idempotencyKey]);
    return await this.#ids.sendNamed(shardId, client, limit.timeoutMs, (id) => send({ ...id, alias }));
  }

  async #send(call: ObjectCall, endMs: number, signal: AbortSignal): Promise<ObjectAnswer> {
    const { shardId, peers, env } = this.#replica;
    const leftMs = (): number => Math.max(1, Math.ceil(endMs - env.now()));
    if (call.shardId !== shardId) {
      const answer = await peers.call(call, { timeoutMs: leftMs(), signal });
      // Delay the answer while a backup holds this shard (state/formats/holds.ts). Otherwise the call could be lost:
      // 1. The backup snapshots the other shard before this call, so that snapshot lacks the call.
      // 2. The effect gets its answer, and ends.
      // 3. The backup snapshots this shard during the hold, so that snapshot lacks the effect.
      // A restore would then have neither the call nor an effect that repeats it.
      while (this.#isHeld && env.now() < endMs && !signal.aborted) await pause(env.timers, HOLD_POLL_MS, signal);
      return answer;
    }
    try {
      return await this.#local(call, { timeoutMs: Math.min(leftMs(), LOCAL_MS), signal });
    } catch (error) {
      if (!isOpError(error) || !ELSEWHERE.includes(error.code) || env.now() >= endMs) throw error;
      // If both tries fail and the local try may have been applied, throw the local error, because the retry's error
      // could claim that the call had no effect.
      return await peers.call(call, { timeoutMs: leftMs(), signal }).catch((second: unknown) => {
        throw error.outcome === "unknown" ? error : second;
      });
    }
  }

  get #isHeld(): boolean {
    const hold = activeBackupHold(this.#replica.machine.holds);
    return hold !== undefined && hold.untilMs > shardTime(this.#replica);
  }

  async #shardOf(key: string, endMs: number, signal: AbortSignal): Promise<ShardId> {
    const { env, peers, shardId, machine } = this.#replica;
    for (; ; await pause(env.timers, KEYSPACE_POLL_MS, signal)) {
      if (signal.aborted) throw new OpError("DL_ERR_CANCELED", "the effect was aborted", { outcome: "rejected" });
      const target =
        peers.shardOf(shardId, key) ??
        (canRunInShardState("command", machine) ? undefined : peers.successorOf?.(shardId, key));
      if (target !== undefined) return target;
      if (env.now() > endMs)
        throw new OpError("DL_ERR_KEYSPACE_NOT_FOUND", `this host does not know the keyspace of shard ${shardId}`);
    }
  }
}
