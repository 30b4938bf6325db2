/**
 * Keeps leaderships and the reads of remote callers away from the replicas of this host that are not ready to serve. A
 * replica is unready in three cases:
 * - It has not caught up since its start, or since it began to receive a snapshot. Calls would wait for its backlog.
 * - Its data is not checked yet after a crash. It may have lost a write.
 * - It leads while its host is still starting other replicas. Clients cannot reach the host during that time.
 *
 * Invariants:
 * - An unready replica always votes and acknowledges entries.
 * - It defers only to a ready voter that has recently answered (applying/willing-successors.ts). After a restart of all
 *   hosts there is no such voter, so neither the election nor a read is delayed.
 * - A replica that has caught up once stays caught up while its leader's log has the entries that it needs. Otherwise an
 *   overload would send all reads to the leader.
 */
import type { ApplyRespMessage } from "../../../shared/raft/message.js";
import type { Index, ShardId, TimeMs } from "../../../shared/types/ids.js";
import { WillingSuccessors } from "../applying/willing-successors.js";
import type { Replica, ReplicaEngineDeps } from "../replica/replica.js";
import { askVoters } from "./apply-queries.js";

/** A follower has caught up if it applies within this time what its leader has reported as applied. */
const POLL_MS = 100;
/** The time between two queries of a replica that is not following a leader's progress. */
const SLOW_POLL_MS = 500;
/** At most this many replicas send queries in one poll. With more replicas, they take turns. */
const ASKERS_MAX = 256;
/** A replica that catches up for longer than this is logged. */
const LOGGED_AFTER_MS = 1_000;
/**
 * Pause between two attempts to transfer a leadership, in election timeouts. The shard accepts no proposal during an
 * attempt.
 */
export const HANDOVER_RETRY_TIMEOUTS = 10;
/**
 * Only this many leaders of a starting host look for a successor at a time. Without the limit, in a cold start with
 * thousands of shards, their progress queries would slow the start, and the first host to finish starting would get
 * every leader.
 */
const OPENING_CASES_MAX = 32;
/** While leaders wait for their turn, this much time passes between two groups of `OPENING_CASES_MAX`. */
const OPENING_GROUP_MS = 1_500;
/**
 * If no replica has started for this long, the host's startup may not finish soon. The limit `OPENING_CASES_MAX` then
 * no longer applies, so that all leaders on the host may look for a successor.
 */
const OPENING_STALLED_MS = 5_000;

interface Case {
  readonly successors: WillingSuccessors;
  readonly sinceMs: TimeMs;
  askedMs: TimeMs;
  /** The leader's applied index, from its answer to the last query. */
  leaderApplied: Index | undefined;
  /** True once the replica has failed to apply `leaderApplied` before its next query. */
  hasBacklog: boolean;
  nextHandOverMs: TimeMs;
  isLogged: boolean;
}

/** Tracks the replicas of this host that are not ready to serve. Times exclude the stalls of the process. */
export class UnreadyReplicas {
  readonly #deps: ReplicaEngineDeps;
  readonly #replicas: ReadonlyMap<ShardId, Replica>;
  /** Ordered by the time of the last query, oldest first. */
  readonly #cases = new Map<Replica, Case>();
  #isOpening = false;
  #needsScan = false;
  #polledMs: TimeMs = Number.NEGATIVE_INFINITY;
  #nextScanMs: TimeMs = Number.NEGATIVE_INFINITY;
  #lastStartMs: TimeMs = 0;

  constructor(deps: ReplicaEngineDeps, replicas: ReadonlyMap<ShardId, Replica>) {
    this.#deps = deps;
    this.#replicas = replicas;
  }

  /** True until clients can reach this host. */
  get isOpening(): boolean {
    return this.#isOpening;
  }

  set isOpening(isOpening: boolean) {
    this.#isOpening = isOpening;
    this.#needsScan = true;
    if (!isOpening) this.#poll(this.#runningMs());
  }

  /** Must be called for every replica that starts. */
  started(): void {
    this.#lastStartMs = this.#runningMs();
    this.#needsScan = true;
  }

  /** A replica that receives a snapshot can answer no read until it has restored it, as after a long freeze. */
  needsSnapshot(replica: Replica): void {
    replica.isCatchingUp = !replica.config.isWitness;
    this.#needsScan = true;
  }

