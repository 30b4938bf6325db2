/**
 * Tracks one replica's open requests for leadership transfers and promotions. Only a leader can serve these requests,
 * and the core reports their results. They are queued until the replica's next `step`, so that they follow all earlier
 * requests. The caller must enforce their deadlines.
 */

import { LazyMap } from "../../../shared/collections/lazy-map.js";
import type { Logger } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import type { ReplicaId, ShardId, TimeMs } from "../../../shared/types/ids.js";
import type { PromotionPolicy, PromotionRefusal, PromotionResult, RaftCore, RaftOutput } from "../../raft/types.js";
import { notLeaderError, PendingLeadershipTransfer } from "./leader-transfer.js";
import type { RequestCode, RequestState } from "./requests.js";

interface OpenPromotion {
  readonly request: RequestState;
  readonly policy: PromotionPolicy;
  begun: boolean;
}

/** The pending leadership transfer and promotions of one replica. */
export class LeaderRequests {
  readonly #shardId: ShardId;
  readonly #logger: Logger;
  readonly #transfers = new PendingLeadershipTransfer();
  readonly #promotions = new LazyMap<ReplicaId, OpenPromotion>();

  constructor(shardId: ShardId, logger: Logger) {
    this.#shardId = shardId;
    this.#logger = logger;
  }

  get idle(): boolean {
    return this.#transfers.idle && this.#promotions.size === 0;
  }

  transfer(request: RequestState, target: ReplicaId): OpError | undefined {
    return this.#transfers.add(request, target);
  }

  /**
   * Queues the promotion of a non-voting member. Once begun, the promotion continues even if the request times out or
   * is canceled.
   */
  promote(request: RequestState, member: ReplicaId, policy: PromotionPolicy): OpError | undefined {
    if (this.#promotions.has(member)) return busyError(member);
    this.#promotions.set(member, { request, policy, begun: false });
    return undefined;
  }

  begin(raft: RaftCore, nowMs: TimeMs): void {
    this.#transfers.begin(raft, nowMs);
    if (this.#promotions.size === 0) return;
    for (const [member, open] of this.#promotions) {
      if (open.begun) continue;
      const refusal = open.request.settled ? "busy" : raft.promote(member, open.policy, nowMs);
      if (refusal === undefined) {
        open.begun = true;
        open.request.handedOver = true;
        continue;
      }
      this.#promotions.delete(member);
      open.request.fail("rejected", refusalError(refusal, raft, member));
    }
  }

  ended(out: RaftOutput): void {
    if (out.transfer !== undefined) this.#transfers.ended(out.transfer);
    for (const promotion of out.promotions) this.#promotionEnded(promotion);
  }

  #promotionEnded(promotion: PromotionResult): void {
    const { replicaId: member, reason, index } = promotion;
    const open = this.#promotions.get(member);
    if (open?.begun === true) {
      this.#promotions.delete(member);
      if (reason === undefined) open.request.settle({ code: "completed", index });
      else open.request.fail("aborted", endError(promotion));
    }
    const facts = { shardId: this.#shardId, member, reason };
    if (reason === undefined) this.#logger.info(facts, "a non-voting member became a voter");
    else this.#logger.warn(facts, "the promotion of a non-voting member was abandoned");
  }

  failAll(code: RequestCode, error: OpError): void {
    this.#transfers.failAll(code, error);
    for (const { request } of this.#promotions.values()) request.fail(code, error);
    this.#promotions.clear();
  }
}

function busyError(member: ReplicaId): OpError {
  return new OpError("DL_ERR_SYSTEM_BUSY", `replica ${member} is already being promoted`);
}

function refusalError(refusal: PromotionRefusal, raft: RaftCore, member: ReplicaId): OpError {
  if (refusal === "notLeader") return notLeaderError(raft);
  if (refusal === "busy") return busyError(member);
  return new OpError("DL_ERR_INVALID_TARGET", `replica ${member} is not a non-voting member of the shard`);
}

function endError({ replicaId: member, reason, index }: PromotionResult): OpError {
  const outcome = index === 0 ? "rejected" : "unknown";
  if (reason === "timeout") {
    return new OpError("DL_ERR_NOT_CAUGHT_UP", `replica ${member} did not catch up in time`, { outcome });
  }
  if (reason === "leaderChanged") return new OpError("DL_ERR_NOT_LEADER", "the leader changed", { outcome });
  if (reason === "memberChanged")
    return new OpError("DL_ERR_INVALID_TARGET", `replica ${member} is no longer a member`);
  return new OpError("DL_ERR_REJECTED", `the shard refused the promotion of replica ${member}`);
}
