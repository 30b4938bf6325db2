/**
 * Tracks the hosts that share shards with this host, and reports when one of them was restarted or replaced by another
 * host. Invariant: a host is remembered only as long as a member's target refers to it, so that unknown hosts cannot
 * fill the memory.
 */
import { EMPTY_LIST } from "../../../shared/collections/lazy-list.js";
import { QUIESCENT_DIGEST_GROUP_COUNT } from "../../../shared/raft/pulse.js";
import type { HostId, ReplicaId, Target, TimeMs } from "../../../shared/types/ids.js";
import { emptyMembership, type Membership } from "../../../shared/types/membership.js";
import type { ReplicaKey } from "../../logdb/port.js";
import type { RaftCore } from "../../raft/types.js";
import type { Hello } from "../../transport/port.js";
import { QuiescedShards } from "./quiesced-shards.js";

/** An empty membership, which `QuiescenceHostWatch` uses for a replica that does not take part in its shard. */
export const EMPTY_MEMBERSHIP = emptyMembership();

/**
 * The part of a replica that `QuiescenceHostWatch` needs to monitor hosts on the replica's behalf while the replica is
 * quiesced.
 */
export interface WatchedReplica extends ReplicaKey {
  readonly config: { readonly quiesce: boolean };
  readonly raft: RaftCore;
  readonly serving: boolean;
  readonly electionTimeoutMs: TimeMs;
  readonly watched: ReplicaQuiescenceState;
  /** Schedules the replica for the engine's next turn, its batched pass over replicas (engine/turn.ts). */
  ready(): void;
}

/** The evidence that a host has failed: the transport saw its process end, or nothing arrives from it. */
export type HostFailure = "ended" | "silent";

/** One period in which a replica is quiesced. */
export interface QuiescedPeriod {
  /** The hosts that list the replica in their `led` or `followed` set. It is removed from these sets when it wakes. */
  hosts: readonly WatchedHost[];
  /**
   * The targets (host ids or addresses) of the members that were silent when the shard quiesced. Each target lists the
   * replica in its `left` set, so that the replica is woken when that host returns. The replica is removed from these
   * sets when it wakes.
   */
  links: readonly MemberTarget[];
  /** Time at which replica-packer.ts first saw the replica quiesced. */
  seenMs: TimeMs | undefined;
}

/** The state that `QuiescenceHostWatch` keeps for one replica. */
export class ReplicaQuiescenceState {
  membership: Membership = EMPTY_MEMBERSHIP;
  /** True if the configuration of the replica allows quiescence. */
  wants = false;
  /** Members to which this leader sent Quiesce when it last quiesced. */
  notified: readonly ReplicaId[] = EMPTY_LIST;
  /** Set while `QuiescenceHostWatch` has the replica registered as quiesced. */
  quiescence: QuiescedPeriod | undefined;
  /** True while the replica is queued to be woken. */
  waking = false;
}

/** A target (a host id or address) at which other members of this host's shards run. */
export interface MemberTarget {
  readonly target: Target;
  /** Number of replicas on this host whose shard has a member at the target. */
  members: number;
  /** How many of the replicas counted in `members` may quiesce. */
  wanting: number;
  host: WatchedHost | undefined;
  /** The leaders on this host that quiesced while their member at the target was silent. */
  readonly left: Set<WatchedReplica>;
}

/**
 * The record of another host that has members of this host's shards. It holds the time at which that host was last
 * heard, and the quiesced shards that the two hosts share.
 */
export class WatchedHost {
  readonly hostId: HostId;
  readonly address: string;
  readonly links = new Set<MemberTarget>();
  incarnation: number;
  heardMs: TimeMs;
  /** Time at which the host's last restart was noticed. */
  restartedMs: TimeMs = Number.NEGATIVE_INFINITY;
  /**
   * True if the other host sends digests (periodic summaries of its quiesced shards), so the two hosts can monitor each
   * other.
   */
  pulsing = false;
  silent = false;
  /** True from the transport's report that the host's process has ended, until the host is heard from again. */
  ended = false;
  /** Sequence number of the last digest (a summary of the quiesced shards) that was sent to the other host. */
  notified = 0;
  /** The quiesced shards that the two hosts share and whose leader is on this host. */
  readonly led = new QuiescedShards<WatchedReplica>();
  /** The quiesced shards that the two hosts share and whose leader is on the other host. */
  readonly followed = new QuiescedShards<WatchedReplica>();
  /**
   * When the other host last confirmed that the shards in `followed` are still quiesced.
   *
   * That host periodically sends a digest of the quiesced shards that it leads. The digest divides the shards into
   * groups, and has hashes for each group. This array has one time per group: the last time at which the group's hashes
   * matched those of `followed`.
   */
  readonly rightMs = new Float64Array(QUIESCENT_DIGEST_GROUP_COUNT).fill(Number.NEGATIVE_INFINITY);

