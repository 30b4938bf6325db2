/**
 * Monitors hosts on behalf of quiesced shards, which have no heartbeats and no timers of their own, and wakes these
 * shards when a host may have failed. For each other host it keeps *rows*: one record per quiesced shard that the two
 * hosts share (quiesced-shards.ts).
 *
 * Invariants:
 * - A leader quiesces only if one of two things holds for every member. Either the member's host is alive and sends
 *   pulses (periodic liveness messages, see `QuiescenceHostWatch`), or both the member and its host are silent.
 * - A quiesced follower is in the rows kept for its leader's host, or is being woken.
 * - Rows change only in `track`, which runs after every turn (turn.ts) and every heartbeat.
 */
import { copyAndAppend, EMPTY_LIST } from "../../../shared/collections/lazy-list.js";
import { LIMITS } from "../../../shared/limits.js";
import { type HostPulse, QUIESCENT_DIGEST_GROUP_COUNT, type QuiescentShardRow } from "../../../shared/raft/pulse.js";
import type { HostId, ReplicaId, Target, TimeMs } from "../../../shared/types/ids.js";
import { type Membership, memberAddressOf, membersOf } from "../../../shared/types/membership.js";
import type { MemberHostLiveness, PeerStatus, RaftStatus } from "../../raft/types.js";
import type { Hello, Transport } from "../../transport/port.js";
import {
  EMPTY_MEMBERSHIP,
  type HostFailure,
  type MemberTarget,
  type QuiescedPeriod,
  type WatchedHost,
  WatchedHostTable,
  type WatchedReplica,
} from "./host-table.js";
import { quiescentDigestGroupOf } from "./quiesced-shards.js";

const PULSES_PER_TIMEOUT = 5;
const NO_SUMS = new Uint32Array(2 * QUIESCENT_DIGEST_GROUP_COUNT);
/**
 * The answer to a pulse (a periodic liveness message between hosts) that is sent if this host does not itself send
 * pulses to the sender. It says that this host is alive, and knows of no quiesced shard that the two hosts share.
 */
const UNWATCHED: HostPulse = { kind: "stale", rows: [] };

interface Wake {
  readonly replica: WatchedReplica;
  /** True if the host of the replica's leader has failed. */
  readonly gone: boolean;
}

/**
 * Wakes quiesced shards when something happens to a host that has one of their members.
 *
 * Hosts that share shards send each other a pulse every fifth of an election timeout. A pulse is a sign of life, and
 * carries a digest (hashes) of the quiesced shards that the sender leads and that have a member on the receiver. The
 * following events wake quiesced shards:
 * - silence: nothing arrived from a host for an election timeout. Shards led by that host hold an election; shards led
 *   here send heartbeats.
 * - restart: a host has a new incarnation, or another host has taken its place. The shards wake as after silence, but
 *   without waiting for the election timeout.
 * - difference: the digest does not match the receiver's quiesced shards. The two hosts exchange the records of the
 *   shards that differ, and only those shards wake.
 * - return: a host is back. The shards on this host that quiesced while it was away wake.
 *
 * A host may send no pulses because its member of a shard has yet to start, or does not know the other members yet.
 * Such a host still answers the pulses that it receives (`UNWATCHED`), and the answer wakes the shard. Otherwise nobody
 * would notice that member.
 *
 * A pulse costs the same for any number of shards, and an idle shard costs nothing. Wake-ups are queued, and each turn
 * of the engine handles a limited number of them.
 */
