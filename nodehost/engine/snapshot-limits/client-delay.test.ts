/** The delay of clients during a copy, against the latency that they had without one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ClientDelay } from "./client-delay.js";

class Host {
  nowMs = 0;
  readonly delay = new ClientDelay(() => this.nowMs);

  /** One proposal every 10 ms. Returns the last delay if the host copies meanwhile. */
  run(forMs: number, tookMs: number, copying = false): number {
    let delayMs = 0;
    for (const endMs = this.nowMs + forMs; this.nowMs < endMs; this.nowMs += 10) {
      if (copying) delayMs = this.delay.copied();
      this.delay.observe(tookMs);
    }
    return delayMs;
  }
}

function near(actual: number, expected: number): void {
  assert.ok(Math.abs(actual - expected) < 1, `${actual}, expected about ${expected}`);
}

test("only latency above one and a half times the usual one counts as a delay, however long the transfer takes", () => {
  const host = new Host();
  host.run(2_000, 10);
  assert.equal(host.run(1_000, 14, true), 0);
  near(host.run(60_000, 40, true), 25);
  assert.equal(host.run(1_000, 10, true), 0);
});

test("an election and a cold start hardly change the usual latency, a lasting change does", () => {
  const host = new Host();
  host.run(10, 500);
  host.run(2_000, 4);
  host.run(20, 900);
  near(host.run(1_000, 16, true), 10);
  host.run(3_000, 16);
  assert.equal(host.run(1_000, 16, true), 0);
});

test("a few late writes slow a transfer down only by their own delay", () => {
  const host = new Host();
  host.run(2_000, 2);
  let reportedMs = 0;
  for (let chunk = 0; chunk < 200; chunk++, host.nowMs += 5) {
    reportedMs += host.delay.copied();
    if (chunk % 40 === 0) host.delay.observe(13);
  }
  assert.ok(reportedMs > 40 && reportedMs < 51, `${reportedMs}`);
});

test("a host without clients transfers snapshots at full speed", () => {
  const host = new Host();
  assert.equal(host.delay.copied(), 0);
  host.run(3_000, 0);
  near(host.run(1_000, 100, true), 99);
  host.nowMs += 1_500;
  assert.equal(host.delay.copied(), 0);
});
