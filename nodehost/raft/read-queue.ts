/**
 * Pending ReadIndex requests; the rules are in readindex.ts. On a leader, the queue holds requests that wait for the
 * next heartbeat round, and rounds that wait for confirmation. On any other member, it holds the requests that the
 * member forwarded to the leader.
 */
import { EMPTY_LIST } from "../../shared/collections/lazy-list.js";
import { LazyMap } from "../../shared/collections/lazy-map.js";
import type { Index, ReplicaId, RequestKey } from "../../shared/types/ids.js";

export interface ReadRequest {
  /** Member that sent the request; the leader's own id if the request is local. */
  readonly from: ReplicaId;
  readonly key: RequestKey;
}

/** A batch of read requests that one heartbeat round confirms, with the commit index at which they may read. */
export interface ReadRound {
  /**
   * Number of the heartbeat round. It is unique in this process, and therefore also within the term, because a term has
   * only one leader.
   */
  readonly round: number;
  readonly index: Index;
  readonly requests: readonly ReadRequest[];
}

/** The pending ReadIndex requests of one replica. */
export class ReadQueue {
  waiting: readonly ReadRequest[] = EMPTY_LIST;
  rounds: ReadRound[] = [];
  lastRound = 0;
  /** Number of requests in `rounds`. */
  inRounds = 0;
  /** The read requests that this replica forwarded to the leader, keyed by sequence number, oldest first. */
  readonly forwarded = new LazyMap<number, RequestKey>();

  get size(): number {
    return this.waiting.length + this.inRounds;
  }

  /** Number of the newest unconfirmed heartbeat round, or 0 if there is none. Every heartbeat carries it. */
  get openRound(): number {
    return this.rounds.length === 0 ? 0 : this.lastRound;
  }

  /**
   * Removes and returns the requests that this replica holds as leader, whether they are waiting or in a heartbeat
   * round. The requests in `forwarded` are not affected.
   */
  takeAll(): ReadRequest[] {
    const all = this.rounds.flatMap((r) => r.requests).concat(this.waiting);
    this.waiting = EMPTY_LIST;
    this.rounds = [];
    this.inRounds = 0;
    return all;
  }
}
