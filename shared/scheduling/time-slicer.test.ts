/** The shares of calls and sliced work, on a model of the event loop in which each piece of work takes its time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settled } from "node:timers/promises";
import { noMetrics } from "../env/env.js";
import type { SteppedComputation } from "./sliced.js";
import { type ComputationPriority, TimeSlicer } from "./time-slicer.js";

const STEP_MS = 0.25;
/** As with the default election timeout. */
const SILENCE_MAX_MS = 350;

/** Each round runs the timers that are due, then the calls, and then what was passed to `soon` before. */
class Loop {
  nowMs = 1;
  /** The longest time between two rounds that went to something other than calls. */
  longestStopMs = 0;
  seconds = 0;
  callsMs: number;
  readonly slicer: TimeSlicer;
  readonly #soon = new Set<{ call: () => void }>();
  readonly #timers = new Set<{ dueMs: number; call: () => void }>();

  constructor(callsMs: number) {
    this.callsMs = callsMs;
    const after = (delayMs: number, call: () => void) => {
      const timer = { dueMs: this.nowMs + delayMs, call };
      this.#timers.add(timer);
      return { cancel: () => void this.#timers.delete(timer) };
    };
    const soon = (call: () => void) => {
      const entry = { call };
      this.#soon.add(entry);
      return { cancel: () => void this.#soon.delete(entry) };
    };
    const add = (value = 1): void => {
      this.seconds += value;
    };
    const metrics = { ...noMetrics, counter: () => ({ add }) };
    this.slicer = new TimeSlicer(
      { now: () => this.nowMs, timers: { after, soon, every: after }, metrics },
      SILENCE_MAX_MS,
    );
  }

  /** Resolves to the time at which the work has ended. */
  async work(totalMs: number, priority: ComputationPriority = "background", stepMs = STEP_MS): Promise<number> {
    for (let doneMs = 0; doneMs < totalMs; doneMs += stepMs) {
      await this.slicer.nextStep(priority);
      this.nowMs += stepMs;
    }
    return this.nowMs;
  }

  /** Keeps one computation of each of these priorities running for `forMs`. Resolves to their shares of the time. */
  async shares(forMs: number, priorities: readonly ComputationPriority[], stepMs = STEP_MS): Promise<number[]> {
    const beganMs = this.nowMs;
    const usedMs = await this.run(
      ...priorities.map((one) => this.slicer.run(this.#steps(beganMs + forMs, stepMs), one)),
    );
    return usedMs.map((ms) => ms / (this.nowMs - beganMs));
  }

  *#steps(endMs: number, stepMs: number): SteppedComputation<number> {
    let usedMs = 0;
    for (; this.nowMs < endMs; usedMs += stepMs) {
      this.nowMs += stepMs;
      yield;
    }
    return usedMs;
  }

  async run(...jobs: Promise<number>[]): Promise<number[]> {
    let ends: number[] | undefined;
    void Promise.all(jobs).then((all) => {
      ends = all;
    });
    while (ends === undefined) {
      assert.ok(this.nowMs < 100_000, "the work starves");
      for (const timer of [...this.#timers]) if (timer.dueMs <= this.nowMs && this.#timers.delete(timer)) timer.call();
      this.nowMs += this.callsMs;
      const beganMs = this.nowMs;
      for (const entry of [...this.#soon]) {
        if (this.#soon.delete(entry)) entry.call();
        await settled();
      }
      this.longestStopMs = Math.max(this.longestStopMs, this.nowMs - beganMs);
    }
    return ends;
  }
}

test("work on an idle host takes hardly longer than alone", async () => {
  const loop = new Loop(0.01);
  const [endMs = 0] = await loop.run(loop.work(100));
  assert.ok(endMs < 105, `${endMs}`);
  assert.ok(Math.abs(loop.seconds - 0.1) < 0.001, "the metric has its time");
});

for (const callsMs of [0.5, 2, 16]) {
  test(`beside rounds of ${callsMs} ms, any number of jobs get about a fifth of the time, in short slices`, async () => {
    for (const count of [1, 10, 100]) {
      const loop = new Loop(callsMs);
      await loop.run(...Array.from({ length: count }, () => loop.work(200 / count)));
      const share = 200 / loop.nowMs;
      assert.ok(share > 0.16 && share < 0.25, `${count} jobs had ${share}`);
      assert.ok(loop.longestStopMs <= Math.max(1, callsMs / 4) + STEP_MS, `${count} jobs: ${loop.longestStopMs} ms`);
    }
  });
}

function assertNear(shares: readonly number[], expected: readonly number[]): void {
  const isNear = expected.every((share, i) => Math.abs((shares[i] ?? 0) / share - 1) < 0.2);
  assert.ok(isNear, `the shares are ${shares}, expected ${expected}`);
}

for (const callsMs of [1, 2, 5, 20, 50, 100, 200]) {
  test(`beside rounds of ${callsMs} ms, urgent work gets half of the time, and other work a fifth`, async () => {
    assertNear(await new Loop(callsMs).shares(100 * callsMs, ["urgent"]), [0.5]);
    assertNear(await new Loop(callsMs).shares(100 * callsMs, ["background"]), [0.2]);
  });
}

test("work of both priorities gets both shares, and divides a slice that Raft limits in the same ratio", async () => {
  assertNear(await new Loop(20).shares(10_000, ["urgent", "background"]), [0.5, 0.2]);
  assertNear(await new Loop(200).shares(40_000, ["urgent", "background"]), [0.31, 0.12]);
});

test("steps that are longer than a slice do not raise the share of background work", async () => {
  assertNear(await new Loop(4).shares(2_000, ["background"], 5), [0.2]);
});

test("a slice and a round stay within the lowest limit, and work continues beside any round", async () => {
  const loop = new Loop(49);
  loop.slicer.fitInto(64);
  loop.slicer.fitInto(1_000);
  await loop.shares(2_000, ["urgent"]);
  assert.equal(loop.longestStopMs, 15);
  Object.assign(loop, { callsMs: 300, longestStopMs: 0 });
  await loop.shares(3_000, ["urgent"]);
  assert.equal(loop.longestStopMs, 2);
});

test("a host that was busy long ago has short slices", async () => {
  const loop = new Loop(200);
  await loop.shares(3_000, ["urgent"]);
  await loop.run(loop.work(0));
  Object.assign(loop, { callsMs: 0.01, longestStopMs: 0, nowMs: loop.nowMs + 60_000 });
  await loop.run(loop.work(100, "urgent"));
  assert.ok(loop.longestStopMs <= 1 + STEP_MS, `${loop.longestStopMs}`);
});

test("while the clock is frozen, as in a simulation, other events still happen between the steps", async () => {
  const loop = new Loop(0);
  const order: string[] = [];
  function* steps(name: string): SteppedComputation<number> {
    for (let step = 0; step < 30; step++) yield void order.push(name);
    return 0;
  }
  await loop.run(loop.slicer.run(steps("a"), "urgent"), loop.slicer.run(steps("b"), "background"));
  assert.match(order.join(""), /^(a{1,24}b{1,30}){3,}$/);
});

test("a computation that throws rejects, and the others continue", async () => {
  const loop = new Loop(2);
  function* failing(): SteppedComputation<number> {
    yield;
    throw new Error("wrong");
  }
  const failed = assert.rejects(loop.slicer.run(failing(), "urgent"), /wrong/);
  await loop.run(loop.work(10, "urgent"));
  await failed;
});

test("after a stop, all work runs without a timer", async () => {
  const loop = new Loop(2);
  const work = loop.work(10);
  loop.slicer.stop();
  assert.equal(await work, 11);
});

test("pieces have the bytes of their chunks, and a machine without a size of pieces gets whole chunks", async () => {
  const loop = new Loop(2);
  loop.slicer.stop();
  const piecesOf = async (pieceBytes: number): Promise<string[]> => {
    async function* chunks() {
      yield* [Buffer.from("abcde"), Buffer.from("f")];
    }
    const pieces: string[] = [];
    for await (const piece of loop.slicer.inPieces(chunks(), pieceBytes, "background")) pieces.push(`${piece}`);
    return pieces;
  };
  assert.deepEqual(await piecesOf(2), ["ab", "cd", "e", "f"]);
  assert.deepEqual(await piecesOf(Number.POSITIVE_INFINITY), ["abcde", "f"]);
});
