/**
 * Moves leaderships away from a host with a slow disk, as soon as an append takes longer than half an election timeout.
 * Runs on the host's tick; while the log is fast, it costs nothing, however many replicas there are.
 */
import type { Logger } from "../../../shared/env/env.js";
import type { ShardId, Target, TimeMs } from "../../../shared/types/ids.js";
import { memberAddressOf } from "../../../shared/types/membership.js";
import type { RaftCore } from "../../raft/types.js";
import { hasQuorumWithoutLeader, pickLeadershipTransferTarget } from "../requests/leader-transfer.js";

/** An append counts as hanging when its age exceeds this multiple of `#slowAfterMs`. */
const HANG_FACTOR = 20;
/**
 * During the first slow append, at most this many leaderships are transferred, as a trial to see whether another host's
 * disk is really faster. The remaining leaderships follow during the same append only if the trial confirms a faster
 * disk, or if the append hangs.
 */
const FIRST_TRIALS = 16;

/**
 * While commands are held back before they enter the log, appends stay short even on a slow disk. The disk is then
 * compared with the peers' disks instead. A peer is ahead if more than the fraction `share` of the entries that are
 * pending here are already durable on that peer. The disk counts as slow once a peer has been ahead at every tick for
 * `afterMs`. Each check visits all replicas, so if no peer is ahead, the next check waits for `pauseMs`.
 */
const BACKLOG = { share: 3 / 4, afterMs: 1_000, pauseMs: 1_000 };

/** What `SlowDiskMonitor` needs from its host. */
export interface SlowDiskMonitorDeps {
  readonly rttMs: number;
  readonly logger: Logger;
  /** Returns how long the log's in-flight append has been waiting, or 0 if no append is in flight. */
  readonly appendAgeMs: () => number;
  /**
   * True while commands are held back before they enter the log. That keeps appends short, however slow the disk is.
   */
  readonly isHoldingBack?: () => boolean;
}

/** The part of a replica that `SlowDiskMonitor` needs. */
export interface SlowDiskMonitorReplica {
  readonly shardId: ShardId;
  readonly working: boolean;
  readonly config: { readonly electionTicks: number };
  readonly raft: Pick<RaftCore, "role" | "leaderId" | "status" | "transferLeadership" | "stepDown">;
}

/**
 * Detects that this host's log disk is slow, and transfers its leaderships to other hosts. The disk is slow if an
 * append takes longer than `#slowAfterMs`. If a transfer does not succeed within an election timeout, the leader steps
 * down.
 *
 * The target of a transfer must be a host with a faster disk. The hosts are compared when the append has run for half
 * of `#slowAfterMs`. A host is faster if it has by then acknowledged most of the entries that are not yet durable here.
 *
 * This comparison can mislead: on a shared disk, a peer may have finished its write just before the disk stalled for
 * all hosts. So only a few leaderships move at first. The remaining leaderships follow if one of these shards elects a
 * leader while the append is still pending here. Votes must be durable, so such an election proves that the other disks
 * work.
 *
 * A leader stays on the slow disk in two cases:
 * - No host is known to be faster, as when all disks are equally slow. The leader's heartbeats need no disk, so it can
 *   keep leading, and a transfer would only cost an election.
 * - The other members are not a quorum, as with two voters. Every commit needs the slow disk then, and so does the vote
 *   for a successor. With a transfer, the shard would only lose its leader.
 */