  /**
   * True if some replica on this host may quiesce and has a member on the other host. The other host then gets periodic
   * digests of the quiesced shards.
   */
  get wanted(): boolean {
    for (const { wanting } of this.links) if (wanting > 0) return true;
    return false;
  }

  constructor({ hostId, raftAddress, incarnation }: Hello, nowMs: TimeMs) {
    this.hostId = hostId;
    this.address = raftAddress;
    this.incarnation = incarnation.counter;
    this.heardMs = nowMs;
  }
}

/**
 * Maps the targets of members to hosts. A target is a host id or an address, so several targets can be the same host.
 */
export class WatchedHostTable {
  readonly #links = new Map<Target, MemberTarget>();
  readonly #hosts = new Map<HostId, WatchedHost>();
  readonly #hostAt: (target: Target) => HostId | undefined;
  /** Called when a host was restarted or replaced, or shares no shard any more. */
  readonly #onLost: (host: WatchedHost) => void;
  /** Called when a host sends its first message, or the first one after a silence or a restart. */
  readonly #onReturned: (host: WatchedHost) => void;

  constructor(
    hostAt: (target: Target) => HostId | undefined,
    onLost: (host: WatchedHost) => void,
    onReturned: (host: WatchedHost) => void,
  ) {
    this.#hostAt = hostAt;
    this.#onLost = onLost;
    this.#onReturned = onReturned;
  }

  links(): IterableIterator<MemberTarget> {
    return this.#links.values();
  }

  hosts(): IterableIterator<WatchedHost> {
    return this.#hosts.values();
  }

  knows(hostId: HostId): boolean {
    return this.#hosts.has(hostId);
  }

  link(target: Target): MemberTarget | undefined {
    return this.#links.get(target);
  }

  /**
   * Counts the replicas on this host whose shards have a member at `target`. Pass 1 as `members` to add a replica to
   * the count, and -1 to remove it. `wanting` is true if that replica may quiesce.
   */
  count(target: Target, members: 1 | -1, wanting: boolean): void {
    const link = this.#links.getOrInsertComputed(target, () => ({
      target,
      members: 0,
      wanting: 0,
      host: undefined,
      left: new Set(),
    }));
    link.members += members;
    if (wanting) link.wanting += members;
    if (link.members > 0) return;
    this.#links.delete(target);
    const { host } = link;
    host?.links.delete(link);
    if (host?.links.size === 0) this.#forget(host);
  }

  /** Returns the host at the link's target, if it is known, and stores it in the link. */
  bind(link: MemberTarget): WatchedHost | undefined {
    if (link.host !== undefined) return link.host;
    const id = this.#hostAt(link.target);
    for (const host of this.#hosts.values()) {
      if (host.hostId !== link.target && host.address !== link.target && host.hostId !== id) continue;
      link.host = host;
      host.links.add(link);
      break;
    }
    return link.host;
  }

  /**
   * Records a sign of life of a host. Returns undefined for a host that shares no shard, and for a message of an
   * earlier incarnation.
   */
  heard(hello: Hello, nowMs: TimeMs): WatchedHost | undefined {
    let host = this.#hosts.get(hello.hostId);
    const restarted = host !== undefined && hello.incarnation.counter > host.incarnation;
    if (host !== undefined && host.address !== hello.raftAddress) {
      if (hello.incarnation.counter < host.incarnation) return undefined;
      this.#forget(host);
      host = undefined;
    }
    const returns = host === undefined || host.silent || restarted;
    host ??= this.#meet(hello, nowMs);
    if (host === undefined || hello.incarnation.counter < host.incarnation) return undefined;
    if (restarted) host.restartedMs = nowMs;
    if (hello.incarnation.counter > host.incarnation) {
      host.incarnation = hello.incarnation.counter;
      host.pulsing = false;
      this.#onLost(host);
    }
    host.heardMs = nowMs;
    host.silent = false;
    host.ended = false;
    if (returns) this.#onReturned(host);
    return host;
  }

  #meet(hello: Hello, nowMs: TimeMs): WatchedHost | undefined {
    const { hostId, raftAddress } = hello;
    const reached = [...this.#links.values()].filter(
      ({ target }) => target === hostId || target === raftAddress || this.#hostAt(target) === hostId,
    );
    if (reached.length === 0) return undefined;
    for (const other of this.#hosts.values()) if (other.address === raftAddress) this.#forget(other);
    const host = new WatchedHost(hello, nowMs);
    this.#hosts.set(hostId, host);
    for (const link of reached) this.bind(link);
    return host;
  }

  #forget(host: WatchedHost): void {
    this.#onLost(host);
    this.#hosts.delete(host.hostId);
    for (const link of host.links) link.host = undefined;
    host.links.clear();
  }
}
