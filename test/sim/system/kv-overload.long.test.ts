/** The outcomes of docs/operate/overload.md hold for the writes of KvClient, which share batches in a session. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KvClient } from "../../../nodehost/kv.js";
import { ShardClient, ShardRegistry } from "../../../shared/client/index.js";
import type { OpError } from "../../../shared/errors.js";
import { LoadRun } from "./load-run.js";

const VALUE = new Uint8Array(8_000);
/** The writes per second that the log takes. */
const CAPACITY = 50;

for (const timeoutMs of [2_000, 10_000]) {
  test(`with a timeout of ${timeoutMs} ms, a log at three times its capacity wastes no writes of KvClient`, async () => {
    const run = await LoadRun.open(1, { hosts: 3, rttMs: 200 });
    const { world, apiAddresses, hostMachines } = run.system;
    const registry = await world.until(ShardRegistry.open(apiAddresses, run.system.clientAccess()));
    const kv = new KvClient(new ShardClient(registry), run.shardOf("propose"));
    for (const { disk } of hostMachines) disk.durableWriteMs = (bytes) => 1 + (1_000 * bytes) / VALUE.length / CAPACITY;
    const calls: Promise<{ outcome: string; startMs: number; endMs: number }>[] = [];
    const offer = async (perSecond: number, forMs: number): Promise<void> => {
      for (const stopMs = world.nowMs + forMs; world.nowMs < stopMs; await world.run(1_000 / perSecond)) {
        const startMs = world.nowMs;
        const ended = kv.put(`key${calls.length}`, VALUE, { timeoutMs }).then(
          () => "ok",
          ({ outcome }: OpError) => outcome,
        );
        calls.push(ended.then((outcome) => ({ outcome, startMs, endMs: world.nowMs })));
      }
    };
    await offer(0.4 * CAPACITY, 1_000);
    await offer(3 * CAPACITY, 2 * timeoutMs + 2_000);
    const fromMs = world.nowMs;
    await offer(3 * CAPACITY, 8_000);
    const toMs = world.nowMs;
    const ends = await world.until(Promise.all(calls));

    const applied = await world.until(kv.count("key"));
    const wasted = applied - ends.filter(({ outcome }) => outcome === "ok").length;
    assert.ok(wasted < 0.01 * applied, `${wasted} of ${applied} applied writes were reported as failed`);
    const lasting = ends.filter(({ endMs }) => endMs > fromMs && endMs <= toMs);
    const rejected = lasting.filter(({ outcome }) => outcome === "rejected");
    const goodput = lasting.filter(({ outcome }) => outcome === "ok").length / (8 * CAPACITY);
    assert.ok(goodput > 0.9, `goodput ${goodput}`);
    const early = rejected.filter(({ startMs, endMs }) => endMs - startMs < 0.15 * timeoutMs);
    assert.ok(early.length > rejected.length / 2, `${early.length} of ${rejected.length} rejections were early`);
  });
}
