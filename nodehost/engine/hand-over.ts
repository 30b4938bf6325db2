/**
 * Moves the leadership of a replica that cannot serve its clients: its disk is full, or it does not keep up with its
 * shard (apply-watch.ts). A replica in such a state ignores TimeoutNow, so the leadership does not come straight back.
 *
 * Invariant: a leader steps down only while a voter that can succeed it is in contact and has the whole log. Without a
 * leader, even the clients of the healthy replicas would not be served.
 */
import type { Logger } from "../../shared/env/env.js";
import type { Index, ReplicaId, ShardId, TimeMs } from "../../shared/types/ids.js";
import type { RaftCore, RaftStatus } from "../raft/types.js";
import { bestTarget, hasQuorumOfPeers } from "./requests/leader-transfer.js";

/** The part of a replica that a handover needs. */
export interface UnfitLeader {
  readonly shardId: ShardId;
  readonly working: boolean;
  /** True while it refuses proposals because of a full disk. */
  readonly lacksRoom: boolean;
  readonly electionTimeoutMs: number;
  readonly raft: Pick<RaftCore, "role" | "commit" | "transferLeadership" | "stepDown">;
  status(): RaftStatus;
  ready(): void;
}

/** A reason other than a full disk. Such a replica still stores entries, so the others need not be a quorum. */
export interface Cause {
  lasts(): boolean;
  /** The voters that may take over. */
  readonly successors: readonly ReplicaId[];
  /** Steps down if a transfer does not succeed, as when the leader has a membership change left to apply. */
  readonly stepsDown: boolean;
  /** For the log, after "the leader". Default: "does not keep up". */
  readonly what?: string;
}

interface Attempts {
  /** Undefined for a full disk. */
  readonly cause: Cause | undefined;
  readonly tried: Set<ReplicaId>;
  /** Commit index at the beginning. Peers are compared with it, because under load they lag behind the current one. */
  readonly commit: Index;
  /** Until then the peers may reach `commit`. */
  readonly endMs: TimeMs;
  /** Start of the last transfer. */
  triedMs: TimeMs;
}

/** The leaderships that this host is giving away. */
export class Handovers {
  readonly #logger: Logger;
  readonly #now: () => TimeMs;
  readonly #open = new Map<UnfitLeader, Attempts>();

  constructor(logger: Logger, now: () => TimeMs) {
    this.#logger = logger;
    this.#now = now;
  }

  /**
   * Does nothing unless the replica leads. Without a cause, it has writes for which it has no disk space. Only a call
   * or an append begins that handover: idle shards stay quiesced, and their elections would use up the space that the
   * log reserves.
   */
  begin(replica: UnfitLeader, cause?: Cause): void {
    const { raft, electionTimeoutMs } = replica;
    if (raft.role !== "leader" || this.#open.has(replica)) return;
    const endMs = this.#now() + electionTimeoutMs;
    this.#open.set(replica, { cause, tried: new Set(), commit: raft.commit, endMs, triedMs: 0 });
  }

  /** Called on the host's tick. */
  check(): void {
    for (const [replica, attempts] of this.#open) if (!this.#advance(replica, attempts)) this.#open.delete(replica);
  }

  /** Tries one voter after the other. Returns false when there is nothing more to do before the next `begin`. */
  #advance(replica: UnfitLeader, attempts: Attempts): boolean {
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

  /** Called during a transfer, because then the log does not grow and the target can have all of it. */
  #stepDown(replica: UnfitLeader, { peers, transferTarget, last }: RaftStatus, nowMs: TimeMs): void {
    if (!peers.some(({ replicaId, active, match }) => replicaId === transferTarget && active && match === last)) return;
    this.#logger.warn({ shardId: replica.shardId }, "the leader does not keep up: leadership given up");
    replica.raft.stepDown(nowMs);
    replica.ready();
  }
}

function targetOf(status: RaftStatus, { cause, tried, commit }: Attempts): ReplicaId | undefined {
  if (cause !== undefined) {
    const peers = status.peers.filter(({ replicaId }) => cause.successors.includes(replicaId));
    return bestTarget({ ...status, peers }, { tried });
  }
  // Otherwise the next leader would accept proposals that time out with an unknown outcome, where this one refuses them
  // with the reason.
  return hasQuorumOfPeers(status, commit) ? bestTarget(status, { tried }) : undefined;
}
