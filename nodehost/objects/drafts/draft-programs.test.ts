/**
 * Random programs give the same states on replicated objects as on plain values. `DRUMLINE_PROGRAMS=N` runs N of them,
 * and `DRUMLINE_FIRST_PROGRAM=SEED` begins with that one.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Differential } from "../../../test/kit/drafts/differential.js";
import { FIRST_SEED, volume } from "../../../test/kit/volume.js";

test("a command leaves the state that it leaves in a plain value, or fails and names the place", (t) => {
  const first = Number(process.env["DRUMLINE_FIRST_PROGRAM"] ?? FIRST_SEED - 1);
  const count = Number(process.env["DRUMLINE_PROGRAMS"] ?? volume(3_000, 30_000));
  const differential = new Differential();
  for (let seed = first; seed < first + count; seed++) differential.check(seed);
  const { stored, failed } = differential.counts;
  t.diagnostic(`${count} programs: ${stored} commands were stored, ${failed} failed`);
  assert.ok(count < 100 || (failed > 0 && stored > 2 * failed), "most commands are stored, and some fail");
});
