/** Tests warnings about a host's disk. balance-load.test.ts tests the planner's rules for disks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { HostLoad } from "../../../shared/types/control.js";
import { roomWarning } from "../index.js";

const GIB = 2 ** 30;
const LOAD: HostLoad = {
  ...{ replicas: 3, leaders: 1, rssBytes: 0, diskWriteMs: 0, loopDelayMs: 0, cpuPercent: 0 },
  ...{ diskUsedBytes: GIB, diskFreeBytes: 50 * GIB, diskSizeBytes: 100 * GIB, diskFull: false, writesPerSecond: 0 },
};

test("`host list` reports a full or nearly full disk, whichever program filled it", () => {
  const cases: readonly [Partial<HostLoad>, string][] = [
    [{}, ""],
    [{ diskFreeBytes: 4.5 * GIB }, "disk nearly full: 4 % free"],
    [{ diskFreeBytes: 0 }, "disk full"],
    [{ diskFull: true }, "disk full: writes are refused"],
    // Version 0.1 reports no disk size.
    [{ diskFreeBytes: 0, diskSizeBytes: 0 }, "disk full"],
    [{ diskFreeBytes: 0, diskSizeBytes: 0, diskUsedBytes: 0 }, ""],
  ];
  for (const [load, text] of cases) assert.equal(roomWarning("disk", { ...LOAD, ...load }), text, JSON.stringify(load));
  assert.equal(roomWarning("disk", undefined), "");
});
