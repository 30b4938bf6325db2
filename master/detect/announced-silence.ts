/**
 * Finds the hosts that the event log has announced as silent, and that have not returned since. The event log is needed
 * because a master's own measurement of a silence starts again whenever the master restarts or loses its connection to
 * NATS.
 */
import type { HostId } from "../../shared/types/ids.js";
import type { EventRecord } from "../db/index.js";
import { HOST_STATE_TRAITS } from "./host-states.js";
import type { HostState } from "./types.js";

/** A host's ongoing silence, as the event log has recorded it. */
export interface LoggedHostSilence {
  readonly state: "Disconnected" | "Down";
  /** Wall-clock time of the first event about this silence. */
  readonly sinceMs: number;
}

/** Returns the kind of the event that is logged when a host enters this state, for example `host.down`. */
export function eventKindForHostState(state: HostState): string {
  return `host.${state.toLowerCase()}`;
}

const STATE_BY_KIND: ReadonlyMap<string, HostState> = new Map(
  (Object.keys(HOST_STATE_TRAITS) as HostState[]).map((state) => [eventKindForHostState(state), state]),
);

/** Returns the hosts that became Disconnected or Down according to the event log, and have not returned since. */
export function findLoggedHostSilences(events: readonly EventRecord[]): ReadonlyMap<HostId, LoggedHostSilence> {
  const silences = new Map<HostId, LoggedHostSilence>();
  for (const { kind, subject: hostId, atMs } of events) {
    const state = STATE_BY_KIND.get(kind);
    // A dead host may be logged as `host.unknown` and then as `host.disconnected` again, by masters older than version
    // 0.9. It is still the same silence, so neither event may reset its start time.
    if (state === undefined || state === "Unknown") continue;
    const known = silences.get(hostId);
    if (state !== "Disconnected" && state !== "Down") silences.delete(hostId);
    else if (known?.state !== "Down") silences.set(hostId, { state, sinceMs: known?.sinceMs ?? atMs });
  }
  return silences;
}
