/**
 * Produces the notes in `status` about the network. The notes name two kinds of host:
 * - Hosts whose round-trip time is too long for the Raft tick (`rttMs`), which determines the election timeout.
 * - Hosts whose reports reach the masters, although Raft messages between them and other hosts are lost.
 */
import type { DetectorHostView } from "../detect/index.js";

/**
 * The longest round trip, in Raft ticks, that causes no warning. Two ticks are safe, and the extra 0.1 allows for the
 * processing time that the two hosts add to the network latency.
 */
const TICKS_MAX = 2.1;
const ROUNDING_MS = 50;

/**
 * Returns a warning if the longest round trip between two hosts is too long for `rttMs`. Hosts do not report their
 * `rttMs`, so the master assumes that they use the same value as it does.
 */
export function describeExcessiveRoundTrip(
  hosts: Iterable<Pick<DetectorHostView, "hostId" | "fresh" | "roundTrips">>,
  rttMs = 50,
): string[] {
  let longest = { ms: 0, from: "", to: "" };
  for (const { hostId: from, fresh, roundTrips = [] } of hosts) {
    for (const [to, { roundTripMicros }] of roundTrips) {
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

/**
 * Returns warnings about hosts that report to the masters, but lose messages to or from other hosts. Each item of
 * `hosts` is the id of such a host, with the peers whose messages are affected.
 */
export function describeBrokenLinks(hosts: Iterable<readonly [string, readonly string[]]>): string[] {
  return [...hosts].slice(0, NAMED_MAX).map(([hostId, peers]) => {
    const others = peers.length === 1 ? `host ${peers[0]}` : `${peers.length} other hosts`;
    const what = `host ${hostId} reports, but messages between it and ${others} have recently been lost`;
    return `${what}: check its connections, also with large packets (MTU)`;
  });
}
