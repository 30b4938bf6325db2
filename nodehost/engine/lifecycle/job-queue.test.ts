/** JobQueue: order, budget, and budget that returns after a failure. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../shared/limits.js";
import { JobQueue } from "./job-queue.js";

interface Held {
  readonly running: string[];
  end(name: string, error?: Error): Promise<void>;
  job(name: string): () => Promise<void>;
}

function held(): Held {
  const running: string[] = [];
  const ends = new Map<string, (error?: Error) => void>();
  return {
    running,
    job: (name) => () => {
      running.push(name);
      const ended = new Promise<void>((resolve, reject) => {
        ends.set(name, (error) => (error === undefined ? resolve() : reject(error)));
      });
      return ended.finally(() => running.splice(running.indexOf(name), 1));
    },
    end: async (name, error) => {
      ends.get(name)?.(error);
      await new Promise<void>((resolve) => setImmediate(resolve));
    },
  };
}

test("small jobs run together, large ones two at a time, and the order is kept", async () => {
  const { running, job, end } = held();
  const queue = new JobQueue(8, () => 0);
  for (let i = 1; i <= 9; i++) queue.run(job(`small ${i}`), 1);
  queue.run(job("big 1"), 4);
  queue.run(job("big 2"), 4);
  queue.run(job("big 3"), 4);
  queue.run(job("small 10"), 1);
  assert.equal(running.length, 8);
  await end("small 1");
  assert.ok(running.includes("small 9"));
  for (let i = 2; i <= 4; i++) await end(`small ${i}`);
  const rest = [5, 6, 7, 8, 9].map((i) => `small ${i}`);
  assert.deepEqual(running, rest, "a budget of 3 is too small for a large job");
  await end("small 5");
  assert.ok(running.includes("big 1"));
  for (let i = 6; i <= 9; i++) await end(`small ${i}`);
  assert.deepEqual(running, ["big 1", "big 2"], "the small one behind the third big one waits with it");
  await end("big 2");
  assert.deepEqual(running, ["big 1", "big 3"]);
  await end("big 1");
  assert.deepEqual(running, ["big 3", "small 10"]);
});

test("a failed job releases its budget", async () => {
  const { running, job, end } = held();
  const queue = new JobQueue(1, () => 0);
  queue.run(job("a"), 1);
  queue.run(job("b"), 1);
  await end("a", new Error("no"));
  assert.deepEqual(running, ["b"]);
});

test("a job that never ends delays others for a limited time, and releases its budget once", async () => {
  const { running, job, end } = held();
  let nowMs = 0;
  const queue = new JobQueue(1, () => nowMs);
  queue.run(job("stuck"), 1);
  queue.run(job("a"), 1);
  queue.run(job("b"), 1);
  nowMs = LIMITS.snapshotSavePatienceMs - 1;
  queue.check();
  assert.deepEqual(running, ["stuck"]);
  nowMs += 1;
  queue.check();
  assert.deepEqual(running, ["stuck", "a"]);
  await end("stuck");
  assert.deepEqual(running, ["a"], "its budget is a's");
  await end("a");
  assert.deepEqual(running, ["b"]);
});
