/** Writes to all shards concurrently, over real connections. */

import { encodeKvCommand, encodeKvText, KvStatus } from "../../../nodehost/apps/index.js";
import { HostClient } from "../../../shared/client/index.js";
import { sleep } from "../../../shared/env/real-env.js";
import { OpError } from "../../../shared/errors.js";
import { DemoLeaders } from "./demo-leaders.js";
import { type DemoWrite, type ShardWriteOutcomes, ShardWriter, type ShardWriterDependencies } from "./demo-writer.js";

/**
 * Timeout of a write. The timeout is long, so that a slow answer still counts. It does not affect the measured gaps
 * between writes: a writer starts another write without waiting for the timeout, as long as fewer than `IN_FLIGHT_MAX`
 * writes are in flight (see `HEDGE_MS` in demo-writer.ts).
 */
const WRITE_TIMEOUT_MS = 3_000;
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

/** Counts of the demo's writes by outcome, summed over all shards. */
export interface LoadTotals {
  readonly acked: number;
  readonly unknown: number;
  readonly refusals: number;
  /** The longest time without an acknowledged write, over all shards. */
  readonly maxGapMs: number;
  /** The shard that had the gap `maxGapMs`. */
  readonly maxGapShardId: number;
  /** The time at which the gap `maxGapMs` ended (from `performance.now`). */
  readonly maxGapEndedMs: number;
}

/** The demo's write load: one `ShardWriter` for each shard, and the connections that the writers use. */
export class DemoLoad implements ShardWriterDependencies {
  readonly #leaders = new DemoLeaders();
  readonly #clients = new Map<string, HostClient>();
  readonly #writers: ShardWriter[] = [];
  #timer: NodeJS.Timeout | undefined;
  #isChecked = true;

  /** Sets the hosts to write through. Must be called again when a host's address changes. */
  setHosts(addresses: readonly string[]): void {
    this.#leaders.setHosts(addresses);
  }

  /**
   * Starts a writer for each shard. With `isChecked` false, writes replace values instead of appending to them, so that
   * the state does not grow.
   */
  start(shardIds: readonly number[], { isChecked = true } = {}): void {
    this.#isChecked = isChecked;
    for (const shardId of shardIds) this.#writers.push(new ShardWriter(shardId, this, isChecked));
    const nudge = (): void => {
      for (const writer of this.#writers) writer.nudge();
    };
    nudge();
    this.#timer = setInterval(nudge, Math.min(PACE_MAX_MS, Math.max(PACE_MS, PACE_MS_PER_SHARD * shardIds.length)));
  }

  /** Stops all writers. Resolves when the outcome of every write is settled. */
  async stop(): Promise<readonly ShardWriteOutcomes[]> {
    clearInterval(this.#timer);
    await Promise.all(this.#writers.map((writer) => writer.stop()));
    return this.ledgers;
  }

  get ledgers(): readonly ShardWriteOutcomes[] {
    return this.#writers.map((writer) => writer.ledger);
  }

  totals(): LoadTotals {
    const ledgers = this.ledgers;
    const sum = (key: "acked" | "unknown" | "refusals"): number => ledgers.reduce((n, ledger) => n + ledger[key], 0);
    const widest = ledgers.reduce<ShardWriteOutcomes | undefined>(
      (best, ledger) => (best === undefined || ledger.maxGapMs > best.maxGapMs ? ledger : best),
      undefined,
    );
    return {
      acked: sum("acked"),
      unknown: sum("unknown"),
      refusals: sum("refusals"),
      maxGapMs: Math.round(widest?.maxGapMs ?? 0),
      maxGapShardId: widest?.shardId ?? 0,
      maxGapEndedMs: widest?.maxGapEndedMs ?? 0,
    };
  }

  close(): void {
    clearInterval(this.#timer);
    for (const writer of this.#writers) void writer.stop();
    this.#leaders.close();
    for (const client of this.#clients.values()) client.close();
    this.#clients.clear();
  }

  // Implementation of ShardWriterDependencies.

  route(shardId: number): readonly string[] {
    return this.#leaders.route(shardId);
  }

  async append(address: string, shardId: number, { key, value }: DemoWrite): Promise<void> {
    const op = this.#isChecked ? "append" : "put";
    const command = encodeKvCommand({ op, key: encodeKvText(key), value: encodeKvText(`${value},`) });
    const answer = await this.#client(address).propose(shardId, command, { timeoutMs: WRITE_TIMEOUT_MS });
    if (answer.value !== KvStatus.Ok) throw new OpError("DL_ERR_REJECTED", `kv status ${answer.value}`);
  }

  now(): number {
    return performance.now();
  }

  pause(ms: number): Promise<void> {
    return sleep(ms);
  }

  #client(address: string): HostClient {
    let client = this.#clients.get(address);
    if (client === undefined) {
      client = new HostClient(address);
      this.#clients.set(address, client);
    }
    return client;
  }
}