export class SlowDiskMonitor {
  readonly #deps: SlowDiskMonitorDeps;
  /** For each shard, when the transfer of its leadership began. */
  readonly #since = new Map<ShardId, TimeMs>();
  /** Tolerated age of an append: half of the shortest election timeout of all replicas. */
  #slowAfterMs = Number.POSITIVE_INFINITY;
  #checkedMs: TimeMs = 0;
  /**
   * How long the current append has been running. Each check adds at most one tick (`rttMs`), even if more time has
   * passed. The reason is that a busy event loop learns late that a write has finished, and the disk must not be blamed
   * for that delay. An example is a cold start with thousands of shards.
   */
  #waitedMs = 0;
  /** The replicas that began a leadership transfer during the current append. */
  readonly #trials = new Set<SlowDiskMonitorReplica>();
  /**
   * How many leaderships may move on trial during one slow append. It doubles after each append that reaches this
   * limit, so that a disk that stays slow soon loses all its leaders.
   */
  #trialsMax = FIRST_TRIALS;
  #lastTrialMs: TimeMs = 0;
  /**
   * The hosts whose disks were ahead of this host's when the current append had run for half of `#slowAfterMs`.
   * Undefined until that has been checked.
   */
  #faster: ReadonlySet<Target> | undefined;

  /**
   * The hosts whose disks have been far ahead of this host's disk at every tick since `sinceMs`, while commands waited
   * for the log.
   */
  #outrun: { readonly sinceMs: TimeMs; readonly hosts: ReadonlySet<Target> } | undefined;
  #nextBacklogCheckMs: TimeMs = 0;

  constructor(deps: SlowDiskMonitorDeps) {
    this.#deps = deps;
  }

  /**
   * Adapts the tolerated append time to the replica's election timeout. Must be called for every replica that starts.
   */
  expect(replica: SlowDiskMonitorReplica): void {
    this.#slowAfterMs = Math.min(this.#slowAfterMs, this.#electionTimeoutMs(replica) / 2);
  }

