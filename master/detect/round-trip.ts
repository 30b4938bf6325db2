/**
 * The round trip of the line between two hosts. Lost packets and busy event loops make what a host measures longer, often
 * for many reports in a row. So the shortest of a whole period stands for the line.
 */
import type { PeerContact } from "../../shared/types/control.js";

/** Three minutes, with the default `downAfter`. */
const PERIOD_REPORTS = 60;

export interface RoundTrip {
  /** The shortest round trip since the last complete period began; 0 during the first period. */
  readonly roundTripMicros: number;
  /** The measurements of the present period, and the shortest of them. */
  readonly reports: number;
  readonly shortest: number;
}

const NOT_MEASURED: RoundTrip = { roundTripMicros: 0, reports: 0, shortest: Number.POSITIVE_INFINITY };

export function updateRoundTrip({ roundTripMicros: micros = 0 }: PeerContact, last = NOT_MEASURED): RoundTrip {
  if (micros === 0) return last;
  const [reports, shortest] = [last.reports + 1, Math.min(last.shortest, micros)];
  if (reports === PERIOD_REPORTS) return { ...NOT_MEASURED, roundTripMicros: shortest };
  return { roundTripMicros: Math.min(last.roundTripMicros, micros), reports, shortest };
}
