/**
 * A leader's record of one peer: how much of the peer's log matches, which messages are unacknowledged, and how the
 * peer gets entries. Invariants: match < next, and match never decreases (R14 in test/sim/raft/invariants). The
 * in-flight window is exceeded by at most one message.
 */
import type { Index, ReplicaId, TimeMs } from "../../shared/types/ids.js";
import type { PeerStatus } from "./types.js";

interface Sent {
  readonly lastIndex: Index;
  readonly bytes: number;
  next: Sent | undefined;
}

/**
 * The `Replicate` messages that were sent and are not yet acknowledged. There is usually at most one such message, so
 * this class is a plain linked list.
 */
class Inflight {
  #oldest: Sent | undefined;
  #newest: Sent | undefined;
  #count = 0;
  #bytes = 0;

  get count(): number {
    return this.#count;
  }
  get bytes(): number {
    return this.#bytes;
  }

  add(lastIndex: Index, bytes: number): void {
    const sent: Sent = { lastIndex, bytes, next: undefined };
    if (this.#newest === undefined) this.#oldest = sent;
    else this.#newest.next = sent;
    this.#newest = sent;
    this.#count += 1;
    this.#bytes += bytes;
  }

  /** Removes the messages that an acknowledgement of `index` covers. */
  freeTo(index: Index): void {
    while (this.#oldest !== undefined && this.#oldest.lastIndex <= index) {
      this.#count -= 1;
      this.#bytes -= this.#oldest.bytes;
      this.#oldest = this.#oldest.next;
    }
    if (this.#oldest === undefined) this.#newest = undefined;
  }

  reset(): void {
    this.freeTo(Number.POSITIVE_INFINITY);
  }
}

/** The leader's record of the replication to one peer. */
export class Progress {
  readonly id: ReplicaId;
  /** True for a witness, which gets entries without their application data. The value never changes for a member. */
  readonly witness: boolean;
  readonly inflight = new Inflight();
  match: Index = 0;
  next: Index;
  /**
   * How the peer gets entries:
   * - probe: one message at a time, until a match is found.
   * - replicate: pipelined, within a window of messages and bytes.
   * - snapshot: none, while a snapshot stream is in progress.
   */
  state: "probe" | "replicate" | "snapshot" = "probe";
  lastContactMs: TimeMs;
  /** Last contact with the peer's host while the shard was quiesced. */
  hostHeardMs: TimeMs = Number.NEGATIVE_INFINITY;
  /** In the probe state: no further probe is sent until the peer answers the last probe or a heartbeat. */
  paused = false;
  /** An answer to a heartbeat ends that pause only from this time on. */
  probeAgainMs: TimeMs = 0;
  /** The next entries for this peer are being read from disk. */
  fetching = false;
  /** Set while the peer gets entries that are read from disk: since when, and how many bytes it has been sent. */
  fromDisk: { readonly sinceMs: TimeMs; sentBytes: number } | undefined;
  /** The next output must contain a Replicate for this peer, even without entries. */
  emptyDue = false;
  /**
   * Allows the leader to send one extra empty Replicate, with which a restarted peer can check that its log matches.
   * The leader clears this flag when it decides to send that message, and each heartbeat response sets it again. So the
   * peer gets at most one such message per heartbeat response.
   */
  verifyCredit = false;
  /** Time of the last Replicate or heartbeat to this peer. */
  lastSentMs: TimeMs = Number.NEGATIVE_INFINITY;
  entriesSentMs: TimeMs = Number.NEGATIVE_INFINITY;
  /** How long the peer last took to acknowledge the newest entries, capped at a quarter of an election timeout. */
  answerMs: TimeMs = 0;
  /** True if the peer has acknowledged a snapshot that its state machine has not restored yet. */
  restoring = false;
  /** Commit index in the last Replicate to this peer. */
  commitSent: Index = 0;
  /** Number of the newest ReadIndex heartbeat round that the peer has answered. */
  confirmedRound = 0;
  /** Size of the peer's unapplied entries in memory, as last reported. */
  memoryBytes = 0;
  memoryReportedMs: TimeMs = Number.NEGATIVE_INFINITY;
  /**
   * Time, on the leader's clock, at which the read lease granted by this peer expires. The peer has promised not to
   * vote before this time, except for the target of a leadership transfer.
   */
  leaseUntilMs: TimeMs = Number.NEGATIVE_INFINITY;
  snapshotIndex: Index = 0;
  snapshotSinceMs: TimeMs = 0;
  /** After a failed snapshot transfer, no new transfer to this peer starts before this time. */
  snapshotNotBeforeMs: TimeMs = Number.NEGATIVE_INFINITY;

  constructor(id: ReplicaId, witness: boolean, next: Index, nowMs: TimeMs) {
    this.id = id;
    this.witness = witness;
    this.next = next;
    this.lastContactMs = nowMs;
  }

  /** Last contact with the peer or its host. */
  get contactMs(): TimeMs {
    return Math.max(this.lastContactMs, this.hostHeardMs);
  }

  status(active: boolean): PeerStatus {
    const { id: replicaId, match, next, state, restoring, fetching, fromDisk, contactMs: lastContactMs } = this;
    return { replicaId, match, next, state, restoring, fetching, fromDisk, active, lastContactMs };
  }

  becomeProbe(next: Index): void {
    this.state = "probe";
    this.next = Math.max(next, this.match + 1);
    this.paused = false;
    this.fetching = false;
    this.emptyDue = false;
    this.inflight.reset();
  }

  becomeReplicate(): void {
    this.state = "replicate";
    this.next = this.match + 1;
    this.paused = false;
    this.inflight.reset();
  }

  becomeSnapshot(index: Index, nowMs: TimeMs): void {
    this.state = "snapshot";
    this.fromDisk = undefined;
    this.snapshotIndex = index;
    this.snapshotSinceMs = nowMs;
    this.emptyDue = false;
    this.fetching = false;
    this.inflight.reset();
  }

  /**
   * Raises the match index to `index`, and returns true if it rose. Outdated acknowledgements change nothing (P43 in
   * docs/internals/pitfalls.md).
   */
  acknowledge(index: Index): boolean {
    if (index <= this.match) return false;
    this.match = index;
    if (this.next <= index) this.next = index + 1;
    this.inflight.freeTo(index);
    return true;
  }
}
