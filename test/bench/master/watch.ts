/**
 * Measures the cost of a master process; loaded before its program (`node --import`). At each SIGUSR2 it prints the
 * figures since the last one as a line of JSON, and turns the timing of tasks on or off. Timing every callback has a
 * cost of its own, so the CPU figure comes from a phase without it.
 *
 * A task is one callback of the event loop or one continuation of a promise. Its length is the CPU time of the
 * event loop's thread: real time would include waiting for a core on a busy machine, and the time of the whole process
 * would include other threads that collect garbage and compile.
 */
import { createHook, executionAsyncResource } from "node:async_hooks";
import { existsSync, openSync, readSync, writeFileSync } from "node:fs";
import { Session } from "node:inspector";
import { join } from "node:path";
import { constants, monitorEventLoopDelay, PerformanceObserver, performance } from "node:perf_hooks";
import { getHeapStatistics } from "node:v8";

export interface Figures {
  readonly event: "figures";
  readonly seconds: number;
  readonly cpuSeconds: number;
  /**
   * Live heap after the last full collection. A collection is forced (`--expose-gc`) only if there was none: with a
   * gigabyte it takes seconds, which would cost a master its leadership.
   */
  readonly heapBytes: number;
  readonly rssBytes: number;
  readonly delayP99Ms: number;
  readonly delayMaxMs: number;
  readonly gcSeconds: number;
  readonly gcMaxMs: number;
  /** Undefined while tasks are not timed. */
  readonly taskMaxMs?: number;
  /** The longest tasks, longest first. */
  readonly tasks?: readonly string[];
}

interface Task {
  readonly startMs: number;
  readonly endMs: number;
  readonly cpuMs: number;
  readonly kind: string;
}

const RESOLUTION_MS = 5;
const NOTED_MS = 2;
const SHOWN = 5;

const delay = monitorEventLoopDelay({ resolution: RESOLUTION_MS });
delay.enable();

const collections: { readonly startMs: number; readonly durationMs: number }[] = [];
let liveBytes: number | undefined;
new PerformanceObserver((list) => {
  for (const entry of list.getEntries()) {
    collections.push({ startMs: entry.startTime, durationMs: entry.duration });
    const kind = (entry as { readonly detail?: { readonly kind?: number } }).detail?.kind;
    if (kind === constants.NODE_PERFORMANCE_GC_MAJOR) liveBytes = getHeapStatistics().used_heap_size;
  }
}).observe({ entryTypes: ["gc"] });

function liveHeap(): number {
  if (liveBytes !== undefined) return liveBytes;
  globalThis.gc?.();
  return getHeapStatistics().used_heap_size;
}

/** On Linux this file begins with the nanoseconds on a processor, followed by a space. */
const SCHEDULE = `/proc/self/task/${process.pid}/schedstat`;
const schedule = existsSync(SCHEDULE) ? openSync(SCHEDULE, "r") : undefined;
const digits = Buffer.alloc(32);

/** CPU time of the event loop's thread; of the whole process on systems that do not report it per thread. */
function cpuNowMs(): number {
  if (schedule === undefined) {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1_000;
  }
  const length = readSync(schedule, digits, 0, digits.length, 0);
  return Number.parseInt(digits.toString("latin1", 0, length), 10) / 1e6;
}

let tasks: Task[] = [];
let depth = 0;
let startMs = 0;
let startCpuMs = 0;
const hook = createHook({
  before() {
    depth += 1;
    if (depth > 1) return;
    startMs = performance.now();
    startCpuMs = cpuNowMs();
  },
  after() {
    // Timing was turned on in the middle of this task.
    if (depth === 0) return;
    depth -= 1;
    const endMs = performance.now();
    if (depth > 0 || endMs - startMs < NOTED_MS) return;
    const kind = executionAsyncResource()?.constructor?.name ?? "";
    tasks.push({ startMs, endMs, cpuMs: cpuNowMs() - startCpuMs, kind });
  },
});

/** Directory for a CPU profile of each phase; none by default. */
const profiles = process.env["BENCH_PROFILE"];
const session = new Session();
if (profiles !== undefined) {
  session.connect();
  session.post("Profiler.enable");
  session.post("Profiler.start");
}

function saveProfile(directory: string): void {
  session.post("Profiler.stop", (_error, { profile }) => {
    writeFileSync(join(directory, `master-${process.pid}-${Date.now()}.cpuprofile`), JSON.stringify(profile));
  });
  session.post("Profiler.start");
}

let timing = false;
let since = { ms: performance.now(), cpu: process.cpuUsage() };

process.on("SIGUSR2", () => {
  // Node reports the most recent collections one turn later.
  setTimeout(() => {
    const nowMs = performance.now();
    const { user, system } = process.cpuUsage(since.cpu);
    const { rss } = process.memoryUsage();
    const figures: Figures = {
      event: "figures",
      seconds: (nowMs - since.ms) / 1_000,
      cpuSeconds: (user + system) / 1e6,
      heapBytes: liveHeap(),
      rssBytes: rss,
      delayP99Ms: Math.max(0, delay.percentile(99) / 1e6 - RESOLUTION_MS),
      delayMaxMs: Math.max(0, delay.max / 1e6 - RESOLUTION_MS),
      gcSeconds: collections.reduce((sum, { durationMs }) => sum + durationMs, 0) / 1_000,
      gcMaxMs: Math.max(0, ...collections.map(({ durationMs }) => durationMs)),
      ...(timing ? longest() : {}),
    };
    process.stdout.write(`${JSON.stringify(figures)}\n`);
    if (profiles !== undefined) saveProfile(profiles);
    timing = !timing;
    if (timing) hook.enable();
    else hook.disable();
    depth = 0;
    tasks = [];
    collections.length = 0;
    delay.reset();
    since = { ms: performance.now(), cpu: process.cpuUsage() };
  }, 20);
});

function longest(): Pick<Figures, "taskMaxMs" | "tasks"> {
  const sorted = tasks.map((task) => ({ ...task, ms: lengthOf(task) })).sort((a, b) => b.ms - a.ms);
  const shown = sorted.slice(0, SHOWN).map(({ ms, kind }) => `${ms.toFixed(1)} ms ${kind}`);
  return { taskMaxMs: sorted[0]?.ms ?? 0, tasks: shown };
}

/** Length of a task without the garbage collections in it. */
function lengthOf({ startMs: fromMs, endMs, cpuMs }: Task): number {
  let gcMs = 0;
  for (const gc of collections) if (gc.startMs >= fromMs && gc.startMs < endMs) gcMs += gc.durationMs;
  return Math.max(0, Math.min(endMs - fromMs, cpuMs) - gcMs);
}
