/**
 * The clients of the demo: they write unique values to each shard, and record the outcome of each write.
 *
 * Values are appended to a few keys, so that every write stays visible and duplicates can be detected. A write with an
 * unknown outcome is counted and never retried. A write that was certainly refused is retried on another host with the
 * same value. If a write gets no answer, another one starts after HEDGE_MS, without waiting for the timeout. So the
 * largest gap between acknowledgements shows how long the shard was unavailable, and not the client's timeout.
 */
import { isOpError } from "../../../shared/errors.js";

/** Number of keys per shard. */
export const KEYS_PER_SHARD = 64;

/** The routing, network and clock functions that a `ShardWriter` needs. */
export interface ShardWriterDependencies {
  /** Addresses for writes to the shard, best first; empty if none is known. */
  route(shardId: number): readonly string[];
  /** Resolves when the write is acknowledged. Rejects with OpError. */
  append(address: string, shardId: number, write: DemoWrite): Promise<void>;
  now(): number;
  pause(ms: number): Promise<void>;
}

/** One write of the demo, which appends `value` to the list under `key`. */
export interface DemoWrite {
  readonly key: string;
  /** Unique within the shard, starting at 1. */
  readonly value: number;
}

/** How a write of the demo has ended: acknowledged by the host at the address `by`, certainly refused, or unknown. */
export type WriteOutcome = { readonly kind: "acked"; readonly by: string } | { readonly kind: "unknown" | "refused" };

const HEDGE_MS = 200;
const IN_FLIGHT_MAX = 8;
const REFUSED_PAUSE_MS = 10;

/** Returns the key to which the demo appends this value. */
export function keyForDemoValue(value: number): string {
  return `k${value % KEYS_PER_SHARD}`;
}

/** Outcomes of the writes to one shard, indexed by value. */
export class ShardWriteOutcomes {
  readonly shardId: number;
  readonly fates: (WriteOutcome | undefined)[] = [undefined];
  acked = 0;
  unknown = 0;
  refusals = 0;
  /** The longest time without an acknowledgement. */
  maxGapMs = 0;
  /** The time at which the gap `maxGapMs` ended. */
  maxGapEndedMs = 0;
  readonly #keepsFates: boolean;
  #lastAckMs: number;
  #ended = false;

  /**
   * If `keepsFates` is false, the ledger only counts outcomes and does not store them in `fates`, so it does not grow.
   */
  constructor(shardId: number, nowMs: number, keepsFates = true) {
    this.shardId = shardId;
    this.#keepsFates = keepsFates;
    this.#lastAckMs = nowMs;
  }

  settle(value: number, fate: WriteOutcome, nowMs: number): void {
    if (this.#keepsFates) this.fates[value] = fate;
    if (fate.kind === "unknown") this.unknown += 1;
    if (fate.kind !== "acked") return;
    this.acked += 1;
    this.#measure(nowMs);
    this.#lastAckMs = nowMs;
  }

  /** Begins a new measurement of the largest gap. */
  forgetGaps(): void {
    this.maxGapMs = 0;
  }

  /** Ends the measurement: no more writes follow, so later silence does not count as a gap. */
  end(nowMs: number): void {
    this.#measure(nowMs);
    this.#ended = true;
  }

  #measure(nowMs: number): void {
    const gapMs = nowMs - this.#lastAckMs;
    if (this.#ended || gapMs <= this.maxGapMs) return;
    this.maxGapMs = gapMs;
    this.maxGapEndedMs = nowMs;
  }
}

/** Writes to one shard until it is stopped. */
export class ShardWriter {
  readonly ledger: ShardWriteOutcomes;
  readonly #port: ShardWriterDependencies;
  readonly #waiting = new Set<Promise<void>>();
  #next = 1;
  #lastStartMs = 0;
  #stopped = false;

  constructor(shardId: number, port: ShardWriterDependencies, keepsFates = true) {
    this.#port = port;
    this.ledger = new ShardWriteOutcomes(shardId, port.now(), keepsFates);
  }

  /**
   * Starts the next write. While writes are in flight, it does so only if the latest one began at least HEDGE_MS ago,
   * and fewer than IN_FLIGHT_MAX are in flight. Must be called regularly.
   */
  nudge(): void {
    if (this.#stopped || this.#waiting.size >= IN_FLIGHT_MAX) return;
    if (this.#waiting.size > 0 && this.#port.now() - this.#lastStartMs < HEDGE_MS) return;
    this.#start();
  }

  /** Starts no more writes. Resolves when the outcome of every write is settled. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.ledger.end(this.#port.now());
    await Promise.all(this.#waiting);
  }

  #start(): void {
    const value = this.#next++;
    this.#lastStartMs = this.#port.now();
    const write = this.#write(value).then((fate) => {
      this.#waiting.delete(write);
      this.ledger.settle(value, fate, this.#port.now());
    });
    this.#waiting.add(write);
  }

  async #write(value: number): Promise<WriteOutcome> {
    const { shardId } = this.ledger;
    const write = { key: keyForDemoValue(value), value };
    for (let attempt = 0; ; attempt++) {
      const route = this.#port.route(shardId);
      const address = route[attempt % Math.max(1, route.length)];
      if (address !== undefined) {
        try {
          await this.#port.append(address, shardId, write);
          return { kind: "acked", by: address };
        } catch (error) {
          // The write may have been applied unless it was certainly refused.
          if (!isOpError(error) || error.outcome !== "rejected") return { kind: "unknown" };
          this.ledger.refusals += 1;
        }
      }
      if (this.#stopped) return { kind: "refused" };
      // Pause after all hosts have refused the write, which means that there is no leader yet.
      const isRoundDone = route.length === 0 || attempt % route.length === route.length - 1;
      if (isRoundDone) await this.#port.pause(REFUSED_PAUSE_MS);
    }
  }
}
