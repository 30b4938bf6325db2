/** Runs every call that accesses storage on a disk that fails at its n-th operation, for increasing n; see run.ts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CASES } from "./cases.js";
import { sweep } from "./sweep.js";

for (const one of CASES) {
  test(`${one.name}: a disk failure at its n-th operation has a known result`, async () => {
    const { met, problems } = await sweep(one, 3);
    assert.deepEqual(problems, []);
    assert.ok(met > 0, "no fault was met");
  });
}
