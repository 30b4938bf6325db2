/** The runner of the tests misses no failure, and shows each immediately. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, realpathSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { tempDir } from "../kit/temp.js";
import { eventually } from "../kit/wait.js";
import { ROOT } from "./scan.js";

const FILES = {
  // The line separator in this title must not split the line with its result.
  passes: 'test("fine\\u2028", () => {});',
  fails: 'test("wrong", () => { console.log("a clue"); throw new Error("expected"); });',
  skips: 'test("left out", { skip: "no tool" }, () => {});',
  empty: "",
  exits: 'test("fine", () => {}); test("ends", () => new Promise(() => setTimeout(() => process.exit(3))));',
  late: 'test("fine", () => void setTimeout(() => { throw new Error("afterwards"); }, 10));',
  hangs: 'test("waits", () => new Promise(() => setInterval(() => {}, 1000)));',
};

async function start(t: TestContext, processes: readonly string[]) {
  const cwd = realpathSync(await tempDir());
  for (const [name, text] of Object.entries(FILES)) {
    writeFileSync(join(cwd, `${name}.mjs`), `import { test } from "node:test";\n${text}\n`);
  }
  const summary = join(cwd, "summary.json");
  const args = [join(ROOT, "test/run/group.mjs"), "--at-once=2", ...processes];
  const child = spawn(process.execPath, args, { cwd, env: { DRUMLINE_TEST_SUMMARY: summary }, detached: true });
  t.after(() => child.exitCode === null && child.pid !== undefined && process.kill(-child.pid, "SIGKILL"));
  const printed: string[] = [];
  child.stdout.on("data", (text) => printed.push(`${text}`));
  return { child, output: () => printed.join(""), counts: () => JSON.parse(readFileSync(summary, "utf8")) };
}

test("a file that hangs does not hide the failure of a later one", async (t) => {
  const { output, counts } = await start(t, ["hangs.mjs", "fails.mjs"]);
  await eventually("the second file has ended", () => output().match(/done 1\/2 fails/) ?? undefined);
  assert.match(output(), /^FAIL fails\.mjs: wrong\n +Error: expected\n.*a clue/ms);
  assert.deepEqual([counts().failed, counts().running], [1, ["hangs.mjs"]]);
});

test("a file without tests, an exit and a late error are failures, even in a shared process", async (t) => {
  const { child, output, counts } = await start(t, [
    "passes.mjs,fails.mjs",
    "skips.mjs,empty.mjs",
    "exits.mjs",
    "late.mjs",
  ]);
  assert.deepEqual(await once(child, "close"), [1, null]);
  const { failures, skips, files } = counts();
  assert.deepEqual(failures.map((text: string) => text.replace(/ at .*/, "")).sort(), [
    "empty.mjs: no tests in it",
    "exits.mjs: the process itself: exit code 3",
    "fails.mjs: wrong: Error: expected",
    "late.mjs: the process itself: exit code 1",
  ]);
  assert.match(output(), /afterwards/);
  assert.deepEqual(skips, ["skips.mjs: left out (no tool)"]);
  assert.ok(files.every(({ cpuSeconds }: { cpuSeconds: number }) => cpuSeconds > 0));
});
