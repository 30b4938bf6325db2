/**
 * Sets when V8 collects garbage in the processes of the `drumline` command. V8 reads these flags at each use, and
 * NODE_OPTIONS does not take them. A flag that the user gives to Node stays in force.
 */
"use strict";

const { subscribe } = require("node:diagnostics_channel");
const { constants, PerformanceObserver } = require("node:perf_hooks");

/** New buffers count as growth, so a share of a small heap would be used up several times a second. */
const GROWTH = { percent: 50, bytesMin: 64 * 2 ** 20 };

/**
 * V8 collects the young generation when its buffers reach four times this capacity. With the default of Node 24, a
 * collection of the whole heap always comes first. Another version of V8 may not know the flag.
 */
function collectBuffersYoung() {
  if (!process.versions.v8.startsWith("13.") || /new[-_]space/.test(`${process.execArgv}`)) return;
  require("node:v8").setFlagsFromString("--scavenger-max-new-space-capacity-mb=4");
}

/** V8 lets garbage grow to several times the live heap. A host with data on disk needs that memory for the page cache. */
function limitGarbageWithDataOnDisk() {
  let isSet = /heap[-_]growing/.test(`${process.execArgv}`);
  subscribe("drumline:disk-store-opened", () => {
    if (isSet) return;
    isSet = true;
    setGrowth();
    new PerformanceObserver((list) => {
      if (list.getEntries().some(({ detail }) => detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR)) setGrowth();
    }).observe({ type: "gc" });
  });
}

function setGrowth() {
  const v8 = require("node:v8");
  const leastPercent = Math.round((100 * GROWTH.bytesMin) / v8.getHeapStatistics().used_heap_size);
  v8.setFlagsFromString(`--heap-growing-percent=${Math.max(GROWTH.percent, leastPercent)}`);
}

module.exports = { collectBuffersYoung, limitGarbageWithDataOnDisk };
