/**
 * Passes calls of replicated objects from gRPC to the host's objects. Takes decoded requests, returns replies.
 *
 * Invariant: a caller with the role "data" reaches objects only through `authorize`, under its own name. A caller with
 * the role "web" may call in the name of a user, but its calls also pass through `authorize`.
 */

import type { Metadata } from "@grpc/grpc-js";
import { CALLER_METADATA_KEY, demandRole } from "../../shared/access/index.js";
import { OpError } from "../../shared/errors.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import { unpackCalls } from "../../shared/objects/call-block.js";
import { findShardOperationSpec, SHARD_OPERATIONS, type ShardOperationSpec } from "../../shared/objects/operations.js";
import {
  ANONYMOUS_CALLER,
  HOLDS_OBJECTS_MARKER,
  isShardOperationCall,
  type ObjectCall,
  type ObjectCallOptions,
  type ObjectWatchOptions,
  stripOnBehalfTypePrefix,
} from "../../shared/objects/port.js";
import { encodeValue } from "../../shared/objects/value.js";
import { decodeWatchQuery, encodeWatchQuery } from "../../shared/objects/watch-codec.js";
import type { CallMemoryAccount } from "../../shared/wire/call-memory.js";
import { type Received, type Sent, toPlain } from "../../shared/wire/index.js";
import type { HostCalls, HostObjectRuntime } from "../api/host-calls.js";
import type { RegistryFeed } from "../background/registry-feed.js";
import { BlockAnswers, type ReceivedCallBlock } from "./block-answers.js";
import type { CallForwarder } from "./call-forwarder.js";

interface ObjectLimit {
  readonly metadata: Metadata;
  readonly bytes: Pick<CallMemoryAccount, "lookUp">;
}

const NOTHING = new Uint8Array(0);
const BROWSER_CALL = "a call in the name of a user";

/** The dependencies of an `ObjectService`. */
export interface ObjectServiceOptions {
  readonly host: Pick<HostCalls, "objects" | "machineOf">;
  readonly registry: Pick<RegistryFeed, "leaderOf">;
  readonly forwarder: Pick<CallForwarder, "forwardTo">;
  /** True if callers are authenticated. Otherwise the caller name in the metadata cannot be trusted. */
  readonly isGuarded: boolean;
}

/** Serves the gRPC calls of objects: checks the caller's role, and passes each call to the host's objects. */
export class ObjectService {
  readonly #options: ObjectServiceOptions;

  constructor(options: ObjectServiceOptions) {
    this.#options = options;
  }

