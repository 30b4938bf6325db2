/** Explains the state of a host to operators. No decision depends on these texts. */
import type { TrackedHost } from "./tracked-host.js";
import type { ApiProbeResult, HostLiveness } from "./types.js";

const ANSWERS = "answers on its API port: check its connection to NATS";

/** What the failure detector knows about a host besides its `TrackedHost`. */
export interface HostEvidence {
  readonly liveness: HostLiveness;
  /** True if the host's peers cannot reach it. */
  readonly missed: boolean;
  readonly apiProbe: ApiProbeResult | undefined;
  readonly nowMs: number;
  readonly downMs: number;
}

/** Adds the host's recent failures and the result of the API probe to the reason for its state. */
export function explainHostState(host: TrackedHost, evidence: HostEvidence): string {
  const { nowMs, apiProbe } = evidence;
  const reason = reasonOf(host, evidence);
  // The reason for the state Failing lists the failures already.
  const failures = host.state === "Failing" ? "" : host.recentFailuresText(nowMs);
  const text = failures === "" || reason === "" ? reason + failures : `${reason}; it ${failures}`;
  return apiProbe?.kind === "answered" ? `${text || "silent"}; it ${ANSWERS}` : text;
}

function reasonOf(host: TrackedHost, { liveness, missed, nowMs, downMs }: HostEvidence): string {
  const ageMs = nowMs - host.baseMs;
  const silent = `silent for ${seconds(ageMs)}`;
  switch (host.state) {
    case "Unknown":
      return "no report since this master began listening";
    case "Suspect":
      return liveness === "up" ? "returned a moment ago" : silent;
    case "Failing":
      return host.failureText(nowMs);
    case "Disconnected":
      return ageMs > downMs && !missed ? `${silent}, but no leader reports it unreachable` : silent;
    case "Down":
      return `${silent}, and leaders cannot reach it`;
    case "Refused":
      return host.directoryFault === ""
        ? `its directory is an old copy: ${host.identityConflict}`
        : host.directoryFault;
    case "Cloned":
      return `a second process reports with this host's identity and is refused: ${host.identityConflict}`;
    case "Isolated":
      return `its peers cannot reach it: ${host.isolation}`;
    case "Wiped":
      return "reports a data set other than the registered one";
    default:
      return "";
  }
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}
