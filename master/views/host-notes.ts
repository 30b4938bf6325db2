/** Names the hosts that keep failing although they send reports. Used by `status`, the dashboard and the metrics. */

import { abridge } from "../../shared/text/count.js";
import { explainFailedTargetHosts, type PlanView } from "../plan/index.js";

const NAMED_MAX = 5;

/** The numbers of hosts that keep failing or are avoided, with lines that describe them for operators. */
export interface HostFaultSummary {
  /** Number of hosts whose replicas are replaced because they keep failing. */
  readonly failing: number;
  /** Number of hosts that are avoided because a recent operation failed to add a replica to them. */
  readonly badTargets: number;
  readonly lines: string[];
}

/** Counts and describes the hosts that keep failing, and those to which a replica could not be added. */
export function summarizeHostFaults(view: PlanView): HostFaultSummary {
  const hosts = [...view.detector.hosts.values()].filter(({ state }) => state !== "Removed");
  const failing = hosts.filter(({ fails }) => fails);
  const others = hosts.filter(({ fails, isUnsteady, state }) => !fails && (isUnsteady || state === "Failing"));
  const badTargets = [...explainFailedTargetHosts(view)].filter(
    ([hostId]) => view.db.hosts.get(hostId)?.removed === false,
  );
  const lines = [
    ...[...failing, ...others].map(({ hostId, reason }) => `host ${hostId}: ${reason}`),
    ...badTargets.map(([hostId, note]) => `host ${hostId} is avoided, because a copy to it has failed: ${note}`),
  ];
  return {
    failing: failing.length,
    badTargets: badTargets.length,
    lines: abridge(lines, NAMED_MAX, "; see drumline host list"),
  };
}
