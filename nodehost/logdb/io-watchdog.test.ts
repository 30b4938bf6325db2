/** Only time in which the process can run counts against a write deadline, so a suspended host continues. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { A, entry, Host, sixFrames } from "../../test/kit/logdb/log-host.js";
import { ManualClock } from "../../test/kit/manual-clock.js";
import { runPendingCallbacks } from "../testkit/logdb/support.js";
import { IoWatchdog } from "./io-watchdog.js";

const DEADLINE_MS = 10_000;

function watched() {
  const clock = new ManualClock();
  const overdue: string[] = [];
  return { clock, overdue, watch: new IoWatchdog(clock.env, DEADLINE_MS, (what) => overdue.push(what)) };
}

test("a process that stalled for longer than the deadline does not fail its writes", () => {
  for (const beforeMs of [0, 500, 5_000]) {
    const { clock, overdue, watch } = watched();
    const ticket = watch.begin("a write");
    clock.advance(beforeMs);
    clock.stall(11_000);
    clock.advance(3_000);
    assert.deepEqual(overdue, [], `after ${beforeMs} ms`);
    watch.end(ticket);
    clock.advance(60_000);
    assert.deepEqual(overdue, []);
    assert.equal(clock.pending, 0, "no timer without a write");
  }
});

test("a process that stalls between the timer of a check and the check itself does not fail its writes", () => {
  const { clock, overdue, watch } = watched();
  watch.begin("a write");
  clock.stall(DEADLINE_MS / 10);
  assert.equal(clock.pending, 1, "the check comes after the ends of writes");
  clock.stall(11_000);
  clock.advance(3_000);
  assert.deepEqual(overdue, []);
});

test("a hanging write times out, even in a process that stalls repeatedly", () => {
  const steady = watched();
  steady.watch.begin("a write");
  steady.clock.advance(DEADLINE_MS - 1);
  assert.deepEqual(steady.overdue, []);
  steady.clock.advance(1);
  assert.deepEqual(steady.overdue, ["a write"]);
  const starved = watched();
  starved.watch.begin("a write");
  for (let i = 0; i < 12; i++) {
    starved.clock.stall(3_000);
    starved.clock.advance(900);
  }
  assert.deepEqual(starved.overdue, ["a write"]);
});

test("rounding never arms a timer of 0 ms, and a hanging write times out", () => {
  for (let deadlineMs = 2_100; deadlineMs < 2_110; deadlineMs++) {
    for (let earlier = 0; earlier < 40; earlier++) {
      const clock = new ManualClock();
      const { timers } = clock.env;
      const after: typeof timers.after = (delayMs, call) => {
        assert.ok(delayMs >= 1, `a timer of ${delayMs} ms: deadline ${deadlineMs} ms, ${earlier} earlier writes`);
        return timers.after(delayMs, call);
      };
      const overdue: string[] = [];
      const watch = new IoWatchdog({ ...clock.env, timers: { ...timers, after } }, deadlineMs, (what) =>
        overdue.push(what),
      );
      for (let i = 0; i < earlier; i++) {
        watch.end(watch.begin("an earlier write"));
        clock.advance(1_000);
      }
      watch.begin("a write");
      clock.advance(deadlineMs - 1);
      assert.deepEqual(overdue, []);
      clock.advance(20);
      assert.deepEqual(overdue, ["a write"]);
    }
  }
});

test("a log whose host is suspended during a write accepts the end of the write, and continues", async () => {
  const host = new Host();
  const { db, last } = await sixFrames(host);
  const append = db.append([entry(A, 3)]);
  host.clock.stall(60_000);
  await append;
  await runPendingCallbacks();
  assert.equal(host.fatal.length, 0);
  assert.ok(db.durableSequence() > last);
  await db.close();
});
