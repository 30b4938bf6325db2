/**
 * Moves the leadership of a replica that cannot serve its clients: its disk is full, or it does not keep up with its
 * shard (apply-monitor.ts). A replica in such a state ignores TimeoutNow, the Raft message that asks it to take over, so
 * the leadership does not keep rotating among such replicas.
 *
 * Invariant: a leader steps down only while a voter that can succeed it is in contact and has the whole log. Without a
 * leader, even the clients of the healthy replicas would not be served.
 */
import type { Logger } from "../../../shared/env/env.js";
import type { Index, ReplicaId, ShardId, TimeMs } from "../../../shared/types/ids.js";
import type { RaftCore, RaftStatus } from "../../raft/types.js";
import { hasQuorumWithoutLeader, pickLeadershipTransferTarget } from "../requests/leader-transfer.js";

/** The part of a replica that is needed to transfer its leadership when it cannot serve its clients. */
export interface HandoverReplica {
  readonly shardId: ShardId;
  readonly working: boolean;
  /** True while the replica refuses proposals because of a full disk. */
  readonly lacksRoom: boolean;
  readonly electionTimeoutMs: number;
  readonly raft: Pick<RaftCore, "role" | "commit" | "transferLeadership" | "stepDown">;
  status(): RaftStatus;
  ready(): void;
}

/**
 * A reason other than a full disk for transferring a leadership. With a full disk, a transfer requires that the other
 * members form a quorum without the old leader. With such a cause that is not required, because the old leader can
 * still store entries.
 */
export interface HandoverCause {
  lasts(): boolean;
  /** The voters that may take over. */
  readonly successors: readonly ReplicaId[];
  /**
   * If true, the leader steps down when a transfer does not succeed. A transfer can fail, for example, because the
   * leader has a membership change left to apply.
   */
  readonly stepsDown: boolean;
  /** Completes "the leader …" in the log message. Default: "does not keep up". */
  readonly what?: string;
}

interface Attempts {
  /** Why the leadership is transferred; undefined if the reason is a full disk. */
  readonly cause: HandoverCause | undefined;
  readonly tried: Set<ReplicaId>;
  /**
   * The commit index when the attempts began. Peers are compared with this index, because under load they always lag
   * behind the current commit index.
   */
  readonly commit: Index;
  /** If no peer qualifies as a target, keep waiting until this time for peers to catch up to `commit`. */
  readonly endMs: TimeMs;
  /** Start of the last transfer. */
  triedMs: TimeMs;
}

/** The leaderships that this host is giving away. */
export class Handovers {
  readonly #logger: Logger;
  readonly #now: () => TimeMs;
  readonly #open = new Map<HandoverReplica, Attempts>();

  constructor(logger: Logger, now: () => TimeMs) {
    this.#logger = logger;
    this.#now = now;
  }

  /**
   * Starts trying to transfer the replica's leadership; does nothing unless it leads. Omit `cause` if the reason is
   * that the replica has no disk space for its writes.
   *
   * On a full disk, this method is called only when the shard gets a client call or appends to the log. Idle shards
   * therefore keep their leaders and stay quiesced. That is intended: elections in the idle shards would use up the
   * last disk space, which the log reserves for terms and votes.
   */
  begin(replica: HandoverReplica, cause?: HandoverCause): void {
    const { raft, electionTimeoutMs } = replica;
    if (raft.role !== "leader" || this.#open.has(replica)) return;
    const endMs = this.#now() + electionTimeoutMs;
    this.#open.set(replica, { cause, tried: new Set(), commit: raft.commit, endMs, triedMs: 0 });
  }

  /** Called on the host's tick. */
  check(): void {
    for (const [replica, attempts] of this.#open) if (!this.#advance(replica, attempts)) this.#open.delete(replica);
  }

  /**
   * Tries to transfer the leadership to one voter after another. Returns false when there is nothing more to do before
   * the next `begin`.
   */
  #advance(replica: HandoverReplica, attempts: Attempts): boolean {
    const { cause, tried, endMs } = attempts;
    const { shardId, raft } = replica;
    if (!replica.working || raft.role !== "leader") return false;
    const status = replica.status();
    const nowMs = this.#now();
    if (status.transferTarget !== 0) {
      const isOverdue = tried.has(status.transferTarget) && nowMs - attempts.triedMs >= replica.electionTimeoutMs / 2;
      if (isOverdue && cause?.stepsDown === true && cause.lasts()) this.#stepDown(replica, status, nowMs);
      return true;
    }
    if (!(cause?.lasts() ?? replica.lacksRoom)) return false;
    const target = targetOf(status, attempts);
    if (target === undefined) return nowMs < endMs;
    if (raft.transferLeadership(target, nowMs) !== undefined) return true;
    tried.add(target);
    attempts.triedMs = nowMs;
    replica.ready();
    if (cause === undefined)
      this.#logger.debug({ shardId, target }, "no free space for log entries: leadership is handed over");
    else
      this.#logger.warn(
        { shardId, target },
        `the leader ${cause.what ?? "does not keep up"}: leadership is handed over`,
      );
    return true;
  }

  /**
   * Steps down, provided that the transfer's target is in contact and has the whole log. Called during a transfer,
   * because then the log does not grow and the target can catch up completely.
   */
  #stepDown(replica: HandoverReplica, { peers, transferTarget, last }: RaftStatus, nowMs: TimeMs): void {
    if (!peers.some(({ replicaId, active, match }) => replicaId === transferTarget && active && match === last)) return;
    this.#logger.warn({ shardId: replica.shardId }, "the leader does not keep up: leadership given up");
    replica.raft.stepDown(nowMs);
    replica.ready();
  }
}

function targetOf(status: RaftStatus, { cause, tried, commit }: Attempts): ReplicaId | undefined {
  if (cause !== undefined) {
    const peers = status.peers.filter(({ replicaId }) => cause.successors.includes(replicaId));
    return pickLeadershipTransferTarget({ ...status, peers }, { tried });
  }
  // This host's disk is full, so transfer only if the other members can commit without this replica. Otherwise the next
  // leader would accept proposals that time out with an unknown outcome, whereas this leader refuses them with a
  // reason.
  return hasQuorumWithoutLeader(status, commit) ? pickLeadershipTransferTarget(status, { tried }) : undefined;
}
