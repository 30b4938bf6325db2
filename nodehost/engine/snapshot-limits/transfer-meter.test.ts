/** Progress of a copy: bytes that have been taken, and the speed since it began or was resumed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { pause, silentLogger } from "../../../shared/env/env.js";
import { LIMITS } from "../../../shared/limits.js";
import { VirtualWorld } from "../../../test/kit/virtual-world.js";
import { ClientDelay } from "./client-delay.js";
import { SnapshotRateLimiter } from "./rate-limiter.js";
import { SnapshotTransferMeter } from "./transfer-meter.js";

test("progress counts from where a transfer resumes, and includes only the chunks that were consumed", async () => {
  let nowMs = 0;
  const meter = new SnapshotTransferMeter(() => nowMs, {
    async *paced(chunks) {
      yield* chunks;
    },
  });
  async function* chunks(count: number): AsyncGenerator<Uint8Array> {
    for (let i = 0; i < count; i++) yield new Uint8Array(1_000);
  }
  const take = async (count: number, position: number): Promise<void> => {
    for await (const _ of meter.count(chunks(count), position)) nowMs += 100;
  };
  assert.deepEqual(meter.progress(9_000), { sentBytes: 0, totalBytes: 9_000, bytesPerSecond: 0 });
  await take(4, 0);
  assert.deepEqual(meter.progress(9_000), { sentBytes: 4_000, totalBytes: 9_000, bytesPerSecond: 10_000 });
  nowMs += 60_000;
  await take(2, 3_000);
  assert.deepEqual(meter.progress(9_000), { sentBytes: 5_000, totalBytes: 9_000, bytesPerSecond: 10_000 });
});

interface Conditions {
  readonly readMs?: number;
  readonly sendMs?: number;
  /** The time from the last chunk until the receiver confirms the transfer. */
  readonly endMs?: number;
  /** The latency of writes during the transfer, from the time since its last chunk. Before, writes took 5 ms. */
  readonly writeMs?: (sinceChunkMs: number) => number;
}

/** Sends 250 MB under a limit of 50 MB/s. Returns the speed in MB/s, and what has limited it. */
async function transfer({
  readMs = 0,
  sendMs = 0,
  endMs = 0,
  writeMs = () => 5,
}: Conditions): Promise<[number, unknown]> {
  const world = new VirtualWorld(1);
  const { env } = world.hostEnv(silentLogger);
  const clients = new ClientDelay(env.now);
  let chunkMs: number | undefined;
  env.timers.every(20, () => clients.observe(chunkMs === undefined ? 5 : writeMs(env.now() - chunkMs)));
  await world.run(1_000);
  const meter = new SnapshotTransferMeter(env.now, new SnapshotRateLimiter(env, 50e6, clients));
  const chunk = new Uint8Array(LIMITS.snapshotChunkBytes);
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let left = 250e6; left > 0; left -= chunk.length) yield await pause(env.timers, readMs).then(() => chunk);
  }
  const send = async (): Promise<void> => {
    for await (const _ of meter.count(chunks())) {
      chunkMs = env.now();
      await pause(env.timers, sendMs);
    }
  };
  await world.until(send());
  await world.run(endMs);
  const { bytesPerSecond, limit } = meter.progress(0);
  return [Math.round(bytesPerSecond / 1e6), limit];
}

test("a transfer names what limits it", async () => {
  assert.deepEqual(await transfer({}), [50, "bandwidth"]);
  assert.deepEqual(await transfer({ readMs: 26 }), [10, "source"]);
  assert.deepEqual(await transfer({ sendMs: 26 }), [10, "target"]);
  assert.deepEqual(await transfer({ endMs: 20_000 }), [10, "target"]);
  assert.deepEqual(await transfer({ writeMs: (sinceChunkMs) => (sinceChunkMs < 100 ? 40 : 5) }), [6, "clients"]);
});

test("a transfer stops yielding to writes that are just as slow without it", async () => {
  const [speed, limit] = await transfer({ writeMs: () => 40 });
  assert.ok(speed > 30 && limit === "bandwidth", `${speed} MB/s, limited by ${limit}`);
});
