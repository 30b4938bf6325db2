/** Tests the demo's writers with a scripted shard: which writes are retried, and how gaps are measured. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { OpError, type Outcome } from "../../../shared/errors.js";
import { type DemoWrite, ShardWriter, type ShardWriterDependencies } from "./demo-writer.js";

interface Call {
  readonly address: string;
  readonly value: number;
  readonly ack: () => void;
  readonly fail: (outcome: Outcome) => void;
}

/** The time changes only when the test sets it. Every write waits until the test answers. */
class Script implements ShardWriterDependencies {
  nowMs = 0;
  hosts: readonly string[] = ["a", "b", "c"];
  readonly calls: Call[] = [];
  pauses = 0;

  route(): readonly string[] {
    return this.hosts;
  }
  append(address: string, _shardId: number, { value }: DemoWrite): Promise<void> {
    return new Promise((resolve, reject) => {
      const fail = (outcome: Outcome): void => reject(new OpError("DL_ERR_TIMEOUT", undefined, { outcome }));
      this.calls.push({ address, value, ack: resolve, fail });
    });
  }
  now(): number {
    return this.nowMs;
  }
  async pause(): Promise<void> {
    this.pauses += 1;
    await turn();
  }
  at(i: number): Call {
    const call = this.calls[i];
    assert.ok(call !== undefined, `call ${i} of ${this.calls.length}`);
    return call;
  }
}

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("a writer without a check counts its writes and does not keep them", async () => {
  const script = new Script();
  const writer = new ShardWriter(7, script, false);
  writer.nudge();
  script.at(0).ack();
  await turn();
  assert.equal(writer.ledger.acked, 1);
  assert.deepEqual(writer.ledger.fates, [undefined]);
});

test("the next write starts after the previous one is acknowledged", async () => {
  const script = new Script();
  const writer = new ShardWriter(7, script);
  writer.nudge();
  writer.nudge();
  assert.equal(script.calls.length, 1);
  script.at(0).ack();
  await turn();
  writer.nudge();
  assert.deepEqual(
    script.calls.map((call) => call.value),
    [1, 2],
  );
  assert.deepEqual(writer.ledger.fates[1], { kind: "acked", by: "a" });
  assert.equal(writer.ledger.acked, 1);
});

test("an unknown outcome is counted and never retried: a new value follows", async () => {
  const script = new Script();
  const writer = new ShardWriter(1, script);
  writer.nudge();
  script.at(0).fail("unknown");
  await turn();
  writer.nudge();
  assert.deepEqual(
    script.calls.map((call) => call.value),
    [1, 2],
  );
  assert.deepEqual(writer.ledger.fates[1], { kind: "unknown" });
  assert.equal(writer.ledger.unknown, 1);
});

test("a rejected write is retried immediately on another host, and after a pause once all have rejected it", async () => {
  const script = new Script();
  const writer = new ShardWriter(1, script);
  writer.nudge();
  script.at(0).fail("rejected");
  await turn();
  script.at(1).fail("rejected");
  await turn();
  assert.equal(script.pauses, 0);
  script.at(2).fail("rejected");
  await turn();
  await turn();
  assert.equal(script.pauses, 1);
  assert.deepEqual(
    script.calls.map((call) => `${call.address}${call.value}`),
    ["a1", "b1", "c1", "a1"],
  );
  assert.equal(writer.ledger.unknown, 0);
  assert.equal(writer.ledger.refusals, 3);
});

test("while a write waits, another one starts every 200 ms, up to 8 in flight", () => {
  const script = new Script();
  const writer = new ShardWriter(1, script);
  for (let ms = 0; ms < 5_000; ms += 50) {
    script.nowMs = ms;
    writer.nudge();
  }
  assert.deepEqual(
    script.calls.map((call) => call.value),
    [1, 2, 3, 4, 5, 6, 7, 8],
  );
});

test("a late answer does not start another write while a newer one is in flight", async () => {
  const script = new Script();
  const writer = new ShardWriter(1, script);
  writer.nudge();
  script.nowMs = 300;
  writer.nudge();
  script.at(0).fail("unknown");
  await turn();
  writer.nudge();
  assert.equal(script.calls.length, 2);
  script.at(1).ack();
  await turn();
  writer.nudge();
  assert.equal(script.calls.length, 3);
});

test("the gap is the longest time between acknowledgements, including silence at the end", async () => {
  const script = new Script();
  const writer = new ShardWriter(1, script);
  writer.nudge();
  script.nowMs = 40;
  script.at(0).ack();
  await turn();
  writer.nudge();
  script.nowMs = 140;
  script.at(1).ack();
  await turn();
  writer.nudge();
  assert.equal(writer.ledger.maxGapMs, 100);
  script.nowMs = 300;
  const stopped = writer.stop();
  assert.equal(writer.ledger.maxGapMs, 160);
  script.nowMs = 3_000;
  script.at(2).fail("unknown");
  await stopped;
  assert.equal(writer.ledger.maxGapMs, 160);
  assert.equal(script.calls.length, 3);
});

test("a write that was only refused until the end has no effect, and is reported as such", async () => {
  const script = new Script();
  const writer = new ShardWriter(1, script);
  writer.nudge();
  const stopped = writer.stop();
  script.at(0).fail("rejected");
  await stopped;
  assert.deepEqual(writer.ledger.fates[1], { kind: "refused" });
});
