/**
 * Saves memory by packing the state of replicas that have been quiesced for a while into a compact form (raft/row.ts).
 * A shard in use quiesces between its requests, but stays unpacked, because each unpacking leaves garbage in the old
 * generation of the heap.
 */
import type { TimeMs } from "../../shared/types/ids.js";
import type { Replica } from "./replica.js";

const AFTER_ELECTION_TIMEOUTS = 10;
const AFTER_MS_MAX = 5_000;
const POLL_MS = 1_000;

export class ReplicaPacker {
  #polledMs: TimeMs = Number.NEGATIVE_INFINITY;
  /**
   * The value of `steps` at the last scan, if all replicas were packed then. While it is unchanged, scans are skipped.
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
      const { rest } = replica.watched;
      if (rest === undefined) continue;
      // The idle time counts from the first scan that sees the replica quiesced, so that quiescing need not read the
      // clock.
      rest.seenMs ??= nowMs;
      const afterMs = Math.min(AFTER_MS_MAX, AFTER_ELECTION_TIMEOUTS * replica.electionTimeoutMs);
      if (nowMs - rest.seenMs >= afterMs) replica.pack();
    }
  }
}
