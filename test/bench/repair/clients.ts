/**
 * Clients that write to all shards at a steady rate, whatever happens to the shards. The latency of a write counts from
 * its scheduled time. They find the leaders with ShardRegistry and ShardClient, as an application does.
 */
import type { Histogram } from "hdr-histogram-js";
import { encodeKvCommand, encodeKvText, KvStatus } from "../../../nodehost/apps/index.js";
import { ShardClient, type ShardRegistry } from "../../../shared/client/index.js";
import { sleep } from "../../../shared/env/real-env.js";
import { newHistogram } from "../load/meter.js";

/** Timeout of one attempt. A shorter one would double the load just when hosts are slow. */
const ATTEMPT_MS = 5_000;
const PAUSE_MS = 50;
const GIVE_UP_MS = 30_000;
const VALUE = new Uint8Array(128).fill(120);
const KEY = encodeKvText("client");

interface Shard {
  readonly shardId: number;
  /** Scheduled times of the open writes, oldest first. */
  readonly open: Set<{ readonly dueMs: number }>;
  /** Longest duration of a write since `watchStalls`. */
  stallMs: number;
}

export class Clients {
  readonly #client: ShardClient;
  readonly #shards: readonly Shard[];
  readonly #everyMs: number;
  readonly #open = new Set<Promise<void>>();
  #latency = newHistogram();
  #startedMs = 0;
  #started = 0;
  #timer: NodeJS.Timeout | undefined;
  failed = 0;

  constructor(registry: ShardRegistry, shardIds: readonly number[], writesPerSecond: number) {
    this.#client = new ShardClient(registry);
    this.#shards = shardIds.map((shardId) => ({ shardId, open: new Set(), stallMs: 0 }));
    this.#everyMs = 1_000 / writesPerSecond;
  }

  get shardIds(): number[] {
    return this.#shards.map((shard) => shard.shardId);
  }

  start(): void {
    this.#startedMs = performance.now();
    this.#timer = setInterval(() => this.#startDue(), 1);
  }

  /** Returns the latencies since the last call, in µs. */
  takeLatency(): Histogram {
    const taken = this.#latency;
    this.#latency = newHistogram();
    return taken;
  }

  /** Begins to record the longest writes; call it when all shards are healthy. */
  watchStalls(): void {
    for (const shard of this.#shards) shard.stallMs = 0;
  }

  /** The longest duration of a write by shard, including open ones. */
  stalls(): ReadonlyMap<number, number> {
    const nowMs = performance.now();
    const longest = ({ open, stallMs }: Shard): number =>
      [...open].reduce((most, { dueMs }) => Math.max(most, nowMs - dueMs), stallMs);
    return new Map(this.#shards.map((shard) => [shard.shardId, longest(shard)]));
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#open);
    this.#client.close();
  }

  /** Shards take turns, so that the writes are spread over time. */
  #startDue(): void {
    const due = Math.ceil((performance.now() - this.#startedMs) / this.#everyMs);
    for (; this.#started < due; this.#started += 1) {
      const shard = this.#shards[this.#started % this.#shards.length];
      if (shard === undefined) return;
      const write = this.#write(shard, this.#startedMs + this.#started * this.#everyMs).finally(() => {
        this.#open.delete(write);
      });
      this.#open.add(write);
    }
  }

  async #write(shard: Shard, dueMs: number): Promise<void> {
    const command = encodeKvCommand({ op: "put", key: KEY, value: VALUE });
    const write = { dueMs };
    shard.open.add(write);
    while (performance.now() < dueMs + GIVE_UP_MS) {
      try {
        const answer = await this.#client.propose(shard.shardId, command, { timeoutMs: ATTEMPT_MS });
        if (answer.value !== KvStatus.Ok) throw new Error(`kv answers ${answer.value}`);
        shard.open.delete(write);
        this.#onAck(shard, performance.now() - dueMs);
        return;
      } catch {
        // Retry even if the outcome is unknown: the same key gets the same value.
        await sleep(PAUSE_MS);
      }
    }
    shard.open.delete(write);
    this.failed += 1;
  }

  #onAck(shard: Shard, tookMs: number): void {
    shard.stallMs = Math.max(shard.stallMs, tookMs);
    this.#latency.recordValue(Math.max(1, Math.round(tookMs * 1_000)));
  }
}
