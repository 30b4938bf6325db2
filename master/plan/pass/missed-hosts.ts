/**
 * Finds the hosts that have probably just died. The failure detector suspects a host only after `suspectMs` without a
 * report, but its peers notice the broken connections much sooner. That evidence is too weak to start a repair. It only
 * keeps the masters from relying on the host, and the host's next report ends it.
 */
import type { HostId } from "../../../shared/types/ids.js";
import { hasJustBegunConnecting } from "../../../shared/types/report-rows.js";
import type { CurrentReports, DetectorView } from "../../detect/index.js";

/** Returns the hosts that a peer cannot connect to, and that have not reported since that peer lost them. */
export function findMissedHosts({ hosts }: DetectorView, current: CurrentReports): ReadonlySet<HostId> {
  const missed = new Set<HostId>();
  for (const { hostId: peerId, contacts = [], silentPeers } of current.all()) {
    const peer = hosts.get(peerId);
    // An isolated host cannot connect to anybody, so its failed attempts prove nothing.
    if (peer === undefined || peer.state === "Isolated") continue;
    const note = (hostId: HostId, lostMs: number): void => {
      // A host that has reported in the second half of that time is alive, and only a link is broken.
      if ((hosts.get(hostId)?.ageMs ?? 0) - peer.ageMs > lostMs / 2) missed.add(hostId);
    };
    for (const to of contacts) if (!to.connected && !hasJustBegunConnecting(to)) note(to.hostId, to.failingMs);
    for (const { target, silentMs, unreachable } of silentPeers) if (unreachable === true) note(target, silentMs);
  }
  return missed;
}
