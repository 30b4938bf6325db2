/** Tests the queue at its limits, in this process and on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isRefusal } from "drumline/objects";
import { TestObjects } from "drumline/objects/testing";
import { Queue } from "./queue.js";

const LARGEST = "€".repeat(10_000);

test("a job that no answer could hold is refused, and a full queue can be emptied", async () => {
  const queue = new TestObjects([Queue]).object(Queue, "mail");
  await assert.rejects(queue.add("x".repeat(65_520)), (error) => isRefusal(error, "too large"));
  for (let i = 0; i < 25; i++) await queue.add(LARGEST);
  await assert.rejects(queue.add("x"), (error) => isRefusal(error, "full"));
  for (let job = await queue.take(1000); job !== undefined; job = await queue.take(1000)) await queue.done(job.id);
  assert.deepEqual(await queue.summary(), { open: 0, failed: [] });
});

test("failed jobs do not fill the queue", async () => {
  const objects = new TestObjects([Queue]);
  const queue = objects.object(Queue, "mail");
  for (let i = 0; i < 60; i++) {
    await queue.add(`${i} ${LARGEST}`.slice(0, LARGEST.length));
    for (let attempt = 0; attempt < 3; attempt++) {
      await queue.take(10);
      await objects.advance(10);
    }
  }
  const { open, failed } = await queue.summary();
  assert.deepEqual([open, failed.length, failed.at(-1)?.slice(0, 3)], [0, 50, "59 "]);
});
