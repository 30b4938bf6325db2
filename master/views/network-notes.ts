/**
 * Tells in `status` if hosts are too far apart for the length of a tick, from which the election timeout follows, and
 * which hosts do not get the messages of their leaders.
 */
import type { HostView } from "../detect/index.js";

/** A round trip of two ticks is safe. The margin is for the time that the two hosts add to that of the line. */
const TICKS_MAX = 2.1;
const ROUNDING_MS = 50;

/** Hosts do not report their `rttMs`, so the master's own stands for theirs. */
export function networkNotes(hosts: Iterable<Pick<HostView, "hostId" | "fresh" | "lines">>, rttMs = 50): string[] {
  let longest = { ms: 0, from: "", to: "" };
  for (const { hostId: from, fresh, lines = [] } of hosts) {
    for (const [to, { roundTripMicros }] of lines) {
      const ms = Math.round(roundTripMicros / 1_000);
      if (fresh && ms > longest.ms) longest = { ms, from, to };
    }
  }
  const { ms, from, to } = longest;
  if (ms <= TICKS_MAX * rttMs) return [];
  const what = `a round trip from host ${from} to host ${to} takes ${ms} ms, which can cause elections with rttMs ${rttMs}`;
  return [`${what}: set rttMs to ${Math.ceil(ms / ROUNDING_MS) * ROUNDING_MS} on all masters and hosts`];
}

const NAMED_MAX = 5;

export function unreachedNotes(hostIds: readonly string[]): string[] {
  const advice = "check its connections to the other hosts, also with large packets (MTU)";
  return hostIds
    .slice(0, NAMED_MAX)
    .map((hostId) => `host ${hostId} reports, but leaders have lately not reached its replicas: ${advice}`);
}
