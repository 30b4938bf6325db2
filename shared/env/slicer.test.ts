/** The shares of calls and background work, on a model of the event loop in which each piece of work takes its time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settled } from "node:timers/promises";
import { noMetrics } from "../../shared/env/env.js";
import { Background } from "./background.js";

const PIECE_MS = 0.25;

/** Each round runs the timers that are due, then the calls, and then what was passed to `soon` before. */
class Loop {
  nowMs = 1;
  /** The longest time between two rounds that went to something other than calls. */
  longestStopMs = 0;
  seconds = 0;
  readonly background: Background;
  readonly #callsMs: number;
  readonly #soon: (() => void)[] = [];
  readonly #timers = new Set<{ dueMs: number; call: () => void }>();

  constructor(callsMs: number) {
    this.#callsMs = callsMs;
    const after = (delayMs: number, call: () => void) => {
      const timer = { dueMs: this.nowMs + delayMs, call };
      this.#timers.add(timer);
      return { cancel: () => void this.#timers.delete(timer) };
    };
    const soon = (call: () => void) => {
      this.#soon.push(call);
      return { cancel: assert.fail };
    };
    const add = (value = 1): void => {
      this.seconds += value;
    };
    const metrics = { ...noMetrics, counter: () => ({ add }) };
    this.background = new Background({ now: () => this.nowMs, timers: { after, soon, every: after }, metrics });
  }

  /** Resolves to the time at which the work has ended. */
  async work(totalMs: number, isUrgent = false): Promise<number> {
    for (let doneMs = 0; doneMs < totalMs; doneMs += PIECE_MS) {
      await this.background.turn(isUrgent);
      this.nowMs += PIECE_MS;
    }
    return this.nowMs;
  }

  async run(...jobs: Promise<number>[]): Promise<number[]> {
    let ends: number[] | undefined;
    void Promise.all(jobs).then((all) => {
      ends = all;
    });
    while (ends === undefined) {
      assert.ok(this.nowMs < 10_000, "the work starves");
      for (const timer of [...this.#timers]) if (timer.dueMs <= this.nowMs && this.#timers.delete(timer)) timer.call();
      this.nowMs += this.#callsMs;
      const beganMs = this.nowMs;
      for (const call of this.#soon.splice(0)) {
        call();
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
      assert.ok(share > 0.14 && share < 0.25, `${count} jobs had ${share}`);
      assert.ok(loop.longestStopMs <= Math.max(1, callsMs / 2) + PIECE_MS, `${count} jobs: ${loop.longestStopMs} ms`);
    }
  });
}

test("urgent work comes first, and gets half of the time", async () => {
  const loop = new Loop(2);
  const [otherMs = 0, urgentMs = 0] = await loop.run(loop.work(20), loop.work(100, true));
  assert.ok(urgentMs < 220 && otherMs > urgentMs, `${urgentMs} and ${otherMs}`);
});

test("after a stop, all work runs without a timer", async () => {
  const loop = new Loop(2);
  const work = loop.work(10);
  loop.background.stop();
  assert.equal(await work, 11);
});

test("pieces have the bytes of their chunks, and a machine without a size of pieces gets whole chunks", async () => {
  const loop = new Loop(2);
  loop.background.stop();
  const piecesOf = async (pieceBytes: number): Promise<string[]> => {
    async function* chunks() {
      yield* [Buffer.from("abcde"), Buffer.from("f")];
    }
    const pieces: string[] = [];
    for await (const piece of loop.background.inPieces(chunks(), pieceBytes, false)) pieces.push(`${piece}`);
    return pieces;
  };
  assert.deepEqual(await piecesOf(2), ["ab", "cd", "e", "f"]);
  assert.deepEqual(await piecesOf(Number.POSITIVE_INFINITY), ["abcde", "f"]);
});
