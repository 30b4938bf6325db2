/**
 * Access to one replica. It suits bulk loading into one shard, and code that may use a shard but not the whole host.
 *
 * Invariant: a NodeUser belongs to one start of a replica. When that replica has stopped, every call fails, even if the
 * shard runs here again.
 */

import type { BytesInput } from "../../../shared/input/input-bytes.js";
import type { ReplicaId, ShardId } from "../../../shared/types/ids.js";
import { type RequestState, requestErrorOf } from "../../engine/index.js";
import type { Result } from "../../rsm/index.js";
import { copyIfBytes } from "../../rsm/index.js";
import type { CallOptions } from "../options/call-options.js";
import { PROPOSAL_OPTIONS, READ_OPTIONS } from "../options/call-options.js";
import { noOpSession, type Session } from "./session.js";
import { awaitRequestCompletion, queryDeadlineOptions, type ShardCalls } from "./shard-calls.js";

/** Proposals and reads on one replica. The methods work like those of NodeHost with the same name. */
export class NodeUser {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly #calls: ShardCalls;
  readonly #noSession: Session;

  /** @internal Throws DL_ERR_SHARD_NOT_FOUND or DL_ERR_REPLICA_FENCED. */
  constructor(calls: ShardCalls, shardId: ShardId) {
    const replica = calls.running(shardId);
    this.shardId = shardId;
    this.replicaId = replica.replicaId;
    this.#calls = calls.only(replica);
    this.#noSession = noOpSession(shardId);
  }

  /**
   * Proposes a command. Pass `undefined` as `session` to propose without a session. A session of another shard fails
   * with DL_ERR_SHARD_NOT_FOUND.
   */
  propose(session: Session | undefined, command: BytesInput, options?: CallOptions): RequestState {
    PROPOSAL_OPTIONS.check("propose", options);
    return this.#calls.propose(session ?? this.#noSession, command, options);
  }

  /** Like `NodeHost.proposeBatch`. */
  proposeBatch(commands: readonly BytesInput[], options?: CallOptions): RequestState {
    PROPOSAL_OPTIONS.check("proposeBatch", options);
    return this.#calls.proposeBatch(this.#noSession, commands, options);
  }

  /** Like `NodeHost.syncPropose`. Pass `undefined` as `session` to propose without a session. */
  async syncPropose(session: Session | undefined, command: BytesInput, options?: CallOptions): Promise<Result> {
    const outcome = await this.propose(session, command, options).completed;
    if (outcome.result === undefined) throw requestErrorOf(outcome);
    return outcome.result;
  }

  /** Like `NodeHost.readIndex`. */
  readIndex(options?: CallOptions): RequestState {
    READ_OPTIONS.check("readIndex", options);
    return this.#calls.read(this.shardId, options);
  }

  /** Like `NodeHost.readLocalNode`. */
  readLocalNode(state: RequestState, query: unknown): unknown {
    return this.#calls.readLocal(state, query);
  }

  /** Like `NodeHost.syncRead`. */
  async syncRead(query: unknown, options?: CallOptions): Promise<unknown> {
    query = copyIfBytes(query);
    const cold = this.#calls.prefetch(this.shardId, query);
    if (cold !== undefined) await cold;
    READ_OPTIONS.check("readIndex", options);
    const request = this.#calls.readFor(this.shardId, query, options);
    await awaitRequestCompletion(request);
    return this.#calls.lookupInTurn(this.shardId, query, queryDeadlineOptions(request, options));
  }

  /** Like `NodeHost.staleRead`. */
  staleRead(query: unknown): unknown {
    return this.#calls.lookup(this.shardId, query);
  }
}
