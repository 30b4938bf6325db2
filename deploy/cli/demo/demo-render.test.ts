/** Tests the text of the live status. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseReadyLine } from "../local/drumline-process.js";
import {
  createStylePainter,
  type DemoStatus,
  renderPhase,
  renderStatus,
  withThousandsSeparators,
} from "./demo-render.js";

const plain = createStylePainter(false);

test("phases show a check mark, a cross, or that they are in progress", () => {
  assert.equal(renderPhase({ text: "x", tookMs: 1_234, failed: false }, plain), "✔ x  1.2 s");
  assert.equal(renderPhase({ text: "x", tookMs: 1_234, failed: true }, plain), "✗ x  1.2 s");
  assert.equal(renderPhase({ text: "x", tookMs: undefined, failed: false }, plain), "… x");
});

test("the status names hosts, shards and writes", () => {
  const status: DemoStatus = {
    hosts: [{ name: "host-1", state: "killed", replicas: 10, leaders: 3 }],
    shards: [
      {
        shardId: 4,
        state: "degraded",
        members: [
          { host: "1", is: "missing" },
          { host: "2", is: "leader" },
          { host: "3", is: "running" },
        ],
      },
    ],
    operationsOpen: 2,
    acked: 12_345,
    unknown: 3,
    writesPerSecond: 850.4,
    maxGapMs: 640,
  };
  const lines = renderStatus(status, plain, { columns: 120, rows: 50 }).join("\n");
  assert.match(lines, /host-1 +killed +10 replicas, leads 3/);
  assert.match(lines, /4 degraded +✗1 ●2 ○3/);
  assert.match(lines, /12,345 writes \(850\/s\), 3 unknown, gaps ≤ 640 ms, 2 operations open/);
});

test("on a small terminal the status leaves space for the verdict, and fits the width", () => {
  const hosts = [1, 2, 3, 4, 5].map((i) => ({ name: `host-${i}`, state: "up", replicas: 10, leaders: 3 }));
  const members = ["1", "2", "3"].map((host) => ({ host, is: "running" }) as const);
  const shards = Array.from({ length: 16 }, (_, i) => ({
    shardId: i + 1,
    state: i === 6 ? "degraded" : "healthy",
    members,
  }));
  const totals = { operationsOpen: 10, acked: 1_234_567, unknown: 12, writesPerSecond: 1_234, maxGapMs: 1_027 };
  const lines = renderStatus({ hosts, shards, ...totals }, plain, { columns: 80, rows: 24 });
  assert.ok(lines.length <= 12 && lines.every((line) => line.length < 80), lines.join("\n"));
  assert.match(lines.join("\n"), /15 of 16 shards healthy\n +7 degraded/);
});

test("numbers are grouped by thousands", () => {
  assert.deepEqual([0, 999, 1_000, 1_234_567].map(withThousandsSeparators), ["0", "999", "1,000", "1,234,567"]);
});

test("only a complete ready line counts as one", () => {
  const line = '{"event":"ready","raftAddress":"127.0.0.1:1","apiAddress":"127.0.0.1:2","httpAddress":""}';
  assert.equal(parseReadyLine(line)?.apiAddress, "127.0.0.1:2");
  assert.equal(parseReadyLine('{"event":"started"}'), undefined);
  assert.equal(parseReadyLine("ready"), undefined);
  assert.equal(parseReadyLine("[1]"), undefined);
  assert.equal(parseReadyLine("null"), undefined);
});
