/** Tells in `status` if hosts are too far apart for the length of a tick, from which the election timeout follows. */
import { type HostView, RECENT_REPORTS } from "../detect/index.js";

/** A round trip of two ticks is safe. The margin is for the time that the two hosts add to that of the line. */
const TICKS_MAX = 2.1;
const ROUNDING_MS = 50;

type Measured = Pick<HostView, "hostId" | "fresh" | "recentContacts">;

/**
 * A lost packet or a busy event loop makes single round trips longer, so the shortest of the recent ones stands for the
 * line. Hosts do not report their `rttMs`, so the master's own stands for theirs.
 */
export function networkNotes(hosts: Iterable<Measured>, rttMs = 50): string[] {
  let longest = { ms: 0, from: "", to: "" };
  for (const { hostId: from, fresh, recentContacts = [] } of hosts) {
    if (!fresh || recentContacts.length < RECENT_REPORTS) continue;
    for (const { hostId: to } of recentContacts[0] ?? []) {
      const micros = recentContacts.map((all) => all.find(({ hostId }) => hostId === to)?.roundTripMicros ?? 0);
      const ms = Math.round(Math.min(...micros) / 1_000);
      if (ms > longest.ms) longest = { ms, from, to };
    }
  }
  const { ms, from, to } = longest;
  if (ms <= TICKS_MAX * rttMs) return [];
  const what = `a round trip from host ${from} to host ${to} takes ${ms} ms, which can cause elections with rttMs ${rttMs}`;
  return [`${what}: set rttMs to ${Math.ceil(ms / ROUNDING_MS) * ROUNDING_MS} on all masters and hosts`];
}
