/**
 * Sets V8's flags for a process. The `drumline` command, the servers that it starts and the benchmarks all call `startUp`,
 * so a server behaves the same however it was started. The library never calls it.
 *
 * The flags are set at run time. That works because V8 reads them at each use, and it is needed because NODE_OPTIONS
 * does not accept them. A flag that the user gives to Node stays in force.
 */
"use strict";

const { subscribe } = require("node:diagnostics_channel");
const { totalmem } = require("node:os");
const { constants, PerformanceObserver } = require("node:perf_hooks");

/** The role of each command that keeps running. All other commands have the role "command". */
const ROLES = new Map([
  ["nodehost", "host"],
  ["serve", "host"],
  ["master", "server"],
  ["broker", "server"],
  ["dev", "server"],
  ["demo", "server"],
]);
const SMALL_MACHINE_BYTES = 2 ** 30;
/**
 * The heap may grow by `percent` between two full collections, but at least by `bytesMin`. New buffers count as growth,
 * so without a minimum a small heap would be collected several times per second.
 */
const GROWTH = { percent: 50, bytesMin: 64 * 2 ** 20 };

/** Returns the role of the process for `startUp`. `args` are the arguments of the `drumline` command. */
function roleOf(args) {
  return ROLES.get(args.find((arg) => ROLES.has(arg))) ?? "command";
}

/** True if the machine or container has so little memory that saving it matters more than speed. */
function isSmallMachine() {
  return Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY) <= SMALL_MACHINE_BYTES;
}

/** Sets V8's flags for this process. `role` is "host", "server" (any other long-running process) or "command". */
function startUp(role) {
  if (role !== "command" && !isSmallMachine()) countBuffersWithHeap();
  if (role === "host" && !isSmallMachine()) keepOptimizedCode();
  if (role === "host") keepCallsYoung();
  limitGarbageWithDataOnDisk();
}

function isGiven(pattern) {
  return pattern.test(`${process.execArgv}`);
}

function setFlag(flag) {
  require("node:v8").setFlagsFromString(flag);
}

/**
 * Makes V8 count buffers as growth of the heap. By default, about every 100 MiB of new buffers start a collection of the
 * whole heap, however large it is, and even if a collection of the young generation would free them.
 */
function countBuffersWithHeap() {
  if (!isGiven(/external[-_]memory/)) setFlag("--external-memory-accounted-in-global-limit");
}

/**
 * Keeps V8 from deoptimizing an idle host. In an idle process, V8's memory reducer frees the shapes of short-lived
 * objects, and discards the code that was optimized for them. Turning the reducer off leaves the garbage to the next
 * ordinary collection.
 */
function keepOptimizedCode() {
  if (!isGiven(/memory[-_]reducer/)) setFlag("--memory-reducer-gc-count=0");
}

/**
 * While a host starts or stalls, its calls outlive collections. V8 may then create the objects of all later calls in the
 * old generation, where they keep their buffers alive until a full collection.
 */
function keepCallsYoung() {
  if (!isGiven(/pretenuring/)) setFlag("--no-allocation-site-pretenuring");
}

/**
 * Limits heap growth once a replica that keeps its state on disk is opened. V8 lets garbage grow to several times the
 * live heap, but a host with data on disk needs that memory for the page cache.
 */
function limitGarbageWithDataOnDisk() {
  let isSet = isGiven(/heap[-_]growing/);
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
  const leastPercent = Math.round((100 * GROWTH.bytesMin) / require("node:v8").getHeapStatistics().used_heap_size);
  setFlag(`--heap-growing-percent=${Math.max(GROWTH.percent, leastPercent)}`);
}

module.exports = { isSmallMachine, roleOf, startUp };
