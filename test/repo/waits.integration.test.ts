/** Checks that the table of waits in docs/internals/masters.md matches master/plan/pass/waits.ts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { WAIT_KINDS } from "../../master/plan/pass/wait-text.js";
import { read } from "./scan.js";

test("docs/internals/masters.md has one row for each kind of wait, with its exit and its bound", () => {
  const [, table = ""] = /^\| kind \| who waits .*\n.*\n((?:\|.*\n)+)/m.exec(read("docs/internals/masters.md")) ?? [];
  const rows = table
    .trimEnd()
    .split("\n")
    .map((line) =>
      line
        .split("|")
        .slice(1, -1)
        .map((cell) => cell.trim()),
    );
  assert.deepEqual(rows.map(([kind]) => kind).sort(), WAIT_KINDS.map((kind) => `\`${kind}\``).sort());
  const incomplete = rows.filter((cells) => cells[1] !== "nobody" && cells.filter((cell) => cell !== "").length !== 5);
  assert.deepEqual(incomplete, []);
});
