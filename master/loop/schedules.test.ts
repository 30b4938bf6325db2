/** Tests which schedule expressions are valid, that errors name the setting, and that a late run is made. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRealEnv } from "../../shared/env/real-env.js";
import { isOpError } from "../../shared/errors.js";
import type { Master } from "./master.js";
import { checkExpression, expressionsOf, Schedules } from "./schedules.js";

test("cron expressions are checked before a master opens anything", () => {
  for (const good of ["0 3 * * *", "*/5 * * * * *", "0 22 * * Mon-Fri"]) checkExpression("backupSchedule", good);
  for (const bad of ["", "3am", "61 * * * *", "* * *"]) {
    assert.throws(
      () => checkExpression("backupSchedule", bad),
      (e) => isOpError(e) && e.code === "DL_ERR_INVALID_CONFIG" && /backupSchedule is /.test(e.message),
      bad,
    );
  }
});

test("a day of the month and a day of the week: either matches, as in cron(5)", () => {
  assert.deepEqual(expressionsOf("0 3 1,15 * 5"), ["0 3 1,15 * *", "0 3 * * 5"]);
  assert.deepEqual(expressionsOf("30 0 3 13 6 Fri"), ["30 0 3 13 6 *", "30 0 3 * 6 Fri"]);
  for (const one of ["0 3 * * 5", "0 3 1 * *", "0 3 */2 * 5", "0 3 ? * 5", "@daily"]) {
    assert.deepEqual(expressionsOf(one), [one]);
  }
});

test("a backup that was due while the event loop was busy is made afterwards", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout", "Date"], now: new Date(2026, 0, 1, 2, 59) });
  await new Promise<void>((resolve) => {
    const backup = async (): Promise<object> => {
      resolve();
      return { failed: 0, directory: "", warnings: [] };
    };
    const master = { loop: { fence: 1 }, backup } as unknown as Master;
    const backupOptions = { expression: "0 3 * * *", directory: "/backups", keep: 1, mastersOnly: false };
    const schedules = new Schedules(createRealEnv(), master, {
      backup: backupOptions,
      balance: undefined,
      scrub: undefined,
    });
    t.after(() => schedules.close());
    // Timers that are due only run at the end of this time.
    t.mock.timers.tick(30 * 60_000);
  });
});
