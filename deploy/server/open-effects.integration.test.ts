/** Effects of a deployment in this process, at its `close` and when they block it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { defineObject } from "../../nodehost/objects.js";
import { silentLogger } from "../../shared/env/env.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually } from "../../test/kit/wait.js";
import { HeldJobs } from "../../test/sim/hosts/held-jobs.js";
import { open } from "./index.js";

test("close aborts effects after effectsFinishMs, and the next open runs them again without using an attempt", async () => {
  const { definition, runs } = HeldJobs.define({ attempts: 2 });
  const options = { objects: [definition], data: await tempDir(), shards: 1, effectsFinishMs: 0 };
  await assert.rejects(open({ ...options, effectsFinishMs: -1 }), /effectsFinishMs is -1, expected an integer from 0/);
  for (const attempt of [1, 2, 3]) {
    const drumline = await open(options);
    try {
      if (attempt === 1) await drumline.object(definition, "a")["go"]?.();
      await eventually(`attempt ${attempt} runs`, () => runs[attempt - 1]?.attempt === attempt);
      assert.equal((await drumline.errors()).failingCount, 0);
    } finally {
      await drumline.close();
    }
    assert.equal(runs[attempt - 1]?.signal.aborted, true);
  }
});

test("an effect that blocks is named in the log and in errors", async (t) => {
  const Job = defineObject("job", {
    initial: () => ({}),
    commands: {
      go({ start }) {
        start("render");
      },
    },
    effects: { render: { run: () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_100) } },
  });
  const lines: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, text: string) => void lines.push(text), child: () => logger };
  const drumline = await open({ objects: [Job], data: await tempDir(), shards: 1, logger, commandLimitMs: 0 });
  t.after(() => drumline.close());
  await drumline.object(Job, "a").go();
  await eventually("the log names it", () => lines.some((text) => text.startsWith("job.render.run blocked")));
  const [named] = (await drumline.errors()).calls;
  assert.deepEqual([named?.kind, named?.key, named?.name], ["effect", "a", "render.run"]);
});
