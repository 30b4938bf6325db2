/**
 * Explains why a shard has no leader: which votes are missing, or that the members use an outdated address of this
 * host. The Raft core knows which members answer its campaigns, and the host knows which hosts are silent. The result
 * is only diagnostic: it appears in the `waiting` field of reports, in errors, in the log and in a metric, and no
 * decision depends on it.
 */
import type { Gauge, Logger, Metrics } from "../../../shared/env/env.js";
import {
  type HostId,
  MASTER_SHARD_ID,
  type ReplicaId,
  type ShardId,
  type Target,
  type TimeMs,
} from "../../../shared/types/ids.js";
import { memberAddressOf } from "../../../shared/types/membership.js";
import { countVotes, quorumSize, totalVotes } from "../../../shared/types/quorum.js";
import { explainWhyCannotLeadOrFollow } from "../../raft/index.js";
import type { LeaderlessStatus, RaftStatus } from "../../raft/types.js";

/** A missing leader or a silent member is reported only after this many election timeouts. */
const GRACE_TIMEOUTS = 3;
/** A shard without a leader is counted and logged after `LONG_MS`, and then logged every `REPEAT_MS`. */
const LONG_MS = 5_000;
const REPEAT_MS = 600_000;
const POLL_MS = 1_000;
/**
 * Maximum number of shards that one check names in the log. When one host is lost, thousands of shards can lose their
 * quorum.
 */
const LINES_MAX = 10;
/**
 * The duration of a silence is expressed in the largest unit that fits, and rounded down to one of these numbers. For
 * example, 7 minutes become "5 min".
 */
const STEPS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 1_000, 3_000];
const UNITS = [
  [86_400_000, "days"],
  [3_600_000, "h"],
  [60_000, "min"],
  [1_000, "s"],
] as const;

/**
 * What `LeaderlessShards` needs from its host: addresses, connections, and when each other host was last heard.
 */
export interface LeaderlessShardsDeps {
  readonly env: { readonly now: () => TimeMs; readonly logger: Logger; readonly metrics: Metrics };
  readonly hostId: HostId;
  readonly addressOf: (target: Target) => string | undefined;
  readonly transport: { hostAt(target: Target): HostId | undefined };
  readonly hosts: { heardMs(target: Target): TimeMs };
}

interface Moment {
  readonly nowMs: TimeMs;
  readonly graceMs: TimeMs;
}

/** The part of a replica that the search for leaderless shards needs. */
export interface LeaderlessShardMonitorReplica {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly working: boolean;
  /** Why the replica may not take part in Raft yet (identity-check.ts); empty if it may. */
  readonly hold: string;
  readonly electionTimeoutMs: number;
  readonly raft: { readonly leaderId: ReplicaId };
  status(): RaftStatus;
}

/** Explains why a replica has no leader, and counts and logs the shards that stay without one. */
export class LeaderlessShards {
  readonly #deps: LeaderlessShardsDeps;
  /** Time at which each shard was last logged. */
  readonly #loggedMs = new Map<ShardId, TimeMs>();
  readonly #gauge: Gauge;
  #polledMs: TimeMs = Number.NEGATIVE_INFINITY;

  constructor(deps: LeaderlessShardsDeps) {
    this.#deps = deps;
    const help = `Running replicas that have had no leader for ${LONG_MS / 1000} seconds, excluding shard 0`;
    this.#gauge = deps.env.metrics.gauge("drumline_replicas_leaderless", help);
    this.#gauge.set(0);
  }

  /** Explains in one sentence why the replica has no leader. Empty if it has a leader, or lost it only a moment ago. */
  why(replica: LeaderlessShardMonitorReplica): string {
    const status = replica.status();
    const { leaderless } = status;
    const reason = explainWhyCannotLeadOrFollow(status);
    if (reason !== "" || leaderless === undefined) return reason;
    const graceMs = GRACE_TIMEOUTS * replica.electionTimeoutMs;
    const nowMs = this.#deps.env.now();
    if (nowMs - leaderless.sinceMs < graceMs) return "";
    return this.#text(status, leaderless, { nowMs, graceMs });
  }

