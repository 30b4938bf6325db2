/** Tests the texts about backups and certificates, and when they need attention. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_BACKUPS } from "../db/index.js";
import { backupStatus, certificateStatus } from "./protection.js";

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
const NOW = 100 * DAY;

test("the status of backups has the last result, the last complete one, and what is due", () => {
  const good = { id: "B", masterId: 2, directory: "/b", startedAtMs: 1, endedAtMs: NOW - 3 * DAY, error: "" };
  const history = { ...NO_BACKUPS, last: good, lastComplete: good };
  const shown = (...args: [typeof NO_BACKUPS, number]) => {
    const { text, needsAttention } = backupStatus(args[0], { expression: "0 3 * * *", dueAtMs: args[1] }, NOW);
    return [text, needsAttention];
  };
  assert.deepEqual(shown(history, NOW + 5 * HOUR), ["complete 3 days ago (B on master 2); next in 5 h", false]);
  assert.deepEqual(shown(NO_BACKUPS, NOW - 6 * HOUR), ["none is recorded; the next was due 6 h ago", false]);
  assert.equal(shown(history, NOW - 6 * HOUR - 1)[1], true);
  assert.deepEqual(shown({ ...history, last: { ...good, endedAtMs: NOW - HOUR, error: "disk full" } }, NOW + 9_000), [
    "failed 60 min ago (disk full); the last complete one 3 days ago (B on master 2); next in 9 s",
    true,
  ]);
});

test("the status of certificates names those that expire soon, the CA, and who has not reported", () => {
  const shown = (caDays: number, ...days: (number | undefined)[]) => {
    const holders = days.map((left, at) => ({
      holder: `master ${at + 1}`,
      expiry: left === undefined ? left : { expiresAtMs: NOW + left * DAY, caExpiresAtMs: NOW + (caDays + at) * DAY },
    }));
    const { text, needsAttention } = certificateStatus(holders, NOW);
    return [text, needsAttention];
  };
  assert.deepEqual(shown(21, 90, 21), ["21 days left (the first of 2 to expire); CA: 21 days left", false]);
  assert.deepEqual(shown(20.9, 90), ["90 days left (master 1); CA: 20 days left", true]);
  assert.deepEqual(shown(500, 20.9, -0.1, 1, 2, 90, undefined), [
    "master 2: expired, master 3: 1 day left, master 4: 2 days left and 1 more; CA: 500 days left; not reported by master 6",
    true,
  ]);
});
