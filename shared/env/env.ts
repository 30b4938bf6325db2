/**
 * Access to the outside world: time, timers, randomness, logging and metrics. Code that needs any of these must take an
 * Env instead of using them directly, so that the whole system can run on virtual time with a seed.
 */
import type { Crc32 } from "../codec/crc32.js";
import type { TimeMs } from "../types/ids.js";

/**
 * The logger of a host. Its log methods are called with `fields` first, then a constant message. A pino logger fits
 * this interface. A logger must not throw. The default logger is silent.
 */
export interface Logger {
  /** Details for the analysis of a problem. */
  debug(fields: object, message: string): void;
  /** Normal events. */
  info(fields: object, message: string): void;
  /** Errors that were corrected or will be retried. */
  warn(fields: object, message: string): void;
  /** Problems that an operator must look at, such as a failed replica or a refused directory. */
  error(fields: object, message: string): void;
  /** Returns a logger that adds these fields to every line. */
  child(fields: object): Logger;
}

/** A running timer. */
export interface TimerHandle {
  /** Cancels the timer. No effect if it has fired already. */
  cancel(): void;
}

/** Timers in milliseconds. Closing a host cancels all of its timers. */
export interface Timers {
  /** Runs `call` once, after at least `delayMs`. The timer does not keep the process alive. */
  after(delayMs: number, call: () => void): TimerHandle;
  /** Runs `call` every `intervalMs` until the timer is canceled. */
  every(intervalMs: number, call: () => void): TimerHandle;
  /** Runs `call` after the process has handled all input that has already arrived (setImmediate). */
  soon(call: () => void): TimerHandle;
}

/**
 * Resolves after `forMs`. If the signal aborts first, the promise settles immediately: it rejects with `abortError()`
 * if that function is given, and resolves otherwise.
 */
export function pause(
  timers: Pick<Timers, "after">,
  forMs: number,
  signal?: AbortSignal,
  abortError?: () => Error,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = timers.after(forMs, () => {
      signal?.removeEventListener("abort", abort);
      resolve();
    });
    const abort = (): void => {
      timer.cancel();
      if (abortError === undefined) resolve();
      else reject(abortError());
    };
    if (signal?.aborted === true) abort();
    else signal?.addEventListener("abort", abort, { once: true });
  });
}

/** Waits for `work`, but no longer than `limitMs`. Resolves to false if the time is up first, and the work continues. */
export async function waitAtMost(
  timers: Pick<Timers, "after">,
  limitMs: number,
  work: Promise<unknown>,
): Promise<boolean> {
  const { promise, resolve, reject } = Promise.withResolvers<boolean>();
  const timer = timers.after(limitMs, () => resolve(false));
  work.then(() => resolve(true), reject);
  try {
    return await promise;
  } finally {
    timer.cancel();
  }
}

/** The only source of randomness. Seeded in tests. */
export interface Random {
  /** Uniform in [0, 1). */
  next(): number;
  /** Uniform integer in [0, bound). */
  int(bound: number): number;
  /** `count` random bytes as hexadecimal digits. */
  hex(count: number): string;
  /** A random UUID in lower case. */
  uuid(): string;
}

/** A metric whose value only increases. */
export interface Counter {
  add(value?: number): void;
}
/** A metric whose value is set, and can increase and decrease. */
export interface Gauge {
  set(value: number): void;
}
/** A metric that records the distribution of the observed values. */
export interface Histogram {
  /** Records one value. The unit is milliseconds, unless the metric's name says otherwise. */
  observe(value: number): void;
}
/** Labels of a metric and their values. */
export type MetricLabels = Readonly<Record<string, string>>;
/** One series of a metric, with its current value. */
export interface MetricSample {
  /** For the series of a histogram: "_bucket", "_sum" or "_count". */
  readonly suffix?: string;
  readonly labels: MetricLabels;
  readonly value: number;
}
/** A metric with all its series. Durations are in seconds. */
export interface MetricFamily {
  readonly name: string;
  readonly help: string;
  readonly kind: "counter" | "gauge" | "histogram";
  readonly samples: readonly MetricSample[];
}
/**
 * Creates the metrics of a host. A metric is created once per name and then updated often. `writeHealthMetrics` shows
 * the names.
 */
export interface Metrics {
  /** A value that only increases. */
  counter(name: string, help: string): Counter;
  /**
   * A value that increases and decreases. All calls with the same `name` must use the same label keys. Omit `labels` if
   * the metric has no labels.
   */
  gauge(name: string, help: string, labels?: MetricLabels): Gauge;
  /** A distribution of values. Durations are in milliseconds. */
  histogram(name: string, help: string): Histogram;
  /**
   * Replaces all series of a metric whose set of label values changes over time, as it does for the metrics of objects.
   * `writeHealthMetrics` calls this method. If an implementation lacks the method, such metrics appear only in the text
   * that `writeHealthMetrics` returns.
   */
  family?(family: MetricFamily): void;
}

/**
 * The clock, timers, randomness, logger, metrics and checksum function that a host uses. It does not cover the disk,
 * the Raft log, the network or NATS. Default: the real implementations. Tests pass simulated implementations.
 */
export interface Env {
  /** Monotonic time in milliseconds, with fractions. */
  now(): TimeMs;
  /** Wall clock in milliseconds since 1970, for timestamps. It can jump, so measure durations with `now`. */
  wallClockMs(): number;
  readonly timers: Timers;
  readonly random: Random;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly crc32: Crc32;
  /** Memory of this process, if known. Only for display. */
  rssBytes?(): number;
  /** CPU time that this process has used so far, if known. */
  cpuMs?(): TimeMs;
  /** The heap of this process, if known. The memory budgets of objects are derived from its size. */
  readonly heap?: Heap | undefined;
}

/** The old generation of a process's heap, which holds long-lived data. */
export interface Heap {
  /** The size at which the process crashes. */
  limitBytes(): number;
  /** Calls `call` with the size of the live data after each full garbage collection, until the handle is canceled. */
  onCollected(call: (liveBytes: number) => void): TimerHandle;
  /** The current size, including garbage. Cheap to call. */
  usedBytes?(): number;
  /** The current size of the heap's pages, including unused space in them. Cheap to call. */
  pageBytes?(): number;
  /**
   * The memory outside of V8's heap that holds small objects. All sizes above include its `bytes`. `compact` frees
   * unused parts, and must be called ten times a second.
   */
  readonly blocks?: { readonly bytes: number; compact(): void };
  /** The memory of the whole process. */
  readonly process?: {
    /** The container's memory limit, or else the machine's memory. */
    limitBytes(): number;
    /**
     * The resident memory. Near the memory limit, the result excludes mapped files, which the kernel can drop. Cheap to
     * call.
     */
    residentBytes(): number;
  };
  /** Begins a full garbage collection, and returns before it ends. */
  collect?(): void;
}

export const silentLogger: Logger = {
  debug() {},
  info() {},
  warn() {},
  error() {},
  child() {
    return silentLogger;
  },
};

const nothing = { add() {}, set() {}, observe() {} };
/** A `Metrics` that discards all values. */
export const noMetrics: Metrics = {
  counter: () => nothing,
  gauge: () => nothing,
  histogram: () => nothing,
};
