/** The exit code of a shutdown, and which signal makes a process skip the rest of its graceful shutdown. */
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";

const LIFECYCLE = JSON.stringify(new URL("./process-lifecycle.js", import.meta.url).href);
/** Its shutdown lasts until its standard input ends. It prints a line at its start, at its shutdown and at each signal. */
const PROGRAM = `
import { once } from "node:events";
import { ProcessLifecycle } from ${LIFECYCLE};
const lifecycle = new ProcessLifecycle();
lifecycle.defer(() => {
  console.log("stopping");
  return once(process.stdin.resume(), "end");
});
await lifecycle.run(600_000, async () => {
  process.on("SIGTERM", () => console.log("signal"));
  console.log("started");
});`;

for (const [signals, expected] of [
  [1, 0],
  [2, 143],
] as const) {
  test(`after its parent has released it, a process that gets ${signals} SIGTERM exits with ${expected}`, async () => {
    const stdio = ["pipe", "pipe", "inherit", "ipc"] as const;
    const child = spawn(process.execPath, ["--input-type=module", "-e", PROGRAM], { stdio: [...stdio] });
    const exited = once(child, "exit");
    const nextLine = () => Promise.race([once(child.stdout ?? assert.fail(), "data"), exited]);
    await nextLine();
    child.disconnect();
    await nextLine();
    for (let sent = 0; sent < signals; sent++) {
      child.kill("SIGTERM");
      await nextLine();
    }
    child.stdin?.on("error", () => {}).end();
    assert.deepEqual(await exited, [expected, null]);
  });
}

test("if a shutdown step throws, the other steps still run, and the exit code is 1", () => {
  const program = `
import { ProcessLifecycle } from ${LIFECYCLE};
const lifecycle = new ProcessLifecycle();
lifecycle.defer(() => console.log("closed"));
lifecycle.defer(() => Promise.reject(new Error("cannot flush")));
await lifecycle.run(600_000, async () => void process.kill(process.pid, "SIGTERM"));`;
  const { status, stdout, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", program], {
    encoding: "utf8",
  });
  assert.match(stderr, /cannot flush/);
  assert.deepEqual([status, stdout], [1, "closed\n"]);
});
