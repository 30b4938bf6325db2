/**
 * Records the stops of a host's event loop. The module of the application calls `recordStops`. A stop is the processor
 * time that the main thread uses between two runs of a timer, so a wait for a shared core does not count. Only Linux
 * tells that time.
 */
import { appendFileSync, existsSync, openSync, readFileSync, readSync } from "node:fs";
import { PerformanceObserver } from "node:perf_hooks";

const THREAD_TIMES = "/proc/thread-self/schedstat";
const EVERY_MS = 5;
const RECORDED_MS = 10;

/** The longest stops of any host, in milliseconds; 0 if all were short. */
export interface Stops {
  /** Those that have no long garbage collection. */
  readonly ownMs: number;
  readonly collectionMs: number;
}

/** Times are of the wall clock. A collection has no `cpuMs`. */
interface Span {
  readonly pid: number;
  readonly fromMs: number;
  readonly toMs: number;
  readonly cpuMs?: number;
}

export function recordStops(file: string): void {
  if (!existsSync(THREAD_TIMES)) return;
  const record = (fromMs: number, toMs: number, cpuMs?: number): void => {
    const { timeOrigin } = performance;
    const span = { pid: process.pid, fromMs: timeOrigin + fromMs, toMs: timeOrigin + toMs, cpuMs };
    appendFileSync(file, `${JSON.stringify(span)}\n`);
  };
  new PerformanceObserver((list) => {
    for (const { startTime, duration } of list.getEntries())
      if (duration >= RECORDED_MS) record(startTime, startTime + duration);
  }).observe({ type: "gc" });
  const [times, text] = [openSync(THREAD_TIMES, "r"), Buffer.alloc(64)];
  let last: { readonly atMs: number; readonly usedMs: number } | undefined;
  setInterval(() => {
    const usedMs = Number.parseInt(text.toString("latin1", 0, readSync(times, text, 0, text.length, 0)), 10) / 1e6;
    const atMs = performance.now();
    if (last !== undefined && usedMs - last.usedMs >= RECORDED_MS) record(last.atMs, atMs, usedMs - last.usedMs);
    last = { atMs, usedMs };
  }, EVERY_MS).unref();
}

export function stopsSince(file: string, sinceMs: number): Stops {
  const lines = existsSync(file) ? readFileSync(file, "utf8").split("\n").slice(0, -1) : [];
  const spans = lines.map((line): Span => JSON.parse(line)).filter(({ toMs }) => toMs > sinceMs);
  const collections = spans.filter(({ cpuMs }) => cpuMs === undefined);
  const longest = { ownMs: 0, collectionMs: 0 };
  for (const { pid, fromMs, toMs, cpuMs = 0 } of spans) {
    const isCollection = collections.some((one) => one.pid === pid && one.fromMs < toMs && fromMs < one.toMs);
    const kind = isCollection ? "collectionMs" : "ownMs";
    longest[kind] = Math.max(longest[kind], cpuMs);
  }
  return longest;
}
