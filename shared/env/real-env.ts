/** The Env of a real process. Its timers do not keep the process alive; sockets and files do. */
import { randomBytes, randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { performance } from "node:perf_hooks";
import type { crc32 } from "@node-rs/crc32";
import { SHORT_CRC_BYTES, crc32 as tableCrc32 } from "../codec/crc32.js";
import {
  type Env,
  type Logger,
  type Metrics,
  noMetrics,
  pause,
  type Random,
  silentLogger,
  type Timers,
} from "./env.js";
import { realHeap } from "./heap.js";

export function createRealEnv(options: { readonly logger?: Logger; readonly metrics?: Metrics } = {}): Env {
  return {
    now: () => performance.now(),
    wallClockMs: () => Date.now(),
    timers: realTimers,
    random: createRealRandom(),
    logger: options.logger ?? silentLogger,
    metrics: options.metrics ?? noMetrics,
    crc32: nativeCrc32(),
    rssBytes: () => process.memoryUsage.rss(),
    cpuMs: () => {
      const { user, system } = process.cpuUsage();
      return (user + system) / 1_000;
    },
    heap: realHeap,
  };
}

/** Twice as fast as zlib's. Loaded on first use, so that clients need no native code. */
function nativeCrc32(): Env["crc32"] {
  const load = (): typeof crc32 => createRequire(import.meta.url)("@node-rs/crc32").crc32;
  let native: typeof crc32 | undefined;
  return (bytes, seed = 0) => {
    if (bytes.length <= SHORT_CRC_BYTES) return tableCrc32(bytes, seed);
    native ??= load();
    return native(bytes, seed);
  };
}

/** Resolves after `ms`, or at once when the signal aborts. Unlike the timers of an Env, it keeps the process alive. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  const after: Timers["after"] = (delayMs, call) => {
    const timer = setTimeout(call, delayMs);
    return { cancel: () => clearTimeout(timer) };
  };
  return pause({ after }, ms, signal);
}

/** Node fires timers with a longer delay after one millisecond. */
const TIMER_MS_MAX = 2 ** 31 - 1;

const realTimers: Timers = {
  after(delayMs, call) {
    let timer: NodeJS.Timeout;
    const begin = (leftMs: number): void => {
      const partMs = Math.min(leftMs, TIMER_MS_MAX);
      timer = setTimeout(leftMs > partMs ? () => begin(leftMs - partMs) : call, partMs);
      timer.unref();
    };
    begin(delayMs);
    return { cancel: () => clearTimeout(timer) };
  },
  every(intervalMs, call) {
    const timer = setInterval(call, intervalMs);
    timer.unref();
    return { cancel: () => clearInterval(timer) };
  },
  soon(call) {
    const handle = setImmediate(call);
    return { cancel: () => clearImmediate(handle) };
  },
};

const POOL_BYTES = 4096;
const DRAW_BYTES = 6;

/** Uses a pool of random bytes, because a follower draws an election timeout at every message of the leader. */
function createRealRandom(): Random {
  let pool = Buffer.alloc(0);
  let offset = 0;
  const next = (): number => {
    if (offset + DRAW_BYTES > pool.length) {
      pool = randomBytes(POOL_BYTES);
      offset = 0;
    }
    const drawn = pool.readUIntBE(offset, DRAW_BYTES);
    offset += DRAW_BYTES;
    return drawn / 2 ** 48;
  };
  return {
    next,
    int: (bound) => Math.floor(next() * bound),
    hex: (count) => randomBytes(count).toString("hex"),
    uuid: () => randomUUID(),
  };
}
