/** Progress of a copy: bytes that have been taken, and the speed since it began or was resumed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SnapshotTransferMeter } from "./snapshot-outbox.js";

test("progress counts from where a transfer resumes, and includes only the chunks that were consumed", async () => {
  let nowMs = 0;
  const meter = new SnapshotTransferMeter(() => nowMs);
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
