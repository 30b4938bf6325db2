/**
 * Finds the hosts that the event log has announced as silent, and that have not returned since. The event log is needed
 * because a master's own measurement of a silence starts again whenever the master restarts or loses its connection to
 * NATS.
 */
import type { HostId } from "../../shared/types/ids.js";
import type { EventRecord } from "../db/index.js";
import { HOST_STATES } from "./host-states.js";
import type { HostState } from "./types.js";

/** A host's ongoing silence, as the event log has recorded it. */
export interface AnnouncedSilence {
  readonly state: "Disconnected" | "Down";
  /** Wall-clock time of the first event about this silence. */
  readonly sinceMs: number;
}

/** Returns the kind of the event that is logged when a host enters this state, for example `host.down`. */
export function eventKindOf(state: HostState): string {
  return `host.${state.toLowerCase()}`;
}

const STATE_BY_KIND: ReadonlyMap<string, HostState> = new Map(
  (Object.keys(HOST_STATES) as HostState[]).map((state) => [eventKindOf(state), state]),
);

/** Returns the hosts that became Disconnected or Down according to the event log, and have not returned since. */
export function announcedSilences(events: readonly EventRecord[]): ReadonlyMap<HostId, AnnouncedSilence> {
  const silences = new Map<HostId, AnnouncedSilence>();
  for (const { kind, subject: hostId, atMs } of events) {
    const state = STATE_BY_KIND.get(kind);
    // While a host stays dead, masters older than version 0.9 write `host.unknown` and `host.disconnected` again. So
    // neither event may restart a silence that is already known.
    if (state === undefined || state === "Unknown") continue;
    const known = silences.get(hostId);
    if (state !== "Disconnected" && state !== "Down") silences.delete(hostId);
    else if (known?.state !== "Down") silences.set(hostId, { state, sinceMs: known?.sinceMs ?? atMs });
  }
  return silences;
}
