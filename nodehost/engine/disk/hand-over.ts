/**
 * Moves the leadership of a replica that refuses calls because its disk is full, so that one full disk does not stop the
 * writes of a shard. Only a call or an append begins a transfer: idle shards stay quiesced, and their elections would use up
 * the space that the log reserves. A replica without room ignores TimeoutNow, so leaderships do not circle when all
 * disks are full.
 */
import type { Logger } from "../../../shared/env/env.js";
import type { Index, ReplicaId, ShardId, TimeMs } from "../../../shared/types/ids.js";
import { quorumSize } from "../../../shared/types/membership.js";
import type { RaftCore, RaftStatus } from "../../raft/types.js";
import { bestTarget } from "../requests/leader-transfer.js";

/** The part of a replica that a handover needs. */
export interface FullLeader {
  readonly shardId: ShardId;
  readonly working: boolean;
  /** True while it refuses proposals because of a full disk. */
  readonly lacksRoom: boolean;
  readonly electionTimeoutMs: number;
  readonly raft: Pick<RaftCore, "role" | "commit" | "transferLeadership">;
  status(): RaftStatus;
  ready(): void;
}

interface Attempts {
  readonly tried: Set<ReplicaId>;
  /** Commit index at the beginning. Peers are compared with it, because under load they lag behind the current one. */
  readonly commit: Index;
  /** Until then the peers may reach `commit`. */
  readonly endMs: TimeMs;
}

/** The leaderships that this host is giving away. */
export class Handovers {
  readonly #logger: Logger;
  readonly #now: () => TimeMs;
  readonly #open = new Map<FullLeader, Attempts>();

  constructor(logger: Logger, now: () => TimeMs) {
    this.#logger = logger;
    this.#now = now;
  }

  /** The replica has work for which it has no room. Does nothing unless it leads. */
  begin(replica: FullLeader): void {
    const { raft, electionTimeoutMs } = replica;
    if (raft.role !== "leader" || this.#open.has(replica)) return;
    this.#open.set(replica, { tried: new Set(), commit: raft.commit, endMs: this.#now() + electionTimeoutMs });
  }

  /** Called on the host's tick. */
  check(): void {
    for (const [replica, attempts] of this.#open) if (!this.#advance(replica, attempts)) this.#open.delete(replica);
  }

  /** Tries one voter after the other. Returns false when there is nothing more to do before the next `begin`. */
  #advance(replica: FullLeader, { tried, commit, endMs }: Attempts): boolean {
    const { shardId, raft } = replica;
    if (!replica.working || raft.role !== "leader") return false;
    const status = replica.status();
    if (status.transferTarget !== 0) return true;
    if (!replica.lacksRoom) return false;
    const nowMs = this.#now();
    const target = hasQuorumOfPeers(status, commit) ? bestTarget(status, { tried }) : undefined;
    if (target === undefined) return nowMs < endMs;
    if (raft.transferLeadership(target, nowMs) !== undefined) return true;
    tried.add(target);
    replica.ready();
    this.#logger.debug({ shardId, target }, "no room for entries: leadership is handed over");
    return true;
  }
}

/**
 * True if the other members can commit without this one. Otherwise the next leader would accept proposals that time out
 * with an unknown outcome, where this one refuses them with the reason.
 */
function hasQuorumOfPeers({ peers, membership }: RaftStatus, commit: Index): boolean {
  const votes = (id: ReplicaId): boolean => membership.voters.has(id) || membership.witnesses.has(id);
  const able = peers.filter(({ replicaId, active, match }) => active && match >= commit && votes(replicaId));
  return able.length >= quorumSize(membership);
}
