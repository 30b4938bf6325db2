/**
 * When a snapshot is sent to another member, keeps log compaction from removing the entries after that snapshot.
 * Without these entries a receiver would need another snapshot, and a shard under steady writes might never be
 * repaired.
 *
 * Invariant: the entries are kept while the snapshot is sent. Afterwards they are kept until the receiver has caught
 * up, but only as long as its lag keeps shrinking. They must never make the log refuse a write: before that happens,
 * the sending replica calls `clear`.
 */
import type { Index, ReplicaId, TimeMs } from "../../../shared/types/ids.js";
import type { RaftStatus } from "../../raft/types.js";

/** The time in which the receiver of a snapshot must reduce its lag, in election timeouts. */
const GAIN_TIMEOUTS = 20;

interface Pin {
  /** The receiver has, or is getting, all entries up to this index. */
  index: Index;
  /** The deadline by which the receiver must have reduced its lag; Infinity while its snapshot is being sent. */
  untilMs: TimeMs;
  /** The number of entries that the receiver lacked when `untilMs` was set. */
  gap: number;
  /**
   * The current catch-up round. The receiver has to reach `last`, which was the log's last index at `beganMs`. Rounds
   * begin only after the snapshot has been sent.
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

/** Tracks, for each receiver of a snapshot, the index after which compaction must keep the log's entries. */
export class LogRetention {
  readonly #owner: LogRetentionDeps;
  readonly #pins = new Map<ReplicaId, Pin>();

  constructor(owner: LogRetentionDeps) {
    this.#owner = owner;
  }

  get isSending(): boolean {
    for (const { untilMs } of this.#pins.values()) if (untilMs === Number.POSITIVE_INFINITY) return true;
    return false;
  }

  /** Starts retaining the entries after `index`, because a snapshot at that index is being sent to `to`. */
  sending(to: ReplicaId, index: Index): void {
    this.#pins.set(to, { index, untilMs: Number.POSITIVE_INFINITY, gap: 0 });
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
    if (pin !== undefined) this.#expectGain(pin, this.#owner.status().last);
  }

  delete(to: ReplicaId): void {
    this.#pins.delete(to);
  }

  clear(why: string): void {
    for (const to of this.#pins.keys()) this.#owner.onBehind(to, why);
    this.#pins.clear();
  }

  /**
   * Forgets the receivers that have caught up. Progress is measured in rounds: a round ends when the receiver has all
   * entries that the log had at the start of the round. A receiver has caught up if a round took at most one election
   * timeout (Raft thesis, 4.2.1). Call this method as the log grows.
   */
  review(): void {
    if (this.#pins.size === 0) return;
    const [{ last, peers }, nowMs] = [this.#owner.status(), this.#owner.now()];
    for (const [to, pin] of this.#pins) {
      const { round, untilMs } = pin;
      const match = peers.find(({ replicaId }) => replicaId === to)?.match ?? 0;
      if (untilMs === Number.POSITIVE_INFINITY || match < (round?.last ?? 0)) continue;
      if (round !== undefined && nowMs - round.beganMs <= this.#owner.electionTimeoutMs()) this.#pins.delete(to);
      else pin.round = { last, beganMs: nowMs };
    }
  }

  /** Lowers `compactTo`, so that the entries which receivers still need stay in the log. */
  bound(compactTo: Index): Index {
    if (this.#pins.size === 0) return compactTo;
    const { last, peers } = this.#owner.status();
    let bound = compactTo;
    for (const [to, pin] of this.#pins) {
      const match = peers.find(({ replicaId }) => replicaId === to)?.match;
      const isSent = pin.untilMs !== Number.POSITIVE_INFINITY;
      const isDue = this.#owner.now() > pin.untilMs;
      pin.index = Math.max(pin.index, match ?? 0);
      if (isSent && (match === undefined || match >= last)) this.#pins.delete(to);
      else if (isDue && last - pin.index >= pin.gap) {
        this.#pins.delete(to);
        if (pin.index < compactTo) this.#owner.onBehind(to, "the member is not catching up with the log");
      } else {
        if (isDue) this.#expectGain(pin, last);
        bound = Math.min(bound, pin.index);
      }
    }
    return bound;
  }

  #expectGain(pin: Pin, last: Index): void {
    pin.untilMs = this.#owner.now() + GAIN_TIMEOUTS * this.#owner.electionTimeoutMs();
    pin.gap = last - pin.index;
  }
}
