/**
 * The retry policy of a ShardClient for object calls. It also retries after unknown outcomes, because a command with an
 * id is applied once. This is a class so that a call that succeeds on the first host allocates no closures.
 *
 * Invariant: a command that may have been applied never moves to a keyspace that has replaced its own. That keyspace
 * does not know the call id, so the command could take effect in both.
 */
import { hasErrorReason, isOpError, OpError } from "../../errors.js";
import {
  isShardOperationCall,
  type ObjectCall,
  ON_BEHALF_TYPE_PREFIX,
  SHARD_OPERATION_TYPE,
} from "../../objects/port.js";
import { canRetryOnAnotherHost } from "../../retries/retry.js";
import type { ShardId } from "../../types/ids.js";
import { type AttemptOptions, PARENT_CALL_OPTION_KEY } from "../hosts/call-sender.js";
import { BacklogError } from "../hosts/call-stream.js";
import type { HostClient } from "../hosts/host-client.js";
import type { KnownLeader, ObjectAnswerWithLeader, RepeatableCall, Settler } from "../hosts/open-calls.js";
import { HOST_SILENCE_TIMEOUT_MS } from "../hosts/timing.js";
import type { MethodName } from "./quick-methods.js";
import type { AttemptPolicy } from "./retrying-call.js";
import { SilentHosts } from "./silent-hosts.js";

/** Finds the current shard of an object's key. */
export interface KeyLocator {
  /** The name of the keyspace that calls follow. If it is undefined, they stay in the keyspace of their first shard. */
  readonly keyspace: string | undefined;
  /** Returns the shard that has the key now, which is a child of `shardId` or belongs to a replacement. */
  locate(shardId: ShardId, key: string): ShardId;
  /** If the shard was split, returns the child that has the key. A child continues its parent's history. */
  childOf(shardId: ShardId, key: string): ShardId | undefined;
  /** True if calls follow the name of a live keyspace. Only then is it worth waiting for a sealed shard's replacement. */
  mayBeReplaced(): boolean;
  isDeleted(shardId: ShardId): boolean;
  /** Returns the error for a shard that was deleted with its keyspace (`SlotMap.deletionOf`). */
  deletionOf(shardId: ShardId, canWait: boolean): OpError | undefined;
}

/** Tells the client which replica leads a shard. */
type LearnLeader = (shardId: ShardId, leader: KnownLeader | undefined) => void;

/** The retry policy of one object call. It keeps its state across all attempts of that call. */
export class ObjectAttempt implements AttemptPolicy<ObjectAnswerWithLeader> {
  readonly limitMs = HOST_SILENCE_TIMEOUT_MS;
  readonly keys: KeyLocator | undefined;
  readonly #learnLeader: LearnLeader;
  readonly #signal: AbortSignal | undefined;
  #call: ObjectCall;
  /** The hosts that stopped responding during this call. It is created only when an attempt fails. */
  #silent: SilentHosts | undefined;
  /** The error from a host that lacks the type or method because a rolling deployment has not reached that host. */
  #deploying: unknown;

  constructor(learnLeader: LearnLeader, call: ObjectCall, signal: AbortSignal | undefined, keys?: KeyLocator) {
    this.keys = keys;
    this.#learnLeader = learnLeader;
    this.#call = call;
    this.#signal = signal;
  }

  get method(): MethodName {
    return this.#call;
  }

  call(host: HostClient, timeoutMs: number, settler: Settler<ObjectAnswerWithLeader>): undefined {
    host.sendObjectCall(this.#call, timeoutMs, this.#signal, settler);
  }

  forward(
    forwarder: HostClient,
    address: string,
    timeoutMs: number,
    parent: RepeatableCall,
  ): Promise<ObjectAnswerWithLeader> {
    const signal = this.#signal;
    const options: AttemptOptions = { timeoutMs, [PARENT_CALL_OPTION_KEY]: parent, ...(signal && { signal }) };
    return forwarder.callObject(this.#call, options, address);
  }

  locate(): ShardId {
    const { keys } = this;
    const call = this.#call;
    if (keys === undefined || !this.#followsKey()) return call.shardId;
    let shardId = keys.locate(call.shardId, call.key);
    if (shardId !== call.shardId && this.#isInDoubt()) {
      shardId = keys.childOf(call.shardId, call.key) ?? call.shardId;
      if (keys.isDeleted(shardId)) throw new OpError("DL_ERR_SHARD_DELETED", `shard ${shardId}`);
    }
    if (shardId !== call.shardId) this.#call = { ...call, shardId };
    return shardId;
  }

  /** An administrative operation addresses a shard, so it does not follow a key. */
  #followsKey(): boolean {
    return !isShardOperationCall(this.#call) && this.#call.type !== ON_BEHALF_TYPE_PREFIX + SHARD_OPERATION_TYPE;
  }

  /** True if an attempt may have run a command. A call without an id cannot run one. */
  #isInDoubt(): boolean {
    return this.#call.id !== undefined && this.#silent?.mayBeApplied === true;
  }

  onAnswer({ leader }: ObjectAnswerWithLeader): void {
    this.#learnLeader(this.#call.shardId, leader);
  }

  onError(address: string, error: unknown): void {
    // A rejection by the client's queue says nothing about the host. Most calls end this way under overload.
    if (error instanceof BacklogError) return;
    this.#silent ??= new SilentHosts();
    this.#silent.note(address, error);
    if (hasErrorReason(error, "deploying")) this.#deploying = error;
  }

  explain(error: unknown): unknown {
    // If the leader lacks the method, the followers that have it only report that they do not lead. So prefer the
    // leader's error, which `#deploying` has kept, because it is more useful.
    const isFollower = isOpError(error) && error.code === "DL_ERR_NOT_LEADER";
    return this.#silent?.explain(isFollower ? (this.#deploying ?? error) : error) ?? error;
  }

  awaitsLateAnswers(): boolean {
    return this.#silent?.awaitsRejections ?? false;
  }

  allows(address: string): boolean {
    return this.#silent?.allows(address) ?? true;
  }

  needsCheck(address: string): boolean {
    return this.#silent?.needsCheck(address) ?? false;
  }

  again(error: OpError): boolean {
    // Retry after an unknown outcome, unless the call was canceled. A call is canceled only if its caller or this
    // client gives up.
    if (error.outcome === "unknown" && error.code !== "DL_ERR_CANCELED") return true;
    // The registry will show the sealed shard's replacement in a moment.
    if (error.code === "DL_ERR_SHARD_SEALED")
      return this.keys?.mayBeReplaced() === true && this.#followsKey() && !this.#isInDoubt();
    return canRetryOnAnotherHost(error);
  }
}
