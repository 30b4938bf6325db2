/** What processes and their children have used so far, as Linux counts it. Elsewhere all figures are 0. */
import { readdirSync, readFileSync } from "node:fs";

export interface Usage {
  readonly cpuMs: number;
  /** Calls of `write` and its relatives. Linux does not count `send`, which PostgreSQL uses for its sockets. */
  readonly writes: number;
  /** Times that a thread went to sleep. */
  readonly sleeps: number;
}

/** A process or thread may end at any time. */
function orElse<T>(read: () => T, otherwise: T): T {
  try {
    return read();
  } catch {
    return otherwise;
  }
}

const textOf = (path: string): string => orElse(() => readFileSync(path, "utf8"), "");
const numberIn = (path: string, pattern: RegExp): number => Number(pattern.exec(textOf(path))?.[1] ?? 0);
const threadsOf = (pid: number): string[] =>
  orElse(() => readdirSync(`/proc/${pid}/task`), []).map((thread) => `/proc/${pid}/task/${thread}`);
const sum = <T>(items: readonly T[], value: (item: T) => number): number =>
  items.reduce((total, item) => total + value(item), 0);

function withChildren(pids: readonly number[]): number[] {
  const parents = new Map<number, number>();
  for (const name of orElse(() => readdirSync("/proc"), [])) {
    if (/^\d+$/.test(name)) parents.set(Number(name), numberIn(`/proc/${name}/stat`, /\) \S (\d+)/));
  }
  const belongs = (pid: number): boolean => pid > 1 && (pids.includes(pid) || belongs(parents.get(pid) ?? 0));
  return [...parents.keys()].filter(belongs);
}

export function usageOf(pids: readonly number[]): Usage {
  const all = withChildren(pids);
  const threads = all.flatMap(threadsOf);
  return {
    cpuMs: sum(threads, (thread) => numberIn(`${thread}/schedstat`, /^(\d+)/)) / 1e6,
    writes: sum(all, (pid) => numberIn(`/proc/${pid}/io`, /^syscw: (\d+)/m)),
    sleeps: sum(threads, (thread) => numberIn(`${thread}/status`, /^voluntary_ctxt_switches:\s+(\d+)/m)),
  };
}

/** Without mapped files, which the kernel can drop. */
export function privateMiB(pid: number): number {
  return numberIn(`/proc/${pid}/status`, /^RssAnon:\s+(\d+)/m) / 1024;
}

/** Proportional set size: memory that processes share counts once. */
export function memoryMiB(pids: readonly number[]): number {
  return sum(withChildren(pids), (pid) => numberIn(`/proc/${pid}/smaps_rollup`, /^Pss:\s+(\d+)/m)) / 1024;
}

export interface DiskUsage {
  readonly cpuMs: number;
  readonly readBytes: number;
  /** Page faults of the event loop's thread that had to wait for the disk. */
  readonly waits: number;
}

/** Fields of /proc/PID/stat, counted from the one after the name. Its times are in ticks of 10 ms. */
const STAT = { majorFaults: 9, times: [11, 12, 13, 14], tickMs: 10 };

/** Includes the child processes that have ended. `before` is subtracted. */
export function diskUsageOf(
  pids: readonly number[],
  before: DiskUsage = { cpuMs: 0, readBytes: 0, waits: 0 },
): DiskUsage {
  const field = (path: string, at: number): number =>
    Number(textOf(`${path}/stat`).split(") ")[1]?.split(" ")[at] ?? 0);
  return {
    cpuMs: STAT.tickMs * sum(pids, (pid) => sum(STAT.times, (at) => field(`/proc/${pid}`, at))) - before.cpuMs,
    readBytes: sum(pids, (pid) => numberIn(`/proc/${pid}/io`, /^read_bytes: (\d+)/m)) - before.readBytes,
    waits: sum(pids, (pid) => field(`/proc/${pid}/task/${pid}`, STAT.majorFaults)) - before.waits,
  };
}
