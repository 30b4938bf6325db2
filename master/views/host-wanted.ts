/** Describes what an operator has asked of a host, in the same words for `host list` and the dashboard. */
import { pluralize } from "../../shared/text/count.js";
import { decimalDurationText } from "../../shared/text/duration.js";

interface HostWanted {
  readonly wanted: string;
  readonly members: number;
  readonly drainedFrom: number;
  readonly drainRemainingMs: number;
  readonly maintenanceUntilMs: number;
}

/** Returns `wanted`, or "drained" for a draining host that has no members left. */
export function wantedHostState({ wanted, members }: Pick<HostWanted, "wanted" | "members">): string {
  return wanted === "draining" && members === 0 ? "drained" : wanted;
}

/** Describes a maintenance, a removal or the progress of a drain. Returns "" for a host in normal use. */
export function wantedHostStateText(host: HostWanted): string {
  const state = wantedHostState(host);
  if (state === "maintenance") return `maintenance until ${new Date(host.maintenanceUntilMs).toISOString()}`;
  if (state === "drained") return "drained, may be removed";
  if (state !== "draining") return state === "none" ? "" : state;
  const time = host.drainRemainingMs === 0 ? "" : `, about ${decimalDurationText(host.drainRemainingMs)} more`;
  return `draining, ${host.members} of ${pluralize(host.drainedFrom, "member")} left${time}`;
}