  /**
   * Counts and logs shards that stay without a leader. The scan is skipped if all replicas are quiesced (idle, without
   * heartbeats), because a quiesced replica has a leader.
   */
  tick(nowMs: TimeMs, replicas: Iterable<LeaderlessShardMonitorReplica>, allQuiesced = false): void {
    if (nowMs - this.#polledMs < POLL_MS) return;
    this.#polledMs = nowMs;
    if (allQuiesced) {
      this.#loggedMs.clear();
      this.#gauge.set(0);
      return;
    }
    let lines = 0;
    let more = 0;
    let count = 0;
    for (const replica of replicas) {
      const { shardId, replicaId, raft } = replica;
      const isLong = raft.leaderId === 0 && replica.working && leaderlessMs(replica, nowMs) >= LONG_MS;
      // The masters' own shard is not counted: application shards keep serving while it has no leader.
      if (isLong && shardId !== MASTER_SHARD_ID) count += 1;
      if (!isLong || replica.hold !== "") {
        if (this.#loggedMs.size > 0) this.#loggedMs.delete(shardId);
        continue;
      }
      if (nowMs - (this.#loggedMs.get(shardId) ?? Number.NEGATIVE_INFINITY) < REPEAT_MS) continue;
      const waiting = this.why(replica);
      if (waiting === "") continue;
      this.#loggedMs.set(shardId, nowMs);
      lines += 1;
      if (lines > LINES_MAX) more += 1;
      else this.#deps.env.logger.warn({ shardId, replicaId, waiting }, "a shard has no leader");
    }
    this.#gauge.set(count);
    if (more > 0) this.#deps.env.logger.warn({ shards: more }, "more shards have no leader");
  }

  #text(status: RaftStatus, { sinceMs, answeredMs }: LeaderlessStatus, { nowMs, graceMs }: Moment): string {
    const { membership, replicaId } = status;
    const own = memberAddressOf(membership, replicaId);
    if (own === undefined) return "waits for the shard's leader: this replica is not yet in the membership it knows";
    const { voters, witnesses } = membership;
    const moved = answeredMs.size === 0 ? this.#movedText(own) : "";
    // A missing answer to a vote request means something only if this replica is a voter and the members can reach it.
    // Otherwise judge each member by whether its host responds.
    const isAnswered = voters.has(replicaId) && moved === "";
    const missing = new Map<ReplicaId, string>();
    for (const [id, target] of [...voters, ...witnesses]) {
      if (id === replicaId) continue;
      const atMs = answeredMs.get(id) ?? Number.NEGATIVE_INFINITY;
      const hostMs = this.#deps.hosts.heardMs(target);
      const isHostHeard = nowMs - hostMs < graceMs || this.#deps.transport.hostAt(target) !== undefined;
      if (isAnswered ? nowMs - atMs < graceMs : isHostHeard) continue;
      const silentMs = nowMs - Math.max(atMs, hostMs, sinceMs);
      const how = isHostHeard ? "silent though its host answers" : `silent for ${silenceText(silentMs)}`;
      const address = this.#deps.addressOf(target) ?? `host ${target}, address not known`;
      missing.set(id, `replica ${id} at ${address}, ${how}`);
    }
    const count = totalVotes(membership);
    const heard = countVotes(membership, (id) => !missing.has(id));
    const quorum = quorumSize(membership);
    if (heard >= quorum) return moved === "" ? `${heard} of ${count} voters answer, and none is elected yet` : moved;
    const wait = voters.has(replicaId) ? "waits for votes" : "waits for a leader, who needs votes";
    const votes = `${wait} of ${[...missing.values()].join("; ")} (voters: ${count}, heard: ${heard}, needed: ${quorum})`;
    return moved === "" ? votes : `${moved}; ${votes}`;
  }

  /** Describes the problem if the membership lists this replica at an outdated address. Otherwise returns "". */
  #movedText(own: Target): string {
    const { hostId, addressOf } = this.#deps;
    const address = addressOf(hostId);
    if (own === hostId || address === undefined || addressOf(own) === address) return "";
    return `the membership lists this replica at ${own}, but the host listens on ${address}`;
  }
}

/** Formats how long a member has been silent, rounded down so that the report stays the same for a while. */
function silenceText(ms: TimeMs): string {
  const [unitMs, unit] = UNITS.find(([unitMs]) => ms >= unitMs) ?? [1_000, "s"];
  const count = STEPS.findLast((step) => step * unitMs <= ms);
  return count === undefined ? "less than 1 s" : `${count} ${unit}`;
}

function leaderlessMs(replica: LeaderlessShardMonitorReplica, nowMs: TimeMs): number {
  return nowMs - (replica.status().leaderless?.sinceMs ?? nowMs);
}
