/**
 * Records the periods in which a replica of this host was not in contact with a leader: it knew none, it did not run, or
 * the whole process was stalled. Reports come only every few seconds and may not arrive at all, so only the hosts can
 * tell when an outage began and ended. The masters combine the gaps of a shard's members (master/outages/outage-evidence.ts).
 *
 * A gap alone is no outage, because the other members may have served without this replica. No decision depends on gaps.
 */
import type { ReplicaId, ShardId, Term, TimeMs } from "../../shared/types/ids.js";
import { totalVotes, type Voting } from "../../shared/types/quorum.js";
import type { ClusterInfo, LeaderGap } from "../../shared/types/replica-report.js";
import type { EventSink, HostEvent, LeaderUpdatedEvent } from "./ports/events.js";

/** Shorter gaps are ordinary elections, and are forgotten. */
const GAP_MS_MIN = 1_500;
/** Gaps that are at most this far apart count as one, because a leader of a moment serves nobody. */
const MERGE_MS = 1_000;
/** A gap is reported for this long, so that masters that were down or cut off still learn of it. */
const KEEP_MS = 3_600_000;
const GAPS_MAX = 8;
const PRUNE_INTERVAL_MS = 60_000;

/** The part of a replica that `LeaderGaps` needs. */
export interface GapReplica {
  readonly replicaId: ReplicaId;
  readonly working: boolean;
  readonly electionTimeoutMs: number;
  readonly raft: { readonly leaderId: ReplicaId; readonly leaderContactMs: TimeMs; readonly membership: Voting };
}

export interface LeaderGapsDeps {
  readonly now: () => TimeMs;
  /** The interval at which `tick` is called. */
  readonly tickMs: number;
  readonly replicas: ReadonlyMap<ShardId, GapReplica>;
  /** The shards that have data on this host at its start. Their first gap began before the start. */
  readonly stored: Iterable<{ readonly shardId: ShardId }>;
}

/** The recent periods without a leader of each replica on this host. */
export class LeaderGaps {
  /** The time from which gaps are counted, which is the start of the host. */
  readonly originMs: TimeMs;
  /** Called at the next tick after a gap has ended. */
  onEnded: (() => void) | undefined;
  readonly #deps: LeaderGapsDeps;
  /** Oldest first. The lists are replaced and never modified, because reports refer to them. */
  readonly #gaps = new Map<ShardId, readonly LeaderGap[]>();
  /** New replicas that have not had a leader yet. They have lost nothing, so they have no gap. */
  readonly #neverLed = new Set<ShardId>();
  /** The term of each replica that leads. */
  readonly #leadingTerms = new Map<ShardId, Term>();
  #aliveMs: number | undefined;
  #prunedMs = 0;
  #hasEnded = false;

  constructor(deps: LeaderGapsDeps) {
    this.#deps = deps;
    this.originMs = deps.now();
    const sinceStart = [{ fromMs: 0 }];
    for (const { shardId } of deps.stored) this.#gaps.set(shardId, sinceStart);
  }

