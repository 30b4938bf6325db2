/** The order of a turn's phases, and its time budget, on a clock that only the replicas advance. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runEngineTurn } from "./turn.js";

function turnOf(replicas: number, cost: { readonly stepMs: number; readonly applyMs: number }) {
  let nowMs = 0;
  const ofHost: string[] = [];
  const parts = Array.from({ length: replicas }, () => ({
    phases: "",
    shardId: 1,
    scheduled: true,
    rsm: { backlog: 1 },
    step(atMs: number): void {
      assert.equal(this.scheduled, false, "input from here on needs another turn");
      this.phases += `step at ${atMs}`;
      nowMs += cost.stepMs;
    },
    emit(): void {
      this.phases += ", emit";
      ofHost.push("emit");
    },
    apply(): boolean {
      this.phases += ", apply";
      nowMs += cost.applyMs;
      return false;
    },
  }));
  const wal = { writing: false, start: () => ofHost.push("append") };
  const transport = { flush: () => ofHost.push("flush") };
  const context = { now: () => nowMs, wal, transport, applyBudgetMs: 2, turnBudgetMs: 10, slowCalls: { log() {} } };
  const unfinished = runEngineTurn(parts, context, (part) => {
    part.phases += ", settle";
  });
  return { parts, unfinished, ofHost };
}

test("a turn of any size runs every phase once for each replica, and ends with a flush and its only append", () => {
  for (const replicas of [0, 1, 127, 128, 129, 256, 10_000]) {
    const { parts, unfinished, ofHost } = turnOf(replicas, { stepMs: 0.01, applyMs: 0.005 });
    for (const { phases } of parts) assert.equal(phases, "step at 0, emit, apply, settle");
    assert.equal(unfinished.length, 0);
    assert.deepEqual(ofHost.slice(ofHost.indexOf("append") - 1), ["flush", "append"]);
  }
});

test("slow state machines share one budget, however many groups a turn has", () => {
  const { parts, unfinished } = turnOf(1_000, { stepMs: 0, applyMs: 3 });
  assert.deepEqual(unfinished, parts.slice(4));
  for (const { phases } of unfinished) assert.equal(phases, "step at 0, emit, settle");
});
