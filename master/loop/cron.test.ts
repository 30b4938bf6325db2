/** Tests which schedule expressions are valid, and their times, also when daylight saving begins and ends. */
import assert from "node:assert/strict";
import { test } from "node:test";
import cron from "node-cron";
import { isOpError } from "../../shared/errors.js";
import { checkCronExpression, nextCronTime, splitCronByDayFields } from "./cron.js";

/** The next times in this zone, written in UTC. */
function times(zone: string, expression: string, after: string, count: number): string[] {
  process.env["TZ"] = zone;
  let ms = Date.parse(`${after}Z`);
  return Array.from({ length: count }, () => {
    ms = nextCronTime(expression, ms);
    return new Date(ms).toISOString().replace(/(:00)?\.000Z$/, "");
  });
}

test("cron expressions are checked before a master opens anything", () => {
  for (const good of ["0 3 * * *", "*/5 * * * * *", "0 22 * * Mon-Fri"]) checkCronExpression("backupSchedule", good);
  for (const bad of ["", "3am", "61 * * * *", "* * *"]) {
    assert.throws(
      () => checkCronExpression("backupSchedule", bad),
      (e) => isOpError(e) && e.code === "DL_ERR_INVALID_CONFIG" && /backupSchedule is /.test(e.message),
      bad,
    );
  }
});

test("a day of the month and a day of the week: either matches, as in cron(5)", () => {
  assert.deepEqual(splitCronByDayFields("0 3 1,15 * 5"), ["0 3 1,15 * *", "0 3 * * 5"]);
  assert.deepEqual(splitCronByDayFields("30 0 3 13 6 Fri"), ["30 0 3 13 6 *", "30 0 3 * 6 Fri"]);
  for (const one of ["0 3 * * 5", "0 3 1 * *", "0 3 */2 * 5", "0 3 ? * 5", "@daily"]) {
    assert.deepEqual(splitCronByDayFields(one), [one]);
  }
  assert.deepEqual(times("UTC", "0 3 15 * 5", "2026-06-10T00:00", 2), ["2026-06-12T03:00", "2026-06-15T03:00"]);
});

test("away from a change of the clock, the times are those of node-cron", (t) => {
  process.env["TZ"] = "Asia/Kathmandu";
  const now = Date.parse("2026-12-31T18:14:58.500Z");
  t.mock.timers.enable({ apis: ["Date"], now });
  const rare = ["0 0 29 2 *", "0 3 L * *", "0 3 15W * *", "0 3 * * 2#3", "0 3 * * 5L"];
  for (const expression of ["* * * * * *", "40,10 5,1 7,2 * * *", "0 22 * * Mon-Fri", "@weekly", ...rare]) {
    const task = cron.createTask(expression, () => {});
    let ms = now;
    for (const expected of task.getNextRuns(5)) {
      ms = nextCronTime(expression, ms);
      assert.equal(ms, expected.getTime(), expression);
    }
    void task.destroy();
  }
  assert.equal(cron.getTasks().size, 0);
});

test("a time that daylight saving removes is due at the change, once", () => {
  const helsinki = ["2026-03-28T01:00", "2026-03-29T01:00", "2026-03-30T00:00"];
  assert.deepEqual(times("Europe/Helsinki", "0 3 * * *", "2026-03-28T00:00", 3), helsinki);
  const berlin = ["2026-03-29T01:00", "2026-03-30T00:15"];
  assert.deepEqual(times("Europe/Berlin", "15,30 2 * * *", "2026-03-29T00:00", 2), berlin);
  // Here the last hour of a Saturday is removed.
  assert.deepEqual(times("America/Nuuk", "30 23 * * Sat", "2026-03-29T00:59", 1), ["2026-03-29T01:00"]);
});

test("a time that occurs twice is due once, but what runs every hour has no pause", () => {
  const nightly = ["2026-10-25T00:30", "2026-10-26T01:30"];
  assert.deepEqual(times("Europe/Berlin", "30 2 * * *", "2026-10-25T00:00", 2), nightly);
  assert.deepEqual(times("Europe/Berlin", "30 2 * * *", "2026-10-25T01:10", 1), nightly.slice(1));
  const hourly = ["2026-10-25T00:30", "2026-10-25T01:30", "2026-10-25T02:30"];
  assert.deepEqual(times("Europe/Berlin", "30 * * * *", "2026-10-25T00:00", 3), hourly);
});
