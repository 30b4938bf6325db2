/**
 * Measures the latency of one replica's requests by sampling. One proposal and one ReadIndex batch are timed at a time,
 * from when the Raft core gets them until they are answered. This costs two comparisons per answer, and nothing while
 * there are no requests. The histograms cover the whole host.
 *
 * Requests are answered in order. So if a later request is answered while the timed request is still open, the timed
 * request was dropped or lost, and its measurement is discarded.
 */

import type { Env, Histogram, Metrics } from "../../../shared/env/env.js";
import { type EntryBlock, firstRequestSequence } from "../../../shared/raft/block.js";
import type { TimeMs } from "../../../shared/types/ids.js";

/** The latency histograms of a host. */
export interface LatencyMeters {
  readonly propose: Histogram;
  readonly commit: Histogram;
  readonly apply: Histogram;
  readonly readIndex: Histogram;
  readonly saveSnapshot: Histogram;
  readonly sendSnapshot: Histogram;
}

/**
 * Creates the latency histograms of a host. `clients` is an additional observer of every sampled proposal latency. The
 * engine uses it to measure how much snapshot transfers slow down the clients' writes.
 */
export function createLatencyMeters(metrics: Metrics, clients?: Histogram): LatencyMeters {
  const propose = metrics.histogram(
    "drumline_propose_ms",
    "Write latency from proposal to result on this host; sampled",
  );
  const observe = (tookMs: number): void => {
    propose.observe(tookMs);
    clients?.observe(tookMs);
  };
  return {
    propose: { observe },
    commit: metrics.histogram("drumline_commit_ms", "Time from proposal to commit on this host; sampled"),
    apply: metrics.histogram("drumline_apply_ms", "Time from commit to result on this host; sampled"),
    readIndex: metrics.histogram("drumline_read_index_ms", "Time to obtain a read index; sampled"),
    saveSnapshot: metrics.histogram("drumline_snapshot_save_ms", "Time to create and record a snapshot"),
    sendSnapshot: metrics.histogram("drumline_snapshot_send_ms", "Time to send a snapshot, until the receiver has it"),
  };
}

/** Samples the latency of one replica's requests, by timing one proposal and one batch of reads at a time. */
export class LatencySampler {
  readonly #meters: LatencyMeters;
  readonly #now: Env["now"];
  /** Sequence number of the sampled proposal; 0 if no proposal is being sampled. */
  #proposal = 0;
  #proposedMs: TimeMs = 0;
  #committedMs: TimeMs = 0;
  /** Sequence number of the sampled read; 0 if no read is being sampled. */
  #read = 0;
  #readMs: TimeMs = 0;

  constructor(meters: LatencyMeters, now: Env["now"]) {
    this.#meters = meters;
    this.#now = now;
  }

  /**
   * Called when a block of proposals that begins with `sequence` is passed to the Raft core. Starts timing it, unless
   * another proposal is being timed.
   */
  proposed(sequence: number, nowMs: TimeMs): void {
    if (this.#proposal !== 0) return;
    this.#proposal = sequence;
    this.#proposedMs = nowMs;
    this.#committedMs = 0;
  }

  committed(blocks: readonly EntryBlock[]): void {
    if (this.#proposal === 0 || this.#committedMs !== 0) return;
    if (!blocks.some((block) => firstRequestSequence(block) === this.#proposal)) return;
    this.#committedMs = this.#now();
    this.#meters.commit.observe(this.#committedMs - this.#proposedMs);
  }

  answered(sequence: number): void {
    const sample = this.#proposal;
    if (sequence < sample) return;
    this.#proposal = 0;
    if (sequence !== sample) return;
    const nowMs = this.#now();
    this.#meters.propose.observe(nowMs - this.#proposedMs);
    if (this.#committedMs !== 0) this.#meters.apply.observe(nowMs - this.#committedMs);
  }

  readAsked(sequence: number, nowMs: TimeMs): void {
    if (this.#read !== 0) return;
    this.#read = sequence;
    this.#readMs = nowMs;
  }

  readConfirmed(sequence: number): void {
    const sample = this.#read;
    if (sequence < sample) return;
    this.#read = 0;
    if (sequence === sample) this.#meters.readIndex.observe(this.#now() - this.#readMs);
  }
}
