/**
 * How a ShardClient tries the call of an object. It also retries after unknown outcomes, because a command with an id is
 * applied once. A class, so that a call which its first host answers makes no closure.
 */
import type { OpError } from "../../errors.js";
import { BROWSER_MARK, isOperationCall, type ObjectCall, OPERATION_TYPE } from "../../objects/port.js";
import type { ShardId } from "../../types/ids.js";
import type { HostClient } from "../hosts/host-client.js";
import type { KnownLeader, ObjectReply, Settler } from "../hosts/open-calls.js";
import { canRetryOnAnotherHost } from "../hosts/retry.js";
import { type Attempt, SAFE_ATTEMPT_MS } from "./attempts.js";
import { SilentHosts } from "./silent-hosts.js";
import { UnknownName } from "./unknown-name.js";

/** A client's knowledge of the shards of objects. */
export interface ObjectShards {
  /** The shard that has a key now, in the keyspace that `shardId` had. */
  locate(shardId: ShardId, key: string): ShardId;
  learnLeader(shardId: ShardId, leader: KnownLeader | undefined): void;
}

export class ObjectAttempt implements Attempt<ObjectReply> {
  readonly limitMs = SAFE_ATTEMPT_MS;
  readonly #shards: ObjectShards;
  readonly #signal: AbortSignal | undefined;
  #call: ObjectCall;
  /** Undefined until an attempt fails. */
  #failures: { readonly silent: SilentHosts; readonly name: UnknownName } | undefined;

  constructor(shards: ObjectShards, call: ObjectCall, signal: AbortSignal | undefined) {
    this.#shards = shards;
    this.#call = call;
    this.#signal = signal;
  }

  call(host: HostClient, timeoutMs: number, settler: Settler<ObjectReply>): undefined {
    host.sendObjectCall(this.#call, timeoutMs, this.#signal, settler);
  }

  forward(forwarder: HostClient, address: string, timeoutMs: number): Promise<ObjectReply> {
    const signal = this.#signal;
    return forwarder.callObject(this.#call, signal === undefined ? { timeoutMs } : { timeoutMs, signal }, address);
  }

  locate(): ShardId {
    const call = this.#call;
    // An operation is meant for its shard, and not for a key.
    if (isOperationCall(call) || call.type === BROWSER_MARK + OPERATION_TYPE) return call.shardId;
    const shardId = this.#shards.locate(call.shardId, call.key);
    if (shardId !== call.shardId) this.#call = { ...call, shardId };
    return shardId;
  }

  onAnswer({ leader }: ObjectReply): void {
    this.#shards.learnLeader(this.#call.shardId, leader);
  }

  onError(address: string, error: unknown): void {
    this.#failures ??= { silent: new SilentHosts(), name: new UnknownName() };
    this.#failures.silent.note(address, error);
    this.#failures.name.note(address, error);
  }

  explain(error: unknown): unknown {
    return this.#failures?.silent.explain(this.#failures.name.explain(error)) ?? error;
  }

  allows(address: string): boolean {
    return this.#failures?.silent.allows(address) ?? true;
  }

  needsCheck(address: string): boolean {
    return this.#failures?.silent.needsCheck(address) ?? false;
  }

  again(error: OpError): boolean {
    // A call is canceled only if its caller or this client gives up.
    if (error.outcome === "unknown" && error.code !== "DL_ERR_CANCELED") return true;
    return canRetryOnAnotherHost(error) || this.#failures?.name.doubts(error) === true;
  }
}
