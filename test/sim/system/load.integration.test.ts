/**
 * The real clients under load and faults (load-scenarios.ts). For more seeds: npm run sim -- system-load --seeds 300.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsOf } from "../../kit/volume.js";
import { LoadRun } from "./load-run.js";
import {
  burst,
  drawScenario,
  frozenHost,
  hotObject,
  LOAD_FAULTS,
  overload,
  slowCall,
  surge,
  underFaults,
} from "./load-scenarios.js";

const SLOW = { kind: "command", costMs: 8_000, timeoutMs: 10_000 } as const;

const CASES: Readonly<Record<string, (run: LoadRun) => Promise<string>>> = {
  "C5: quick commands leave a frozen host": (run) => frozenHost(run, "command", 0),
  "C5: quick reads leave a frozen host": (run) => frozenHost(run, "read", 0),
  "C5: sessions are opened and used beside a frozen host": (run) => frozenHost(run, "session", 0),
  "C5: proposals that were not sent leave a frozen host": (run) => frozenHost(run, "propose", 2_000),
  "C6: a slow command of an unknown method blocks one host": (run) => slowCall(run, SLOW, false),
  "C6: a slow command with a long timeout blocks one host": (run) =>
    slowCall(run, { ...SLOW, timeoutMs: 30_000 }, true),
  "C6: a usually quick command is answered by the host that it has left, and then stays on one host": async (run) => {
    await slowCall(run, SLOW, true);
    return await slowCall(run, SLOW, false);
  },
  "C3: a burst from a cold client succeeds over a 60 ms round trip": (run) => {
    run.system.clientRttMs = 60;
    return burst(run, "command", 2_500);
  },
  "C4: a lasting overload of commands is rejected early": (run) => overload(run, "command", 4_000),
  "C4: so is an overload of proposals with a short timeout": (run) => overload(run, "propose", 1_000),
  "C7: a backlog that drains slowly fails no command": (run) => surge(run, "command"),
  "C8: queries of a hot object cost the other objects of its shard no call": (run) => hotObject(run, "query"),
};

for (const seed of seedsOf(3, 3)) {
  test(`C1, C2: calls under the faults of seed ${seed}`, async () => {
    const run = await LoadRun.open(seed, { faults: LOAD_FAULTS });
    await underFaults(run, 10);
    const outcomes = new Set([...run.calls.values()].map(({ error }) => error?.outcome ?? "answered"));
    assert.ok(outcomes.has("answered") && outcomes.has("unknown"), "the faults have met calls");
  });
}

for (const [name, play] of Object.entries(CASES)) {
  test(name, async () => void (await play(await LoadRun.open(1, { hosts: 3 }))));
}

test("C6: a read that outlasts its timeout does not block a third host", async () => {
  // With three replicas, the third would have no quorum for the read anyway.
  await slowCall(await LoadRun.open(1, { hosts: 5, voters: 5 }), { ...SLOW, kind: "read", costMs: 12_000 }, true);
});

for (const seed of seedsOf(0, 30)) {
  const { name, hosts, play } = drawScenario(seed, 10);
  test(`seed ${seed}: ${name}`, async () =>
    void (await play(await LoadRun.open(seed, { hosts, faults: LOAD_FAULTS }))));
}

test("the same seed gives the same history with real clients", async () => {
  const traceOf = async (): Promise<string> => {
    const run = await LoadRun.open(7, { faults: LOAD_FAULTS });
    await underFaults(run, 2);
    return run.result().trace;
  };
  assert.equal(await traceOf(), await traceOf());
});
