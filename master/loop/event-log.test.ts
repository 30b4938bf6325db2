/** Tests which events the leading master writes to its log. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { EventRecord, EventSeverity } from "../db/index.js";
import { EventLog } from "./event-log.js";

function bench() {
  const lines: string[] = [];
  const at = (level: string) => (fields: object, text: string) => {
    lines.push([level, text, ...Object.values(fields)].join(" "));
  };
  const log = new EventLog({ info: at("info"), warn: at("warn"), error: at("error") });
  let events: EventRecord[] = [];
  let nextEventSequence = 1;
  const add = (kind: string, subject: string, severity: EventSeverity = "info"): void => {
    events = [...events, { sequence: nextEventSequence, atMs: 0, severity, kind, subject, text: "why" }].slice(-1_000);
    nextEventSequence += 1;
  };
  const write = (nowMs: number): string[] => {
    log.write({ events, nextEventSequence }, nowMs);
    return lines.splice(0);
  };
  return { log, add, write };
}

test("each event is one line, at the level of its severity, and only those of this leadership", () => {
  const { log, add, write } = bench();
  add("host.joined", "h1");
  assert.deepEqual(write(0), [], "another master wrote it");
  add("host.down", "h2", "warning");
  add("shard.quorumLost", "shard:3", "alert");
  add("operation.opened", "shard:4");
  add("scheduler", "");
  const lines = ["warn host.down h2 why", "error shard.quorumLost shard:3 why", "info operation.opened shard:4 why"];
  assert.deepEqual(write(100), [...lines, "info scheduler why"]);
  assert.deepEqual(write(200), []);
  log.clear();
  add("host.down", "h3", "warning");
  assert.deepEqual(write(300), []);
});

test("thousands of shards produce a few lines and a number; other kinds are logged as usual", () => {
  const { add, write } = bench();
  write(0);
  let reported = 0;
  for (let n = 0; n < 50; n++) {
    for (let i = 0; i < 64; i++) add("operation.opened", `shard:${64 * n + i}`);
    reported += write(n * 100).length;
  }
  assert.equal(reported, 20);
  add("host.down", "h1", "warning");
  assert.deepEqual(write(10_000), ["warn host.down h1 why"]);
  assert.deepEqual(write(60_000), [`info operation.opened ${50 * 64 - 20} more events occurred: see drumline events`]);
  add("operation.opened", "shard:9");
  assert.deepEqual(write(60_100), ["info operation.opened shard:9 why"]);
});
