import assert from "node:assert/strict";
import { test } from "node:test";
import { producerToIterable } from "./pulled.js";

test("the producer goes at the pace of the reader, and its error ends the loop", async () => {
  const steps: string[] = [];
  const items = producerToIterable<number>(async (send) => {
    for (const item of [1, 2]) await send(item).then(() => steps.push(`sent ${item}`));
    throw new Error("broken");
  });
  await assert.rejects(async () => {
    for await (const item of items) steps.push(await new Promise((done) => setImmediate(done, `read ${item}`)));
  }, /broken/);
  assert.deepEqual(steps, ["read 1", "sent 1", "read 2", "sent 2"]);
});

test("when the reader leaves, the open send and all later ones reject", async () => {
  let sends: Promise<unknown[]> | undefined;
  const items = producerToIterable<number>((send) => {
    const failure = (item: number): Promise<unknown> => send(item).catch(String);
    sends = failure(1).then(async (first) => [first, await failure(2)]);
    return sends;
  });
  for await (const _ of items) break;
  assert.deepEqual(await sends, ["Error: the reader has left", "Error: the reader has left"]);
});
