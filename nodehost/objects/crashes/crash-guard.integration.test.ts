/** Commands, alarms and messages that end their host. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { defineObject } from "../../../shared/objects/define.js";
import { runProgram } from "../../../test/kit/child.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { tempDir } from "../../../test/kit/temp.js";
import { longTest, volume } from "../../../test/kit/volume.js";
import { HANG_MS } from "../../../test/kit/wait.js";
import { CrashMarker, type CrashRecord } from "./crash-marker.js";

const SCRIPT = fileURLToPath(new URL("../../../test/kit/endless-host.js", import.meta.url));

function run(...args: string[]) {
  return runProgram(["--max-old-space-size=100", SCRIPT, ...args], { cwd: process.cwd(), stallMs: HANG_MS });
}

test("a command that never returns ends its host and is named", async () => {
  const { code, errors } = await run(join(await tempDir(), "host"), "now", "hang");
  assert.equal(code, "SIGKILL", errors);
  assert.match(errors, /drumline: loop\.now has not returned for 300 ms/);
});

/** The most processes that each kind may end. An ending after the task has returned may first name the wrong task. */
const ENDS = { hang: 1, exit: 2, exhaust: 2, reject: 3, hangLater: 3 };

for (const [how, most] of Object.entries(volume<Record<string, number>>({ exit: ENDS.exit }, ENDS))) {
  test(`a message that ends its host (${how}) is stopped after ${most} processes, and the others run`, async () => {
    const directory = join(await tempDir(), "host");
    let ended = await run(directory, "post", how);
    assert.notEqual(ended.code, 0);
    for (let ends = 1; ends <= most && ended.code !== 0; ends++) ended = await run(directory, "wait", how);
    assert.equal(ended.code, 0, ended.errors);
    const [done, ...stopped] = ended.lines;
    assert.equal(done, '[{"done":["1","2"]},{"done":["3"]}]');
    assert.equal(stopped.length, 1);
    assert.match(stopped[0] ?? "", how === "hang" ? /^loop\.work did not return/ : /^loop\.work was running when/);
  });
}

/** Shards whose process can be made to end during a task, as far as the marker knows. */
async function open() {
  const file = join(await tempDir(), "note");
  const state = { endsAt: "", found: undefined as CrashRecord | undefined, processId: 0 };
  const work = (done: string[], what: string): void => {
    if (what === state.endsAt) {
      const reader = new CrashMarker(file, 0);
      state.found = reader.found;
      reader.close();
    }
    done.push(what);
  };
  const Log = defineObject("log", {
    initial: () => ({ done: [] as string[] }),
    commands: {
      post({ send, key }, all: string[]) {
        for (const what of all) send(Log, key, "work", what);
      },
      work: ({ state: { done } }, what: string) => work(done, what),
    },
    queries: { done: ({ state: { done } }) => done },
  });
  const shards = new ObjectShards([Log]);
  let note: CrashMarker | undefined;
  const restart = async (found?: CrashRecord): Promise<void> => {
    note?.close();
    state.processId += 1;
    note = Object.assign(new CrashMarker(file, state.processId), { found });
    await shards.restart(1, { note });
  };
  /** Runs until the message begins, and starts again before its outcome is applied. */
  const endDuring = async (what: string, hasHung: boolean): Promise<void> => {
    Object.assign(state, { endsAt: what, found: undefined });
    for (let steps = 0; state.found === undefined; steps++) {
      assert.ok(steps < 10_000, `${what} never runs`);
      await shards.world.runEvents(shards.world.fired + 1);
    }
    state.endsAt = "";
    await restart({ ...state.found, hasHung });
  };
  await restart();
  const done = async (key: string) => {
    await shards.world.run(5_000);
    return await shards.call(key, "done");
  };
  return { Log, shards, restart, endDuring, done };
}

longTest("a message that was running when its host was killed once keeps its place", async () => {
  const { shards, endDuring, done } = await open();
  await shards.call("a", "post", [["1", "2", "3"]]);
  await endDuring("2", false);
  await shards.world.run(100);
  assert.equal(shards.machine().tasks.suspects.size, 1);
  await shards.restart();
  assert.equal(shards.machine().tasks.suspects.size, 1, "a snapshot has the suspects");
  assert.deepEqual([await done("a"), shards.machine().tasks.suspects.size], [["1", "2", "3"], 0]);
});

longTest(
  "a stopped message stays stopped on every host, until its code changes or an operator retries it",
  async () => {
    const { Log, shards, restart, endDuring, done } = await open();
    for (const key of ["a", "b"]) {
      await shards.call(key, "post", [["1", "2"]]);
      await endDuring("1", true);
      assert.deepEqual(await done(key), ["2"]);
    }
    await restart();
    await shards.world.run(8_000_000);
    const { failing } = await shards.operate(1, "status", undefined);
    assert.deepEqual(
      failing.map(({ key, isStopped }) => `${key} ${isStopped}`),
      ["a true", "b true"],
    );
    await shards.operate(1, "amend", { action: "retry", key: "a", dryRun: false });
    assert.deepEqual([await done("a"), await done("b")], [["2", "1"], ["2"]]);
    const work = ({ state }: { state: { done: string[] } }): number => state.done.push("corrected");
    shards.definitions = [{ ...Log, commands: { ...Log.commands, work } }];
    await restart();
    assert.deepEqual(await done("b"), ["2", "corrected"]);
  },
);

longTest("after five objects have ended hosts in one method, it runs for no other until they are dropped", async () => {
  const { shards, endDuring, done } = await open();
  for (const key of ["a", "b", "c", "d", "e"]) {
    await shards.call(key, "post", [["bad"]]);
    await endDuring("bad", true);
  }
  await shards.call("f", "post", [["good"]]);
  assert.deepEqual(await done("f"), []);
  await shards.operate(1, "amend", { action: "drop", type: "log", key: "a", dryRun: false });
  assert.deepEqual(await done("f"), ["good"]);
});