  async call(request: Received.ObjectCallRequest, limit: ObjectLimit) {
    const { metadata } = limit;
    const { shardId, type, key, name, args, callId, needsSchema } = request;
    const id = callId ? toPlain.ObjectCallId(callId) : undefined;
    const operation = operationOf(request);
    if (operation === SHARD_OPERATIONS.caller) {
      const value = encodeValue(this.#callerOf(metadata, undefined), "caller");
      return { value };
    }
    demandRoleFor(request, metadata);
    // Check the shard's app first. On a host that has loaded no objects, the call below fails as "not ready", even if
    // the shard runs another app. A backup must be able to distinguish a shard that is not ready from a shard of
    // another app.
    if (operation?.checksApp) throwUnlessObjectShard(this.#options.host, shardId);
    const caller = this.#callerOf(metadata, request.caller || undefined);
    const call = { shardId, type, key, name, args, id, caller, needsSchema };
    const admitted =
      stripOnBehalfTypePrefix(call.type) !== undefined
        ? asUserCall({ ...call, caller: request.caller, isFromServer: request.isFromServer }, metadata)
        : call;
    const { value, refusal, index } = await this.#objects().call(admitted, optionsOf(request, limit));
    const { leaderReplicaId, leaderTerm } = this.#leaderOf(shardId);
    return { value, refusal, index, leaderReplicaId, leaderTerm };
  }

  /**
   * Starts a block (a batch) of object calls, or throws.
   *
   * Unlike `call`, this method does not check for a role above "data". Only two kinds of call can need such a role:
   * built-in operations, whose type is empty, and calls whose type has `ON_BEHALF_TYPE_PREFIX`. A block cannot make
   * either kind of call, because it treats these types like any unknown object type.
   */
  callAll(request: Received.ObjectBlockRequest, block: ReceivedCallBlock, metadata: Metadata): void {
    const { shardId, client, confirmed, needsSchema } = request;
    const caller = this.#callerOf(metadata, request.caller || undefined);
    const header = { shardId, client, confirmed, caller, needsSchema };
    const calls = unpackCalls(header, request.count, request.calls.length > 0 ? request.calls : NOTHING);
    const content = {
      shardId,
      calls,
      timeoutMs: request.timeoutMs || undefined,
      leader: () => this.#leaderOf(shardId),
    };
    this.#objects().callAll(new BlockAnswers(block, content));
  }

  #leaderOf(shardId: number): { readonly leaderReplicaId: number; readonly leaderTerm: number } {
    const leader = this.#options.registry.leaderOf(shardId);
    return { leaderReplicaId: leader?.replicaId ?? 0, leaderTerm: leader?.term ?? 0 };
  }

  async list(request: Received.ObjectListRequest, callLimit: ObjectLimit) {
    const { shardId, type, after, limit } = request;
    const listing = { shardId, type, limit, ...(after ? { after } : {}) };
    const caller = this.#callerOf(callLimit.metadata, undefined);
    const options = optionsOf(request, callLimit);
    return { keys: await this.#objects().list(caller === undefined ? listing : { caller, ...listing }, options) };
  }

  /** Forwards a call to a host that the caller cannot reach directly. The target host checks the caller again. */
  async forward(request: Received.ForwardRequest, limit: ObjectLimit): Promise<Sent.Answer> {
    const { objectCall, objectList } = request;
    if (objectCall) demandRoleFor(objectCall, limit.metadata);
    const answer = await this.#options.forwarder.forwardTo(request, limit.metadata);
    if (objectCall) return { objectCall: answer?.objectCall ?? (await this.call(objectCall, limit)) };
    return { objectList: answer?.objectList ?? (objectList && (await this.list(objectList, limit))) };
  }

  watch(shardId: number, query: Uint8Array, options: ObjectWatchOptions, metadata: Metadata) {
    const named = decodeWatchQuery(query);
    if (stripOnBehalfTypePrefix(named.type) !== undefined) {
      const admitted = asUserCall(named, metadata);
      const needsAuthorize = admitted.needsAuthorize === true;
      return this.#objects().watch(shardId, encodeWatchQuery(admitted), { ...options, needsAuthorize });
    }
    return this.#objects().watch(shardId, query, { ...options, callerOf: (named) => this.#callerOf(metadata, named) });
  }

  /**
   * Returns the caller's name, or undefined without authentication. The server's authentication guard writes each
   * sender's name into the metadata, unless the sender is a host or a master. So a missing name means that a host or a
   * master is calling, and hosts and masters may call on behalf of the caller given in `named`.
   */
  #callerOf(metadata: Metadata, named: string | undefined): string | undefined {
    if (!this.#options.isGuarded) return undefined;
    const [caller] = metadata.get(CALLER_METADATA_KEY);
    return caller === undefined ? named : decodeURIComponent(String(caller));
  }

  #objects(): HostObjectRuntime {
    const { objects } = this.#options.host;
    if (objects === undefined) throw new OpError("DL_ERR_SHARD_NOT_READY", "this host serves no objects yet");
    return objects;
  }
}

/**
 * Returns the built-in operation that the request calls. Undefined for an ordinary call of an object, and for an
 * operation that this version does not know.
 */
function operationOf({ type, name }: Received.ObjectCallRequest): ShardOperationSpec | undefined {
  return isShardOperationCall({ type }) ? findShardOperationSpec(name) : undefined;
}

/** Throws DL_ERR_PERMISSION_DENIED if the call needs a higher role than "data", and the caller lacks that role. */
function demandRoleFor(request: Received.ObjectCallRequest, metadata: Metadata): void {
  const { type } = request;
  if (stripOnBehalfTypePrefix(type) !== undefined) demandRole(metadata, "web", BROWSER_CALL);
  if (!isShardOperationCall({ type })) return;
  // An unknown operation needs "admin", because this host may forward it to a host of a later version. That host knows
  // the operation and trusts this host's certificate.
  const role = operationOf(request)?.role ?? "admin";
  if (role !== "data") demandRole(metadata, role, `${request.name} of objects`);
}

/**
 * Returns the call that a web server makes in the name of a user. Throws unless the server has the role "web", which
 * allows such calls.
 */
function asUserCall<Call extends Omit<ObjectCall, "shardId">>(call: Call, metadata: Metadata): Call {
  demandRole(metadata, "web", BROWSER_CALL);
  const type = stripOnBehalfTypePrefix(call.type) ?? call.type;
  const isAnonymous = call.caller === ANONYMOUS_CALLER;
  // HTTP offers `find`, which browser clients lack.
  const isOpen =
    !isShardOperationCall({ type }) ||
    findShardOperationSpec(call.name)?.isOpenToBrowsers ||
    (isAnonymous && call.name === "find");
  if (!call.caller || !isOpen) {
    throw invalidArgument("a browser client's call needs a caller, and an object or a collection");
  }
  const isFromBrowser = call.isFromServer !== true;
  return {
    ...call,
    type,
    caller: isAnonymous ? undefined : call.caller,
    needsSchema: isFromBrowser || call.needsSchema,
    needsAuthorize: isFromBrowser,
  };
}

/** True if this host runs a replica of the shard, and that replica's state machine holds replicated objects. */
export function holdsObjects(host: Pick<HostCalls, "machineOf">, shardId: number): boolean {
  const machine = host.machineOf(shardId);
  return machine !== undefined && HOLDS_OBJECTS_MARKER in machine;
}

/** Throws DL_ERR_INVALID_OPERATION if the shard runs on this host with a state machine that does not hold objects. */
export function throwUnlessObjectShard(host: Pick<HostCalls, "machineOf">, shardId: number): void {
  if (host.machineOf(shardId) === undefined || holdsObjects(host, shardId)) return;
  throw new OpError("DL_ERR_INVALID_OPERATION", `shard ${shardId} holds no objects`);
}

/**
 * Throws DL_ERR_INVALID_OPERATION if the shard holds objects. Such a shard must not accept a client's raw proposal,
 * which would bypass the objects' commands and could set any state.
 */
export function throwIfObjectShard(host: Pick<HostCalls, "machineOf">, shardId: number): void {
  if (!holdsObjects(host, shardId)) return;
  throw new OpError("DL_ERR_INVALID_OPERATION", `shard ${shardId} holds objects: call their commands`);
}

function optionsOf({ timeoutMs }: { readonly timeoutMs: number }, { bytes }: ObjectLimit): ObjectCallOptions {
  const lookUp: ObjectCallOptions["lookUp"] = (find) => bytes.lookUp(find, sizeOf);
  return timeoutMs ? { timeoutMs, lookUp } : { lookUp };
}

/** Size of the answer to a query, or of a page of keys. */
function sizeOf(answer: unknown): number {
  if (Array.isArray(answer)) return answer.reduce((sum: number, key: string) => sum + key.length, 0);
  const value = typeof answer === "object" && answer !== null && "value" in answer ? answer.value : undefined;
  return value instanceof Uint8Array ? value.length : 0;
}