  /** Adds the gaps to the rows of a report, including a stall that has only just ended. */
  addTo(rows: readonly ClusterInfo[]): readonly ClusterInfo[] {
    this.#advance();
    if (this.#gaps.size === 0) return rows;
    return rows.map((row) => {
      const leaderGaps = this.#gaps.get(row.shardId);
      return leaderGaps === undefined ? row : { leaderGaps, ...row };
    });
  }

  /** Returns the sink for all events of the engine. It passes each event on to `next`. */
  observing(next: EventSink | undefined): EventSink {
    return (event) => {
      this.#observe(event);
      next?.(event);
    };
  }

  #observe(event: HostEvent): void {
    switch (event.type) {
      case "replicaReady":
        if (!this.#gaps.has(event.shardId)) this.#neverLed.add(event.shardId);
        return;
      case "replicaDeleted":
        this.#gaps.delete(event.shardId);
        this.#neverLed.delete(event.shardId);
        return;
      case "replicaFaulted":
      case "replicaUnloaded":
        this.#open(event.shardId, this.#advance());
        this.#leadingTerms.delete(event.shardId);
        return;
      case "leaderUpdated":
        if (event.leaderId === 0) this.#open(event.shardId, this.#lastContactMs(event, this.#advance()));
        else {
          this.#close(event.shardId, this.#advance());
          this.#neverLed.delete(event.shardId);
        }
        if (event.leaderId === event.replicaId) this.#leadingTerms.set(event.shardId, event.term);
        else this.#leadingTerms.delete(event.shardId);
    }
  }

  tick(): void {
    const nowMs = this.#advance();
    this.#aliveMs = nowMs;
    if (nowMs - this.#prunedMs >= PRUNE_INTERVAL_MS) this.#prune(nowMs);
    if (!this.#hasEnded) return;
    this.#hasEnded = false;
    this.onEnded?.();
  }

  /** Returns the time since `originMs`. If a tick is long overdue, first records the stall as a gap of every replica. */
  #advance(): number {
    const nowMs = Math.max(1, Math.round(this.#deps.now() - this.originMs));
    const aliveMs = this.#aliveMs;
    if (aliveMs === undefined || nowMs - aliveMs < GAP_MS_MIN + this.#deps.tickMs) return nowMs;
    this.#aliveMs = nowMs;
    for (const [shardId, { working, raft }] of this.#deps.replicas) {
      this.#open(shardId, aliveMs);
      if (working && raft.leaderId !== 0) this.#close(shardId, nowMs);
    }
    return nowMs;
  }

  /**
   * A replica notices the loss of its leader only after a timeout. A follower knows its last contact. The value is
   * outdated on a former leader and on a follower that was quiesced, and these have waited for about one timeout. A
   * leader that sees a higher term has waited for nothing: without a quorum, it would have stepped down in its own term.
   */
  #lastContactMs({ shardId, term }: LeaderUpdatedEvent, nowMs: number): number {
    const replica = this.#deps.replicas.get(shardId);
    const leadingTerm = this.#leadingTerms.get(shardId);
    if (replica === undefined || (leadingTerm !== undefined && term > leadingTerm)) return nowMs;
    const { raft, electionTimeoutMs } = replica;
    const contactMs = Math.round(raft.leaderContactMs - this.originMs);
    const isRecent = leadingTerm === undefined && nowMs - contactMs <= 3 * electionTimeoutMs;
    return Math.max(1, isRecent ? contactMs : Math.round(nowMs - electionTimeoutMs));
  }

  #open(shardId: ShardId, fromMs: number): void {
    const gaps = this.#gaps.get(shardId) ?? [];
    const last = gaps.at(-1);
    if (this.#neverLed.has(shardId) || (last !== undefined && last.toMs === undefined)) return;
    if (last?.toMs !== undefined && fromMs - last.toMs <= MERGE_MS)
      this.#gaps.set(shardId, gaps.with(-1, { fromMs: last.fromMs }));
    else this.#gaps.set(shardId, [...gaps.slice(1 - GAPS_MAX), { fromMs }]);
  }

  #close(shardId: ShardId, toMs: number): void {
    const gaps = this.#gaps.get(shardId) ?? [];
    const last = gaps.at(-1);
    if (last === undefined || last.toMs !== undefined) return;
    const { fromMs } = last;
    if (fromMs !== 0 && toMs - fromMs < GAP_MS_MIN) this.#set(shardId, gaps.slice(0, -1));
    else {
      this.#set(shardId, gaps.with(-1, { fromMs, toMs, votes: votesOf(this.#deps.replicas.get(shardId)) }));
      this.#hasEnded = true;
    }
  }

  #prune(nowMs: number): void {
    this.#prunedMs = nowMs;
    const isKept = ({ toMs = nowMs }: LeaderGap): boolean => nowMs - toMs < KEEP_MS;
    for (const [shardId, gaps] of this.#gaps) if (!gaps.every(isKept)) this.#set(shardId, gaps.filter(isKept));
  }

  #set(shardId: ShardId, gaps: readonly LeaderGap[]): void {
    if (gaps.length === 0) this.#gaps.delete(shardId);
    else this.#gaps.set(shardId, gaps);
  }
}

/** Returns `LeaderGap.votes`. The members of a joint pair share one vote, which only the incoming member reports. */
function votesOf(replica: GapReplica | undefined): number {
  if (replica === undefined) return 0;
  const { replicaId, raft } = replica;
  const { voters, witnesses, joint } = raft.membership;
  const hasVote = (voters.has(replicaId) || witnesses.has(replicaId)) && replicaId !== joint?.outgoing;
  return hasVote ? totalVotes(raft.membership) : 0;
}
