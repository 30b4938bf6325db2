/** Plays the golden traces in this folder: reviewed records of what the core does in important scenarios. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { playTrace, readTrace, traceFiles } from "./play.js";

const HINT = "if the new behaviour is right: npm run sim -- golden --rewrite, then review the diff";

test("there are traces to replay", () => {
  assert.ok(traceFiles().length >= 25, `${traceFiles().length} traces`);
});

for (const name of traceFiles()) {
  test(`golden ${name}`, () => {
    const written = readTrace(name);
    const { text, differences } = playTrace(name, written);
    assert.equal(differences.length, 0, `\n${differences.join("\n")}\n${HINT}`);
    assert.equal(text, written, `the form of ${name} is not what rewriting gives. ${HINT}`);
  });
}
