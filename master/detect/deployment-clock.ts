/**
 * The time on which all hosts agree: the median of their clocks. A host or master with a wrong clock does not matter,
 * as long as most hosts have a right one.
 */
import type { HostId, TimeMs } from "../../shared/types/ids.js";

/** The median is cached for this long, because computing it for every report is too expensive with many hosts. */
const MEDIAN_EVERY_MS = 1_000;
const FORGET_MS = 60_000;
/** `time` returns 0 until this many hosts have reported their clocks, or `PATIENCE_MS` after the first report. */
const CLOCKS_MIN = 3;
const PATIENCE_MS = 4_000;

interface Clock {
  /** Clock of the host minus steady time of this master. */
  readonly offsetMs: number;
  readonly heardMs: TimeMs;
}

export class DeploymentClock {
  readonly #clocks = new Map<HostId, Clock>();
  #medianMs: number | undefined;
  #dueMs: TimeMs = 0;
  #firstHeardMs: TimeMs = Number.POSITIVE_INFINITY;

  /** `clockMs` is the host's clock in milliseconds since 1970; 0 = it did not report it. */
  observe(hostId: HostId, clockMs: number, nowMs: TimeMs): void {
    if (clockMs <= 0) return;
    this.#firstHeardMs = Math.min(this.#firstHeardMs, nowMs);
    this.#clocks.set(hostId, { offsetMs: clockMs - nowMs, heardMs: nowMs });
  }

  /** Milliseconds since 1970; 0 while too few hosts have reported their clocks. */
  time(nowMs: TimeMs): number {
    if (this.#clocks.size < CLOCKS_MIN && nowMs < this.#firstHeardMs + PATIENCE_MS) return 0;
    if (this.#medianMs === undefined || nowMs >= this.#dueMs) {
      this.#medianMs = this.#median(nowMs);
      this.#dueMs = nowMs + MEDIAN_EVERY_MS;
    }
    return this.#medianMs === undefined ? 0 : Math.floor(this.#medianMs + nowMs);
  }

  #median(nowMs: TimeMs): number | undefined {
    for (const [hostId, { heardMs }] of this.#clocks) if (nowMs - heardMs > FORGET_MS) this.#clocks.delete(hostId);
    const offsets = [...this.#clocks.values()].map(({ offsetMs }) => offsetMs).sort((a, b) => a - b);
    return offsets[(offsets.length - 1) >> 1];
  }
}