export class QuiescenceHostWatch {
  readonly #transport: Pick<Transport, "pulse" | "hostAt">;
  readonly #table: WatchedHostTable;
  readonly #onFailed: (target: Target, evidence: HostFailure) => void;
  readonly #received: { readonly host: WatchedHost; readonly pulse: HostPulse }[] = [];
  /**
   * Hosts that sent a digest of their quiesced shards, although this host knows of no shard that it shares with them.
   */
  readonly #strangers = new Set<HostId>();
  #wakes: Wake[] = [];
  #sequence = 0;
  #pulsedMs: TimeMs = Number.NEGATIVE_INFINITY;
  /** The shortest election timeout of all replicas that ever ran here with quiescence allowed. */
  #shortestTimeoutMs = Number.POSITIVE_INFINITY;
  /** The longest election timeout of all replicas that ever ran here. */
  #longestTimeoutMs = 0;
  #quiescedCount = 0;
  #answered = false;
  /**
   * End of the last stall of this process. Silence counts only from then on, because nothing could be received before.
   */
  #stalledMs: TimeMs = Number.NEGATIVE_INFINITY;

  /** `onFailed` is called for each target of a host that has ended or fallen silent. */
  constructor(
    transport: Pick<Transport, "pulse" | "hostAt">,
    onFailed: (target: Target, evidence: HostFailure) => void,
  ) {
    this.#onFailed = onFailed;
    this.#transport = transport;
    this.#table = new WatchedHostTable(
      (target) => transport.hostAt(target),
      (host) => this.#wakeAll(host),
      (host) => this.#wakeLeft(host),
    );
  }

  /** Number of quiesced replicas on this host. */
  get quiescedCount(): number {
    return this.#quiescedCount;
  }

  /** End of the last stall of this process. */
  get stalledMs(): TimeMs {
    return this.#stalledMs;
  }

  /** True if received liveness messages (pulses) or queued wake-ups are waiting for the engine's next turn. */
  get pending(): boolean {
    return this.#received.length > 0 || this.#strangers.size > 0 || this.#wakes.length > 0;
  }

  // Replicas.

  /**
   * Records the replica's current members, and whether it is quiesced. Must be called each time that the engine has
   * processed the replica, and when the replica ends.
   */
  track(replica: WatchedReplica): void {
    const { watched, serving } = replica;
    const membership = serving ? replica.raft.membership : EMPTY_MEMBERSHIP;
    if (membership !== watched.membership || replica.config.quiesce !== watched.wants) this.#link(replica, membership);
    const isQuiesced = serving && replica.raft.quiesced;
    if (isQuiesced && watched.quiescence === undefined) this.#settle(replica);
    else if (!isQuiesced && watched.quiescence !== undefined) this.#unsettle(replica);
  }

  /** Quiesces the shard of this leader if possible. Returns whether it did. */
  tryQuiesce(replica: WatchedReplica, nowMs: TimeMs): boolean {
    let notified: readonly ReplicaId[] = EMPTY_LIST;
    const hostOf = (id: ReplicaId): MemberHostLiveness => {
      const host = this.#hostOf(replica, id);
      if (host === undefined || nowMs - Math.max(host.heardMs, this.#stalledMs) >= replica.electionTimeoutMs) {
        return "silent";
      }
      if (!host.pulsing) return "heard";
      notified = copyAndAppend(notified, id);
      return "watching";
    };
    if (!replica.raft.quiesce(nowMs, hostOf)) return false;
    replica.watched.notified = notified;
    return true;
  }

  /**
   * Updates a quiesced replica's record of the last contact with its peers. Such a replica exchanges no heartbeats, so
   * that record is outdated, and the last contact with the peers' hosts is used instead. Call this before any input
   * that may wake the replica.
   *
   * For a follower, the contact with its leader is the last time at which the leader's host confirmed that the shard is
   * still quiesced. The leader's host confirms this with a pulse whose digest matches this host's records (see
   * `QuiescenceHostWatch`).
   */
  inform(replica: WatchedReplica): void {
    const { raft, watched, shardId } = replica;
    if (!raft.quiesced) return;
    if (raft.role !== "leader") {
      const [host] = watched.quiescence?.hosts ?? [];
      if (host !== undefined) raft.heardAtRest(raft.leaderId, host.rightMs[quiescentDigestGroupOf(shardId)] ?? 0);
      return;
    }
    for (const id of watched.notified) {
      const host = this.#hostOf(replica, id);
      if (host !== undefined) raft.heardAtRest(id, host.heardMs);
    }
  }

  /**
   * Returns the status of the Raft core. A quiesced leader exchanges no heartbeats, so each peer's contact time is then
   * taken from the last contact with that peer's host.
   */
  statusOf(replica: WatchedReplica): RaftStatus {
    const status = replica.raft.status();
    if (!status.quiesced) return status;
    return { ...status, peers: status.peers.map((peer) => this.#quiescedPeer(replica, peer)) };
  }

  #quiescedPeer(replica: WatchedReplica, peer: PeerStatus): PeerStatus {
    const { watched } = replica;
    const host = watched.notified.includes(peer.replicaId) ? this.#hostOf(replica, peer.replicaId) : undefined;
    if (watched.quiescence === undefined || host === undefined) return { ...peer, active: false };
    return { ...peer, lastContactMs: Math.max(peer.lastContactMs, host.heardMs), active: !host.silent };
  }

  #link(replica: WatchedReplica, membership: Membership): void {
    const { watched, electionTimeoutMs, replicaId } = replica;
    const wants = replica.config.quiesce;
    if (wants) this.#shortestTimeoutMs = Math.min(this.#shortestTimeoutMs, electionTimeoutMs);
    this.#longestTimeoutMs = Math.max(this.#longestTimeoutMs, electionTimeoutMs);
    for (const target of targetsOf(membership, replicaId)) this.#table.count(target, 1, wants);
    for (const target of targetsOf(watched.membership, replicaId)) this.#table.count(target, -1, watched.wants);
    watched.membership = membership;
    watched.wants = wants;
  }

  #settle(replica: WatchedReplica): void {
    const { raft, watched, shardId, replicaId } = replica;
    const { term, leaderId } = raft;
    const period: QuiescedPeriod = { hosts: EMPTY_LIST, links: EMPTY_LIST, seenMs: undefined };
    this.#quiescedCount += 1;
    watched.quiescence = period;
    if (raft.role !== "leader") {
      const host = this.#hostOf(replica, leaderId);
      // If the leader's host cannot be monitored, wake the replica immediately.
      if (host === undefined || host.silent) this.#wake(replica, host !== undefined);
      if (host === undefined) return;
      host.followed.add({ shardId, term, leaderId, memberId: replicaId }, replica, 0);
      period.hosts = copyAndAppend(period.hosts, host);
      return;
    }
    for (const [memberId] of membersOf(watched.membership)) {
      const link = memberId === replicaId ? undefined : this.#linkOf(replica, memberId);
      if (link === undefined) continue;
      const host = watched.notified.includes(memberId) ? this.#table.bind(link) : undefined;
      if (host === undefined) {
        link.left.add(replica);
        period.links = copyAndAppend(period.links, link);
      } else {
        host.led.add({ shardId, term, leaderId, memberId }, replica, this.#sequence + 1);
        period.hosts = copyAndAppend(period.hosts, host);
      }
    }
  }

  #unsettle(replica: WatchedReplica): void {
    const { watched, shardId } = replica;
    for (const host of watched.quiescence?.hosts ?? []) {
      host.led.delete(shardId);
      host.followed.delete(shardId);
    }
    for (const link of watched.quiescence?.links ?? []) link.left.delete(replica);
    watched.quiescence = undefined;
    this.#quiescedCount -= 1;
  }

  #linkOf(replica: WatchedReplica, id: ReplicaId): MemberTarget | undefined {
    const target = memberAddressOf(replica.raft.membership, id);
    return target === undefined ? undefined : this.#table.link(target);
  }

  #hostOf(replica: WatchedReplica, id: ReplicaId): WatchedHost | undefined {
    const link = this.#linkOf(replica, id);
    return link === undefined ? undefined : this.#table.bind(link);
  }

  // Hosts.

  /** Records contact with another host. Called when a frame or a handshake arrives from it. */
  heard(from: Hello, nowMs: TimeMs): void {
    this.#table.heard(from, nowMs);
  }

  /** Time of the last contact with the host of this member; -Infinity if there was none. */
  heardMs(target: Target): TimeMs {
    return this.#hostAt(target)?.heardMs ?? Number.NEGATIVE_INFINITY;
  }

  /** Records that the process at `target` seems to have ended. */
  ended(target: Target): void {
    const host = this.#hostAt(target);
    if (host === undefined) return;
    host.ended = true;
    for (const link of host.links) this.#onFailed(link.target, "ended");
  }

  /** The evidence that the host at `target` has failed. Undefined if there is none, or the host was heard from since. */
  failureOf(target: Target): HostFailure | undefined {
    const host = this.#hostAt(target);
    if (host?.ended === true) return "ended";
    return host?.silent === true ? "silent" : undefined;
  }

  #hostAt(target: Target): WatchedHost | undefined {
    const link = this.#table.link(target);
    return link === undefined ? undefined : this.#table.bind(link);
  }

  isConnected(target: Target): boolean {
    return this.#transport.hostAt(target) !== undefined;
  }

  /** Targets of members whose hosts were restarted after `sinceMs`. */
  restartedSince(sinceMs: TimeMs): Set<Target> {
    const links = [...this.#table.links()].filter((link) => (this.#table.bind(link)?.restartedMs ?? sinceMs) > sinceMs);
    return new Set(links.map(({ target }) => target));
  }

  /**
   * Queues a pulse (a liveness message) from another host. It is evaluated only after the engine has handled the
   * messages that arrived before it.
   */
  pulse(from: Hello, pulse: HostPulse, nowMs: TimeMs): void {
    const host = this.#table.heard(from, nowMs);
    if (host !== undefined) this.#received.push({ host, pulse });
    else if (pulse.kind === "digest" && !this.#table.knows(from.hostId)) this.#strangers.add(from.hostId);
  }

  /**
   * Sends pulses (liveness messages) to the other hosts, and wakes the shards of hosts that have fallen silent. After a
   * stall of this process no host counts as silent. Returns true if the transport must be flushed.
   */
  tick(nowMs: TimeMs, stalled: boolean): boolean {
    const intervalMs = this.#shortestTimeoutMs / PULSES_PER_TIMEOUT;
    // If no replica may quiesce, there are no pulses, but the heartbeats of a leader still show that its host runs.
    const silenceMs = this.#longestTimeoutMs + Math.min(intervalMs, this.#longestTimeoutMs / PULSES_PER_TIMEOUT);
    if (stalled) this.#stalledMs = nowMs;
    for (const host of this.#table.hosts()) {
      const sinceMs = Math.max(host.heardMs, this.#stalledMs);
      if (host.silent || nowMs - sinceMs <= silenceMs) continue;
      host.silent = true;
      for (const link of host.links) this.#onFailed(link.target, "silent");
      this.#wakeAll(host);
    }
    if (nowMs - this.#pulsedMs < intervalMs) return false;
    this.#pulsedMs = nowMs;
    this.#sequence += 1;
    let sent = false;
    for (const link of this.#table.links()) {
      const host = this.#table.bind(link);
      if (link.wanting === 0 || host?.notified === this.#sequence) continue;
      if (host !== undefined) host.notified = this.#sequence;
      const { count, sums } = host?.led ?? { count: 0, sums: NO_SUMS };
      const digest = { kind: "digest", sequence: this.#sequence, count, sums: sums.slice() } as const;
      this.#transport.pulse(link.target, digest);
      sent = true;
    }
    return sent;
  }

  /**
   * Wakes all quiesced shards that this host shares with `host`, for example because `host` is silent, was restarted
   * or was replaced.
   */
  #wakeAll(host: WatchedHost): void {
    for (const replica of host.followed.owners()) this.#wake(replica, true);
    for (const replica of host.led.owners()) this.#wake(replica, false);
  }

  /**
   * Wakes the shards that quiesced while `host` was silent: their member on that host may lack entries, or may have
   * lost its data.
   */
  #wakeLeft(host: WatchedHost): void {
    for (const link of host.links) for (const replica of link.left) this.#wake(replica, false);
  }

  #wake(replica: WatchedReplica, gone: boolean): void {
    if (replica.watched.waking) return;
    replica.watched.waking = true;
    this.#wakes.push({ replica, gone });
  }

  // Turns.

  /** Wakes a limited number of the replicas that are queued to be woken. Called before each turn of the engine. */
  wakeSome(nowMs: TimeMs): void {
    if (this.#wakes.length === 0) return;
    for (const { replica, gone } of this.#wakes.splice(0, LIMITS.restWakesPerTurnMax)) {
      replica.watched.waking = false;
      if (!replica.serving || !replica.raft.quiesced) continue;
      if (gone) replica.raft.leaderGone(nowMs);
      else {
        this.inform(replica);
        replica.raft.wake(nowMs);
      }
      replica.ready();
    }
  }

  /**
   * Evaluates the liveness messages (pulses) that have arrived from other hosts. Called after each turn of the engine,
   * when the records of quiesced shards are up to date. Returns true if the transport must be flushed.
   */
  settlePulses(nowMs: TimeMs): boolean {
    // Return early, because most calls have no pulses and clearing a Set allocates a new table.
    if (this.#received.length === 0 && this.#strangers.size === 0) return false;
    this.#answered = false;
    for (const hostId of this.#strangers) this.#send(hostId, UNWATCHED);
    this.#strangers.clear();
    for (const { host, pulse } of this.#received.splice(0)) {
      this.#wakeLeft(host);
      if (pulse.kind === "digest") this.#onDigest(host, pulse.sequence, pulse.sums, nowMs);
      else if (pulse.kind === "held") this.#onHeld(host, pulse);
      else if (pulse.kind === "stale") this.#onStale(host, pulse.rows);
    }
    return this.#answered;
  }

  #onDigest(host: WatchedHost, sequence: number, sums: Uint32Array, nowMs: TimeMs): void {
    host.pulsing = true;
    if (!host.wanted) this.#answer(host, UNWATCHED);
    const groups = host.followed.differs(sums);
    for (let group = 0; group < QUIESCENT_DIGEST_GROUP_COUNT; group++)
      if ((groups & (1 << group)) === 0) host.rightMs[group] = nowMs;
    if (groups !== 0) this.#answer(host, { kind: "held", sequence, groups, rows: host.followed.rowsIn(groups) });
  }

  #onHeld(host: WatchedHost, { rows, groups, sequence }: Extract<HostPulse, { readonly kind: "held" }>): void {
    for (const replica of host.led.missingFrom(rows, groups, sequence)) this.#wake(replica, false);
    const stale = rows.filter((row) => host.led.ownerOf(row) === undefined);
    if (stale.length > 0) this.#answer(host, { kind: "stale", rows: stale });
  }

  #onStale(host: WatchedHost, rows: readonly QuiescentShardRow[]): void {
    for (const row of rows) {
      const replica = host.followed.ownerOf(row);
      if (replica !== undefined) this.#wake(replica, false);
    }
    if (rows.length > 0) return;
    host.pulsing = false;
    this.#wakeAll(host);
  }

  #answer(host: WatchedHost, pulse: HostPulse): void {
    const [link] = host.links;
    if (link !== undefined) this.#send(link.target, pulse);
  }

  #send(target: Target, pulse: HostPulse): void {
    this.#transport.pulse(target, pulse);
    this.#answered = true;
  }
}

function targetsOf(membership: Membership, self: ReplicaId): Set<Target> {
  const targets = new Set<Target>();
  for (const [id, target] of membersOf(membership)) if (id !== self) targets.add(target);
  return targets;
}
