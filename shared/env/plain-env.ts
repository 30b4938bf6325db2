/**
 * The part of a real process's Env that is plain JavaScript. Clients use only this part, because bundlers fail on the
 * native code that real-env.ts imports. The timers of this Env do not keep the process alive; sockets and files do.
 */
import { randomBytes, randomUUID } from "node:crypto";
import { performance } from "node:perf_hooks";
import { type Env, pause, type Random, silentLogger, type TimerHandle, type Timers } from "./env.js";

export function createPureJsEnv(): Pick<Env, "now" | "wallClockMs" | "timers" | "random" | "logger"> {
  return {
    now: () => performance.now(),
    wallClockMs: () => Date.now(),
    timers: realTimers,
    random: createRealRandom(),
    logger: silentLogger,
  };
}

/**
 * Resolves after `ms`, or immediately when the signal aborts. Unlike the timers of an Env, it keeps the process alive.
 */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return pause(REAL_CLIENT_ENV.timers, ms, signal);
}

/** The longest delay that a Node timer supports. A timer with a longer delay fires after one millisecond. */
const TIMER_MS_MAX = 2 ** 31 - 1;

function startTimer(delayMs: number, call: () => void, keepsAlive: boolean): TimerHandle {
  let timer: NodeJS.Timeout;
  const begin = (leftMs: number): void => {
    const partMs = Math.min(leftMs, TIMER_MS_MAX);
    timer = setTimeout(leftMs > partMs ? () => begin(leftMs - partMs) : call, partMs);
    if (!keepsAlive) timer.unref();
  };
  begin(delayMs);
  return { cancel: () => clearTimeout(timer) };
}

const realTimers: Timers = {
  after: (delayMs, call) => startTimer(delayMs, call, false),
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

/**
 * The part of an Env that clients use. In a client, `timers.after` keeps the process alive, because a caller waits for
 * the timer.
 */
export type ClientEnv = Pick<Env, "now" | "wallClockMs" | "timers" | "random">;

/** The `ClientEnv` with the real clocks, timers and randomness. */
export const REAL_CLIENT_ENV: ClientEnv = {
  ...createPureJsEnv(),
  timers: { ...realTimers, after: (delayMs, call) => startTimer(delayMs, call, true) },
};

const POOL_BYTES = 4096;
const DRAW_BYTES = 6;

/**
 * Creates a `Random` that fetches random bytes in bulk, because a follower draws a new election timeout at every
 * message from the leader.
 */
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