  /**
   * Starts the leadership transfers that are necessary. Returns the affected replicas. Their Raft cores now have
   * output, which the caller must process.
   */
  check<R extends SlowDiskMonitorReplica>(given: Iterable<R>, nowMs: TimeMs): R[] {
    const isHoldingBack = this.#deps.isHoldingBack?.() === true;
    const isBacklogged = isHoldingBack && nowMs >= this.#nextBacklogCheckMs;
    const replicas = isBacklogged ? [...given] : given;
    if (!isBacklogged) this.#outrun = undefined;
    // Under overload all disks are busy with long appends that end at different moments, so some peer is always ahead
    // for a while. While commands are held back, only two things therefore count as signs of a slow disk: a peer that
    // stays ahead (`#backlogAgeMs`), or an append that hangs.
    const appendMs = this.#deps.appendAgeMs();
    const isAppendTelling = !isHoldingBack || appendMs > HANG_FACTOR * this.#slowAfterMs;
    const ageMs = Math.max(isAppendTelling ? appendMs : 0, isBacklogged ? this.#backlogAgeMs(replicas, nowMs) : 0);
    if (ageMs === 0 || ageMs < nowMs - this.#checkedMs) this.#beginAppend(nowMs);
    this.#checkedMs = nowMs;
    this.#waitedMs = Math.min(ageMs, this.#waitedMs + this.#deps.rttMs);
    if (this.#waitedMs <= this.#slowAfterMs / 2) {
      this.#since.clear();
      return [];
    }
    const all = [...replicas];
    // Decide which hosts are faster. Normally this is done once, when the append has run for half of `#slowAfterMs`. If
    // this process was stalled and missed that moment, no host counts as faster. Once the append hangs, the decision is
    // repeated at every check, and a host counts as faster if it is ahead by any amount.
    const hangs = ageMs > HANG_FACTOR * this.#slowAfterMs;
    if (hangs) this.#faster = hostsAhead(all, 0);
    else this.#faster ??= ageMs <= this.#slowAfterMs ? hostsAhead(all, 1 / 2) : new Set();
    if (this.#waitedMs <= this.#slowAfterMs) return [];
    const isConfirmed = hangs || [...this.#trials].some(({ raft }) => raft.role !== "leader" && raft.leaderId !== 0);
    return all.filter((replica) => {
      const mayMove = isConfirmed || this.#trials.size < this.#trialsMax || this.#trials.has(replica);
      if (!mayMove || !this.#isConcerned(replica, this.#waitedMs, nowMs)) return false;
      this.#trials.add(replica);
      this.#lastTrialMs = nowMs;
      return true;
    });
  }

  /**
   * Returns a substitute for the age of an append. It is needed while commands are held back before they enter the log,
   * because the real appends are then too short to reveal a slow disk.
   *
   * The substitute is the time for which some peer's disk has stayed far ahead of this disk, minus the grace period
   * `BACKLOG.afterMs`. The caller treats it like the age of one long append.
   */
  #backlogAgeMs(replicas: Iterable<SlowDiskMonitorReplica>, nowMs: TimeMs): number {
    const { sinceMs = nowMs, hosts: before } = this.#outrun ?? {};
    const hosts = new Set([...hostsAhead(replicas, BACKLOG.share)].filter((host) => before?.has(host) ?? true));
    this.#outrun = hosts.size > 0 ? { sinceMs, hosts } : undefined;
    if (hosts.size > 0) return nowMs - sinceMs - BACKLOG.afterMs;
    this.#nextBacklogCheckMs = nowMs + BACKLOG.pauseMs;
    return 0;
  }

  #beginAppend(nowMs: TimeMs): void {
    this.#faster = undefined;
    this.#waitedMs = 0;
    if (this.#trials.size >= this.#trialsMax) this.#trialsMax *= 2;
    if (nowMs - this.#lastTrialMs > HANG_FACTOR * this.#slowAfterMs) this.#trialsMax = FIRST_TRIALS;
    if (this.#trials.size > 0) this.#trials.clear();
  }

  #electionTimeoutMs(replica: SlowDiskMonitorReplica): number {
    return replica.config.electionTicks * this.#deps.rttMs;
  }

  #isConcerned(replica: SlowDiskMonitorReplica, ageMs: number, nowMs: TimeMs): boolean {
    const { shardId, raft } = replica;
    const electionTimeoutMs = this.#electionTimeoutMs(replica);
    const leads = replica.working && raft.role === "leader";
    if (!leads || ageMs <= electionTimeoutMs / 2) {
      this.#since.delete(shardId);
      return false;
    }
    const sinceMs = this.#since.get(shardId);
    if (sinceMs !== undefined && nowMs - sinceMs < electionTimeoutMs) return false;
    const status = raft.status();
    if (!hasQuorumWithoutLeader(status, status.durable)) {
      this.#since.delete(shardId);
      return false;
    }
    const among = this.#faster ?? new Set();
    const target = sinceMs === undefined ? pickLeadershipTransferTarget(status, { among }) : undefined;
    if (sinceMs === undefined && target === undefined) return false;
    const refusal = target === undefined ? "notLeader" : raft.transferLeadership(target, nowMs);
    if (refusal === undefined || refusal === "busy") {
      this.#since.set(shardId, nowMs);
      this.#deps.logger.warn({ shardId, target }, "the log is slow: leadership is handed over to a faster host");
    } else {
      this.#since.delete(shardId);
      this.#deps.logger.warn({ shardId }, "the log is slow: leadership given up");
      raft.stepDown(nowMs);
    }
    return true;
  }
}

/**
 * Returns the hosts whose disks are ahead of this host's. It considers the entries that this host's leaders have not
 * made durable yet. A host is ahead if it has made more than the fraction `share` of those entries durable. A small
 * lead proves nothing: a host with an equally slow disk is often ahead by a few entries, because its writes end at
 * other moments.
 */
function hostsAhead(replicas: Iterable<SlowDiskMonitorReplica>, share: number): Set<Target> {
  const leads = new Map<Target, number>();
  for (const { working, raft } of replicas) {
    if (!working || raft.role !== "leader") continue;
    const { peers, membership, durable, last } = raft.status();
    for (const { replicaId, match } of peers) {
      const target = memberAddressOf(membership, replicaId);
      const lead = Math.max(0, match - durable) - share * (last - durable);
      if (target !== undefined) leads.set(target, (leads.get(target) ?? 0) + lead);
    }
  }
  return new Set([...leads].flatMap(([target, lead]) => (lead > 0 ? target : [])));
}
