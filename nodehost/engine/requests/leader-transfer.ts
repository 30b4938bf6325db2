/**
 * Tracks the pending leadership transfer of one replica (one at a time), and chooses a target if the caller named none.
 */
import { OpError } from "../../../shared/errors.js";
import type { Index, ReplicaId, Target, TimeMs } from "../../../shared/types/ids.js";
import { isQuorum } from "../../../shared/types/quorum.js";
import type { LeaderTransferRefusal, LeaderTransferResult, RaftCore, RaftStatus } from "../../raft/types.js";
import type { RequestCode, RequestState } from "./requests.js";

/** A voter that is at most this many entries behind the commit index can catch up during a transfer. */
const CAUGHT_UP_ENTRIES = 1_000;

/** Holds a replica's pending request for a leadership transfer. There is at most one at a time. */
export class PendingLeadershipTransfer {
  #open: { readonly request: RequestState; readonly target: ReplicaId; begun: boolean } | undefined;

  get idle(): boolean {
    return this.#open === undefined;
  }

  /** Queues a transfer. Refuses it while another one is open. */
  add(request: RequestState, target: ReplicaId): OpError | undefined {
    if (this.#open?.request.settled === false) return busyError();
    this.#open = { request, target, begun: false };
    return undefined;
  }

  /**
   * Passes the queued transfer to the Raft core. The replica calls this after it has passed on all earlier requests.
   */
  begin(raft: RaftCore, nowMs: TimeMs): void {
    if (this.#open === undefined || this.#open.begun) return;
    const { request, target } = this.#open;
    if (request.settled) {
      this.#open = undefined;
      return;
    }
    const refusal = raft.transferLeadership(target, nowMs);
    if (refusal === undefined) {
      this.#open.begun = true;
      request.handedOver = true;
      return;
    }
    this.#open = undefined;
    request.fail("rejected", refusalError(refusal, raft, target));
  }

  ended(result: LeaderTransferResult): void {
    if (this.#open?.begun !== true) return;
    const { request } = this.#open;
    this.#open = undefined;
    const { leaderId, term } = result;
    if (result.outcome === "done") request.settle({ code: "completed", index: 0, leader: { leaderId, term } });
    else request.fail("aborted", abortError(result));
  }

  failAll(code: RequestCode, error: OpError): void {
    this.#open?.request.fail(code, error);
    this.#open = undefined;
  }
}

function busyError(): OpError {
  return new OpError("DL_ERR_SYSTEM_BUSY", "a leader transfer is already in progress");
}

function refusalError(refusal: LeaderTransferRefusal, raft: RaftCore, target: ReplicaId): OpError {
  if (refusal === "busy") return busyError();
  if (refusal === "invalidTarget") {
    return new OpError("DL_ERR_INVALID_TARGET", `replica ${target} is not another voter of the shard`);
  }
  return notLeaderError(raft);
}

/** The error for calls that only a leader can serve. */
export function notLeaderError({ leaderId }: RaftCore): OpError {
  return new OpError("DL_ERR_NOT_LEADER", leaderId === 0 ? "no leader is known" : `replica ${leaderId} leads`);
}

/**
 * Returns the error for an aborted transfer. Its outcome is certain only if the target was never asked to start an
 * election (TimeoutNow). Otherwise the target may still win.
 */
function abortError({ target, reason, asked }: LeaderTransferResult): OpError {
  if (reason === "targetRemoved") return new OpError("DL_ERR_INVALID_TARGET", `replica ${target} is no longer a voter`);
  if (reason === "leadsAgain") return new OpError("DL_ERR_REJECTED", "this replica was elected again");
  const what = asked ? "did not take over" : "did not catch up";
  const outcome = asked ? "unknown" : "rejected";
  const why = reason === "targetFailed" ? "because its host is not running" : "within an election timeout";
  return new OpError("DL_ERR_TIMEOUT", `replica ${target} ${what} ${why}`, { outcome });
}

/** Restricts and orders the voters among which `pickLeadershipTransferTarget` chooses. */
export interface LeadershipTargetOptions {
  /** Members that were already tried. */
  readonly tried?: ReadonlySet<ReplicaId>;
  /** If set, only members on these hosts are considered. */
  readonly among?: ReadonlySet<string>;
  /** Orders the hosts of members that are equally caught up. A negative result prefers the first host. */
  readonly compare?: (a: Target, b: Target) => number;
}

/** The best voter to take over from this leader: recently in contact, and caught up. Undefined if there is none. */
export function pickLeadershipTransferTarget(
  status: RaftStatus,
  choice: LeadershipTargetOptions = {},
): ReplicaId | undefined {
  const { voters } = status.membership;
  const candidates = [];
  for (const { replicaId, match, active, state } of status.peers) {
    const host = voters.get(replicaId);
    if (host === undefined || !active || state === "snapshot" || choice.tried?.has(replicaId) === true) continue;
    if (choice.among?.has(host) === false) continue;
    const behind = Math.max(0, status.commit - match);
    const lag = behind <= CAUGHT_UP_ENTRIES ? 0 : behind;
    candidates.push({ replicaId, lag, host });
  }
  candidates.sort((a, b) => a.lag - b.lag || choice.compare?.(a.host, b.host) || a.replicaId - b.replicaId);
  return candidates[0]?.replicaId;
}

/**
 * True if the other members can commit without this leader: a quorum of them is in contact and has the log up to
 * `index`.
 */
export function hasQuorumWithoutLeader({ peers, membership }: RaftStatus, index: Index): boolean {
  return isQuorum(membership, (id) =>
    peers.some((peer) => peer.replicaId === id && peer.active && peer.match >= index),
  );
}
