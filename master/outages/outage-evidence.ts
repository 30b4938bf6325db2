/**
 * Derives a shard's outages from the gaps that its members report, which are the periods in which a member had no
 * contact with a leader (nodehost/engine/leader-gaps.ts).
 *
 * Invariants:
 * - Silence is no evidence. An outage is proven only by members that report a gap, and only if the other members are no
 *   quorum. So a host that is frozen or cut off alone causes none, and neither does a failure of NATS.
 * - A gap counts against the votes that the shard had at its time. Gaps are reported for an hour, and one member of
 *   three must not prove an outage when a repair later leaves two voters for a moment.
 */
import type { NodeHostInfo } from "../../shared/types/host-report.js";
import type { HostId, ReplicaId, ShardId } from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";
import { isQuorum, toleratedLosses, totalVotes } from "../../shared/types/quorum.js";
import type { ReportView } from "../detect/index.js";

/** A report that was delayed makes its host seem younger. So the earliest start among this many reports counts. */
const STARTS_KEPT = 8;
/** The members of a shard notice the same failure within about this time of each other. */
const NOTICE_MS = 1_000;
const NEVER = Number.NEGATIVE_INFINITY;

/** All times in this file are on the master's monotonic clock. */
interface HostTimes {
  readonly incarnation: string;
  /** When the host started, according to each of its last reports. */
  readonly startsMs: number[];
  /** When it made its last report. */
  heardMs: number;
  /** Since when its reports have arrived without a break. */
  heardSinceMs: number;
  /** The last report of its previous start, and the gaps that were open then. Undefined if this master heard none. */
  readonly before: { readonly heardMs: number; readonly openSinceMs: ReadonlyMap<ShardId, number> } | undefined;
}

interface MemberGap {
  readonly replicaId: ReplicaId;
  /** The member's last known contact with a leader. For a restarted host, that is in its previous start, if ever. */
  readonly contactMs: number;
  /** From when the gap is certain: the contact, or the start of a restarted host. */
  readonly fromMs: number;
  /** Undefined while the gap is open. */
  readonly toMs: number | undefined;
  /** See `LeaderGap.votes`. */
  readonly votes: number | undefined;
  /** When the host last reported the gap. */
  readonly heardMs: number;
  readonly heardSinceMs: number;
  /** Only for a restarted host: the last report of its previous start. */
  readonly stoppedMs: number | undefined;
}

/** An outage that has ended. */
export interface ProvenOutage {
  /** The last time at which a member is known to have had a leader. Negative infinity if there is none. */
  readonly beganMs: number;
  readonly endedMs: number;
  /** True if the shard may have served for longer, on hosts that have been restarted since. */
  readonly isUpperBound: boolean;
}

/** Knows which shards have gaps, and converts the times of the hosts' gaps into those of this master. */
export class OutageEvidence {
  /** The shards with an ended gap that the leading master has not looked at yet. It removes them. */
  readonly unexamined = new Set<ShardId>();
  readonly #reports: ReportView;
  /** A running host reports at least once in this time. */
  readonly #heardWithinMs: number;
  readonly #hosts = new Map<HostId, HostTimes>();

  constructor(reports: ReportView, reportIntervalMs: number) {
    this.#reports = reports;
    this.#heardWithinMs = 2 * reportIntervalMs;
  }

  /** Must be called with every accepted report or delta, before the report store gets it. */
  onReport({ hostId, incarnation: { nonce }, uptimeMs = 0, clusterInfo }: NodeHostInfo, nowMs: number): void {
    let host = this.#hosts.get(hostId);
    if (host?.incarnation !== nonce) {
      const before = host && { heardMs: host.heardMs, openSinceMs: this.#openGapsOn(hostId, host) };
      host = { incarnation: nonce, startsMs: [], heardMs: nowMs, heardSinceMs: nowMs, before };
      this.#hosts.set(hostId, host);
    }
    if (host.startsMs.push(nowMs - uptimeMs) > STARTS_KEPT) host.startsMs.shift();
    if (nowMs - host.heardMs > this.#heardWithinMs) host.heardSinceMs = nowMs;
    host.heardMs = Math.min(...host.startsMs) + uptimeMs;
    for (const { shardId, leaderGaps } of clusterInfo) {
      if (leaderGaps?.[0]?.toMs !== undefined) this.unexamined.add(shardId);
    }
  }

  #openGapsOn(hostId: HostId, host: HostTimes): Map<ShardId, number> {
    const sinceMs = new Map<ShardId, number>();
    for (const { shardId, replicaId } of this.#reports.replicasOn(hostId)) {
      const last = this.#gapsOf(shardId, replicaId, hostId, host).at(-1);
      if (last !== undefined && last.toMs === undefined) sinceMs.set(shardId, last.contactMs);
    }
    return sinceMs;
  }

  #gapsOf(shardId: ShardId, replicaId: ReplicaId, hostId: HostId, host = this.#hosts.get(hostId)): MemberGap[] {
    const { leaderGaps: gaps, fault } = this.#reports.replicaOn(hostId, shardId, replicaId) ?? {};
    // A removed replica has no leader, but it is no member either, even if shard 0 has not recorded that yet.
    if (gaps === undefined || host === undefined || fault === "removed") return [];
    const { startsMs, heardMs, heardSinceMs, before } = host;
    const startMs = Math.min(...startsMs);
    return gaps.map((gap) => {
      const [fromMs, toMs] = [startMs + gap.fromMs, gap.toMs === undefined ? undefined : startMs + gap.toMs];
      const stoppedMs = gap.fromMs === 0 ? (before?.heardMs ?? NEVER) : undefined;
      const contactMs = stoppedMs === undefined ? fromMs : (before?.openSinceMs.get(shardId) ?? stoppedMs);
      return { replicaId, contactMs, fromMs, toMs, votes: gap.votes, heardMs, heardSinceMs, stoppedMs };
    });
  }

