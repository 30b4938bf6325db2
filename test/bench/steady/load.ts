/** An open loop: calls begin at a fixed rate, and the time of each counts from the moment at which it was due. */
import { newHistogram } from "../load/meter.js";

export interface Times {
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly slowestMs: number;
  readonly failed: number;
}

type Call = () => Promise<void>;

export class FixedLoad {
  readonly #timer: NodeJS.Timeout;
  #period = newPeriod();

  constructor(perSecond: number, call: Call) {
    let dueMs = performance.now();
    this.#timer = setInterval(() => {
      for (const nowMs = performance.now(); dueMs <= nowMs; dueMs += 1_000 / perSecond) this.#begin(call, dueMs);
    }, 1);
  }

  /** Resolves to the times of the calls that have begun since the last `take`, when all of them have ended. */
  async take(): Promise<Times> {
    const period = this.#period;
    this.#period = newPeriod();
    if (period.open > 0) await new Promise<void>((resolve) => Object.assign(period, { onEnded: resolve }));
    const atMs = (percentile: number): number => period.histogram.getValueAtPercentile(percentile) / 1_000;
    return { p50Ms: atMs(50), p99Ms: atMs(99), slowestMs: atMs(100), failed: period.failed };
  }

  /** Resolves when all calls have ended. */
  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await this.take();
  }

  #begin(call: Call, dueMs: number): void {
    const period = this.#period;
    const end = (): void => {
      period.histogram.recordValue(Math.ceil(1_000 * (performance.now() - dueMs)));
      if (--period.open === 0) period.onEnded();
    };
    period.open += 1;
    call().then(end, () => {
      period.failed += 1;
      end();
    });
  }
}

function newPeriod() {
  return { histogram: newHistogram(), open: 0, failed: 0, onEnded: () => {} };
}
