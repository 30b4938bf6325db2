/**
 * The round-trip time between two hosts. Lost packets and busy event loops inflate a host's measurements, often for
 * many reports in a row. So the shortest measurement of a whole period is taken as the link's round-trip time.
 */
import type { PeerContact } from "../../shared/types/host-report.js";

/** The number of reports in one measurement period. With the default `downAfter`, a period lasts three minutes. */
const PERIOD_REPORTS = 60;

/** The measured round-trip time of the link between two hosts, and the state of the current measurement period. */
export interface RoundTripEstimate {
  /** The shortest round trip since the start of the last complete period; 0 until the first period is complete. */
  readonly roundTripMicros: number;
  /** The number of measurements in the current period. */
  readonly reports: number;
  /** The shortest measurement in the current period. */
  readonly shortest: number;
}

const NOT_MEASURED: RoundTripEstimate = { roundTripMicros: 0, reports: 0, shortest: Number.POSITIVE_INFINITY };

/** Adds the measurement in a host's report to the record `last`, and returns the new record. */
export function updateRoundTripEstimate(
  { roundTripMicros: micros = 0 }: PeerContact,
  last = NOT_MEASURED,
): RoundTripEstimate {
  if (micros === 0) return last;
  const [reports, shortest] = [last.reports + 1, Math.min(last.shortest, micros)];
  if (reports === PERIOD_REPORTS) return { ...NOT_MEASURED, roundTripMicros: shortest };
  return { roundTripMicros: Math.min(last.roundTripMicros, micros), reports, shortest };
}
