/** Tests the limits of concurrent work through the client, with real masters. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MasterClient } from "../../shared/client/index.js";
import { Deployment } from "../../test/kit/deployment.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";

const TIMEOUT = { timeoutMs: HANG_MS };

test("limits change while the masters run, one at a time, and every master has them", async (t) => {
  const d = await Deployment.open(t, 0);
  const masters = new MasterClient(d.members.map(({ apiAddress }) => apiAddress));
  t.after(() => masters.close());
  await eventually("the masters plan", async () => (await masters.status(TIMEOUT)).mode === "running");
  const before = await masters.limits(TIMEOUT);
  assert.deepEqual(before, {
    copies: 64,
    copiesPerHost: 8,
    restartsPerHost: 64,
    requestsPerHost: 256,
    snapshotBytesPerSecond: 0,
  });
  const dry = await masters.setLimits({ copies: 2 }, { dryRun: true, ...TIMEOUT });
  assert.equal(dry.copies, 2);
  assert.deepEqual(await masters.limits(TIMEOUT), before, "a dry run changes nothing");
  const after = { ...before, copies: 2 };
  assert.deepEqual(await masters.setLimits({ copies: 2 }, { reason: "peak", by: "ann@ops", ...TIMEOUT }), after);
  await d.closeMaster(await d.leaderId());
  assert.deepEqual(await masters.limits(TIMEOUT), after);
  const events = (await masters.events(TIMEOUT)).filter(({ kind }) => kind === "masters.limits");
  assert.deepEqual(
    events.map(({ text }) => text),
    ["copies 2, to one host 8: peak (by ann@ops)"],
  );
  await assert.rejects(masters.setLimits({ copies: 1e6 }, TIMEOUT), { code: "DL_ERR_INVALID_ARGUMENT" });
  await assert.rejects(masters.setLimits({ snapshotBytesPerSecond: 20 }, TIMEOUT), /is 20, expected 1000000 to/);
  await assert.rejects(masters.setLimits({ copies: 0 }, TIMEOUT), /copies is 0/);
  await eventually("the feature level allows a rate", () =>
    masters.setLimits({ snapshotBytesPerSecond: 2e6 }, TIMEOUT),
  );
  assert.deepEqual(await masters.setLimits({ snapshotBytesPerSecond: 0 }, TIMEOUT), after, "0 removes only the rate");
  assert.deepEqual(await masters.setLimits({}, { reset: true, ...TIMEOUT }), before);
});
