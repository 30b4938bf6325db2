/**
 * The clients of the demo: they write unique values to each shard with `KvClient`, and record the outcome of each write.
 *
 * Values are appended to a few keys, so that every write stays visible and duplicates can be detected. Each shard has
 * one write in flight, which the client retries through failovers. So the largest gap between acknowledgements is the
 * longest pause that an application would have seen.
 */
import { KvClient, type KvShards } from "../../../nodehost/apps/index.js";
import { sleep } from "../../../shared/env/real-env.js";
import { isOpError } from "../../../shared/errors.js";

/** All keys of the demo begin with this prefix. */
export const KEY_PREFIX = "k";
const KEYS_PER_SHARD = 64;
/** Timeout of a write. It is far longer than a failover, so that the outcome is known even on a busy machine. */
const WRITE_TIMEOUT_MS = 30_000;
/**
 * Minimum interval between the writes of a shard. With many shards the interval is longer (`PACE_MS_PER_SHARD` for each
 * shard), so that the total write load leaves the hosts enough CPU time for repairs.
 */
const PACE_MS = 20;
const PACE_MS_PER_SHARD = 4;
/**
 * Maximum interval between the writes of a shard. The demo measures a shard's outages as the gaps between its
 * acknowledged writes. With a longer interval, these gaps would measure the interval instead of the outages.
 */
const PACE_MAX_MS = 200;

/** How a write of the demo has ended. A refused write has certainly not been applied. */
export type WriteOutcome = "acked" | "refused" | "unknown";

/** The writes to one shard. */
export interface ShardLedger {
  readonly shardId: number;
  /** The outcome of each write, indexed by its value. */
  readonly outcomes: WriteOutcome[];
  acked: number;
}

/** Returns the key to which the demo appends this value. */
export function keyForDemoValue(value: number): string {
  return `${KEY_PREFIX}${value % KEYS_PER_SHARD}`;
}

/** The demo's write load: one writer for each shard. */
export class DemoLoad {
  readonly ledgers: ShardLedger[] = [];
  /** The numbers of writes by outcome, over all shards. */
  readonly totals: Record<WriteOutcome, number> = { acked: 0, refused: 0, unknown: 0 };
  /** The longest time for which a shard acknowledged no write. */
  maxGapMs = 0;
  /** The time at which the gap `maxGapMs` ended (from `performance.now`). */
  maxGapEndedMs = 0;
  #writers: Promise<void>[] = [];
  #isRunning = false;

  /**
   * Starts a writer for each shard. With `isChecked` false, writes replace values instead of appending to them, and
   * their outcomes are only counted, so that neither the state nor the ledgers grow.
   */
  start(shards: KvShards, shardIds: readonly number[], { isChecked = true } = {}): void {
    const paceMs = Math.min(PACE_MAX_MS, Math.max(PACE_MS, PACE_MS_PER_SHARD * shardIds.length));
    this.#isRunning = true;
    this.#writers = shardIds.map((shardId) => this.#write(shards, shardId, paceMs, isChecked));
  }

  /** Starts no more writes. Resolves when the writes in flight have ended, which closing their client hastens. */
  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#writers);
  }

  async #write(shards: KvShards, shardId: number, paceMs: number, isChecked: boolean): Promise<void> {
    const kv = new KvClient(shards, shardId);
    const ledger: ShardLedger = { shardId, outcomes: [], acked: 0 };
    this.ledgers.push(ledger);
    let lastAckMs = performance.now();
    for (let value = 0; this.#isRunning; value++) {
      const pace = sleep(paceMs);
      const write = kv[isChecked ? "append" : "put"](keyForDemoValue(value), `${value},`, {
        timeoutMs: WRITE_TIMEOUT_MS,
      });
      const outcome = await outcomeOf(write);
      this.totals[outcome] += 1;
      if (isChecked) ledger.outcomes.push(outcome);
      const nowMs = performance.now();
      if (nowMs - lastAckMs > this.maxGapMs) {
        this.maxGapMs = Math.round(nowMs - lastAckMs);
        this.maxGapEndedMs = nowMs;
      }
      if (outcome === "acked") {
        ledger.acked += 1;
        lastAckMs = nowMs;
      }
      await pace;
    }
  }
}

async function outcomeOf(write: Promise<unknown>): Promise<WriteOutcome> {
  try {
    await write;
    return "acked";
  } catch (error) {
    return isOpError(error) && error.outcome === "rejected" ? "refused" : "unknown";
  }
}
