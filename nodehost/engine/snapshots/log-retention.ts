/**
 * Decides which entries stay in a replica's log although a snapshot covers them, so that other members can catch up
 * from the log. There are three claims on such entries. When the log needs space, they end in this order (see
 * capacity/log-monitor.ts), and all of them end before the log refuses a write:
 *
 * 1. Every replica keeps its newest entries, up to the size of its state. A longer log would cost more to send than a
 *    snapshot. Followers keep them too, because any voter may lead when the member returns.
 * 2. Among these entries, a leader knows the ones that a member lacks, and keeps them longer.
 * 3. A leader keeps all entries after a snapshot that it sends, until the receiver has restored it and caught up.
 *    Otherwise the receiver would need another snapshot, and a shard under steady writes might never be repaired.
 */
import { LIMITS } from "../../../shared/limits.js";
import type { Index, ReplicaId, TimeMs } from "../../../shared/types/ids.js";
import type { ReplicaKey } from "../../logdb/port.js";
import type { LogDiskUsageReporter } from "../../logdb/types.js";
import type { PeerStatus, RaftStatus } from "../../raft/types.js";

/** Even a replica with a tiny state keeps this much, so that a short lag needs no snapshot. */
const KEPT_BYTES_MIN = LIMITS.snapshotLogBytesMin / 2;
/** The receiver of a snapshot counts as absent once it has been silent for this many election timeouts. */
const SILENT_TIMEOUTS = 20;

/**
 * Returns the index up to which a replica compacts its log to keep only as much as its state is large (claim 1).
 * `replayBytes` is the cost of applying the whole log. Undefined if the log cannot measure its entries.
 */
export function compactionIndexBySize(
  log: LogDiskUsageReporter,
  key: ReplicaKey,
  stateBytes: number,
  replayBytes: number,
): Index | undefined {
  const index = log.compactionIndexFor?.(key, Math.max(KEPT_BYTES_MIN, stateBytes));
  if (index !== 0) return index;
  // The first entry of a long or costly log always goes, so that a new member gets a snapshot. The whole history of a
  // shard may be smaller than its state, as after an import, but takes longer to apply.
  return replayBytes >= KEPT_BYTES_MIN ? 1 : Math.min(1, log.compactionIndexFor?.(key, KEPT_BYTES_MIN) ?? 0);
}

/**
 * Returns the index after which a leader's peers lack entries that the log still has (claim 2); Infinity if there are
 * none. `hasEarlierTerm` tells whether the log reaches back to before this leader's term.
 */
export function neededByPeersAfter(
  { first, peers }: Pick<RaftStatus, "first" | "peers">,
  hasEarlierTerm: boolean,
): Index {
  let index = Number.POSITIVE_INFINITY;
  for (const { match } of peers) {
    // A peer that has never answered this leader may lack any entry, and lacks at least those of this term.
    if (match === 0 ? hasEarlierTerm : match >= first - 1) index = Math.min(index, Math.max(match, first - 1));
  }
  return index;
}

interface Pin {
  /** The receiver has, or is getting, all entries up to this index. */
  index: Index;
  isSent: boolean;
  /**
   * The current catch-up round. The receiver has to reach `last`, which was the log's last index at `beganMs`. Rounds
   * begin only after the snapshot has been restored.
   */
  round?: { readonly last: Index; readonly beganMs: TimeMs };
}

/** What `LogRetention` needs from the replica that sends the snapshots. */
export interface LogRetentionDeps {
  now(): TimeMs;
  status(): Pick<RaftStatus, "last" | "peers">;
  electionTimeoutMs(): number;
  /** Called when the entries that a receiver needs are no longer retained. The receiver will need another snapshot. */
  onBehind(to: ReplicaId, why: string): void;
}

/** Tracks, for each receiver of a snapshot, the index after which compaction must keep the log's entries (claim 3). */
export class LogRetention {
  readonly #owner: LogRetentionDeps;
  readonly #pins = new Map<ReplicaId, Pin>();

  constructor(owner: LogRetentionDeps) {
    this.#owner = owner;
  }

  get isSending(): boolean {
    for (const { isSent } of this.#pins.values()) if (!isSent) return true;
    return false;
  }

  /** True if `to` has its snapshot, and has not caught up yet. */
  isCatchingUp(to: ReplicaId): boolean {
    this.review();
    return this.#pins.get(to)?.isSent === true;
  }

  /** Starts retaining the entries after `index`, because a snapshot at that index is being sent to `to`. */
  sending(to: ReplicaId, index: Index): void {
    this.#pins.set(to, { index, isSent: false });
  }

  /**
   * Updates the index after which entries are retained for `to`. The snapshot stream that was opened may be at a later
   * index than the one that was passed to `sending`.
   */
  advance(to: ReplicaId, index: Index): void {
    const pin = this.#pins.get(to);
    if (pin !== undefined) pin.index = index;
  }

  sent(to: ReplicaId): void {
    const pin = this.#pins.get(to);
    if (pin !== undefined) pin.isSent = true;
  }

  delete(to: ReplicaId): void {
    this.#pins.delete(to);
  }

  clear(why: string): void {
    for (const to of this.#pins.keys()) this.#owner.onBehind(to, why);
    this.#pins.clear();
  }

  /** Ends the retention for receivers that have their snapshot, and have since been silent for long. */
  clearSilent(): void {
    const sinceMs = this.#owner.now() - SILENT_TIMEOUTS * this.#owner.electionTimeoutMs();
    this.#forget((peer) => {
      const isSilent = !peer.active && peer.lastContactMs < sinceMs;
      if (isSilent) this.#owner.onBehind(peer.replicaId, "the member does not answer, and the log needs the space");
      return isSilent;
    });
  }

  /**
   * Forgets the receivers that have caught up. Progress is measured in rounds: a round ends when the receiver has all
   * entries that the log had at the start of the round. A receiver has caught up if a round took at most one election
   * timeout (Raft thesis, 4.2.1). Call this method as the log grows.
   */
  review(): void {
    if (this.#pins.size === 0) return;
    const nowMs = this.#owner.now();
    this.#forget(({ match, restoring }, pin, last) => {
      pin.index = Math.max(pin.index, match);
      // A member acknowledges entries during its restore, but only until its memory is full.
      if (restoring || match < (pin.round?.last ?? pin.index)) return false;
      if (match >= last) return true;
      if (pin.round !== undefined && nowMs - pin.round.beganMs <= this.#owner.electionTimeoutMs()) return true;
      pin.round = { last, beganMs: nowMs };
      return false;
    });
  }

  /** Lowers `compactTo`, so that the entries which receivers still need stay in the log. */
  bound(compactTo: Index): Index {
    this.review();
    let bound = compactTo;
    for (const { index } of this.#pins.values()) bound = Math.min(bound, index);
    return bound;
  }

  /** Among the receivers that have their snapshot, forgets those that are no peers anymore, or meet the condition. */
  #forget(isDue: (peer: PeerStatus, pin: Pin, last: Index) => boolean): void {
    const { last, peers } = this.#owner.status();
    for (const [to, pin] of this.#pins) {
      const peer = peers.find(({ replicaId }) => replicaId === to);
      if (pin.isSent && (peer === undefined || isDue(peer, pin, last))) this.#pins.delete(to);
    }
  }
}
