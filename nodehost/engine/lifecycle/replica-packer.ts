/**
 * Saves memory by packing the state of replicas that have been quiesced (idle, without heartbeats) for a while into a
 * compact form (raft/row.ts). The delay is needed because a shard in use also quiesces between its requests. Such a
 * shard should stay unpacked: each request would unpack it again, and each unpacking leaves garbage in the old
 * generation of the heap.
 */
import type { TimeMs } from "../../../shared/types/ids.js";
import type { Replica } from "../replica/replica.js";

const AFTER_ELECTION_TIMEOUTS = 10;
const AFTER_MS_MAX = 5_000;
const POLL_MS = 1_000;

/** Finds the replicas that have been idle for a while, and converts their state into a form that needs less memory. */
export class ReplicaPacker {
  #polledMs: TimeMs = Number.NEGATIVE_INFINITY;
  /**
   * Lets an idle host skip its scans. If the last scan found every replica packed, this is the value that `steps` had
   * then; otherwise it is undefined. `steps` counts how often the engine has processed any replica, so while it stays
   * the same, the host counts as idle.
   */
  #doneAtSteps: number | undefined;

  /** Packs the replicas that are due. `steps` counts how often the engine has processed any replica. */
  tick(nowMs: TimeMs, replicas: Iterable<Replica>, steps: number): void {
    if (nowMs - this.#polledMs < POLL_MS || steps === this.#doneAtSteps) return;
    this.#polledMs = nowMs;
    this.#doneAtSteps = steps;
    for (const replica of replicas) {
      if (replica.packed) continue;
      this.#doneAtSteps = undefined;
      const { quiescence } = replica.watched;
      if (quiescence === undefined) continue;
      // The idle time counts from the first scan that sees the replica quiesced, so that quiescing need not read the
      // clock.
      quiescence.seenMs ??= nowMs;
      const afterMs = Math.min(AFTER_MS_MAX, AFTER_ELECTION_TIMEOUTS * replica.electionTimeoutMs);
      if (nowMs - quiescence.seenMs >= afterMs) replica.pack();
    }
  }
}
