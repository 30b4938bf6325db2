/** Effects and timers on hosts that change their leader, stop, and are ended by an effect. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { defineObject } from "../../../shared/objects/define.js";
import type { EffectContext } from "../../../shared/objects/definition.js";
import { runProgram } from "../../../test/kit/child.js";
import { ObjectHosts, SHARDS } from "../../../test/kit/object-hosts.js";
import { tempDir } from "../../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { isEffect } from "../state/formats/task.js";

const SCRIPT = fileURLToPath(new URL("../../../test/kit/effect-process.js", import.meta.url));

async function runner(how: string) {
  const directory = join(await tempDir(), "data");
  return (step: string) => runProgram([SCRIPT, directory, step, how], { cwd: process.cwd(), stallMs: HANG_MS });
}

test("what an effect leaves unhandled does not crash the process, and any other error does", async () => {
  const { code, lines, errors } = await (await runner("leak"))("start");
  assert.deepEqual([code, lines[0]], [1, "fine,fine,fine,fine"], errors);
  assert.match(errors, /not of an effect/);
  assert.doesNotMatch(errors, /^Error: left behind/m);
});

for (const [how, ends] of Object.entries({ block: 1, exit: 2 })) {
  test(`an effect that crashes its host after an await (${how}) is stopped after ${ends} processes`, async () => {
    const run = await runner(how);
    for (let i = 0; i < ends; i++) {
      const { code, errors } = await run(i === 0 ? "start" : "wait");
      assert.equal(code, how === "block" ? "SIGKILL" : 3, errors);
    }
    const { code, lines, errors } = await run("wait");
    assert.deepEqual([code, lines[0]], [0, "fine,fine,fine,fine"], errors);
    assert.match(
      lines[1] ?? "",
      how === "block" ? /^job\.work\.run did not return/ : /^job\.work\.run was running when/,
    );
  });
}

test("a running effect outlasts a move of the leader and a planned stop; work on disk outlasts restarts", async (t) => {
  const runs: { readonly context: EffectContext; readonly end: (value: string) => void }[] = [];
  const Job = defineObject("job", {
    initial: () => ({ log: [] as string[] }),
    commands: {
      go({ start, schedule, now }) {
        start("work");
        schedule("later", now + 86_400_000, "go");
      },
    },
    queries: { log: ({ state }) => state.log },
    effects: {
      work: {
        run: (context) => new Promise<string>((end) => runs.push({ context, end })),
        done({ state }, result) {
          state.log.push(result);
        },
      },
    },
  });
  const objects = await ObjectHosts.open(t, Job, "disk");
  const effectOf = () => objects.machines().flatMap(({ tasks }) => [...tasks.all.values()].filter(isEffect))[0];
  const begin = async (count: number): Promise<number> => {
    await objects.call("a", "go");
    await eventually("the effect runs", () => runs.length === count);
    return await eventually("its claim is everywhere", () => effectOf()?.runner || undefined);
  };
  const logged = (count: number) =>
    eventually("done has run", async () => ((await objects.call("a", "log")) as string[]).length === count);

  const first = await begin(1);
  const other = (first % 3) + 1;
  for (const shardId of SHARDS) {
    await eventually("another replica leads", () => {
      const leaderId = objects.hosts.host(other - 1).getLeaderId(shardId)?.leaderId;
      if (leaderId !== undefined && leaderId !== other)
        objects.hosts.host(leaderId - 1).requestLeaderTransfer(shardId, other);
      return leaderId === other;
    });
  }
  // Ten heartbeats take longer than the lease.
  const indexes = () => objects.machines().reduce((sum, { index }) => sum + index, 0);
  const before = indexes();
  await eventually("the former leader has renewed its claim", () => indexes() >= before + 3 * 10);
  runs[0]?.end("moved");
  await logged(1);

  const second = await begin(2);
  const stopping = objects.stop(second - 1);
  await objects.call("a", "log");
  runs[1]?.end("stopped");
  await stopping;
  await logged(2);
  assert.deepEqual(
    runs.map(({ context }) => [context.attempt, context.signal.aborted]),
    [
      [1, false],
      [1, false],
    ],
  );

  await objects.restart(second - 1);
  const third = await begin(3);
  await objects.restart(third % 3);
  await objects.settle();
  assert.equal(
    objects.machines().filter(({ tasks, data }) => tasks.effects === 1 && data.timers.count === 1).length,
    3,
  );
  runs[2]?.end("last");
  await logged(3);
  assert.deepEqual(await objects.call("a", "log"), ["moved", "stopped", "last"]);
});