  /** Returns the outages that the members' gaps prove and that have ended, oldest first. */
  endedOutages(shardId: ShardId, membership: Membership): ProvenOutage[] {
    const members = [...membership.voters, ...membership.witnesses];
    const gaps = members.flatMap(([replicaId, hostId]) => this.#gapsOf(shardId, replicaId, hostId));
    const outages: ProvenOutage[] = [];
    for (const endedMs of gaps.flatMap(({ toMs }) => toMs ?? []).sort((a, b) => a - b)) {
      // An open gap counts only as far as its host's reports reach.
      const absent = gaps.filter(
        ({ fromMs, toMs, heardMs }) => fromMs < endedMs && endedMs <= (toMs ?? heardMs + this.#heardWithinMs),
      );
      if (!preventQuorum(membership, absent)) continue;
      const beganMs = Math.max(...absent.map(({ contactMs }) => contactMs));
      const last = outages.at(-1);
      // The members return one after the other, and the outage lasts until they are a quorum.
      if (last !== undefined && beganMs < last.endedMs) outages[outages.length - 1] = { ...last, endedMs };
      else outages.push({ beganMs, endedMs, isUpperBound: !this.#isBeginningKnown(membership, absent, beganMs) });
    }
    return outages;
  }

  /**
   * A restarted host does not know when it stopped. The beginning is still known if a member that kept running lost its
   * leader just when the restarted hosts fell silent. That member must have kept reporting. Otherwise NATS may have
   * failed at that moment, and the other hosts only later.
   */
  #isBeginningKnown(membership: Membership, absent: readonly MemberGap[], beganMs: number): boolean {
    const running = absent.filter(({ stoppedMs }) => stoppedMs === undefined);
    if (preventQuorum(membership, running)) return true;
    const heard = absent.filter(({ stoppedMs = beganMs }) => stoppedMs >= beganMs - this.#heardWithinMs);
    const hasNoticed = (gap: MemberGap): boolean => gap.fromMs >= beganMs - NOTICE_MS && gap.heardSinceMs <= beganMs;
    return running.some(hasNoticed) && preventQuorum(membership, heard);
  }

  /**
   * For a shard that is unavailable now: the last time at which a voter is known to have had a leader. Negative infinity
   * if this master knows of none. Witnesses do not count, because they do not notice the loss of a leader.
   */
  lastContactMs(shardId: ShardId, { voters }: Membership): number {
    const contacts = [...voters].map(([replicaId, hostId]) => {
      const host = this.#hosts.get(hostId);
      const last = this.#gapsOf(shardId, replicaId, hostId).at(-1);
      if (last !== undefined && last.toMs === undefined) return last.contactMs;
      const isRunning = this.#reports.replicaOn(hostId, shardId, replicaId)?.fault === "";
      return (isRunning ? host?.heardMs : host?.before?.heardMs) ?? NEVER;
    });
    return Math.max(...contacts);
  }
}

function preventQuorum(membership: Membership, absent: readonly MemberGap[]): boolean {
  const votes = absent.map((gap) => gap.votes ?? totalVotes(membership)).filter((count) => count > 0);
  if (votes.length <= toleratedLosses(Math.max(1, ...votes))) return false;
  // A replica that was away may have missed a change of the members, so the current members must agree.
  return !isQuorum(membership, (id) => !absent.some(({ replicaId }) => replicaId === id));
}
