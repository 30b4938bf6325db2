/** execa puts back the `process.emit` that it saw when it was loaded. The guard for stray errors must outlast that. */
import assert from "node:assert/strict";
import { defineObject } from "drumline/objects";
import { open } from "drumline/server";
import { execa } from "execa";
import { eventually, finish } from "./kit.mjs";

const children = [];
const Job = defineObject("job", {
  initial: () => ({ ends: [] }),
  commands: {
    go({ start }, program) {
      start("convert", program);
    },
    stop({ cancel }) {
      cancel("convert");
    },
  },
  queries: { ends: ({ state }) => state.ends },
  effects: {
    convert: {
      attempts: 1,
      async run({ signal }, program) {
        const child = execa(process.execPath, ["-e", program], { cancelSignal: signal });
        children.push(child);
        const result = await child;
        void Promise.reject(new Error("stray"));
        queueMicrotask(() => {
          throw new Error("stray");
        });
        return result;
      },
      done({ state }, { stdout, exitCode }) {
        state.ends.push([stdout, exitCode]);
      },
      failed({ state }, { code }) {
        state.ends.push(code);
      },
    },
  },
});

const tracked = [];
const drumline = await open({ objects: [Job], data: "data", shards: 1, onError: (error) => tracked.push(error) });
const job = drumline.object(Job, "a");
const ended = (count) => eventually(async () => (await job.ends()).length === count);
for (const count of [1, 2]) {
  await job.go("console.log('converted')");
  await ended(count);
}
await eventually(() => tracked.filter(({ message }) => message === "stray").length === 4);

await job.go("process.exit(3)");
await ended(3);
assert.equal(tracked.at(-1).exitCode, 3);

await job.go("setTimeout(() => {}, 60_000)");
await eventually(() => children.length === 4);
await job.stop();
assert.equal((await children[3].catch((error) => error)).isCanceled, true);
await ended(4);
assert.deepEqual(await job.ends(), [["converted", 0], ["converted", 0], "attempts", "canceled"]);

// The application's own errors still reach its listener.
const own = new Promise((resolve) => process.once("unhandledRejection", resolve));
void Promise.reject("own");
assert.equal(await own, "own");
await finish(drumline);
