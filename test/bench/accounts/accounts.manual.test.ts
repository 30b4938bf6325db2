/** Checks that the benchmark of accounts works on real processes. It never judges a time. */
import assert from "node:assert/strict";
import { tmpdir } from "node:os";
import test from "node:test";
import { ROOT } from "../programs.js";
import { drumline } from "./drumline-servers.js";
import { PEERS } from "./peer-servers.js";
import { ROWS, table } from "./report.js";
import { checkSum, runAccounts } from "./run.js";

test("every operation runs and is counted, also through a kill, and a missing peer is skipped by name", async () => {
  process.env["PATH"] = "";
  const notes: string[] = [];
  const rows = ROWS.filter(({ id }) => ["writes-1", "moderate", "reads-1", "http", "kv", "kill"].includes(id));
  const results = await runAccounts({
    systems: [drumline("Drumline", ROOT, 3), ...PEERS.filter(({ name }) => name === "etcd")],
    rows: rows.map((row) => ({ ...row, callers: 4 })),
    rounds: 1,
    roundMs: 100,
    warmupMs: 1,
    under: tmpdir(),
    note: (text) => notes.push(text),
  });
  assert.ok(notes.includes("skipped etcd: etcd is not on the PATH"), notes.join("\n"));
  for (const { id } of rows) {
    const [round] = results.get(id)?.get("Drumline") ?? [];
    assert.ok(round !== undefined && round.calls >= 4 && round.p50Ms > 0, id);
    if (process.platform === "linux") assert.ok(round.serverMiB > 0 && round.clientUs > 0, id);
  }
  assert.match(table(results), /^writes-1 +Drumline +\d/m);
  assert.match(table(results), /^http +Drumline +\d/m);
});

test("a sum must hold every acknowledged deposit once, and may hold those that failed", () => {
  for (const sum of [10, 12]) checkSum("a", { acknowledged: 10, failed: 2, sum });
  for (const sum of [9, 13]) assert.throws(() => checkSum("a", { acknowledged: 10, failed: 2, sum }), /has a sum of/);
});
