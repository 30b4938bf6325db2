/**
 * Decides how often a host reports, and when it considers a peer silent. Each of these two durations is the host's
 * setting or the value derived from the masters' `downAfterMs`, whichever is shorter. Without this limit, a healthy
 * host with a long report interval would seem to be down, and be replaced.
 */
import { deriveControlPlaneTiming } from "../../shared/config/timing.js";

const DEFAULT_REPORT_INTERVAL_MS = 3_000;
const DEFAULT_PEER_SILENCE_MS = 60_000;

/** A host's current report interval, and the time after which it considers a peer silent. */
export class ReportTiming {
  readonly #own: { readonly reportIntervalMs: number; readonly peerSilenceMs: number };
  reportIntervalMs: number;
  peerSilenceMs: number;

  constructor(own: { readonly reportIntervalMs?: number; readonly peerSilenceMs?: number }) {
    const { reportIntervalMs = DEFAULT_REPORT_INTERVAL_MS, peerSilenceMs = DEFAULT_PEER_SILENCE_MS } = own;
    this.#own = { reportIntervalMs, peerSilenceMs };
    this.reportIntervalMs = reportIntervalMs;
    this.peerSilenceMs = peerSilenceMs;
  }

  /**
   * Adapts `reportIntervalMs` and `peerSilenceMs` to the masters' `downAfterMs`. Returns true if the report interval
   * has changed.
   */
  learn(downAfterMs: number): boolean {
    const before = this.reportIntervalMs;
    const needed = deriveControlPlaneTiming(downAfterMs);
    this.reportIntervalMs = Math.min(this.#own.reportIntervalMs, needed.reportIntervalMs);
    this.peerSilenceMs = Math.min(this.#own.peerSilenceMs, needed.peerEvidenceMs);
    return this.reportIntervalMs !== before;
  }
}
