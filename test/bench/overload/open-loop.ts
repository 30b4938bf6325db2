/** Open-loop load whose rate changes without a pause, with separate counts for each period. */
import { setTimeout as sleep } from "node:timers/promises";
import { eventually } from "../../kit/wait.js";
import { type Call, percentile } from "../workload/calls.js";

/** A client that falls further behind skips calls, because catching up would keep it from ever reading a reply. */
const BACKLOG_MAX_MS = 100;

export interface Period {
  durationMs: number;
  sent: number;
  /** Successes that arrived during the period. All other counts belong to the calls that were sent during it. */
  completed: number;
  /** Latencies, from the time at which a call was due. */
  readonly successMs: number[];
  readonly rejectionMs: number[];
  /** Failed calls by error code and outcome. */
  readonly errors: Record<string, number>;
  /** The client's resident memory at the end of the period. */
  rssMiB: number;
}

export class OpenLoop {
  #sent = 0;
  #succeeded = 0;
  #inFlight = 0;

  /** Resolves after `durationMs`. The period keeps counting its calls until `drain` has resolved. */
  async offer(perSecond: number, durationMs: number, call: Call): Promise<Period> {
    const period: Period = { durationMs, sent: 0, completed: 0, successMs: [], rejectionMs: [], errors: {}, rssMiB: 0 };
    const [startMs, succeededBefore] = [performance.now(), this.#succeeded];
    for (let dueMs = startMs, nowMs = startMs; nowMs < startMs + durationMs;) {
      await sleep(1);
      nowMs = performance.now();
      for (dueMs = Math.max(dueMs, nowMs - BACKLOG_MAX_MS); dueMs < nowMs; dueMs += 1_000 / perSecond) {
        void this.#send(call, dueMs, period);
      }
    }
    period.durationMs = performance.now() - startMs;
    period.completed = this.#succeeded - succeededBefore;
    period.rssMiB = process.memoryUsage.rss() / 2 ** 20;
    return period;
  }

  async drain(timeoutMs: number): Promise<void> {
    await eventually("all calls have finished", () => this.#inFlight === 0, timeoutMs + 30_000);
  }

  async #send(call: Call, dueMs: number, period: Period): Promise<void> {
    period.sent += 1;
    this.#inFlight += 1;
    try {
      await call(this.#sent++);
      this.#succeeded += 1;
      period.successMs.push(performance.now() - dueMs);
    } catch (error) {
      const { code, outcome } = Object(error);
      const kind = `${code}/${outcome}`;
      period.errors[kind] = (period.errors[kind] ?? 0) + 1;
      if (outcome === "rejected") period.rejectionMs.push(performance.now() - dueMs);
    }
    this.#inFlight -= 1;
  }
}

const STABLE_PERIODS = 4;

/**
 * The time until four consecutive periods have no failed call, and a median latency of at most `normalMs`. Infinity if
 * that never happens.
 */
export function findRecoveryMs(
  periods: readonly Pick<Period, "durationMs" | "sent" | "successMs">[],
  normalMs: number,
): number {
  const isNormal = periods.map(
    ({ sent, successMs }) => successMs.length === sent && percentile(successMs, 50) <= normalMs,
  );
  const first = isNormal.findIndex(
    (_, at) => isNormal.slice(at, at + STABLE_PERIODS).filter(Boolean).length === STABLE_PERIODS,
  );
  if (first === -1) return Number.POSITIVE_INFINITY;
  return periods.slice(0, first).reduce((sum, { durationMs }) => sum + durationMs, 0);
}