  /** Called on the host's tick. */
  tick(): void {
    if (!this.#needsScan && !this.#isOpening && this.#cases.size === 0) return;
    const runningMs = this.#runningMs();
    if (runningMs - this.#polledMs >= POLL_MS) this.#poll(runningMs);
  }

  /** Records a voter's answer. It takes effect immediately, because reads may be waiting for the backlog. */
  onAnswer(replica: Replica, answer: ApplyRespMessage): void {
    const open = this.#cases.get(replica);
    if (open === undefined) return;
    const runningMs = this.#runningMs();
    if (answer.from === replica.raft.leaderId) open.leaderApplied = answer.applied;
    const canWin = !this.#hasLeader(replica) && answer.applied >= replica.status().last;
    open.successors.onAnswer(answer.from, answer, canWin, runningMs);
    this.#update(replica, open, runningMs);
  }

  #poll(runningMs: TimeMs): void {
    this.#polledMs = runningMs;
    if (this.#isOpening ? runningMs >= this.#nextScanMs : this.#needsScan) this.#scan(runningMs);
    let askers = 0;
    for (const [replica, open] of [...this.#cases]) {
      if (!this.#update(replica, open, runningMs) || !replica.serving || askers === ASKERS_MAX) continue;
      const followsLeader = replica.isCatchingUp && replica.raft.leaderId !== 0 && !this.#isOpening;
      if (!followsLeader && runningMs - open.askedMs < SLOW_POLL_MS) continue;
      askers += 1;
      open.askedMs = runningMs;
      open.hasBacklog ||= open.leaderApplied !== undefined;
      open.leaderApplied = undefined;
      this.#cases.delete(replica);
      this.#cases.set(replica, open);
      askVoters(replica, this.#deps);
    }
    if (askers > 0) this.#deps.transport.flush();
  }

  #scan(runningMs: TimeMs): void {
    this.#nextScanMs = runningMs + SLOW_POLL_MS;
    this.#needsScan = false;
    const isLimited = this.#isOpening && runningMs - this.#lastStartMs < OPENING_STALLED_MS;
    for (const replica of this.#replicas.values()) {
      if (!this.#isUnready(replica) || this.#cases.has(replica)) continue;
      if (isLimited && this.#cases.size >= OPENING_CASES_MAX && replica.rsm.isUnchecked !== true) {
        this.#nextScanMs = runningMs + OPENING_GROUP_MS;
        continue;
      }
      this.#cases.set(replica, {
        successors: new WillingSuccessors(replica.rsm.applied, runningMs),
        sinceMs: runningMs,
        askedMs: Number.NEGATIVE_INFINITY,
        leaderApplied: undefined,
        hasBacklog: false,
        nextHandOverMs: 0,
        isLogged: false,
      });
    }
  }

  /**
   * On a starting host, followers wait with their queries until it has started. They get no calls yet, and there may
   * be thousands of them.
   */
  #isUnready({ working, isCatchingUp, hasDoubtfulData, raft }: Replica): boolean {
    return working && (hasDoubtfulData || (this.#isOpening ? raft.role === "leader" : isCatchingUp));
  }

  /** Decides what the replica leaves to other voters. Returns false if it is ready, and no longer tracked. */
  #update(replica: Replica, open: Case, runningMs: TimeMs): boolean {
    if (replica.isCatchingUp) this.#trackCatchUp(replica, open, runningMs);
    if (!this.#isUnready(replica)) {
      this.#cases.delete(replica);
      replica.deferToReady({ reads: false, leadership: false });
      return false;
    }
    const successors = open.successors.poll(replica.rsm.applied, runningMs);
    const reads = successors.length > 0;
    // A refused leadership transfer pauses the shard's writes, so a replica that is about to catch up accepts it.
    const refusesTransfer = open.hasBacklog || replica.rsm.isUnchecked === true;
    // Without a leader, this replica may have the newest log, so that no other voter can be elected. It then campaigns
    // as usual, and hands the leadership over afterwards.
    const leadership = reads && (this.#hasLeader(replica) ? refusesTransfer : open.successors.canWin);
    replica.deferToReady({ reads, leadership });
    if (reads && replica.raft.role === "leader" && runningMs >= open.nextHandOverMs) {
      open.nextHandOverMs = runningMs + HANDOVER_RETRY_TIMEOUTS * replica.electionTimeoutMs;
      const lasts = (): boolean => this.#isUnready(replica);
      this.#deps.handovers.begin(replica, { lasts, successors, stepsDown: false, what: this.#reasonOf(replica) });
    }
    return true;
  }

  #trackCatchUp(replica: Replica, open: Case, runningMs: TimeMs): void {
    const { shardId, replicaId } = replica;
    const { logger } = this.#deps;
    const tookMs = Math.round(runningMs - open.sinceMs);
    if (hasCaughtUp(replica, open.leaderApplied)) {
      replica.isCatchingUp = false;
      if (open.isLogged) logger.info({ shardId, replicaId, tookMs }, "the replica has caught up");
    } else if (!open.isLogged && tookMs >= LOGGED_AFTER_MS && open.leaderApplied !== undefined) {
      open.isLogged = true;
      const entries = open.leaderApplied - replica.rsm.applied;
      logger.info({ shardId, replicaId, entries }, "the replica is catching up");
    }
  }

  /** False well before the replica's election timeout, because a change of `deferToReady` restarts that timeout. */
  #hasLeader(replica: Replica): boolean {
    const nowMs = this.#deps.env.now();
    return replica.raft.leaderId !== 0 && nowMs - replica.leaderContactMs(nowMs) < replica.electionTimeoutMs / 2;
  }

  #reasonOf({ isCatchingUp }: Replica): string {
    if (this.#isOpening) return "is on a host that is still starting";
    return isCatchingUp ? "has not caught up yet" : "is not checked yet after a crash";
  }

  #runningMs(): TimeMs {
    return this.#deps.env.now() - this.#deps.lostMs();
  }
}

/**
 * A follower is compared with what its leader has applied, and not with the commit index. In an overload, all replicas
 * stay behind the commit index.
 */
function hasCaughtUp({ serving, raft, rsm, trouble }: Replica, leaderApplied: Index | undefined): boolean {
  // All voters are damaged, and damaged voters answer no queries.
  if (trouble?.servesOn === true) return true;
  // A leader's first entry follows all entries that earlier leaders have committed.
  if (!serving || raft.leaderId === 0 || rsm.appliedTerm !== raft.term) return false;
  if (raft.role === "leader") return true;
  // A replica quiesces only when it has its leader's whole log, so it need not ask. An unchecked replica still waits for
  // the answer, so that its host is not ready before it knows whether to defer.
  if (raft.quiesced && rsm.applied >= raft.commit && rsm.isUnchecked !== true) return true;
  return leaderApplied !== undefined && rsm.applied >= leaderApplied;
}
