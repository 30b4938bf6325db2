/** Tests that reserved ports are not assigned again until the process that reserved them has ended. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { freePortTriples } from "./ports.js";

test("port triples do not overlap", async () => {
  const bases = await freePortTriples(5);
  const ports = new Set(bases.flatMap((base) => [base, base + 1, base + 2]));
  assert.equal(ports.size, 15);
});

test("an assigned triple is not assigned again, even if nobody listens on it yet", async (t) => {
  const random = t.mock.method(Math, "random");
  const [first = 0] = await freePortTriples(1);
  const draw = random.mock.calls.at(-1)?.result ?? assert.fail("ports are drawn at random");
  random.mock.resetCalls();
  random.mock.mockImplementationOnce(() => draw, 0);
  const [second = 0] = await freePortTriples(1);
  assert.equal(random.mock.calls[0]?.result, draw);
  assert.notEqual(second, first);
});
