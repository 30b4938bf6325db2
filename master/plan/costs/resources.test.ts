/**
 * Tests what the resources say about hosts and shards.
 * capacity-tracker.integration.test.ts tests what the planner does with that.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterInfo, HostLoad } from "../../../shared/types/control.js";
import { capacityWarning, HEAP_RESOURCE } from "./resources.js";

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

test("objects that a host of 0.6 keeps encoded take four times the heap on an older host", () => {
  const load = { writesPerSecond: 0, readsPerSecond: 0, bytesPerSecond: 0, sizeBytes: 1, heapBytes: 100 };
  const kv = { app: "kv", load } as ClusterInfo;
  const objects: ClusterInfo = { ...kv, app: "main", split: { splitId: 0, phase: "open" } };
  const needs = (row: ClusterInfo, from: string, to: string) => HEAP_RESOURCE.needOf(row, from, to)?.restBytes;
  assert.deepEqual([needs(objects, "0.6.0", "0.5.0"), needs(objects, "0.10.1", "0.4.2")], [400, 400]);
  assert.deepEqual([needs(objects, "0.6.0", "0.6.1"), needs(objects, "0.5.0", "0.4.0")], [100, 100]);
  assert.equal(needs(kv, "0.6.0", "0.5.0"), 100);
  const tiny = { ...objects, load: { ...load, sizeBytes: 2_000, heapBytes: 3_000, items: 100 } };
  assert.equal(needs(tiny, "0.6.0", "0.5.0"), 40_000);
});
