/**
 * Tests child processes of the demo with small scripts: ready lines, early exits, stopping, and waiting with a limit.
 */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { tempDir } from "../../../test/kit/temp.js";
import { ClusterFailure, Deadline } from "./deadline.js";
import { DrumlineProcess } from "./drumline-process.js";

async function run(t: TestContext, script: string): Promise<DrumlineProcess> {
  const dir = await tempDir();
  const path = join(dir, "script.mjs");
  writeFileSync(path, script);
  const child = new DrumlineProcess({ name: "child", args: [path], logPath: join(dir, "child.log") });
  t.after(() => child.kill());
  return child;
}

const READY = 'console.log(JSON.stringify({ event: "ready", apiAddress: "127.0.0.1:7" }));';
const STAY = "setInterval(() => {}, 1000);";

test("a child is ready after its first ready line, and shuts down gracefully", async (t) => {
  const child = await run(t, `process.on("SIGTERM", () => process.exit(0)); console.log("hello"); ${READY} ${STAY}`);
  assert.equal((await child.ready()).apiAddress, "127.0.0.1:7");
  assert.ok(child.running && child.pid > 0);
  assert.equal(await child.stop(), true);
  assert.ok(!child.running);
});

test("a child that ends before it is ready is a failure that contains its last output", async (t) => {
  const child = await run(t, 'console.error("drumline: DL_ERR_X: broken"); process.exitCode = 2;');
  await assert.rejects(child.ready(), (error) => {
    assert.ok(error instanceof ClusterFailure);
    assert.match(error.message, /^child exited before it was ready \(exit code 2\):[\s\S]*DL_ERR_X: broken/);
    return true;
  });
});

test("a child that ignores SIGTERM is killed", async (t) => {
  const child = await run(t, `process.on("SIGTERM", () => {}); ${READY} ${STAY}`);
  await child.ready();
  assert.equal(await child.stop(50), false);
  assert.deepEqual(await child.exited, { code: null, signal: "SIGKILL" });
});

test("a wait that times out says what it waited for and why it did not happen", async () => {
  const limit = new Deadline(30, new AbortController().signal);
  const probe = (): never => {
    throw new Error("not yet");
  };
  await assert.rejects(
    limit.until("the moon", probe, { everyMs: 5 }),
    /did not happen within .* s: the moon \(last: not yet\)/,
  );
});

test("a wait returns the result of the probe, and ends when it is canceled", async () => {
  const stop = new AbortController();
  const limit = new Deadline(60_000, stop.signal);
  let calls = 0;
  assert.equal(await limit.until("third time", () => (++calls === 3 ? "here" : undefined), { everyMs: 1 }), "here");
  const waiting = limit.until("never", () => false, { everyMs: 1 });
  stop.abort();
  await assert.rejects(waiting, /stopped while waiting: never/);
});

test("only a line feed ends a line of a child", async (t) => {
  const line = JSON.stringify({ event: "ready", apiAddress: "a\u2028b\u2029c" });
  const child = await run(t, `console.log(${JSON.stringify(line)});`);
  assert.equal((await child.ready()).apiAddress, "a\u2028b\u2029c");
});
