/** Tests planner modules in real child processes. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { shardFromWire } from "../../../shared/client/masters/index.js";
import { messages } from "../../../shared/wire/index.js";
import { tempDir } from "../../../test/kit/temp.js";
import { PlannerProcess } from "./planner-process.js";

const EMPTY = { hosts: [], shards: [] };

async function open(t: TestContext) {
  const path = join(await tempDir(), "planner.mjs");
  const planner = new PlannerProcess(path);
  t.after(() => planner.stop());
  return { path, planner };
}

test("a module gets all shards in every call, and keeps its variables", async (t) => {
  const { path, planner } = await open(t);
  await writeFile(path, "let calls = 0; export const plan = async ({ shards }) => [++calls, shards.length];");
  const shards = Array.from({ length: 600 }, (_, shardId) => shardFromWire(messages.Shard.fromObject({ shardId })));
  assert.deepEqual(await planner.ask({ hosts: [], shards }), [1, 600]);
  assert.deepEqual(await planner.ask({ hosts: [], shards }), [2, 600]);
});

test("every failure of a module rejects with its reason, and the file is loaded again after a stop", async (t) => {
  const { path, planner } = await open(t);
  await assert.rejects(planner.ask(EMPTY), /planner.mjs does not exist/);
  for (const [source, reason] of [
    ["export const", /planner.mjs cannot be loaded/],
    ["export const other = 1;", /exports no function plan/],
    ["export function plan() { throw new Error('no idea'); }", /no idea/],
    ["export const plan = () => process.exit(3);", /ended with code 3/],
    ["export const plan = () => [1n];", /BigInt/],
    ["export const plan = () => Array(1e5).fill(0);", /characters, expected at most/],
  ] as const) {
    planner.stop();
    await writeFile(path, source);
    await assert.rejects(planner.ask(EMPTY), reason);
  }
});

for (const how of ["stops it", "is killed"]) {
  test(`a module that blocks for ever ends when its master ${how}`, async (t) => {
    const { path } = await open(t);
    const block = "Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)";
    await writeFile(path, `import fs from "node:fs"; export function plan() { fs.writeSync(1, "blocks"); ${block}; }`);
    const program = `import { PlannerProcess } from "${new URL("./planner-process.js", import.meta.url)}";
      const planner = new PlannerProcess(process.argv[1]);
      planner.ask({ hosts: [], shards: [] }).catch(() => {});
      process.on("SIGTERM", () => planner.stop());`;
    const master = spawn(process.execPath, ["--input-type=module", "-e", program, path]);
    t.after(() => master.kill("SIGKILL"));
    assert.equal(String(await once(master.stderr, "data")), "blocks");
    master.kill(how === "stops it" ? "SIGTERM" : "SIGKILL");
    // Both processes hold the pipe, so it closes only when both have ended.
    await once(master, "close");
  });
}
