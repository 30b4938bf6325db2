/**
 * Tests what the resources say about hosts and shards.
 * capacity-tracker.integration.test.ts tests what the planner does with that.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { HostLoad } from "../../../shared/types/host-report.js";
import { capacityWarning } from "./resources.js";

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
    [{ diskFull: true }, "disk full: only its reserve is left"],
    // The host could not measure its disk.
    [{ diskFreeBytes: 0, diskSizeBytes: 0 }, ""],
  ];
  for (const [load, text] of cases)
    assert.equal(capacityWarning("disk", { ...LOAD, ...load }), text, JSON.stringify(load));
  assert.equal(capacityWarning("disk", undefined), "");
});
