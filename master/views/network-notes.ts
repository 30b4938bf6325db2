/** Tells in `status` if hosts are too far apart for the length of a tick, from which the election timeout follows. */
import type { NodeHostInfo } from "../../shared/types/control.js";

/** A round trip of two ticks is safe. Lost packets and busy event loops can double what hosts measure on such a line. */
const TICKS_MAX = 4;
const ROUNDING_MS = 50;

/** Hosts do not report their `rttMs`, so the master's own stands for it. */
export function networkNotes(reports: Iterable<Pick<NodeHostInfo, "hostId" | "contacts">>, rttMs = 50): string[] {
  let longest = { ms: 0, from: "", to: "" };
  for (const { hostId: from, contacts = [] } of reports) {
    for (const { hostId: to, roundTripMicros = 0 } of contacts) {
      const ms = Math.round(roundTripMicros / 1_000);
      if (ms > longest.ms) longest = { ms, from, to };
    }
  }
  const { ms, from, to } = longest;
  if (ms <= TICKS_MAX * rttMs) return [];
  const what = `a round trip from host ${from} to host ${to} takes ${ms} ms, which can cause elections with rttMs ${rttMs}`;
  return [`${what}: set rttMs to ${Math.ceil(ms / ROUNDING_MS) * ROUNDING_MS} on all masters and hosts`];
}
