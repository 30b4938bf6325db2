/**
 * Packs the replicas that have been quiesced for a while into rows (raft/row.ts). A shard in use quiesces between its
 * requests and stays unpacked, because each unpacking leaves garbage in the old generation of the heap.
 */
import type { TimeMs } from "../../../shared/types/ids.js";
import type { Replica } from "../replica.js";

const AFTER_ELECTION_TIMEOUTS = 10;
const AFTER_MS_MAX = 5_000;
const LOOK_INTERVAL_MS = 1_000;

export class Packing {
  #lookMs: TimeMs = Number.NEGATIVE_INFINITY;

  tick(nowMs: TimeMs, replicas: Iterable<Replica>): void {
    if (nowMs - this.#lookMs < LOOK_INTERVAL_MS) return;
    this.#lookMs = nowMs;
    for (const replica of replicas) {
      const { rest } = replica.watched;
      if (rest === undefined || replica.packed) continue;
      // Counted from the first look, so that quiescing need not read the clock.
      rest.seenMs ??= nowMs;
      const afterMs = Math.min(AFTER_MS_MAX, AFTER_ELECTION_TIMEOUTS * replica.electionTimeoutMs);
      if (nowMs - rest.seenMs >= afterMs) replica.pack();
    }
  }
}
