/**
 * Forwards calls to the leading master. A call is forwarded at most once. If the other master does not lead either,
 * because the leadership has just moved, the caller gets DL_ERR_NOT_LEADER, which is retryable.
 */
import { type Client, Metadata } from "@grpc/grpc-js";
import { type Access, CALLER_METADATA_KEY, GrpcClient } from "../../shared/access/index.js";
import { hasErrorCode, OpError } from "../../shared/errors.js";
import { isObject } from "../../shared/kinds.js";
import { callServerStreaming, callUnary, type GrpcHandlerContext, type Method } from "../../shared/wire/index.js";
import type { Master } from "../loop/index.js";
import type { MasterMember } from "../members/index.js";

const FORWARDED = "drumline-forwarded";
/** Timeout of a forwarded call. It is long enough for a backup. Other calls end earlier, at the caller's deadline. */
const TIMEOUT_MS = 600_000;

/** Forwards admin calls from this master to the leading master. */
export class AdminForwarder {
  readonly #master: Master;
  readonly #access: Access;
  readonly #clients = new Map<string, Client>();

  constructor(master: Master, access: Access) {
    this.#master = master;
    this.#access = access;
  }

  /** Returns a handler that uses `local` while this master leads, and otherwise forwards the call to the leader. */
  atLeader<Sent, Got extends Sent, ReplySent, ReplyGot extends ReplySent, LeaderState>(
    method: Method<Sent, Got, ReplySent, ReplyGot, false>,
    leading: () => LeaderState | undefined,
    local: (request: Got, leading: LeaderState, context: GrpcHandlerContext) => ReplySent | Promise<ReplySent>,
  ): (request: Got, context: GrpcHandlerContext) => Promise<ReplySent> {
    return async (request, context) => {
      const own = leading();
      if (own !== undefined) return await local(withAuthenticatedAuthor(request, context), own, context);
      return await this.forward(method, request, context);
    };
  }

  isForwarded(context: Pick<GrpcHandlerContext, "metadata">): boolean {
    return context.metadata.get(FORWARDED).length > 0;
  }

  /**
   * Sends the call to the leading master. Rejects with DL_ERR_NOT_LEADER if no other master is known to lead, or if the
   * call was already forwarded.
   */
  async forward<Sent, Got extends Sent, ReplySent, ReplyGot>(
    method: Method<Sent, Got, ReplySent, ReplyGot, false>,
    request: Sent,
    context: Pick<GrpcHandlerContext, "signal" | "metadata">,
  ): Promise<ReplyGot> {
    const { leader, metadata } = this.#route(context);
    const call = { timeoutMs: TIMEOUT_MS, signal: context.signal, metadata };
    return await callUnary(this.#client(leader.apiAddress), method, request, call).catch((error: unknown) => {
      throw leaderGone(leader, error);
    });
  }

  /** Like `forward`, for a call with many replies. */
  async *forwardStream<Sent, ReplyGot>(
    method: Method<Sent, unknown, never, ReplyGot, true>,
    request: Sent,
    context: Pick<GrpcHandlerContext, "signal" | "metadata">,
  ): AsyncGenerator<ReplyGot> {
    const { leader, metadata } = this.#route(context);
    try {
      yield* callServerStreaming(this.#client(leader.apiAddress), method, request, {
        signal: context.signal,
        metadata,
      });
    } catch (error) {
      throw leaderGone(leader, error);
    }
  }

  #route(context: Pick<GrpcHandlerContext, "metadata">): {
    readonly leader: MasterMember;
    readonly metadata: Metadata;
  } {
    const { replicaId } = this.#master;
    const { leaderId } = this.#master.store.leadership();
    const leader = this.#master.members().find((member) => member.replicaId === leaderId);
    if (leader === undefined)
      throw new OpError("DL_ERR_NOT_LEADER", `master ${replicaId} knows no leader at the moment`);
    if (leaderId === replicaId)
      throw new OpError("DL_ERR_NOT_LEADER", `master ${replicaId} was elected and is taking over`);
    if (this.isForwarded(context)) {
      const what = `master ${replicaId} does not lead; master ${leaderId} at ${leader.apiAddress} does`;
      throw new OpError("DL_ERR_NOT_LEADER", what);
    }
    const metadata = new Metadata();
    metadata.set(FORWARDED, String(replicaId));
    for (const caller of context.metadata.get(CALLER_METADATA_KEY)) metadata.set(CALLER_METADATA_KEY, caller);
    return { leader, metadata };
  }

  close(): void {
    for (const client of this.#clients.values()) client.close();
    this.#clients.clear();
  }

  #client(address: string): Client {
    return this.#clients.getOrInsertComputed(address, () => new GrpcClient(address, this.#access));
  }
}

/**
 * The request's `by` field only claims an author. Replaces that field with the authenticated name of the caller, so
 * that the history records who has really made a change.
 */
export function withAuthenticatedAuthor<Request>(
  request: Request,
  { metadata }: Pick<GrpcHandlerContext, "metadata">,
): Request {
  const [caller] = metadata.get(CALLER_METADATA_KEY);
  if (caller === undefined || !isObject(request) || !("by" in request)) return request;
  return Object.assign(request, { by: decodeURIComponent(String(caller)) });
}

/**
 * Converts DL_ERR_UNREACHABLE into DL_ERR_NOT_LEADER, because the leader has probably just failed and an election will
 * follow. The new error keeps the `outcome` of the original error.
 */
function leaderGone({ replicaId, apiAddress }: MasterMember, error: unknown): unknown {
  if (!hasErrorCode(error, "DL_ERR_UNREACHABLE")) return error;
  const { outcome } = error;
  return new OpError("DL_ERR_NOT_LEADER", `master ${replicaId} at ${apiAddress} leads, but cannot be reached`, {
    outcome,
  });
}
