/** Offers a steady load in an open loop, inflicts one fault, and measures what the callers see. */
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { OpenLoop } from "../overload/open-loop.js";
import { burst, callWhile, percentile } from "../workload/calls.js";
import type { Fault, Lane, Subject } from "./subject.js";

const CALLS_PER_SECOND = 500;
/** Load before a fault. It lets a restarted server compile its code, and clients return to that server. */
const LEAD_MS = 3_000;
const AFTER_MS = 2_500;
/** The most shards whose pause is measured. Probing all of a thousand shards would be a load of its own. */
const PROBED_MAX = 64;
const PROBE_INTERVAL_MS = 100;
/** Above the default timeout of a call. */
const PROBE_LIMIT_MS = 15_000;
/** The kernel needs a moment to end a process. A probe that was still served by it would show no pause. */
const PROBE_DELAY_MS = 2;

export interface Measurement {
  /** From the fault until a new write succeeds, for the median and the slowest shard that the victim led. */
  readonly medianPauseMs: number;
  readonly longestPauseMs: number;
  /** The longest call of the steady load, from when it was due. */
  readonly longestCallMs: number;
  readonly failed: number;
}

export interface Balance {
  readonly lost: number;
  readonly appliedTwice: number;
}

export class FaultMeter {
  readonly #subject: Subject;
  /** For each shard, the writes that succeeded, and those that failed and may have been applied. */
  readonly #writes = new Map<number, { acknowledged: number; failed: number }>();

  constructor(subject: Subject) {
    this.#subject = subject;
  }

  /** Calls every shard once in each lane, so that sessions exist before the first fault. */
  async touchAll(): Promise<void> {
    for (const lane of this.#subject.lanes) {
      const call = (number: number): Promise<void> => this.#call(lane, lane.shardIds[number] ?? 0);
      await callWhile(32, (number) => number < lane.shardIds.length, call);
    }
  }

  async measure(fault: Fault): Promise<Measurement> {
    const { lanes } = this.#subject;
    const victim = await this.#subject.nextVictim();
    const loop = new OpenLoop();
    const call = (number: number): Promise<void> => {
      const lane = lanes[number % lanes.length] ?? assert.fail();
      return this.#call(lane, lane.shardIds[randomInt(lane.shardIds.length)] ?? 0);
    };
    await loop.offer(CALLS_PER_SECOND, LEAD_MS, call);
    // The fault hits in the middle of the period, so that the calls in flight count.
    const offered = loop.offer(CALLS_PER_SECOND, AFTER_MS, call);
    await sleep(100 + randomInt(100));
    const faultMs = performance.now();
    const inflicted = victim.inflict(fault);
    await sleep(PROBE_DELAY_MS);
    const stride = Math.ceil(victim.shardIds.length / PROBED_MAX);
    const probed = victim.shardIds.filter((_, i) => i % stride === 0);
    const pausesMs = await Promise.all(probed.map(async (shardId) => (await this.#probe(shardId)) - faultMs));
    const period = await offered;
    await Promise.all([inflicted, loop.drain(PROBE_LIMIT_MS)]);
    await victim.recover(fault);
    return {
      medianPauseMs: percentile(pausesMs, 50),
      longestPauseMs: percentile(pausesMs, 100),
      longestCallMs: percentile(period.successMs, 100),
      failed: period.sent - period.successMs.length,
    };
  }

  /** Compares each shard's counter with the writes that were sent to it. */
  async audit(): Promise<Balance> {
    const balance = { lost: 0, appliedTwice: 0 };
    const shards = [...this.#writes];
    const { failed: unread } = await burst(shards.length, async (number) => {
      const [shardId, { acknowledged, failed }] = shards[number] ?? assert.fail();
      const applied = await this.#subject.countWrites(shardId);
      balance.lost += Math.max(0, acknowledged - applied);
      balance.appliedTwice += Math.max(0, applied - acknowledged - failed);
    });
    assert.equal(unread, 0, "shards could not be read");
    return balance;
  }

  /** Starts a write at intervals, and resolves to the time at which the first one succeeded. */
  async #probe(shardId: number): Promise<number> {
    const lane = this.#subject.lanes.find((one) => one.isWrite && one.shardIds.includes(shardId)) ?? assert.fail();
    const writes: Promise<unknown>[] = [];
    let servedMs = Number.POSITIVE_INFINITY;
    for (let waitedMs = 0; waitedMs < PROBE_LIMIT_MS && servedMs > performance.now(); waitedMs += PROBE_INTERVAL_MS) {
      const note = (): void => {
        servedMs = Math.min(servedMs, performance.now());
      };
      writes.push(this.#call(lane, shardId).then(note, () => {}));
      await sleep(PROBE_INTERVAL_MS);
    }
    await Promise.all(writes);
    return servedMs;
  }

  async #call(lane: Lane, shardId: number): Promise<void> {
    if (!lane.isWrite) return void (await lane.call(shardId));
    const writes = this.#writes.get(shardId) ?? { acknowledged: 0, failed: 0 };
    this.#writes.set(shardId, writes);
    writes.failed += 1;
    await lane.call(shardId);
    writes.failed -= 1;
    writes.acknowledged += 1;
  }
}
