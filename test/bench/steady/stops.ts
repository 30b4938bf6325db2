/**
 * Records the stops of a host's event loop. The module of the application calls `recordStops`. A stop is the processor
 * time that the main thread uses between two runs of a timer, so a wait for a shared core does not count, and garbage
 * collection does. Only Linux tells that time.
 */
import { appendFileSync, existsSync, openSync, readFileSync, readSync } from "node:fs";

const THREAD_TIMES = "/proc/thread-self/schedstat";
const EVERY_MS = 5;
const RECORDED_MS = 10;

export function recordStops(file: string): void {
  if (!existsSync(THREAD_TIMES)) return;
  const [times, text] = [openSync(THREAD_TIMES, "r"), Buffer.alloc(64)];
  let lastMs: number | undefined;
  setInterval(() => {
    const usedMs = Number.parseInt(text.toString("latin1", 0, readSync(times, text, 0, text.length, 0)), 10) / 1e6;
    const stopMs = usedMs - (lastMs ?? usedMs);
    if (stopMs >= RECORDED_MS) appendFileSync(file, `${Date.now()} ${stopMs} ${process.pid}\n`);
    lastMs = usedMs;
  }, EVERY_MS).unref();
}

/** The longest stop of any host that has ended after this time of the wall clock; 0 if all were short. */
export function longestStop(file: string, sinceMs: number): number {
  const lines = existsSync(file) ? readFileSync(file, "utf8").trim().split("\n") : [];
  const stops = lines.map((line) => line.split(" ").map(Number));
  return stops.reduce((longest, [atMs = 0, stopMs = 0]) => (atMs > sinceMs ? Math.max(longest, stopMs) : longest), 0);
}
