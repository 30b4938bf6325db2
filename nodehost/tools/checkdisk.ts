/**
 * Measures whether a disk is fast enough for the log. For a few seconds it writes in the same way as the log does: one
 * durable write at a time, into a zero-filled file. Then it describes what to expect of a host on that disk.
 */
import { createHistogram } from "node:perf_hooks";
import type { Env } from "../../shared/env/env.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { OpError, toDiskOpError } from "../../shared/errors.js";
import type { FileHandle, Files } from "../../shared/files/port.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { FUNCTION, NUMBER, OBJECT, OptionTable, STRING } from "../../shared/input/option-table.js";

const OPTIONS = new OptionTable<CheckDiskOptions>({
  directory: STRING,
  forMs: NUMBER,
  progress: FUNCTION,
  files: OBJECT,
  env: OBJECT,
});

/**
 * The sizes of the test writes. The smaller size matches the log's smallest frame, and the larger size matches a frame
 * under load.
 */
const SIZES_BYTES = [8 * 1024, 64 * 1024] as const;
const FILE_BYTES = 16 * 1024 * 1024;
const ZERO_CHUNK_BYTES = 1024 * 1024;
/** A write faster than this cannot have reached a medium that survives a power loss. */
const IMPLAUSIBLE_MS = 0.02;

/** Where `checkDisk` measures, and for how long. */
export interface CheckDiskOptions {
  /** Directory for the log. Must exist; a temporary file is created in it. */
  readonly directory: string;
  /** Duration of all measurements together. Default 4,000, at least 200. */
  readonly forMs?: number;
  /** Called with the completed fraction, from 0 to 1. */
  readonly progress?: (part: number) => void;
  readonly files?: Files;
  readonly env?: Env;
}

/**
 * The latency and throughput of a series of durable writes. The writes have the same size and run one after the other.
 */
export interface DiskMeasurement {
  readonly writeBytes: number;
  readonly writes: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  readonly writesPerSecond: number;
  readonly bytesPerSecond: number;
}

/**
 * The rating of a disk, by the 99th percentile of its write latency: "good" up to 5 ms, "usable" up to 25 ms, "slow" up
 * to 125 ms, and "unsuitable" above that. "implausible" means that writes are too fast to be durable.
 */
export type DiskVerdict = "good" | "usable" | "slow" | "unsuitable" | "implausible";

/** The result of a disk check: the measurements, and what to expect of a host that keeps its log in `directory`. */
export interface CheckDiskReport {
  readonly directory: string;
  readonly measurements: readonly DiskMeasurement[];
  readonly verdict: DiskVerdict;
  /** Recommendation for this disk. */
  readonly advice: string;
}

/**
 * Measures the latency of durable writes in a directory. Rejects with DL_ERR_INVALID_ARGUMENT if the directory does not
 * exist. May also reject with DL_ERR_DISK_FULL or DL_ERR_STORAGE_FAILED.
 */
export async function checkDisk(options: CheckDiskOptions): Promise<CheckDiskReport> {
  OPTIONS.require("checkDisk", options);
  const { directory, forMs = 4_000, progress = () => {} } = options;
  if (!(forMs >= 200)) throw new OpError("DL_ERR_INVALID_ARGUMENT", `forMs is ${forMs}, expected at least 200`);
  const files = options.files ?? createRealFiles();
  const env = options.env ?? createRealEnv();
  if (!(await files.exists(directory))) throw new OpError("DL_ERR_INVALID_ARGUMENT", `${directory} does not exist`);
  const path = `${directory}/checkdisk-${process.pid}.tmp`;
  try {
    const handle = await files.open(path, { create: true, exclusive: true, durable: true });
    try {
      await zeroWrite(handle);
      const measurements: DiskMeasurement[] = [];
      for (const [i, writeBytes] of SIZES_BYTES.entries()) {
        const share = 1 / SIZES_BYTES.length;
        const onProgress = (part: number): void => progress((i + part) * share);
        measurements.push(await measure(handle, env, { writeBytes, forMs: forMs * share, onProgress }));
      }
      return { directory, measurements, ...assessDiskLatency(measurements) };
    } finally {
      await handle.close();
    }
  } catch (error) {
    throw toDiskOpError(error, path);
  } finally {
    await files.remove(path).catch(() => {});
  }
}

async function zeroWrite(handle: FileHandle): Promise<void> {
  const zeros = new Uint8Array(ZERO_CHUNK_BYTES);
  for (let at = 0; at < FILE_BYTES; at += zeros.length) await handle.write(zeros, at);
  await handle.sync();
}

interface Task {
  readonly writeBytes: number;
  readonly forMs: number;
  readonly onProgress: (part: number) => void;
}

async function measure(
  handle: FileHandle,
  env: Env,
  { writeBytes, forMs, onProgress }: Task,
): Promise<DiskMeasurement> {
  const bytes = new Uint8Array(writeBytes).fill(0x5a);
  const histogram = createHistogram();
  const startMs = env.now();
  let nowMs = startMs;
  let writes = 0;
  while (nowMs - startMs < forMs || writes === 0) {
    await handle.write(bytes, (writes * writeBytes) % FILE_BYTES);
    const endMs = env.now();
    histogram.record(Math.max(1, Math.round((endMs - nowMs) * 1e6)));
    nowMs = endMs;
    writes += 1;
    if (writes % 64 === 0) onProgress(Math.min(1, (nowMs - startMs) / forMs));
  }
  const seconds = (nowMs - startMs) / 1000;
  const ms = (nanoseconds: number): number => Math.round(nanoseconds / 1e3) / 1e3;
  return {
    writeBytes,
    writes,
    p50Ms: ms(histogram.percentile(50)),
    p99Ms: ms(histogram.percentile(99)),
    maxMs: ms(histogram.max),
    writesPerSecond: Math.round(writes / seconds),
    bytesPerSecond: Math.round((writes * writeBytes) / seconds),
  };
}

/** Rates a disk by its measurements, and gives advice. Exported for its test. */
export function assessDiskLatency(
  measurements: readonly DiskMeasurement[],
): Pick<CheckDiskReport, "verdict" | "advice"> {
  const p50Ms = Math.max(...measurements.map((m) => m.p50Ms));
  const p99Ms = Math.max(...measurements.map((m) => m.p99Ms));
  const fastestMs = Math.min(...measurements.map((m) => m.p50Ms));
  if (fastestMs < IMPLAUSIBLE_MS) {
    const advice = `a durable write takes only ${fastestMs} ms: syncs may stop at a cache that a power failure would erase`;
    return { verdict: "implausible", advice };
  }
  if (p99Ms <= 5) return { verdict: "good", advice: "group commit hides it; the default timing fits" };
  if (p99Ms <= 25) {
    return { verdict: "usable", advice: `about ${p50Ms} ms per write of one client; the default timing fits` };
  }
  const late = `one write in a hundred takes ${p99Ms} ms`;
  if (p99Ms > 125) {
    return {
      verdict: "unsuitable",
      advice: `${late}: leaders would lose their shards; put the log (walDir) elsewhere`,
    };
  }
  // A host transfers its leaderships away when a write takes longer than half an election timeout. An election timeout
  // is by default ten ticks of `rttMs` each, so the limit is 5 * `rttMs`. Recommend an `rttMs` of four times the 99th
  // percentile, rounded up to a multiple of 50 ms. That raises the limit to at least 20 times the percentile.
  const rttMs = Math.ceil((p99Ms * 4) / 50) * 50;
  return { verdict: "slow", advice: `${late}: set rttMs to ${rttMs} or more, or put the log (walDir) elsewhere` };
}
